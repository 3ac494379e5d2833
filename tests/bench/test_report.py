"""Tests the generator of the tables in docs/reference/performance.md."""

import report


def test_the_published_results_match_the_raw_data():
    text = report.PAGE.read_text()
    assert report.page(text, report.load()) == text


def test_a_new_run_replaces_only_its_own_block():
    def run(rate):
        return {"description": "Text.", "origin": "Commit 1", "rows": {"rate": {"A": [rate]}}}

    text = report.page("# Title\n", {"mqtt": run(111)}) + "\nThe method.\n"
    text = report.page(text, {"mqtt-tls": run(222)})
    assert text.index("# Title") < text.index("| 111 |") < text.index("The method.") < text.index("| 222 |")
    assert report.page(text, {"mqtt": run(333)}) == text.replace("111", "333")


def test_a_table_shows_the_spread_and_the_failed_and_missing_runs():
    rows = {"rate": {"A": [2410, 1000, 1440], "B": [1, None]}, "ratio": {"A": [0.5]}}
    text = report.section_markdown("name", {"description": "Text.", "origin": "Commit 1", "rows": rows})
    assert text.endswith("| rate | 1,440 (1,000 to 2,410) | failed |\n| ratio | 0.5 | not run |")
