"""Turns the findings about a job's whole input into warnings and errors.

`compute.findings` collects the findings. A *conflict* is two different values of one device and kind at the
same time. An *era* is a range of years, in which the readings are counted.
"""

from __future__ import annotations

import os
import shlex
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path

from gateway import rules
from gateway.mapreduce.compute.conflicts import Place, conflicting_pairs
from gateway.mapreduce.compute.findings import Findings
from gateway.mapreduce.compute.stored_series import about_kinds, aggregates_across_kinds
from gateway.mapreduce.inputs.splits import AmbiguousFile, matcher
from gateway.mapreduce.loading.job_loading import load
from gateway.mapreduce.loading.job_text import has_attribute
from gateway.mapreduce.loading.usage import wanted_of
from gateway.mapreduce.model.getters import Export, getters_of, has_code
from gateway.mapreduce.model.grouping import Grouping
from gateway.mapreduce.model.job import SAME_INSTANT_PARAMETER, Job, JobSource
from gateway.mapreduce.model.joining import NearestJoin
from gateway.mapreduce.model.query import event, is_event
from gateway.mapreduce.output.codes import check_codes
from gateway.mapreduce.output.copies import about_copies
from gateway.mapreduce.output.results import iso_time
from gateway.meaning import is_one_of
from gateway.tables.ambiguity import Choice
from gateway.tables.checking.file_devices import about_file_devices
from gateway.tables.checking.series_rules import AS_EVENTS, as_device, measured_columns, names_nothing
from gateway.tables.columns.devices import may_name_devices
from gateway.tables.columns.stated_columns import has_columns
from gateway.tables.columns.time_columns import has_timestamps
from gateway.tables.detecting.headers import first_rows, has_rows
from gateway.tables.layout import Layout
from gateway.tables.parsing.repeated_hours import is_repeated_somewhere, may_be_local_time
from gateway.tables.parsing.rows import time_cell
from gateway.tables.rules import CONFLICTS, NON_NUMERIC
from underlay.diagnostics import Diagnostic
from underlay.wording import abridged_list, counted

_ROW_CHARACTERS_MAX = 200
_CHOICES_MAX = 4
_INSTANTS_MIN = 3

# Indexes into a tally's `eras`, which are divided at the years 1800, 1970, 1971, 1980 and 2100.
_BEFORE_1800 = 0
_IN_1970 = 2
_FROM_1971_TO_1979 = 3
_FROM_1980_TO_2099 = 4
_AFTER_2099 = 5


def check_input(source: JobSource, findings: Findings, keep_flag: str) -> Iterator[Diagnostic]:
    """Yield the warnings about a job's input.

    Raises BadFile if a series has two values at one instant, and a column or a file separates them.
    """
    job = load(source)
    tally = findings.tally
    selected = sum(tally.eras) + tally.missing_times  # a selected row with a time is in exactly one era
    if findings.conflicting:
        yield _about_conflicts(source, findings, keep_flag)
    yield from about_copies(source, findings)
    yield from _file_devices(source, findings)
    if 0 < tally.empty < selected and not job.counts_rows:
        yield rules.ROWS_UNUSED(f"no value in {tally.empty:,} of {selected:,} rows")
    if tally.unselected and selected:
        yield rules.ROWS_UNUSED(
            f"skipped {counted(tally.unselected, 'row')} of other kinds, devices or times"
        )
    if len(findings.kinds) > 1 and _ignores_kinds(source, job):
        yield rules.MIXED_KINDS(about_kinds(findings.kinds))
    if tally.texts and source.name == "sql":
        hint = "They are in the column `text`, and `value` is NULL."
        yield NON_NUMERIC(f"{tally.texts:,} of {selected:,} values are text", hint)
    yield from check_codes(source, findings)
    yield from _unused_files(job, findings)
    yield from _odd_times(findings)
    if tally.zeros and any(getter in (event, is_event) for getter in getters_of(job.does)):
        yield rules.ROWS_UNUSED(f"the value 0 is no event ({counted(tally.zeros, 'reading')})")


def _file_devices(source: JobSource, findings: Findings) -> Iterator[Diagnostic]:
    """Point out files that became devices, if their columns suggest other devices."""
    job = load(source)
    if "device" not in wanted_of(source, job).attributes:
        return
    layouts = {file.file: file.layout for file in findings.files if file.layout}
    yield from about_file_devices(layouts, job.table)


