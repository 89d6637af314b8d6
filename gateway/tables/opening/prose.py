"""Recognises a text of sentences, such as the log of a download, that lies among tables."""

from __future__ import annotations

import re
from pathlib import Path

_LINE_BYTES_MAX = 4096
_TIME = re.compile(rb"\d+(?:[-./]\w{1,3}[-./]\d+|(?::\d\d)+)|\d{8,}")
_NUMBER = re.compile(rb"\d+(?:\.\d+)?")
_SEPARATOR = re.compile(rb"[\t;|{=]|,\S")
_BINARY = re.compile(rb"[\x00-\x08]")


def is_prose(path: Path) -> bool:
    """Whether most lines are words with at most one number, and no line might be a row with a time."""
    lines = sentences = 0
    try:
        with path.open("rb") as file:
            for line in map(bytes.strip, iter(lambda: file.readline(_LINE_BYTES_MAX), b"")):
                if _BINARY.search(line) or _may_be_timed_row(line):
                    return False
                lines += bool(line)
                sentences += _is_sentence(line)
    except OSError:
        return False  # the reader reports it
    return 2 * sentences > lines


def _may_be_timed_row(line: bytes) -> bool:
    """Whether a line has a time, other than as the only number after a label.

    >>> _may_be_timed_row(b"Start: 2023-06-16 12:00"), _may_be_timed_row(b"Start: 2023-06-16 21.5")
    (False, True)
    """
    label, *rest = _TIME.split(line)
    if not rest:
        return False
    return not label.rstrip().endswith(b":") or re.search(rb"\d", b"".join([label, *rest])) is not None


def _is_sentence(line: bytes) -> bool:
    return line[:1].isalpha() and not _SEPARATOR.search(line) and len(_NUMBER.findall(line)) < 2
