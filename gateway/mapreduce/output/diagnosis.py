"""Explains results that come from a misspelled kind, device or field, or from a missing column."""

from __future__ import annotations

import re
import shlex
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager
from datetime import UTC, datetime
from fnmatch import fnmatchcase
from itertools import chain, islice
from pathlib import Path
from typing import Any

from gateway.mapreduce.aggregates import Distinct, Gaps, Quantile
from gateway.mapreduce.compute.examination import examine
from gateway.mapreduce.compute.files import records_of_file
from gateway.mapreduce.model.counters import UNIT
from gateway.mapreduce.model.errors import NO_OUTPUT, JobFailed
from gateway.mapreduce.model.inputs import BadFile, FileSplit, Selection
from gateway.mapreduce.model.job import JobSource, expected_input, load, takes_parameter, usage_of
from gateway.mapreduce.model.joining import NearestJoin
from gateway.mapreduce.model.operators import Field, Grouping
from gateway.mapreduce.model.query import SEQUENCE
from gateway.mapreduce.model.records import Record
from gateway.mapreduce.output.input_check import check_input
from gateway.mapreduce.output.results import Result
from gateway.validation import EVENT_S_MAX
from underlay.data.tables.survey import NOT_NUMBERS, sample_blocks, survey, without_zone
from underlay.data.tables.times import table_zone
from underlay.errors import InputError, nearest, suggestion
from underlay.wording import abridged_list

SAMPLE_RECORDS = 10_000
"""Records sampled per file to find its kinds, devices and fields."""
_SHOWN_MAX = 8
_FLAGS = ("true", "false", "yes", "no")
_ATTRIBUTES = ("device", "kind", "sequence", "t_event", "t_gen", "value")


def diagnose(source: JobSource, paths: Sequence[Path], result: Result) -> tuple[str, ...]:
    """Return warnings about a result. `paths` is empty if the job read the store.

    Raises InputError if the job groups by a field that no record has, or if its files mix two series.
    """
    tables = _tables(source, paths)
    notes = [f"{table.name}: {note}" for table in tables for note in _notes(table)]
    checked = (
        check_input(source, result.findings or examine(source, paths), " ".join(notes)) if tables else ()
    )
    return (
        *notes,
        *_about_bounds(source, tables),
        *_about_years(source),
        *_about_estimates(source),
        *_about_units(result),
        *_about_days(source, tables),
        *_about_names(source, tables, result),
        *_about_asked_fields(source, tables),
        *_about_flags(source, tables),
        *checked,
    )


def units_of(source: JobSource, paths: Sequence[Path]) -> dict[str, str]:
    """The units on which the files agree, by kind or field. Raises BadFile."""
    found: dict[str, set[str]] = {}
    for layout in filter(None, (table.layout for table in _tables(source, paths))):
        for field in layout.fields:
            is_value = field is layout.value and not layout.wide
            for name in (field.name, "value", layout.kind_name) if is_value else (field.name,):
                found.setdefault(name, set()).add(field.unit)
    return {name: min(units) for name, units in found.items() if name and len(units) == 1 and all(units)}


@contextmanager
def blaming_files(paths: Sequence[Path], source: JobSource | None = None) -> Iterator[None]:
    """Raise BadFile if a job fails because of a file. Workers report their errors only as text."""
    try:
        yield
    except JobFailed as error:
        if str(error).endswith(NO_OUTPUT) and source and (problem := _nothing_selected(source, paths)):
            raise BadFile(f"{error}; {problem}") from error
        if str(error).endswith(NO_OUTPUT) and source and (problem := _not_numbers(source, paths)):
            raise BadFile(f"{error}; {problem}") from error
        if any(re.search(rf"(^|[ /]){re.escape(path.name)}( line \d+)?: ", str(error)) for path in paths):
            raise BadFile(str(error)) from error
        raise


def _nothing_selected(source: JobSource, paths: Sequence[Path]) -> str:
    """A single bad row, such as a footer, fails a job that selects none of the good ones."""
    tables, selection = _tables(source, paths), load(source).source
    sample = list(_sample(tables))
    is_missed = sample and not any(map(selection.takes(), sample))
    return _no_match(selection, tables, _kind_parameter(source)) if is_missed else ""


def _not_numbers(source: JobSource, paths: Sequence[Path]) -> str:
    notes = (note for table in _tables(source, paths) for note in _notes(table))
    return next((note for note in notes if note.startswith(NOT_NUMBERS)), "")


def _tables(source: JobSource, paths: Sequence[Path]) -> list[FileSplit]:
    layouts = expected_input(source).layouts_of(paths)
    return [
        FileSplit(str(path), 0, path.stat().st_size, label=str(path), layout=layout)
        for path, layout in zip(paths, layouts, strict=True)
        if layout
    ]


def _notes(table: FileSplit) -> list[str]:
    layout = table.layout
    assert layout is not None
    if layout.native or layout.payload >= 0:
        return list(layout.notes)
    sample, _ = sample_blocks(Path(table.path), layout)
    return [*layout.notes, *survey(layout, sample).warnings, *without_zone(layout, sample)]


