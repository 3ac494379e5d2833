"""Tests the generator of RESULTS.md."""

import report


def test_the_published_results_match_the_raw_data():
    assert report.page(report.load()) == (report.FOLDER / "RESULTS.md").read_text()


def test_a_table_shows_the_spread_and_the_failed_and_missing_runs():
    rows = {"rate": {"A": [2410, 1000, 1440], "B": [1, None]}, "ratio": {"A": [0.5]}}
    text = report.section_markdown("name", {"description": "Text.", "origin": "Commit 1", "rows": rows})
    assert text.endswith("| rate | 1,440 (1,000 to 2,410) | failed |\n| ratio | 0.5 | not run |")
