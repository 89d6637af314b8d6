"""Stops a query whose result depends on which of two files is right about an instant, as a job stops.

A query may list such rows, or tell them apart by a column. It stops only if it aggregates their values.
"""

from __future__ import annotations

import glob
from collections.abc import Iterator, Sequence
from typing import Any

from msgspec.structs import replace

from gateway.mapreduce.compute.conflicts import Place, conflicting_pairs
from gateway.mapreduce.compute.examination import examine
from gateway.mapreduce.compute.findings import Findings
from gateway.mapreduce.inputs.splits import AmbiguousFile, InputPlan
from gateway.mapreduce.loading.job_loading import load
from gateway.mapreduce.model.job import JobSource
from gateway.mapreduce.output.copies import COUNT_ALL, COUNT_ONCE
from gateway.mapreduce.output.input_rules import describe_conflict, differing_columns
from gateway.sql.source import FILE_COLUMN
from gateway.sql.usage import QueryUsage
from gateway.tables.layout import Layout

_SUMMARIES = {"summarize", "pivot", "pivot_wider"}
_EXTREMES = {"min", "max", "arg_min", "arg_max", "argmin", "argmax", "min_by", "max_by"}


def aggregates(database: Any, usage: QueryUsage) -> bool:
    """Whether a query combines rows."""
    return bool(usage.names & _SUMMARIES or _called_aggregates(database, usage))


def ignores_copies(database: Any, usage: QueryUsage) -> bool:
    """Whether a query's result stays the same if a row comes twice."""
    called = _called_aggregates(database, usage)
    if called or usage.names & _SUMMARIES:
        return not usage.names & (_SUMMARIES | {"over"}) and called <= _EXTREMES
    return "distinct" in usage.names or usage.first in ("describe", "desc", "show")


def _called_aggregates(database: Any, usage: QueryUsage) -> set[str]:
    names = database.sql(
        "SELECT DISTINCT function_name FROM duckdb_functions() WHERE function_type = 'aggregate'"
    )
    return {name for (name,) in names.fetchall() if usage.calls(name)}


def check_conflicts(usage: QueryUsage, export: JobSource, plan: InputPlan, findings: Findings) -> None:
    """Raise AmbiguousFile if two files disagree about a reading that an aggregating query reads.

    `findings` are those of `export`, the job that selects all readings of `plan`.
    """
    if FILE_COLUMN in usage.names:
        return
    layouts = [file.layout for file in plan.files if file.layout]
    kinds = [kind for kind in findings.kinds if _reads_kind(usage, kind, layouts)]
    for source, found in _findings_of(kinds, export, plan, findings):
        for one, other in _unlike_pairs(conflicting_pairs(load(source), found)):
            if _mixes(usage, one, other):
                problem = describe_conflict(load(source), found, one, other)
                remedy = f"The files disagree. Correct one, or tell them apart by `{FILE_COLUMN}` in `source`"
                raise AmbiguousFile(f"{problem}\n{remedy}", [COUNT_ONCE, COUNT_ALL])


def _unlike_pairs(pairs: Iterator[tuple[Place, Place]]) -> Iterator[tuple[Place, Place]]:
    """Of the pairs from two files that differ in the same columns, yield the first. `_mixes` reads a file."""
    seen = set()
    for one, other in pairs:
        columns = tuple(name for name, cell in other.cells.items() if one.cells.get(name) != cell)
        case = other.split.path, other.record.device, other.record.kind, columns
        if one.split.path != other.split.path and case not in seen:
            seen.add(case)
            yield one, other


def _findings_of(
    kinds: Sequence[str], export: JobSource, plan: InputPlan, findings: Findings
) -> Iterator[tuple[JobSource, Findings]]:
    """Yield findings about only these kinds. Those of a large input have a single example, of any kind."""
    if len(kinds) == len(findings.kinds):
        yield export, findings
        return
    for kind in kinds:
        source = replace(export, parameters={**export.parameters, "kind": glob.escape(kind)})
        yield source, examine(source, plan.splits())


def _reads_kind(usage: QueryUsage, kind: str, layouts: Sequence[Layout]) -> bool:
    if usage.excludes("kind", [kind]):
        return False
    headings = {"value", "text", "fields"}
    for layout in layouts:
        for field in layout.fields:
            if field.name == kind if layout.wide else field == layout.value:
                headings.add(layout.names[field.at].lower())
    return bool(usage.names & (headings | _SUMMARIES)) or usage.calls("columns")


def _mixes(usage: QueryUsage, one: Place, other: Place) -> bool:
    if usage.excludes("device", [one.record.device]):
        return False
    layout = other.split.layout
    assert layout is not None
    # Another measurement of a corrected row differs too, but does not tell the rows apart.
    measured = {layout.names[field.at] for field in layout.fields if layout.wide and field.numeric}
    return not any(
        name.lower() in usage.names for name in differing_columns(one, other) if name not in measured
    )