def _about_bounds(source: JobSource, tables: Sequence[FileSplit]) -> list[str]:
    """A time that is copied from a table in local time means another instant in `since` or `until`."""
    zone = next((each.layout.timezone for each in tables if each.layout and each.layout.timezone), "")
    if table_zone(zone) is UTC or (job := load(source)).timezone or not isinstance(job.operator, Grouping):
        return []
    bounds = {"since": job.source.since_s, "until": job.source.until_s}
    return [
        f"{name} is {datetime.fromtimestamp(time_s, table_zone(zone)).isoformat()} in the table's zone; "
        "a bound without an offset is read as UTC"
        for name, time_s in bounds.items()
        if 0 <= time_s <= EVENT_S_MAX
    ]


def _about_years(source: JobSource) -> Iterator[str]:
    selection = load(source).source
    for name, time_s in (("since", selection.since_s), ("until", selection.until_s)):
        if time_s in range(1970, 2100):
            yield f"{name} is read as {time_s:.0f} seconds after 1970; for the year, write {time_s:.0f}-01-01"


def _about_units(result: Result) -> Iterator[str]:
    units: dict[str, list[str]] = {}
    for name in (name for name in result.counters if name.startswith(UNIT)):
        kind, _, unit = name.removeprefix(UNIT).partition(" in ")
        units.setdefault(kind, []).append(unit)
    for kind, found in units.items():
        if len(found) > 1:
            yield f"readings of {kind!r} are in {_listed(found)}; their values are taken as they are"


def _about_days(source: JobSource, tables: Sequence[FileSplit]) -> Iterator[str]:
    job = load(source)
    zone = next((each.layout.timezone for each in tables if each.layout and each.layout.timezone), "")
    if job.window_s > 3600 and not job.timezone and table_zone(zone) is not UTC:
        yield f"the windows follow UTC; for those of the table's zone, write .window(..., timezone={zone!r})"


def _about_estimates(source: JobSource) -> Iterator[str]:
    """An estimate is printed with as many digits as an exact figure."""
    grouping = load(source).operator
    found: dict[str, list[str]] = {}
    for column in grouping.columns if isinstance(grouping, Grouping) else ():
        if isinstance(each := column.aggregate, Quantile):
            accuracy = f"within {100 * each.relative_error:g} % of the reading of that rank"
        elif isinstance(each, Distinct):
            accuracy = f"with a standard error of {100 * each.standard_error:.1f} %"
        else:
            continue
        found.setdefault(accuracy, []).append(column.name)
    yield from (f"{', '.join(names)}: estimated, {accuracy}" for accuracy, names in found.items())


def _about_names(source: JobSource, tables: Sequence[FileSplit], result: Result) -> tuple[str, ...]:
    job = load(source)
    if not result.records:
        return (_no_match(job.source, tables, _kind_parameter(source)),)
    if isinstance(join := job.mapper, NearestJoin):
        if not any(result.parts):
            return (_no_match(join.left.selection, tables, "left"),)
        if all(row["offset_s"] is None for _, row in result.rows()):
            problem = _no_match(join.right.selection, tables, "right")
            return (f"with the same key and near enough in time, {problem}",)
    grouping = job.operator
    if not isinstance(grouping, Grouping):
        return ()
    for at, part in enumerate(grouping.key_parts):
        if not isinstance(part, Field) or not any(result.parts):
            continue
        name = part.name
        if all(key[at] is None for key, _ in result.rows()) and name not in (known := _names(tables)):
            problem = f"no record has the field {name!r}"
            raise InputError(problem, file=source.file, key="key", hint=_field_hint(name, tables, known))
    missing = _missing_fields(grouping, tables, result)
    return (*_unnumbered(grouping, tables), *_without_numbers(grouping, result), *missing)


def _about_asked_fields(source: JobSource, tables: Sequence[FileSplit]) -> Iterator[str]:
    """`record.fields.get("status")` gives None without a word, and so a filter on it does nothing."""
    asked = usage_of(source).optional_fields
    known = _names(tables) if asked and tables else asked
    for name in (name for name in asked if name not in known):
        yield f"the job asks for the field {name!r}, which was not found ({_field_hint(name, tables, known)})"


def _about_flags(source: JobSource, tables: Sequence[FileSplit]) -> Iterator[str]:
    """A table's cells are numbers or text, and to Python the text "false" is true."""
    usage = usage_of(source)
    if any(string.lower() in _FLAGS for string in usage.strings):
        return  # the job compares the text
    asked = (*usage.required_fields, *usage.optional_fields)
    flags: dict[str, str] = {}
    for record in _sample(tables) if asked else ():
        for name in asked:
            cell = record.fields.get(name)
            if isinstance(cell, str) and cell.lower() in _FLAGS:
                flags.setdefault(name, cell)
    for name, cell in flags.items():
        yield (
            f"the field {name!r} is text such as {cell!r}, which Python always takes for true; "
            f"write record.fields[{name!r}].lower() == {cell.lower()!r}"
        )


