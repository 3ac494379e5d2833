#!/usr/bin/env python3
"""Rejects conditional operators that are used as statements in the given C++ files.

Reports `ready ? start() : wait();`, and also `return ready ? start() : wait();` in a function that is declared void.
The check is lexical, so it overlooks the second form in a lambda whose return type is deduced.
"""

import re
import sys
from dataclasses import dataclass
from pathlib import Path

TOKEN = re.compile(
    r"""(?P<ignored> //[^\n]* | /\*.*?\*/ | ^\ *\#(?:\\\n|[^\n])*
                   | R"(?P<delimiter>\w*)\(.*?\)(?P=delimiter)" | "(?:\\.|[^"\\])*" | '(?:\\.|[^'\\])*' )
      | \d[\w'.]* | \w+ | << | >> | <=> | [=!<>]= | \S""",
    re.DOTALL | re.MULTILINE | re.VERBOSE,
)
# These match the tokens of a statement, each followed by a space.
USES_VALUE = re.compile(r" (=|return) ")
OPENS_NESTED_BLOCK = re.compile(r"(^| (if|constexpr|for|while|switch|catch) \(| else| do| try| :) $")
OPENS_VOID_FUNCTION = re.compile(r" void \w[^=]*$|> void $")


@dataclass
class Scope:
    """The text between two brackets."""

    returns_void: bool = False
    is_block: bool = True  # false for parentheses and square brackets
    statement: str = " "  # so far, without the tokens in nested brackets
    suspect: int = 0  # the offset of a `?` whose value is unused if a semicolon follows

    def discards_value(self):
        if " return " in self.statement:
            return self.returns_void
        return self.is_block and not USES_VALUE.search(self.statement)


def find(text):
    """Yields the offset of each conditional operator whose value is unused."""
    scopes = [Scope()]
    for match in TOKEN.finditer(text):
        token, scope = match[0], scopes[-1]
        if match["ignored"]:
            continue
        if token == "{":
            inherits = scope.returns_void and OPENS_NESTED_BLOCK.search(scope.statement)
            scopes.append(Scope(bool(inherits or OPENS_VOID_FUNCTION.search(scope.statement))))
        elif token in ("(", "["):
            scope.statement += token + " "
            scopes.append(Scope(is_block=False))
        elif token in (")", "]", "}") and len(scopes) > 1:
            scopes.pop()
            if token == "}" and not USES_VALUE.search(scopes[-1].statement):
                scopes[-1].statement = " "
        elif token == ";":
            if scope.suspect:
                yield scope.suspect
            scope.statement, scope.suspect = " ", 0
        else:
            if token == "?" and not scope.suspect and scope.discards_value():
                scope.suspect = match.start()
            scope.statement += token + " "


def main():
    failed = False
    for path in filter(Path.exists, map(Path, sys.argv[1:])):
        text = path.read_text()
        for offset in find(text):
            line = text.count("\n", 0, offset) + 1
            print(f"{path}:{line}: a conditional operator is used as a statement; write `if` instead", file=sys.stderr)
            failed = True
    return int(failed)


if __name__ == "__main__":
    sys.exit(main())
