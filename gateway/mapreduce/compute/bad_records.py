"""Decides whether the records that all map tasks left out fail a job, on any executor."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Literal, NamedTuple

from gateway.mapreduce.compute.requests import BadRecord
from gateway.mapreduce.data.bad_rows_limit import BadRowsLimit
from gateway.mapreduce.data.errors import JobFailed, NoOutput, only_failures, too_many_failures
from gateway.mapreduce.facts import Facts
from gateway.mapreduce.inputs.splits import BadFile
from gateway.mapreduce.model.job import JobSource

ERROR_BY_CAUSE = {"": JobFailed, "bad-file": BadFile, "no-output": NoOutput}


class MapTally(NamedTuple):
    """What one map task has read and left out."""

    records: int
    bad_count: int
    examples: Sequence[BadRecord]
    """Those that failed in the job's code come first."""
    facts: Facts
    has_output: bool

    @property
    def failed(self) -> int:
        """The records that count towards `Job.bad_records_max`."""
        return self.bad_count - self.facts.bad_rows


class Refusal(NamedTuple):
    """Why the job fails. The cause is empty if the job's code is at fault."""

    problem: str
    cause: Literal["", "bad-file", "no-output"]


def refusal_of(
    source: JobSource, failed_max: int, maps: Sequence[MapTally], *, is_complete: bool = True
) -> Refusal | None:
    """Judge the finished map tasks. A share can only be judged once they are complete."""
    with_bad = [tally for tally in maps if tally.bad_count and tally.examples]
    if not with_bad:
        return None
    failed = sum(tally.failed for tally in maps)
    if failed > failed_max:
        example = next(tally for tally in with_bad if tally.failed).examples[0]
        problem = too_many_failures(source.name, failed_max, example.error)
        return Refusal(problem, "bad-file" if example.index < 0 else "")
    if not is_complete:
        return None
    examples = [example for tally in with_bad for example in tally.examples]
    if not any(tally.has_output for tally in maps):
        bad_count = sum(tally.bad_count for tally in maps)
        return Refusal(only_failures(source.name, bad_count, examples[0].error), "no-output")
    example = next((example for example in examples if example.index < 0), examples[0])
    bad_rows = sum(tally.facts.bad_rows for tally in maps)
    lines = sum(tally.facts.lines or tally.records for tally in maps)
    problem = BadRowsLimit.of(source.parameters).problem(source.name, bad_rows, lines, example.error)
    return Refusal(problem, "bad-file") if problem else None
