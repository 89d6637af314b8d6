"""Recognizes a conversion in code that does not treat two devices alike. It serves jobs and queries."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from math import isclose, remainder

from underlay.data.meaning import base_unit, convert

_CALIBRATION_MAX = 1.25
"""An assumption: the most by which the calibrations of two devices differ."""
_FACTOR_MIN = 10
"""A conversion by a smaller factor could be mistaken for a calibration."""
_NEUTRAL = (0, 1, 100)
"""The difference, the ratio and the percentage of equal quantities."""
_TOLERANCE = 1e-4

Rows = Sequence[Sequence[float]]
Formula = Callable[[float, float], Sequence[float]]
"""The numbers in the result, given a value for each of two units."""


def differ_by_calibration(rows: Rows, others: Rows, unit: str, other_unit: str) -> bool:
    """Whether the results for equal quantities differ by a constant factor, far below that of the units."""
    factor = convert(1.0, unit, other_unit) - convert(0.0, unit, other_unit)
    if max(factor, 1 / factor) < _FACTOR_MIN or list(map(len, rows)) != list(map(len, others)):
        return False
    ratios: dict[int, float] = {}
    for row, other_row in zip(rows, others, strict=True):
        for at, (number, other) in enumerate(zip(row, other_row, strict=True)):
            if number == other == 0:
                continue
            if not other or not 1 / _CALIBRATION_MAX <= number / other <= _CALIBRATION_MAX:
                return False
            if not isclose(number / other, ratios.setdefault(at, number / other), rel_tol=_TOLERANCE):
                return False
    return bool(ratios)


def converts_operands(formula: Formula, unit: str, other_unit: str) -> bool:
    """Whether a formula such as W / (kW * 1000) is balanced for equal quantities, not for equal numbers."""

    def of_quantities(one: float, other: float) -> Sequence[float]:
        return formula(one, convert(other, unit, other_unit))

    return all(
        _is_balanced(of_quantities, value) and not _is_balanced(formula, value) for value in (37.3, 1037.0)
    )


def converts_formula(formula: Callable[[Sequence[float]], Sequence[float]], units: Sequence[str]) -> bool:
    """Like `converts_operands`, for sums, ratios and products of several series, which have these units.

    Each number that depends on several units must have a simple form for equal quantities, and must not have
    one for equal numbers.
    """
    base, count = base_unit(units[0]), len(units)
    verdicts = []
    for value in (37.3, 1037.0):
        points = [[value] * count]
        points += [[2 * value if at == doubled else value for at in range(count)] for doubled in range(count)]
        points += [[2 * number for number in point] for point in points]
        results = [formula(list(map(convert, point, [base] * count, units))) for point in points]
        results += map(formula, points)
        if len(set(map(len, results))) > 1:
            return False
        sizes = [convert(value, base, unit) for unit in units]
        for curve in zip(*results, strict=True):
            of_quantities, of_numbers = curve[: len(points)], curve[len(points) :]
            used = [
                at
                for at in range(count)
                if of_quantities[at + 1] != of_quantities[0] or of_numbers[at + 1] != of_numbers[0]
            ]
            if len({units[at] for at in used}) > 1:
                verdicts.append(
                    _is_simple(of_quantities, used, sizes)
                    and not _is_simple(of_numbers, used, [value, *sizes])
                )
    return bool(verdicts) and all(verdicts)


def _is_simple(curve: Sequence[float], used: Sequence[int], sizes: Sequence[float]) -> bool:
    """Whether a number is a sum with small whole weights, a ratio of such sums, or a plain product.

    `curve` has the number for equal operands, with each operand doubled, and then for twice those values.
    """
    single, double = curve[: len(curve) // 2], curve[len(curve) // 2 :]
    equal, count = single[0], len(used)
    effects = [abs(single[at + 1] - equal) for at in used]
    if not 0 < max(effects) <= (count + _TOLERANCE) * min(effects):
        return False
    margin = _TOLERANCE * min(effects)

    def has_degree(degree: int) -> bool:
        return all(abs(one - two / 2**degree) <= margin for one, two in zip(single, double, strict=True))

    if has_degree(0):
        fractions = [above / below for above in range(count + 1) for below in range(1, count + 1)]
        return any(
            abs(abs(equal) - fraction * scale) <= margin for fraction in fractions for scale in (1, 100)
        )
    if has_degree(1):
        return all(abs(remainder(effect, min(effects))) <= margin for effect in effects)
    return has_degree(count) and any(abs(equal - size**count) <= margin for size in sizes)


def _is_balanced(formula: Formula, value: float) -> bool:
    """Whether each number that depends on both operands is neutral for equal ones, or is symmetric."""
    results = formula(value, value), formula(2 * value, value), formula(value, 2 * value)
    if len(set(map(len, results))) > 1:
        return False
    verdicts = []
    for equal, first_doubled, second_doubled in zip(*results, strict=True):
        margin = _TOLERANCE * min(abs(first_doubled - equal), abs(second_doubled - equal))
        if margin:
            is_neutral = any(abs(equal - neutral) <= margin for neutral in _NEUTRAL)
            verdicts.append(is_neutral or abs(first_doubled - second_doubled) <= margin)
    return bool(verdicts) and all(verdicts)
