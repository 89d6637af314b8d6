"""Yields the rows of a table with coordinates. `gateway.tables` unpacks, decodes and splits them."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from msgspec.structs import replace

from gateway.tables.detecting.named_header import SEPARATORS, find_header
from gateway.tables.detecting.sniffing import container_of, head_of, outline
from gateway.tables.layout import Layout
from gateway.tables.opening.blocks import blocks
from gateway.tables.opening.containers import sheet_names
from gateway.tables.option_checks import checked
from gateway.tables.parsing.cells import MISSING_WORDS, name_of
from gateway.tables.parsing.rows import cells_of
from topologies.spec.files.names import one_line
from topologies.spec.files.sites.columns import axes_of, measures_position, named_column
from topologies.spec.files.sites.records import PositionOptions, Record, Records
from underlay.errors import InputError

_HEAD_ROWS = 200
_UNIT = re.compile(r"(?i)[kcm]?m|ft|met(er|re)s?|°\s?[NSEW]?|deg(rees?)?([ _](north|east|[NSEW]))?")


def table_layout(path: Path, options: PositionOptions) -> Layout:
    """The format of a table, or of a workbook's first sheet with coordinates. Raises InputError."""
    container = container_of(path, *head_of(path), checked(options.table))
    if container.container == "workbook" and not options.table.sheet:
        for sheet in sheet_names(path, container.packing):
            with suppress(InputError):  # such as an empty sheet
                layout = _with_header(path, options._replace(table=replace(options.table, sheet=sheet)))
                if _is_header(layout.names, options.columns):
                    return layout
    return _with_header(path, options)


def _with_header(path: Path, options: PositionOptions) -> Layout:
    """Find a table's layout, with the first row that names coordinates as its header. Raises InputError."""
    # With a column of times, `outline` accepts a table without a header.
    layout = outline(path, replace(options.table, columns={"t_event": "1"}))
    is_numbered = any(options.columns.get(axis, "").isdecimal() for axis in ("x", "lat"))
    if layout.container not in ("text", "workbook") or options.table.header_line is not None or is_numbered:
        return layout
    empty_block = (1, b"\n")
    head = next(blocks(path, replace(layout, first_line=1)), empty_block)
    separators = layout.separator
    if layout.container == "text" and not options.table.separator:
        separators += SEPARATORS.strip(" ")  # a blank counts only if the layout already has it

    def names_axes(cells: list[str]) -> bool:
        return _is_header(list(map(name_of, cells)), options.columns)

    def is_plain_header(cells: list[str]) -> bool:
        return not cells[0].startswith("#") and names_axes(cells)

    # A comment may mention coordinates too.
    for is_header in (is_plain_header, names_axes):
        header = find_header(head, is_header, _HEAD_ROWS, separators)
        if header:
            names = tuple(map(name_of, header.cells))
            return replace(layout, separator=header.separator, names=names, first_line=header.next_line)
    return layout


def read_table(path: Path, layout: Layout, options: PositionOptions) -> Records:
    """Read each row as a point. Raises InputError."""
    header: list[str] = []
    for at, name in enumerate(map(one_line, layout.names), 1):
        if name in header:
            name = f"{name} (column {at})"
        header.append(name or f"column {at}")
    layout, units = below_units(path, layout, options.columns)
    records = Records(header=header, separator=layout.separator)
    records.units = {column: units[at] for at, column in enumerate(header) if at in units}
    missing = [word if isinstance(word, str) else f"{word:.15g}" for word in options.table.missing]
    for line, cells in rows_of(path, layout):
        if any(cells[len(header) :]):
            raise InputError(f"line {line} has {len(cells)} columns instead of {len(header)}")
        if cells[0].lower().rstrip(":") in ("total", "grand total"):
            records.left.append(f"the totals in line {line}")
            continue
        properties = {
            column: cell for column, cell in zip(header, cells, strict=False) if cell not in missing
        }
        records.points.append(Record(f"line {line}", properties))
    return records


def rows_of(path: Path, layout: Layout) -> Iterator[tuple[int, list[str]]]:
    """The rows below the header, without empty ones, comments and repeated headers."""

    def refuse(line: int, problem: str) -> None:
        raise InputError(f"line {line}: {problem}")

    header = list(map(one_line, layout.names))
    for block in blocks(path, layout):
        for line, written in cells_of(block, layout.separator, refuse):
            cells = [one_line(name_of(cell)) for cell in written]
            text = "".join(cells)
            # These surrogates stand for bytes that could not be decoded.
            if re.search("[\udc80-\udcff]", text):
                refuse(line, f"it is not valid {layout.encoding}")
            is_comment = text.startswith("#") and len(cells) != len(header)
            if text and not is_comment and cells != header:
                yield line, cells


def below_units(path: Path, layout: Layout, stated: Mapping[str, str]) -> tuple[Layout, dict[int, str]]:
    """If the first row gives units: the layout of the rows below it, and the units by column."""
    line, cells = next(rows_of(path, layout), (0, []))
    units = {index: cell.strip("()[]") for index, cell in enumerate(cells)}
    units = {index: unit for index, unit in units.items() if unit and unit.casefold() not in MISSING_WORDS}
    axes = _stated_axes(layout.names, stated) or list(filter(measures_position, layout.names))
    axis_units = [units[index] for index, name in enumerate(layout.names) if index in units and name in axes]
    axes_hold_data = not all(map(_UNIT.fullmatch, axis_units))
    only_other_columns_filled = bool(units) and not axis_units
    if not line or axes_hold_data or only_other_columns_filled:
        return layout, {}
    return replace(layout, first_line=line + 1), units


def _stated_axes(header: Sequence[str], stated: Mapping[str, str]) -> list[str]:
    return [named_column(stated[axis], header) for axis in ("x", "y", "lat", "lon") if axis in stated]


def _is_header(cells: Sequence[str], stated: Mapping[str, str]) -> bool:
    try:
        _stated_axes(cells, stated)
    except InputError:
        return False
    return axes_of(cells, stated) is not None
