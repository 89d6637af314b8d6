"""Checks that a job converts units itself: the same quantity must give the same result in each unit.

A different factor for each device proves nothing. It may be a calibration, or the job may be random.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from math import isclose
from typing import NamedTuple

from gateway.mapreduce.model.units import Origin
from gateway.mapreduce.unit_trials.proofs import converts_formula, converts_operands, differ_by_calibration
from gateway.mapreduce.unit_trials.value_trials import Leaves, Trials, hash_of, response_of
from underlay.data.meaning import base_unit, convert, unit_name

_QUANTITIES = [1.037 * 10 ** (step / 4) for step in range(-8, 25)]
"""In the base unit. They avoid round numbers, where a rounding error could cross a job's threshold."""
_TOLERANCE = 1e-3
"""Allows for rounded constants, such as 0.5556 for 5/9."""


class Equivalence(NamedTuple):
    quantities: int | None
    """A hash of the results for fixed quantities. None if they are all equal."""
    is_proven: bool
    """Whether the results stay the same if the quantities come from the other origins."""


def equivalence(
    trials: Trials,
    place: int,
    value: float,
    unit: str,
    origins: Sequence[Origin],
    *,
    operands: Sequence[Origin],
) -> Equivalence | None:
    """Examine one output, which the job emits for `value`. None if the value has no effect on it."""
    base = base_unit(unit)
    quantities = [*_QUANTITIES, convert(value, unit, base) * (1 + 1e-7)]

    def results(of: Trials, in_unit: str) -> list[Leaves]:
        # Two readings, so that a difference responds too.
        pairs = ((quantity, quantity * 1.01) for quantity in quantities)
        return of.results([[convert(number, base, in_unit) for number in pair] for pair in pairs], place)

    own = results(trials, unit)
    numbers = changing_numbers(own)
    if not numbers:
        return None

    def converts(origin: Origin) -> bool:
        other = trials.with_origin(origin)
        others = changing_numbers(results(other, origin.unit))
        if _are_close(numbers, others) or differ_by_calibration(numbers, others, unit, origin.unit):
            return True

        def formula(own_value: float, other_value: float) -> list[float]:
            return numbers_in(trials.joint_result(own_value, [(other, other_value)], place))

        return converts_operands(formula, unit, origin.unit)

    is_proven = _is_labelled(own, unit) or all(map(converts, origins))
    if operands and not is_proven:
        is_proven = _converts_jointly(trials, place, value, unit, operands)
    fixed = [[f"{number:.5g}" for number in row] for row in changing_numbers(own[:-1])]
    return Equivalence(hash_of(fixed) if fixed else None, is_proven)


def _converts_jointly(
    trials: Trials, place: int, value: float, unit: str, operands: Sequence[Origin]
) -> bool:
    """Whether the reducer converts, if it also gets the other series that have this output's key."""
    key = trials.outputs(value).get(place, ())[:1]
    others, units = [], [unit]
    for origin in operands:
        other = trials.with_origin(origin)
        output = other.outputs(convert(value, unit, origin.unit)).get(place)
        if output is None:  # a filter may depend on the unit
            return False
        if output[:1] == key:
            others.append(other)
            units.append(origin.unit)

    def formula(values: Sequence[float]) -> list[float]:
        return numbers_in(trials.joint_result(values[0], list(zip(others, values[1:], strict=True)), place))

    return converts_formula(formula, units)


def _is_labelled(results: list[Leaves], unit: str) -> bool:
    """Whether the results have an entry for the unit, as in `{"kW": 3}`."""
    return any(unit_name(str(name)) == unit for result in results for path in result for name in path)


def changing_numbers(results: list[Leaves]) -> list[list[float]]:
    """For each result, whether it exists, and the parts that change with the value."""
    return [[float(bool(leaves)), *numbers_in(leaves)] for leaves in response_of(results)]


def numbers_in(leaves: Leaves) -> list[float]:
    return [_number(word) for words in leaves.values() for word in words]


def _number(word: str) -> float:
    with suppress(ValueError):
        return float(word)
    return float(hash_of(word))


def _are_close(rows: list[list[float]], others: list[list[float]]) -> bool:
    if list(map(len, rows)) != list(map(len, others)):
        return False
    return all(
        isclose(number, other, rel_tol=_TOLERANCE)
        for row, other_row in zip(rows, others, strict=True)
        for number, other in zip(row, other_row, strict=True)
    )
