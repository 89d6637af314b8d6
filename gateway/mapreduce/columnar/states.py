"""The counts, sums and extremes of many keys as columns, and their form in the shuffle.

An exact sum is kept as digits of base 2**32, each in a 64-bit column. All tasks use the same digit positions,
so sums merge by adding columns, and nothing is rounded before the result.

A *block* is one pair of a sorted run that holds the states of many keys, under the first of them. A run may
mix blocks with the ordinary pairs of the row path. Merging needs only NumPy, so a worker without DuckDB can
reduce what others have mapped.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import chain, repeat
from math import inf
from typing import Any, NamedTuple, TypeGuard

import msgspec
import numpy as np
from numpy.typing import NDArray

from gateway.mapreduce.aggregates import Count, Max, Mean, Min, MinMax, Sum, Variance
from gateway.mapreduce.aggregates.exact import Exact
from gateway.mapreduce.aggregates.moments import Moments
from gateway.mapreduce.data.sorted_runs import Pair
from gateway.mapreduce.model.grouping import Column, Grouping
from gateway.mapreduce.model.operators import Operator, pack_row

DIGIT_BITS = 32
MEASURES: dict[type, tuple[str, ...]] = {
    Count: (),
    Sum: ("sum",),
    Mean: ("sum",),
    Variance: ("sum", "squares"),
    Min: ("min", "max"),
    Max: ("min", "max"),
    MinMax: ("min", "max"),
}
"""The aggregates that have columnar states, and what they need besides a count."""

_BLOCK = b"\xc1"
"""Begins the value of a block. MessagePack never uses this byte."""
_BLOCK_KEYS = 512
_MERGED_KEYS = 8192
_AFTER_ALL_KEYS = b"\xff"
_EXTREMES = {"min": np.minimum, "max": np.maximum}


class Measure(NamedTuple):
    """Names a column of states."""

    name: str
    """`count`, `sum`, `squares`, `min` or `max`."""
    source: int
    """The index of the job's first column that aggregates these values."""
    position: int = 0
    """A digit is worth `2 ** (DIGIT_BITS * position)`."""

    @property
    def dtype(self) -> str:
        return "<f8" if self.name in _EXTREMES else "<i8"


_encode = msgspec.msgpack.Encoder().encode
_decode_block = msgspec.msgpack.Decoder(tuple[list[bytes], list[Measure], list[bytes]]).decode


