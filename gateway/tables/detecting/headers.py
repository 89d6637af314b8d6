"""Reads below a table's first header: the first rows, lines of units, and later headers."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from itertools import islice
from pathlib import Path

from msgspec.structs import replace

from gateway.meaning import unit_name
from gateway.tables import rules
from gateway.tables.columns.column_types import values_in
from gateway.tables.layout import Layout
from gateway.tables.opening.blocks import blocks
from gateway.tables.opening.per_file import reads_file
from gateway.tables.parsing.cells import MISSING_WORDS, QUANTITY, name_of
from gateway.tables.parsing.rows import aligned_cells, cells_of
from gateway.tables.parsing.times import is_date
from underlay.errors import InputError

SAMPLE_ROWS = 1000
_UNIT = re.compile(r"[(\[].+[)\]]|.*[%°/].*|[dD]eg.*|[kcmhµu]?([gmsVWJ]|Pa|Hz|Wh|bar)|mA|pp[mbt]|lu?x|dBm?")
UNIT_LINES_MAX = 2
"""The most lines of units below a header. Campbell's TOA5 has the units and a line such as `Avg,Smp`."""


def filled_rows(path: Path, layout: Layout) -> Iterator[tuple[int, list[str]]]:
    for block in blocks(path, layout):
        for line, cells in aligned_cells(block, layout):
            if "".join(cells).strip():
                yield line, cells


@reads_file
def has_rows(path: Path, layout: Layout) -> bool:
    """Whether there is more than a header. `empty_files` finds the other formats without rows."""
    return layout.container not in ("text", "workbook") or any(filled_rows(path, layout))


@reads_file
def first_rows(path: Path, layout: Layout) -> list[list[str]]:
    """Up to `SAMPLE_ROWS` rows, each at least as wide as the header."""
    width = len(layout.names)
    rows = []
    for _, cells in islice(filled_rows(path, layout), SAMPLE_ROWS):
        row = cells + [""] * (width - len(cells))
        if _is_other_header(row, layout):
            break
        rows.append(row)
    return rows


def header_line_of(layout: Layout) -> int:
    """The line of the header, or 0 if the columns only have numbers."""
    if layout.names == tuple(str(at + 1) for at in range(len(layout.names))):
        return 0
    breaks_in_headings = "".join(layout.names).count("\n")
    return layout.first_line - layout.unit_lines - layout.header_rows - breaks_in_headings


def skip_unit_rows(path: Path, layout: Layout) -> Layout:
    """Take the units from the lines between the header and the first row, and skip those lines."""
    if layout.container not in ("text", "workbook") or layout.has_payloads:
        return layout
    rows = list(islice(filled_rows(path, layout), 20))
    without_units = layout.fields
    has_units = False
    for n, (line, cells) in enumerate(rows[:UNIT_LINES_MAX]):
        follows_gap = line != layout.first_line
        if layout.time and follows_gap:
            break
        if not _are_units(list(map(name_of, cells)), below=rows[n + 1 :], layout=layout):
            break
        if not layout.time:  # nothing confirms the guess
            problem = f"line {line}, {layout.separator.join(cells)!r:.60}, is read as units and not as a row"
            layout = layout.noting(rules.DATA_SKIPPED(problem))
        fields = layout.fields
        shows_units = any(is_unit(name_of(cells[field.at])) for field in fields)
        # The first line has the units, unless only a later one looks like it.
        if n == 0 or (shows_units and not has_units):
            has_units = shows_units
            units = [name_of(cell).strip("[]()") for cell in cells]
            fields = tuple(replace(field, unit=field.unit or units[field.at]) for field in without_units)
            if shows_units:  # also for a job that names a column by its heading
                by_place = {field.at: field.unit for field in fields}
                columns = (
                    replace(each, unit=each.unit or by_place.get(each.at, "")) for each in layout.columns
                )
                layout = replace(layout, columns=tuple(columns))
        layout = replace(layout, fields=fields, first_line=line + 1, unit_lines=layout.unit_lines + 1)
    return layout


def has_data(cells: Iterable[str]) -> bool:
    """Whether a cell is a number or a time, which a line of units does not have."""
    return any(
        QUANTITY.fullmatch(cell.strip()) or re.search(r"\d[-:/.]\d", cell) or is_date(cell) for cell in cells
    )


def is_unit(cell: str) -> bool:
    """Whether a cell in a line below the header is a unit."""
    return bool(_UNIT.fullmatch(cell)) or unit_name(cell) != cell


