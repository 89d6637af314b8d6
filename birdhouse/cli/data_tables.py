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
from gateway.mapreduce.model.inputs import ExpectedInput, FileSplit, Selection, plan_inputs
from underlay.data.tables.blocks import blocks
from underlay.data.tables.headers import header_line_of
from underlay.data.tables.layout import Layout
from underlay.data.tables.options import TableOptions, flags_of
from underlay.data.tables.schema_saving import common_schema, save, schemas_of
from underlay.data.tables.series import summary
from underlay.data.tables.survey import DISTINCT_MAX, EventField, Read, Series, Survey, describe, without_zone
from underlay.data.tables.times import FORMATS
from underlay.data.tables.views import Wanted, as_rows
from underlay.diagnostics import Diagnostic, report, visible
from underlay.errors import InputError
from underlay.wording import abridged_list, counted

SERIES_MAX = 20


def print_look(
    names: Sequence[str], options: TableOptions, *, as_json: bool, schema_file: Path | None
) -> None:
    """Describe tables, and save their schema if `schema_file` is given. Raises InputError."""
    plan = plan_inputs(names, ExpectedInput(options, records=True, wanted=Wanted(time=bool(schema_file))))
    files = {split.file: split.layout for split in plan.files if split.layout}
    if not files:
        raise InputError("is empty", file=names[0])
    labels = {path.absolute(): str(path) for path in plan.paths}
    found = _survey(plan.tables)
    if found.left_out and not found.readings and not found.events:
        raise InputError(f"no row can be read; {found.examples[0]}", file=", ".join(names[:3]))
    schemas = [(common_schema(files, options), list(files))] if schema_file else schemas_of(files, options)
    if schema_file:
        save(schemas[0][0], schema_file)
        options = TableOptions(schema=str(schema_file))
    of_files: dict[tuple[str, str], Diagnostic] = {}
    for path, layout in files.items():
        for each in (
            *layout.diagnostics,
            *(() if layout.native else without_zone(layout, blocks(path, layout))),
        ):
            of_files.setdefault(
                (each.code, each.message if each.severity == "warning" or len(files) == 1 else ""),
                replace(each, file=labels[path]),
            )
    of_all = [*found.diagnostics, *found.duplicates()]
    diagnostics = visible(
        [*of_files.values(), *(replace(each, file=names[0]) if len(names) == 1 else each for each in of_all)]
    )
    if as_json:
        layout = next(iter(files.values()))
        columns = [dict(zip(("name", "meaning", "type"), row, strict=True)) for row in _columns(layout)]
        about: dict[str, object] = {
            "format": layout.container,
            "options": _settings(layout),
            "columns": columns,
        }
        about["schemas"] = [
            {"files": [labels[path] for path in paths], "schema": each} for each, paths in schemas
        ]
        listed = {"warnings": list(map(str, diagnostics)), "diagnostics": diagnostics}
        print(msgspec.json.encode(about | msgspec.to_builtins(found) | listed).decode())
    else:
        for schema, paths in schemas:
            layout = files[paths[0]]
            layout = as_rows(layout) if layout.shape == "events" else layout
            print(f"{abridged_list([labels[path] for path in paths], 2)}: {summary([layout])}")
            print(f"\n{indent(schema.toml(), '  ')}" if layout.time else "")
        _print_survey(found, wide=layout.wide, timed=all(each.time for each in files.values()))
        for each in diagnostics:
            if each.severity != "warning":
                print(each.labelled())
        if schema_file:
            print(f"schema saved: {schema_file}")
        _print_next_command(names, options, found)
    report(each for each in diagnostics if each.severity == "warning")


def _survey(splits: Sequence[FileSplit]) -> Survey:
    logs = [
        replace(each, layout=as_rows(each.layout))
        for each in splits
        if each.layout and each.layout.shape == "events"
    ]
    others = [each for each in splits if each.layout and each.layout.shape != "events"]

    def reader(chosen: Sequence[FileSplit]) -> Read:
        return lambda on_bad: chain.from_iterable(
            records_of_file(each, Selection(), on_bad) for each in chosen
        )

    return describe(reader(others), reader(logs))


