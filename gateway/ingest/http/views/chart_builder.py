"""Reduces any number of readings to a chart's intervals, in one pass and in bounded memory.

The extent of the readings is only known at the end. So an interval lasts a day times a power of two, and
neighbours are merged whenever there would be too many. Sums are exact. The chart therefore depends neither
on the order of the readings nor on how they were grouped into pages and blocks.

Units are kept apart until the end too, when it is known which of them occur.
"""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass, field
from math import frexp, inf

import numpy as np

from gateway.ingest.http.answers import Chart, ChartInterval
from gateway.ingest.http.errors import Problem
from gateway.mapreduce.aggregates.exact import Exact
from gateway.storage.series.block import Floats, Integers
from underlay.data.meaning import base_unit, common_unit, convert

INTERVALS_MAX = 480
POINTS_MAX = 2000
"""Up to this many readings are also listed one by one."""
UNITS_MAX = 100
_NO_UNIT = ""
_BATCH_ROWS = 2**17
_PART_BITS = 44
"""The size of the integers in `_exact_sums`. A batch of them cannot overflow 64 bits."""
_SHORTEST_INTERVAL_S = 86_400 / 2**20
"""Its multiples are exact doubles at every valid time."""


class ChartBuilder:
    """Call `add` in any order, and then `finish` once."""

    def __init__(self) -> None:
        self._interval_s = _SHORTEST_INTERVAL_S
        self._first_s = inf
        self._last_s: dict[str, float] = {}
        """The time of each unit's latest reading."""
        self._count = self._summed_count = 0
        self._batch: list[tuple[str, Floats, Floats]] = []
        self._summaries = defaultdict[tuple[str, int], _Summary](_Summary)
        """By unit and number of the interval."""

    def add(self, unit: str, times_s: Floats, values: Floats) -> None:
        """Add at least one reading. All numbers must be finite."""
        self._first_s = min(self._first_s, float(times_s.min()))
        self._last_s[unit] = max(self._last_s.get(unit, -inf), float(times_s.max()))
        if len(self._last_s) > UNITS_MAX:
            raise Problem(422, f"these readings have more than {UNITS_MAX} units; chart a shorter range")
        self._batch.append((unit, times_s, values + 0.0))  # turns -0.0 into 0.0
        self._count += len(values)
        if self._count - self._summed_count >= _BATCH_ROWS:
            self._sum_batch()

    def finish(self, stored_count: int) -> Chart:
        """Return the chart. `stored_count` also counts the readings that have no number."""
        targets = self._target_units()
        is_reduced = self._count > POINTS_MAX
        points = [] if is_reduced else self._points(targets)
        self._sum_batch()
        merged = defaultdict[int, _Summary](_Summary)
        for (unit, number), summary in self._summaries.items():
            if unit in targets:
                summary.convert(unit, targets[unit])
                merged[number].merge(summary)
        intervals = [merged[number].interval() for number in sorted(merged)]
        if is_reduced:
            points = [(interval.first_s, interval.mean) for interval in intervals]
        return Chart(
            points=points,
            sampled=is_reduced,
            intervals=intervals,
            interval_s=self._interval_s,
            # The empty unit sorts first, so the chart has no unit if any of its numbers has none.
            unit=min(targets.values(), default=""),
            omitted=stored_count - sum(interval.count for interval in intervals),
        )

    def _target_units(self) -> dict[str, str]:
        """Map each unit of the readings to the chart's unit.

        Units that cannot be converted to the latest reading's unit are left out. As in a job, a number
        without a unit stays as it is.
        """
        targets: dict[str, str] = {}
        if _NO_UNIT in self._last_s:
            targets[_NO_UNIT] = _NO_UNIT
        units = sorted(unit for unit in self._last_s if unit != _NO_UNIT)
        if units:
            latest_unit = max(units, key=lambda unit: self._last_s[unit])
            convertible = [unit for unit in units if base_unit(unit) == base_unit(latest_unit)]
            targets |= dict.fromkeys(convertible, common_unit(convertible))
        return targets

    def _points(self, targets: dict[str, str]) -> list[tuple[float, float]]:
        points: list[tuple[float, float]] = []
        for unit, times_s, values in self._batch:
            if unit in targets:
                for time_s, value in zip(times_s.tolist(), values.tolist(), strict=True):
                    points.append((time_s, convert(value, unit, targets[unit])))
        return sorted(points)

    def _sum_batch(self) -> None:
        for unit in dict.fromkeys(unit for unit, _, _ in self._batch):
            self._widen_intervals()
            times_s = np.concatenate([times for piece_unit, times, _ in self._batch if piece_unit == unit])
            values = np.concatenate([numbers for piece_unit, _, numbers in self._batch if piece_unit == unit])
            order = np.argsort(times_s, kind="stable")
            for summary in _summarize(times_s[order], values[order], self._interval_s):
                number = int(summary.first_s // self._interval_s)
                self._summaries[unit, number].merge(summary)
        self._batch = []
        self._summed_count = self._count

    def _widen_intervals(self) -> None:
        """Double the intervals' length until the readings span at most `INTERVALS_MAX` of them."""
        last_s = max(self._last_s.values())
        while last_s // self._interval_s - self._first_s // self._interval_s >= INTERVALS_MAX:
            self._interval_s *= 2
            halves = self._summaries
            self._summaries = defaultdict(_Summary)
            for (unit, number), half in halves.items():
                self._summaries[unit, number // 2].merge(half)


@dataclass
class _Summary:
    first_s: float = inf
    last_s: float = -inf
    low: float = inf
    high: float = -inf
    count: int = 0
    total: Exact = field(default_factory=Exact)

    def merge(self, other: _Summary) -> None:
        self.first_s = min(self.first_s, other.first_s)
        self.last_s = max(self.last_s, other.last_s)
        self.low = min(self.low, other.low)
        self.high = max(self.high, other.high)
        self.count += other.count
        self.total.add_exact(other.total)

    def convert(self, unit: str, target: str) -> None:
        """Convert the statistics to another unit.

        A conversion is linear and increasing, so it keeps the extremes and the mean.
        """
        if unit != target:
            self.low = convert(self.low, unit, target)
            self.high = convert(self.high, unit, target)
            mean = Exact()
            mean.add(convert(self.total.divided_by(self.count), unit, target))
            self.total = Exact(mean.numerator * self.count, mean.scale)

    def interval(self) -> ChartInterval:
        mean = self.total.divided_by(self.count)
        return ChartInterval(self.first_s, self.last_s, self.count, min=self.low, mean=mean, max=self.high)


def _summarize(times_s: Floats, values: Floats, interval_s: float) -> list[_Summary]:
    """One summary for each interval with readings. The times are sorted."""
    # Find the row at which each interval begins. Empty intervals repeat a row, and `unique` drops them.
    first_number = times_s[0] // interval_s
    last_number = times_s[-1] // interval_s
    numbers = np.arange(first_number, last_number + 2)  # one more, for the end of the last interval
    bounds = np.unique(times_s.searchsorted(numbers * interval_s))
    starts = bounds[:-1]
    ends = bounds[1:]
    firsts_s = times_s[starts].tolist()
    lasts_s = times_s[ends - 1].tolist()
    lows = np.minimum.reduceat(values, starts).tolist()
    highs = np.maximum.reduceat(values, starts).tolist()
    counts = (ends - starts).tolist()
    totals = _exact_sums(values, starts)
    rows = zip(firsts_s, lasts_s, lows, highs, counts, totals, strict=True)
    return [_Summary(*row) for row in rows]


def _exact_sums(values: Floats, starts: Integers) -> list[Exact]:
    """Sum each range of `values` without rounding. The ranges begin at `starts`.

    Each round sums the highest bits as integers, and leaves the rest. Typical readings need two rounds.
    """
    totals = [Exact() for _ in starts]
    while True:
        largest = max(values.max(), -values.min())
        if largest == 0:
            return totals
        # Choose the power of two that gives the largest value `_PART_BITS` bits before the point.
        _, exponent = frexp(largest)
        scale = _PART_BITS - exponent
        parts = np.ldexp(values, scale).astype(np.int64)
        for total, part in zip(totals, np.add.reduceat(parts, starts).tolist(), strict=True):
            total.add_scaled(part, scale)
        values = values - np.ldexp(parts, -scale)
