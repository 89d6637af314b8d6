"""Recognises a time that is spread over columns such as `year,month,day,hour`, by their headings."""

from __future__ import annotations

import re
from collections.abc import Sequence
from contextlib import suppress
from itertools import product

from gateway.meaning import is_one_of
from gateway.tables.columns.headings import heading_key
from gateway.tables.parsing.times import moment_of
from gateway.tables.parsing.yearless import in_leap_year

_DAY_HEADINGS = "day dy dd"
_HEADINGS = {
    "year": "year yr yy yyyy",
    "month": "month mon mo",
    "day": f"{_DAY_HEADINGS} date",
    "hour": "hour hr hh",
    "minute": "minute min mn mm",
    "second": "second sec ss",
}
_PATTERNS = {
    "year": ("%y", "%Y.0"),  # a date with a full year needs no pattern
    "month": ("%m", "%b", "%m.0"),
    "day": ("%d", "%d.0"),
}
"""A program that holds all numbers as floats writes 14 as `14.0`."""
_TIMES_OF_DAY = ("%H:%M", "%H:%M:%S", "%H:%M:%S.%f", "%I:%M %p", "%I:%M:%S %p")
_HOURS = ("%H", "%H %M", "%H %M %S", "%H.0", "%H.0 %M.0", "%H.0 %M.0 %S.0")
_DAY_NUMBER = re.compile(r"[0-3]?\d(\.0)?")
_NUMBER = re.compile(r"\d+([.,]\d*)?")
_EXAMINED_CELLS = 9


def without_measurements(
    names: Sequence[str], sample: Sequence[Sequence[str]], free: Sequence[int]
) -> list[int]:
    """Leave out rainfall in `mm` or a wind direction in `dd`, where it would hide a later month or day."""
    keys = [heading_key(name) for name in names]
    kept = list(free)
    for short, full, last in (("mm", "month", 12), ("dd", "day", 31)):
        named = [at for at in free if is_one_of(keys[at], f"{short} {_HEADINGS[full]}")]
        if full not in keys or not named or keys[named[0]] != short:
            continue
        at = named[0]
        numbers = [float(cell.replace(",", ".")) for cell in sample[at] if _NUMBER.fullmatch(cell.strip())]
        if any(number not in range(1, last + 1) for number in numbers):
            kept.remove(at)
    return kept


def named_parts(names: Sequence[str], free: Sequence[int]) -> dict[str, int]:
    """The `free` column of each part, from the year down. Empty unless there are a month and a day."""
    keys = _unambiguous({at: heading_key(names[at]) for at in free})
    parts: dict[str, int] = {}
    previous = -1
    for part, headings in _HEADINGS.items():
        named = [at for at in keys if at not in parts.values() and is_one_of(keys[at], headings)]
        if not named and part == "year":
            continue
        # Unless they directly follow the hour's column, `min` means a minimum and `mm` means rainfall.
        if "hour" in parts:
            named = [at for at in named if at == previous + 1]
        if not named:
            break
        parts[part] = previous = named[0]
    return parts if "day" in parts else {}


def _unambiguous(keys: dict[int, str]) -> dict[int, str]:
    """Spell out the headings whose meaning depends on the other headings."""

    def places(headings: str) -> list[int]:
        return sorted(at for at, key in keys.items() if is_one_of(key, headings))

    if places("max"):
        keys = keys | dict.fromkeys(places("min"), "minimum")
    # `mm` is often rainfall. It can be the month only with a year and a day, as in `YY MM DD hh mm`.
    months = places(f"{_HEADINGS['month']} mm")
    if months and places(_HEADINGS["year"]) and places(_DAY_HEADINGS):
        keys = keys | {months[0]: "month"}
    return keys


def are_day_numbers(sample: Sequence[str]) -> bool:
    """Whether most of the first cells with digits are days of a month, as opposed to whole dates."""
    cells = _examined(sample)
    return sum(bool(_DAY_NUMBER.fullmatch(cell.strip())) for cell in cells) > len(cells) / 2


def joined_columns(parts: dict[str, int], clocks: Sequence[int]) -> tuple[int, ...]:
    """The date's columns, then the first column of times of day in `clocks`, or else the finer parts."""
    date = [at for part, at in parts.items() if part in _PATTERNS]
    finer = [at for at in parts.values() if at not in date]
    if "year" not in parts:
        date.sort()  # the user will state a pattern, in the table's order
    return (*date, *(clocks[:1] or finer))


def column_with_digits(names: Sequence[str], time: Sequence[int]) -> int:
    """The column of `time` whose digits show that a row has a time. A month may be a word."""
    return next((at for at in time if not is_one_of(heading_key(names[at]), _HEADINGS["month"])), time[0])


def pattern_of_parts(headings: Sequence[str], sample: Sequence[str]) -> str:
    """The pattern of joined cells that lack a plain four-digit year. Empty for any other times.

    >>> pattern_of_parts(["Date", "Month", "Time"], ["14 Jun 15:16:01"])
    '%d %b %H:%M:%S'
    """
    parts = named_parts(headings, range(len(headings)))
    if not parts:
        return ""
    date = sorted((part for part in parts if part in _PATTERNS), key=parts.__getitem__)
    times_of_day = ("", *_TIMES_OF_DAY, *(_HOURS if "hour" in parts else ()))
    for pieces in product(*(_PATTERNS[part] for part in date), times_of_day):
        pattern = " ".join(pieces).strip()
        if mostly_fit(sample, pattern):
            return pattern
    return ""


def mostly_fit(sample: Sequence[str], time_format: str) -> bool:
    """Whether most of the first cells with digits are times in that format."""
    cells = _examined(sample)
    moments = []
    for cell in cells:
        with suppress(ValueError, OverflowError):
            moments.append(moment_of(cell, in_leap_year(time_format)))
    return len(moments) > len(cells) / 2


def _examined(sample: Sequence[str]) -> list[str]:
    return [cell for cell in sample if any(map(str.isdigit, cell))][:_EXAMINED_CELLS]
