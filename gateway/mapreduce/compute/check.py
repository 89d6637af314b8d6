"""Checks on a sample of records that a job's result does not depend on how its input is split.

A combiner may be applied to any grouping of a key's values, any number of times. An aggregate's merge must be
associative and commutative. Passing is not a proof. Floats are compared with a tolerance, so a combiner that
adds floats passes although its last digits depend on the splits (`Sum` is exact).
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from gateway.mapreduce.aggregates import is_built_in
from gateway.mapreduce.aggregates.laws import violations
from gateway.mapreduce.model import keys
from gateway.mapreduce.model.operators import (
    Functions,
    Grouping,
    UserCodeError,
    alike,
    pack_value,
    unpack_value,
)
from gateway.mapreduce.model.records import AnyRecord
from gateway.mapreduce.model.sorted_runs import grouped

SAMPLE_RECORDS = 200
SEED = 1


def find_violation(job: Any, records: Iterator[AnyRecord], file: str) -> str:
    """Describe the first violation that `records` reveal, or return an empty string.

    Pass at most `SAMPLE_RECORDS`, since each costs several calls. `file` names the job file in errors.
    """
    operator = job.operator or job.does
    if isinstance(operator, Grouping):
        built_in = all(is_built_in(column.aggregate) for column in operator.columns)
        return "" if built_in else _check_aggregates(operator, records)
    if isinstance(operator, Functions) and operator.combiner is not None:
        return _check_combiner(operator, records, file)
    return ""


def _check_aggregates(grouping: Grouping, sample: Iterator[AnyRecord]) -> str:
    values: list[list[Any]] = [[] for _ in grouping.columns]
    for record in sample:
        for column, column_values in zip(grouping.columns, values, strict=True):
            try:
                value = column.operand(record)
                if value is not None:
                    column.aggregate.add(column.aggregate.zero(), value)
                    column_values.append(value)
            except Exception:  # the map task reports bad records
                continue
    for column, column_values in zip(grouping.columns, values, strict=True):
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


def _check_combiner(functions: Functions, sample: Iterator[AnyRecord], file: str) -> str:
    collector = Functions(functions.mapper, functions.reducer).collector()
    for record in sample:
        try:
            collector.take(record)
        except Exception:  # the map task reports bad records
            continue
    for key, values in grouped(collector.drain()):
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
