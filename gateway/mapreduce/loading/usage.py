"""Finds out what a job reads of its input.

A job that names its keys and values declares this, and its file is not examined. A mapper or another function
declares nothing, so for such a job the answer comes from its syntax (`job_code`). A column that is not found
there is supplied when the job asks for it (`row_fields`), and checked against the plan (`lookups`).
"""

from __future__ import annotations

import ast
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import replace
from functools import lru_cache
from string import Formatter

import msgspec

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
from gateway.mapreduce.data.errors import OBJECT_FILE
from gateway.mapreduce.inputs.splits import Selection
from gateway.mapreduce.loading.job_code import LogLine, may_hide_lookups, nodes_of
from gateway.mapreduce.model.getters import (
    DeclaresUsage,
    Usage,
    attributes_of,
    getters_of,
    sides_of,
    unwrapped,
    user_functions,
)
from gateway.mapreduce.model.grouping import Field, Grouping
from gateway.mapreduce.model.job import IMPORTED_PARAMETER, Job, JobSource, is_count
from gateway.mapreduce.model.operators import Functions, Operator
from gateway.tables.columns.views import Wanted

_COUNTING = (Count, Distinct, TopK)
_NUMERIC = (Histogram, Max, Mean, Min, Quantile, Sum, Variance)


def wanted_of(source: JobSource, job: Job) -> Wanted:
    """The kinds and columns that a job names."""
    parameters = [value for name, value in source.parameters.items() if name != IMPORTED_PARAMETER]
    if source.file == OBJECT_FILE:  # its parameters hold its pickle
        parameters = []
    wanted = find_wanted(job.operator or job.does, job.source, source.text, parameters)
    uses_kinds = bool(wanted.kinds) or "kind" in wanted.attributes
    counts_by_kind = is_count(job) and uses_kinds
    rows = wanted.rows or (job.counts_rows and not counts_by_kind)
    attributes = wanted.attributes
    if job.records:
        rows = job.records == "rows"
    if job.records == "readings":
        attributes = tuple(sorted({*attributes, "kind", "value"}))
    has_open_records = wanted.has_open_records and not job.records and not job.counts_rows
    gaps = bool(job.filling and job.filling.time_weighted)
    return msgspec.structs.replace(
        wanted,
        rows=rows,
        has_open_records=has_open_records,
        attributes=attributes,
        gaps=gaps,
        keeps_units=job.units == "keep",
    )


def find_usage(operator: Operator, text: str) -> Usage:
    """The usage of the job that runs `operator` and was loaded from `text`."""
    if isinstance(operator, DeclaresUsage):
        return operator.usage
    functions = user_functions(operator)
    packages = frozenset(str(getattr(function, "__module__", "")).partition(".")[0] for function in functions)
    if not isinstance(operator, Grouping):
        usage = _usage_of_code(text, packages)
        return usage if functions else replace(usage, may_read_fields=False)
    getters = getters_of(operator)
    declared = attributes_of(getters)
    if any(isinstance(getter, Field) for getter in getters):
        declared.add("fields")
    if not functions:
        return Usage(declared=frozenset(declared))
    return replace(_usage_of_code(text, packages), declared=frozenset(declared))


