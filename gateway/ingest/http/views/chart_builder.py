"""Reduces any number of readings to a chart's intervals, in one pass and in bounded memory.

The extent of the readings is only known at the end. So an interval lasts a day times a power of two, and
neighbours are merged whenever there would be too many. Sums are exact. The chart therefore does not depend
on how the readings were grouped into pages and blocks.

Units and states are kept apart until the end too, when it is known which of them occur. A reading whose
label is not drawn, such as a failed one, becomes a *break*: the line ends there.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from functools import partial
from heapq import nsmallest
from math import frexp, inf
from typing import NamedTuple

import numpy as np

from gateway.ingest.http.answers import Chart, ChartInterval
from gateway.ingest.http.errors import Problem
from gateway.ingest.http.views.chart_scale import OTHER_WORDS_MAX, Scale, is_other_word
from gateway.ingest.http.views.chart_values import Label
from gateway.mapreduce.aggregates.exact import Exact
from gateway.storage.series.block import Floats, Integers

INTERVALS_MAX = 480
POINTS_MAX = 2000
"""Up to this many readings are also listed one by one."""
UNITS_MAX = 100
FIELDS_MAX = 1000
_BATCH_ROWS = 2**17
_PART_BITS = 44
"""The size of the integers in `_exact_sums`. A batch of them cannot overflow 64 bits."""
_SHORTEST_INTERVAL_S = 86_400 / 2**20
"""Its multiples are exact doubles at every valid time."""


class Rows(NamedTuple):
    """Readings as columns. Of two readings with the same time, the later one has the higher rank."""

    times_s: Floats
    ranks: Integers
    values: Floats


class ChartBuilder:
    """Call `add` and `add_fields`, and then `finish` once."""

    def __init__(self) -> None:
        self._interval_s = _SHORTEST_INTERVAL_S
        self._first_s = inf
        self._last_s: dict[Label, float] = {}
        """The time of each label's latest reading."""
        self._other_words: list[Label] = []
        self._fields: list[str] = []
        self._count = self._summed_count = 0
        self._batch = defaultdict[Label, list[Rows]](list)
        self._summaries = defaultdict[tuple[Label, int], _Summary](_Summary)
        """By label and number of the interval."""

    def add(self, label: Label, rows: Rows) -> None:
        """Add at least one reading. All numbers must be finite."""
        if is_other_word(label) and label not in self._other_words:
            if len(self._other_words) <= OTHER_WORDS_MAX:
                self._other_words.append(label)
            else:  # none of these words will be drawn, so they need not be kept apart
                label = self._other_words[0]
        self._first_s = min(self._first_s, float(rows.times_s.min()))
        self._last_s[label] = max(self._last_s.get(label, -inf), float(rows.times_s.max()))
        if sum(bool(known.unit) for known in self._last_s) > UNITS_MAX:
            raise Problem(422, f"these readings have more than {UNITS_MAX} units; chart a shorter range")
        self._batch[label].append(rows._replace(values=rows.values + 0.0))  # turns -0.0 into 0.0
        self._count += len(rows.values)
        if self._count - self._summed_count >= _BATCH_ROWS:
            self._sum_batch()

    def add_fields(self, names: Iterable[str]) -> None:
        """Note fields that the readings have. The first `FIELDS_MAX` in alphabetical order are kept."""
        self._fields = nsmallest(FIELDS_MAX, {*self._fields, *names})

    def finish(self, stored_count: int) -> Chart:
        """Return the chart. `stored_count` also counts the readings that have nothing to draw."""
        scale = Scale(self._last_s)
        is_reduced = self._count > POINTS_MAX
        points, breaks = ([], {}) if is_reduced else self._points_and_breaks(scale)
        self._sum_batch()
        merged = defaultdict[int, _Summary](_Summary)
        undrawn = defaultdict[int, _Summary](_Summary)
        unitless_count = 0
        for (label, number), summary in self._summaries.items():
            if scale.has(label):
                if scale.changes(label):
                    summary.convert(partial(scale.convert, label))
                merged[number].merge(summary)
                if scale.unit and not label.unit:
                    unitless_count += summary.count
            else:
                undrawn[number].merge(summary)
        intervals = [merged[number].interval() for number in sorted(merged)]
        if is_reduced:
            points = [(interval.first_s, interval.mean) for interval in intervals]
            breaks = _interval_breaks(merged, undrawn)
        return Chart(
            points=points,
            sampled=is_reduced,
            intervals=intervals,
            interval_s=self._interval_s,
            unit=scale.unit,
            without_unit=unitless_count,
            states=scale.states,
            fields=self._fields,
            omitted=stored_count - sum(interval.count for interval in intervals),
            breaks=list(breaks.items()),
        )

    def _points_and_breaks(self, scale: Scale) -> tuple[list[tuple[float, float]], dict[int, float]]:
        """Return the drawn readings, and the time of each break by the index of the next of them."""
        readings = []
        for label in self._batch:
            for time_s, rank, value in zip(*(column.tolist() for column in self._rows(label)), strict=True):
                readings.append((time_s, rank, label, value))
        points: list[tuple[float, float]] = []
        breaks: dict[int, float] = {}
        for time_s, _, label, value in sorted(readings):
            if scale.has(label):
                points.append((time_s, scale.convert(label, value)))
            else:
                breaks.setdefault(len(points), time_s)
        return points, breaks

    def _rows(self, label: Label) -> Rows:
        """Return the batch's readings with this label, sorted by time and rank."""
        times_s, ranks, values = map(np.concatenate, zip(*self._batch[label], strict=True))
        order = np.lexsort((ranks, times_s))
        return Rows(times_s[order], ranks[order], values[order])

    def _sum_batch(self) -> None:
        for label in self._batch:
            self._widen_intervals()
            for summary in _summarize(self._rows(label), self._interval_s):
                number = int(summary.first_s // self._interval_s)
                self._summaries[label, number].merge(summary)
        self._batch.clear()
        self._summed_count = self._count

    def _widen_intervals(self) -> None:
        """Double the intervals' length until the readings span at most `INTERVALS_MAX` of them."""
        last_s = max(self._last_s.values())
        while last_s // self._interval_s - self._first_s // self._interval_s >= INTERVALS_MAX:
            self._interval_s *= 2
            halves = self._summaries
            self._summaries = defaultdict(_Summary)
            for (label, number), half in halves.items():
                self._summaries[label, number // 2].merge(half)


@dataclass
class _Summary:
    first_s: float = inf
    last: tuple[float, int, float] = (-inf, 0, 0.0)
    """The time, the rank and the value of the last reading."""
    low: float = inf
    high: float = -inf
    count: int = 0
    total: Exact = field(default_factory=Exact)

    def merge(self, other: _Summary) -> None:
        self.first_s = min(self.first_s, other.first_s)
        self.last = max(self.last, other.last)
        self.low = min(self.low, other.low)
        self.high = max(self.high, other.high)
        self.count += other.count
        self.total.add_exact(other.total)

    def convert(self, conversion: Callable[[float], float]) -> None:
        """Apply a conversion. It is linear and never decreasing, so it keeps the extremes and the mean."""
        self.low = conversion(self.low)
        self.high = conversion(self.high)
        last_s, rank, value = self.last
        self.last = last_s, rank, conversion(value)
        mean = Exact()
        mean.add(conversion(self.total.divided_by(self.count)))
        self.total = Exact(mean.numerator * self.count, mean.scale)

    def interval(self) -> ChartInterval:
        mean = self.total.divided_by(self.count)
        last_s, _, last = self.last
        return ChartInterval(
            self.first_s, last_s, self.count, min=self.low, mean=mean, max=self.high, last=last
        )


def _interval_breaks(drawn: dict[int, _Summary], undrawn: dict[int, _Summary]) -> dict[int, float]:
    """Return the time of each break, by the index of the next drawn interval.

    The order of the readings within an interval is lost, so a line may end early, but never late.
    """
    breaks: dict[int, float] = {}
    numbers = sorted(drawn)
    for number, failed in sorted(undrawn.items()):
        index = bisect_left(numbers, number)
        if number not in drawn:
            breaks.setdefault(index, failed.first_s)
            continue
        valid = drawn[number]
        valid_last_s, _, _ = valid.last
        ends_with_failure = failed.last > valid.last
        if failed.first_s < valid_last_s or not ends_with_failure:
            breaks.setdefault(index, min(failed.first_s, valid.first_s))
        if ends_with_failure:
            breaks[index + 1] = max(failed.first_s, valid_last_s)
    return breaks


def _summarize(rows: Rows, interval_s: float) -> list[_Summary]:
    """One summary for each interval with readings. The times are sorted."""
    times_s, ranks, values = rows
    # Find the row at which each interval begins. Empty intervals repeat a row, and `unique` drops them.
    first_number = times_s[0] // interval_s
    last_number = times_s[-1] // interval_s
    numbers = np.arange(first_number, last_number + 2)  # one more, for the end of the last interval
    bounds = np.unique(times_s.searchsorted(numbers * interval_s))
    starts = bounds[:-1]
    ends = bounds[1:]
    firsts_s = times_s[starts].tolist()
    lasts = zip(times_s[ends - 1].tolist(), ranks[ends - 1].tolist(), values[ends - 1].tolist(), strict=True)
    lows = np.minimum.reduceat(values, starts).tolist()
    highs = np.maximum.reduceat(values, starts).tolist()
    counts = (ends - starts).tolist()
    totals = _exact_sums(values, starts)
    summaries = zip(firsts_s, lasts, lows, highs, counts, totals, strict=True)
    return [_Summary(*summary) for summary in summaries]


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
