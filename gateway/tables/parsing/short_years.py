"""Finds the year in dates such as `22-08-04`, which are valid with the year at either end.

With the wrong end as the year, a logger's rows jump a year at each midnight. So the steps between dates
are the best evidence, and a date in the file's name is the next. Without evidence the year is last, by
convention, and the output says so. If that gives an unlikely date, the user must choose.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from contextlib import suppress
from datetime import UTC, date, datetime, timedelta
from functools import lru_cache
from itertools import chain, pairwise
from statistics import median_low
from typing import Literal

SHORT_DATE = re.compile(r"(?<![\d:./-])\d\d([./-])\d\d\1\d\d(?!\d)")
_MONTH_DAYS = 28
"""A part with this many different values is not the year."""
_OTHER_CELLS_MAX = 20
_OLDER_YEARS_MAX = 10
_RECENT_YEAR = 2015
"""Assumed limits for a date that is read with the year last.

It is doubtful if it is before `_RECENT_YEAR`, and over `_OLDER_YEARS_MAX` years older than with the year
first.
"""
_FORECAST = timedelta(days=31)
"""An assumed limit: a date that is further in the future than this is doubtful."""


def short_dates(column: Iterable[str]) -> tuple[str, ...]:
    """Collect up to two cells for each date with a two-digit year.

    Stop once one part of the dates has `_MONTH_DAYS` different values. The result is empty if most cells have
    another notation.
    """
    by_date: dict[str, list[str]] = {}
    surplus = 0  # how many more cells have another notation than a short date
    for cell in column:
        match = SHORT_DATE.search(cell)
        if not match:
            if any(map(str.isdecimal, cell)):
                surplus += 1
            if surplus > _OTHER_CELLS_MAX:
                break
            continue
        surplus -= 1
        cells = by_date.setdefault(match[0], [])
        if len(cells) == 2:
            continue
        date_and_time = cell[match.start() :]
        if date_and_time not in cells:
            cells.append(date_and_time)
            if _covers_a_month(by_date):
                break
    if surplus < 0:
        return tuple(chain.from_iterable(by_date.values()))
    return ()


@lru_cache(maxsize=4096)
def year_place(cells: tuple[str, ...]) -> Literal["first", "last", "either", ""]:
    """Decide whether the year comes `first` or `last` in the result of `short_dates`.

    Return `either` if the dates could be daily or yearly, and "" if there is no evidence.
    """
    # Read the dates with the year first and last. For the latter, take the order of day and month that gives
    # the most valid dates, and then the shortest steps.
    year_first = _days(cells, "ymd")
    year_last = min(_days(cells, "dmy"), _days(cells, "mdy"), key=lambda days: (-len(days), _step_days(days)))
    if len(year_first) > 2 * len(year_last):  # one damaged date must not decide
        return "first"
    if len(year_first) < len(year_last) * 3 / 4 or _is_closer(year_last, year_first):
        return "last"
    if not _is_closer(year_first, year_last):
        if len(year_first) < len(year_last):
            return "last"
        is_only_last_in_order = year_last == sorted(year_last) and year_first != sorted(year_first)
        if len(year_last) > 2 and is_only_last_in_order:
            return "last"
        return ""

    # The steps are far shorter with the year first, but the readings could still be yearly.
    if len(set(cells)) >= 3 / 2 * len(year_first):  # several times a day
        return "first"
    if all(map(_begins_or_ends_month, year_last)):
        return "last"  # such as a meter that is read on each 31 December
    has_dash_or_clock = "-" in cells[0] or ":" in cells[0]
    days_of_month = {day.day for day in year_first}
    is_daily = has_dash_or_clock or len(days_of_month) >= _MONTH_DAYS
    if is_daily and len(year_first) > 2:
        return "first"
    return "either"


def year_place_in_name(name: str, cells: tuple[str, ...]) -> Literal["first", "last", ""]:
    """Where `short_dates` have the year, if a file's name has one of them in full.

    >>> [year_place_in_name(name, ("22/08/24",)) for name in ("a_2022-08-24", "20240822T10", "plot2022")]
    ['first', 'last', '']
    """

    def is_named(order: str) -> bool:
        return any(re.search(rf"(?<!\d){day:%Y[-_.]?%m[-_.]?%d}", name) for day in _days(cells, order))

    if is_named("dmy") or is_named("mdy"):
        return "last"
    return "first" if is_named("ymd") else ""


def is_unlikely_with_year_last(cell: str) -> bool:
    """Whether a date is implausibly old or in the future with the year last, compared with the year first.

    The clock only decides whether to ask. It never changes how a date is read.

    >>> [is_unlikely_with_year_last(cell) for cell in ("22/08/04", "13/03/24", "22/08/24", "22.08.04")]
    [True, False, False, True]
    """
    year_first = min(_days([cell], "ymd"), default=None)
    year_last = min(_days([cell], "dmy") + _days([cell], "mdy"), default=None)
    if not year_first or not year_last:
        return False
    if year_last > max(year_first, _today() + _FORECAST):
        return True
    return year_first.year - year_last.year > _OLDER_YEARS_MAX and year_last.year < _RECENT_YEAR


def _covers_a_month(dates: Collection[str]) -> bool:
    """Whether one of the three parts of dates such as `22-08-04` has `_MONTH_DAYS` different values."""
    for start in (0, 3, 6):
        values = {text[start : start + 2] for text in dates}
        if len(values) >= _MONTH_DAYS:
            return True
    return False


def _begins_or_ends_month(day: date) -> bool:
    next_day = day + timedelta(days=1)
    return day.day == 1 or next_day.day == 1


def _today() -> date:
    return datetime.now(UTC).date()  # noqa: TID251 - a file that is read today is read alike on any later day


def _days(cells: Iterable[str], order: str) -> list[date]:
    """The different dates that are valid in an order."""
    days = []
    for text in dict.fromkeys(cell[:8] for cell in cells):
        separator = text[2]
        parts = text.split(separator)
        year = int(parts[order.index("y")])
        month = int(parts[order.index("m")])
        day = int(parts[order.index("d")])
        with suppress(ValueError):
            days.append(date(2000 + year, month, day))
    return days


def _step_days(days: list[date]) -> int:
    """The median step between successive dates, or 0 if there is no step."""
    steps = [abs(after - before).days for before, after in pairwise(days)]
    return median_low(steps) if steps else 0


def _is_closer(days: list[date], others: list[date]) -> bool:
    """Whether `days` have far shorter steps than `others`, and cover fewer years.

    The years matter because dates that were sorted as text have short steps too.
    """
    has_fewer_years = len({day.year for day in days}) < len({day.year for day in others})
    return has_fewer_years and 0 < 10 * _step_days(days) < _step_days(others)
