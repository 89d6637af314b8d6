"""Count, sum, mean and variance. They use exact sums and round once, so errors do not accumulate."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from fractions import Fraction
from typing import Any

import numpy as np
from msgspec.msgpack import Decoder

from gateway.mapreduce.aggregates.aggregate import (
    Aggregate,
    Number,
    Unsuitable,
    decode,
    encode,
    integer_bytes,
    integer_of,
    number,
)
from gateway.mapreduce.aggregates.exact import Exact, as_finite_doubles, quotient, square_root

_PACKED_SUM = Decoder(tuple[int, bytes, int])
_PACKED_SQUARES = Decoder(tuple[int, bytes, int, bytes, int])
_SCALE_MAX = 4096


class Count(Aggregate[int, Any, int]):
    """The number of records, or of a named field's values. Packs to at most 9 bytes."""

    def zero(self) -> int:
        return 0

    def add(self, state: int, value: Any) -> int:
        return state + 1

    def merge(self, a: int, b: int) -> int:
        return a + b

    def finish(self, state: int) -> int:
        return state

    def pack(self, state: int) -> bytes:
        return encode(state)

    def unpack(self, data: bytes) -> int:
        state: int = decode(data, int)
        if state < 0:
            raise Unsuitable(f"packed Count is negative: {state}")
        return state


class _Moments(Aggregate["Moments", Number, Any]):
    _squares = False

    def zero(self) -> Moments:
        return Moments(0, Exact(), Exact())

    def add(self, state: Moments, value: Number) -> Moments:
        value = number(value)
        state.count += 1
        state.sum.add(value)
        if self._squares:
            state.squares.add_square(value)
        return state

    def add_many(self, state: Moments, values: Iterable[Number]) -> Moments:
        array = None if self._squares else as_finite_doubles(values)
        if array is None:
            if isinstance(values, np.ndarray):
                values = values.tolist()
            return super().add_many(state, values)
        state.count += len(array)
        state.sum.add_array(array)
        return state

    def merge(self, a: Moments, b: Moments) -> Moments:
        a.count += b.count
        a.sum.add_exact(b.sum)
        a.squares.add_exact(b.squares)
        return a

    def pack(self, state: Moments) -> bytes:
        total, scale = state.sum.reduced()
        if not self._squares:
            return encode((state.count, integer_bytes(total), scale))
        squares, squares_scale = state.squares.reduced()
        return encode((state.count, integer_bytes(total), scale, integer_bytes(squares), squares_scale))

    def unpack(self, data: bytes) -> Moments:
        if self._squares:
            count, total, scale, numerator, squares_scale = decode(data, _PACKED_SQUARES)
            squares = Exact(integer_of(numerator), squares_scale)
        else:
            count, total, scale = decode(data, _PACKED_SUM)
            squares = Exact()
        has_valid_scales = 0 <= scale <= _SCALE_MAX and 0 <= squares.scale <= _SCALE_MAX
        if count < 0 or not has_valid_scales:
            raise Unsuitable(f"{data[:20]!r} is not a valid packed {type(self).__name__}")
        return Moments(count, Exact(integer_of(total), scale), squares)


@dataclass(slots=True, eq=False)
class Moments:
    """Count, sum and (for `Variance` only) sum of squares."""

    count: int
    sum: Exact
    squares: Exact


class Sum(_Moments):
    """The sum, as an int if it is integral. Packs to about 15 bytes for values of similar magnitude."""

    def finish(self, state: Moments) -> Number:
        return state.sum.value()


class Mean(_Moments):
    """The correctly rounded mean, or None without values."""

    def finish(self, state: Moments) -> float | None:
        return state.sum.divided_by(state.count) if state.count else None


class Variance(_Moments):
    """The correctly rounded sample variance (divided by n - 1), or None with fewer than two values.

    Args:
        deviation: return the standard deviation instead.
    """

    _squares = True

    def __init__(self, *, deviation: bool = False) -> None:
        self.deviation = deviation

    def finish(self, state: Moments) -> float | None:
        if state.count < 2:
            return None
        total = state.sum.fraction()
        squared_deviations = state.squares.fraction() - total * total / state.count
        variance = squared_deviations / Fraction(state.count - 1)
        return square_root(variance) if self.deviation else quotient(*variance.as_integer_ratio())
