"""Time zones and ISO 8601, for every place where a user or a device writes a time.

Other notations belong to their readers: a table's are in `underlay.data.tables.times`.
"""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta, timezone, tzinfo
from functools import cache
from zoneinfo import ZoneInfo, available_timezones

from underlay.errors import suggestion

OFFSET = re.compile(r"(?:UTC|GMT)?([-+])([01]?\d)(?::?([0-5]\d))?")

zone_names = cache(available_timezones)


@cache
def zone_of(name: str) -> tzinfo:
    """Look up an IANA zone or an offset such as `+02:00`. The empty name is UTC. Raises ValueError."""
    if name.upper() in ("", "UTC"):
        return UTC
    if offset := OFFSET.fullmatch(name):
        size = timedelta(hours=int(offset[2]), minutes=int(offset[3] or 0))
        return timezone(-size if offset[1] == "-" else size)
    try:
        return ZoneInfo(name)
    except (KeyError, ValueError, OSError):
        hint = suggestion(name, zone_names(), "such as Europe/Berlin or +02:00")
        raise ValueError(f"unknown time zone {name!r} ({hint})") from None


def parse_iso(text: str, zone: tzinfo | None = None) -> datetime:
    """Parse a date or a time. One without an offset gets `zone`. Raises ValueError.

    >>> parse_iso("1970-01-02", UTC).timestamp(), parse_iso("1970-01-01T02:00+01:00", UTC).timestamp()
    (86400.0, 3600.0)
    """
    try:
        moment = datetime.fromisoformat(text)
    except ValueError:
        hint = "use Unix seconds or ISO 8601, such as 2024-05-01T12:00:00Z"
        raise ValueError(f"{text[:40]!r} is not a time: {hint}") from None
    return moment if moment.tzinfo or zone is None else moment.replace(tzinfo=zone)
