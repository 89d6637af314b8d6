"""The gateway's clocks, and times as senders write them: in seconds or in ISO 8601.

`ctx.now` is monotonic, and serves for timers and durations. `ctx.unix_now` jumps when the machine's clock is
set, as on a Raspberry Pi that reaches its time server after the service has started. A time that is stored or
shown is *gateway time*: Unix time in a service, and seconds since the start in an experiment.
"""

from __future__ import annotations

from contextlib import suppress
from datetime import UTC
from math import inf, isnan
from typing import NamedTuple

from gateway.times import parse_iso
from underlay import clock

UNIX_S_MIN = clock.UNIX_S_MIN
SKEW_S_MAX = 60.0
"""Clocks that differ by less count as agreeing. A time that is further ahead is *in the future*."""
_STEP_S_MIN = 0.5
"""The smallest change that counts as setting the clock.

The two clocks are read one after the other, so their difference always varies a little.
"""


class Moment(NamedTuple):
    """A time in the past, in a form that stays correct when the machine's clock is set.

    An event that this process observed has only `learned_s`. When the clock is set, the event's date changes
    and its age stays the same. An event from a disk or a message also has a fixed `date_s`. That date may
    come from a wrong clock, so it is capped at the time when this process learned of the event.
    """

    learned_s: float
    """On the monotonic clock."""
    date_s: float = inf
    """In gateway time."""


class GatewayClock:
    """Converts monotonic times to dates, as of the last call of `update`."""

    def __init__(self) -> None:
        self._gateway_offset_s = 0.0
        self._unix_offset_s = 0.0

    def update(self, now: float, unix_now: float) -> bool:
        """Take a reading of both clocks. Return whether the machine's clock was set since the last one."""
        if abs(unix_now - now - self._unix_offset_s) < _STEP_S_MIN:
            return False
        self._gateway_offset_s = gateway_time(now, unix_now) - now
        self._unix_offset_s = unix_now - now
        return True

    def unix_s(self, monotonic_s: float) -> float:
        return monotonic_s + self._unix_offset_s

    def gateway_s(self, monotonic_s: float) -> float:
        return monotonic_s + self._gateway_offset_s

    def date_s(self, moment: Moment) -> float:
        """The gateway time of a moment."""
        learned_s = moment.learned_s + self._gateway_offset_s
        return learned_s if learned_s < moment.date_s else moment.date_s


def gateway_time(now: float, unix_now: float) -> float:
    """The present in gateway time. Only a service's monotonic clock starts at a Unix time.

    >>> gateway_time(60.0, 1.7e9), gateway_time(1.6e9, 1.7e9)
    (60.0, 1700000000.0)
    """
    return unix_now if now >= UNIX_S_MIN else now


def future_begins_s(unix_now: float) -> float:
    """The Unix time after which a date is in the future. Infinite in a simulation, which runs in 1970."""
    return unix_now + SKEW_S_MAX if unix_now >= UNIX_S_MIN else inf


def on_gateway_clock(t_gen: float, now: float, unix_now: float) -> float:
    """Convert a `t_gen`, which is Unix time or gateway time, to the monotonic clock.

    >>> on_gateway_clock(1_700_000_000.0, 60.0, 1_700_000_010.0), on_gateway_clock(50.0, 60.0, 1.7e9)
    (50.0, 50.0)
    """
    if _is_run_time(t_gen, now):
        return t_gen
    return t_gen - (unix_now - now)


def as_unix(t_gen: float, now: float, unix_now: float) -> float:
    """Convert a `t_gen` that may be gateway time. The offset is rounded so that retries agree."""
    if _is_run_time(t_gen, now):
        return t_gen + round(unix_now - now)
    return t_gen


def parse_time(text: str) -> float:
    """Unix seconds of a number or an ISO 8601 time, which is UTC unless it has a zone. Raises ValueError.

    >>> parse_time("1970-01-02"), parse_time("1970-01-01T02:00:00+01:00"), parse_time("1.5")
    (86400.0, 3600.0, 1.5)
    """
    with suppress(ValueError):
        seconds = float(text)
        if not isnan(seconds):
            return seconds
    return parse_iso(text, UTC).timestamp()


def _is_run_time(t_gen: float, now: float) -> bool:
    """Whether both times count from the start of an experiment, and not from 1970."""
    return t_gen < UNIX_S_MIN and now < UNIX_S_MIN
