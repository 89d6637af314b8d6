"""Use per window, from a counter that may be reset, such as an energy meter or a rain gauge.

The rule for resets is that of Home Assistant's state class `total_increasing`.
"""

from __future__ import annotations

from dataclasses import dataclass
from fractions import Fraction
from typing import Any, NamedTuple

from gateway.mapreduce.aggregates.exact import rounded
from gateway.mapreduce.aggregates.ordered import SortedPoints
from gateway.mapreduce.aggregates.time_weighted import NO_VALUE, HeldValue, Period, TimeWeighted, span_of

RESET_BELOW = 0.9
"""A fall below this share of the previous reading is a reset. A smaller fall is jitter."""
# Assumptions: a return from 0 to the old count is no new use if it exceeds this many of the counter's steps.
_STEPS_IF_BRIEF = 10
_STEPS_IF_LONG = 100
_BRIEF_S = 6 * 3600


class Increase(TimeWeighted):
    """By how much a counter rose in a window; None if that is unknown.

    A fall by more than 10 % is a restart from 0. A smaller one is subtracted, so that jitter cancels.
    Zeros are ignored if the counter then jumps back to its old count.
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
            is_near = RESET_BELOW * self.count <= value <= self.count / RESET_BELOW
            if not is_near or not self._is_dropout(value, time_s - self.zero_since_s):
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

    def _is_dropout(self, value: float, zero_s: float) -> bool:
        """Whether a jump from 0 to about the old count is too large to be new use.

        A rain gauge that tips once on each of two days reads 0.2, 0 and 0.2, and has really been reset.
        """
        is_brief = zero_s <= _BRIEF_S
        if self.step is None:
            return is_brief
        return value > self.step * (_STEPS_IF_BRIEF if is_brief else _STEPS_IF_LONG)


class _Steps(NamedTuple):
    """The numbers of a window."""

    head: list[tuple[float, float]]
    """The times and values up to the first step. What they mean depends on earlier windows."""
    rise: str
    """The rise after them, as a fraction."""
    end: tuple[float | None, float | None, float | None] | None
    """The last `count`, `step` and `zero_since_s`, or None if `head` tells everything."""


class _HeldCounter(HeldValue):
    """Counts each step in the window where it ends. A step that ends at midnight belongs to the day before.

    A meter keeps counting while it is unavailable, so a step may span a gap.
    """

    def __init__(self, aggregate: TimeWeighted, hold_max_s: float) -> None:
        super().__init__(aggregate, hold_max_s)
        self._counter = _Counter()

    def summarize(self, readings: SortedPoints) -> Any:
        return span_of(readings, self._hold_max_s), _steps_of(readings)

    def advance(self, period: Period, summary: Any, following: Any) -> float | None:
        span, packed_steps = summary or (None, None)
        _, covered_s = self._integrate(period, span)
        rises: list[Fraction] = []
        if packed_steps:
            steps = _Steps(*packed_steps)
            for time_s, value in steps.head:
                rises += self._read(time_s, value, period)
            if steps.end:
                rises.append(Fraction(steps.rise))
                self._counter = _Counter(*steps.end)
        _, packed_steps = following or (None, None)
        if packed_steps:
            time_s, value = _Steps(*packed_steps).head[0]
            if time_s == period.end_s:  # the next window reads it again, which changes nothing
                rises += self._read(time_s, value, period)
        if not rises and not covered_s:
            return None
        return rounded(sum(rises, Fraction(0)))

    def _read(self, time_s: float, value: float, period: Period) -> list[Fraction]:
        """Take a reading, and return its step if it ends one in the period."""
        ends_step = self._counter.count is not None and time_s > period.start_s
        before = self._counter.rise
        self._counter.read(time_s, value)
        return [self._counter.rise - before] if ends_step else []


def _steps_of(readings: SortedPoints) -> _Steps | None:
    points = (point for block in readings.blocks() for point in block[block[:, 1] != NO_VALUE].tolist())
    head: list[tuple[float, float]] = []
    counter = _Counter()
    for time_s, value in points:
        # One repeated value shows that the rise is 0 rather than unknown. More add nothing.
        if len(head) < 2 or value != head[-1][1]:
            head.append((time_s, value))
        if value or counter.count is not None:  # leading zeros may belong to a dropout
            counter.read(time_s, value)
        if counter.step is not None:
            break
    else:
        return _Steps(head, "0", None) if head else None
    before = counter.rise
    for time_s, value in points:
        counter.read(time_s, value)
    return _Steps(head, str(counter.rise - before), (counter.count, counter.step, counter.zero_since_s))


def _decimal(value: float) -> Fraction:
    """The number as the meter wrote it. As doubles, 1000.3 - 1000.1 is 0.1999999999999318."""
    return Fraction(repr(value))
