"""Parses times whose pattern has a day but no year. `undated` checks the tables that have them.

The user adds the first month to the pattern. With `%b %d from 2024-12`, each date lies in the twelve months
from December 2024, so a log can cross New Year and each row is still parsed on its own.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from datetime import datetime
from functools import lru_cache
from operator import itemgetter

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
        return form, None
    return match[1], (int(match[2]), int(match[3]))


def yearless_moment(text: str, form: str) -> datetime:
    """Parse a cell. Without a stated start, the year is 1900. Raises ValueError."""
    pattern, start = pattern_and_start(form)
    year, month = start or (1900, 1)
    if lacks_month(pattern):
        return datetime.strptime(f"{year}-{month} {text}", f"%Y-%m {pattern}")  # noqa: DTZ007
    for candidate in (year, year + 1):
        try:
            moment = datetime.strptime(f"{candidate} {text}", f"%Y {pattern}")  # noqa: DTZ007
        except ValueError:  # 29 February exists in at most one of them
            continue
        if (year, month) <= (moment.year, moment.month) < (year + 1, month):
            return moment
    raise ValueError(text)


def day_parser(form: str) -> Callable[[str], int]:
    """Return a converter of cells to the ordinal of their date. It raises ValueError.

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
            days[key] = yearless_moment(cell.strip(), form).toordinal()
        return days[key]

    return day_of