def _about_conflicts(source: JobSource, findings: Findings, keep_flag: str) -> Diagnostic:
    """Warn of two values at one instant. Raises AmbiguousFile if the user must separate them."""
    job = load(source)
    pair = None
    if SAME_INSTANT_PARAMETER not in source.parameters:
        pair = next(conflicting_pairs(job, findings), None)
    if not pair:
        return CONFLICTS(f"{_conflict_count(findings)}; all of them count")
    one, other = pair
    record = one.record
    problem = describe_conflict(job, findings, one, other)
    devices = _device_choices(one, other, findings)
    hint = _candidates(one, other, devices, pinned=bool(job.table.schema))
    if not hint:
        is_weighted = isinstance(job.operator, Grouping) and job.operator.time_weighted
        effect = "the largest value holds" if is_weighted else "all count"
        hint = f"No column separates the rows, so {effect}. The times may be too coarse."
        if _may_be_local_time(other):
            hint += " If the clocks were put back then, state the zone with --timezone."
        return CONFLICTS(problem, hint)
    if job.columns or isinstance(job.does, Export):  # the job's own code may separate the rows
        return CONFLICTS(problem, hint)
    remedy = f"To count all values, use {keep_flag}"
    can_count_once = isinstance(job.operator, Grouping) and SAME_INSTANT_PARAMETER in keep_flag
    has_copies = any(file.layout and file.layout.copies for file in findings.files)
    if can_count_once and has_copies:
        remedy = f"To count all values but no copies, use --set {SAME_INSTANT_PARAMETER}=once"
    advice = f"{hint} {remedy}"
    if _may_be_local_time(other) and is_repeated_somewhere(record.t_event):
        # The files are not the cause then, and `once` would drop the equal readings of the two hours.
        advice = (
            "The times have no zone, and this hour occurs twice where the clocks were put back that night. "
            "State the zone with --timezone AREA/CITY.\nIf that is not the cause, "
            "the rows are events or come from different devices"
        )
    choices = [] if job.table.schema else devices[:_CHOICES_MAX]
    raise AmbiguousFile(f"{problem}\n{advice}", [*choices, AS_EVENTS])


def _device_choices(one: Place, other: Place, findings: Findings) -> list[Choice]:
    """A choice for each column that separates two rows, and that all files have."""
    layout = other.split.layout
    assert layout is not None
    headers = [file.layout.names for file in findings.files if file.layout]
    choices = (as_device(layout, [layout.names.index(name)]) for name in differing_columns(one, other))
    return [choice for choice in choices if all(has_columns(names, choice.options) for names in headers)]


def describe_conflict(job: Job, findings: Findings, one: Place, other: Place) -> str:
    """Name a series that has two values at one instant, and quote both rows."""
    record = one.record
    time = iso_time(datetime.fromtimestamp(record.t_event, UTC), job.timezone)
    return (
        f"the series {record.device!r}, {record.kind!r} has two values at {time} "
        f"(in all, {_conflict_count(findings)}):\n  {_row(one)}\n  {_row(other)}"
    )


def _conflict_count(findings: Findings) -> str:
    return f"{counted(findings.conflicting, 'reading')} at an instant that already has another value"


def _may_be_local_time(place: Place) -> bool:
    """Whether a row's time is read as UTC only because neither it nor the user names a zone."""
    layout = place.split.layout
    if not layout or not place.cells:
        return False
    cell = " ".join(place.cells.get(layout.names[at], "") for at in layout.time)
    return may_be_local_time(cell, layout)


def _ignores_kinds(source: JobSource, job: Job) -> bool:
    """Whether a job seems to compute with values and never to look at their kind."""
    if job.kinds or (has_code(job.does) and has_attribute(source, "kind")):
        return False
    if isinstance(job.operator, Grouping):
        return aggregates_across_kinds(job.operator)
    return has_code(job.does) and has_attribute(source, "value") and not isinstance(job.mapper, NearestJoin)


def _unused_files(job: Job, findings: Findings) -> Iterator[Diagnostic]:
    """Warn of files from which the job selects nothing, unless they have no rows or only copies.

    A table with a column for each kind has no unselected rows, even if it lacks the job's kind.
    """
    is_selected = matcher(job.source.kind)
    unused = {file.name: file for file in findings.files if file.name not in findings.tally.files}
    wide: dict[str, Layout] = {}
    for name, file in unused.items():
        layout = file.layout
        if not layout or not layout.wide:
            continue
        has_kind = not is_selected or any(is_selected(field.name) for field in layout.fields)
        if not (layout.copies and has_kind) and has_rows(file.file, layout):
            wide[name] = layout
    has_any_rows = findings.tally.files or findings.tally.unselected
    if wide and has_any_rows:
        kinds = dict.fromkeys(repr(field.name) for layout in wide.values() for field in layout.fields)
        yield rules.NO_MATCH(
            f"the job selects no reading from {abridged_list(list(wide), 3)}; "
            f"the kinds there are {abridged_list(list(kinds), 8)}"
        )


