"""Finds the rows of a large table that may lie in an hour that a clock change repeats, without parsing."""

from __future__ import annotations

import re
from collections.abc import Iterator
from datetime import datetime, timedelta, tzinfo
from pathlib import Path

from underlay.tables.blocks import Block, blocks
from underlay.tables.layout import Layout
from underlay.tables.times import table_zone

_WEEK_S, _YEAR_2100_S = 604_800, 4_102_444_800


def blocks_near_changes(path: Path, layout: Layout) -> Iterator[Block]:
    """Yield the first block and, of the others, at least the rows whose clock shows such an hour.

    All rows are yielded unless every row of the first block has a clock with a colon, and the block has no
    year before 1970.
    """
    found = blocks(path, layout)
    if not (first := next(found, None)):
        return
    yield first
    lines = first[1].splitlines()[1:]
    timed = len(layout.time) == 1 and layout.time_format in ("iso", "dmy", "mdy", "ymd")
    if not timed or layout.sections or not _has_recent_clocks(lines, layout):
        yield from found
        return
    hours = repeated_hours(table_zone(layout.timezone))
    # The colon comes first, because the search for a literal is many times faster.
    before = "|".join(
        rf"(?<=(?<![\d:]){text}:)"
        for hour in sorted({*hours, *(hour % 12 or 12 for hour in hours)})
        for text in dict.fromkeys((str(hour), f"{hour:02}"))
    )
    clock = re.compile(f":(?:{before})".encode())
    for line, data in found if hours else ():
        if b'"' not in data:
            yield from _rows_with(clock, line, data)
        elif clock.search(data):
            yield line, data


def repeated_hours(zone: tzinfo) -> list[int]:
    """The hours of the clock that occur twice on some day between 1970 and 2100.

    >>> repeated_hours(table_zone("Europe/Berlin"))
    [2]
    """

    def offset(time_s: int) -> timedelta:
        return datetime.fromtimestamp(time_s, zone).utcoffset() or timedelta()

    hours = set()
    for low_s in range(0, _YEAR_2100_S, _WEEK_S):
        if (back := offset(low_s) - offset(high_s := low_s + _WEEK_S)) > timedelta():
            while high_s - low_s > 1:
                middle_s = (low_s + high_s) // 2
                low_s, high_s = (middle_s, high_s) if offset(middle_s) == offset(low_s) else (low_s, middle_s)
            minutes = range(high_s, high_s + int(back.total_seconds()), 60)
            hours |= {datetime.fromtimestamp(time_s, zone).hour for time_s in minutes}
    return sorted(hours)


def _has_recent_clocks(lines: list[bytes], layout: Layout) -> bool:
    rows = (line.split(layout.separator.encode()) for line in lines)
    cells = {row[layout.time[0]] if len(row) > layout.time[0] else b"" for row in rows}
    return all(b":" in cell and not re.search(rb"\b1(?:8\d|9[0-6])\d\b", cell) for cell in cells)


def _rows_with(clock: re.Pattern[bytes], line: int, data: bytes) -> Iterator[Block]:
    at = 0
    while found := clock.search(data, at):
        start, end = data.rfind(b"\n", 0, found.start()) + 1, data.index(b"\n", found.start()) + 1
        line += data.count(b"\n", at, start)
        yield line, data[start:end]
        line, at = line + 1, end
