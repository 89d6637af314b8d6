"""Time zones and ISO 8601, for every place where a user or a device writes a time.

Other notations belong to their readers: a table's are in `gateway.tables.parsing.times`.
"""

from __future__ import annotations

import re
from contextlib import suppress
from datetime import UTC, datetime, timedelta, timezone, tzinfo
from functools import cache
from importlib.resources import files
from math import inf, isnan
from typing import Any
from zoneinfo import ZoneInfo, available_timezones

from gateway.meaning import UNIX_S_MAX
from underlay.errors import suggestion

OFFSET = re.compile(r"(?:UTC|GMT)?([-+])([01]?\d)(?::?([0-5]\d))?")

_DATE_WITH_OFFSET = re.compile(r"(?P<date>\d{4}-\d\d-\d\d|\d{8})(?P<offset>Z|[-+]\d\d(?::?\d\d)?)")
_YEAR = r"(?:19[7-9]\d|20\d\d)"
_MONTH = r"(?:0[1-9]|1[0-2])"
_DAY = r"(?:0[1-9]|[12]\d|3[01])"
_COMPACT = re.compile(r"(19\d\d|[2-9]\d\d\d)(\d\d)(\d\d)(?:(\d\d)(\d\d)(\d\d)?)?")
_SHORT_YEAR_TIME = re.compile(rf"\d\d{_MONTH}{_DAY}\d{{6}}")
"""YYMMDDhhmmss, which is as long as YYYYMMDDhhmm."""
_LIKE_A_DATE = "|".join(
    (
        rf"{_YEAR}{_MONTH}",
        rf"{_YEAR}{_MONTH}{_DAY}(?:[01]\d|2[0-3])?",  # also a day that the month does not have
        rf"{_YEAR}{_DAY}{_MONTH}",
        rf"\d\d{_MONTH}{_DAY}",
        rf"(?:{_DAY}{_MONTH}|{_MONTH}{_DAY}){_YEAR}",
    )
)
"""Digits that could be a date as well as Unix seconds."""
_LIKE_A_MONTH = rf"(?:{_MONTH}|[1-9])\.{_YEAR}|{_YEAR}\.{_MONTH}"
_RECENT_S_MIN = 1e9
"""September 2001. A smaller number has fewer than ten digits."""
_DAY_S = 86_400

zone_names = cache(available_timezones)


class _PackagedZone(ZoneInfo):
    """A zone with the rules of the package tzdata.

    `ZoneInfo` prefers the system's rules. Those differ from worker to worker, and are often older than
    DuckDB's, which was installed together with the package.
    """

    @classmethod
    def named(cls, name: str) -> ZoneInfo:
        package = files("tzdata")
        if name not in package.joinpath("zones").read_text(encoding="ascii").split():
            return ZoneInfo(name)  # such as `localtime`
        with package.joinpath(f"zoneinfo/{name}").open("rb") as file:
            return cls.from_file(file, key=name)

    def __reduce__(self) -> tuple[Any, ...]:
        return zone_of, (self.key,)


@cache
def zone_of(name: str) -> tzinfo:
    """Look up an IANA zone or an offset such as `+02:00`. The empty name is UTC. Raises ValueError."""
    if name.upper() in ("", "UTC"):
        return UTC
    offset = OFFSET.fullmatch(name)
    if offset:
        sign, hours, minutes = offset.groups(default="0")
        size = timedelta(hours=int(hours), minutes=int(minutes))
        if sign == "-":
            return timezone(-size)
        return timezone(size)
    try:
        return _PackagedZone.named(name)
    except (KeyError, ValueError, OSError):
        hint = suggestion(name, zone_names(), "such as Europe/Berlin or +02:00")
        raise ValueError(f"unknown time zone {name!r} ({hint})") from None


def parse_bound(name: str, bound: float | str | None, zone: str = "") -> float:
    """The Unix seconds of the bound `since` or `until`. None is no bound. Raises ValueError.

    Text is a date if it can be one, and otherwise a number. A time without an offset is in `zone`.

    >>> [parse_bound("until", bound) for bound in ("19700102", "1970-01-02", "86400", "1e20", None)]
    [86400.0, 86400.0, 86400.0, inf, inf]
    """
    if bound is None:
        return -inf if name == "since" else inf
    try:
        time_s = _seconds(bound, zone_of(zone)) if isinstance(bound, str) else float(bound)
    except ValueError as error:
        raise ValueError(f"{name}: {error}") from error
    if isnan(time_s):
        raise ValueError(f"{name}: nan is not a time")
    if time_s <= UNIX_S_MAX:
        return time_s
    if name == "until" and _means_for_ever(time_s):
        return inf
    raise ValueError(
        f"{name}: {bound} is after the year 2286; "
        "give a date such as 2024-06-01, or Unix seconds (divide milliseconds by 1000)"
    )


