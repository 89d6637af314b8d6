"""Keeps a wrong clock from deleting observations early (docs/data/cluster.md, "Clocks").

An observation's age is the sweeper's time now, minus the writer's time when it was stored. Either may be
wrong. So a sweep uses the earliest of the gateways' clocks, and a writer no earlier time than their median.

A *jump* is a change of the time of day that the monotonic clock has not measured. The gap between two runs is
one too, because a wrong year at a start looks just like a long pause. A jump is *in doubt* for `DOUBT_S` of
running time, unless the opposite jump cancels it. Meanwhile a gateway has two times, with and without the
jump. It sweeps by the earlier one, and dates what it stores by the later one.

A jump back to long before the earlier time corrects nothing, so it cancels nothing. A board without a clock
battery makes such a jump at every boot. If that cancelled the nights in doubt, NTP would bring them back as a
new jump, and a board that never runs for a whole day would never count them.

Dates of storing may still be too early. A Raspberry Pi that was off for the winter starts with a date in
autumn, stores its broker's backlog, and then learns the time. That backlog would be months old. So when the
dates change (a *step*), the gateway records those that it used before. Observations with these dates expire
later by the size of the step. A step is *open* until the gateway restarts: further steps are added to it.

A jump back that outlasts its doubt is a *set-back*. It may still be a mistake that a reboot corrects. So
until it is made up for, a restart closes no step, and the gap between the two runs is a step too.

An example, with all times in days:

    event                         clock  in doubt  sweeps by  dates by  steps     set-back
    start with an old date        100              100        100
    NTP sets the clock            190    +90       100        190       +90
    the doubt ends                191              191        191       +90
    on day 200, a wrong setting   170    -30       170        200       +90
    the doubt ends                171              171        171       +60, -30  30
    a reboot corrects the clock   201    +30       171        201       +90, 0, +30

The first step says that the backlog dated 100 was really stored on day 190, so it expires 90 days later.
All three steps are open, and the next restart closes them.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from math import inf
from statistics import median_high

import msgspec
from msgspec.structs import replace

from gateway.messages import ClockState, ClockStep
from gateway.observations.times import SKEW_S_MAX, UNIX_S_MIN
from underlay.node import Context, Timer

GAP_S_MAX = 3600.0
"""The longest time that a gateway believes to have passed without having measured it."""
DOUBT_S = 86_400.0
"""The running time after which it believes a longer one."""
RECORD_S = 600.0
"""How often a gateway records its time, so that idleness does not look like a long gap."""
RECORD_TIME: Timer = "record-time"
STEPS_MAX = 500
_DOUBT_RECORD_S = 60.0
"""Replaces `RECORD_S` during a doubt, so that short runs add up too."""
_STEPS = b"n:clock-steps"
_RECORD = b"n:clock"


class _Jump(msgspec.Struct, frozen=True):
    size_s: float
    until_s: float
    """The end of the doubt, on the monotonic clock."""


class _Record(msgspec.Struct, frozen=True):
    """A reading of both clocks, and what `ClockHistory` knew then."""

    unix_s: float
    monotonic_s: float = 0.0
    jumps: tuple[_Jump, ...] = ()
    set_back_s: float = 0.0
    first_date_s: float = 0.0
    open_step_count: int = 0


class ClockHistory:
    """Notices when this machine's clock jumps, and keeps that on the gateway's disk. `say` logs a doubt."""

    def __init__(self, say: Callable[[str], None] = lambda news: None) -> None:
        self._say = say
        self._jumps: list[_Jump] = []
        """Those in doubt, oldest first. Jumps forward come before jumps back."""
        self._closed_steps: list[ClockStep] = []
        """Those from before the last restart. They change only if they led beyond a corrected date."""
        self._open_steps: list[ClockStep] = []
        self._first_date_s = 0.0
        """The first date since the last step."""
        self._set_back_s = 0.0
        """How far the clock was set back for longer than a doubt lasts, and not set forward again."""
        self._said_doubt_s = 0.0
        """The doubt that was last logged."""
        # Three times, each minus the monotonic clock, so that they change only at a jump.
        self._unix_offset_s = 0.0
        """The time of day. A change of this offset is a jump."""
        self._date_offset_s = 0.0
        """The date that this gateway gives to what it stores. A change of this offset is a step."""
        self._median_offset_s = -inf
        """The median of all gateways' clocks, which is the earliest date that a write may get."""

    def on_start(self, ctx: Context) -> None:
        saved = ctx.store.get(_STEPS)
        if saved:
            self._closed_steps = msgspec.msgpack.decode(saved, type=list[ClockStep])
        self._unix_offset_s = self._date_offset_s = ctx.unix_now - ctx.now
        self._first_date_s = ctx.unix_now

    def resume(self, ctx: Context, last_arrival_s: float) -> None:
        """In a service, call after `on_start` to treat the gap since the last run as a jump.

        Releases up to 0.5.0 did not record their time, so their last observation's arrival stands in for it.
        """
        saved = ctx.store.get(_RECORD)
        if saved:
            record = msgspec.msgpack.decode(saved, type=_Record)
        else:
            record = _Record(min(last_arrival_s, ctx.unix_now))
            # They also kept a step into the future after the clock had been corrected.
            self._closed_steps = [
                replace(step, step_s=min(step.step_s, ctx.unix_now - step.last_s))
                for step in self._closed_steps
            ]
        shift_s = ctx.now - record.monotonic_s
        self._jumps = [replace(jump, until_s=jump.until_s + shift_s) for jump in record.jumps]
        self._set_back_s = record.set_back_s
        self._unix_offset_s = record.unix_s - ctx.now
        self._date_offset_s = self._later_offset_s
        self._notice_jumps(ctx)
        was_unset = record.unix_s < UNIX_S_MIN <= ctx.unix_now
        if self._set_back_s or was_unset:
            # The gap may be the correction, so it is a step as if there were no restart.
            self._first_date_s = record.first_date_s
            closed_count = max(0, len(self._closed_steps) - record.open_step_count)
            self._open_steps = self._closed_steps[closed_count:]
            del self._closed_steps[closed_count:]
        else:  # Observations age during a pause, so a gap forward is no step.
            self._date_offset_s = max(self._date_offset_s, self._later_offset_s)
            self._first_date_s = ctx.now + self._date_offset_s
        self.record_time(ctx)

    def record_time(self, ctx: Context) -> None:
        """Call when the timer `RECORD_TIME` fires."""
        self._update(ctx)
        self._save(ctx)
        ctx.set_timer(RECORD_TIME, _DOUBT_RECORD_S if self._doubt_s else RECORD_S)

    def state(self, ctx: Context) -> ClockState:
        """Read the clock, for a sweep."""
        self._update(ctx)
        # The clock may have been set again within this handler.
        unix_s = min(ctx.unix_now, ctx.now + self._unix_offset_s + SKEW_S_MAX)
        return ClockState(ctx.device, unix_s, self._steps_to_present(), doubt_s=max(0.0, self._doubt_s))

    def on_clocks(self, ctx: Context, clocks: Sequence[ClockState]) -> None:
        """Note the gateways' clocks. The others cannot allow for this one's error while it is down."""
        self._median_offset_s = -inf
        if len(clocks) > 1:
            self._median_offset_s = median_high(clock.unix_s for clock in clocks) - ctx.now

    def date_s(self, ctx: Context) -> float:
        """The time of storing for a write that begins now."""
        self._update(ctx)
        return max(ctx.unix_now + self._behind_s, ctx.now + self._median_offset_s)

    @property
    def _doubt_s(self) -> float:
        """The sum of the jumps in doubt, or 0 if it is small."""
        total_s = sum(jump.size_s for jump in self._jumps)
        return total_s if abs(total_s) > GAP_S_MAX else 0.0

    @property
    def _behind_s(self) -> float:
        """How far the clock is behind if the jumps back that are in doubt were wrong."""
        if self._doubt_s >= 0:
            return 0.0
        return -sum(jump.size_s for jump in self._jumps if jump.size_s < 0)

    @property
    def _later_offset_s(self) -> float:
        return self._unix_offset_s + self._behind_s

    def _update(self, ctx: Context) -> None:
        jumps_before = list(self._jumps)
        self._notice_jumps(ctx)
        step_s = self._later_offset_s - self._date_offset_s
        if abs(step_s) > SKEW_S_MAX:
            self._add_step(ctx, step_s)
        if self._jumps != jumps_before:
            self._save(ctx)
        if self._doubt_s != self._said_doubt_s:
            self._said_doubt_s = self._doubt_s
            self._say(_describe(self._doubt_s))

    def _notice_jumps(self, ctx: Context) -> None:
        while self._jumps and self._jumps[0].until_s <= ctx.now:
            believed = self._jumps.pop(0)
            self._set_back_s += max(0.0, -believed.size_s)
        size_s = ctx.unix_now - ctx.now - self._unix_offset_s
        if abs(size_s) <= SKEW_S_MAX:
            return
        self._unix_offset_s += size_s
        self._add_jump(size_s, until_s=ctx.now + DOUBT_S)

    def _add_jump(self, size_s: float, until_s: float) -> None:
        """Cancel jumps in the opposite direction, newest first. The rest is a new jump."""
        is_far_back = size_s + sum(jump.size_s for jump in self._jumps) < -GAP_S_MAX
        while self._jumps and self._jumps[-1].size_s < 0 and (size_s > 0 or not is_far_back):
            size_s += self._jumps.pop().size_s
        while self._jumps and size_s < 0 and not is_far_back:
            cancelled = self._jumps.pop()
            size_s += cancelled.size_s
            if size_s > 0:  # What remains of a jump forward is not new.
                until_s = cancelled.until_s
        if abs(size_s) > SKEW_S_MAX:
            self._jumps.append(_Jump(size_s, until_s))

    def _add_step(self, ctx: Context, step_s: float) -> None:
        old_date_s = ctx.now + self._date_offset_s
        new_date_s = old_date_s + step_s
        if old_date_s < UNIX_S_MIN <= new_date_s:  # The dates of earlier runs with an unset clock move too.
            self._first_date_s = 0.0
        # A step that led beyond the new date is being corrected, even if that happens after a restart.
        corrected = [step for step in self._closed_steps if step.last_s + step.step_s > new_date_s]
        self._closed_steps = [step for step in self._closed_steps if step not in corrected]
        steps = [replace(step, step_s=step.step_s + step_s) for step in corrected + self._open_steps]
        steps.append(ClockStep(first_s=self._first_date_s - SKEW_S_MAX, last_s=old_date_s + 1, step_s=step_s))
        self._open_steps = steps[-STEPS_MAX:]
        self._date_offset_s += step_s
        self._first_date_s = new_date_s
        if step_s > 0:
            self._set_back_s = max(0.0, self._set_back_s - step_s - SKEW_S_MAX)

    def _steps(self) -> tuple[ClockStep, ...]:
        return (*self._closed_steps, *self._open_steps)[-STEPS_MAX:]

    def _steps_to_present(self) -> tuple[ClockStep, ...]:
        """The steps, with later jumps in doubt added. Otherwise a wrong year would age their dates."""
        steps = list(self._steps())
        if self._doubt_s <= 0:
            return tuple(steps)
        offset_s = self._unix_offset_s
        for jump in reversed(self._jumps):
            offset_s -= jump.size_s
            # A step that leads beyond the middle of the skipped dates includes this jump already.
            middle_s = jump.until_s - DOUBT_S + offset_s + jump.size_s / 2
            for index, step in enumerate(self._steps()):
                if step.last_s + step.step_s < middle_s:
                    steps[index] = replace(step, step_s=steps[index].step_s + jump.size_s)
        return tuple(steps)

    def _save(self, ctx: Context) -> None:
        record = _Record(
            unix_s=ctx.now + self._unix_offset_s,
            monotonic_s=ctx.now,
            jumps=tuple(self._jumps),
            set_back_s=self._set_back_s,
            first_date_s=self._first_date_s,
            open_step_count=len(self._open_steps),
        )
        encoded_record = msgspec.msgpack.encode(record)
        encoded_steps = msgspec.msgpack.encode(self._steps())
        if ctx.room_bytes > len(encoded_record) + len(encoded_steps):
            ctx.store.put(_RECORD, encoded_record)
            ctx.store.put(_STEPS, encoded_steps)


