"""Resolves the local times that occur twice when the clocks go back.

The clock runs through that hour twice. This module decides whether a row is in the first or second *pass*.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta, tzinfo
from functools import cache, lru_cache, partial
from itertools import groupby, pairwise
from math import inf
from pathlib import Path
from typing import NamedTuple
from zoneinfo import ZoneInfo, available_timezones

from msgspec.structs import replace

from gateway.tables import rules
from gateway.tables.layout import Layout
from gateway.tables.opening.blocks import Block, blocks, count_lines
from gateway.tables.parsing.rows import aligned_cells, fitted, time_cell
from gateway.tables.parsing.times import PER_SECOND, RepeatedTime, moment_of, table_zone, time_parser
from gateway.tables.parsing.zone_column import joins_zones

_DAY_S = 86_400
_WEEK_S = 7 * _DAY_S
_YEAR_2100_S = 4_102_444_800
_YEAR_BEFORE_1970 = re.compile(rb"\b1(?:8\d|9[0-6])\d\b")
_DATE = re.compile(r"\d+[-./]\w+[-./]\d+")
_ONE_PASS_NOTE = "an hour occurs twice when the clocks go back, but rows cover it once; it is read as the "
_SORTED_NOTE = "where the clocks go back, the first of two rows with the same time is read as the earlier one"


def with_second_pass(path: Path, layout: Layout) -> Layout:
    """Find the ranges of lines in which a repeated local time means the later moment.

    When the clocks go back, 02:30 occurs twice, and the cell does not say which one it means. The order of
    the rows does: in 02:00, 02:30, 02:00, 02:30 of one series, the second pass begins where the time steps
    back. Without such a step it is the first pass, unless the series begins in that hour and goes on after
    it. A file whose times mostly fall is read from its end. The result is in line numbers, so that the
    reader of a part needs no other rows.
    """
    if not joins_zones(layout) and not isinstance(table_zone(layout.timezone), ZoneInfo):
        return layout
    parse = time_parser(layout.time_format, layout.timezone)
    is_usual = (_is_one_usual_day(data, layout, parse) for _, data in blocks(path, layout))
    if not joins_zones(layout) and all(is_usual):
        return layout

    order = _read_order(path, layout, parse)
    is_second_pass: dict[int, bool] = {}
    diagnostics = []
    for series, rows in order.repeated.items():
        if order.trend < 0:
            rows = rows[::-1]
        for hour in _hours(rows):
            second_lines, note = _second_pass_of(hour, begins_series=order.begins_in(series, hour))
            is_second_pass |= {line: False for line, _ in hour}
            is_second_pass |= dict.fromkeys(second_lines, True)
            if note:
                diagnostics.append(rules.REPEATED_HOUR(note))
    layout = layout.noting(*diagnostics, replacing=rules.REPEATED_HOUR)
    return replace(layout, second_pass=_second_pass_ranges(is_second_pass))


def _second_pass_ranges(is_second_pass: dict[int, bool]) -> tuple[tuple[int, int], ...]:
    """Merge the second-pass lines into inclusive ranges that no first-pass line interrupts."""
    ranges = []
    for is_second, run in groupby(sorted(is_second_pass), key=is_second_pass.get):
        if is_second:
            lines = list(run)
            ranges.append((lines[0], lines[-1]))
    return tuple(ranges)


class _RowOrder(NamedTuple):
    """What the order of a file's rows shows. A series is identified by its cells of device and kind."""

    repeated: dict[tuple[str, ...], list[tuple[int, float]]]
    """The line and the earlier moment of each row whose time occurs twice."""
    first_lines: dict[tuple[str, ...], int]
    last_times_s: dict[tuple[str, ...], float]
    trend: int
    """How many more steps go forward in time than back."""

    def begins_in(self, series: tuple[str, ...], hour: list[tuple[int, float]]) -> bool:
        """Whether a series begins in a repeated hour and goes on after it."""
        first_line, _ = hour[0]
        _, last_s = hour[-1]
        begins_here = first_line == self.first_lines[series]
        goes_on = self.last_times_s[series] > last_s
        return self.trend > 0 and begins_here and goes_on