def parse_deletion_bound(name: str, text: str, now_s: float) -> float:
    """Like `parse_bound` in UTC, but a number must be 0, or a time from 2001 to tomorrow. Raises ValueError.

    Most mistyped dates are also numbers. As Unix seconds, they lie before or after all readings, and would
    select everything.
    """
    try:
        time_s = _seconds(text, UTC, offers_seconds=False)
    except ValueError as error:
        raise ValueError(f"{name}: {error}") from error
    if _compact_date(text) or not _is_number(text):
        return time_s
    if text == "0" or _RECENT_S_MIN <= time_s <= now_s + _DAY_S:
        return time_s
    hint = "give a date such as 2024-06-01T12:00, or omit the bound"
    if 0 <= time_s <= UNIX_S_MAX:
        hint = f"as Unix seconds it is {datetime.fromtimestamp(time_s, UTC):%Y-%m-%dT%H:%M:%SZ}; {hint}"
    raise ValueError(f"{name}: {text[:40]} is neither a date nor a recent Unix time in seconds: {hint}")


def _seconds(text: str, zone: tzinfo, *, offers_seconds: bool = True) -> float:
    moment = _compact_date(text)
    if moment:
        return moment.replace(tzinfo=zone).timestamp()
    if not _is_number(text):
        return parse_iso(_with_midnight(text, signs="-"), zone).timestamp()
    digits = text.strip()
    as_seconds = f"{digits}0" if "." in digits else f"{digits}.0"
    alternative = f", or {as_seconds} for Unix seconds" if offers_seconds else ""
    if re.fullmatch(_YEAR, digits):
        raise ValueError(f"write {digits}-01-01 for the year{alternative}")
    if re.fullmatch(_LIKE_A_DATE, digits) or re.fullmatch(_LIKE_A_MONTH, digits):
        raise ValueError(f"{digits} is ambiguous: write a date as 2024-06-01T12:00{alternative}")
    return float(text)


def _compact_date(text: str) -> datetime | None:
    """Parse YYYYMMDD, YYYYMMDDhhmm or YYYYMMDDhhmmss."""
    digits = text.strip()
    parts = _COMPACT.fullmatch(digits)
    if parts is None or _SHORT_YEAR_TIME.fullmatch(digits):
        return None
    has_time = len(digits) > len("YYYYMMDD")
    if has_time and not re.match(_YEAR, digits):
        return None
    year, month, day, hour, minute, second = map(int, parts.groups(default="0"))
    with suppress(ValueError):
        return datetime(year, month, day, hour, minute, second, tzinfo=UTC)
    return None


def _is_number(text: str) -> bool:
    with suppress(ValueError):
        return not isnan(float(text))
    return False


def _means_for_ever(time_s: float) -> bool:
    """Whether a time after 2286 is a script's "for ever", and not a compact date or a time in a finer unit.

    Scripts write 1e12, 99999999999, the year 9999, or the largest integer of their language.
    """
    # A time in ms, µs or ns lies between the years 2001 (1e9 s) and 2099 (4.1e9 s).
    if any(1e9 * scale < time_s < 4.1e9 * scale for scale in (1e3, 1e6, 1e9)):
        return False
    is_round = re.fullmatch(r"\d0+|9+", f"{time_s:.0f}") is not None
    is_year_9999 = 253_370_678_400 <= time_s <= 253_402_387_200  # with a day's margin for time zones
    could_be_a_date = time_s < 1e14 or 1.97e16 < time_s < 2.1e16  # the latter with milliseconds
    return is_round or is_year_9999 or not could_be_a_date


def parse_iso(text: str, zone: tzinfo | None = None) -> datetime:
    """Parse a date or a time. One without an offset gets `zone`. Raises ValueError.

    `2025-05-14+02:00` is midnight at that offset. A hyphen in that place begins the time of day, as some
    loggers write it. Only in a bound is it the sign of an offset.

    >>> parse_iso("1970-01-02", UTC).timestamp(), parse_iso("1970-01-01T02:00+01:00", UTC).timestamp()
    (86400.0, 3600.0)
    """
    try:
        moment = datetime.fromisoformat(_with_midnight(text, signs="+Z"))
    except ValueError:
        hint = "use Unix seconds or ISO 8601, such as 2024-05-01T12:00:00Z"
        raise ValueError(f"{text[:40]!r} is not a time: {hint}") from None
    if moment.tzinfo or zone is None:
        return moment
    return moment.replace(tzinfo=zone)


def _with_midnight(text: str, signs: str) -> str:
    """Insert the time between a date and an offset that begins with one of `signs`.

    `fromisoformat` takes any character after the date for the `T`, and so the offset for the time of day.
    """
    parts = _DATE_WITH_OFFSET.fullmatch(text)
    if parts is None or parts["offset"][0] not in signs:
        return text
    return f"{parts['date']}T00:00{parts['offset']}"
