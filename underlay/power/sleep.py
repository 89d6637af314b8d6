"""A device that sleeps between its connections: its settings, its switch and its trace records.

`edge.sleeping.cycle` decides when it wakes. Memory survives sleep, as RTC memory or flash would keep it.
"""

from __future__ import annotations

from math import inf
from typing import Annotated, Literal, Protocol

import msgspec

from underlay.node import Context
from underlay.tracing.trace import Event

_Seconds = Annotated[float, msgspec.Meta(ge=1e-3, le=1e8)]
WakeCause = Literal["observation", "schedule", "retry"]


class Sleep(msgspec.Struct, frozen=True, forbid_unknown_fields=True, kw_only=True):
    """When a sleeping device connects, and when it gives up (docs/compare/energy.md#devices-that-sleep)."""

    batch: Annotated[int, msgspec.Meta(ge=1, le=100_000)] | None = None
    """Connect when this many observations are queued. Default: 1, or no limit with `interval_s`."""
    interval_s: _Seconds | None = None
    """Connect on this schedule, if anything is queued."""
    wake_on: tuple[str, ...] = ()
    """Kinds of observation that do not wait for the batch or the schedule."""
    timeout_s: _Seconds | None = None
    """Give up after this long without progress. Default: 10 s (an assumption), or more on a slow route."""
    backoff_max_s: _Seconds | None = None
    """The longest sleep after a failed attempt. Default: four usual intervals, and at least ten timeouts."""

    @property
    def batch_size(self) -> float:
        """`batch`, or its default."""
        if self.batch:
            return self.batch
        return inf if self.interval_s else 1


class SleepContext(Context, Protocol):
    """What both fabrics add to the context on a sleeping device, which is asleep at every start."""

    def set_awake(self, awake: bool) -> None:
        """Switch the device's network on or off, in order with `send`. Earlier messages still leave."""


class Woke(Event, frozen=True, tag="woke"):
    """The device woke to connect. Its network comes up `Device.connect_s` later."""

    cause: WakeCause = "observation"


class ModemOff(Event, frozen=True, tag="modem-off"):
    """A sleeper switched off a modem that was in standby, until its next connection."""

    connect_s: float
    """How long the network will take to come up after the next `woke`."""


class Slept(Event, frozen=True, tag="slept", omit_defaults=True):
    """The device went back to sleep."""

    backoff_s: float = 0.0
    """If it gave up: the time until its next attempt, whatever its sensors observe."""
    pending: int = 0
    """If it gave up: the observations that it keeps."""
