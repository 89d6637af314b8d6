"""Prints what `birdhouse data look` found."""

from __future__ import annotations

import glob
import shlex
from collections.abc import Sequence
from datetime import UTC, datetime
from itertools import chain
from pathlib import Path
from textwrap import indent

import msgspec
from msgspec.structs import replace
from rich.cells import cell_len, set_cell_size

from gateway.mapreduce.compute.files import records_of_file
from gateway.mapreduce.duplicates.marking import mark_copies, mark_repeats
from gateway.mapreduce.inputs.splits import ExpectedInput, FileSplit, Selection, plan_inputs
from gateway.mapreduce.output.copies import dropped_copies
from gateway.tables.causes import once_per_cause
from gateway.tables.checking.doubtful_codes import about_codes
from gateway.tables.checking.file_devices import about_file_devices
from gateway.tables.columns.views import Wanted, as_rows
from gateway.tables.detecting.headers import header_line_of
from gateway.tables.detecting.untimed import about_unread_times
from gateway.tables.layout import Layout
from gateway.tables.opening.blocks import rough_line_count
from gateway.tables.opening.sheet_paths import with_sheet_name
from gateway.tables.options import TableOptions, flags_of, states_no_times
from gateway.tables.parsing.times import FORMATS
from gateway.tables.parsing.undated import with_year_note
from gateway.tables.schema import Schema
from gateway.tables.schema_saving import common_schema, save, schemas_of
from gateway.tables.series import summary
from gateway.tables.survey import DISTINCT_MAX, EventField, Read, Series, Survey, describe
from underlay.diagnostics import Diagnostic, report, visible
from underlay.errors import InputError
from underlay.support.stages import announce, listener
from underlay.wording import abridged_list, counted

SERIES_MAX = 20
_Schemas = Sequence[tuple[Schema, Sequence[Path]]]
"""Each schema, with the files that have it."""


def print_look(
    names: Sequence[str],
    inputs: Sequence[str],
    options: TableOptions,
    *,
    as_json: bool,
    schema_file: Path | None,
) -> None:
    """Describe tables, and save their schema if `schema_file` is given. Raises InputError.

    `inputs` are the user's `names`, with an export in place of a run's folder.
    """
    needs_time = bool(schema_file) and not states_no_times(options)
    expected = ExpectedInput(options, records=True, wanted=Wanted(time=needs_time))
    plan = plan_inputs(inputs, expected)
    files = {split.file: split.layout for split in plan.files if split.layout}
    if not files:
        raise InputError("is empty", file=names[0])
    name_of = dict(zip(inputs, names, strict=True))
    labels = {
        path.absolute(): with_sheet_name(name_of.get(str(path), str(path)), path) for path in plan.read_paths
    }
    announce("looking for repeated rows")
    counted_once = mark_copies(mark_repeats(replace(plan, files_are_devices=True))).tables
    survey = _survey(counted_once)
    announce("checking the tables")
    if survey.left_out and not survey.readings and not survey.events:
        raise InputError(f"no row can be read; {survey.examples[0]}", file=", ".join(names[:3]))
    schemas: _Schemas
    if schema_file:
        schema = common_schema(files, options)  # a saved schema must describe all files
        save(schema, schema_file)
        schemas = [(schema, list(files))]
        options = TableOptions(schema=str(schema_file))
    else:
        schemas = schemas_of(files, options)
    diagnostics = visible(
        [
            *_file_diagnostics(files, labels, options),
            *about_file_devices(files, options),
            *dropped_copies(counted_once),
            *_survey_diagnostics(survey, names),
            *about_codes(list(files.values())),
        ]
    )
    listener()(None)  # The output needs the terminal.
    if as_json:
        first_layout = next(iter(files.values()))
        _print_json(first_layout, schemas, labels, survey, diagnostics)
    else:
        exports = {Path(file).absolute() for file in inputs if file not in names}
        if exports == set(files):  # The user neither sees nor chooses the format of a run's export.
            print(f"{names[0]}: what the run stored\n")
            _print_survey(survey, wide=False, timed=True)
        else:
            _print_tables(files, schemas, labels, survey)
        for diagnostic in diagnostics:
            if diagnostic.severity != "warning":
                print(diagnostic.labelled())
        if schema_file:
            print(f"schema saved: {schema_file}")
        _print_next_command(names, options, survey)
    report(diagnostic for diagnostic in diagnostics if diagnostic.severity == "warning")


