"""Finds which sheets of a workbook hold its data, and which hold notes. `sheet_selection` chooses."""

from __future__ import annotations

from collections.abc import Iterator
from enum import IntEnum
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from gateway.tables import rules
from gateway.tables.columns.event_logs import EVENT_KIND
from gateway.tables.detecting.headers import first_rows
from gateway.tables.detecting.notations import evidence_in
from gateway.tables.detecting.sniffing import with_names, with_roles
from gateway.tables.layout import Layout
from gateway.tables.opening.containers import sheet_names
from gateway.tables.options import TableOptions
from gateway.tables.parsing.recording_times import lacks_date
from underlay.diagnostics import Diagnostic
from underlay.errors import InputError


class Content(IntEnum):
    """What a sheet holds. The lowest value in a workbook marks its data."""

    TIMES_AND_NUMBERS = 0
    TIMES = 1
    TIMES_OF_DAY = 2
    NO_ROWS = 3


class SheetTable(NamedTuple):
    content: Content
    layout: Layout
    """Its columns have their roles."""


def with_sheet(path: Path, layout: Layout, options: TableOptions) -> Layout:
    """Choose a workbook's first sheet with data, unless it has one already. Raises InputError."""
    if layout.container != "workbook" or layout.sheet:
        return layout
    sheets = sheet_names(path, layout.packing)
    if len(sheets) == 1:
        return replace(layout, sheet=sheets[0])
    problems: list[InputError] = []
    tables = []
    for table in sheet_tables(path, layout, options, problems):
        tables.append(table)
        if table.content == Content.TIMES_AND_NUMBERS:
            break
    if not tables:
        raise InputError("; ".join(map(str, problems)) or "has no visible sheet")
    chosen = min(tables, key=lambda table: table.content).layout.sheet
    return replace(layout, sheet=chosen).noting(about_unread_sheets([chosen], sheets))


def sheet_tables(
    path: Path, layout: Layout, options: TableOptions, problems: list[InputError]
) -> Iterator[SheetTable]:
    """Yield the sheets that have a column of times. For each other sheet, add the reason to `problems`."""
    for sheet in sheet_names(path, layout.packing):
        try:
            named = with_names(path, replace(layout, sheet=sheet), options)
            rows = first_rows(path, named)
            table = with_roles(path, named, rows, options, [(path, named)])
            evidence = evidence_in(path, table, rows, options)
        except InputError as error:
            problems.append(InputError(error.problem, key=f"sheet {sheet!r}", hint=error.hint))
            continue
        if not rows:
            yield SheetTable(Content.NO_ROWS, table)
        elif lacks_date(evidence.time_format) and not options.time_format:
            yield SheetTable(Content.TIMES_OF_DAY, table)
        elif table.kind_name == EVENT_KIND:
            yield SheetTable(Content.TIMES, table)
        else:
            yield SheetTable(Content.TIMES_AND_NUMBERS, table)


def about_unread_sheets(read: list[str], sheets: list[str]) -> Diagnostic:
    if len(read) == 1:
        problem = f"only the sheet {read[0]!r} of {', '.join(map(repr, sheets))} is read"
        return rules.DATA_SKIPPED(problem, "Choose one with --sheet.")
    unread = ", ".join(repr(sheet) for sheet in sheets if sheet not in read)
    problem = f"{len(read)} sheets with the same headings are read, but not {unread}"
    return rules.DATA_SKIPPED(problem, "Choose others with --sheet.")
