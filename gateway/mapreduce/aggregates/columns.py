"""Computes the states of many groups at once from dictionary-encoded columns.

The states pack to the same bytes as those built with `add`. Sums stay exact: each double is cut into integers
of a common scale, which are so short that adding them never rounds.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from functools import cached_property, reduce
from itertools import pairwise
from math import frexp
from typing import Any

import msgspec
import numpy as np

from gateway.mapreduce.aggregates.aggregate import Aggregate
from gateway.mapreduce.aggregates.coded import Coded, Indexes, Numbers, renumber
from gateway.mapreduce.aggregates.distinct import Distinct
from gateway.mapreduce.aggregates.exact import Exact
from gateway.mapreduce.aggregates.extremes import First, Last, Max, Min, MinMax
from gateway.mapreduce.aggregates.gaps import Gaps, SharedGaps
from gateway.mapreduce.aggregates.histogram import Histogram
from gateway.mapreduce.aggregates.moments import Count, Mean, Moments, Sum, Variance
from gateway.mapreduce.aggregates.quantile import Quantile
from gateway.mapreduce.aggregates.topk import TopK

AnyAggregate = Aggregate[Any, Any, Any]

_decode = msgspec.msgpack.Decoder().decode
_MANTISSA_BITS = 53
_SQUARABLE_MIN = 1e-130
"""The rounding error of a smaller number's square could underflow."""


class Grouped:
    """A column whose rows belong to the groups 0 to `size - 1`. Rows that hold None are left out.

    With `times`, the values of `First` and `Last` are (time, value) pairs. `SharedGaps` needs `kinds`.
    """

    def __init__(
        self,
        column: Coded,
        groups: Indexes,
        size: int,
        times: Numbers | None = None,
        kinds: Coded | None = None,
    ) -> None:
        if None in column.values:
            rows = np.flatnonzero(column.present())
            column, groups = column.take(rows).compact(), groups[rows]
            times = None if times is None else times[rows]
            kinds = None if kinds is None else kinds.take(rows)
        self._column = column
        self._groups = groups
        self._size = size
        self._times = times
        self._kinds = kinds
        self._packed: dict[object, list[bytes]] = {}

    def packed_states(self, aggregate: AnyAggregate) -> list[bytes]:
        """Return each group's packed state of a built-in aggregate. Raises Unsuitable as `add` does."""
        make = _STATES[type(aggregate)]
        shared: object = make if make in _WITHOUT_OPTIONS else aggregate
        if isinstance(aggregate, Quantile):
            shared = aggregate.shared
        if shared not in self._packed:
            self._packed[shared] = [aggregate.pack(state) for state in make(self, aggregate)]
        return self._packed[shared]

    @cached_property
    def counts(self) -> list[int]:
        counts: list[int] = np.bincount(self._groups, minlength=self._size).tolist()
        return counts

    @cached_property
    def _numbers(self) -> Numbers | None:
        """The dictionary as doubles. None unless all its values are numbers below 2**53."""
        values = self._column.values
        if not values or not set(map(type, values)) <= {int, float}:
            return None
        try:
            numbers = np.fromiter(values, np.float64, len(values))
        except OverflowError:
            return None
        return numbers if np.abs(numbers).max() < 1 << _MANTISSA_BITS else None

    def _one_by_one(self, aggregate: AnyAggregate) -> list[Any]:
        order = np.argsort(self._groups, kind="stable")
        values = self._column.take(order).tolist()
        if isinstance(aggregate, SharedGaps):
            assert self._kinds is not None
            values = list(zip(self._kinds.take(order).tolist(), values, strict=True))
        bounds = pairwise([0, *np.cumsum(self.counts).tolist()])
        return [aggregate.add_many(aggregate.zero(), values[start:end]) for start, end in bounds]

    def _count(self, aggregate: AnyAggregate) -> list[Any]:
        return self.counts

    def _sum(self, aggregate: AnyAggregate) -> list[Any]:
        if self._numbers is None:
            return self._one_by_one(aggregate)
        return list(map(Moments, self.counts, self._exact_sums(self._numbers), [Exact()] * self._size))

    def _variance(self, aggregate: AnyAggregate) -> list[Any]:
        numbers = self._numbers
        if numbers is None or ((numbers != 0) & (np.abs(numbers) < _SQUARABLE_MIN)).any():
            return self._one_by_one(aggregate)
        # Veltkamp's split gives halves of 26 bits, whose products are exact.
        scaled = numbers * ((1 << 27) + 1)
        high = scaled - (scaled - numbers)
        low = numbers - high
        squares = self._exact_sums(high * high, 2 * high * low, low * low)
        return list(map(Moments, self.counts, self._exact_sums(numbers), squares))

    def _exact_sums(self, *terms: Numbers) -> list[Exact]:
        bits = _MANTISSA_BITS - max(self.counts).bit_length()
        partial_sums = []
        for rest in terms:
            while largest := float(np.abs(rest).max()):
                scale = bits - frexp(largest)[1]
                integers = np.trunc(np.ldexp(rest, scale))
                rest = rest - np.ldexp(integers, -scale)
                sums = np.bincount(self._groups, integers[self._column.codes], self._size)
                partial_sums.append((scale, sums.astype(np.int64)))
        common = max([0, *(scale for scale, _ in partial_sums)])
        totals = np.zeros(self._size, object)
        for scale, sums in partial_sums:
            totals += sums.astype(object) << common - scale
        return [Exact(total, common) for total in totals.tolist()]

    def _extremes(self, aggregate: AnyAggregate) -> list[Any]:
        if self._numbers is None:
            return self._one_by_one(aggregate)
        numbers = self._numbers[self._column.codes]
        lows, highs = np.full(self._size, np.inf), np.full(self._size, -np.inf)
        np.minimum.at(lows, self._groups, numbers)
        np.maximum.at(highs, self._groups, numbers)
        return [
            pair if pair[0] <= pair[1] else None for pair in zip(_plain(lows), _plain(highs), strict=True)
        ]

    def _timed(self, aggregate: AnyAggregate) -> list[Any]:
        if self._times is None:
            return self._one_by_one(aggregate)
        ranks = -self._times if isinstance(aggregate, First) else self._times
        best = np.full(self._size, -np.inf)
        np.maximum.at(best, self._groups, ranks)
        rows = np.flatnonzero(ranks == best[self._groups])
        pairs = zip(self._times[rows].tolist(), self._column.take(rows).tolist(), strict=True)
        states = [None] * self._size
        for group, pair in zip(self._groups[rows].tolist(), pairs, strict=True):
            states[group] = aggregate.add(states[group], pair)
        return states

    def _quantile(self, aggregate: Quantile) -> list[Any]:
        if self._numbers is None:
            return self._one_by_one(aggregate)
        states = [aggregate.zero() for _ in range(self._size)]
        for group, bucket, count in self._tally(aggregate.bucket):
            states[group].add(bucket, count)
        return states

    def _histogram(self, aggregate: Histogram) -> list[Any]:
        states = [aggregate.zero() for _ in range(self._size)]
        for group, bin_, count in self._tally(aggregate.bin):
            states[group][bin_] = count
        return states

    def _distinct(self, aggregate: Distinct) -> list[Any]:
        states = [aggregate.zero() for _ in range(self._size)]
        for group, (register, rank), _ in self._tally(lambda value: aggregate.add({}, value).popitem()):
            states[group][register] = max(rank, states[group].get(register, 0))
        return states

    def _top(self, aggregate: TopK) -> list[Any]:
        states = [aggregate.zero() for _ in range(self._size)]
        for group, (item, weight), count in self._tally(lambda value: aggregate.add({}, value).popitem()):
            states[group][item] = states[group].get(item, 0) + weight * count
        return states

    def _tally(self, classify: Callable[[Any], Any]) -> Iterator[tuple[int, Any, int]]:
        """Yield (group, class, number of rows) for each combination that occurs."""
        found: dict[Any, int] = {}
        classes = np.array([found.setdefault(classify(v), len(found)) for v in self._column.values], np.intp)
        used, codes = renumber(
            self._groups * len(found) + classes[self._column.codes], self._size * len(found)
        )
        groups, numbers = np.divmod(used, len(found))
        return zip(
            groups.tolist(), Coded(list(found), numbers).tolist(), np.bincount(codes).tolist(), strict=True
        )


