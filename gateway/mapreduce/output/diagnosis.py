"""Explains results that come from a misspelled kind, device or field, or from a missing column."""

from __future__ import annotations

import shlex
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager
from fnmatch import fnmatchcase
from itertools import chain, islice
from math import ceil
from typing import Any

from msgspec.structs import replace

from gateway import rules
from gateway.mapreduce.aggregates import Distinct, Gaps
from gateway.mapreduce.aggregates.shared_gaps import SharedGaps, has_restarted
from gateway.mapreduce.compute.examination import examine
from gateway.mapreduce.compute.files import records_of_file
from gateway.mapreduce.data.errors import NoOutput
from gateway.mapreduce.data.records import Record
from gateway.mapreduce.inputs.day_zone import about_day_zone, moves_windows
from gateway.mapreduce.inputs.splits import BadFile, FileSplit, InputPlan, Inputs, Selection, plan_inputs
from gateway.mapreduce.loading.job_input import expected_input
from gateway.mapreduce.loading.job_loading import is_added_bound, load, takes_parameter
from gateway.mapreduce.loading.job_text import optional_fields
from gateway.mapreduce.loading.usage import wanted_of
from gateway.mapreduce.model.grouping import Field, Grouping
from gateway.mapreduce.model.job import ZONE_PARAMETER, JobSource, slide_s
from gateway.mapreduce.model.joining import NearestJoin
from gateway.mapreduce.model.query import SEQUENCE
from gateway.mapreduce.output.input_rules import check_input
from gateway.mapreduce.output.results import Result
from gateway.mapreduce.output.task_diagnostics import task_diagnostics
from gateway.mapreduce.output.unknown_names import Series, check_value, listed_names
from gateway.meaning import quantities_of_unit
from gateway.tables.ambiguity import Ambiguous, Choice
from gateway.tables.causes import once_per_cause
from gateway.tables.columns.views import Wanted, columns_read
from gateway.tables.layout import Layout
from gateway.tables.rules import (
    AMBIGUOUS_ZONE,
    DATE_FROM_NAME,
    NON_NUMERIC,
    TIME_COLUMN_GUESSED,
    UTC_ASSUMED,
)
from gateway.tables.survey import sample_blocks, survey
from underlay.diagnostics import Diagnostic
from underlay.errors import InputError, nearest, suggestion
from underlay.wording import abridged_list

SAMPLE_RECORDS = 10_000
"""Records sampled per file to find its kinds, devices and fields."""
SAMPLE_FILES = 6
"""Files sampled among those with the same header. `check_input` covers the rows of all."""
_SHOWN_MAX = 8
_ABOUT_TIMES = (UTC_ASSUMED.code, AMBIGUOUS_ZONE.code, TIME_COLUMN_GUESSED.code, DATE_FROM_NAME.code)
_PLAUSIBLE_YEARS = range(1970, 2100)
_STORED_FIELDS = "`birdhouse job sql 'describe source'` lists the stored fields"
_ATTRIBUTES = ("device", "kind", "sequence", "t_event", "t_gen", "value")


def diagnose(
    source: JobSource,
    inputs: Inputs,
    result: Result,
    keep_flag: str = "--set input.same_instant=keep",
    *,
    stored: Series = (),
    keeps_times: bool = False,
    set_prefix: str = "",
) -> tuple[Diagnostic, ...]:
    """Return the diagnostics of a result. `inputs` is empty if the job read the store, which has `stored`.

    In hints, `set_prefix` comes between `--set` and the name of a parameter.
    Raises InputError if the job uses a column that the input lacks, or if its files mix two series.
    """
    plan = plan_inputs(inputs, expected_input(source))
    tables = plan.tables
    from_sample = list(_about_tables(source, tables))
    # Doubts about the times do not matter to a job that ignores times.
    if not keeps_times and not expected_input(source).wanted.time:
        from_sample = [diagnostic for diagnostic in from_sample if diagnostic.code not in _ABOUT_TIMES]
    from_full_check: list[Diagnostic] = []
    if tables:
        from_full_check += check_input(source, result.findings or examine(source, plan.splits()), keep_flag)
    reported = {diagnostic.problem for diagnostic in from_sample}
    return (
        *once_per_cause(from_sample),
        *_about_times(source),
        *_about_estimates(source),
        *(diagnostic for diagnostic in task_diagnostics(result) if diagnostic.problem not in reported),
        *_about_names(source, tables, result, stored, set_prefix),
        *_about_asked_fields(source, tables),
        *from_full_check,
    )