def _are_units(cells: list[str], below: list[tuple[int, list[str]]], layout: Layout) -> bool:
    """Whether a row is a line of units.

    A line of words above numbers may also be data, such as `wren,ERR`. So in a table with times, the line
    must have no time. In any other table, one of its words must look like a unit.
    """
    if len(cells) != len(layout.names) or tuple(cells) == layout.names:
        return False
    if layout.time:
        words = [cells[field.at].strip("[]()") for field in layout.fields if field.numeric]
        has_time = any(re.search(r"\d", cells[at]) for at in layout.time)
        if has_time or any(map(QUANTITY.fullmatch, words)):
            return False
        # `NA` is a marker, but `nA` is a unit.
        return any(word == "nA" or (word and word.casefold() not in MISSING_WORDS) for word in words)
    if has_data(cells):
        return False
    above_numbers = []
    for _, row in below:
        for word, cell in zip(cells, row, strict=False):
            if QUANTITY.fullmatch(cell.strip()):
                above_numbers.append(word)
    return any(map(_UNIT.fullmatch, values_in(above_numbers)))


def recurring_heading(layout: Layout) -> str:
    """The text by which later headers are recognised, or "" if there is none."""
    if not layout.time or layout.header_rows > 1:
        return ""
    # A logger that is set to another zone writes another offset into the heading.
    heading = re.sub(r"(?<=GMT|UTC) ?[-+]\d.*", "", layout.names[layout.time[0]])
    return "" if heading.isdecimal() else heading


@reads_file
def with_sections(path: Path, layout: Layout) -> Layout:
    """Follow later headers whose columns differ. Raises InputError if one lacks a column that is needed."""
    heading = recurring_heading(layout)
    if not heading:
        return layout
    sections = []
    current = layout.names
    unused: dict[str, int] = {}
    repeat_line = 0  # the first line that repeats the header above it
    for line, names in _later_headers(path, layout, heading):
        if names == current:
            repeat_line = repeat_line or line
            continue
        shared_names = set(names) & set(layout.names)
        is_comment = len(shared_names) < 2 and names[0].startswith("#")
        if is_comment:
            continue
        _check_needed_columns(layout, line, names)
        current = names
        places = _places_in(names, layout.names)
        sections.append((line, len(names), places))
        unused = {name: line for name in names if name and name not in layout.names} | unused
    for name, line in unused.items():
        problem = f"the column {name!r} of the header in line {line} is not used"
        layout = layout.noting(rules.DATA_SKIPPED(problem, "Split the file there to read it."))
    # The first header has lines above it, so the repeated one may have some too.
    has_preamble = layout.first_line - layout.unit_lines > 2
    if repeat_line and has_preamble:
        hint = "If the lines above it name another device, split the file there."
        layout = layout.noting(rules.MIXED_SERIES(f"the header is repeated in line {repeat_line}", hint))
    return replace(layout, sections=tuple(sections))


def _later_headers(path: Path, layout: Layout, heading: str) -> Iterator[tuple[int, tuple[str, ...]]]:
    """Yield the line and the names of each row that has the heading."""
    is_whole_cell = heading == layout.names[layout.time[0]]
    for block in blocks(path, layout):
        _, data = block
        if heading.encode() not in data:
            continue
        for line, cells in cells_of(block, layout.separator):
            if is_whole_cell:
                has_heading = heading in map(str.strip, cells)
            else:
                has_heading = any(heading in cell for cell in cells)
            if has_heading:
                yield line, tuple(map(name_of, cells))


def _places_in(later: tuple[str, ...], first: tuple[str, ...]) -> tuple[int, ...]:
    """Where a later header has each heading of the first, or -1. Equal headings keep their order."""
    places = {name: iter([at for at, other in enumerate(later) if other == name]) for name in first}
    return tuple(next(places[name], -1) for name in first)


def _check_needed_columns(layout: Layout, line: int, names: tuple[str, ...]) -> None:
    needed_tags = () if layout.format_name else layout.tags  # in InfluxDB, each table has its own tags
    for at in (layout.device, layout.kind, *needed_tags, *layout.time):
        if at >= 0 and layout.names[at] not in names:
            problem = f"line {line} starts another table, without the column {layout.names[at]!r}"
            raise InputError(problem, hint="save each table in a file of its own")


def _is_other_header(cells: list[str], layout: Layout) -> bool:
    """Whether the row is a header with different columns. `with_sections` handles such headers later."""
    names = tuple(filter(None, map(name_of, cells)))
    # A set, because a buoy writes `MM` both above its months and for each missing value.
    shared = {name for name in set(names).intersection(layout.names) if not name.isdecimal()}
    return len(shared) > 1 and names != tuple(filter(None, layout.names))
