"""Joins a header of two rows, as spreadsheets with merged cells and pandas with two levels write it.

    time, north,   , south,
        , temp,  rh, temp,  rh

has the headings `time`, `north temp`, `north rh`, `south temp` and `south rh`.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from pathlib import Path

from msgspec.structs import replace

from gateway.tables.columns.column_types import values_in
from gateway.tables.columns.headings import places_of
from gateway.tables.detecting.headers import has_data, header_line_of, is_unit
from gateway.tables.layout import Layout
from gateway.tables.opening.blocks import text_blocks
from gateway.tables.options import TableOptions
from gateway.tables.parsing.cells import name_of
from gateway.tables.parsing.times import is_date


def join_two_level_header(layout: Layout, rows: Mapping[int, list[str]], options: TableOptions) -> Layout:
    """Join the header with the line above or below it, if the headings are distinct only then.

    `rows` maps line numbers to cells.
    """
    line = header_line_of(layout)
    width = len(layout.names)
    if options.header_line or _are_distinct(layout.names[1:]):
        return layout
    for first in (line - 1, line):
        upper = [name_of(cell) for cell in rows.get(first, [])]
        lower = [name_of(cell) for cell in rows.get(first + 1, [])]
        if len(upper) != width or len(lower) != width or not _are_levels(upper, lower):
            continue
        # pandas writes the name of the index in a third row.
        index, *others = rows.get(first + 2, [""])
        has_index = bool(index.strip()) and not has_data([index]) and not any(others)
        header_rows = 3 if has_index else 2
        candidate = joined(layout, rows, first, count=header_rows)
        first_row = rows.get(candidate.first_line, [])
        if upper[0] and lower[0] and not any(map(is_date, first_row)):
            continue  # in a table without times, a line of words may be the first row
        if _are_distinct(candidate.names[1:]) and not renames_stated_column(layout, candidate, options):
            return candidate
    return layout


def renames_stated_column(layout: Layout, candidate: Layout, options: TableOptions) -> bool:
    """Whether joining the header would rename a column that the user has named."""
    stated = options.column_map().values()
    return any(places_of(name, layout.names) and not places_of(name, candidate.names) for name in stated)


def joined(layout: Layout, rows: Mapping[int, list[str]], first: int, *, count: int) -> Layout:
    """The layout whose header is the two or three lines from `first`."""

    def headings_in(line: int) -> list[str]:
        return [name_of(cell) for cell in rows.get(line, [""])]

    names = []
    group = ""
    for above, below in zip(headings_in(first), headings_in(first + 1), strict=False):
        if below:
            group = above or group  # a merged cell has its text in its first column
            names.append(f"{group} {below}".strip())
        else:
            group = ""
            names.append(above)
    if count == 3:
        names[0] = headings_in(first + 2)[0]
    return replace(layout, names=tuple(names), first_line=first + count, header_rows=count, unit_lines=0)


def join_aligned_header(path: Path, layout: Layout, first: int) -> Layout | None:
    """Join the lines `first` and `first + 1` of a table that is aligned with blanks.

    Each upper word belongs to the heading below it. None if the upper line is not aligned, like a title.
    """
    if layout.separator != " " or first < 1:
        return None
    _, head = next(text_blocks(path, layout))
    lines = head.decode(errors="replace").split("\n")[first - 1 : first + 1]
    if len(lines) < 2 or "  " not in lines[0].strip():
        return None
    upper, lower = (list(re.finditer(r"\S+", line)) for line in lines)
    if not lower or upper[0].start() < lower[0].end() or has_data(lines[0].split()):
        return None
    words_above: list[list[str]] = [[] for _ in lower]
    at = next_start = -1
    for word in reversed(upper):
        overlaps = [min(word.end(), below.end()) - max(word.start(), below.start()) for below in lower]
        if max(overlaps) >= 0:
            at = overlaps.index(max(overlaps))
        elif word.end() + 1 != next_start:  # otherwise it begins a phrase, as in `Hi Solar` above `Rad.`
            return None
        words_above[at].insert(0, word[0])
        next_start = word.start()
    names = tuple(" ".join([*above, below[0]]) for above, below in zip(words_above, lower, strict=True))
    return replace(layout, names=names, first_line=first + 2, header_rows=2, unit_lines=0)


def skip_underline(layout: Layout, rows: Mapping[int, list[str]]) -> Layout:
    """Skip a line that underlines the header. In a single column, dashes are a missing value."""
    text = "".join(rows.get(layout.first_line, []))
    if len(layout.names) > 1 and re.fullmatch(r"[-=_+ ]{4,}", text.strip()):
        return replace(layout, first_line=layout.first_line + 1, unit_lines=1)
    return layout


def _are_levels(upper: list[str], lower: list[str]) -> bool:
    """Whether two lines are the levels of one header. A title or a line of units is not a level."""
    if has_data([*upper, *lower]) or not any(upper[1:]) or upper[0].startswith("#"):
        return False
    return bool(values_in(lower[1:])) and not any(map(is_unit, lower))


def _are_distinct(names: Sequence[str]) -> bool:
    return all(names) and len(set(names)) == len(names)
