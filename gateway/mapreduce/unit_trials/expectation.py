"""Decides whether code expects a table's values converted, or as they were written.

Two series get equal quantities, first in one unit and then in their written units. Code that expects
converted values treats them far more alike the first time, even if it has a weight or a threshold for each
device. Code that converts does so the second time. Anything in between is in doubt.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from itertools import zip_longest
from math import frexp, isclose, log

from gateway.mapreduce.model.unit_evidence import Verdict
from gateway.mapreduce.unit_trials.proofs import Formula, Rows, converts_operands
from underlay.data.meaning import base_unit, convert

Response = Callable[[str], Rows]
"""A series' results for the trial quantities, if it gets them in this unit."""
_MARGIN = 2
"""An assumption: converted values must fit this much better. For W and kW, it allows weights below 10."""
_NOISE = 0.05
_ZERO = 1e-9
_STEP = 1.01


def trial_quantities(unit: str, real: float) -> list[float]:
    """Values in `unit`. A narrow filter may accept only the real one."""
    base = base_unit(unit)
    if base == "°C":
        values = [-40.37, *(step * 7 + 0.37 for step in range(-3, 9)), 80.37, 120.37, 200.37, 400.37]
    else:
        values = [-1037, -1.037, *(1.037 * 10 ** (step / 2) for step in range(-4, 13))]
    return [*(convert(value, base, unit) for value in values), real * (1 + 1e-6)]


def compare_series(one: Response, unit: str, other: Response, other_unit: str, target: str) -> set[Verdict]:
    """Compare two series that were written in different units. Empty if the code ignores one of them."""
    if one(target) == other(target) and any(map(_varies, _curves(one(target)))):
        return {"fits"}
    verdicts: set[Verdict] = set()
    results = one(target), other(target), one(unit), other(other_unit)
    for first, second, first_written, second_written in zip_longest(*map(_curves, results), fillvalue=()):
        if (_varies(first) or _varies(first_written)) and (_varies(second) or _varies(second_written)):
            verdicts.update(_verdict(_distance(first, second), _distance(first_written, second_written)))
    return verdicts


def compare_operands(formula: Formula, unit: str, other_unit: str, target: str) -> set[Verdict]:
    """Like `compare_series`, for a result that needs both series, such as their ratio."""
    if converts_operands(formula, unit, other_unit):
        return {"doubt"}

    def written(one: float, other: float) -> Sequence[float]:
        return formula(convert(one, target, unit), convert(other, target, other_unit))

    values = (37.3, 1037.0)
    verdicts: set[Verdict] = set()
    if repeats_conversion([formula(value, 1.0) for value in values], values, unit, target):
        verdicts.add("doubt")
    if repeats_conversion([formula(1.0, value) for value in values], values, other_unit, target):
        verdicts.add("doubt")
    if _responds_only_as_written(formula, written):
        verdicts.add("doubt")
    for value in values:
        for converted, as_written in zip(
            _imbalances(formula, value), _imbalances(written, value), strict=False
        ):
            if converted is not None and as_written is not None:
                verdicts.update(_verdict(converted, as_written))
    return verdicts


def repeats_conversion(results: Rows, quantities: Sequence[float], unit: str, target: str) -> bool:
    """Whether a number in the results is the conversion of the value. This needs no second series."""
    expected = [convert(quantity, unit, target) for quantity in quantities]
    for curve in _curves(results):
        matches = [isclose(*pair, rel_tol=0.02) for pair in zip(curve, expected, strict=True)]
        if unit != target and sum(matches) > len(matches) / 2:
            return True
    return False


def outline_of(results: Rows) -> tuple[tuple[int, ...], ...]:
    """The results to within a factor of two. Of the series that agree in this, one is tried."""
    curves = filter(_varies, _curves(results))
    return tuple(tuple(frexp(abs(number) + _ZERO)[1] for number in curve) for curve in curves)


def _verdict(converted: float, written: float) -> Iterator[Verdict]:
    """Judge by how much two series differ with each kind of value. Nothing if the unit has no effect."""
    if not isclose(converted, written, abs_tol=_NOISE):
        yield "fits" if _MARGIN * converted < written - _NOISE else "doubt"


def _responds_only_as_written(formula: Formula, written: Formula) -> bool:
    """Whether a comparison or a rounded ratio tells similar quantities apart only in their written units."""
    pairs = (20.3, 61.0), (61.0, 20.3), (2030.0, 6100.0), (6100.0, 2030.0)
    results = [function(*pair) for function in (formula, written) for pair in pairs]
    for curve in zip(*results, strict=False):
        converted, small, large = curve[:4], curve[4:6], curve[6:]
        if not _varies(converted) and _varies(small) and small == large:
            return True
    return False


def _imbalances(formula: Formula, value: float) -> Iterator[float | None]:
    """For each number, how far the operands are from having equal effects. None if one has no effect."""
    factors = (1, 1), (_STEP, 1), (1, _STEP), (_STEP, _STEP), (2 * _STEP, 2)
    results = [formula(value * one, value * other) for one, other in factors]
    for equal, first, second, both, doubled in zip(*results, strict=False):
        if equal in (first, second):
            yield None
            continue
        imbalance = log_ratio(first - equal, second - equal)
        if isclose(first, doubled, rel_tol=1e-5):  # a ratio should be near 1, or 100 as a percentage
            imbalance += min(log_ratio((first - equal) / (_STEP - 1), size) for size in (1, 100))
        elif equal and isclose(first * second, equal * both, rel_tol=1e-6):  # a product should have no factor
            imbalance += log_ratio(equal, value ** round(log_ratio(doubled, first) / log(2)))
        yield imbalance


def _curves(results: Rows) -> Iterator[Sequence[float]]:
    """Each number of a result across the trials. For a constant, only its presence counts."""
    for curve in zip_longest(*results, fillvalue=0.0):
        if len(set(curve) - {0}) > 1:
            yield curve
        else:
            yield [float(bool(number)) for number in curve]


def _varies(curve: Sequence[float]) -> bool:
    return len(set(curve)) > 1


def _distance(curve: Sequence[float], other: Sequence[float]) -> float:
    return sum(log_ratio(*pair) for pair in zip_longest(curve, other, fillvalue=0.0))


def log_ratio(one: float, other: float) -> float:
    return abs(log(abs(one) + _ZERO) - log(abs(other) + _ZERO))