def unmatched_series(source: JobSource, series: Series, set_prefix: str) -> Iterator[Diagnostic]:
    """Warn before a job runs if it selects none of the series that will be stored."""
    selection = load(source).source
    takes = Selection(selection.kind, selection.device).takes()
    # Any payload makes a record count as stored, so that the stored spelling of a name matches too.
    if not any(takes(Record(device, 0, kind, 0.0, 0.0, b"0")) for kind, device in series):
        yield rules.NO_MATCH(_no_match(selection, (), _kind_parameter(source, set_prefix), series))


def layouts_as_read(source: JobSource, tables: Sequence[FileSplit]) -> Iterator[Layout]:
    """The layouts with only the values that a job reads, and no diagnostics about other columns."""
    wanted = expected_input(source).wanted
    kind = load(source).source.kind
    for layout in filter(None, (table.layout for table in tables)):
        fields = (*layout.named, *layout.fields)
        named = {field.at: field for field in fields if field.name in wanted.columns}
        # The job's values are the numeric columns that it names, or else the columns of its kind.
        if wanted.numbers and "value" not in wanted.attributes:
            values = tuple(field for field in named.values() if field.name in wanted.numbers)
        else:
            values = tuple(field for field in layout.fields if layout.wide and fnmatchcase(field.name, kind))
        if values and not layout.has_payloads:
            layout = _with_diagnostics_of({*named, *(field.at for field in values)}, layout, wanted)
            layout = replace(layout, wide=True, fields=values, named=tuple(named.values()))
        elif wanted.is_complete and not layout.has_payloads:
            roles = {layout.device, layout.kind, *layout.tags, *layout.time}
            layout = _with_diagnostics_of({*named, *roles, *columns_read(layout, wanted)}, layout, wanted)
        yield layout


def _with_diagnostics_of(read: set[int], layout: Layout, wanted: Wanted) -> Layout:
    """Drop the diagnostics about single columns, except for the columns at `read`."""
    unread = {name for at, name in enumerate(layout.names) if at not in read} - {"", *wanted.columns}
    kept = tuple(diagnostic for diagnostic in layout.diagnostics if diagnostic.key not in unread)
    return replace(layout, diagnostics=kept)


@contextmanager
def explaining_no_output(source: JobSource, plan: InputPlan) -> Iterator[None]:
    """Turn `NoOutput` into a `BadFile` that explains the cause, if the input reveals one.

    For example, a single bad row, such as a footer, fails a job that selects none of the good rows.
    """
    try:
        yield
    except NoOutput as error:
        selection = load(source).source
        sample = list(_sample(plan.tables))
        if plan.tables and not sample:
            raise BadFile(str(error)) from error
        if sample and not any(map(selection.takes(), sample)):
            raise BadFile(f"{error}; {_no_match(selection, plan.tables, _kind_parameter(source))}") from error
        for diagnostic in _about_tables(source, plan.tables):
            if diagnostic.code == NON_NUMERIC.code:
                raise BadFile(f"{error}; {diagnostic}") from error
        raise


def _about_tables(source: JobSource, tables: Sequence[FileSplit]) -> Iterator[Diagnostic]:
    """Report the problems of each input table, with the file as the subject."""
    sampled_paths = {table.path for table in _sample_files(tables)}
    shared_by = SAMPLE_FILES if len(tables) > SAMPLE_FILES * len(sampled_paths) else 1
    for table, layout in zip(tables, layouts_as_read(source, tables), strict=True):
        diagnostics = list(layout.diagnostics)
        if table.path in sampled_paths and not layout.has_payloads:
            sample, _ = sample_blocks(table.file, table.layout or layout, shared_by)
            # A value column that is declared as text needs no warning about words.
            value_is_text = layout.value and layout.value.text and not layout.wide
            surveyed = survey(layout, sample)
            for diagnostic in surveyed.diagnostics:
                if value_is_text and diagnostic.code == NON_NUMERIC.code:
                    continue
                diagnostics.append(diagnostic)
        yield from (replace(diagnostic, subjects=(table.name,)) for diagnostic in diagnostics)


