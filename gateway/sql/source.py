"""The view `source`: the rows of files under their own headings."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from msgspec.structs import replace

from gateway.mapreduce.columnar.chunks import Table
from gateway.mapreduce.data.bad_rows_limit import BadRowsLimit
from gateway.mapreduce.inputs.splits import BadFile, InputPlan, Selection, as_bad_file
from gateway.mapreduce.output.parquet import literal, quoted
from gateway.mapreduce.output.task_diagnostics import task_diagnostics
from gateway.sql.bad_rows import BadRows
from gateway.sql.cell_table import CellTable, load_cells
from gateway.sql.column_types import typed_columns
from gateway.sql.database import distinct_names
from gateway.sql.usage import QueryUsage
from gateway.tables import rules
from gateway.tables.causes import once_per_cause
from gateway.tables.columns.further_times import keeps_clock_text
from gateway.tables.options import TableOptions
from gateway.tables.parsing.recording_times import pattern_and_day
from underlay.diagnostics import Diagnostic
from underlay.errors import InputError

FILE_COLUMN = "filename"
_ABOUT_SERIES = (rules.COLUMN_GUESSED, rules.MIXED_SERIES, rules.SIMILAR_NAMES)
"""Warnings that do not apply to `source`, which has no devices, kinds or values."""


def source_of_files(
    database: Any,
    plan: InputPlan,
    options: TableOptions,
    selection: Selection,
    casts: dict[str, str],
    usage: QueryUsage,
    *,
    names_files: bool,
    limit: BadRowsLimit,
) -> tuple[list[Diagnostic], bool]:
    """Create `source`, with the columns of several files united by name. Raises InputError.

    Also returns whether a file may repeat rows that the plan has not marked.
    """
    groups = _alike(plan, needs_dates=bool(options.time_format or options.schema) or selection != Selection())
    headings = dict.fromkeys(name for tables in groups for name in tables[0].layout.names)
    file_column = quoted(distinct_names([*headings, FILE_COLUMN])[-1])
    bad_rows = BadRows(plan.tables, limit)
    rows = 0
    may_repeat = False
    selects: list[str] = []
    diagnostics: list[Diagnostic] = []
    of_columns: list[Diagnostic] = []
    for n, tables in enumerate(groups):
        cells = load_cells(database, f"source_cells{n}", tables, bad_rows.add)
        rows += len(cells)
        condition = _condition(cells, tables[0], selection)
        layout = tables[0].layout
        if layout.time and not plan.has_marked_repeats:
            may_repeat = may_repeat or cells.shares_instants(layout)
        cast_columns = {
            at: casts[name].format(f"c{at}") for at, name in enumerate(layout.names) if name in casts
        }
        layouts = [table.layout for table in tables]
        with as_bad_file():
            columns, warnings = typed_columns(cells, layout, options, cast_columns, layouts, usage)
        if names_files:
            files = ", ".join(literal(table.split.name) for table in tables)
            columns.append(f"[{files}][file + 1] AS {file_column}")
        selects.append(f"{cells.select(columns)} WHERE {condition}")
        diagnostics += _about_files(tables, options)
        if len(groups) > 1 and len(tables) == 1:
            diagnostics += (replace(warning, subjects=(tables[0].split.name,)) for warning in warnings)
        else:
            of_columns += warnings
    diagnostics = [*once_per_cause(diagnostics), *of_columns]
    diagnostics += task_diagnostics(bad_rows.result(rows))
    database.execute(f"CREATE VIEW source AS {united(selects)}")
    return diagnostics, may_repeat


def _alike(plan: InputPlan, *, needs_dates: bool) -> list[list[Table]]:
    """Group the files that have the same columns and notations. Raises BadFile if there are none.

    With `needs_dates`, the date from a file's name counts as a notation.
    """
    groups: dict[object, list[Table]] = {}
    for n, split in enumerate(plan.files):
        layout = split.layout
        if layout:
            time_format = layout.time_format if needs_dates else pattern_and_day(layout.time_format)[0]
            notation = layout.separator, layout.decimal, layout.time, time_format, layout.timezone
            # Each Parquet file gets a group of its own, because its types may differ from the others'.
            parquet_number = n if layout.container == "parquet" else None
            group = groups.setdefault((layout.names, notation, parquet_number), [])
            group.append(Table(len(group), split, layout))
    if not groups:
        raise BadFile("is empty", file=plan.paths[0])
    return list(groups.values())


def _condition(cells: CellTable, table: Table, selection: Selection) -> str:
    if selection == Selection():
        return "true"
    if not table.layout.time:
        hint = "name one with --columns t_event=NAME, or filter with WHERE"
        raise InputError("since and until need a column of times", file=table.split.name, hint=hint)
    time_s, _ = cells.add_times(table.layout)
    return f"{time_s} >= '{selection.since_s}' AND {time_s} < '{selection.until_s}'"


def _about_files(tables: list[Table], options: TableOptions) -> Iterator[Diagnostic]:
    for table in tables:
        for diagnostic in table.layout.diagnostics:
            if diagnostic.code == rules.DATE_FROM_NAME.code and keeps_clock_text(table.layout, options):
                pattern, _ = pattern_and_day(table.layout.time_format)
                hint = f"In `source`, the column stays text unless you add --time-format '{pattern}'."
                diagnostic = replace(diagnostic, hint=hint)
            if all(diagnostic.code != rule.code for rule in _ABOUT_SERIES):
                yield replace(diagnostic, subjects=(table.split.name,))


def united(selects: list[str]) -> str:
    """Combine queries with UNION ALL BY NAME, as a balanced tree because DuckDB limits the nesting depth."""
    half = len(selects) // 2
    if half:
        return f"({united(selects[:half])}) UNION ALL BY NAME ({united(selects[half:])})"
    return selects[0]
