#!/usr/bin/python3
"""Prints the results of a benchmark as Markdown, and updates results.json and the page of figures with --save.

Each line of the standard input is one section, as a JSON object with these keys:

    name         the benchmark's name, which becomes the heading
    description  Markdown text
    rows         {metric: {column: [the value of each round, or null if the round failed]}}
    plot         optionally an SVG image, which is saved as docs/images/NAME.svg
"""

import argparse
import json
import os
import re
import statistics
import sys
import textwrap
from pathlib import Path

FOLDER = Path(__file__).resolve().parent
DOCS = FOLDER.parents[1] / "docs"
PAGE = DOCS / "reference/performance.md"


def number(value):
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def cell(rounds):
    if not rounds:
        return "not run"
    if None in rounds:
        return "failed"
    spread = f" ({number(min(rounds))} to {number(max(rounds))})" if min(rounds) < max(rounds) else ""
    return number(statistics.median(rounds)) + spread


def section_markdown(name, section):
    rows = section["rows"]
    columns = list(dict.fromkeys(column for row in rows.values() for column in row))
    table = [["metric", *columns], ["---", *["---:"] * len(columns)],
             *([metric, *(cell(row.get(column)) for column in columns)] for metric, row in rows.items())]
    paragraphs = [*section["description"].split("\n\n"), section["origin"]]
    return "\n\n".join([f"## {name}", *(textwrap.fill(text, 120, break_on_hyphens=False) for text in paragraphs),
                        "\n".join(f"| {' | '.join(line)} |" for line in table)])


def page(text, sections):
    """Returns the page `text` with its generated blocks replaced by `sections`. Appends the blocks that it lacks."""
    for name, section in sections.items():
        begin, end = f"<!-- begin generated {name} -->\n", f"<!-- end generated {name} -->\n"
        if begin not in text:
            text += f"\n{begin}{end}"
        start = text.index(begin) + len(begin)
        text = f"{text[:start]}{section_markdown(name, section)}\n\n{text[text.index(end, start):]}"
    return text


def load():
    return json.loads((FOLDER / "results.json").read_text())


def save(sections):
    # Keep the rounds of one metric on one line.
    text = re.sub(r"\[\n[^]]*\]", lambda rounds: json.dumps(json.loads(rounds[0])), json.dumps(sections, indent=1))
    (FOLDER / "results.json").write_text(text + "\n")
    PAGE.write_text(page(PAGE.read_text(), sections))


def machine():
    model = re.search(r"^model name\s*: (.*)", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    return f"{model[1] if model else 'unknown CPU'}, {len(os.sched_getaffinity(0))} cores"


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("origin", help="the commit, date and command of the run")
    parser.add_argument("--save", action="store_true", help="replace the sections of the same names")
    options = parser.parse_args()
    origin = re.sub(r"//[^/@ ]*@", "//", options.origin)  # without the logins in URLs
    for line in sys.stdin:
        section = json.loads(line) | {"origin": f"{origin} ({machine()})"}
        name, plot = section.pop("name"), section.pop("plot", "")
        print(section_markdown(name, section), end="\n\n", flush=True)
        if options.save:
            save(load() | {name: section})
            if plot:
                (DOCS / f"images/{name}.svg").write_text(plot)


if __name__ == "__main__":
    main()
