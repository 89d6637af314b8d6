"""Estimates quantiles for in-network aggregation, where a state must fit in a message.

A bucket holds the doubles that differ only in their last bits, and keeps its count and its extremes. A state
drops the fewest bits with which its buckets fit. More values never need fewer bits, so the state depends only
on the values, and not on their order or on how they were split. KLL and t-digest lack that property.

An estimate lies in the bucket of the exact value, so its rank is wrong by less than that bucket's count.
Empty buckets cost nothing: a large offset or a few outliers do not widen the others. A bucket can still be
heavy, if many equal values or a narrow cluster lie among tens of thousands of scattered ones. So the state
also counts a sample of the distinct values, which locates a rank within such a bucket. The sample has the
values with the smallest hashes. These are among the smallest of every split, so their counts are complete.
"""

from __future__ import annotations

from array import array
from collections.abc import Hashable, Iterable
from dataclasses import dataclass, field
from math import floor, log2

import numpy as np
from numpy.typing import ArrayLike, NDArray

from gateway.mapreduce.aggregates.aggregate import Aggregate, Number, Unsuitable, decode, encode, number
from gateway.mapreduce.aggregates.quantile import PACKED, Quantile
from gateway.tables.checking.profile import hashed

_FRACTION_BITS = 52
_UNSORTED_MIN = 1024
"""A state is compacted when it has this many more unsorted values than buckets."""
_SAMPLED_MIN = 8
"""With fewer sampled values in a bucket, interpolation is the better estimate."""
_NO_BUCKETS = np.empty((3, 0))
_LOWS, _HIGHS, _COUNTS = range(3)
"""The rows of an array of buckets."""


