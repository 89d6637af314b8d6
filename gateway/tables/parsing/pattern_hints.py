"""Suggests patterns for times that are not detected, because their year is missing or could be anywhere."""

from __future__ import annotations

import re
from collections.abc import Sequence
from itertools import product

from gateway.tables.parsing.patterns import parse_pattern
from gateway.tables.parsing.yearless import in_leap_year, lacks_year, yearless_moment

# `strptime` takes one digit for two, so each pattern goes with the shape of its cells.
_DATES = {
    r"\d{8}": ("%Y%m%d",),
    r"\d{4}-\d\d-\d\d": ("%Y-%m-%d",),
    r"\d{4}/\d+/\d+": ("%Y/%m/%d",),
    r"\d+/\d+/\d{4}": ("%d/%m/%Y", "%m/%d/%Y"),
    r"\d+/\d+/\d\d": ("%d/%m/%y", "%m/%d/%y"),
    r"\d+\.\d+\.\d{4}": ("%d.%m.%Y",),
    r"\d{6}": ("%y%m%d", "%d%m%y", "%m%d%y"),
    r"\w+\W+\w+\.?": ("%b %d", "%d %b", "%m-%d", "%d-%m", "%m/%d", "%d/%m", "%d.%m."),
}
_TIMES_OF_DAY = {
    r"\d{5,6}": ("%H%M%S",),
    r"\d{4}": ("%H%M",),
    r"\d+:\S+": ("%H:%M", "%H:%M:%S", "%H:%M:%S.%f"),
}


def fitting_patterns(cells: Sequence[str]) -> list[str]:
    """The usual patterns of a date and a time of day that fit all cells.

    >>> fitting_patterns(["Dec 10 06:55:46"]), fitting_patterns(["241109 2036"])
    (['%b %d %H:%M:%S'], ['%y%m%d %H%M', '%d%m%y %H%M'])
    """
    patterns: list[str] = []
    # Shorter times of day may have lost their leading zeros.
    longest_time = max((cell.rpartition(" ")[2] for cell in cells), key=len, default="")
    for date, time in product(_DATES, _TIMES_OF_DAY):
        if re.fullmatch(time, longest_time) and all(re.fullmatch(rf"{date} +\S+", cell) for cell in cells):
            patterns += map(" ".join, product(_DATES[date], _TIMES_OF_DAY[time]))
    return [pattern for pattern in patterns if all(_fits(cell, pattern) for cell in cells)]


def _fits(cell: str, pattern: str) -> bool:
    try:
        if lacks_year(pattern):
            yearless_moment(cell, in_leap_year(pattern))
        else:
            parse_pattern(cell, pattern)
    except ValueError:
        return False
    return True
