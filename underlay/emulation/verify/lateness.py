"""Measures how late this machine wakes processes during a run."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from functools import partial
from heapq import heappop, heappush
from math import inf
from typing import NamedTuple, Protocol

from underlay.emulation.ether.lag import BUCKETS_PER_S, LagSummary, summarize
from underlay.hosting.host_time import ProcessTimes
from underlay.kernel.dilation import monotonic
from underlay.kernel.reactor import Reactor
from underlay.support.intervals import Period

WAKE_LAG_MAX_MS = 5.0
"""Limit for the p99 wake-up lag of the nodes. A larger lag makes the run invalid."""

PAUSE_MAX_S = 0.25
"""Limit for any single delay. A percentile misses one long pause, during which nothing is sampled."""

_WAKE_INTERVAL_S = 0.02
_PAUSES_KEPT = 200


def pause_limit_s(deadline_s: float) -> float:
    """The longest single delay in a valid run with this deadline."""
    return min(PAUSE_MAX_S, deadline_s / 2)


class WakeRequest(NamedTuple):
    """A timer that a device was asked to set."""

    due_s: float
    before: ProcessTimes
    on_lag: Callable[[float], None]

    def lag_s(self, fired_s: float, after: ProcessTimes) -> float:
        """How late the timer fired, without the nodes' own computing, which `host_delay` judges.

        Some of that computing may have preceded the due time, so it never excuses a wait for a core.
        """
        late_s = max(0.0, fired_s - self.due_s)
        computed_s = after.computed_s - self.before.computed_s
        waited_s = after.waited_s - self.before.waited_s
        return max(late_s - computed_s, min(late_s, waited_s))


class TimedDevice(Protocol):
    def time_wake_up(self, due_s: float, on_lag: Callable[[float], None]) -> bool:
        """Have the nodes wake up at `due_s` and report their lag. Return False if that is impossible now."""


class WakeLagMonitor:
    """Measures how late a timer fires in the nodes' processes, fifty times a second.

    The devices take turns, so a large network costs no more than a small one. While no device can be
    measured, the timer of this process counts instead.
    """

    def __init__(self) -> None:
        self.counts: dict[int, int] = {}
        """A histogram, so that memory stays bounded in long runs."""
        self._devices: deque[TimedDevice] = deque()
        self._pauses: list[tuple[float, float]] = []
        """A heap of the longest lags, each with its due time."""
        self._busy_until_s = -inf

    def start(self, reactor: Reactor, devices: Iterable[TimedDevice] = ()) -> None:
        self._devices = deque(devices)
        # A pause may begin between two samples, when no device has a timer set.
        reactor.on_overslept = self._note_pause
        self._sample(reactor)

    def excuse_own_work(self) -> None:
        """Do not count the time up to now against this process's timer, because the process was working."""
        self._busy_until_s = monotonic()

    def summary(self) -> LagSummary:
        """Return the lag since `start`."""
        return summarize(self.counts)

    def pauses(self, t0_s: float) -> list[Period]:
        """When a process stood still for longer than the sampling interval, in seconds since `t0_s`.

        The periods of different processes may overlap.
        """
        periods = ((due_s - t0_s, due_s - t0_s + lag_s) for lag_s, due_s in self._pauses)
        return sorted((round(start_s, 3), round(end_s, 3)) for start_s, end_s in periods)

    def _sample(self, reactor: Reactor) -> None:
        due_s = monotonic() + _WAKE_INTERVAL_S
        if not self._ask_next_device(due_s):
            reactor.at(due_s, lambda: self._count(due_s, monotonic() - max(due_s, self._busy_until_s)))
        reactor.at(due_s, lambda: self._sample(reactor))

    def _ask_next_device(self, due_s: float) -> bool:
        for _ in range(len(self._devices)):
            device = self._devices[0]
            self._devices.rotate(-1)
            if device.time_wake_up(due_s, partial(self._count, due_s)):
                return True
        return False

    def _count(self, due_s: float, lag_s: float) -> None:
        bucket = int(lag_s * BUCKETS_PER_S)
        self.counts[bucket] = self.counts.get(bucket, 0) + 1
        self._note_pause(due_s, lag_s)

    def _note_pause(self, due_s: float, lag_s: float) -> None:
        if lag_s > _WAKE_INTERVAL_S:
            heappush(self._pauses, (lag_s, due_s))
            if len(self._pauses) > _PAUSES_KEPT:
                heappop(self._pauses)


class CoreWaits:
    """How long the devices' processes waited for a core, by the kernel's own count.

    `WakeLagMonitor` is not enough. It samples evenly over time, but messages come in bursts, during which
    hundreds of nodes may queue for the cores.
    """

    def __init__(self) -> None:
        self._waited_s = 0.0
        self._ran_s = 0.0
        self._turns = 0

    def add(self, waited_s: float, turns: int, ran_s: float = 0.0) -> None:
        self._ran_s += ran_s
        self._waited_s += waited_s
        self._turns += turns

    @property
    def mean_ms(self) -> float | None:
        """The mean wait per time slice, or None if nothing was measured."""
        if not self._turns:
            return None
        return round(1e3 * self._waited_s / self._turns, 3)

    @property
    def turn_s(self) -> float:
        """The mean time slice with its wait. This is about what a process needs to handle one message."""
        return (self._waited_s + self._ran_s) / max(1, self._turns)