@dataclass(frozen=True)
class States:
    """Aggregate states as columns, with one row for each packed key.

    A missing digit is 0. Without values, `min` and `max` are infinite.
    """

    grouping: Grouping
    keys: NDArray[np.object_]
    measures: dict[Measure, NDArray[Any]]

    @classmethod
    def merged(cls, grouping: Grouping, parts: Sequence[States]) -> States:
        """Sort the keys, and merge the states of equal ones."""
        keys = np.concatenate([np.empty(0, object), *(part.keys for part in parts)])
        if not len(keys):
            return cls(grouping, keys, {})
        order = np.array(sorted(range(len(keys)), key=keys.tolist().__getitem__))
        keys = keys[order]
        # Find the first row of each distinct key. `reduceat` merges the rows from there to the next.
        starts = np.flatnonzero(np.append(True, keys[1:] != keys[:-1]))
        measures = {}
        for measure in dict.fromkeys(chain.from_iterable(part.measures for part in parts)):
            columns = [part.measures.get(measure, np.zeros(len(part.keys), np.int64)) for part in parts]
            merge = _EXTREMES.get(measure.name, np.add)
            measures[measure] = merge.reduceat(np.concatenate(columns)[order], starts)
        return cls(grouping, keys[starts], measures)

    @classmethod
    def of_block(cls, grouping: Grouping, block: bytes) -> States:
        keys, measures, columns = _decode_block(block[1:])
        arrays = {
            measure: np.frombuffer(data, measure.dtype)
            for measure, data in zip(measures, columns, strict=True)
        }
        return cls(grouping, np.array(keys, object), arrays)

    def take(self, rows: NDArray[Any] | slice) -> States:
        measures = {measure: column[rows] for measure, column in self.measures.items()}
        return States(self.grouping, self.keys[rows], measures)

    def blocks(self) -> Iterator[Pair]:
        """Encode the states as blocks for the shuffle. The keys must be sorted."""
        for start in range(0, len(self.keys), _BLOCK_KEYS):
            block = self.take(slice(start, start + _BLOCK_KEYS))
            columns = [column.astype(measure.dtype).tobytes() for measure, column in block.measures.items()]
            yield block.keys[0], _BLOCK + _encode((block.keys.tolist(), list(block.measures), columns))

    def pairs(self) -> Iterator[Pair]:
        """The pairs that the row path makes of the same values."""
        if len(self.keys):
            states = zip(*map(self.of_column, self.grouping.stateful), strict=True)
            yield from zip(self.keys, map(self.grouping.pack, states), strict=True)

    def rows(self) -> list[Pair]:
        """The job's result for these keys."""
        if not len(self.keys):
            return []
        names = [column.name for column in self.grouping.columns]
        results = zip(*map(self._results, self.grouping.columns), strict=True)
        # A fast `dict(zip(names, result))` for each key.
        rows = map(dict, map(zip, repeat(names), results))
        return list(zip(self.keys.tolist(), map(pack_row, rows), strict=True))

    def of_column(self, column: Column) -> Iterable[Any]:
        """Each key's state in the form that the column's aggregate uses."""
        source = self.grouping.source_of(column)
        counts: list[int] = self.measures[Measure("count", source)].tolist()
        if isinstance(column.aggregate, Count):
            return counts
        if isinstance(column.aggregate, MinMax):
            lows = self._extremes("min", source)
            highs = self._extremes("max", source)
            return (None if low is None else (low, high) for low, high in zip(lows, highs, strict=True))
        return map(Moments, counts, self._exact_totals("sum", source), self._exact_totals("squares", source))

    def _exact_totals(self, name: str, source: int) -> Iterator[Exact]:
        numerators, scale = self._total(name, source)
        return map(Exact, numerators, repeat(scale))

    def _results(self, column: Column) -> Iterable[Any]:
        """A column's result for each key.

        The commonest results are computed without an object for each state.
        """
        aggregate = column.aggregate
        source = self.grouping.source_of(column)
        if isinstance(aggregate, Min):
            return self._extremes("min", source)
        if isinstance(aggregate, Max):
            return self._extremes("max", source)
        if isinstance(aggregate, Mean):
            totals, scale = self._total("sum", source)
            counts = self.measures[Measure("count", source)].tolist()
            return [total / (n << scale) if n else None for total, n in zip(totals, counts, strict=True)]
        return map(aggregate.finish, self.of_column(column))

    def _total(self, name: str, source: int) -> tuple[list[int], int]:
        """The numerators and the scale of exact sums."""
        digits = {
            measure.position: column
            for measure, column in self.measures.items()
            if measure.name == name and measure.source == source
        }
        # Count in units of the lowest digit. Python's integers, unlike NumPy's, cannot overflow.
        lowest = min([0, *digits])
        totals = np.zeros(len(self.keys), object)
        for position, column in digits.items():
            shift = (position - lowest) * DIGIT_BITS
            totals += column.astype(object) << shift
        return totals.tolist(), -lowest * DIGIT_BITS

    def _extremes(self, name: str, source: int) -> NDArray[np.object_]:
        """Return each key's minimum or maximum, or None. As in `MinMax`, a whole number is an int."""
        numbers = self.measures[Measure(name, source)]
        values = numbers.astype(object)
        whole = (numbers == np.trunc(numbers)) & (abs(numbers) < 1 << 53)
        values[whole] = numbers[whole].astype(np.int64)
        values[abs(numbers) == inf] = None
        return values


def has_columnar_states(operator: Operator) -> TypeGuard[Grouping]:
    """Whether the job's runs may contain blocks."""
    return isinstance(operator, Grouping) and all(
        type(column.aggregate) in MEASURES for column in operator.stateful
    )


def key_ranges(grouping: Grouping, run: Iterable[Pair]) -> Iterator[tuple[States, list[Pair]]]:
    """Cut a sorted run into ascending ranges of keys. Yield the merged blocks and the other pairs of each.

    No key is in both: the columnar state of a key that also has ordinary pairs becomes one of them.
    """
    blocks: list[States] = []
    pairs: list[Pair] = []
    room = _MERGED_KEYS
    previous_key = b""
    # The extra last key flushes the last range. A range never ends between pairs with the same key.
    for key, value in chain(run, [(_AFTER_ALL_KEYS, b"")]):
        is_full = room <= 0 and key != previous_key
        if is_full or key == _AFTER_ALL_KEYS:
            states = States.merged(grouping, blocks)
            end = bisect_left(states.keys, key)  # later blocks can only add to the keys from here on
            complete = states.take(slice(end))
            rest = states.take(slice(end, None))
            if pairs and end:
                in_both = np.fromiter(map(dict(pairs).__contains__, complete.keys), bool)
                pairs = sorted([*pairs, *complete.take(in_both).pairs()])
                complete = complete.take(~in_both)
            yield complete, pairs
            blocks = [rest]
            pairs = []
            room = _MERGED_KEYS + len(rest.keys)
        if value.startswith(_BLOCK):
            blocks.append(States.of_block(grouping, value))
            room -= len(blocks[-1].keys)
        else:
            pairs.append((key, value))
            room -= 1
        previous_key = key