class QuantileSketch(Aggregate["Sketch", Number, "float | None"]):
    """Exact up to `exact_max` distinct values, each of which takes about 10 bytes.

    Beyond that, it estimates from half as many buckets, or more if the quantile's relative error needs them.
    """

    def __init__(self, quantile: Quantile, exact_max: int) -> None:
        self.q = quantile.q
        self.relative_error = quantile.relative_error
        self.exact_max = exact_max

    @property
    def shared(self) -> Hashable:
        """Equal for quantiles that can use one state."""
        return type(self), self.relative_error, self.exact_max

    def zero(self) -> Sketch:
        return Sketch(_NO_BUCKETS)

    def add(self, state: Sketch, value: Number) -> Sketch:
        try:
            state.unsorted.append(number(value))
        except OverflowError:
            raise Unsuitable("a whole number is too large for a quantile") from None
        return self._compact(state) if state.is_due else state

    def add_many(self, state: Sketch, values: Iterable[Number]) -> Sketch:
        if isinstance(values, np.ndarray) and values.dtype == float and np.isfinite(values).all():
            return self._compact(state, Sketch(_points(values)))
        return super().add_many(state, values)

    def merge(self, a: Sketch, b: Sketch) -> Sketch:
        a.unsorted.extend(b.unsorted)
        if b.buckets[_COUNTS].sum() > 1:
            return self._compact(a, b)
        a.unsorted.extend(b.buckets[_LOWS])  # sorting for each single value would take quadratic time
        return self._compact(a) if a.is_due else a

    def finish(self, state: Sketch) -> float | None:
        buckets = self._compact(state).buckets
        if not buckets.size:
            return None
        at, below = self._position(state)
        low, high, bucket_count = map(float, buckets[:, at])
        if low == high or below in (0, bucket_count - 1):
            # The result is exact: the rank is at an end of its bucket, or the bucket has one distinct value.
            return high if below else low
        sampled_values = state.sample[_LOWS]
        is_in_bucket = (low <= sampled_values) & (sampled_values <= high)
        values, _, counts = state.sample[:, is_in_bucket]
        count_with_neighbours = buckets[_COUNTS, max(0, at - 1) : at + 2].sum()
        if len(values) >= _SAMPLED_MIN:
            rank_in_sample = counts.sum() * below / bucket_count
            estimate = float(values[counts.cumsum().searchsorted(rank_in_sample)])
        elif 2 * bucket_count > count_with_neighbours:
            estimate = _roundest(low, high)  # a spike is usually one repeated value, such as a set point
        else:
            estimate = low + (high - low) * (below / (bucket_count - 1))
        # The exact value may be at either end, and the estimate must be within the relative error of both.
        estimate_min = high - abs(high) * self.relative_error
        estimate_max = low + abs(low) * self.relative_error
        return min(max(estimate, estimate_min), estimate_max)

    def pack(self, state: Sketch) -> bytes:
        lows, highs, counts = self._compact(state).buckets
        bits = state.dropped_bits
        sample = [(value, int(count)) for value, _, count in state.sample.T.tolist()]
        packed_highs = highs.tolist() if bits else []  # in an exact state, they equal the lows
        return encode([bits, lows.tolist(), packed_highs, counts.astype(np.int64).tolist(), sample])

    def unpack(self, data: bytes) -> Sketch:
        bits, lows, highs, counts, sampled = decode(data, PACKED)
        if not bits:
            highs = lows
        if 0 <= bits <= self._dropped_bits_max and len(lows) == len(highs) == len(counts):
            buckets = np.array([lows, highs, counts], float)
            all_counts = counts + [count for _, count in sampled]
            if np.isfinite(buckets).all() and min(all_counts, default=1) >= 1:
                return Sketch(buckets, dropped_bits=bits, sample=_unpacked_sample(sampled))
        raise Unsuitable(f"{data[:20]!r} is not a valid packed Quantile")

    @property
    def _dropped_bits_max(self) -> int:
        """The most bits that may be dropped: a bucket may be twice as wide as the relative error."""
        return max(0, _FRACTION_BITS + floor(log2(2 * self.relative_error)))

    def _position(self, state: Sketch) -> tuple[int, int]:
        """The bucket that holds the wanted rank, and the number of its values below that rank."""
        counts = state.buckets[_COUNTS]
        running_counts = counts.cumsum()
        rank = int(self.q * (running_counts[-1] - 1))
        at = int(running_counts.searchsorted(rank, "right"))
        return at, rank - int(running_counts[at] - counts[at])

    def _compact(self, state: Sketch, *more: Sketch) -> Sketch:
        """Sort the unsorted values and `more` into the buckets, and drop further bits if they do not fit."""
        if state.unsorted:
            more = (*more, Sketch(_points(state.unsorted)))
            state.unsorted = array("d")
        if not any(sketch.buckets.size for sketch in more):
            return state
        parts = (state, *more)
        # These are the candidates for the sample. In an exact state, each bucket is a single value.
        points = [sketch.sample if sketch.dropped_bits else sketch.buckets for sketch in parts]
        state.dropped_bits = max(sketch.dropped_bits for sketch in parts)
        buckets = np.concatenate([sketch.buckets for sketch in parts], axis=1)
        lows, highs, counts = buckets.take(buckets[_LOWS].argsort(), axis=1)
        bits = lows.view(np.uint64)
        differences = bits[1:] ^ bits[:-1]  # neighbours share a bucket once all these bits are dropped
        state.dropped_bits = self._bits_to_drop(differences, state.dropped_bits)
        starts_bucket = np.concatenate([[True], differences >> state.dropped_bits])
        (starts,) = starts_bucket.nonzero()
        state.buckets = np.array(
            [lows[starts], np.maximum.reduceat(highs, starts), np.add.reduceat(counts, starts)]
        )
        if state.dropped_bits:
            state.sample = _sample(np.concatenate(points, axis=1), self.exact_max // 4)
        return state

    def _bits_to_drop(self, differences: NDArray[np.uint64], dropped_bits: int) -> int:
        """How many bits must be dropped in all, so that the buckets fit."""
        buckets_max = self.exact_max // 2
        limit = buckets_max if dropped_bits else self.exact_max
        boundaries = np.count_nonzero(differences >> dropped_bits)
        if boundaries < limit:
            return dropped_bits
        # Drop enough bits that fewer than `buckets_max` boundaries remain.
        largest_dropped = int(np.partition(differences, -buckets_max)[-buckets_max])
        return min(largest_dropped.bit_length(), self._dropped_bits_max)


@dataclass(slots=True, eq=False)
class Sketch:
    """The state of a `QuantileSketch`."""

    buckets: NDArray[np.float64]
    """Three rows: the least value, the greatest value and the count of each bucket, in ascending order."""
    dropped_bits: int = 0
    sample: NDArray[np.float64] = field(default_factory=lambda: _NO_BUCKETS)
    """Once bits are dropped: a bucket for each sampled value."""
    unsorted: array[float] = field(default_factory=lambda: array("d"))
    """Values that are not in the buckets yet."""

    @property
    def is_due(self) -> bool:
        """Whether it is time to sort the unsorted values."""
        return len(self.unsorted) > _UNSORTED_MIN + len(self.buckets[_LOWS])


def _sample(points: NDArray[np.float64], size: int) -> NDArray[np.float64]:
    """Merge the buckets of equal values, and keep those with the smallest hashes."""
    values, inverse = np.unique(points[_LOWS], return_inverse=True)
    hashes = hashed([values.view(np.uint64), np.zeros(1, np.uint64)])
    kept: slice | NDArray[np.intp] = slice(None)
    if len(values) > size:
        kept = np.sort(hashes.argpartition(size - 1)[:size])
    return np.array([values[kept], values[kept], np.bincount(inverse, points[_COUNTS])[kept]])


def _unpacked_sample(sampled: list[tuple[float, int]]) -> NDArray[np.float64]:
    """Turn each (value, count) into a bucket whose two ends are that value."""
    if not sampled:
        return _NO_BUCKETS
    values, counts = np.array(sampled).T
    return np.array([values, values, counts])


def _roundest(low: float, high: float) -> float:
    """The number with the fewest decimal digits in a range."""
    middle = low + (high - low) / 2
    rounded = (float(f"{middle:.{digits}e}") for digits in range(17))
    return next(value for value in rounded if low <= value <= high)


def _points(values: ArrayLike) -> NDArray[np.float64]:
    """One bucket for each value."""
    floats = np.asarray(values, float) + 0.0  # -0.0 has other bits than 0.0
    return np.array([floats, floats, np.ones(len(floats))])
