"""Checks on a sample of records that a job's result does not depend on how its input is split.

A combiner may be applied to any grouping of a key's values, any number of times. An aggregate's merge must be
associative and commutative. Passing is not a proof. Floats are compared with a tolerance, so a combiner that
adds floats passes although its last digits depend on the splits (`Sum` is exact).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from copy import copy, deepcopy
from functools import partial
from typing import Any

from gateway.mapreduce.aggregates import is_built_in
from gateway.mapreduce.aggregates.laws import violations
from gateway.mapreduce.data import keys
from gateway.mapreduce.data.records import AnyRecord
from gateway.mapreduce.data.sorted_runs import Pair, grouped
from gateway.mapreduce.model.grouping import Grouping
from gateway.mapreduce.model.operators import (
    Functions,
    Mapper,
    Operator,
    UserCodeError,
    alike,
    pack_value,
    unpack_value,
)

SAMPLE_RECORDS = 200
SEED = 1


class Sample:
    """Keeps what a job computes for its first records, so that the check does not map them again.

    The task must collect its records with `operator`.
    """

    def __init__(self, operator: Operator) -> None:
        self.operator = operator
        self._records = 0
        self._pairs: list[Pair] = []
        self._operands: list[list[Any]] = []
        """The values of each stateful column."""
        if isinstance(operator, Functions) and operator.combiner is not None:
            self.operator = Functions(
                partial(self._map, operator.mapper), operator.reducer, operator.combiner
            )
        elif isinstance(operator, Grouping):
            self.operator = grouping = copy(operator)
            grouping.operands = list(operator.operands)
            for at, column in enumerate(operator.stateful):
                self._operands.append([])
                if not is_built_in(column.aggregate):
                    grouping.operands[at] = partial(_sampled, operator.operands[at], self._operands[at])

    def violation(self, file: str) -> str:
        """Describe the first violation, or return an empty string. `file` names the job file in errors."""
        if isinstance(self.operator, Grouping):
            return _check_aggregates(self.operator, self._operands)
        if isinstance(self.operator, Functions):
            return _check_combiner(self.operator, self._pairs, file)
        return ""

    def _map(self, mapper: Mapper, record: AnyRecord) -> Any:
        pairs = mapper(record)
        self._records += 1
        if pairs is None or self._records > SAMPLE_RECORDS:
            return pairs
        return self._kept(pairs)

    def _kept(self, pairs: Iterable[tuple[Any, Any]]) -> Iterator[tuple[Any, Any]]:
        packed = []
        for key, value in pairs:
            yield key, value
            packed.append((keys.pack(key), pack_value(value)))
        self._pairs += packed  # not reached for a bad record


def _sampled(operand: Callable[[Any], Any], values: list[Any], record: AnyRecord) -> Any:
    value = operand(record)
    if value is not None and len(values) < SAMPLE_RECORDS:
        with suppress(TypeError):  # a value that cannot be copied is not checked
            values.append(deepcopy(value))  # the aggregate may change it
    return value


def _check_aggregates(grouping: Grouping, operands: list[list[Any]]) -> str:
    for column, values in zip(grouping.stateful, operands, strict=True):
        column_values = []
        for value in values:
            with suppress(Exception):  # the map task reports bad records
                column.aggregate.add(column.aggregate.zero(), value)
                column_values.append(value)
        problems = violations(column.aggregate, column_values, SEED) if column_values else []
        if problems:
            return f"the column {column.name} cannot be combined: {problems[0]}"
    return ""


def _key_hint(key: bytes, combined: list[bytes]) -> str:
    """A hint for a combiner that yields (key, value), as it would in Hadoop, or an empty string."""
    for value in map(unpack_value, combined):
        match value:
            case [first, _] if pack_value(first) == pack_value(keys.unpack(key)):
                return "; the combiner yields (key, value), but must yield only the value"
    return ""


def _check_combiner(functions: Functions, pairs: list[Pair], file: str) -> str:
    for key, values in grouped(sorted(pairs)):
        all_values = list(values)
        if len(all_values) < 2:
            continue
        half = len(all_values) // 2
        left: list[bytes] = []
        try:
            # Reduce the values directly, after combining each half, and after combining a second time.
            direct_result = list(functions.finish(key, iter(all_values), 0.0))
            left = list(functions.combine(key, iter(all_values[:half])))
            right = list(functions.combine(key, iter(all_values[half:])))
            result_after_one = list(functions.finish(key, iter(sorted(left + right)), 0.0))
            combined_twice = sorted(functions.combine(key, iter(sorted(left + right))))
            result_after_two = list(functions.finish(key, iter(combined_twice), 0.0))
        except UserCodeError as error:
            return error.describe(file) + _key_hint(key, left)
        if not (alike(direct_result, result_after_one) and alike(direct_result, result_after_two)):
            return (
                "the combiner changes the answer: reducing a key's values directly differs from "
                f"combining parts of them first (the key {keys.unpack(key)!r}, {len(all_values)} values)"
            )
    return ""
