"""Use per window, from a counter that may be reset, such as an energy meter or a rain gauge.

The increase is the sum of the steps between readings, where a fall by more than 10 % is a restart from 0, as
in Home Assistant's `total_increasing`. Every reading that is not a plain rise is reported as an `Incident`.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Iterable, Iterator
from decimal import MAX_PREC, Context, Decimal
from fractions import Fraction
from itertools import chain, groupby, islice, pairwise, takewhile
from math import inf, isclose
from operator import itemgetter
from struct import iter_unpack
from typing import Any, NamedTuple

import numpy as np

from gateway.mapreduce.aggregates.exact import fixed, rounded
from gateway.mapreduce.aggregates.ordered import SortedPoints
from gateway.mapreduce.aggregates.time_weighted import (
    NO_VALUE,
    HeldValue,
    Incident,
    Period,
    TimeWeighted,
    span_of,
)

RESET_BELOW = 0.9
"""A fall below this share of the previous reading is a reset. A smaller fall is jitter."""
# Assumptions: a return from 0 to the old count is no new use if it exceeds this many of the counter's steps.
_STEPS_IF_BRIEF = 10
_STEPS_IF_LONG = 100
_BRIEF_S = 6 * 3600
_DIP_RUNS_MAX = 100
_FIRST_RUNS = 12
"""The zeros at the start of a log, the first count, and ten changes."""
_USUAL_CHANGES = 10
_FIRST_STEPS = 1000
"""So many steps are searched for the usual changes with which a series starts."""
_MISSED_READING = 1.5
"""Between one interval or change, and the two that a missed reading gives."""
_NOTHING = Fraction(0)
_EXACT = Context(prec=MAX_PREC)


class Increase(TimeWeighted):
    """By how much a counter rose in a window; None if that is unknown.

    A step counts where it ends. An unusually large one that spans a whole window is spread over its time.
    A fall by more than 10 % is a restart from 0. A smaller one is subtracted, so that jitter cancels.
    A fall is ignored if the counter then jumps back to its old count.
    """

    def divisor_s(self, covered_s: Fraction) -> Fraction:
        return Fraction(1)

    def _carrier(self, hold_max_s: float) -> HeldValue:
        return _HeldCounter(self, hold_max_s)


class _Run(NamedTuple):
    """Consecutive readings of one value."""

    value: float
    times_s: list[float]


class _Step(NamedTuple):
    """What a reading adds to the increase. `rise` is None if no count precedes it."""

    time_s: float
    rise: Decimal | None
    incident: Incident | None = None


class _UsualChanges:
    """The sizes of changes that hide no missing readings.

    Such a change took about a window at most. Or it is a tick, such as the tip of a rain gauge that reports
    only changes: most changes have this size, although they took different times.
    """

    def __init__(self, first_steps: list[_Step], window_s: float) -> None:
        """No changes precede the first steps of a series, so those that follow stand in for them."""
        self._sizes: deque[Decimal] = deque(maxlen=_USUAL_CHANGES)
        changes = [
            (step.rise, step.time_s - before.time_s) for before, step in pairwise(first_steps) if step.rise
        ]
        for rise, duration_s in changes:
            if len(self._sizes) < _USUAL_CHANGES:
                self.add(rise, duration_s, window_s)
        self._tick = Decimal(0)
        for size, count in Counter(rise for rise, _ in changes).most_common(1):
            durations_s = [duration_s for rise, duration_s in changes if rise == size]
            if count > len(changes) / 2 and not isclose(min(durations_s), max(durations_s), rel_tol=0.1):
                self._tick = abs(size)

    def add(self, rise: Decimal | None, duration_s: float, window_s: float) -> None:
        if rise and duration_s < _MISSED_READING * window_s:
            self._sizes.append(abs(rise))

    def are_exceeded_by(self, rise: Decimal) -> bool:
        return rise > Decimal(_MISSED_READING) * max([self._tick, *self._sizes])


class _HeldCounter(HeldValue):
    """Counts each step in the window where it ends. A step that ends at midnight belongs to the day before.

    A meter keeps counting while nobody reads it. So an unusually large step that spans a whole window, an
    *outage*, is spread evenly over its time, which does not count as covered. For any other step, the
    coverage shows if half of a window's rise may have come before it.
    """

    def __init__(self, aggregate: TimeWeighted, hold_max_s: float) -> None:
        super().__init__(aggregate, hold_max_s)
        self._steps: Iterator[_Step] = iter(())
        self._next: _Step | None = None
        self._read_s = inf
        self._first_steps: list[_Step] = []
        self._usual = _UsualChanges([], 0)
        self._spread = _NOTHING
        """The part of the next step that belongs to earlier windows."""
        self._counted_s = -inf
        """The end of the previous window."""

    def summarize(self, readings: SortedPoints) -> Any:
        changes = []
        for block in readings.blocks():
            points = block[block[:, 1] != NO_VALUE]
            # One repeated value shows that the rise is 0 rather than unknown. More add nothing.
            is_kept = np.ones(len(points), bool)
            is_kept[2:] = points[2:, 1] != points[1:-1, 1]
            is_kept[-1:] = True  # an outage may begin here
            changes.append(points[is_kept].astype("<f8").tobytes())
        return span_of(readings, self._hold_max_s), b"".join(changes)

    def look_ahead(self, summaries: Iterable[Any]) -> None:
        points = chain.from_iterable(iter_unpack("<dd", changes) for _, changes in filter(None, summaries))
        runs = (_Run(value, [time_s for time_s, _ in run]) for value, run in groupby(points, itemgetter(1)))
        steps = _steps(runs)
        self._first_steps = list(islice(steps, _FIRST_STEPS))
        self._steps = chain(self._first_steps, steps)
        self._next = next(self._steps, None)

    def advance(self, period: Period, summary: Any) -> float | None:
        self.incidents = []
        if self._first_steps:
            self._usual = _UsualChanges(self._first_steps, period.window_s)
            self._first_steps = []
        self._read_until(period.start_s, period)
        if period.start_s == period.end_s:  # it only passes on the readings before `since`
            self._integrate(period, summary and summary[0])
            return None
        rise, earlier_rise, outage_s = self._read_window(period)

        # A count says nothing about later use, so the last one does not hold up to `until`.
        ends_data = self._next is None and self._read_s < period.end_s
        _, covered = self._integrate(period._replace(ends_data=ends_data), summary and summary[0])
        self.coverage = 0.0
        if self._read_s == inf or (rise is None and not covered):
            return None
        if covered and self._read_s > period.start_s:
            self.coverage = min(period.share(covered), 1 - outage_s / period.window_s)
        if rise and earlier_rise and 0 < rise <= 2 * earlier_rise:
            self.coverage = min(self.coverage, max(0.0, float(1 - earlier_rise / rise)))
        return rounded(rise or _NOTHING)

    def _read_window(self, period: Period) -> tuple[Fraction | None, Fraction, float]:
        """Return a window's rise, how much of that may have come before it, and the time in outages."""
        earlier_rise = self._rise_before(period.start_s)
        outage_s = 0.0
        if self._next and self._is_outage(period):
            if self._counted_s < period.start_s:  # the earlier part lies before `since`
                self._spread = earlier_rise
            earlier_rise = _NOTHING
            if self._next.time_s <= period.end_s:
                self.incidents.append(Incident("outage", self._next.time_s, f"by {self._next.rise}"))
                outage_s = self._next.time_s - period.start_s
        self._counted_s = period.end_s

        spread = self._spread
        steps = self._read_until(period.end_s, period)
        if self._is_outage(period):
            self._spread = self._rise_before(period.end_s)
            outage_s += period.end_s - max(self._read_s, period.start_s)
        elif steps is None:
            return None, earlier_rise, outage_s
        rise = Fraction(steps or 0)
        if spread or self._spread:  # rare, and fractions are slow
            rise += self._spread - spread
        return rise, earlier_rise, outage_s

    def _rise_before(self, time_s: float) -> Fraction:
        """The part of the next step that lies before a time, if the counter rose evenly."""
        if not self._next or not self._next.rise or time_s == self._read_s:
            return _NOTHING
        read_s = fixed(self._read_s)
        return Fraction(self._next.rise) * Fraction(fixed(time_s) - read_s, fixed(self._next.time_s) - read_s)

    def _is_outage(self, period: Period) -> bool:
        """Whether the next step touches this window, spans it or a neighbour, and is unusually large."""
        if not self._next or self._read_s >= period.end_s:
            return False
        if self._spread:  # windows may differ in length, but must agree about a step
            return True
        first_s = period.start_s - period.skipped_s
        starts_s = (first_s - period.window_s, first_s, first_s + period.window_s)
        if not any(self._read_s <= start_s < self._next.time_s - period.window_s for start_s in starts_s):
            return False
        # A counter that reports only changes is silent too, but then continues with a step of its usual size.
        return self._usual.are_exceeded_by(self._next.rise or Decimal(0))

    def _read_until(self, end_s: float, period: Period) -> Decimal | None:
        """Take the readings up to and at a time. Return the sum of their steps, if there are any."""
        total = None
        while self._next and self._next.time_s <= end_s:
            time_s, rise, incident = self._next
            if incident and time_s >= period.start_s:
                self.incidents.append(incident)
            self._usual.add(rise, time_s - self._read_s, period.window_s)
            is_leading_zero = rise is None and incident is not None
            if not is_leading_zero:
                self._read_s = time_s
            if rise is not None:
                total = _EXACT.add(total or 0, rise)
            self._next = next(self._steps, None)
            self._spread = _NOTHING
        return total


