"""Applies `thresholds` to an SQL query. A query has all readings at once, so the real ones are moved."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from itertools import zip_longest
from typing import Any

import numpy as np
from numpy.typing import NDArray

from gateway.mapreduce.unit_trials.expectation import trial_quantities
from gateway.mapreduce.unit_trials.proofs import Rows
from gateway.mapreduce.unit_trials.thresholds import (
    EXTREMES,
    PRECISION,
    UnitPath,
    is_comparable,
    ladder,
    rounding_error,
)

AS_NUMBER = "if({0} IS NULL, 0, coalesce(try_cast({0} AS DOUBLE), 1 + hash({0}) % 1000))"
"""Shows a cell as a number. A text counts as an arbitrary one."""
_IS_TEXT = "{0} IS NOT NULL AND try_cast({0} AS DOUBLE) IS NULL"
_LABELS_MAX = 15
"""An assumption: a text with more variants shows the value itself, and is not the name of a class."""

Cells = NDArray[Any]


def mean_of(cells: Cells) -> float:
    finite = np.sort(cells[np.isfinite(cells)])
    return float(finite.mean()) if len(finite) else 0.0


def _largest(cells: Cells) -> float:
    return float(np.abs(cells[np.isfinite(cells)]).max(initial=0))


class QueryThresholds:
    """Examines the converted readings that meet the SQL conditions `of_kind` and `is_own`.

    `run` applies statements, runs the query, and rolls back. An *attribution* is a statement that makes all
    readings look like those of one series.
    """

    def __init__(
        self, run: Callable[..., list[Cells]], of_kind: str, is_own: str, unit: str, target: str
    ) -> None:
        self._run = run
        self._of_kind = of_kind
        self._is_own = is_own
        self._alone = f"DELETE FROM exported WHERE {of_kind} AND NOT {is_own}"
        self._unit = unit
        self._target = target
        self._path = UnitPath(unit, target)
        self._moves = [
            f"round(value * {factor!r}::DOUBLE + {offset!r}, 9)" for factor, offset in self._path.steps
        ]

    def has_lone(self, attribution: str, others: Sequence[str], thinning: str) -> bool:
        """Whether a column jumps, without a threshold to compare among the `others`, in other units."""
        # A join needs the other series, but in a minimum they can hide a jump.
        lone = self._jumping_columns() | self._jumping_columns(self._alone)
        own = self._responses(attribution, thinning) if lone else []
        for other in others:
            if not lone:
                break
            for at, responses in enumerate(zip(own, self._responses(other, thinning), strict=False)):
                if is_comparable(*responses, self._unit, self._target):
                    lone.discard(at)
        return bool(lone)

    def _responses(self, attribution: str, thinning: str) -> list[Rows]:
        """For each column, the results that `is_comparable` needs."""
        extremes = self._curves(EXTREMES, thinning, attribution)
        quantities = self._curves(trial_quantities(self._target, 1.0), thinning, attribution)
        return list(
            zip(extremes, quantities, self._curves(self._moves, self._alone, attribution), strict=False)
        )

    def _jumping_columns(self, *setup: str) -> set[int]:
        """The columns that the conversion changes, and that jump by more than their rounding."""
        ends = self._curves([f"if({self._is_own}, {self._moves[0]}, value)", "value"], *setup)
        steps = self._curves(self._moves, *setup)
        jumping = {
            at
            for at, ((written, converted), curve) in enumerate(zip(ends, steps, strict=False))
            if written != converted and not self._path.is_smooth(curve, 0.0)
        }
        if not jumping:
            return jumping
        # Equal values add up the rounding errors of single readings. Differences need unequal ones.
        factor = f"if({self._is_own}, 1 + hash(rowid) % 8 / 20, 2.37)"
        columns = zip(
            self._curves(ladder(self._target), *setup, of=_largest),
            self._curves(
                [f"{value!r}::DOUBLE * {factor}" for value in ladder(self._target)], *setup, of=_largest
            ),
            self._curves(self._moves, *setup, of=_largest),
            [False, *(cells.any() for cells in self._run(*setup, shown=_IS_TEXT))],
            strict=False,
        )
        for at, (equal, unequal, sizes, is_text) in enumerate(columns):
            if is_text:
                is_explained = len(set(unequal)) > _LABELS_MAX
            else:
                rounding = max(rounding_error(equal), rounding_error(unequal))
                errors = [rounding + PRECISION * size for size in sizes]
                is_explained = self._path.is_smooth(steps[at], errors)
            if is_explained:
                jumping.discard(at)
        return jumping

    def _curves(
        self, values: Iterable[object], *changes: str, of: Callable[[Cells], float] = mean_of
    ) -> list[tuple[float, ...]]:
        """The number of rows, and then a figure for each column, across SQL expressions for the value."""
        rows = []
        for value in values:
            update = f"UPDATE exported SET value = {value} WHERE {self._of_kind}"
            columns = self._run(*changes, update, shown=AS_NUMBER)
            rows.append([max(map(len, columns), default=0), *map(of, columns)])
        return list(zip_longest(*rows, fillvalue=0.0))
