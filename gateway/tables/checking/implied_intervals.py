"""Recognises Campbell's TOA5 tables of totals, whose times end intervals without a heading that says so.

The last line of their header marks a column as a total, with `Tot`.
"""

from __future__ import annotations

from collections import Counter
from contextlib import suppress
from datetime import datetime, timedelta
from itertools import pairwise
from pathlib import Path

from msgspec.structs import replace

from gateway.tables.detecting.headers import UNIT_LINES_MAX, filled_rows, first_rows
from gateway.tables.layout import Layout
from gateway.tables.opening.per_file import reads_file
from gateway.tables.parsing.rows import time_cell
from gateway.tables.parsing.times import PER_SECOND, moment_of


@reads_file
def implied_interval_s(path: Path, layout: Layout) -> float | None:
    """The length of the intervals that the times end, or 0 if it varies. None for any other table."""
    if layout.has_payloads or layout.shape == "events" or not layout.time or layout.time_format in PER_SECOND:
        return None
    if not _has_totals(path, layout):
        return None
    moments = set()
    for row in first_rows(path, layout):
        with suppress(ValueError, OverflowError, IndexError):
            moments.add(moment_of(time_cell(row, layout), layout.time_format).replace(tzinfo=None))
    return _regular_step(sorted(moments)).total_seconds()


def _has_totals(path: Path, layout: Layout) -> bool:
    if layout.unit_lines < UNIT_LINES_MAX:
        return False
    _, processes = next(filled_rows(path, replace(layout, first_line=layout.first_line - 1)))
    return "Tot" in processes


def _regular_step(moments: list[datetime]) -> timedelta:
    """The most frequent step if all others are its multiples, and otherwise 0."""
    steps = Counter(later - earlier for earlier, later in pairwise(moments))
    usual = max(steps, key=steps.__getitem__, default=timedelta(0))
    return timedelta(0) if any(step % usual for step in steps) else usual
