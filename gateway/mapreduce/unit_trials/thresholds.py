"""Finds thresholds whose unit no trial can show, such as the 5 in `device = 'b' and value > 5`.

The values move in steps from their written unit to the converted one, as from 2 to 2000. Along this *path*,
a count or a ratio stays the same, and a sum, a mean or a variance follows a polynomial. Such a result is
right in either unit. A threshold, a cap or a band makes it jump or bend, whether it applies to single values
or to their sum. If a series in another unit has a threshold there too, `expectation` compares the two.
Otherwise the code is in doubt.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import chain, pairwise, zip_longest
from typing import Any

import numpy as np
from numpy.typing import NDArray

from gateway.mapreduce.unit_trials.expectation import log_ratio, trial_quantities
from gateway.mapreduce.unit_trials.proofs import Formula, Rows
from underlay.data.meaning import convert

Probe = Callable[[Sequence[Sequence[float]]], Rows]
"""The result for each of these series of values. Its first number shows whether there is one."""
_Curve = dict[tuple[float, ...], float]
EXTREMES = (-2e9, -1e9, 1e9, 2e9)
PRECISION = 1e-5
"""The relative error of a result. Trials of queries use single precision."""
_STEPS = 8
_DEGREE = 3
_SERIES_LENGTH = 20
_UNEQUAL = 1.37
"""An arbitrary ratio of two trial values, so that their difference responds."""
_ROUNDED_RESULTS_MIN = 5
_ROUNDED_SPAN_MIN = 20
"""Assumptions: fewer different results, or a span of fewer steps, are classes and not a rounded number."""


class UnitPath:
    """The steps from `unit` to `target`. Their factors form a geometric series."""

    def __init__(self, unit: str, target: str) -> None:
        self._offset = convert(0.0, target, unit)
        self._factor = convert(1.0, target, unit) - self._offset
        self._shares = np.linspace(0, 1, _STEPS + 1)
        if not np.isclose(self._factor, 1):
            self._shares = (self._factor ** (1 - self._shares) - self._factor) / (1 - self._factor)
        self.steps = [
            (self._factor * (1 - share) + share, self._offset * (1 - share))
            for share in self._shares.tolist()
        ]
        """The factor and the offset that move a converted value to each step. The first is as written."""

    def of(self, values: Sequence[float]) -> list[tuple[float, ...]]:
        return [
            tuple(float(f"{value * factor + offset:.12g}") for value in values)
            for factor, offset in self.steps
        ]

    def is_smooth(self, results: Sequence[float], errors: float | Sequence[float]) -> bool:
        """Whether the results follow a polynomial, a logarithm or a power, within these absolute errors."""
        if len(set(results)) == 1:
            return True
        curve = np.nan_to_num(np.array(results), posinf=0, neginf=0)
        tolerances = np.array(errors) + PRECISION * (np.abs(curve) + PRECISION * np.abs(curve).max() + 0.1)
        if _fits(self._shares, curve, tolerances, _DEGREE):
            return True
        steps = np.arange(len(curve))
        if _fits(steps, curve, tolerances, 1):
            return True
        return bool(curve.all()) and _fits(steps, np.log(np.abs(curve)), tolerances / np.abs(curve), 1)


def _fits(x: NDArray[Any], y: NDArray[Any], tolerances: NDArray[Any], degree: int) -> bool:
    powers = np.vander(x, degree + 1) / tolerances[:, None]
    weights = np.linalg.lstsq(powers, y / tolerances, rcond=1e-15)[0]
    return bool(np.mean((powers @ weights - y / tolerances) ** 2) <= 1)


def ladder(target: str) -> list[float]:
    """Pairs of close values of all sizes, for `rounding_error`."""
    quantities = {*trial_quantities(target, 1.0), *trial_quantities("", 1.0)}
    return [quantity * factor for quantity in sorted(quantities) for factor in (1, 1.0001)]


def rounding_error(results: Sequence[float]) -> float:
    """About half the step to which the results for a `ladder` are rounded. It is near 0 if they are not."""
    distinct = sorted(set(results))
    if len(distinct) < _ROUNDED_RESULTS_MIN:
        return 0.0
    step = min(high - low for low, high in pairwise(distinct))
    return step / 2 if distinct[-1] - distinct[0] >= _ROUNDED_SPAN_MIN * step else 0.0


def is_comparable(own: Rows, other: Rows, unit: str, target: str) -> bool:
    """Whether a series in another unit has the same jumps, or a threshold that `expectation` can compare.

    Each series has its results for the `EXTREMES`, then for the trial quantities, and then for other trials.
    """
    for end, inner in (0, 1), (3, 2):  # a cap of 5 for kW matches one of 5000 for W only as written
        cap, other_cap = own[0][end], other[0][end]
        fits_written = log_ratio(convert(cap, unit, target), other_cap) < log_ratio(cap, other_cap)
        if cap and other_cap and cap == own[0][inner] and other_cap == other[0][inner] and fits_written:
            return False
    changes = _changes([other[1][2:]])  # without the negative quantities: 0 is the same in W and in kW
    if all(changes):  # a bend, as in a tariff, leaves no constant part to compare
        return own[1] == other[1]
    return any(changes) or (any(_changes(own)) and _changes(own) == _changes(other))


def _changes(rows: Rows) -> list[bool]:
    return [before != after for results in rows for before, after in pairwise(results)]


class _SeriesTrials:
    """Series of values that reveal a job's thresholds. A *curve* has one number of the result for each.

    A threshold on single values matters if the conversion moves a real value across it. One on a sum, a mean
    or a difference always matters, because no map task knows these. It shows as a long series whose result
    jumps, although none of its values has a jump alone.
    """

    def __init__(self, real: Sequence[float], unit: str, target: str) -> None:
        self._real = real
        self._path = UnitPath(unit, target)
        quantities = trial_quantities(target, real[0])
        small = min(quantity for quantity in quantities if quantity > 0)
        examples = [value * 1.0001 for value in real[:: 1 + len(real) // len(quantities)] if value]
        # Equal values would lie above or below their own mean by chance.
        growth = [1 + 1e-7 * at**1.5 for at in range(_SERIES_LENGTH)]
        self._long = [tuple(value * factor for factor in growth) for value in (*quantities, *examples)]
        self._long += [(value, *(small * factor for factor in growth[:-1])) for value in quantities]
        self._singles = sorted({*real, *quantities, *examples})
        self._ladders = (
            [(value, value * _UNEQUAL) for value in ladder(target)],
            [(value,) * _SERIES_LENGTH for value in ladder(target)],
        )
        self._steps = {series: self._path.of(series) for series in (*zip(self._singles), *self._long)}
        compared = [(value, value * 1.01) for value in quantities]
        self._groups: list[Sequence[tuple[float, ...]]] = [
            list(zip(EXTREMES)),
            compared,
            *self._ladders,
            *self._steps.values(),
        ]

    def curves(self, probe: Probe) -> list[_Curve]:
        trials = list(dict.fromkeys(chain.from_iterable(self._groups)))
        return [dict(zip(trials, curve, strict=True)) for curve in zip_longest(*probe(trials), fillvalue=0.0)]

    def responses(self, curve: _Curve) -> Rows:
        return [[curve[series] for series in group] for group in self._groups]

    def jumps(self, curve: _Curve, presence: _Curve) -> bool:
        short_error, long_error = (rounding_error([curve[one] for one in rungs]) for rungs in self._ladders)

        def along(of: _Curve, *series: float) -> list[float]:
            return [of[step] for step in self._steps[series]]

        rough = {one for one in self._singles if not self._path.is_smooth(along(curve, one), short_error)}
        crossed = [along(curve, value) for value in self._real if value in rough]
        if any(results[0] != results[-1] for results in crossed):
            return True
        rough |= {value for value in self._singles if len(set(along(presence, value))) > 1}
        return not all(
            self._path.is_smooth(along(curve, *series), max(short_error, long_error))
            for series in self._long
            if rough.isdisjoint(series)
        )


def has_lone_threshold(
    own: Probe, others: Sequence[Probe], real: Sequence[float], unit: str, target: str
) -> bool:
    """Whether a job has a threshold for only this series. `others` are the series in other units."""
    trials = _SeriesTrials(real, unit, target)
    curves = trials.curves(own)
    lone = {at for at, curve in enumerate(curves) if trials.jumps(curve, presence=curves[0])}
    for other in others:
        if not lone:
            break
        for at, (curve, other_curve) in enumerate(zip(curves, trials.curves(other), strict=False)):
            if is_comparable(trials.responses(curve), trials.responses(other_curve), unit, target):
                lone.discard(at)
    return bool(lone)


def has_joint_threshold(formula: Formula, real: Sequence[float], unit: str, target: str) -> bool:
    """Whether a result that needs two series jumps, when both move along the path."""
    path = UnitPath(unit, target)
    rungs = [(value, value * _UNEQUAL) for value in ladder(target)]
    paths = [path.of([value, value * ratio]) for value in real for ratio in (1 / _UNEQUAL, _UNEQUAL)]
    trials = list(chain(rungs, *paths))
    for numbers in zip_longest(*(formula(*operands) for operands in trials), fillvalue=0.0):
        curve = dict(zip(trials, numbers, strict=True))
        error = rounding_error([curve[rung] for rung in rungs])
        for steps in paths:
            results = [curve[step] for step in steps]
            if results[0] != results[-1] and not path.is_smooth(results, error):
                return True
    return False
