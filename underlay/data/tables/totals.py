"""Finds the total below a table without times. In other tables, its missing time shows that it is no row."""

from __future__ import annotations

import re
from collections import deque
from contextlib import suppress
from math import isclose
from pathlib import Path

from msgspec.structs import replace

from underlay.data import rules
from underlay.data.tables.blocks import blocks
from underlay.data.tables.cells import number_of
from underlay.data.tables.headers import filled_rows
from underlay.data.tables.layout import Layout
from underlay.data.tables.rows import aligned_cells, is_filler

_LABEL = re.compile(r"(?i)((grand )?totals?|sum):?")
_ROUNDING = 1e-3
"""A spreadsheet adds its numbers before it rounds them."""


def with_total(path: Path, layout: Layout) -> Layout:
    """Leave out a last line such as `Total,12`. The word may be a name, so the numbers must confirm it."""
    if layout.time or layout.container not in ("text", "workbook"):
        return layout
    rows = (row for block in deque(blocks(path, layout), 2) for row in aligned_cells(block, layout))
    line, cells = max((row for row in rows if not is_filler(row[1], layout)), default=(0, []))
    label = next(filter(None, map(str.strip, cells)), "")
    notations = (replace(layout, decimal=sign) for sign in ".,")  # SQL's `source` decides that later
    if not _LABEL.fullmatch(label) or not any(_sums_up(path, each, line, cells) for each in notations):
        return replace(layout, total_line=0)
    problem = f"line {line}, {layout.separator.join(cells)!r:.60}, is read as a total and not as a row"
    return replace(layout, total_line=line).noting(rules.DATA_SKIPPED(problem))


def _sums_up(path: Path, layout: Layout, total_line: int, total: list[str]) -> bool:
    """Whether a number is the sum of its column, or the count of rows below a column of text."""
    sums: dict[int, float] = {}
    count = 0
    for line, cells in filled_rows(path, layout):
        if line < total_line and not is_filler(cells, layout):
            count += 1
            for at, number in _numbers(cells, layout).items():
                sums[at] = sums.get(at, 0.0) + number
    stated = _numbers(total, layout).items()
    return any(number and isclose(number, sums.get(at, count), rel_tol=_ROUNDING) for at, number in stated)


def _numbers(cells: list[str], layout: Layout) -> dict[int, float]:
    numbers: dict[int, float] = {}
    for at, cell in enumerate(cells):
        with suppress(ValueError, OverflowError):
            numbers[at] = float(number_of(cell, layout.decimal))
    return numbers