def _print_survey(found: Survey, *, wide: bool, timed: bool) -> None:
    if found.series:
        heading = ("device", "kind", "n", "min", "max", "from (UTC)", "to", "every", "gaps")
        _print_rows([heading, *map(_series_row, found.series[:SERIES_MAX])])
    if len(found.series) > SERIES_MAX:
        print(f"and {len(found.series) - SERIES_MAX} more; --json lists all")
    if events := found.events:
        _print_rows([("column", "filled", "distinct", "most frequent"), *map(_field_row, events.fields)])
        span = f"{_minute(events.first_s)} to {_minute(events.last_s)} UTC" if timed else "without times"
        print(f"events: {events.rows:,} from {counted(events.devices, 'device')}, {span}")
    if found.readings or not found.events:
        missing = "empty cells excluded" if wide else f"without a value: {found.missing:,}"
        print(f"readings: {found.readings:,} ({missing}, not numbers: {found.texts:,})")
    print(f"rows skipped: {found.left_out:,}")
    for example in found.examples:
        print(f"  {example}")


def _field_row(field: EventField) -> tuple[str, ...]:
    distinct = f"over {DISTINCT_MAX:,}" if field.distinct is None else f"{field.distinct:,}"
    frequent = ", ".join(f"{value!s:.30} ({count:,})" for value, count in field.frequent)
    return field.name, f"{field.filled:,}", distinct, frequent


def _minute(time_s: float) -> str:
    return f"{datetime.fromtimestamp(time_s, UTC):%Y-%m-%d %H:%M}"


def _settings(layout: Layout) -> TableOptions:
    """The options that state what was detected."""
    text = layout.container == "text"
    return TableOptions(
        device=layout.device_name,
        kind=layout.kind_name,
        missing=layout.missing,
        timezone=layout.timezone,
        time_format=layout.time_format,
        separator=layout.separator.replace("\t", "tab") if text else "",
        decimal=layout.decimal if text else "",
        encoding=layout.encoding if text else "",
        sheet=layout.sheet,
        header_line=header_line_of(layout) if text or layout.sheet else None,
    )


def _columns(layout: Layout) -> list[tuple[str, str, str]]:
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
        meanings[field.at] = meaning, f"number, {field.unit}".rstrip(", ") if field.numeric else "text"
    meanings |= dict.fromkeys((layout.device, *layout.tags), ("device", "text"))
    meanings[layout.unit] = "unit", "text"
    return [(name, *meanings.get(at, ("not used", ""))) for at, name in enumerate(layout.names)]


def _series_row(series: Series) -> tuple[str, ...]:
    return (
        series.device,
        series.kind,
        f"{series.readings:,}",
        f"{series.least:g}",
        f"{series.most:g}",
        _minute(series.first_s),
        _minute(series.last_s),
        _duration(series.step_s) if series.step_s else "",
        f"{series.gaps}, up to {_duration(series.longest_gap_s)}" if series.gaps else "none",
    )


def _duration(seconds: float) -> str:
    for unit, unit_s in (("d", 86_400), ("h", 3600), ("min", 60)):
        if seconds >= unit_s:
            return f"{round(seconds / unit_s, 1):g} {unit}"
    return f"{seconds:.3g} s"


def _print_rows(rows: Sequence[Sequence[str]]) -> None:
    """Align cells without wrapping them, so that names can be copied into options."""
    shown = [[cell if cell.isprintable() else repr(cell) for cell in row] for row in rows]
    widths = [max(map(cell_len, column)) for column in zip(*shown, strict=True)]
    for row in shown:
        print("  ".join(map(set_cell_size, row, widths)).rstrip())
    print()


def _print_next_command(names: Sequence[str], options: TableOptions, found: Survey) -> None:
    words = ["--input", *names, *flags_of(options)]
    if found.series:
        kind = max((series.kind for series in found.series), key=lambda kind: "temp" in kind.lower())
        words += [] if kind == "temperature" else ["--set", f"kind={glob.escape(kind)}"]
        print("\nFor hourly means and a plot:")
        print(f"  birdhouse job run hourly {shlex.join(words)} --plot hourly.png")
    elif found.events:
        print("\nFor counts and a plot (add --set by=COLUMN):")
        print(f"  birdhouse job run count {shlex.join(words)} --plot count.png")