def find_wanted(operator: Operator, selection: Selection, text: str, parameters: Iterable[object]) -> Wanted:
    """The kinds and columns that a job needs of a table."""
    if isinstance(operator, DeclaresUsage):
        return Wanted()
    usage = find_usage(operator, text)
    getters = getters_of(operator)
    text_parameters = [value for value in parameters if isinstance(value, str) and value]
    strings = {*usage.strings, *text_parameters}
    # If the code computes the names of fields, any of its strings may be one.
    words = strings if usage.computes_field_names else set()

    attributes = usage.attributes | attributes_of(getters)
    fields = {*usage.required_fields, *usage.optional_fields}
    columns = {*_names_of_fields(getters), *fields, *(attributes & {"text", "file", "offset"})}
    if "value" in columns | words:
        attributes |= {"value"}
    if selection.device != "*":
        attributes |= {"device"}

    kinds = [selection.kind, *(side.selection.kind for side in sides_of(operator))]
    selects_kinds = any(kind != "*" for kind in kinds)
    if "kind" in usage.attributes:  # its code may compare kinds with its parameters
        kinds += text_parameters
    devices = [selection.device]
    if "device" in usage.attributes:
        devices += sorted(usage.strings)

    inspected = fields | words
    aggregated = []
    if isinstance(operator, Grouping):
        aggregated = list(operator.columns)
        inspected.update(_names_of_fields(operator.key_parts))
    numeric = [
        column
        for column in aggregated
        if isinstance(column.aggregate, (*_NUMERIC, MeanDirection, TimeWeighted))
    ]
    only_counts = all(isinstance(column.aggregate, _COUNTING) for column in aggregated)
    uses_readings = bool(attributes & {"kind", "value"}) or any(kind != "*" for kind in kinds)
    is_complete = True
    if user_functions(operator):
        may_read_others = usage.computes_field_names or usage.lists_fields or "kind" in usage.attributes
        is_complete = bool(columns or "value" in attributes) and not may_read_others
    aggregated_fields = _names_of_fields(
        getter for column in aggregated for getter in unwrapped(column.value)
    )
    # Without functions, a column that is only a key labels each reading, and is never added up twice.
    adds_columns_and_values = bool(aggregated_fields) and "value" in attributes
    reads_readings = (
        usage.reads_readings
        or bool(attributes_of(getters) & {"kind", "value"})
        or "value" in {*columns, *words}
    )
    return Wanted(
        is_complete=is_complete,
        has_open_records=not selects_kinds and (bool(user_functions(operator)) or adds_columns_and_values),
        may_only_read_columns="fields" in usage.attributes and not reads_readings,
        unread=tuple(role for role in ("sequence", "t_gen") if role not in attributes | usage.strings),
        # As with a column that it names, the job must not see a cell once for each reading of the row.
        rows=usage.selects_computed_fields and not uses_readings,
        devices=tuple(device for device in devices if device != "*"),
        time=_uses_time(operator, selection, attributes | usage.strings),
        needs_dates=_uses_dates(operator, selection),
        kinds=tuple(kind for kind in kinds if kind != "*"),
        columns=tuple(sorted(columns - {"value"})),
        numbers=_names_of_fields(column.value for column in numeric),
        strings=tuple(sorted(strings)),
        words=tuple(sorted(words - {"value", ""})),
        attributes=tuple(name for name in Wanted().attributes if name in attributes),
        counts=bool(columns and aggregated) and only_counts,
        aggregated=aggregated_fields,
        separable=_separable(operator, inspected),
        inspected=tuple(sorted(inspected)),
    )


def fields_read_by(getter: object) -> tuple[str, ...]:
    """The fields that a built-in getter names."""
    return _names_of_fields(unwrapped(getter))


def _names_of_fields(getters: Iterable[object]) -> tuple[str, ...]:
    return tuple(getter.name for getter in getters if isinstance(getter, Field))


def _separable(operator: Operator, inspected: set[str]) -> tuple[str, ...]:
    """The fields that are only aggregated. Empty if any column aggregates something else."""
    if not isinstance(operator, Grouping):
        return ()
    names = []
    for column in operator.columns:
        fields = [getter for getter in unwrapped(column.value) if isinstance(getter, Field)]
        if not fields:
            return ()
        names += [field.name for field in fields]
    return tuple(name for name in names if name not in inspected)


def _uses_dates(operator: Operator, selection: Selection) -> bool:
    has_time_bounds = selection != Selection(selection.kind, selection.device)
    has_windows = isinstance(operator, Grouping) and operator.windows is not None
    return has_time_bounds or has_windows or bool(sides_of(operator))


def _uses_time(operator: Operator, selection: Selection, read: frozenset[str]) -> bool:
    if _uses_dates(operator, selection) or read & {"t_event", "t_gen"}:
        return True
    if isinstance(operator, Grouping):
        is_timeless = all(
            isinstance(column.aggregate, (*_COUNTING, *_NUMERIC)) for column in operator.columns
        )
        return not is_timeless
    return not isinstance(operator, Functions)