def _about_times(source: JobSource) -> Iterator[Diagnostic]:
    """Report the zone that comes from the input, and windows or bounds that may not be the intended ones."""
    job = load(source)
    for name, time_s in (("since", job.source.since_s), ("until", job.source.until_s)):
        if time_s in _PLAUSIBLE_YEARS and not is_added_bound(source, name):
            hint = f"For the year, write {time_s:.0f}-01-01."
            yield rules.TIME_BOUND(f"{name} is read as {time_s:.0f} seconds after 1970", hint)
    zone = str(source.parameters.get(ZONE_PARAMETER, ""))
    if zone and not job.timezone and moves_windows(zone, slide_s(job)):
        yield rules.UTC_WINDOWS(f"sliding windows follow UTC, and not {zone}")
    elif zone and not job.table.timezone:
        yield about_day_zone(zone)


def _about_estimates(source: JobSource) -> Iterator[Diagnostic]:
    """Point out the estimated columns, because they are printed with as many digits as exact ones."""
    grouping = load(source).operator
    if not isinstance(grouping, Grouping):
        return
    by_accuracy: dict[str, list[str]] = {}
    for column in grouping.columns:
        aggregate = column.aggregate
        if isinstance(aggregate, Distinct):
            accuracy = f"with a standard error of {100 * aggregate.standard_error:.1f} %"
            by_accuracy.setdefault(accuracy, []).append(column.name)
    for accuracy, names in by_accuracy.items():
        yield rules.ESTIMATE(f"{', '.join(names)}: estimated, {accuracy}")


def _about_names(
    source: JobSource, tables: Sequence[FileSplit], result: Result, stored: Series, set_prefix: str
) -> Iterator[Diagnostic]:
    job = load(source)
    if not result.records:
        if job.counts_rows and not tables and job.source == Selection():
            columns = wanted_of(source, job).columns
            if columns:
                yield rules.NO_MATCH(
                    f"no selected record has the field {_listed(columns)} ({_STORED_FIELDS})"
                )
                return
        yield rules.NO_MATCH(_no_match(job.source, tables, _kind_parameter(source, set_prefix), stored))
    elif isinstance(job.mapper, NearestJoin):
        join = job.mapper
        if not any(result.parts):
            yield rules.NO_MATCH(_no_match(join.left.selection, tables, f"{set_prefix}left"))
        elif all(row["offset_s"] is None for _, row in result.rows()):
            problem = _no_match(join.right.selection, tables, f"{set_prefix}right")
            yield rules.NO_MATCH(f"with the same key and near enough in time, {problem}")
    elif isinstance(job.operator, Grouping):
        grouping = job.operator
        _check_key(source, grouping, tables, result)
        for problem in _sequence_problems(grouping, tables, result):
            yield rules.UNRELIABLE_GAPS(problem)
        yield from _about_restarts(grouping, result)
        yield from _missing_fields(source, grouping, tables, result, stored, set_prefix)


def _check_key(source: JobSource, grouping: Grouping, tables: Sequence[FileSplit], result: Result) -> None:
    """Raise InputError if a field of the key is empty in every row, and no sampled record has it."""
    for at, part in enumerate(grouping.key_parts):
        if not isinstance(part, Field) or part.name in result.facts.headings or not any(result.parts):
            continue
        if any(key[at] is not None for key, _ in result.rows()):
            continue
        hint = _hint_if_unknown(part.name, tables)
        is_export = bool(tables) and all(table.layout and table.layout.has_payloads for table in tables)
        if hint and is_export and source.parameters.get("by") == part.name:
            fields = dict.fromkeys(field for record in _sample(tables) for field in record.fields)
            if not nearest(part.name, fields.keys() - {"value", "unit"}):
                problem = f"no record has the field {part.name!r}; an export does not keep a table's headings"
                raise Ambiguous(problem, [Choice("group by device", parameters={"by": "device"})])
        if hint:
            raise InputError(f"no record has the field {part.name!r}", file=source.file, key="key", hint=hint)


