"""Use per window, from a counter that may be reset, such as an energy meter or a rain gauge.

The rule for resets is that of Home Assistant's state class `total_increasing`.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from fractions import Fraction
from itertools import chain, groupby, islice, pairwise, takewhile
from math import inf
from operator import itemgetter
from struct import iter_unpack
from typing import Any, NamedTuple

import numpy as np

from gateway.mapreduce.aggregates.exact import rounded
from gateway.mapreduce.aggregates.ordered import SortedPoints
from gateway.mapreduce.aggregates.time_weighted import NO_VALUE, HeldValue, Period, TimeWeighted, span_of

RESET_BELOW = 0.9
"""A fall below this share of the previous reading is a reset. A smaller fall is jitter."""
# Assumptions: a return from 0 to the old count is no new use if it exceeds this many of the counter's steps.
_STEPS_IF_BRIEF = 10
_STEPS_IF_LONG = 100
_BRIEF_S = 6 * 3600
_DIP_RUNS_MAX = 100
_FIRST_RUNS = 12
"""The zeros at the start of a log, the first count, and ten changes."""
# Assumptions: a step holds the use of an outage if it is this many times each of so many earlier changes.
_OUTAGE_STEPS = 10
_RECENT_STEPS = 10

_Point = tuple[float, float]


class Increase(TimeWeighted):
    """By how much a counter rose in a window; None if that is unknown.

    A fall by more than 10 % is a restart from 0. A smaller one is subtracted, so that jitter cancels.
    A fall is ignored if the counter then jumps back to its old count.
    """

    def divisor_s(self, covered_s: Fraction) -> Fraction:
        return Fraction(1)

    def _carrier(self, hold_max_s: float) -> HeldValue:
        return _HeldCounter(self, hold_max_s)


@dataclass
class _Counter:
    """Follows a counter from reading to reading."""

    count: float | None = None
    """The latest reading. After a fall to 0, it is the one before, until the next count explains the fall."""
    step: float | None = None
    """The size of the latest change."""
    zero_since_s: float | None = None
    carried: Fraction = Fraction(0)
    """What was lost in resets, minus the first reading."""

    @property
    def rise(self) -> Fraction:
        return self.carried + _decimal(self.count or 0)

    def read(self, time_s: float, value: float) -> None:
        if self.count is None:
            self.carried -= _decimal(value)
        elif value == 0 < self.count:
            if self.zero_since_s is None:
                self.zero_since_s = time_s
            return
        elif self.zero_since_s is not None:
            is_near = self.is_near(value)
            if not is_near or not self.is_dropout(value, time_s - self.zero_since_s):
                self.carried += _decimal(self.count)
            if not is_near:
                self.step = abs(value)
            self.zero_since_s = None
        elif value != self.count:
            self.step = abs(value - self.count)
            if 0 <= value < RESET_BELOW * self.count:
                self.carried += _decimal(self.count)
                self.step = value
        self.count = value

    def read_step(self, time_s: float, value: float) -> float:
        """Like `read`, but return about how much the reading adds to `rise`."""
        count, carried = self.count, self.carried
        self.read(time_s, value)
        if count is None or self.count is None:
            return 0
        return self.count - count if self.carried is carried else value

    def is_near(self, value: float) -> bool:
        return self.count is not None and RESET_BELOW * self.count <= value <= self.count / RESET_BELOW

    def is_dropout(self, jump: float, low_s: float) -> bool:
        """Whether a jump back to about the old count is too large to be new use.

        A rain gauge that tips once on each of two days reads 0.2, 0 and 0.2, and has really been reset.
        """
        is_brief = low_s <= _BRIEF_S
        if self.step is None:
            return is_brief
        return jump > self.step * (_STEPS_IF_BRIEF if is_brief else _STEPS_IF_LONG)


class _HeldCounter(HeldValue):
    """Counts each step in the window where it ends. A step that ends at midnight belongs to the day before.

    A meter keeps counting while it is unavailable, so a step may span a gap. If an unusually large step
    spans a whole window, nothing says when that use occurred, so all windows that it touches are unknown.
    """

    def __init__(self, aggregate: TimeWeighted, hold_max_s: float) -> None:
        super().__init__(aggregate, hold_max_s)
        self._counter = _Counter()
        self._points: Iterator[_Point] = iter(())
        self._next: _Point | None = None
        self._read_s = inf
        self._recent_steps: deque[float] = deque(maxlen=_RECENT_STEPS)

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
        repaired = _without_dips(_without_leading_zeros(runs))
        self._points = ((time_s, run.value) for run in repaired for time_s in run.times_s)
        self._next = next(self._points, None)

    def advance(self, period: Period, summary: Any) -> float | None:
        _, covered_s = self._integrate(period, summary and summary[0])
        counter = self._counter
        self._read_until(period.start_s)
        before = counter.rise
        starts_in_outage = self._is_outage(period)
        has_step = self._read_until(period.end_s)
        if starts_in_outage or self._is_outage(period):
            return None
        if counter.count is None or not (has_step or covered_s):
            return None
        return rounded(counter.rise - before)

    def _is_outage(self, period: Period) -> bool:
        """Whether the next step touches this window, spans it or a neighbour, and is unusually large."""
        if not self._next or not self._recent_steps or self._read_s >= period.end_s:
            return False
        next_s, value = self._next
        first_s = period.start_s - period.skipped_s
        starts_s = (first_s - period.window_s, first_s, first_s + period.window_s)
        if not any(self._read_s <= start_s < next_s - period.window_s for start_s in starts_s):
            return False
        return replace(self._counter).read_step(next_s, value) > _OUTAGE_STEPS * max(self._recent_steps)

    def _read_until(self, end_s: float) -> bool:
        """Take the readings up to and at a time. Return whether one of them ends a step."""
        has_step = False
        while self._next and self._next[0] <= end_s:
            has_step = self._counter.count is not None
            self._read_s, value = self._next
            step = self._counter.read_step(self._read_s, value)
            if step:
                self._recent_steps.append(abs(step))
            self._next = next(self._points, None)
        return has_step


class _Run(NamedTuple):
    """Consecutive readings of one value."""

    value: float
    times_s: list[float]


def _without_leading_zeros(runs: Iterator[_Run]) -> Iterator[_Run]:
    """Drop the zeros at the start of a log if the jump from them is too large to be use."""
    head = list(islice(runs, _FIRST_RUNS))
    counts = [run.value for run in head if run.value]
    step = max((abs(after - before) for before, after in pairwise(counts)), default=0)
    if step and head[0].value == 0 and counts[0] > step * _STEPS_IF_LONG:
        del head[0]
    return chain(head, runs)


def _without_dips(runs: Iterator[_Run]) -> Iterator[_Run]:
    """Replace a passing fall to a value above 0 by the count before it. `_Counter` handles zeros."""
    counter = _Counter()
    ahead = deque(islice(runs, _DIP_RUNS_MAX + 1))
    while ahead:
        for at in range(_dip_length(counter, ahead)):
            ahead[at] = _Run(counter.count or 0, ahead[at].times_s)
        run = ahead.popleft()
        counter.read(run.times_s[0], run.value)
        yield run
        ahead.extend(islice(runs, 1))


def _dip_length(counter: _Counter, ahead: deque[_Run]) -> int:
    """How many of the next runs are low values after which the counter jumps back."""
    low = list(takewhile(lambda run: 0 <= run.value < RESET_BELOW * (counter.count or 0), ahead))
    if len(low) == len(ahead) or not any(run.value for run in low):
        return 0
    back = ahead[len(low)]
    # Several low values look like use after a reset, so they need as large a jump as a long dropout.
    is_single = len(low) == 1 and counter.zero_since_s is None
    low_s = back.times_s[0] - low[0].times_s[0] if is_single else inf
    if counter.is_near(back.value) and counter.is_dropout(back.value - low[-1].value, low_s):
        return len(low)
    return 0


def _decimal(value: float) -> Fraction:
    """The number as the meter wrote it. As doubles, 1000.3 - 1000.1 is 0.1999999999999318."""
    return Fraction(repr(value))