def cutoff_s(clocks: Sequence[ClockState], keep_s: float) -> float:
    """The latest time of storing that is at least `keep_s` ago by all of these clocks.

    >>> corrected = ClockState("a", 1100.0, (ClockStep(first_s=0.0, last_s=50.0, step_s=1000.0),))
    >>> [cutoff_s([corrected], keep_s) for keep_s in (500, 80, 10)]
    [0.0, 20.0, 1090.0]
    """
    earliest_now_s = min((clock.unix_s - clock.doubt_s for clock in clocks), default=-inf)
    safe_s = earliest_now_s - keep_s
    for clock in clocks:
        for step in clock.steps:
            on_old_clock_s = clock.unix_s - keep_s - step.step_s
            # If some dates from before the step are still too young, the cutoff must stay before them.
            if on_old_clock_s < step.last_s:
                safe_s = min(safe_s, max(step.first_s, on_old_clock_s))
    return safe_s


def _describe(doubt_s: float) -> str:
    if not doubt_s:
        return "ages follow the clock again"
    days = abs(doubt_s) / 86_400
    if doubt_s < 0:
        return f"the clock went back by {days:,.2f} days. Check the date"
    return (
        f"the clock jumped by {days:,.2f} days, or the service was off for that long. "
        "Check the date: this time counts for keep_days after a day of running"
    )
