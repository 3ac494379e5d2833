#!/usr/bin/env python3
"""Checks the relative links in Markdown files, and the source paths that pages and comments mention.

Also checks that only tests cite a messaging rule by its number, which means nothing to a user.
"""

import functools
import re
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
LINK = re.compile(r"\]\(([^):\s]+)\)")  # without a colon, which leaves out URLs
FOLDERS = "common|storage|node|router|server|client|cli|deploy|tests|scripts|docs"
PATH = rf"(?<![\w/.-])(?:{FOLDERS})/[\w/.-]*\w"
# Pages put paths in code spans, and sources put them in comments.
MENTION = {".md": rf"`({PATH})/?`", ".h": rf"//.*?({PATH})", ".cc": rf"//.*?({PATH})", ".proto": rf"//.*?({PATH})",
           ".py": rf"# .*?({PATH})", ".sh": rf"# .*?({PATH})"}
# Users also read the text of the console, the alert rules, the dashboard and the API's description.
SUFFIXES = (*MENTION, ".js", ".html", ".yaml", ".json")
RULE_NUMBER = re.compile(r"(?i)\brules?\s+\[?\d+")


def prose(page):
    """Returns a page's text with its fenced code blocks blanked, so that line numbers stay the same."""
    return re.sub(r"(?ms)^ *```.*?^ *```", lambda block: "\n" * block[0].count("\n"), page.read_text())


@functools.cache
def anchors(page):
    """Returns the anchors that GitHub gives to a page's headings."""
    headings = re.findall(r"(?m)^#+ (.*)", prose(page))
    return {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}


def link_works(page, link):
    path, _, anchor = link.partition("#")
    target = (page.parent / path).resolve() if path else page
    return target.exists() and (not anchor or target.suffix != ".md" or anchor in anchors(target))


def path_exists(path):
    """Also accepts a file without its extension, and a design decision by its number."""
    return (ROOT / path).exists() or any(ROOT.glob(f"{path}[.-]*"))


def rule_numbers(file):
    text = file.read_text()
    for citation in RULE_NUMBER.finditer(text):
        number = text.count("\n", 0, citation.start()) + 1
        yield number, f"link to the subject instead of '{' '.join(citation[0].split())}'"


def broken_references(file):
    is_page = file.suffix == ".md"
    for number, line in enumerate((prose(file) if is_page else file.read_text()).splitlines(), 1):
        for link in LINK.findall(line) if is_page else ():
            if not link_works(file, link):
                yield number, f"broken link: {link}"
        for path in re.findall(MENTION[file.suffix], line):
            if not path_exists(path):
                yield number, f"no such path: {path}"


def problems(file):
    if file.suffix in MENTION:
        yield from broken_references(file)
    if not file.is_relative_to(ROOT / "tests"):
        yield from rule_numbers(file)


def main():
    listing = ["git", "ls-files", "--cached", "--others", "--exclude-standard", *(f"*{end}" for end in SUFFIXES)]
    names = subprocess.check_output(listing, cwd=ROOT, text=True).splitlines()
    found = [f"{name}:{number}: {problem}" for name in names if (ROOT / name).exists()
             for number, problem in problems(ROOT / name)]
    sys.exit("\n".join(found) or 0)


if __name__ == "__main__":
    main()
