"""Recognizes a conversion in code that does not treat two devices alike. It serves jobs and queries."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from math import isclose

from underlay.data.meaning import convert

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