def _odd_times(findings: Findings) -> Iterator[Diagnostic]:
    """Warn of implausible times.

    Times from 0 on are usual in a simulation, so 1970 is odd only if the other times are much later.
    """
    eras, files = findings.tally.eras, findings.tally.era_files
    odd_eras = {_BEFORE_1800: "before 1800", _AFTER_2099: "after 2099"}
    # The rows of a table without times have the time 0.
    all_have_times = all(file.layout.time for file in findings.files if file.layout)
    if all_have_times and eras[_FROM_1980_TO_2099] and not eras[_FROM_1971_TO_1979]:
        odd_eras[_IN_1970] = "in 1970"
    for era, when in odd_eras.items():
        if eras[era]:
            problem = f"{eras[era]:,} of {sum(eras):,} times are {when}"
            yield rules.IMPLAUSIBLE_TIMES(
                problem, "Check the device's clock and --time-format.", file=files[era]
            )


def _row(place: Place) -> str:
    if not place.line:
        return f"{place.split.name}, record {place.record}: {place.record.value!r:.{_ROW_CHARACTERS_MAX}}"
    separator = place.split.layout.separator if place.split.layout else ","
    row = separator.join(place.cells.values())
    return f"{place.split.name} line {place.line}: {row[:_ROW_CHARACTERS_MAX]!r}"


def differing_columns(one: Place, other: Place) -> list[str]:
    """What differs between two rows, apart from their values and the spelling of their times."""
    layout = other.split.layout
    assert layout is not None
    value_name: str | None = None
    if layout.wide:
        value_name = other.record.kind
    elif layout.value:
        value_name = layout.value.name
    measured = [field for field in layout.fields if field.name == value_name or names_nothing(field.name)]
    places = (*layout.time, layout.sequence, layout.t_gen, layout.payload, *(field.at for field in measured))
    ignored = {layout.names[at] for at in places if at >= 0} | set(filter(names_nothing, layout.names))
    rows = first_rows(other.split.file, layout)
    ignored.update(layout.names[at] for at in measured_columns(layout, rows))
    # A device recurs as time passes. A column whose cells all differ, such as a row number, names none.
    has_many_instants = len({time_cell(row, layout) for row in rows}) >= _INSTANTS_MIN
    for at, name in enumerate(layout.names):
        cells = [row[at] for row in rows]
        never_recurs = has_many_instants and len(set(cells)) == len(cells)
        # A download may list each device once, so the heading can overrule the cells.
        is_identifier = may_name_devices(layout, at) or is_one_of(name, "name")
        if has_timestamps(cells) or (never_recurs and not is_identifier):
            ignored.add(name)
    names = [
        name for name, cell in other.cells.items() if name not in ignored and one.cells.get(name) != cell
    ]
    return sorted(names, key=lambda name: not is_one_of(name, "name"))


def _candidates(one: Place, other: Place, devices: list[Choice], *, pinned: bool) -> str:
    """Name the columns, files or folders that could separate two rows."""
    columns = differing_columns(one, other)
    candidates = []
    if columns:
        if pinned:
            remedy = "give it the role `device` in the schema"
        elif devices:
            remedy = f"use {shlex.join(devices[0].flags())}"
        else:
            remedy = "read the files that have it on their own"
        candidates.append(
            f"The rows differ in {', '.join(map(repr, columns))}. If that identifies devices, {remedy}."
        )
    if one.split.path != other.split.path:
        common = os.path.commonpath([one.split.file, other.split.file])
        one_parts = Path(str(one.split.file)).relative_to(common).parts
        other_parts = Path(str(other.split.file)).relative_to(common).parts
        are_in_folders = len(one_parts) > 1 and len(other_parts) > 1
        what = "folders" if are_in_folders else "files"
        candidates.append(
            f"They come from the {what} {one_parts[0]!r} and {other_parts[0]!r}. "
            "If these hold different devices, run the job on each."
        )
    return " ".join(candidates)
