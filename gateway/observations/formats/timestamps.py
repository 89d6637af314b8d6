"""Finds the timestamps in the message of a source. `timezone` is the source's setting, and may be empty."""

from __future__ import annotations

import re
from contextlib import suppress
from datetime import UTC, datetime
from typing import Any, NamedTuple

from gateway.meaning import key_of
from gateway.observations.formats.malformed import Malformed
from gateway.observations.formats.source import ARRIVAL
from gateway.observations.formats.values import is_time_name, scalar, time_rank, times_in, unix_s_of, zoned_s
from gateway.observations.times import UNIX_S_MIN
from gateway.times import parse_iso, zone_of

DAY_S = 86_400
_TIME_OF_DAY = re.compile(r"\d[T ]\d\d")
_YEAR = re.compile(r"(?<![\d.:])20\d\d(?=[-/.]\d)|(?<=[-/. ])(?<!:\d\d\.)20\d\d(?!\d)|^20\d\d(?=\d{4}T)")
"""The year at the start or the end of a date, but not a fraction of a second."""
_YEARS_OF_A_SET_CLOCK = range(2002, 2036)
"""A clock that was never set starts in 1970 or 2000, and a failed NTP request sets it to 2036."""


class UnplacedTime(Malformed):
    """A message says that its readings are not current, but the source's settings do not tell their times."""

    def __init__(self, problem: str, remedy: str) -> None:
        super().__init__(f'{problem}: {remedy} in a [[gateway.source]] for this topic, or time = "{ARRIVAL}"')


class Timestamp(NamedTuple):
    """The time that a field states."""

    field: str
    unix_s: float
    again_s: float | None = None
    """The later instant with the same local time, in the hour that a clock change repeats."""


class Envelope(NamedTuple):
    """What the objects in a message need from outside to find their times."""

    timezone: str
    time: Timestamp | None
    """The message's own timestamp."""
    unix_now: float
    item_times: dict[tuple[str, ...], Timestamp]
    """The time of each list item, by its path, if the source's `time` names a field of the items."""
    is_settled: bool
    """Whether the source has a `time`, so that no other timestamp is a reason to refuse the message."""


def is_creation_time(name: str) -> bool:
    """Whether a field is `created_at`. In a nested object, it may say when a device was registered."""
    return key_of(name.removesuffix(".value")) == "createdat"


def may_be_registration(timestamp: Timestamp, outer: Timestamp) -> bool:
    """Whether a nested timestamp is a `created_at` that lies a day or more before the time around it."""
    return is_creation_time(timestamp.field) and outer.unix_s - timestamp.unix_s >= DAY_S


def check_is_current(values: dict[str, Any], unix_now: float, *, is_item: bool, prefix: str = "") -> None:
    """Raise UnplacedTime if an object without a usable timestamp has a date that rules out its arrival.

    No zone is a day away from UTC, so a date that is older belongs to a backlog. So does any date in an item
    of a list. `prefix` is the object's name in the message.
    """
    for name, text in values.items():
        if not isinstance(text, str) or not is_time_name(name):
            continue
        year = _YEAR.search(text[:100])
        if not year or int(year[0]) not in _YEARS_OF_A_SET_CLOCK:
            continue
        field = f"{prefix}{name}"[:100]
        try:
            latest_s = _parse(name, text).replace(tzinfo=UTC).timestamp()
        except Malformed:  # Only its year is certain.
            latest_s = datetime(int(year[0]) + 1, 1, 1, tzinfo=UTC).timestamp()
            problem, remedy = "is not ISO 8601", "send ISO 8601 or Unix time, or set `time` to such a field"
        else:
            if _TIME_OF_DAY.search(text):
                problem, remedy = "has no zone", 'set `timezone`, such as "Europe/Berlin",'
            else:
                latest_s += DAY_S
                problem, remedy = "has no time of day", f'set time = "{field}" (midnight)'
        if is_item or unix_now - latest_s > DAY_S:
            raise UnplacedTime(f"the time {text[:40]!r} in {field} {problem}", remedy)


def has_date(values: dict[str, Any]) -> bool:
    """Whether an object has a time from a clock that was set, whether or not it names an instant."""
    try:
        check_is_current(values, unix_now=0.0, is_item=True)
    except UnplacedTime:
        return True
    return bool(times_in(values))


def timestamps_in(values: dict[str, Any], timezone: str) -> list[Timestamp]:
    """The fields that are named like a time and have a plausible one, the best first.

    A time without a zone comes last. It counts only with `timezone`, or under a name that ends with `utc`.
    """
    times_s = times_in(values)
    absolute = [Timestamp(name, times_s[name]) for name in sorted(times_s, key=time_rank)]
    local = []
    for name, text in values.items():
        # A date alone would put a whole day's readings at midnight.
        if name in times_s or not isinstance(text, str) or not _TIME_OF_DAY.search(text):
            continue
        key = key_of(name)
        zone = "UTC" if key.endswith("utc") else timezone
        if zone and is_time_name(key.removesuffix("utc")):
            with suppress(Malformed):  # Such a field is only text.
                timestamp = named_timestamp(name, text, zone)
                if timestamp:
                    local.append(timestamp)
    return absolute + sorted(local, key=lambda timestamp: time_rank(timestamp.field))


def named_timestamp(name: str, written: Any, timezone: str, *, needs_zone: bool = False) -> Timestamp | None:
    """Read a field that is known to be the time. Raises Malformed.

    None means that it is empty, or that the clock was never set. A time without any zone is in UTC, or with
    `needs_zone` it is None too.
    """
    value = scalar(written)
    again_s = None
    if isinstance(value, str):
        text = value
        value = zoned_s(text)
        if value is None:
            moment = _parse(name, text)
            if not moment.tzinfo and not timezone and needs_zone:
                return None
            moment = moment.replace(tzinfo=moment.tzinfo or zone_of(timezone))
            value = moment.timestamp()
            later_s = moment.replace(fold=1).timestamp()
            if later_s > value:
                again_s = later_s
    if value is None or value < UNIX_S_MIN:
        return None
    unix_s = unix_s_of(value)
    if unix_s is None:
        raise Malformed("the time is out of range (2001 to 2286)", f".{name}")
    return Timestamp(name, unix_s, again_s)


def _parse(name: str, text: str) -> datetime:
    try:
        # Old versions of Tasmota write the date with dots.
        return parse_iso(re.sub(r"^(\d{4})\.(\d\d)\.", r"\1-\2-", text))
    except ValueError as error:
        raise Malformed(str(error), f".{name}") from None
