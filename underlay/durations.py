"""Reads durations such as `10m` or `1h 30min`, for specs, faults, jobs and the command line.

A key's name ends in its unit, as in `period_s` or `delay_ms`. `with_numbers` uses that to replace text by a
number before a table is validated. So a new key accepts durations by itself, and other code sees numbers.
It does the same for the sizes of `underlay.sizes`.
"""

from __future__ import annotations

import re
from decimal import Decimal
from typing import Any

from underlay import sizes
from underlay.wording import counted

_SPELLINGS = {
    1: ("milliseconds", "millisecond", "msecs", "msec", "ms"),
    1000: ("seconds", "second", "secs", "sec", "s"),
    60_000: ("minutes", "minute", "mins", "min", "m"),
    3_600_000: ("hours", "hour", "hrs", "hr", "h"),
    86_400_000: ("days", "day", "d"),
    604_800_000: ("weeks", "week", "w"),
}
"""By the unit's length in milliseconds. The first match counts, so "ms" must come before "m"."""
_UNITS_MS = {name: length_ms for length_ms, names in _SPELLINGS.items() for name in names}
_NUMBER = r"[0-9]{1,20}(?:\.[0-9]{1,20})?"
_PART = rf"({_NUMBER})\s*({'|'.join(_UNITS_MS)})\s*"
PATTERN = rf"^\s*-?(?:{_PART})+$"
"""Matches a duration with units. It is also valid in a JSON Schema."""
HINT = 'a number, or text such as "10m" or "1h30m" with the units ms, s, m, min, h, d and w'

_YEAR_MS = 365 * _UNITS_MS["d"]
_LONG_SPELLINGS = {
    _YEAR_MS // 12: ("months", "month", "mo"),
    _YEAR_MS: ("years", "year", "yrs", "yr", "y"),
}
"""Only keys in days take these. Elsewhere, as in a job's window, a month would suggest the calendar's."""
_ALL_SPELLINGS = _LONG_SPELLINGS | _SPELLINGS
_ALL_UNITS_MS = {name: length_ms for length_ms, names in _ALL_SPELLINGS.items() for name in names}
_ANY_PART = rf"({_NUMBER})\s*({'|'.join(_ALL_UNITS_MS)})\s*"
DAYS_PATTERN = rf"^\s*-?(?:{_ANY_PART})+$"
"""Like `PATTERN`, for a key in days."""
DAYS_HINT = 'a number of days, or text such as "6mo" with the units s, min, h, d, w, mo and y'

_KEY_UNIT = re.compile(r"(?<!_per)_(ms|s|h|days)(?:_max|_min)?$")
_TEXT_TABLES = (
    "parameters",
    "environment",
    "where",
    "fields",
    "columns",
    "units",
    "expect",
    "yes_if",
    "figures",
    "shown",
    "instead",
)
"""In these tables the user chooses the keys, and text stays text."""
DURATION_TABLES = ("mtbf_h", "work_s")
"""In these tables every value has the unit of the table's name."""


def duration_s(duration: str | float) -> float:
    """Convert a duration to seconds. A number without a unit is in seconds. Raises ValueError.

    >>> duration_s("15min"), duration_s("1h 30m"), duration_s("7.5"), duration_s(2)
    (900.0, 5400.0, 7.5, 2.0)
    """
    if not isinstance(duration, str) or re.fullmatch(_NUMBER, duration.strip()):
        return float(duration)
    if not re.match(PATTERN, duration) or "-" in duration:
        raise ValueError(f"invalid duration {duration!r}: expected {HINT}")
    return float(_in_unit(duration, "s"))


def units_in(text: str) -> list[str]:
    """The units of a duration, as they are written.

    >>> units_in("1y 6m"), units_in("6mo")
    (['y', 'm'], ['mo'])
    """
    return [unit for _, unit in re.findall(_ANY_PART, text)]


def in_words(length_s: float) -> str:
    """A duration as a whole number of the largest possible unit.

    >>> in_words(360), in_words(86_400), in_words(182.5 * 86_400)
    ('6 minutes', '1 day', '6 months')
    """
    length_ms = round(length_s * 1000)
    for unit in ("year", "month", "day", "hour", "minute"):
        number, rest_ms = divmod(length_ms, _ALL_UNITS_MS[unit])
        if number and not rest_ms:
            return counted(number, unit)
    if length_ms == 1000:
        return "1 second"
    return f"{length_s:,.12g} seconds"


def unit_of(key: str) -> str | None:
    """The unit of time of a dotted key, or None if its value is no duration.

    >>> unit_of("links.radio.delay_ms"), unit_of("rate_per_s"), unit_of("job.0.parameters.gap_s")
    ('ms', None, None)
    """
    *tables, name = key.split(".")
    if tables and tables[-1] in DURATION_TABLES:
        name = tables[-1]
    suffix = _KEY_UNIT.search(name)
    if suffix is None or _has_text_table(tables):
        return None
    return suffix[1]


def is_size(key: str) -> bool:
    """Whether a dotted key takes a size with a unit.

    >>> is_size("storage.kinds.photograph.keep_bytes"), is_size("job.0.parameters.keep_bytes")
    (True, False)
    """
    *tables, name = key.split(".")
    return name == "keep_bytes" and not _has_text_table(tables)


def with_numbers(value: Any, key: str = "") -> Any:
    """Copy the value of a dotted key, with each duration or size as a number in the unit of its key.

    Other text stays, so that the caller's validation accepts or refuses it.

    >>> with_numbers({"name": "10m", "for_s": "10m", "changes": {"delay_ms": "1.5s"}})
    {'name': '10m', 'for_s': 600, 'changes': {'delay_ms': 1500}}
    """
    if isinstance(value, dict):
        return {name: with_numbers(item, f"{key}.{name}") for name, item in value.items()}
    if isinstance(value, list):
        return [with_numbers(item, key) for item in value]
    if isinstance(value, str) and re.match(DAYS_PATTERN, value):
        unit = unit_of(key)
        if unit is not None and (unit == "days" or re.match(PATTERN, value)):
            return _in_unit(value, unit)
    if isinstance(value, str) and is_size(key) and re.match(sizes.PATTERN, value):
        return sizes.size_bytes(value)
    return value


def _has_text_table(tables: list[str]) -> bool:
    if "kinds" in tables:  # What follows is the name of a kind, which may be `units`, for example.
        tables = tables[: tables.index("kinds")]
    return any(table in _TEXT_TABLES for table in tables)


def _in_unit(text: str, unit: str) -> float:
    # With decimal arithmetic, "1.1h" is exactly 3960 s, and gives the same run as that number.
    total_ms = sum(Decimal(number) * _ALL_UNITS_MS[name] for number, name in re.findall(_ANY_PART, text))
    amount = Decimal(total_ms) / _UNITS_MS[unit]
    if "-" in text:
        amount = -amount
    if amount == int(amount):
        return int(amount)  # some keys take only whole numbers
    return float(amount)
