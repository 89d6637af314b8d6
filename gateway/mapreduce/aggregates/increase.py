"""Use per window, from a counter that may be reset, such as an energy meter or a rain gauge.

The increase is the sum of the steps between readings, where a fall by more than 10 % is a restart from 0, as
in Home Assistant's `total_increasing`. Every reading that is not a plain rise is reported as an `Incident`.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator
from decimal import MAX_PREC, Context, Decimal
from fractions import Fraction
from itertools import chain, pairwise
from math import inf
from struct import iter_unpack
from typing import Any, NamedTuple

import numpy as np

from gateway.mapreduce.aggregates.exact import fixed, quotient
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
_EXACT = Context(prec=MAX_PREC)
_Reading = tuple[float, float]
"""A time and a count."""


class Increase(TimeWeighted):
    """By how much a counter rose in a window; None if that is unknown.

    A step counts where it ends. With `fill="linear"`, it is spread evenly over its time.
    A fall by more than 10 % is a restart from 0. A smaller one is subtracted, so that jitter cancels.
    A single reading that is out of order between two that are in order is left out.
    """

    def divisor_s(self, covered_s: Fraction) -> Fraction:
        return Fraction(1)

    def _carrier(self, hold_max_s: float) -> HeldValue:
        return _HeldCounter(self, hold_max_s)


class _Step(NamedTuple):
    """What the counter gained between two successive readings."""

    start_s: float
    end_s: float
    rise: Decimal


class _HeldCounter(HeldValue):
    """Counts each step in the window where it ends. A step that ends at midnight belongs to the day before.

    A window in which no step ends is not covered, because its use may be part of a later step.
    """

    def __init__(self, aggregate: TimeWeighted, hold_max_s: float) -> None:
        super().__init__(aggregate, hold_max_s)
        self._steps: Iterator[_Step] = iter(())
        self._next: _Step | None = None
        self._read_s = inf
        """The time of the latest reading, up to the end of the latest window."""
        self._unreported: deque[Incident] = deque()

    def summarize(self, readings: SortedPoints) -> Any:
        changes = []
        for block in readings.blocks():
            points = block[block[:, 1] != NO_VALUE]
            # Of several equal counts in a row, only the first and the last matter.
            differs = points[1:, 1] != points[:-1, 1]
            is_kept = np.ones(len(points), bool)
            is_kept[1:-1] = differs[:-1] | differs[1:]
            changes.append(points[is_kept].astype("<f8").tobytes())
        return span_of(readings, self._hold_max_s), b"".join(changes)

    def look_ahead(self, summaries: Iterable[Any]) -> None:
        points = chain.from_iterable(iter_unpack("<dd", changes) for _, changes in filter(None, summaries))
        self._steps = (self._step(*pair) for pair in pairwise(self._without_strays(points)))
        self._next = next(self._steps, None)

    def advance(self, period: Period, summary: Any) -> float | None:
        self._take_steps(period.start_s)
        spread_before = self._spread_until(period.start_s, period)
        steps = self._take_steps(period.end_s)
        spread_after = self._spread_until(period.end_s, period)
        self.incidents = []
        while self._unreported and self._unreported[0].time_s <= period.end_s:
            incident = self._unreported.popleft()
            if incident.time_s > period.start_s:
                self.incidents.append(incident)

        # A count says nothing about later use, so the last one does not hold up to `until`.
        ends_data = self._next is None and self._read_s < period.end_s
        _, covered = self._integrate(period._replace(ends_data=ends_data), summary and summary[0])
        self.coverage = 0.0
        if covered and period.start_s < self._read_s < inf:
            self.coverage = period.share(covered)
        if steps is None and not spread_after and (not covered or self._read_s == inf):
            return None
        rise = Fraction(steps or 0) + (spread_after - spread_before)
        return quotient(*rise.as_integer_ratio())

    def _take_steps(self, until_s: float) -> Decimal | None:
        """Take the steps that end up to and at a time. Return their sum, if there are any."""
        total = None
        while self._next and self._next.end_s <= until_s:
            total = _EXACT.add(total or 0, self._next.rise)
            self._read_s = self._next.end_s
            self._next = next(self._steps, None)
        if self._next and self._next.start_s <= until_s:
            self._read_s = self._next.start_s
        return total

    def _spread_until(self, time_s: float, period: Period) -> Fraction | int:
        """The part of the next step that belongs before a time."""
        if not period.spreads_steps or not self._next or time_s <= self._next.start_s:
            return 0
        start_s, end_s, rise = self._next
        return Fraction(rise) * Fraction(fixed(time_s) - fixed(start_s), fixed(end_s) - fixed(start_s))

    def _without_strays(self, readings: Iterator[_Reading]) -> Iterator[_Reading]:
        """Leave out each reading that is out of order between the last good one and the next."""
        before = inf  # nothing is in order with this, so the first reading stays
        end = (inf, -inf)  # and so does the last
        for (time_s, count), (_, after) in pairwise(chain(readings, [end])):
            if before <= after and not before <= count <= after:
                detail = f"{count:.15g} between {before:.15g} and {after:.15g}"
                self._unreported.append(Incident("ignored", time_s, detail))
            else:
                yield time_s, count
                before = count

    def _step(self, earlier: _Reading, later: _Reading) -> _Step:
        (start_s, before), (end_s, after) = earlier, later
        # Use the numbers as the meter wrote them. As doubles, 1000.3 - 1000.1 is 0.1999999999999318.
        written = Decimal(repr(after))
        rise = _EXACT.subtract(written, Decimal(repr(before)))
        if after >= before:
            return _Step(start_s, end_s, rise)
        is_reset = 0 <= after < RESET_BELOW * before
        detail = f"from {before:.15g} to {after:.15g}"
        self._unreported.append(Incident("reset" if is_reset else "fall", end_s, detail))
        return _Step(start_s, end_s, written if is_reset else rise)
