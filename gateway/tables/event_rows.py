"""Reads a log of observations, such as a camera's list of pictures: a time and a size in each row."""

from __future__ import annotations

import re
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from gateway.tables.columns.headings import listed
from gateway.tables.columns.stated_columns import find_column
from gateway.tables.columns.views import Wanted
from gateway.tables.layout import Layout
from gateway.tables.opening.blocks import blocks
from gateway.tables.options import TableOptions
from gateway.tables.parsing.cells import number_of
from gateway.tables.parsing.rows import Reading, readings
from gateway.tables.rules import COLUMN_GUESSED
from gateway.tables.selection import layouts_for
from underlay.errors import InputError
from underlay.sizes import size_bytes

_UNIT = r"(?P<unit>[kmg]i?b|b|(?:kilo|mega|[km])?(?:byte|bit)s?)"
_SIZE_KEY = re.compile(rf"(file|image|picture|photo|payload)?(size|(size(in)?)?{_UNIT})(?<!^b)")
"""The headings that are taken for the size, in lower case and without punctuation."""
_HEADING_UNIT = re.compile(rf"(?:^|[\W_]|size){_UNIT}[)\]]?$", re.IGNORECASE)
_CELL_UNIT = re.compile(rf"\s*{_UNIT}$", re.IGNORECASE)


class EventRow(NamedTuple):
    line: int
    device: str
    kind: str
    """Empty unless a column has it."""
    t_event: float
    size_bytes: int


def event_rows(path: Path, options: TableOptions, *, with_sizes: bool) -> tuple[list[EventRow], Layout]:
    """All rows in the order of time, also those that repeat another. Raises InputError for a bad one."""
    wanted = Wanted(attributes=("device",), rows=True, counts=True)
    (layout,) = layouts_for([path], replace(options, shape="events"), missed="keep", wanted=wanted)
    size_of = _size_parser(layout, options) if with_sizes else lambda _: 0
    if layout.device < 0 and len(layout.names) > len(layout.time) + with_sizes + (layout.kind >= 0):
        hint = "If a column names the cameras, use --columns device=NAME."
        layout = layout.noting(COLUMN_GUESSED("all rows count as those of one camera", hint))
    layout = replace(layout, wide=False, fields=(), named=(), sequence=-1, t_gen=-1, copies=None)

    def refuse(line: int, problem: str) -> None:
        raise InputError(f"line {line}: {problem}", hint="correct or remove the row")

    def complete(reading: Reading, cells: list[str]) -> Reading:
        if not reading.device or (layout.kind >= 0 and not reading.kind):
            raise ValueError("the device or the kind is empty")
        return reading._replace(fields={"value": size_of(cells)})

    rows = [
        EventRow(row.sequence + 1, row.device, row.kind if layout.kind >= 0 else "", row.t_event, row.value)
        for row in readings(layout, blocks(path, layout), Reading, refuse, complete=complete)
    ]
    return sorted(rows, key=lambda row: row.t_event), layout


def _size_parser(layout: Layout, options: TableOptions) -> Callable[[list[str]], int]:
    """A function from a row's cells to its size. A unit in the cell precedes one in the heading."""
    matches = [_SIZE_KEY.fullmatch(re.sub(r"[\W_]", "", name.lower())) for name in layout.names]
    if stated := options.column_map().get("value"):
        at = find_column(stated, layout.names)
    else:
        places = [at for at, match in enumerate(matches) if match]
        if len(places) != 1:
            problem = f"cannot tell which of {listed(layout.names)} is the size"
            raise InputError(
                problem, hint='set columns = { value = "HEADING" }, or payload_bytes for all rows'
            )
        (at,) = places
    in_heading = matches[at] or _HEADING_UNIT.search(layout.names[at])

    def size_of(cells: list[str]) -> int:
        cell = cells[at].strip()
        unit = _CELL_UNIT.search(cell) or in_heading
        symbol = re.sub(r"(ILO|EGA)?BYTES?", "B", ((unit and unit["unit"]) or "B").upper())
        try:
            number = number_of(_CELL_UNIT.sub("", cell), layout.decimal)
            size = round(number * size_bytes(f"1{symbol}"))
        except (ValueError, OverflowError):
            raise ValueError(f"the size {cell!r:.40} is not a number of bytes, kB or MB") from None
        if symbol == "B" and size != number:
            raise ValueError(f"the size {number} is no whole number of bytes, and no other unit is stated")
        return size

    return size_of