def _file_diagnostics(
    files: dict[Path, Layout], labels: dict[Path, str], options: TableOptions
) -> list[Diagnostic]:
    """The files' diagnostics, with each cause once."""
    of_files: list[Diagnostic] = []
    for path, layout in files.items():
        diagnostics = list(with_year_note(layout).diagnostics)
        if not options.schema and not states_no_times(options):
            diagnostics += about_unread_times(path, layout)
        of_files += (replace(diagnostic, subjects=(labels[path],)) for diagnostic in diagnostics)
    causes = []
    for cause in once_per_cause(of_files):
        if len(cause.subjects) == 1:
            cause = replace(cause, file=cause.subjects[0], subjects=())
        causes.append(cause)
    return causes


def _survey_diagnostics(survey: Survey, names: Sequence[str]) -> list[Diagnostic]:
    """The diagnostics about all inputs together. They name the input if there is only one."""
    diagnostics = [*survey.diagnostics, *survey.duplicates()]
    if len(names) > 1:
        return diagnostics
    return [replace(diagnostic, file=names[0]) for diagnostic in diagnostics]


def _print_json(
    layout: Layout,
    schemas: _Schemas,
    labels: dict[Path, str],
    survey: Survey,
    diagnostics: Sequence[Diagnostic],
) -> None:
    schema_entries: list[dict[str, object]] = []
    for schema, paths in schemas:
        file_labels = [labels[path] for path in paths]
        schema_entries.append({"files": file_labels, "schema": schema})
    description = {
        "format": layout.container,
        "options": _settings(layout),
        "columns": [
            {"name": name, "meaning": meaning, "type": cell_type}
            for name, meaning, cell_type in _columns(layout)
        ],
        "schemas": schema_entries,
        **msgspec.to_builtins(survey),
        "warnings": list(map(str, diagnostics)),
        "diagnostics": diagnostics,
    }
    print(msgspec.json.encode(description).decode())


def _print_tables(
    files: dict[Path, Layout], schemas: _Schemas, labels: dict[Path, str], survey: Survey
) -> None:
    """Print each schema with its files, and then what the files contain."""
    wide = False
    for schema, paths in schemas:
        layout = files[paths[0]]
        if layout.shape == "events":
            layout = as_rows(layout)
        file_labels = [labels[path] for path in paths]
        print(f"{abridged_list(file_labels, 2)}: {summary([layout])}\n")
        if layout.time:
            print(indent(schema.toml(), "  "))
        wide = layout.wide
    _print_survey(survey, wide=wide, timed=all(layout.time for layout in files.values()))


def _survey(splits: Sequence[FileSplit]) -> Survey:
    event_splits: list[FileSplit] = []
    reading_splits: list[FileSplit] = []
    for split in splits:
        if not split.layout:
            continue
        # The survey shows times, so it must skip a row whose time is missing.
        layout = replace(split.layout, unread=())
        if layout.shape == "events":
            event_splits.append(replace(split, layout=as_rows(layout)))
        else:
            reading_splits.append(replace(split, layout=layout))

    line_counts = [rough_line_count(split.file, split.layout) for split in splits if split.layout]
    lines_total = 0 if None in line_counts else sum(filter(None, line_counts))
    lines_read = 0

    def on_lines(count: int) -> None:
        nonlocal lines_read
        announce("reading the rows", lines_read, lines_total)
        lines_read += count

    def reader(chosen: Sequence[FileSplit]) -> Read:
        return lambda on_bad: chain.from_iterable(
            records_of_file(split, Selection(), on_bad, on_lines=on_lines) for split in chosen
        )

    return describe(reader(reading_splits), reader(event_splits))


def _print_survey(survey: Survey, *, wide: bool, timed: bool) -> None:
    if survey.series:
        heading = ("device", "kind", "n", "min", "max", "from (UTC)", "to", "every", "gaps")
        shown = list(survey.series)
        if len(shown) > SERIES_MAX:
            shown.sort(key=lambda series: not series.gaps)
        _print_rows([heading, *map(_series_row, shown[:SERIES_MAX])])
    if len(survey.series) > SERIES_MAX:
        print(f"and {len(survey.series) - SERIES_MAX} more; --json lists all")
    events = survey.events
    if events:
        _print_rows([("column", "filled", "distinct", "most frequent"), *map(_field_row, events.fields)])
        span = f"{_minute(events.first_s)} to {_minute(events.last_s)} UTC" if timed else "without times"
        print(f"events: {events.rows:,} from {counted(events.devices, 'device')}, {span}")
    if survey.readings or not survey.events:
        missing = "empty cells excluded" if wide else f"without a value: {survey.missing:,}"
        print(f"readings: {survey.readings:,} ({missing}, not numbers: {survey.texts:,})")
    print(f"rows skipped: {survey.left_out:,}")
    for example in survey.examples:
        print(f"  {example}")