def _about_asked_fields(source: JobSource, tables: Sequence[FileSplit]) -> Iterator[Diagnostic]:
    """Warn if the job's code reads a missing field. `record.fields.get("ok")` would silently be None."""
    names = sorted({*load(source).columns, *optional_fields(source)} - {"sequence", "t_gen"})
    sample = [record.fields for record in _sample(tables)] if names else []
    for name in names:
        if sample and not any(name in fields for fields in sample):
            hint = _hint_if_unknown(name, tables)
            if hint:
                yield rules.FIELD_MISSING(f"the job reads the field {name!r}, which was not found ({hint})")


def empty_fields(source: JobSource, result: Result) -> dict[str, list[str]]:
    """The aggregated fields whose results are all empty or 0, with the names of those results."""
    grouping = load(source).operator
    if not isinstance(grouping, Grouping):
        return {}
    columns: dict[str, list[str]] = {}
    for column in grouping.columns:
        if isinstance(column.value, Field):
            columns.setdefault(column.value.name, []).append(column.name)
    return {
        field: names
        for field, names in columns.items()
        if not any(_is_something(row[name]) for _, row in result.rows() for name in names)
    }


def _missing_fields(
    source: JobSource,
    grouping: Grouping,
    tables: Sequence[FileSplit],
    result: Result,
    stored: Series,
    set_prefix: str,
) -> Iterator[Diagnostic]:
    """Raise InputError if no reading has an aggregated field, or warn if that is only likely.

    A sum or a count of nothing is 0. The store's fields are not known, so a 0 there may be correct.
    """
    for field, names in empty_fields(source, result).items():
        if tables:
            check_value(field, tables, stored)
            continue
        has_no_values = all(None in map(row.get, names) for _, row in result.rows())
        if has_no_values and not grouping.where and field not in result.facts.headings:
            check_value(field, tables, stored)
        option = f"--set {set_prefix}kind=NAME" if _kind_parameter(source) else "Observations(KIND)"
        yield rules.FIELD_MISSING(
            f"every row is empty or 0 in {', '.join(names)}: "
            f"check that the readings have the field {field!r}",
            f"An imported column of readings is a kind. Use {option} instead of naming the field; "
            "the job `devices` lists the kinds.",
        )


def _is_something(cell: Any) -> bool:
    """Whether a cell, or anything nested in it, is neither empty nor 0."""
    if isinstance(cell, dict):
        cell = list(cell.values())
    if isinstance(cell, list | tuple):
        return any(map(_is_something, cell))
    return bool(cell)


def _hint_if_unknown(name: str, tables: Sequence[FileSplit]) -> str:
    """Suggest other names for a field. Empty if a sampled record has the field."""
    sampled_fields = (field for record in _sample(tables) for field in record.fields)
    known_names = dict.fromkeys(chain(sampled_fields, _ATTRIBUTES))
    if name in known_names:
        return ""
    headings: list[str] = []
    for table in tables:
        if table.layout:
            headings += [heading for heading in table.layout.names if heading != name]
    names = list(filter(None, (*headings, *known_names)))
    fallback = f"records have {_listed(names)}" if tables else _STORED_FIELDS
    return suggestion(name, names, fallback)


def _sequence_problems(grouping: Grouping, tables: Sequence[FileSplit], result: Result) -> Iterator[str]:
    sequence_columns = [column for column in grouping.columns if column.value is SEQUENCE]
    separates_kinds = all(column.takes_kinds for column in sequence_columns)
    checked_tables = _sample_files(tables) if sequence_columns else ()
    for table in checked_tables:
        if table.layout and table.layout.wide and not separates_kinds:
            yield f"{table.name} has a column for each kind, so a row's sequence number counts once per value"
        if not all(record.numbered for record in islice(_sample([table]), 1)):
            yield f"{table.name} has no column 'sequence', so line numbers were used; gaps are not losses"
    names = [column.name for column in grouping.columns if isinstance(column.aggregate, Gaps | SharedGaps)]
    if not names:
        return
    keys: list[str] = []
    for key, row in result.rows():
        if any(row[name] is None for name in names):
            keys.append("/".join(map(str, key)))
    if keys:
        yield f"no gaps are counted for {_listed(keys)}, whose readings have no sequence numbers"