def _read_order(path: Path, layout: Layout, parse: Callable[[str], float]) -> _RowOrder:
    moment_of = lru_cache(maxsize=1024)(partial(_first_moment, parse))
    places = [at for at in (layout.device, layout.kind, *layout.tags) if at >= 0]
    # These columns separate series too, although only the job decides whether they name its devices.
    places += [at for question in layout.questions if question.is_clear for at in question.likely]
    repeated: dict[tuple[str, ...], list[tuple[int, float]]] = {}
    last_times_s: dict[tuple[str, ...], float] = {}
    first_lines: dict[tuple[str, ...], int] = {}
    trend = 0
    for block in blocks_near_changes(path, layout):
        for line, cells in aligned_cells(block, layout):
            try:
                if len(cells) != len(layout.names):
                    cells = fitted(cells, layout)
                time_s, is_repeated = moment_of(time_cell(cells, layout))
            except ValueError:
                continue
            series = tuple([cells[at] for at in places])
            if is_repeated:
                repeated.setdefault(series, []).append((line, time_s))
            first_lines.setdefault(series, line)
            previous_s = last_times_s.get(series, time_s)
            last_times_s[series] = time_s
            if time_s > previous_s:
                trend += 1
            elif time_s < previous_s:
                trend -= 1
    return _RowOrder(repeated, first_lines, last_times_s, trend)