def _field_row(field: EventField) -> tuple[str, ...]:
    distinct = f"over {DISTINCT_MAX:,}" if field.distinct is None else f"{field.distinct:,}"
    frequent = ", ".join(f"{value!s:.30} ({count:,})" for value, count in field.frequent)
    return field.name, f"{field.filled:,}", distinct, frequent


def _minute(time_s: float) -> str:
    return f"{datetime.fromtimestamp(time_s, UTC):%Y-%m-%d %H:%M}"


def _settings(layout: Layout) -> TableOptions:
    """Express the detected layout as explicit table options."""
    is_text = layout.container == "text"
    return TableOptions(
        device=layout.device_name,
        kind=layout.kind_name,
        missing=layout.missing,
        not_missing=layout.not_missing,
        timezone=layout.timezone,
        time_format=layout.time_format,
        separator=layout.separator.replace("\t", "tab") if is_text else "",
        decimal=layout.decimal if is_text else "",
        encoding=layout.encoding if is_text else "",
        sheet=layout.sheet,
        header_line=header_line_of(layout) if is_text or layout.sheet else None,
    )


def _columns(layout: Layout) -> list[tuple[str, str, str]]:
    """Return the name, meaning and type of each column."""
    # The keys are column indexes. A later assignment replaces an earlier meaning.
    meanings = {
        layout.kind: ("kind", "text"),
        layout.sequence: ("sequence", "number"),
        layout.t_gen: ("t_gen", "number"),
        layout.payload: ("payload", "JSON or base64"),
    }
    meanings |= dict.fromkeys(layout.time, ("t_event", FORMATS.get(layout.time_format, layout.time_format)))
    for field in layout.fields:
        role = "value" if field is layout.value else "extra field"
        meaning = f"kind {field.name}" if layout.wide else role
        cell_type = "text"
        if field.numeric:
            cell_type = f"number, {field.unit}".rstrip(", ")  # the unit may be empty
        meanings[field.at] = meaning, cell_type
    meanings |= dict.fromkeys((layout.device, *layout.tags), ("device", "text"))
    meanings[layout.unit] = "unit", "text"
    columns: list[tuple[str, str, str]] = []
    for index, name in enumerate(layout.names):
        meaning, cell_type = meanings.get(index, ("not used", ""))
        columns.append((name, meaning, cell_type))
    return columns


def _series_row(series: Series) -> tuple[str, ...]:
    step = _duration(series.step_s) if series.step_s else ""
    gaps = "none"
    if series.gaps:
        gaps = f"{series.gaps}, up to {_duration(series.longest_gap_s)}"
    return (
        series.device,
        series.kind,
        f"{series.readings:,}",
        f"{series.least:g}",
        f"{series.most:g}",
        _minute(series.first_s),
        _minute(series.last_s),
        step,
        gaps,
    )


def _duration(seconds: float) -> str:
    for unit, unit_s in (("d", 86_400), ("h", 3600), ("min", 60)):
        if seconds >= unit_s:
            return f"{round(seconds / unit_s, 1):g} {unit}"
    return f"{seconds:.3g} s"


def _print_rows(rows: Sequence[Sequence[str]]) -> None:
    """Align cells without wrapping them, so that names can be copied into options."""
    printable_rows = [_printable_cells(row) for row in rows]
    columns = zip(*printable_rows, strict=True)
    widths = [max(map(cell_len, column)) for column in columns]
    for row in printable_rows:
        padded_cells = map(set_cell_size, row, widths)
        print("  ".join(padded_cells).rstrip())
    print()


def _printable_cells(row: Sequence[str]) -> list[str]:
    return [cell if cell.isprintable() else repr(cell) for cell in row]


def _print_next_command(names: Sequence[str], options: TableOptions, survey: Survey) -> None:
    words = ["--input", *names, *flags_of(options)]
    if survey.series:
        temperature_kinds = [series.kind for series in survey.series if "temp" in series.kind.lower()]
        kind = temperature_kinds[0] if temperature_kinds else survey.series[0].kind
        if kind != "temperature":
            words += ["--set", f"kind={glob.escape(kind)}"]
        print("\nFor hourly means and a plot:")
        print(f"  birdhouse job run hourly {shlex.join(words)} --plot hourly.png")
    elif survey.events:
        print("\nFor counts and a plot (add --set by=COLUMN):")
        print(f"  birdhouse job run count {shlex.join(words)} --plot count.png")
