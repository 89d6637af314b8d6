"""Reads what a node wrote to standard error around the time of a failure."""

from __future__ import annotations

import re
from collections import deque
from math import inf
from pathlib import Path
from typing import NamedTuple

from topologies.store_testing.evidence.words import shortened

_LINE_MAX = 300
_TRACE_LINES_MAX = 2000
_UNINDENTED = re.compile(r"[0-9]+\.[0-9]+ \S")
_TIME = re.compile(r" *([0-9]+\.[0-9]+) ")


class LogExcerpt(NamedTuple):
    """Lines with their times, not yet escaped."""

    before: list[str]
    after: list[str]


def log_path(stage: str, node: str) -> Path:
    """The path of a node's log, relative to the result's folder."""
    return Path(stage, "logs", f"{node}.log")


def log_end(path: Path, count: int) -> list[str]:
    """The last `count` lines. If they begin inside an indented block, its first lines are added.

    Ruby, Java and Node.js print an exception's message above its indented stack trace.
    """
    lines = log_around(path, inf, before=_TRACE_LINES_MAX, after=0).before
    cut = max(0, len(lines) - count)
    headings = [index for index, line in enumerate(lines[: cut + 1]) if _UNINDENTED.match(line)]
    start = lines[max(headings, default=cut) : cut]
    if len(start) > count // 2:
        start = [*start[: count // 2 - 1], "..."]
    return start + lines[cut:]


def log_around(path: Path, moment_s: float, *, before: int, after: int) -> LogExcerpt:
    """The last lines up to a time, and the first ones after it. A node that never started has none."""
    if not path.is_file():
        return LogExcerpt([], [])
    earlier: deque[str] = deque(maxlen=before)
    later: list[str] = []
    t_s = 0.0
    with path.open(encoding="utf-8", errors="backslashreplace", newline="\n") as file:
        for line in file:
            stamp = _TIME.match(line)
            if stamp:
                t_s = float(stamp[1])
            text = shortened(line.rstrip("\r\n").expandtabs(4), _LINE_MAX)
            if t_s <= moment_s:
                earlier.append(text)
            elif len(later) < after:
                later.append(text)
            else:
                break
    return LogExcerpt(list(earlier), later)
