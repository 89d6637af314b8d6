"""Collects what a job says that it reads, as a `Wanted`. That class explains the fields.

Named keys and values declare themselves. A function may read anything, so a job with functions declares the
rest in `records`, `kinds` and `columns`. Its text only decides which errors it gets (`job_text`).
"""

from __future__ import annotations

from collections.abc import Iterable

from msgspec.structs import replace

from gateway.mapreduce.aggregates import (
    Count,
    Distinct,
    Histogram,
    Max,
    Mean,
    Min,
    Quantile,
    Sum,
    TopK,
    Variance,
)
from gateway.mapreduce.aggregates.direction import MeanDirection
from gateway.mapreduce.aggregates.time_weighted import TimeWeighted
from gateway.mapreduce.inputs.splits import Selection
from gateway.mapreduce.jobs import is_ready_made
from gateway.mapreduce.loading.job_text import has_attribute, optional_fields, used_strings
from gateway.mapreduce.model.getters import (
    Export,
    attributes_of,
    getters_of,
    has_code,
    names_of_fields,
    sides_of,
    unwrapped,
)
from gateway.mapreduce.model.grouping import Column, Grouping
from gateway.mapreduce.model.job import Job, JobSource, is_count
from gateway.tables.columns.views import Wanted

_COUNTING = (Count, Distinct, TopK)
_NUMERIC = (Histogram, Max, Mean, Min, Quantile, Sum, Variance)


def wanted_of(source: JobSource, job: Job) -> Wanted:
    """The kinds and columns that a job needs of a table."""
    if isinstance(job.does, Export):
        wanted = Wanted()
    elif has_code(job.does):
        wanted = _for_code(named_by(job), source, job)
    else:
        wanted = named_by(job)
    if job.records == "readings":
        wanted = replace(wanted, attributes=tuple(sorted({*wanted.attributes, "kind", "value"})))
    counts_by_kind = is_count(job) and (bool(wanted.kinds) or "kind" in wanted.attributes)
    return replace(
        wanted,
        rows=job.records == "rows" if job.records else job.counts_rows and not counts_by_kind,
        has_open_records=wanted.has_open_records and not job.records and not job.counts_rows,
        gaps=bool(job.filling and job.filling.time_weighted),
        keeps_units=job.units == "keep",
    )


def named_by(job: Job) -> Wanted:
    """What follows from a job's selection, its declarations, and its named keys and values."""
    operator, selection = job.does, job.source
    grouping = operator if isinstance(operator, Grouping) else None
    getters = getters_of(operator)
    attributes = attributes_of(getters)
    columns = {*names_of_fields(getters), *job.columns, *(attributes & {"text", "file", "offset"})}
    if "value" in columns:
        attributes.add("value")
    if selection.device != "*":
        attributes.add("device")
    patterns = [selection.kind, *(side.selection.kind for side in sides_of(operator))]
    kinds = tuple(pattern for pattern in patterns if pattern != "*")

    results = grouping.columns if grouping else ()
    aggregated = names_of_fields(getter for column in results for getter in unwrapped(column.value))
    inspected = {*job.columns, *names_of_fields(grouping.key_parts if grouping else ())}
    has_time_bounds = selection != Selection(selection.kind, selection.device)
    needs_dates = has_time_bounds or bool(sides_of(operator) or (grouping and grouping.windows))
    is_timeless = _are_all(results, *_COUNTING, *_NUMERIC) and attributes.isdisjoint(("t_event", "t_gen"))
    numeric = (*_NUMERIC, MeanDirection, TimeWeighted)
    is_separable = all(names_of_fields(unwrapped(column.value)) for column in results)
    return Wanted(
        is_complete=True,
        # A column that is only a key labels each reading, and is never added up twice.
        has_open_records=not kinds and bool(aggregated) and "value" in attributes,
        unread=tuple(role for role in ("sequence", "t_gen") if role not in attributes | {*job.columns}),
        devices=() if selection.device == "*" else (selection.device,),
        time=needs_dates or not is_timeless,
        needs_dates=needs_dates,
        kinds=kinds,
        compared_kinds=tuple(job.kinds),
        strings=tuple(job.kinds),
        columns=tuple(sorted(columns - {"value"})),
        numbers=names_of_fields(column.value for column in results if isinstance(column.aggregate, numeric)),
        attributes=tuple(name for name in Wanted().attributes if name in attributes),
        counts=bool(columns and results) and _are_all(results, *_COUNTING),
        aggregated=aggregated,
        separable=tuple(name for name in aggregated if is_separable and name not in inspected),
        inspected=tuple(sorted(inspected)),
    )


def _for_code(named: Wanted, source: JobSource, job: Job) -> Wanted:
    """Add what a function may read: any attribute of a record, and any column that the job names."""
    groups_readings = "kind" in named.attributes and not named.aggregated
    has_kinds = job.records != "rows" or bool(job.kinds) or "kind" in named.attributes
    strings = [] if is_ready_made(source) else used_strings(source)
    # These usually name a key. As a column that a record lacks, they fail unless they are optional.
    labels = {"device", "kind", "time"}.difference(optional_fields(source))
    declared = {*named.kinds, *named.columns, *labels, "value"}
    reads_columns = bool(named.columns) or has_attribute(source, "fields")
    reads_values = "value" in named.attributes or has_attribute(source, "value")
    return replace(
        named,
        has_code=True,
        may_only_read_columns=reads_columns and not reads_values,
        # These three only spare the job the errors about columns that it never mentions.
        is_complete=bool(named.kinds) and not has_attribute(source, "fields"),
        unread=tuple(role for role in named.unread if not has_attribute(source, role)),
        time=named.time or has_attribute(source, "t_event", "t_gen"),
        has_open_records=not (named.kinds or job.kinds or groups_readings),
        attributes=("device", "kind", "value") if has_kinds else ("device", "value"),
        separable=(),
        inspected=named.columns,
        mentions=tuple(string for string in strings if string not in declared),
    )


def _are_all(results: Iterable[Column], *aggregates: type) -> bool:
    return all(isinstance(column.aggregate, aggregates) for column in results)
