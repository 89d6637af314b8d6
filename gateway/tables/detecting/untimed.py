"""Gives a table without times its layout. Its rows are events, for jobs that do not use the time."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from msgspec.structs import replace

from gateway.tables import rules
from gateway.tables.ambiguity import Ambiguous, Choice
from gateway.tables.columns.time_columns import has_timestamps
from gateway.tables.detecting.first_row import role_of_first_row
from gateway.tables.detecting.header_rows import join_two_level_header
from gateway.tables.detecting.header_search import no_header_error
from gateway.tables.detecting.headers import (
    filled_rows,
    first_rows,
    has_data,
    header_line_of,
    skip_unit_rows,
)
from gateway.tables.detecting.known_formats import known_formats
from gateway.tables.detecting.notations import shown_decimal
from gateway.tables.detecting.partial_schemas import fits, matched, skip_rules_of
from gateway.tables.detecting.skipped_rows import with_skipped_rows
from gateway.tables.detecting.sniffing import blaming, outline, with_roles
from gateway.tables.detecting.totals import note_total_rows
from gateway.tables.layout import Layout
from gateway.tables.opening.blocks import blocks
from gateway.tables.opening.per_file import reads_file
from gateway.tables.options import TableOptions
from gateway.tables.parsing.cells import decimal_sign
from gateway.tables.parsing.missing_times import has_time
from gateway.tables.parsing.rows import aligned_cells
from underlay.diagnostics import Diagnostic

_ALL_ARE_DATA = "If it is a row of data, use --header-line 0."


@reads_file
def untimed_layout(path: Path, options: TableOptions) -> Layout:
    """The layout of a file that has no column of times. Raises InputError."""
    with blaming(path):
        columns = {role: column for role, column in options.column_map().items() if role != "t_event"}
        options = replace(options, columns=columns or "")
        layout = skip_unit_rows(path, untimed_outline(path, options))
        rows = first_rows(path, layout)
        layout = with_roles(path, layout, rows, replace(options, shape="events"), longer=(), timed=False)
        decimal, number = shown_decimal(path, layout, rows)
        decimal = options.decimal or decimal or decimal_sign([number], layout.separator)
        for schema in known_formats():  # such as BirdNET's table of a recording without a time in its name
            if fits(schema, layout.names, rows):
                skip_rules = skip_rules_of(matched(schema, layout.names, rows))
                layout = with_skipped_rows(path, replace(layout, skip_rules=skip_rules))
                break
        layout = replace(layout.with_missing(options), decimal=decimal)
        return note_total_rows(path, layout)


@reads_file
def note_empty_time_column(path: Path, layout: Layout) -> Layout:
    """Mark a table that has a column of times, but no time in it. Reading stops at the first time."""
    if not layout.time or layout.has_payloads:
        return layout
    if any(has_time(cells, layout) for _, cells in filled_rows(path, layout)):
        return layout
    return replace(layout, has_no_times=True)


def about_unread_times(path: Path, layout: Layout) -> Iterator[Diagnostic]:
    """Say how to read the times of a table that has no header, and so is read without them."""
    if layout.time or header_line_of(layout) or layout.container not in ("text", "workbook"):
        return
    rows = first_rows(path, layout)
    for at, cells in enumerate(zip(*rows, strict=False)):
        if has_timestamps(cells):
            problem = f"column {at + 1} has times, but without a header you must name the column of values"
            yield rules.COLUMN_GUESSED(problem, f"To read them, {no_header_error(layout, rows[0]).hint}.")
            return


def untimed_outline(path: Path, options: TableOptions) -> Layout:
    """Find the header of a table without times. Raises InputError.

    Without times, any row of words looks like a header. So only the first row that is no title can be one.
    """
    if options.header_line:
        return outline(path, options)
    # Pretend that there is no header and that column 1 is the time. That finds the format and the width.
    numbered = outline(path, replace(options, columns="t_event=1", header_line=0))
    if numbered.container not in ("text", "workbook") or options.header_line == 0:
        return numbered
    if numbered.separator == " " and not options.separator and ".csv" in path.suffixes:
        return untimed_outline(path, replace(options, separator=","))  # one column, such as of species
    width = min(numbered.row_widths, default=len(numbered.names))
    # In a single column of words, every line has been taken for a title.
    first_block = next(blocks(path, numbered), None) or next(blocks(path, replace(numbered, first_line=1)))
    rows = dict(aligned_cells(first_block, numbered))
    for line, cells in rows.items():
        filled = list(filter(str.strip, cells))
        if not filled or filled[0].startswith("# "):
            continue
        below = [row for at, row in rows.items() if at > line]
        if _is_title(cells, below, width):
            continue
        role = role_of_first_row(cells, below)
        shown = f"line {line}, {numbered.separator.join(cells)!r:.60},"
        if role == "data":
            return _from_line(numbered, line, rows)
        if role == "likely data":
            hint = f"If it is the header, use --header-line {line}."
            note = rules.HEADER_GUESSED(f"{shown} is read as a row of data", hint)
            return _from_line(numbered, line, rows).noting(note)
        layout = outline(path, replace(options, header_line=line))
        joined_layout = join_two_level_header(layout, rows, options)
        if joined_layout.header_rows > 1 and has_data(rows.get(joined_layout.first_line, [])):
            return replace(joined_layout, diagnostics=numbered.diagnostics)
        if role == "either":
            choices = [
                Choice("it is the header", TableOptions(header_line=line)),
                Choice("it is a row of data", TableOptions(header_line=0)),
            ]
            raise Ambiguous(f"{shown} may be the header or a row of data", choices, file=path)
        if role == "likely header":
            layout = layout.noting(rules.HEADER_GUESSED(f"{shown} is read as the header", _ALL_ARE_DATA))
        return layout
    return numbered


def _is_title(cells: list[str], below: list[list[str]], width: int) -> bool:
    """Whether a row is a title, which fills at most half of the table's columns.

    In a table of two columns, one empty cell may also be a missing heading or value, as in pandas' `,count`.
    There, a row is a title only if a header follows it.
    """
    if len(list(filter(str.strip, cells))) > width / 2:
        return False
    if not len(cells) == width == 2:
        return True
    filled_below = [row for row in below if "".join(row).strip()]
    if not filled_below or not cells[0].strip():
        return False
    return role_of_first_row(filled_below[0], filled_below[1:]) == "header"


def _from_line(numbered: Layout, line: int, rows: dict[int, list[str]]) -> Layout:
    """Start a table without a header at `line`. A mostly empty row above it may be a title, or data."""
    layout = replace(numbered, first_line=line)
    for at, cells in rows.items():
        if at < line and len(cells) == len(numbered.names) and "".join(cells).strip():
            problem = f"line {at}, {layout.separator.join(cells)!r:.60}, is read as a title"
            return layout.noting(rules.HEADER_GUESSED(problem, _ALL_ARE_DATA))
    return layout