def _missing_fields(grouping: Grouping, tables: Sequence[FileSplit], result: Result) -> Iterator[str]:
    """A sum or a count of nothing is 0. The store's fields are not known, so there that is only a doubt."""
    for column in grouping.columns:
        if not isinstance(column.value, Field):
            continue
        name, cells = column.value.name, (row[column.name] for _, row in result.rows())
        if any(map(_is_something, cells)) or name in (known := _names(tables)):
            continue
        if tables:
            hint = _field_hint(name, tables, known)
            yield f"the column {column.name} holds nothing: the field {name!r} was not found ({hint})"
        else:
            yield f"the column {column.name} is empty or 0 in every row; check that readings have {name!r}"


def _is_something(cell: Any) -> bool:
    cell = list(cell.values()) if isinstance(cell, dict) else cell
    return any(map(_is_something, cell)) if isinstance(cell, list | tuple) else bool(cell)


def _field_hint(name: str, tables: Sequence[FileSplit], known: Collection[str]) -> str:
    """A column that has a role is no field under its heading."""
    for layout in (table.layout for table in tables if table.layout and name in table.layout.names):
        at = layout.names.index(name)
        if at in layout.tags:
            option = shlex.quote(f"device={layout.names[layout.device]}")
            return f"it is a part of `device`; to keep it apart, give --columns {option}"
        if at in (layout.device, layout.kind):
            return f"that column is called {'device' if at == layout.device else 'kind'!r} in a job"
        if field := next((field for field in layout.fields if field.at == at), None):
            selection = f", of Observations({field.name!r})" * layout.wide
            return f"that column is the {'value' if layout.wide else field.name!r}{selection}"
        if layout.wide:
            return "that column is not used; the others become fields if you give --columns value=NAME"
    return _hint(name, known)


def _without_numbers(grouping: Grouping, result: Result) -> tuple[str, ...]:
    names = [column.name for column in grouping.columns if isinstance(column.aggregate, Gaps)]
    rows = result.rows() if names else ()
    keys = ["/".join(map(str, key)) for key, row in rows if any(row[name] is None for name in names)]
    return (f"no gaps are counted for {_listed(keys)}, whose readings have no sequence numbers",) * bool(keys)


def _unnumbered(grouping: Grouping, tables: Sequence[FileSplit]) -> tuple[str, ...]:
    """This is only a warning, for compatibility with existing jobs over such files."""
    if not any(column.value is SEQUENCE for column in grouping.columns):
        return ()
    wide = tuple(
        f"{table.name} has a column for each kind, so a row's sequence number counts once for each of its "
        "values: several make it repeated, and none makes it missing"
        for table in tables
        if table.layout and table.layout.wide
    )
    return wide + tuple(
        f"{table.name} has no column 'sequence', so line numbers were used: "
        "gaps in them are other rows of the file, not lost readings"
        for table in tables
        if not all(record.numbered for record in islice(_sample([table]), 1))
    )


def _kind_parameter(source: JobSource) -> str:
    """Empty if `--set` cannot choose the job's kind."""
    return "kind" if takes_parameter(source, "kind") else ""


def _no_match(selection: Selection, tables: Sequence[FileSplit], parameter: str) -> str:
    if selection == Selection():
        return "the input has no records"
    timed = selection != Selection(selection.kind, selection.device)
    text = f"no record matches kind {selection.kind!r} and device {selection.device!r}"
    text += " between since and until" if timed else ""
    seen = dict.fromkeys((record.kind, record.device) for record in _sample(tables))
    if not seen:
        return text
    kinds, devices = zip(*seen, strict=True)
    if not any(fnmatchcase(kind, selection.kind) for kind in kinds):
        close = nearest(selection.kind, kinds) or (kinds[0] if len(set(kinds)) == 1 else "")
        option = f"--set {shlex.quote(f'{parameter}={close or kinds[0]}')}"
        option = option if parameter else f"Observations({close or kinds[0]!r})"
        text += f" (did you mean {option}?)" if close else f" (choose another, as with {option})"
    return f"{text}; the input has kinds such as {_listed(kinds)} and devices such as {_listed(devices)}"


def _sample(tables: Sequence[FileSplit]) -> Iterator[Record]:
    for table in tables:
        records = records_of_file(table, Selection())
        yield from (record for record in islice(records, SAMPLE_RECORDS) if isinstance(record, Record))


def _names(tables: Sequence[FileSplit]) -> Collection[str]:
    return dict.fromkeys(chain((name for record in _sample(tables) for name in record.fields), _ATTRIBUTES))


def _hint(name: str, known: Collection[str]) -> str:
    return suggestion(name, known, f"records have {_listed(known)}")


def _listed(names: Collection[str]) -> str:
    shown = list(map(repr, dict.fromkeys(names)))
    return ", ".join(shown) if len(shown) <= _SHOWN_MAX else abridged_list(shown, _SHOWN_MAX)
