"""Decides which columns hold times, for a query over files and for an import of events alike."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable

from msgspec.structs import replace

from gateway.tables.layout import Layout
from gateway.tables.options import TableOptions
from gateway.tables.parsing import times
from gateway.tables.parsing.recording_times import is_offset, lacks_date
from gateway.tables.parsing.zone_column import joins_zones

_DAY_ORDERS = ("dmy", "mdy", "ymd")
DATE_FORMATS = ("iso", *_DAY_ORDERS)
CLOCK = r":|\d{9}|\dT\d|\d+\W+\w+\W+\d+\W+\d"
"""Matches a cell that has a time of day, and not only a date."""
DAY_LETTERS = 11
"""How many leading characters of a cell are examined for the order of day and month."""
_DATE = re.compile(r"(?=.*(\d{4}|:)).*\d\W.*\d")
"""A version such as 1.2.10 and a number such as 20240601 are dates only in the table's column of times."""
_CHECKED_CELLS = 20


def time_layout(
    layout: Layout, options: TableOptions, at: int, sample: list[str], days: Callable[[], Iterable[str]]
) -> Layout | None:
    """Return a layout with column `at` as its time, or None if the column does not hold times.

    Raises InputError if the dates from `days` do not reveal the order of day and month.
    """
    if not sample:
        return None
    is_time_column = at in layout.time
    if is_time_column and is_offset(layout.time_format):
        return None
    if layout.time == (at,):  # small numbers are years, or the seconds since a start
        is_stated = layout.names[at] == "t_event" or options.time_format
        are_small = layout.time_format == "s" and not any(re.match(r"\d{9}", cell) for cell in sample)
        if are_small and not is_stated:
            return None
        return layout
    if joins_zones(layout) and layout.time[:-1] == (at,):
        return layout
    for cell in sample[:_CHECKED_CELLS]:
        may_be_date = is_time_column or _DATE.match(cell)
        if not may_be_date or not times.is_date(cell):
            return None
    time_format = options.time_format or layout.time_format
    if time_format not in _DAY_ORDERS:
        time_format = times.detect_format(sample, list(days()), unix=False)
    zone = times.zone_in_heading(layout.names[at]) or options.timezone or layout.timezone
    return replace(layout, time=(at,), time_format=time_format, timezone=zone)


def keeps_clock_text(layout: Layout, options: TableOptions) -> bool:
    """Whether the view `source` of files has the times of day as text, as in `WHERE time < '12:00'`."""
    return lacks_date(layout.time_format) and not options.time_format and not options.schema
