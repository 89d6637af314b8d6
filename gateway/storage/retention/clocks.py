"""Keeps a wrong clock from deleting data early.

An observation's age is the sweeper's time now, minus the writer's time when it was stored. Either clock may
be wrong. So a sweep asks the other gateways for their time, and uses the earliest. That protects against a
sweeper whose clock is ahead, and a writer whose clock is still behind.

The writer's clock may also have been corrected since. A Raspberry Pi that was off for the winter starts with
a date in autumn, stores its broker's backlog, and then learns the time. That backlog would be months old at
once. So when a clock jumps forward (a *step*), the gateway records the dates that it used before.
Observations with those dates expire later by the size of the step. Further steps, forward or back, are added
to that size until the gateway restarts.
"""

from __future__ import annotations

from collections.abc import Sequence
from math import inf

import msgspec
from msgspec.structs import replace

from gateway.messages import ClockState, ClockStep
from gateway.observations.times import SKEW_S_MAX
from underlay.node import Context

STEPS_MAX = 500
_STEPS = b"n:clock-steps"


class ClockHistory:
    """Notices when this machine's clock is set, and keeps those steps on the gateway's disk."""

    def __init__(self) -> None:
        self._before_start: list[ClockStep] = []
        self._since_start: list[ClockStep] = []
        self._offset_s = 0.0
        self._steady_since_s = 0.0

    def on_start(self, ctx: Context) -> None:
        saved = ctx.store.get(_STEPS)
        if saved:
            self._before_start = msgspec.msgpack.decode(saved, type=list[ClockStep])
        self._offset_s = ctx.unix_now - ctx.now
        self._steady_since_s = ctx.now

    def state(self, ctx: Context) -> ClockState:
        """Read the clock, and record a step if there was one."""
        unix_s = ctx.unix_now
        step_s = unix_s - ctx.now - self._offset_s
        if abs(step_s) > SKEW_S_MAX:
            # The recorded range covers the dates shown since the previous step, with margins.
            first_s = self._steady_since_s + self._offset_s - SKEW_S_MAX
            self._since_start = [replace(step, step_s=step.step_s + step_s) for step in self._since_start]
            self._since_start.append(ClockStep(first_s=first_s, last_s=unix_s - step_s + 1, step_s=step_s))
            del self._since_start[:-STEPS_MAX]
            ctx.store.put(_STEPS, msgspec.msgpack.encode(self._steps()))
            self._offset_s = unix_s - ctx.now
            self._steady_since_s = ctx.now
        return ClockState(ctx.device, unix_s, self._steps())

    def _steps(self) -> tuple[ClockStep, ...]:
        return (*self._before_start, *self._since_start)[-STEPS_MAX:]


def cutoff_s(clocks: Sequence[ClockState], keep_s: float) -> float:
    """The latest time of storing that is at least `keep_s` ago by all of these clocks.

    >>> corrected = ClockState("a", 1100.0, (ClockStep(first_s=0.0, last_s=50.0, step_s=1000.0),))
    >>> [cutoff_s([corrected], keep_s) for keep_s in (500, 80, 10)]
    [0.0, 20.0, 1090.0]
    """
    earliest_now_s = min((clock.unix_s for clock in clocks), default=-inf)
    uncorrected_s = earliest_now_s - keep_s
    safe_s = uncorrected_s
    for clock in clocks:
        for step in clock.steps:
            on_old_clock_s = uncorrected_s - step.step_s
            # If some dates from before the step are still too young, the cutoff must stay before them.
            if on_old_clock_s < step.last_s:
                safe_s = min(safe_s, max(step.first_s, on_old_clock_s))
    return safe_s