@lru_cache(maxsize=32)
def _usage_of_code(text: str, packages: frozenset[str]) -> Usage:
    nodes = nodes_of(text, packages)
    variables = _local_names(nodes) - {"self", "cls"}
    methods = {node.func for node in nodes if isinstance(node, ast.Call)}
    attributes: set[str] = set()
    strings: set[str] = set()
    required: set[str] = set()
    optional: set[str] = set()
    logged: set[str] = set()
    field_uses = [node for node in nodes if isinstance(node, ast.Attribute) and node.attr == "fields"]
    records = {ast.dump(node.value) for node in field_uses}
    reads_readings = lists_fields = False
    understood_field_uses = 0
    for node in nodes:
        match node:
            case ast.Attribute(value=ast.Name(id=owner)) if owner not in variables:
                pass  # a module or a setting, as in `numpy.number` and `self.offset`
            case ast.Attribute(value=ast.Constant(value=str(template)), attr="format"):
                attributes.update(_formatted_attributes(template))
            case ast.Attribute(attr=name, ctx=ast.Load()) if node not in methods:
                attributes.add(name)
                if name in ("kind", "value") and ast.dump(node.value) in records:
                    reads_readings = True
            case ast.Subscript(value=ast.Attribute(attr="fields"), slice=ast.Constant(value=str(name))):
                required.add(name)
                understood_field_uses += 1
            case ast.Call(
                func=ast.Attribute(value=ast.Attribute(attr="fields"), attr="get"),
                args=[ast.Constant(value=str(name)), *_],
            ):
                optional.add(name)
                understood_field_uses += 1
            case ast.Attribute(value=ast.Attribute(attr="fields"), attr="items" | "keys" | "values"):
                lists_fields = True
                understood_field_uses += 1
            case ast.Constant(value=str(string)):
                strings.add(string)
            case LogLine():
                logged.update(node.attributes)
    return Usage(
        attributes=frozenset(attributes),
        required_fields=tuple(sorted(required)),
        optional_fields=tuple(sorted(optional)),
        strings=frozenset(strings),
        # Any use of `.fields` that matched no pattern above may look up any name.
        computes_field_names=len(field_uses) > understood_field_uses,
        selects_computed_fields=_selects_computed_fields(nodes),
        may_read_fields=may_hide_lookups(text),
        lists_fields=lists_fields,
        reads_readings=reads_readings,
        logged=frozenset(logged),
    )


def _selects_computed_fields(nodes: list[ast.AST]) -> bool:
    aliases = set()
    for node in nodes:
        match node:
            case ast.Assign(targets=[ast.Name(id=name)], value=ast.Attribute(attr="fields")):
                aliases.add(name)

    def is_fields(node: ast.AST) -> bool:
        if isinstance(node, ast.Name):
            return node.id in aliases
        return isinstance(node, ast.Attribute) and node.attr == "fields"

    selects = False
    for node in nodes:
        match node:
            case (
                ast.For(iter=items)
                | ast.comprehension(iter=items)
                | ast.Call(func=ast.Name(id="iter" | "list" | "sorted"), args=[items])
            ):
                if any(map(is_fields, ast.walk(items))):
                    return False
            case (
                ast.Subscript(value=owner, slice=key)
                | ast.Call(func=ast.Attribute(value=owner, attr="get"), args=[key, *_])
            ):
                if is_fields(owner) and not isinstance(key, ast.Constant):
                    selects = True
    return selects


def _local_names(nodes: list[ast.AST]) -> set[str]:
    """The parameters and variables of functions. No other name can hold a record."""
    names = set()
    for function in (node for node in nodes if isinstance(node, ast.FunctionDef | ast.Lambda)):
        for node in ast.walk(function):
            match node:
                case ast.arg(arg=name) | ast.Name(id=name, ctx=ast.Store()) | ast.MatchAs(name=str(name)):
                    names.add(name)
    return names


def _formatted_attributes(template: str) -> Iterator[str]:
    """The attributes that `str.format` reads.

    >>> list(_formatted_attributes("see .text: {0.device} {r.fields[depth]}"))
    ['device', 'fields']
    """
    with suppress(ValueError):  # the job reports an invalid template when it runs
        for _, field, _, _ in Formatter().parse(template):
            if field:
                dotted_name, _, _ = field.partition("[")
                _argument, *attributes = dotted_name.split(".")
                yield from attributes
