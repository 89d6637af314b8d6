"""Exact sums, represented by two integers as `numerator * 2**-scale`.

A sum of doubles depends on their order: (0.1 + 1e100) - 1e100 is 0, but 0.1 + (1e100 - 1e100) is 0.1. A job's
result would then depend on its splits and on which worker finished first. Every finite double has the form
above, and integers add without rounding, so here the order does not matter. Both integers stay small for
values of similar magnitude. Only the final result is rounded.
"""

from __future__ import annotations

from fractions import Fraction
from math import inf, ldexp, sqrt
from operator import lshift, mul
from typing import Any

import numpy as np
from numpy.typing import NDArray

FIXED_BITS = 1073 + 53
"""The binary places of a `fixed` number: the least exponent of a double, and its whole mantissa.

Arithmetic on such integers is as exact as with `Fraction`, and many times faster.
"""
_MANTISSA_BITS = 53
_HALF_BITS = 26
_HALF_MASK = (1 << _HALF_BITS) - 1


class Exact:
    """An exact sum, which changes as numbers are added.

    >>> total = Exact()
    >>> for number in (0.1, 1e100, -1e100, 0.2): total.add(number)
    >>> total.value() == 0.1 + 0.2
    True
    """

    __slots__ = ("numerator", "scale")

    def __init__(self, numerator: int = 0, scale: int = 0) -> None:
        self.numerator = numerator
        self.scale = scale

    def add(self, value: int | float) -> None:
        """Add a finite number."""
        if type(value) is int:
            self.numerator += value << self.scale
            return
        numerator, denominator = value.as_integer_ratio()
        # The denominator is a power of two, and its exponent is the scale.
        self.add_scaled(numerator, denominator.bit_length() - 1)

    def add_square(self, value: int | float) -> None:
        if type(value) is int:
            self.numerator += (value * value) << self.scale
            return
        numerator, denominator = value.as_integer_ratio()
        self.add_scaled(numerator * numerator, 2 * (denominator.bit_length() - 1))

    def add_scaled(self, numerator: int, scale: int) -> None:
        """Add `numerator * 2**-scale`."""
        if scale > self.scale:
            self.numerator = (self.numerator << (scale - self.scale)) + numerator
            self.scale = scale
        else:
            self.numerator += numerator << (self.scale - scale)

    def add_exact(self, other: Exact) -> None:
        self.add_scaled(other.numerator, other.scale)

    def add_array(self, values: NDArray[np.float64]) -> None:
        """Add an array of finite doubles by summing the mantissas of each exponent."""
        mantissas, exponents = np.frexp(values)
        integer_mantissas = (mantissas * (1 << _MANTISSA_BITS)).astype(np.int64)
        for exponent in np.unique(exponents).tolist():
            same_exponent = integer_mantissas[exponents == exponent]
            # Sum the high and low bits separately, so that 64-bit integers do not overflow.
            high = int((same_exponent >> _HALF_BITS).sum())
            low = int((same_exponent & _HALF_MASK).sum())
            total = (high << _HALF_BITS) + low
            scale = _MANTISSA_BITS - exponent
            if scale < 0:
                total <<= -scale
                scale = 0
            self.add_scaled(total, scale)

    def fraction(self) -> Fraction:
        return Fraction(self.numerator, 1 << self.scale)

    def value(self) -> int | float:
        """Return an int if the sum is integral, otherwise the nearest double (infinite on overflow)."""
        numerator, scale = self.reduced()
        return numerator if scale == 0 else self.divided_by(1)

    def divided_by(self, count: int) -> float:
        """Return the double nearest to the quotient, or an infinity on overflow."""
        return quotient(self.numerator, count << self.scale)

    def reduced(self) -> tuple[int, int]:
        """Return numerator and scale in lowest terms."""
        numerator, scale = self.numerator, self.scale
        if numerator == 0:
            return 0, 0
        lowest_set_bit = numerator & -numerator
        trailing_zeros = lowest_set_bit.bit_length() - 1
        shift = min(scale, trailing_zeros)
        return numerator >> shift, scale - shift


def square_root(exact: Fraction) -> float:
    """Return the square root, even if the square itself is too large or too small for a double."""
    # Dividing by a power of 4 changes only the exponent, of the square and of its root.
    exponent = (exact.numerator.bit_length() - exact.denominator.bit_length()) // 2
    scaled = (exact.numerator << max(0, -2 * exponent)) / (exact.denominator << max(0, 2 * exponent))
    try:
        return ldexp(sqrt(scaled), exponent)
    except OverflowError:
        return inf


def fixed(value: float) -> int:
    """Return a finite double exactly, as a multiple of `2 ** -FIXED_BITS`."""
    numerator, denominator = value.as_integer_ratio()
    return numerator << (FIXED_BITS + 1 - denominator.bit_length())


def quotient(dividend: int, divisor: int) -> float:
    """Return the nearest double, or an infinity on overflow. The divisor must be positive."""
    try:
        return dividend / divisor
    except OverflowError:
        return inf if dividend > 0 else -inf


def common_integers(values: NDArray[np.float64]) -> tuple[NDArray[Any], int]:
    """Return finite doubles exactly as integers, and the shift to the left that makes these `fixed`.

    The integers have 64 bits if all values are small and whole, as most times are. Others are objects.
    """
    if abs(values).max() < 1 << _MANTISSA_BITS:
        whole = values.astype(np.int64)
        if (whole == values).all():
            return whole, FIXED_BITS
    mantissas, shifts, common_shift = _binary_parts(values)
    return np.array(list(map(lshift, mantissas, shifts)), object), common_shift


def weighted_sum(values: NDArray[np.float64], weights: list[int]) -> int:
    """Return the sum of each finite double times its weight, as a `fixed` number."""
    mantissas, shifts, common_shift = _binary_parts(values)
    total: int = sum(map(lshift, map(mul, mantissas, weights), shifts))
    return total << common_shift


def _binary_parts(values: NDArray[np.float64]) -> tuple[list[int], list[int], int]:
    """Return integers such that each value is `mantissa << shift << common_shift` as a `fixed` number."""
    mantissas, exponents = np.frexp(values)
    least_exponent = int(exponents.min(initial=0))
    integer_mantissas = (mantissas * (1 << _MANTISSA_BITS)).astype(np.int64)
    common_shift = FIXED_BITS - _MANTISSA_BITS + least_exponent
    return integer_mantissas.tolist(), (exponents - least_exponent).tolist(), common_shift


def as_finite_doubles(values: Any) -> NDArray[np.float64] | None:
    """Return `values` if it is a NumPy array of finite doubles, otherwise None."""
    if isinstance(values, np.ndarray) and values.dtype == np.float64 and bool(np.isfinite(values).all()):
        return values
    return None
