"""Prints what `birdhouse data look` found."""

from __future__ import annotations

import glob
import shlex
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from pathlib import Path

import msgspec
from msgspec.structs import replace
from rich.cells import cell_len, set_cell_size

from gateway.mapreduce.compute.files import records_of_file
from gateway.mapreduce.model.inputs import FileSplit, Selection
from underlay.data.tables.blocks import blocks
from underlay.data.tables.layout import Layout
from underlay.data.tables.options import TableOptions
from underlay.data.tables.series import layout_of, summary
from underlay.data.tables.survey import Series, Survey, describe, without_zone
from underlay.data.tables.times import FORMATS
from underlay.diagnostics import report, visible
from underlay.errors import InputError

SERIES_MAX = 20
_FORMAT_NAMES = {"json": "JSON", "jsonl": "JSON lines", "parquet": "Parquet"}


def print_look(path: Path, options: TableOptions, *, as_json: bool) -> None:
    """Describe a table. Raises InputError if it cannot be read."""
    layout = layout_of(path, options)
    split = FileSplit(str(path), 0, path.stat().st_size, layout=layout)
    found = describe(lambda on_bad: records_of_file(split, Selection(), on_bad))
    if found.left_out and not found.readings:
        raise InputError(f"no row can be read; {found.examples[0]}", file=path)
    problems = [*layout.diagnostics, *found.diagnostics, *found.duplicates()]
    if not layout.native:
        problems += without_zone(layout, blocks(path, layout))
    diagnostics = visible(replace(each, file=str(path)) for each in problems)
    if as_json:
        columns = [dict(zip(("name", "meaning", "type"), row, strict=True)) for row in _columns(layout)]
        about = {"format": layout.container, "options": _settings(layout), "columns": columns}
        listed = {"warnings": list(map(str, diagnostics)), "diagnostics": diagnostics}
        print(msgspec.json.encode(about | msgspec.to_builtins(found) | listed).decode())
    else:
        _print_survey(path, layout, found)
        for each in diagnostics:
            if each.severity != "warning":
                print(each.labelled())
        if found.series:
            print(f"\nFor hourly means and a plot:\n  {_next_command(path, options, found)}")
    report(each for each in diagnostics if each.severity == "warning")


def _print_survey(path: Path, layout: Layout, found: Survey) -> None:
    packed = f", compressed with {layout.packing}" if layout.packing else ""
    print(f"{path}: {_FORMAT_NAMES.get(layout.container, layout.container)}{packed}, read with options:")
    print(f"  {shlex.join(_flags(_settings(layout)))}")
    print(f"  {summary([layout])}")
    _print_rows([("column", "meaning (--columns)", "type"), *_columns(layout)])
    if found.series:
        heading = ("device", "kind", "n", "min", "max", "from (UTC)", "to", "every", "gaps")
        _print_rows([heading, *map(_series_row, found.series[:SERIES_MAX])])
    if len(found.series) > SERIES_MAX:
        print(f"and {len(found.series) - SERIES_MAX} more; --json lists all")
    missing = "empty cells excluded" if layout.wide else f"without a value: {found.missing:,}"
    print(f"\nreadings: {found.readings:,} ({missing}, not numbers: {found.texts:,})")
    print(f"rows skipped: {found.left_out:,}")
    for example in found.examples:
        print(f"  {example}")


def _settings(layout: Layout) -> TableOptions:
    """The options that state what was detected."""
    text = layout.container == "text"
    header_line = layout.first_line - layout.unit_lines - 1 - "".join(layout.names).count("\n")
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
        header_line=header_line if text or layout.sheet else None,
    )


def _flags(options: TableOptions) -> Iterator[str]:
    for name, value in msgspec.to_builtins(options).items():
        if value not in ("", ()):
            yield f"--{name.replace('_', '-')}"
            yield ",".join(value) if name == "missing" else str(value)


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
        *(f"{datetime.fromtimestamp(each, UTC):%Y-%m-%d %H:%M}" for each in (series.first_s, series.last_s)),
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
    print()
    for row in shown:
        print("  ".join(map(set_cell_size, row, widths)).rstrip())


def _next_command(path: Path, options: TableOptions, found: Survey) -> str:
    kind = max((series.kind for series in found.series), key=lambda kind: "temp" in kind.lower())
    chosen = [] if kind == "temperature" else ["--set", f"kind={glob.escape(kind)}"]
    words = ["--input", str(path), *_flags(options), *chosen, "--plot", "hourly.png"]
    return f"birdhouse job run hourly {shlex.join(words)}"