def _second_pass_of(hour: list[tuple[int, float]], *, begins_series: bool) -> tuple[list[int], str]:
    """The lines of a repeated hour that belong to its second pass, and a note if that is a guess."""
    lines = [line for line, _ in hour]
    times_s = [time_s for _, time_s in hour]
    for index in range(1, len(hour)):
        if times_s[index] < times_s[index - 1]:  # the clock steps back
            return lines[index:], ""
    if len(hour) > 1 and times_s[0] == times_s[-1]:  # with hourly readings, it shows one time twice instead
        return lines[(len(hour) + 1) // 2 :], ""
    repeats = [line for (_, previous_s), (line, time_s) in pairwise(hour) if time_s == previous_s]
    if repeats:  # sorted by local time: 02:00, 02:00, 02:30, 02:30
        return repeats, _SORTED_NOTE
    if begins_series:
        return lines, _ONE_PASS_NOTE + "second"
    return [], _ONE_PASS_NOTE + "first"


def _first_moment(parse: Callable[[str], float], cell: str) -> tuple[float, bool]:
    """A cell's earliest possible time, and whether that local time occurs twice. Raises ValueError."""
    try:
        return parse(cell), False
    except RepeatedTime as error:
        return error.moments_s[0], True


def _is_one_usual_day(data: bytes, layout: Layout, parse: Callable[[str], float]) -> bool:
    """Whether all rows have the date of the first, as in a daily file, and no clock change is near."""
    first = data[: data.index(b"\n") + 1]
    try:
        ((_, cells),) = aligned_cells((layout.first_line, first), layout)
        cell = time_cell(fitted(cells, layout), layout)
        time_s = parse(cell)
        zone = table_zone(layout.timezone)
        offsets = {datetime.fromtimestamp(time_s + days * _DAY_S, zone).utcoffset() for days in (-2, 2)}
    except (ValueError, OverflowError):
        return False
    date = _DATE.match(cell)
    return date is not None and len(offsets) == 1 and all_lines_have(date[0], data)


def all_lines_have(date: str, data: bytes) -> bool:
    """Whether a date of the first line is in the other lines too."""
    day = date.encode()
    count_in_first_line = data.count(day, 0, data.find(b"\n"))
    if count_in_first_line != 1:
        return False
    # Include the bytes on both sides, because 7/10/2024 is also a part of 27/10/2024.
    text = b"\n" + data
    at = text.find(day)
    delimited_day = text[at - 1 : at + len(day) + 1]
    return text.count(delimited_day) == count_lines(data)


def _hours(rows: list[tuple[int, float]]) -> list[list[tuple[int, float]]]:
    """Separate the repeated hours of different years."""
    hours: list[list[tuple[int, float]]] = []
    last_s = inf
    for line, time_s in rows:
        if abs(time_s - last_s) > _DAY_S:
            hours.append([])
        hours[-1].append((line, time_s))
        last_s = time_s
    return hours


def blocks_near_changes(path: Path, layout: Layout) -> Iterator[Block]:
    """Yield the first block, and then at least all rows whose time of day is in an hour that can repeat.

    All rows are yielded unless every row of the first block has a clock with a colon, and the block has no
    year before 1970, and the zone is not in a column.
    """
    remaining = blocks(path, layout)
    first = next(remaining, None)
    if not first:
        return
    yield first
    _, first_data = first
    lines = first_data.splitlines()[1:]
    may_have_clocks = layout.time_format in ("iso", "dmy", "mdy", "ymd")
    if joins_zones(layout) or not may_have_clocks or layout.sections or not _has_recent_clocks(lines, layout):
        yield from remaining
        return
    hours = repeated_hours(table_zone(layout.timezone))
    # Add the same hours on a 12-hour clock.
    hours = [*hours, *(hour % 12 or 12 for hour in hours)]
    if not hours:
        return
    for line, data in remaining:
        # A quoted cell may span lines, so a block with quotes is never cut up.
        if b'"' not in data:
            yield from _rows_in(hours, line, data)
        elif any(_rows_in(hours, line, data)):
            yield line, data


@cache
def repeated_hours(zone: tzinfo) -> list[int]:
    """The hours of the clock that occur twice on some day between 1970 and 2100.

    >>> repeated_hours(table_zone("Europe/Berlin"))
    [2]
    """

    def offset(time_s: int) -> timedelta:
        return datetime.fromtimestamp(time_s, zone).utcoffset() or timedelta()

    hours = set()
    for low_s in range(0, _YEAR_2100_S, _WEEK_S):
        high_s = low_s + _WEEK_S
        setback = offset(low_s) - offset(high_s)
        if setback > timedelta():
            while high_s - low_s > 1:  # bisect for the second of the change
                middle_s = (low_s + high_s) // 2
                if offset(middle_s) == offset(low_s):
                    low_s = middle_s
                else:
                    high_s = middle_s
            minutes = range(high_s, high_s + int(setback.total_seconds()), 60)
            hours |= {datetime.fromtimestamp(time_s, zone).hour for time_s in minutes}
    return sorted(hours)


def _has_recent_clocks(lines: list[bytes], layout: Layout) -> bool:
    rows = (line.split(layout.separator.encode()) for line in lines)
    cells = {b" ".join([row[at] for at in layout.time if at < len(row)]) for row in rows}
    return all(b":" in cell and not _YEAR_BEFORE_1970.search(cell) for cell in cells)


def _rows_in(hours: list[int], line: int, data: bytes) -> Iterator[Block]:
    """Yield the runs of lines that have a clock with one of the hours."""
    import numpy as np  # noqa: PLC0415 (devices without a file do not need it)

    text = np.frombuffer(data, np.uint8)
    colons = np.flatnonzero(text == ord(":"))
    colons = colons[text.take(colons - 3, mode="wrap") != ord(":")]  # not those after the minutes
    # Read the hour before each colon. The bytes are unsigned, so a non-digit gives 10 or more.
    ones = text.take(colons - 1, mode="wrap") - ord("0")
    tens = text.take(colons - 2, mode="wrap") - ord("0")
    clock_hours = ones + 10 * np.where(tens < 10, tens, 0)
    colons = colons[np.isin(clock_hours, hours)]
    if len(colons):
        # Find the line of each remaining colon, and group neighbouring lines.
        starts = np.append(0, np.flatnonzero(text == ord("\n")) + 1)
        rows = np.searchsorted(starts, colons, side="right") - 1
        gaps = np.flatnonzero(np.diff(rows) > 1) + 1
        for run in np.split(rows, gaps):
            first_row = run[0]
            end_row = run[-1] + 1
            yield line + int(first_row), data[starts[first_row] : starts[end_row]]


def may_be_local_time(cell: str, layout: Layout) -> bool:
    """Whether a time is read as UTC only because neither it nor the user names a zone."""
    if layout.timezone or layout.time_format in PER_SECOND:
        return False
    try:
        return moment_of(cell, layout.time_format).tzinfo is None
    except ValueError:
        return False


def is_repeated_somewhere(time_s: float) -> bool:
    """Whether a local time, which was read as UTC, occurs twice in any zone."""
    moment = datetime.fromtimestamp(time_s, UTC)
    for zone in _all_zones():
        first = moment.replace(tzinfo=zone)
        if first.replace(fold=1).timestamp() > first.timestamp():
            return True
    return False


@cache
def _all_zones() -> list[ZoneInfo]:
    return list(map(ZoneInfo, sorted(available_timezones())))
