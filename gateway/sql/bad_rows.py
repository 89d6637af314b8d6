"""Applies the limit of bad rows to those that a view leaves out."""

from __future__ import annotations

from bisect import insort
from collections.abc import Sequence

from gateway.mapreduce.compute.files import line_count
from gateway.mapreduce.compute.requests import SAMPLES_MAX, BadRecord
from gateway.mapreduce.data.bad_rows_limit import BadRowsLimit
from gateway.mapreduce.data.errors import only_failures
from gateway.mapreduce.inputs.splits import BadFile, FileSplit
from gateway.mapreduce.output.results import Result
from gateway.tables.parsing.missing_times import NO_TIME

_NO_INDEX = -1
"""The index of a bad row that never became a record."""


class BadRows:
    def __init__(self, tables: Sequence[FileSplit], limit: BadRowsLimit) -> None:
        self._tables = tables
        self._limit = limit
        self._count = 0
        self._without_time_count = 0
        """Those of the rows that have no limit. See `missing_times`."""
        self._examples: list[BadRecord] = []

    def add(self, where: str, why: str) -> None:
        self._count += 1
        if why == NO_TIME:
            self._without_time_count += 1
        # Other bad rows come first, because they can refuse the query.
        example = BadRecord(_NO_INDEX, where, f"{where}: {why}")
        insort(self._examples, example, key=lambda bad: bad.error.endswith(NO_TIME))
        del self._examples[SAMPLES_MAX:]

    def result(self, good: int) -> Result:
        """The counts of a view with `good` rows. Raises BadFile if too many rows are bad, or all."""
        if self._count and not good:
            raise BadFile(only_failures("sql", self._count, self._examples[0].error))
        limited_count = self._count - self._without_time_count
        if limited_count > self._limit.rows:
            lines = line_count(self._tables)
            problem = self._limit.problem("sql", limited_count, lines, self._examples[0].error)
            if problem:
                raise BadFile(problem)
        return Result(
            key_names=(),
            window_s=0.0,
            parts=(),
            records=good + self._count,
            bad_records=self._count,
            bad=tuple(self._examples),
        )
