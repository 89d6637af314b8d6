"""Use per window, from a counter that may be reset, such as an energy meter or a rain gauge.

The rule for resets is that of Home Assistant's state class `total_increasing`.
"""

from __future__ import annotations

from fractions import Fraction
from itertools import pairwise
from typing import Any, NamedTuple

from gateway.mapreduce.aggregates.exact import rounded
from gateway.mapreduce.aggregates.ordered import SortedPoints
from gateway.mapreduce.aggregates.time_weighted import NO_VALUE, HeldValue, Period, TimeWeighted, span_of

RESET_BELOW = 0.9
"""A fall below this share of the previous reading is a reset. A smaller fall is jitter."""


class Increase(TimeWeighted):
    """By how much a counter rose in a window; None if that is unknown.

    A fall by more than 10 % is a restart from 0. A smaller one is subtracted, so that jitter cancels.
    """

    def divisor_s(self, covered_s: Fraction) -> Fraction:
        return Fraction(1)

    def _carrier(self, hold_max_s: float) -> HeldValue:
        return _HeldCounter(self, hold_max_s)


class _Steps(NamedTuple):
    """The rise from a window's first to its last number."""

    first_s: float
    first_value: float
    last_value: float
    rise: str
    """A fraction, or empty if the window has only one number."""


class _HeldCounter(HeldValue):
    """Counts each step in the window where it ends. A step that ends at midnight belongs to the day before.

    A meter keeps counting while it is unavailable, so a step may span a gap.
    """

    _count: float | None = None

    def summarize(self, readings: SortedPoints) -> Any:
        return span_of(readings, self._hold_max_s), _steps_of(readings)

    def advance(self, period: Period, summary: Any, following: Any) -> float | None:
        span, packed_steps = summary or (None, None)
        _, covered_s = self._integrate(period, span)
        rises = []
        if packed_steps:
            steps = _Steps(*packed_steps)
            if self._count is not None and steps.first_s > period.start_s:
                rises.append(_step(self._count, steps.first_value))
            if steps.rise:
                rises.append(Fraction(steps.rise))
            self._count = steps.last_value
        _, packed_steps = following or (None, None)
        if packed_steps and self._count is not None:
            steps = _Steps(*packed_steps)
            if steps.first_s == period.end_s:
                rises.append(_step(self._count, steps.first_value))
        if not rises and not covered_s:
            return None
        return rounded(sum(rises, Fraction(0)))


def _steps_of(readings: SortedPoints) -> _Steps | None:
    first: list[float] = []
    values: list[float] = []
    count = 0
    lost_in_resets = Fraction(0)
    for block in readings.blocks():
        points = block[block[:, 1] != NO_VALUE]
        if not len(points):
            continue
        first = first or points[0].tolist()
        count += len(points)
        values = values[-1:] + points[:, 1].tolist()
        for before, after in pairwise(values):
            if _is_reset(before, after):
                lost_in_resets += _decimal(before)
    if not first:
        return None
    first_s, first_value = first
    rise = _decimal(values[-1]) - _decimal(first_value) + lost_in_resets
    return _Steps(first_s, first_value, values[-1], str(rise) if count > 1 else "")


def _step(before: float, after: float) -> Fraction:
    if _is_reset(before, after):
        return _decimal(after)
    return _decimal(after) - _decimal(before)


def _is_reset(before: float, after: float) -> bool:
    return 0 <= after < RESET_BELOW * before


def _decimal(value: float) -> Fraction:
    """The number as the meter wrote it. As doubles, 1000.3 - 1000.1 is 0.1999999999999318."""
    return Fraction(repr(value))
