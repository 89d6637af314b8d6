"""Replaces each workbook of an input by the sheets to read, which then count as files of their own.

Sheets of data with the same headings are one table. If a workbook has several tables, and the job could read
more than one of them, the user must choose. `checking.file_rules` then decides what the devices are.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import zip_longest
from pathlib import Path

from msgspec.structs import replace

from gateway.tables import rules
from gateway.tables.ambiguity import Ambiguous, Choice
from gateway.tables.columns.views import EVERYTHING, Wanted, columns_called, find_column, kinds_read
from gateway.tables.detecting.headers import first_rows, header_line_of
from gateway.tables.detecting.sheets import about_unread_sheets, sheet_tables
from gateway.tables.detecting.sniffing import blaming
from gateway.tables.detecting.untimed import untimed_outline
from gateway.tables.job_names import with_kinds_for_job
from gateway.tables.layout import Layout
from gateway.tables.opening import containers
from gateway.tables.opening.per_file import each_file, reads_file
from gateway.tables.opening.sheet_paths import sheet_of, sheet_path, workbook_of
from gateway.tables.options import ALL_SHEETS, SHEET_SEPARATOR, TableOptions
from gateway.tables.parsing.cells import name_of, number_of
from gateway.tables.schema import stated
from underlay.errors import InputError
from underlay.wording import abridged_list

_OTHER_FORMAT = re.compile(r"\.(csv|tsv|txt|json|jsonl|ndjson|parquet)\b", re.IGNORECASE)
"""Such files are not opened here, because a folder may have thousands."""

_Table = list[Layout]
"""The sheets that have the same headings."""


def sheets_of(
    paths: Sequence[Path], options: TableOptions, kind: str = "", wanted: Wanted = EVERYTHING
) -> dict[Path, list[Path]]:
    """The paths of the sheets to read, by workbook. Raises InputError.

    `kind` and `wanted` describe the job. A workbook is not listed if `with_sheet` finds its only sheet.
    """
    workbooks = [path for path in paths if not sheet_of(path) and not _OTHER_FORMAT.search(path.name)]
    if not workbooks:
        return {}
    with blaming(workbooks[0]):
        _, options = stated(options)
    choose = partial(_sheets_to_read, options=options, kind=kind, wanted=wanted)
    chosen = zip(workbooks, each_file(choose, workbooks), strict=True)
    return {path: [sheet_path(path, sheet) for sheet in sheets] for path, sheets in chosen if sheets}


def with_sheet_notes(files: dict[Path, Layout], options: TableOptions) -> dict[Path, Layout]:
    """Say in one line for each workbook which sheets are read, unless the user has chosen them."""
    by_workbook: dict[Path, list[Path]] = {}
    for path in filter(sheet_of, files):
        by_workbook.setdefault(workbook_of(path), []).append(path)
    if not by_workbook or stated(options)[1].sheet:
        return files
    noted = {}
    for workbook, paths in by_workbook.items():
        layout = files[paths[0]]
        read = list(map(sheet_of, paths))
        sheets = reads_file(containers.sheet_names)(workbook, layout.packing)
        if read == sheets:
            names = abridged_list(list(map(repr, read)), 3)
            note = rules.SEVERAL_SHEETS(f"the sheets {names} are read together", "Choose one with --sheet.")
        else:
            note = about_unread_sheets(read, sheets)
        noted[paths[0]] = layout.noting(note)
    return files | noted


def _sheets_to_read(path: Path, *, options: TableOptions, kind: str, wanted: Wanted) -> list[str]:
    """The names of the sheets, or none if the file is to be read as it is."""
    with blaming(path):
        packing = containers.packing_of(path)
        with containers.unpacked(path, packing) as file:
            if not file.read(8).startswith(containers.WORKBOOK_STARTS):
                return []
        if SHEET_SEPARATOR in options.sheet:
            return list(dict.fromkeys(filter(None, options.sheet.split(SHEET_SEPARATOR))))
        sheets = containers.sheet_names(path, packing)
        if options.sheet == ALL_SHEETS:
            return [sheet for sheet in sheets if any(containers.sheet_rows(path, packing, sheet))]
        if options.sheet or len(sheets) < 2:
            return []
        tables = _tables(path, Layout(container="workbook", packing=packing), options, sheets)
        if len(tables) > 1:
            usable = [table for table in tables if _may_be_read(path, table[0], options, kind, wanted)]
            if len(usable) != 1:
                raise _question(usable or tables)
            return [layout.sheet for layout in usable[0]]
        if tables and len(tables[0]) > 1:
            return [layout.sheet for layout in tables[0]]
        return []


def _tables(path: Path, workbook: Layout, options: TableOptions, sheets: list[str]) -> list[_Table]:
    """The sheets with data, grouped by their headings."""
    timed = list(sheet_tables(path, workbook, options, problems=[]))
    if timed:
        best = min(table.content for table in timed)
        return _by_headings([table.layout for table in timed if table.content == best])
    # Without times, a table differs from notes in headings that recur, or in a column of numbers.
    tables = _by_headings(list(_untimed_outlines(path, options, sheets)))
    return [table for table in tables if len(table) > 1 or _has_numbers(path, table[0])]


def _has_numbers(path: Path, layout: Layout) -> bool:
    """Whether a column has several numbers, and more numbers than other cells."""
    for column in zip_longest(*first_rows(path, layout), fillvalue=""):
        cells = list(filter(str.strip, column))
        numbers = 0
        for cell in cells:
            with suppress(ValueError):
                number_of(cell)
                numbers += 1
        if numbers >= 2 and numbers > len(cells) / 2:
            return True
    return False


def _untimed_outlines(path: Path, options: TableOptions, sheets: list[str]) -> Iterator[Layout]:
    for sheet in sheets:
        with suppress(InputError):  # such as an empty sheet
            layout = untimed_outline(path, replace(options, sheet=sheet))
            if header_line_of(layout):
                yield layout


def _by_headings(layouts: list[Layout]) -> list[_Table]:
    tables: dict[frozenset[str], _Table] = {}
    for layout in layouts:
        headings = frozenset(name_of(name).casefold() for name in layout.names) - {""}
        tables.setdefault(headings, []).append(layout)
    return list(tables.values())


def _may_be_read(path: Path, layout: Layout, options: TableOptions, kind: str, wanted: Wanted) -> bool:
    """Whether a table may have a kind or a column that the job names. A job that names none reads all."""
    names = wanted.numbers or wanted.columns
    if not layout.time:
        return not names or any(columns_called(name, list(layout.names)) for name in names)
    if not layout.wide:
        return True
    try:
        layout = with_kinds_for_job(path, layout, options, kind, wanted)
    except InputError:
        return True  # the job would ask about it
    if not layout.wide or (wanted.kinds and kinds_read(layout, wanted)):
        return True
    if wanted.kinds:
        return False
    return not names or any(find_column(layout, name) for name in names)


def _question(tables: list[_Table]) -> Ambiguous:
    choices = []
    for table in tables:
        sheets = [layout.sheet for layout in table]
        headings = abridged_list([name for name in table[0].names if name], 4)
        description = f"{abridged_list(list(map(repr, sheets)), 3)}, with {headings}"
        choices.append(Choice(description, TableOptions(sheet=SHEET_SEPARATOR.join(sheets))))
    everything = SHEET_SEPARATOR.join(choice.options.sheet for choice in choices)
    choices.append(Choice("all of these, like the files of a folder", TableOptions(sheet=everything)))
    return Ambiguous("its sheets hold different tables", choices)
