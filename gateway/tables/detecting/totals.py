"""Finds the total in the last row of a table without times.

In a table with times, such a row is left out anyway, because it has no time.
"""

from __future__ import annotations

import re
from collections import defaultdict
from contextlib import suppress
from math import isclose
from pathlib import Path

from msgspec.structs import replace

from gateway.tables import rules
from gateway.tables.detecting.headers import filled_rows
from gateway.tables.layout import Layout
from gateway.tables.opening.blocks import blocks
from gateway.tables.parsing.cells import number_of
from gateway.tables.parsing.missing_times import TOTAL_LABEL
from gateway.tables.parsing.rows import is_filler
from underlay.wording import abridged_list

_ROUNDING = 1e-3
"""The relative tolerance of a total. A spreadsheet adds its numbers before it rounds them."""


def note_total_rows(path: Path, layout: Layout) -> Layout:
    """Skip a last row such as `Total,12` if it holds the sums. Warn of other rows with such a label."""
    if layout.time or layout.container not in ("text", "workbook"):
        return layout
    layout = replace(layout, total_lines=())
    if not any(re.search(rb"total|sum\b", data.lower()) for _, data in blocks(path, layout)):
        return layout
    rows = filled_rows(path, layout)
    lines = [line for line, cells in rows if any(TOTAL_LABEL.fullmatch(cell.strip()) for cell in cells)]
    # Both decimal signs are tried, because SQL's `source` chooses one later.
    if lines and any(_is_final_sum(path, layout, lines[-1], decimal) for decimal in ".,"):
        line = lines.pop()
        skipped = rules.DATA_SKIPPED(f"the total in line {line} is not read as a row")
        layout = replace(layout, total_lines=(line,)).noting(skipped)
    if lines:
        problem = f"rows labelled as totals are read too: line {abridged_list(list(map(str, lines)), 8)}"
        layout = layout.noting(rules.MALFORMED_ROW(problem, "Remove them if they sum up other rows."))
    return layout


def _is_final_sum(path: Path, layout: Layout, total_line: int, decimal: str) -> bool:
    """Whether a line is the last row, and each of its numbers is the sum of the column above it."""
    sums = defaultdict[int, float](float)
    totals: dict[int, float] = {}
    for line, cells in filled_rows(path, layout):
        if is_filler(cells, layout):
            continue
        if line > total_line:
            return False
        for at, cell in enumerate(cells):
            with suppress(ValueError, OverflowError):
                number = float(number_of(cell, decimal))
                if line == total_line:
                    totals[at] = number
                else:
                    sums[at] += number
    return bool(totals) and all(isclose(totals[at], sums[at], rel_tol=_ROUNDING) for at in totals)
