"""Finds the headings that are not in a table's first header: lines of units, and later headers."""

from __future__ import annotations

import re
from itertools import islice
from pathlib import Path

from msgspec.structs import replace

from underlay.data import rules
from underlay.data.tables.blocks import BLOCK_BYTES, blocks
from underlay.data.tables.cells import MISSING_WORDS, QUANTITY, name_of
from underlay.data.tables.layout import Layout
from underlay.data.tables.rows import cells_of
from underlay.errors import InputError

_UNIT_LINES_MAX = 2
"""Campbell's TOA5 has a line of units and a line such as `Avg,Smp`."""


def below_units(path: Path, layout: Layout) -> Layout:
    """Take the units from the lines between the header and the first row, and skip those lines."""
    found: list[list[str]] = []
    first = next(blocks(path, layout), (1, b"\n"))
    for line, cells in islice(cells_of(first, layout.separator), _UNIT_LINES_MAX):
        cells = [name_of(cell).strip("[]()") for cell in cells]
        if line != layout.first_line + len(found) or len(cells) != len(layout.names):
            break
        values = [cells[field.at] for field in layout.fields if field.numeric]
        timed = any(re.search(r"\d", cells[at]) for at in layout.time)
        if timed or any(map(QUANTITY.fullmatch, values)) or {"", *MISSING_WORDS}.issuperset(values):
            break
        found.append(cells)
    if not found or tuple(found[0]) == layout.names:
        return layout
    fields = tuple(replace(field, unit=field.unit or found[0][field.at]) for field in layout.fields)
    return replace(layout, fields=fields, first_line=layout.first_line + len(found), unit_lines=len(found))


def with_sections(path: Path, layout: Layout) -> Layout:
    """Follow later headers whose columns differ. Raises InputError if one lacks a column that is needed."""
    # A logger that is set to another zone writes another offset into the heading.
    heading = re.sub(r"(?<=GMT|UTC) ?[-+]\d.*", "", layout.names[layout.time[0]])
    is_whole = heading == layout.names[layout.time[0]]
    if not heading or heading.isdecimal() or not _may_recur(path, layout, heading):
        return layout
    sections, current, word = [], layout.names, heading.encode()
    unused: dict[str, int] = {}
    repeated = 0
    for block in (block for block in blocks(path, layout) if word in block[1]):
        for line, cells in cells_of(block, layout.separator):
            if not any(cell.strip() == heading if is_whole else heading in cell for cell in cells):
                continue
            if (names := tuple(map(name_of, cells))) == current:
                repeated = repeated or line
                continue
            if len(set(names) & set(layout.names)) < 2 and names[0].startswith("#"):
                continue
            for at in (layout.device, layout.kind, *layout.tags, *layout.time):
                if at >= 0 and layout.names[at] not in names:
                    problem = f"line {line} starts another table, without the column {layout.names[at]!r}"
                    raise InputError(problem, hint="save each table in a file of its own")
            current = names
            places = tuple(names.index(name) if name in names else -1 for name in layout.names)
            sections.append((line, len(names), places))
            unused = {name: line for name in names if name and name not in layout.names} | unused
    for name, line in unused.items():
        problem = f"the column {name!r} of the header in line {line} is not used"
        layout = layout.noting(rules.DATA_SKIPPED(problem, "Split the file there to read it."))
    if repeated and layout.first_line - layout.unit_lines > 2:
        hint = "If the lines above it name another device, split the file there."
        layout = layout.noting(rules.MIXED_SERIES(f"the header is repeated in line {repeated}", hint))
    return replace(layout, sections=tuple(sections))


def _may_recur(path: Path, layout: Layout, heading: str) -> bool:
    """Search the raw bytes for a second occurrence, which is much faster than reading rows."""
    if not layout.in_place or not heading.isascii():
        return True
    word, count, tail = heading.encode(), 0, b""
    with open(path, "rb") as file:
        while count < 2 and (chunk := file.read(BLOCK_BYTES)):
            # A search for one byte is faster still, and the rows rarely have all letters of the heading.
            count += (tail + chunk[: len(word) - 1]).count(word)
            count += chunk.count(word) if all(byte in chunk for byte in word) else 0
            tail = chunk[len(chunk) - len(word) + 1 :]
    return count > 1
