"""Measures how late this machine wakes processes during a run."""

from __future__ import annotations

from underlay.emulation.ether.lag import BUCKETS_PER_S, LagSummary, summarize
from underlay.kernel.dilation import monotonic
from underlay.kernel.reactor import Reactor

WAKE_LAG_MAX_MS = 5.0
"""Limit for the p99 wake-up lag at a node's priority. A larger lag makes the run invalid."""

_WAKE_INTERVAL_S = 0.02


class WakeLagMonitor:
    """Measures how late a timer fires, fifty times a second."""

    def __init__(self) -> None:
        self.counts: dict[int, int] = {}
        """A histogram, so that memory stays bounded in long runs."""

    def start(self, reactor: Reactor) -> None:
        due_s = monotonic() + _WAKE_INTERVAL_S
        reactor.at(due_s, lambda: self._awake(reactor, due_s))

    def summary(self) -> LagSummary:
        """Return the lag since `start`."""
        return summarize(self.counts)

    def _awake(self, reactor: Reactor, due_s: float) -> None:
        bucket = int((monotonic() - due_s) * BUCKETS_PER_S)
        self.counts[bucket] = self.counts.get(bucket, 0) + 1
        self.start(reactor)


class CoreWaits:
    """How long the devices' processes waited for a core, by the kernel's own count.

    `WakeLagMonitor` is not enough. The scheduler favours a process that mostly sleeps, so
    the supervisor may wake in time while hundreds of nodes queue for the cores.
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