def _about_restarts(grouping: Grouping, result: Result) -> Iterator[Diagnostic]:
    for column in grouping.columns:
        if not column.takes_kinds:
            continue
        counts = ((key, row[column.name]) for key, row in result.rows())
        keys = ["/".join(map(str, key)) for key, own in counts if own and own["seen"] and has_restarted(own)]
        if keys:
            yield rules.COUNTER_RESTART(
                f"the sequence numbers of {_listed(keys)} restart, so each stretch is counted separately"
            )


def _kind_parameter(source: JobSource, set_prefix: str = "") -> str:
    """The parameter with which `--set` chooses the job's kind, or "" if there is none."""
    return f"{set_prefix}kind" if takes_parameter(source, "kind") else ""


def _no_match(selection: Selection, tables: Sequence[FileSplit], parameter: str, stored: Series = ()) -> str:
    if selection == Selection():
        return "the input has no records"
    has_bounds = selection != Selection(selection.kind, selection.device)
    text = f"no record matches kind {selection.kind!r} and device {selection.device!r}"
    if has_bounds:
        text += " between since and until"
    series = stored or _series_in(tables)
    if not series:
        can_choose = parameter and selection.kind != "*" and not tables
        if not can_choose:
            return text
        return f"{text} (choose another kind with --set {parameter}=NAME)"
    kinds = [kind for kind, _ in series]
    # Similar kinds come first, such as `air_temp` for `temperature`.
    # Then come those in a unit of the wanted kind, such as `t` in °C.
    in_unit = _kinds_in_unit_of(selection.kind, tables)
    kinds.sort(key=lambda kind: (selection.kind[:4] not in kind.lower(), kind not in in_unit))
    devices = [device for _, device in series]
    if not any(fnmatchcase(kind, selection.kind) for kind in kinds):
        closest = nearest(selection.kind, kinds)
        if not closest and (len(set(kinds)) == 1 or in_unit == {kinds[0]}):
            closest = kinds[0]
        if closest:
            text += f" (did you mean {_choice(parameter, closest)}?)"
        else:
            text += f" (choose another, as with {_choice(parameter, kinds[0])})"
    text += f"; the input has kinds such as {listed_names(kinds)}"
    return f"{text} and devices such as {listed_names(devices)}"


def _kinds_in_unit_of(quantity: str, tables: Sequence[FileSplit]) -> set[str]:
    layouts = (table.layout for table in _sample_files(tables) if table.layout and table.layout.wide)
    fields = chain.from_iterable(layout.fields for layout in layouts)
    return {field.name for field in fields if quantity in quantities_of_unit(field.unit)}


def _series_in(tables: Sequence[FileSplit]) -> Series:
    return list(dict.fromkeys((record.kind, record.device) for record in _sample(tables)))


def _choice(parameter: str, kind: str) -> str:
    if parameter:
        return f"--set {shlex.quote(f'{parameter}={kind}')}"
    return f"Observations({kind!r})"


def _sample_files(tables: Sequence[FileSplit]) -> Iterator[FileSplit]:
    """Yield up to `SAMPLE_FILES` evenly spaced files for each distinct header."""
    by_header: dict[object, list[FileSplit]] = {}
    for table in tables:
        header = table.layout.names if table.layout else None
        by_header.setdefault(header, []).append(table)
    for group in by_header.values():
        step = ceil(len(group) / SAMPLE_FILES)
        yield from group[::step]


def _sample(tables: Sequence[FileSplit]) -> Iterator[Record]:
    for table in _sample_files(tables):
        records = records_of_file(table, Selection(), has_all_columns=True)
        yield from (record for record in islice(records, SAMPLE_RECORDS) if isinstance(record, Record))


def _listed(names: Collection[str]) -> str:
    return abridged_list(list(map(repr, dict.fromkeys(names))), _SHOWN_MAX)
