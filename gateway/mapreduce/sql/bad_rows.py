"""Applies the jobs' limit on bad records to the rows that a view leaves out."""

from __future__ import annotations

from gateway.mapreduce.compute.requests import SAMPLES_MAX, BadRecord
from gateway.mapreduce.data.errors import bad_records_problem
from gateway.mapreduce.inputs.splits import BadFile
from gateway.mapreduce.model.job import BAD_RECORDS_MAX
from gateway.mapreduce.output.results import Result

_NO_INDEX = -1
"""The index of a bad row that never became a record."""


class BadRows:
    """Counts bad rows. Raises BadFile if there are too many, or if all rows are bad."""

    def __init__(self) -> None:
        self._found: list[BadRecord] = []

    def add(self, where: str, why: str) -> None:
        self._found.append(BadRecord(_NO_INDEX, where, f"{where}: {why}"))
        self._check(no_output=False)

    def result(self, good: int) -> Result:
        """The counts of a view that has been loaded with `good` rows."""
        self._check(no_output=not good)
        bad = len(self._found)
        return Result(
            key_names=(),
            window_s=0.0,
            parts=(),
            records=good + bad,
            bad_records=bad,
            bad=tuple(self._found[:SAMPLES_MAX]),
        )

    def _check(self, *, no_output: bool) -> None:
        example = self._found[0].error if self._found else ""
        problem = bad_records_problem("sql", len(self._found), BAD_RECORDS_MAX, example, no_output=no_output)
        if problem:
            raise BadFile(problem)