def _steps(runs: Iterator[_Run]) -> Iterator[_Step]:
    """Turn the readings of a series into steps."""
    ahead = deque(islice(runs, _DIP_RUNS_MAX + 1))
    if _has_leading_zeros(list(islice(ahead, _FIRST_RUNS))):
        time_s = ahead.popleft().times_s[0]
        yield _Step(time_s, None, Incident("ignored", time_s, "0"))
    count: float | None = None
    last_change = 0.0
    dip_runs = 0
    in_dip = False
    while ahead:
        if count is not None and not dip_runs and _is_low(ahead[0].value, count):
            dip_runs = _dip_length(count, last_change, ahead)
        value, (time_s, *repeats_s) = ahead.popleft()
        ahead.extend(islice(runs, 1))
        if count is None:
            yield _Step(time_s, None)
            count = value
        elif dip_runs or (in_dip and RESET_BELOW * count <= value < count):
            # A dip lasts until the old count is reached, so it never gives a negative step.
            yield _Step(time_s, Decimal(0), Incident("ignored", time_s, f"{value:.15g}"))
            dip_runs = max(0, dip_runs - 1)
            in_dip = True
        else:
            step = _step(time_s, count, value)
            yield step
            if step.rise and not in_dip:  # the step across a dip is the sum of several changes
                last_change = abs(float(step.rise))
            count = value
            in_dip = False
        for repeat_s in repeats_s:
            yield _Step(repeat_s, Decimal(0))


