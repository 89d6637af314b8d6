"""Parses times whose pattern has a day but no year. `undated` checks the tables that have them.

The user adds the first month to the pattern. With `%b %d from 2024-12`, each date lies in the twelve months
from December 2024, so a log can cross New Year and each row is still parsed on its own.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from datetime import datetime, timedelta
from functools import lru_cache
from operator import itemgetter

from gateway.tables.parsing.patterns import parse_pattern

_LEAP = " in a leap year"
_CACHED_DATES_MAX = 1 << 16


@lru_cache(maxsize=1024)
def lacks_year(form: str) -> bool:
    """Whether a time format is a pattern for a date without its year."""
    return bool(re.search("%[djmbB]", form)) and not re.search("%[YyGcx]", form)


@lru_cache(maxsize=1024)
def lacks_month(form: str) -> bool:
    return not re.search("%[jmbB]", form)


@lru_cache(maxsize=1024)
def pattern_and_start(form: str) -> tuple[str, tuple[int, int] | None]:
    """Split a time format into its pattern and the stated year and month, if any."""
    match = re.fullmatch(r"(.*) from (\d{4})-(0[1-9]|1[0-2])", form)
    if not match:
        return form.removesuffix(_LEAP), None
    return match[1], (int(match[2]), int(match[3]))


def in_leap_year(form: str) -> str:
    """Put a format without any year into a leap year, so that 29 February is valid. Others are unchanged."""
    pattern, start = pattern_and_start(form)
    return pattern + _LEAP if lacks_year(form) and not start else form


def assumed_year(form: str) -> int:
    """The year of dates whose format states no start."""
    return 1904 if form.endswith(_LEAP) else 1900


def yearless_moment(text: str, form: str) -> datetime:
    """Parse a cell. Raises ValueError."""
    moment, carry = _moment_and_carry(text, form)
    return moment + carry


def _moment_and_carry(text: str, form: str) -> tuple[datetime, timedelta]:
    pattern, start = pattern_and_start(form)
    year, month = start or (assumed_year(form), 1)
    if lacks_month(pattern):
        return parse_pattern(f"{year}-{month} {text}", f"%Y-%m {pattern}")
    for candidate in (year, year + 1):
        try:
            moment, carry = parse_pattern(f"{candidate} {text}", f"%Y {pattern}")
        except ValueError:  # 29 February exists in at most one of them
            continue
        if (year, month) <= (moment.year, moment.month) < (year + 1, month):
            return moment, carry
    raise ValueError(text)


def day_parser(form: str) -> Callable[[str], int]:
    """Return a converter of cells to the ordinal of their written date. It raises ValueError.

    Parsing every cell would be slow. So cells are cut at their colons, and those that agree in the parts with
    the date are parsed once: `Dec 31 23:10:00` also gives the day of `Dec 31 23:59:30`.
    """
    pattern_parts = form.split(":")
    date_parts_of = itemgetter(*(at for at, part in enumerate(pattern_parts) if lacks_year(part)))
    days: dict[object, int] = {}

    def day_of(cell: str) -> int:
        parts = cell.split(":")
        # %X and %z add colons, so that the date may be in other parts.
        key = date_parts_of(parts) if len(parts) == len(pattern_parts) else (cell,)
        if key not in days:
            if len(days) == _CACHED_DATES_MAX:
                days.clear()
            moment, _ = _moment_and_carry(cell.strip(), form)
            days[key] = moment.toordinal()
        return days[key]

    return day_of
