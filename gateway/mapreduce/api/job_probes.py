"""Checks a doubtful result with a *probe*: a second job that counts records of the same input."""

from __future__ import annotations

import shlex
from collections import defaultdict
from collections.abc import Callable
from math import isfinite

from msgspec.structs import replace

from gateway.mapreduce.aggregates import Count, Sum
from gateway.mapreduce.model.inputs import InputPlan
from gateway.mapreduce.model.job import JobSource, load, takes_parameter, wanted_of, with_table
from gateway.mapreduce.model.levels import LEVEL_COLUMN, LEVELS, MIXED_LEVELS, level_column
from gateway.mapreduce.model.operators import Field, Grouping
from gateway.mapreduce.output.diagnosis import empty_fields
from gateway.mapreduce.output.results import Result
from gateway.mapreduce.output.unknown_names import Series, check_value
from underlay.errors import InputError

Execute = Callable[[JobSource], Result]


def check_stored_fields(source: JobSource, result: Result, stored: Series, execute: Execute) -> None:
    """Raise InputError if a result is empty or 0 because no stored record has a field of the job."""
    job = load(source)
    fields = list(empty_fields(source, result))
    if job.counts_rows and not result.records:
        fields = list(wanted_of(source, job).columns)
    for field in fields:
        if field not in result.facts.headings:
            counts = execute(_probe(["kind"], field))
            if not any(row["n"] for _, row in counts.rows()):
                check_value(field, (), stored)


def check_levels(source: JobSource, plan: InputPlan, result: Result, execute: Execute) -> None:
    """Raise InputError if a count or a sum of one key includes rows of both `LEVELS`."""
    job = load(source)
    headings = [name for layout in plan.layouts if layout for name in layout.names]
    if not isinstance(job.operator, Grouping) or not level_column([*headings, *result.facts.headings]):
        return
    wanted = wanted_of(source, job)
    totals = [column.value for column in job.operator.columns if isinstance(column.aggregate, Count | Sum)]
    if not totals or level_column([*wanted.columns, *wanted.words]):
        return

    keys = [part.name for part in job.operator.key_parts if isinstance(part, Field)]
    if "device" in job.key_names:
        keys.append("device")
    field = totals[0].name if isinstance(totals[0], Field) else ""
    probe = _probe([*keys, LEVEL_COLUMN], field, job.source.kind, job.source.device)
    bounds = {"since": job.source.since_s, "until": job.source.until_s}
    probe = replace(probe, parameters={name: time_s for name, time_s in bounds.items() if isfinite(time_s)})
    if plan.paths:
        probe = with_table(probe, job.table)
    levels = defaultdict(set)
    for (*key, level), row in execute(probe).rows():
        if row["n"]:
            levels[tuple(key)].add(level)
    if any(of_key.issuperset(LEVELS) for of_key in levels.values()):
        hint = f"add {LEVEL_COLUMN!r} to the key, or filter by that field"
        if takes_parameter(source, "by"):
            by = f"by={source.parameters.get('by', 'device')},{LEVEL_COLUMN}"
            hint = f"separate them with --set {shlex.quote(by)}"
        raise InputError(MIXED_LEVELS, hint=hint)


def _probe(keys: list[str], field: str, kind: str = "*", device: str = "*") -> JobSource:
    """A job that counts the records of each key, or only those that have a field."""
    count = f"({field!r}, Count())" if field else "Count()"
    text = (
        "from gateway.mapreduce import Count, Observations\n"
        f"job = Observations({kind!r}, {device!r}).key(*{keys!r}).aggregate(n={count})\n"
    )
    return JobSource("probe", "probe.py", text, {})
