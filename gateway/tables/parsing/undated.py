"""Checks a table whose times have no date (see `recording_times`) or no year (see `yearless`)."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from datetime import date
from operator import itemgetter
from pathlib import Path

from gateway.tables import rules
from gateway.tables.layout import Layout
from gateway.tables.opening.blocks import blocks
from gateway.tables.opening.per_file import reads_file
from gateway.tables.parsing.recording_times import lacks_date, pattern_and_day
from gateway.tables.parsing.rows import Reading, aligned_cells, fitted, readings, time_cell
from gateway.tables.parsing.yearless import (
    assumed_year,
    day_parser,
    in_leap_year,
    lacks_month,
    lacks_year,
    pattern_and_start,
)
from underlay.errors import InputError

_HALF_DAY_S = 12 * 3600
_DAY_S = 24 * 3600
_MARGIN_DAYS = 2
"""A step between dates ignores the times of day and the zones."""


def with_date_note(path: Path, layout: Layout, *, is_stated: bool) -> Layout:
    """Note a date that comes from the file's name.

    Raises InputError if the file has no date at all, unless its time format `is_stated`.
    """
    if not lacks_date(layout.time_format):
        return layout
    pattern, day = pattern_and_day(layout.time_format)
    if day:
        problem = f"the times have no date, so {day} is taken from the file's name"
        return layout.noting(rules.DATE_FROM_NAME(problem))
    if is_stated:
        return layout
    raise InputError(
        "neither the times nor the file's name have a date",
        file=path,
        hint="name the file like oak_2025-05-01.csv, or join two columns with --columns t_event=Date+Time; "
        f"--time-format '{pattern}' reads the times as on 1900-01-01",
    )


def checked_clock(path: Path, layout: Layout, *, needs_order: bool) -> Layout:
    """Note a date that is only assumed. Raises InputError if the rows do not belong to one day or run."""
    if not lacks_date(layout.time_format):
        return layout
    _, day = pattern_and_day(layout.time_format)
    # Without any date, a mean by hour of the day is right in any order.
    line = _restart_line(path, layout) if day or needs_order else 0
    if line:
        raise InputError(
            f"the times have no date and go backwards in line {line}, as at midnight or in an appended run",
            file=path,
            hint="add the dates, or put each day or run into its own file, in order of time; "
            "if the clocks were put back, use --timezone",
        )
    if day:
        return layout
    problem = "the times have no date and are read as on 1900-01-01"
    return layout.noting(rules.TIME_FORMAT_GUESSED(problem, "Name the file like oak_2025-05-01.csv."))


def needs_leap_year(path: Path, layout: Layout) -> bool:
    """Whether the table has 29 February, and no year."""
    leap_format = in_leap_year(layout.time_format)
    if leap_format == layout.time_format or "%j" in leap_format:  # every year has a day 60
        return False
    leap_day = date(assumed_year(leap_format), 2, 29).toordinal()
    return any(day == leap_day for day, _ in _days(path, layout, leap_format))


def checked_year(path: Path, layout: Layout) -> Layout:
    """Add a warning if the year is only assumed, or if the dates do not fit the stated first month."""
    pattern, start = pattern_and_start(layout.time_format)
    if start and lacks_year(pattern) and _wraps(path, layout):
        hint = f"State the month of the oldest row with --time-format '{pattern} from YYYY-MM'."
        return layout.noting(rules.YEAR_GUESSED("the times have no year, and their dates start again", hint))
    return with_year_note(layout)


def with_year_note(layout: Layout) -> Layout:
    """Add a warning if the year is only assumed."""
    pattern, start = pattern_and_start(layout.time_format)
    if start or not lacks_year(pattern):
        return layout
    hint = f"State the first month with --time-format '{pattern} from YYYY-MM'."
    problem = f"the times have no year and are read as in {assumed_year(layout.time_format)}"
    return layout.noting(rules.YEAR_GUESSED(problem, hint))


@reads_file
def _wraps(path: Path, layout: Layout) -> bool:
    """Whether a series jumps by most of a year, as from December to January, or by most of its only month."""
    step_max_days = 25 if lacks_month(layout.time_format) else 300
    if all(days < step_max_days - _MARGIN_DAYS for days in _date_steps(path, layout)):
        return False
    step_max_s = step_max_days * _DAY_S
    latest_s: dict[tuple[str, str], float] = {}
    for row in readings(layout, blocks(path, layout), Reading, lambda *_: None):
        if abs(row.t_event - latest_s.get((row.device, row.kind), row.t_event)) > step_max_s:
            return True
        latest_s[row.device, row.kind] = row.t_event
    return False


def _date_steps(path: Path, layout: Layout) -> Iterator[int]:
    """Yield the size in days of each change of a series' date."""
    places = [at for at in (layout.device, layout.kind, *layout.tags) if at >= 0]
    series_of = itemgetter(*places) if places else lambda _: ()
    latest_days: dict[object, int] = {}
    for day, cells in _days(path, layout, layout.time_format):
        series = series_of(cells)
        previous_day = latest_days.setdefault(series, day)
        if day != previous_day:
            latest_days[series] = day
            yield abs(day - previous_day)


def _days(path: Path, layout: Layout, time_format: str) -> Iterator[tuple[int, list[str]]]:
    """Yield the ordinal of each row's date, and its cells. This is much faster than parsing the rows."""
    day_of = day_parser(time_format)
    width = len(layout.names)
    for block in blocks(path, layout):
        for _, cells in aligned_cells(block, layout):
            try:
                if len(cells) != width:
                    cells = fitted(cells, layout)
                yield day_of(time_cell(cells, layout)), cells
            except ValueError:
                continue


@reads_file
def _restart_line(path: Path, layout: Layout) -> int:
    """The first line where a series' time falls. It is 0 if there is none, or if the newest row is first."""
    line = deque([0], maxlen=1)
    latest_s: dict[tuple[str, str], float] = {}
    first_fall = 0
    advances = False
    for row in readings(layout, blocks(path, layout), Reading, lambda *_: None, before_row=line.append):
        step_s = row.t_event - latest_s.get((row.device, row.kind), row.t_event)
        latest_s[row.device, row.kind] = row.t_event
        if step_s < 0 and not first_fall:
            first_fall = line[0]
        if step_s > 0 or step_s < -_HALF_DAY_S:  # so long a fall is a step across midnight
            advances = True
        if first_fall and advances:
            return first_fall
    return 0