def _step(time_s: float, count: float, value: float) -> _Step:
    # Use the numbers as the meter wrote them. As doubles, 1000.3 - 1000.1 is 0.1999999999999318.
    written = Decimal(repr(value))
    rise = _EXACT.subtract(written, Decimal(repr(count)))
    if rise >= 0:
        return _Step(time_s, rise)
    detail = f"from {count:.15g} to {value:.15g}"
    if _is_low(value, count):
        return _Step(time_s, written, Incident("reset", time_s, detail))
    return _Step(time_s, rise, Incident("fall", time_s, detail))


def _is_low(value: float, count: float) -> bool:
    return 0 <= value < RESET_BELOW * count


def _has_leading_zeros(head: list[_Run]) -> bool:
    """Whether a log starts with zeros, and the jump from them is too large to be use."""
    counts = [run.value for run in head if run.value]
    step = max((abs(after - before) for before, after in pairwise(counts)), default=0)
    return step > 0 and head[0].value == 0 and counts[0] > step * _STEPS_IF_LONG


def _dip_length(count: float, last_change: float, ahead: deque[_Run]) -> int:
    """The number of low runs ahead, if the jump back from them is too large to be new use. Otherwise 0.

    A rain gauge that tips once on each of two days reads 0.2, 0 and 0.2, and has really been reset.
    """
    low = list(takewhile(lambda run: _is_low(run.value, count), ahead))
    if len(low) == len(ahead):
        return 0
    back = ahead[len(low)]
    if not RESET_BELOW * count <= back.value <= count / RESET_BELOW:
        return 0
    jump = back.value - low[-1].value
    if len(low) == 1 and back.value >= count and back.times_s[0] - low[0].times_s[0] <= _BRIEF_S:
        is_dip = jump > last_change * _STEPS_IF_BRIEF
    else:  # this looks like use after a reset, so it needs more evidence
        is_dip = jump > last_change * _STEPS_IF_LONG > 0
    return len(low) if is_dip else 0
