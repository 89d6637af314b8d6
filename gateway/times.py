"""Times as senders write them: on the gateway's clock, in Unix seconds, or in ISO 8601."""

from __future__ import annotations

from contextlib import suppress
from datetime import UTC
from math import isnan

from underlay.data.times import parse_iso

UNIX_S_MIN = 1e9
"""September 2001. A clock that counts from the start of a run does not get this far."""


def on_gateway_clock(t_gen: float, now: float, unix_now: float) -> float:
    """Convert a `t_gen` that may be Unix time.

    >>> on_gateway_clock(1_700_000_000.0, 60.0, 1_700_000_010.0), on_gateway_clock(50.0, 60.0, 1.7e9)
    (50.0, 50.0)
    """
    return t_gen - (unix_now - now) if t_gen >= UNIX_S_MIN else t_gen


def as_unix(t_gen: float, now: float, unix_now: float) -> float:
    """Convert a `t_gen` that may be on the gateway's clock. The offset is rounded so that retries agree."""
    return t_gen if t_gen >= UNIX_S_MIN else t_gen + round(unix_now - now)


def parse_time(text: str) -> float:
    """Unix seconds of a number or an ISO 8601 time, which is UTC unless it has a zone. Raises ValueError.

    >>> parse_time("1970-01-02"), parse_time("1970-01-01T02:00:00+01:00"), parse_time("1.5")
    (86400.0, 3600.0, 1.5)
    """
    with suppress(ValueError):
        if not isnan(seconds := float(text)):
            return seconds
    return parse_iso(text, UTC).timestamp()
