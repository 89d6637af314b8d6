"""What the values in a foreign message stand for: numbers, states, times and units."""

from __future__ import annotations

import re
from contextlib import suppress
from email.utils import parsedate_to_datetime
from functools import lru_cache
from math import isfinite
from typing import Any

from gateway.meaning import (
    QUANTITIES,
    TIME_NAMES,
    UNIT_NAMES,
    base_unit,
    convert,
    is_one_of,
    key_of,
    unit_name,
)
from gateway.observations.readings import NOT_FINITE
from gateway.observations.times import UNIX_S_MIN
from gateway.observations.validation import EVENT_S_MAX
from gateway.tables.columns.column_types import is_identifier, type_of
from gateway.tables.parsing.cells import is_marker
from gateway.times import parse_iso

_TIME_NAME = re.compile(
    r"(meta|metadata|header)?"
    r"(?P<action>measured|measurement|recorded|observed|observation|sampled?|captured|taken|reading|event"
    r"|unix)?"
    r"(at|dt|ts|time|timestamp|datetime|epoch)(s|ms|us|ns|millis|utc|unix|iso)?"
)
_NUMBER = re.compile(r"[+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:[eE][+-]?\d+)?", re.ASCII)
_STATES = {"on": True, "true": True, "off": False, "false": False, "nan": None, "": None}
_NO_READING = ("nan", "null", "unavailable", "n/a")


def scalar(value: Any, name: str = "") -> Any:
    """Convert text that stands for a number, a state, or no value. Anything else is unchanged.

    An identifier stays text, as it does in an event log under the heading `name`.

    >>> [scalar(text) for text in (" 21.50", "+7", "ON", "nan", "007", "open")]
    [21.5, 7, True, None, '007', 'open']
    """
    if not isinstance(value, str):
        return value
    text = value.strip()
    if not _NUMBER.fullmatch(text):
        return None if text in NOT_FINITE else _STATES.get(text.lower(), value)
    # Text such as `12e4` looks like a number, but may be an identifier.
    if text.isalnum():
        if is_identifier(name):
            return value
        if not text.isdecimal() and type_of(name, [text]).identifies:
            return value
    digits = text.lstrip("+-")
    if not digits.isdecimal():
        return float(text)
    may_exceed_64_bits = len(digits) > 19
    has_leading_zero = len(text) > 1 and text.startswith("0")
    if may_exceed_64_bits or has_leading_zero:  # an integer would lose digits
        return value
    return int(text)


def has_failed(value: Any, kind: str = "") -> bool:
    """Whether a value says that the sensor has none.

    Words such as `none` and `unknown` can also be states, so they count only for a quantity.

    >>> has_failed("NaN"), has_failed("unknown", "bme.temperature"), has_failed("unknown", "mode")
    (True, True, False)
    """
    if not isinstance(value, str):
        return isinstance(value, float) and not isfinite(value)
    text = value.strip()
    if text in NOT_FINITE or text.lower() in _NO_READING:
        return True
    return is_marker(text) and is_quantity(kind)


def is_quantity(kind: str) -> bool:
    """Whether a kind, or its last part, is one of the known quantities."""
    return is_one_of(kind.rpartition(".")[2], QUANTITIES)


def unix_s_of(number: float) -> float | None:
    """Convert a Unix time of unknown unit to seconds, or return None if it is implausible.

    The years 2001 to 2286 have different sizes in s, ms, µs and ns.
    """
    if abs(number) >= 1e20:  # too large in any unit, and dividing a huge integer would overflow
        return None
    for ticks_per_s in (1, 10**3, 10**6, 10**9):
        unix_s = number / ticks_per_s
        if UNIX_S_MIN <= unix_s <= EVENT_S_MAX:
            return unix_s
    return None


def stated_time(text: str) -> float | None:
    """Parse Unix time, or a date with a zone. None means a clock that was never set. Raises ValueError."""
    value = scalar(re.sub(r"(T[\d:.]+) (?=\d)", r"\1+", text))  # A URL's `+` arrives as a space.
    if isinstance(value, str):
        value = zoned_s(value)
    if value is None or (value >= UNIX_S_MIN and unix_s_of(value) is None):
        raise ValueError("expected Unix time, or a time with a zone such as 2025-06-01T12:00:00Z")
    return unix_s_of(value)


def own_time(values: dict[str, Any]) -> tuple[str, float | None]:
    """The field that best tells when a message's readings were taken, and that time.

    An uptime or a time without a zone does not count, because it names no instant.
    """
    times = times_in(values)
    name = min(times, key=time_rank, default="")
    return name, times.get(name)


def times_in(values: dict[str, Any]) -> dict[str, float]:
    """Return the Unix time of each field that is named like a time and has a plausible value."""
    times_s = {}
    for name, written in values.items():
        if not is_time_name(name):
            continue
        value = scalar(written)
        if isinstance(value, str):
            value = zoned_s(value)
        if isinstance(value, int | float):
            unix_s = unix_s_of(value)
            if unix_s:
                times_s[name] = unix_s
    return times_s


@lru_cache(1024)
def is_time_name(name: str) -> bool:
    """Whether a field is named like a time. Some senders wrap each field, as in `timestamp.value`."""
    name = name.removesuffix(".value")
    return is_one_of(name, TIME_NAMES) or _TIME_NAME.fullmatch(key_of(name)) is not None


def time_rank(name: str) -> tuple[int, str]:
    """The sort key of a time field: names such as `measured_at` come first.

    Names such as `created_at` come last, because they may describe the device and not the reading.
    """
    unwrapped = name.removesuffix(".value")
    parts = _TIME_NAME.fullmatch(key_of(unwrapped))
    is_weak = is_one_of(unwrapped, "date created_at last_changed")
    if parts and parts["action"]:
        return 0, name
    if is_weak:
        return 2, name
    return 1, name


def zoned_s(text: str) -> float | None:
    """The Unix time of ISO 8601 or RFC 2822 with a zone, also as Go, Java and JavaScript print them.

    >>> {zoned_s(each) for each in ("1970-01-01 01:01:00 +0100 CET", "Thu, 1 Jan 1970 00:01:00 GMT")}
    {60.0}
    """
    # Remove a zone's name after the offset, such as `(CET)`, `[Europe/Berlin]` or `CET`.
    text = re.sub(r"\s*[(\[].*|(?<=\d{4}) [A-Z]{3,5}$", "", text[:100])
    text = text.replace("GMT+", "+").replace("GMT-", "-")
    with suppress(ValueError, OverflowError):
        iso_text = re.sub(r" (?=[+-]\d)", "", text)  # no space before the offset
        moment = parse_iso(iso_text.replace(" UTC", "Z"))
        return moment.timestamp() if moment.tzinfo else None
    with suppress(ValueError, OverflowError):
        moment = parsedate_to_datetime(text)
        return moment.timestamp() if moment.tzinfo else None
    return None


def unit_of(fields: Any) -> str:
    """The unit that a decoded payload states, or an empty string."""
    if not isinstance(fields, dict):
        return ""
    unit_key = unit_field(fields)
    if unit_key:
        return unit_name(fields[unit_key])
    for name in ("celsius", "percent"):
        if name in fields:
            return unit_name(name)
    return ""


def in_base_unit(value: Any, unit: str) -> Any:
    """Convert a number for comparing it with those in other units."""
    if type(value) not in (int, float):
        return value
    return convert(value, unit, base_unit(unit))


def unit_field(values: dict[str, Any]) -> str:
    """The name of the field that has the unit, or an empty string."""
    for name, value in values.items():
        if is_one_of(name, UNIT_NAMES) and isinstance(value, str):
            return name
    return ""
