"""Suggests SQL on `source` for a job that the store cannot answer. See `model.imported_columns`."""

from __future__ import annotations

import shlex
from math import isfinite

from gateway.mapreduce.aggregates import Count, Max, Mean, Min, Sum
from gateway.mapreduce.model.imported_columns import NeedsRows
from gateway.mapreduce.model.job import Job
from gateway.mapreduce.model.operators import Field, Grouping
from gateway.mapreduce.model.query import ATTRIBUTES, ONE, VALUE, reading

_FUNCTIONS: dict[type, str] = {
    Count: "count({})",
    Mean: "avg({})",
    Min: "min({})",
    Max: "max({})",
    Sum: "coalesce(sum({}), 0)",
}
_DAY_S = 86_400


def sql_hint(job: Job, error: NeedsRows) -> str:
    """A command that does a plain aggregation's work. For any other job, one that selects the rows."""
    query = _translated(job, error)
    if query:
        return f"use SQL, whose `source` has the rows: birdhouse job sql {shlex.quote(query)}"
    query = (
        f"select * from source where {_any_present([_quoted(error.headings[name]) for name in error.names])}"
    )
    return f"use SQL, whose `source` has the rows; start from: birdhouse job sql {shlex.quote(query)}"


def _translated(job: Job, error: NeedsRows) -> str | None:
    grouping, selection = job.operator, job.source
    if not isinstance(grouping, Grouping) or grouping.where or job.filling or selection.device != "*":
        return None
    terms: dict[object, str] = {Field(name): _quoted(heading) for name, heading in error.headings.items()}
    terms |= {ATTRIBUTES["device"]: "device", ONE: "*"}
    conditions = []
    if selection.kind in error.headings:
        terms[VALUE] = terms[reading] = terms[Field(selection.kind)]
        conditions.append(_any_present([terms[VALUE]]))
    elif selection.kind != "*":
        return None

    selected, operands = [], []
    for column in grouping.columns:
        if column.value not in terms or type(column.aggregate) not in _FUNCTIONS:
            return None
        operands.append(terms[column.value])
        call = _FUNCTIONS[type(column.aggregate)].format(terms[column.value])
        selected.append(f"{call} as {_quoted(column.name)}")
    has_one_kind = selection.kind != "*" or (len(set(operands)) == 1 and "*" not in operands)
    parts = [part for part in grouping.key_parts if not (has_one_kind and part is ATTRIBUTES["kind"])]
    if any(part not in terms for part in parts):
        return None
    keys = [terms[part] for part in parts]

    if windows := grouping.windows:
        if windows.zone or windows.offset_s or windows.slide_s != windows.size_s or _DAY_S % windows.size_s:
            return None
        keys.append(f'time_bucket(to_seconds({windows.size_s:g}), t_event) as "window"')
    if not conditions:  # `source` also has the rows of other tables
        named = [terms[Field(name)] for name in error.names]
        conditions.append(_any_present(named if "*" in operands else operands))
    for sign, bound_s in ((">=", selection.since_s), ("<", selection.until_s)):
        if isfinite(bound_s):
            conditions.append(f"epoch(t_event) {sign} {bound_s}")
    return f"select {', '.join(keys + selected)} from source where {' and '.join(conditions)} group by all"


def _quoted(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'


def _any_present(columns: list[str]) -> str:
    tests = [f"{column} is not null" for column in dict.fromkeys(columns)]
    return tests[0] if len(tests) == 1 else f"({' or '.join(tests)})"
