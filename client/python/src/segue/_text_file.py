"""Reads the small text files that hold passwords, tokens and keys."""

import os

MAX_BYTES = 1 << 20


def read_lines(path: str | os.PathLike[str]) -> list[str]:
    """Returns the lines of a UTF-8 file, without a byte order mark and line endings. Raises OSError or ValueError."""
    with open(path, "rb") as file:
        content = file.read(MAX_BYTES + 1)
    if len(content) > MAX_BYTES:
        raise ValueError(f"{path} has too many bytes; the limit is {MAX_BYTES}")
    lines = []
    for number, line in enumerate(content.removeprefix(b"\xef\xbb\xbf").splitlines(), start=1):
        text = line.decode(errors="replace")
        # No text has a zero byte, but UTF-16 has one beside every ASCII character.
        if text.encode() != line or "\0" in text:
            raise ValueError(
                f"{path}: line {number}: this is not UTF-8 text; PowerShell writes UTF-16, so save it as UTF-8"
            )
        lines.append(text)
    return lines