def is_supported(aggregate: AnyAggregate) -> bool:
    """Whether `Grouped` can compute the aggregate. A subclass may override `add`, so it is not supported."""
    return type(aggregate) in _STATES


def has_bulk_results(aggregate: AnyAggregate) -> bool:
    return type(aggregate) in (Count, Sum, Mean, Min, Max, MinMax)


def bulk_results(aggregate: AnyAggregate, packed: Iterable[bytes], starts: list[int]) -> list[Any]:
    """Merge and finish many states without validating them. They must come from this aggregate's `pack`.

    `starts` has the index of each key's first state.
    """
    states = list(map(_decode, packed))
    merge = _merged_sums if isinstance(aggregate, Sum | Mean) else aggregate.merge
    if isinstance(aggregate, Sum | Mean):
        states = [(count, int.from_bytes(total, signed=True), scale) for count, total, scale in states]
    if len(starts) < len(states):
        states = [reduce(merge, states[start:end]) for start, end in pairwise([*starts, len(states)])]
    if isinstance(aggregate, Sum):
        return [Exact(total, scale).value() for _, total, scale in states]
    if isinstance(aggregate, Mean):
        return [Exact(total, scale).divided_by(n) if n else None for n, total, scale in states]
    return list(map(aggregate.finish, states))


def _merged_sums(a: tuple[int, int, int], b: tuple[int, int, int]) -> tuple[int, int, int]:
    """Each is a count, and the numerator and scale of an exact sum."""
    if a[2] < b[2]:
        a, b = b, a
    return a[0] + b[0], a[1] + (b[1] << a[2] - b[2]), a[2]


def takes_numbers(aggregate: AnyAggregate) -> bool:
    return isinstance(aggregate, Sum | Mean | Variance | MinMax | Quantile | Histogram | Gaps | SharedGaps)


_STATES: dict[type, Callable[[Grouped, Any], list[Any]]] = {
    Count: Grouped._count,
    Sum: Grouped._sum,
    Mean: Grouped._sum,
    Variance: Grouped._variance,
    Min: Grouped._extremes,
    Max: Grouped._extremes,
    MinMax: Grouped._extremes,
    First: Grouped._timed,
    Last: Grouped._timed,
    Quantile: Grouped._one_by_one,
    Histogram: Grouped._histogram,
    Distinct: Grouped._distinct,
    TopK: Grouped._top,
    SharedGaps: Grouped._one_by_one,
    Gaps: Grouped._one_by_one,
}
_WITHOUT_OPTIONS = (Grouped._sum, Grouped._variance, Grouped._extremes)
"""All aggregates that use one of these have the same state."""


def _plain(numbers: Numbers) -> list[int | float]:
    return [int(number) if number.is_integer() else number for number in numbers.tolist()]
