"""Bounds the time that the emulations of one command take, and forecasts it.

A command may take its first estimate plus `EXTRA_S`, or twice the estimate if that is more. The extra time
pays for attempts that start again, and for factors above the estimated ones. Every run is made at least once,
so the time of the runs that still wait is always reserved.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Sequence
from time import monotonic
from typing import NamedTuple

from topologies.planning.timing.dilation_factors import SETUP_S, at_least

EXTRA_S = 600.0


class PlannedRun(NamedTuple):
    architecture: str
    duration_s: float
    """In experiment time."""
    factors: tuple[float, ...]
    """The factors that it may use, in ascending order. The first should suffice on an idle machine."""
    why: str = ""
    """The reason for the first factor, if it is an estimate above 1."""

    @property
    def estimate_s(self) -> float:
        return SETUP_S + self.factors[0] * self.duration_s


class TimeBudget:
    """The time left for a sequence of emulations, and what the earlier ones showed about this machine.

    Args:
        runs: those that are known in advance, in their order.
        unplanned_s: roughly how long the runs take that `add` will announce one by one.
    """

    def __init__(self, runs: Iterable[PlannedRun] = (), unplanned_s: float = 0.0) -> None:
        self.waiting = deque(runs)
        self.setup_s = SETUP_S
        """The latest time to build a network and probe its links."""
        self.analysis_s = 0.0
        """The latest time from the end of a run's clock to the beginning of the next run."""
        estimate_s = sum(run.estimate_s for run in self.waiting)
        self.start_s = monotonic()
        self._end_s = self.start_s + estimate_s + max(EXTRA_S, estimate_s + unplanned_s)
        self._clock_ends_s: float | None = None
        self._needed: dict[str, float] = {}
        """By architecture, the factor that its latest attempt showed to be necessary."""
        self._last_needed = 1.0

    def add(self, run: PlannedRun) -> None:
        """Make this the next run. Its estimated time is not charged to the extra time."""
        self.waiting.appendleft(run)
        self._end_s += run.estimate_s

    def begin_run(self) -> float:
        """Make the next run the `current` one, and return the factor of its first attempt."""
        if self._clock_ends_s is not None:
            self.analysis_s = max(0.0, monotonic() - self._clock_ends_s)
        self.current = self.waiting.popleft()
        return self.affordable(self._expected_need(self.current))

    def clock_started(self, factor: float, setup_s: float) -> None:
        self.setup_s = setup_s
        self._clock_ends_s = monotonic() + factor * self.current.duration_s

    def learn(self, needed: float) -> None:
        """Record the factor that the current run needs. Up to its estimate, that is due to its own work."""
        if needed <= self.current.factors[0]:
            needed = 1.0
        self._needed[self.current.architecture] = self._last_needed = needed

    def affordable(self, wanted: float, instead_of: float = 1.0) -> float:
        """The factor for an attempt at the current run that starts now.

        If it replaces an attempt that this machine had already slowed down, the waiting runs keep the time
        for that factor, `instead_of`. Otherwise one run's repetitions could leave the others nothing.
        """
        reserved = instead_of if instead_of > self.current.factors[0] else 1.0
        return self._affordable(wanted, [self.current, *self.waiting], self.available_s(), reserved)

    def available_s(self) -> float:
        return self._end_s - monotonic()

    def forecast_s(self, factor: float, done_s: float = 0.0) -> float:
        """The time left if the attempt that began `done_s` ago, and all later ones, run to their end."""
        total_s = self._time_s(self.current, factor) - done_s
        waiting = list(self.waiting)
        for position, run in enumerate(waiting):
            wanted = self._expected_need(run)
            total_s += self._time_s(
                run, self._affordable(wanted, waiting[position:], self.available_s() - total_s)
            )
        return total_s

    def _expected_need(self, run: PlannedRun) -> float:
        return self._needed.get(run.architecture, self._last_needed)

    def _affordable(
        self, wanted: float, runs: Sequence[PlannedRun], available_s: float, reserved: float = 1.0
    ) -> float:
        """`wanted` if the first of `runs` can have it, or else the largest factor that all of them can have.

        In the second case the run will probably be late anyway. Sharing the time then gives every run
        figures of similar quality, instead of leaving the last ones in real time.
        """
        run, *later = runs
        wanted = at_least(wanted, run.factors)
        if wanted == run.factors[0]:
            return wanted
        reserved_s = sum(self._time_s(other, reserved) for other in later)
        if self._time_s(run, wanted) + reserved_s <= available_s:
            return wanted
        shared = run.factors[0]
        for factor in run.factors:
            if sum(self._time_s(other, factor) for other in runs) > available_s:
                break
            shared = factor
        return shared

    def _time_s(self, run: PlannedRun, factor: float) -> float:
        return self.setup_s + at_least(factor, run.factors) * run.duration_s + self.analysis_s
