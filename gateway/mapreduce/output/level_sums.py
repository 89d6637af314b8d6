"""Stops a job that has added up rows which repeat each other (`inputs.levels`)."""

from __future__ import annotations

from gateway.mapreduce.aggregates import Sum
from gateway.mapreduce.facts import Facts
from gateway.mapreduce.inputs.levels import LEVEL_COLUMN, LEVELS, LEVELS_PROBLEM
from gateway.mapreduce.inputs.splits import AmbiguousFile, BadFile
from gateway.mapreduce.loading.job_loading import load
from gateway.mapreduce.model.job import JobSource
from gateway.mapreduce.model.operators import Grouping
from underlay.data.tables.ambiguity import Choice


def check_level_sums(source: JobSource, facts: Facts) -> None:
    """Raise BadFile if a sum has rows of both levels."""
    if facts.added_levels != LEVELS:
        return
    grouping = load(source).operator
    assert isinstance(grouping, Grouping)
    if not any(isinstance(column.aggregate, Sum) for column in grouping.columns):
        return
    problem = f"{LEVELS_PROBLEM}, so a sum of both is too high"
    if source.name != "count":
        example = f"job run count --set sum=count --set by={LEVEL_COLUMN}"
        hint = f"group or filter by {LEVEL_COLUMN}, as in `{example}`"
        raise BadFile(problem, hint=hint)
    by = f"{source.parameters.get('by', 'device')},{LEVEL_COLUMN}".removeprefix(",")
    raise AmbiguousFile(problem, [Choice("a sum for each level", parameters={"by": by})])
