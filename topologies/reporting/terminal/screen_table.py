"""Fits the table of key figures into the terminal's width.

A contender is an architecture, a combination of swept settings, or both (see `answer.contenders`). An entry
is one figure, with a cell for each contender (see `key_figures`).
"""

from __future__ import annotations

import re
import textwrap
from collections.abc import Collection, Sequence

from rich.cells import cell_len
from rich.text import Text

from topologies.reporting.key_figures import Entry

_GAP = 2


def side_by_side(names: Sequence[str], entries: Sequence[Entry], width: int) -> list[Text] | None:
    """A column for each contender, or None if they do not fit."""
    rows = [[entry.label, *entry.cells] for entry in entries]
    # Column 0 holds the labels, so the contenders' columns start at 1.
    best = {(row, contender + 1) for row, entry in enumerate(entries) for contender in sorted(entry.best)}
    on_one_line = [[name] for name in names]
    on_several_lines = [re.split(r"(?<=[/=-])", name) for name in names]  # break after /, = and -
    for headings in (on_one_line, on_several_lines):
        lines = laid_out([[], *headings], rows, best)
        if max(line.cell_len for line in lines) <= width:
            return lines
    return None


def one_below_another(
    names: Sequence[str], entries: Sequence[Entry], width: int
) -> tuple[list[Text], list[Entry]]:
    """A row for each contender. Returns the lines, and the most important entries that fit into them."""
    keys, names = _shortened_names(names, width)
    shown = list(entries)
    while True:
        headings = [textwrap.wrap(entry.label.strip(), 10, break_long_words=False) for entry in shown]
        rows = [[name, *(entry.cells[n] for entry in shown)] for n, name in enumerate(names)]
        best = {(row, column + 1) for column, entry in enumerate(shown) for row in sorted(entry.best)}
        lines = laid_out([keys, *headings], rows, best)
        if len(shown) == 1 or max(line.cell_len for line in lines) <= width:
            return lines, shown
        shown.remove(least_important(shown))


def least_important(entries: Sequence[Entry]) -> Entry:
    """The entry with the highest priority number, and among equals the last one."""
    return max(reversed(entries), key=lambda entry: entry.priority)


def _shortened_names(names: Sequence[str], width: int) -> tuple[list[str], list[str]]:
    """Fit the names into half of `width`. Return the lines of their heading, and the names.

    If a name is too long, all keys move to the heading: `star/hosts=3` becomes `star/3` under `/hosts`.
    A name that is still too long loses its middle.
    """
    name_width = width // 2
    if max(map(cell_len, names)) <= name_width:
        return [], list(names)
    keys = [f"/{key}"[:name_width] for key in re.findall(r"([^/=]+)=", names[0])]
    end_length = width // 6
    short_names: list[str] = []
    for name in names:
        short_name = re.sub(r"[^/=]+=", "", name)
        if cell_len(short_name) > name_width:
            short_name = f"{short_name[:end_length]}…{short_name[-end_length:]}"
        short_names.append(short_name)
    return keys, short_names


def laid_out(
    headings: Sequence[Sequence[str]], rows: Sequence[Sequence[str]], bold: Collection[tuple[int, int]] = ()
) -> list[Text]:
    """Align a table. `headings` has the lines above each column, and `bold` each best (row, column)."""
    depth = max(map(len, headings))
    # Pad the shorter headings at the top, and turn these columns into rows.
    padded_headings = [[""] * (depth - len(heading)) + list(heading) for heading in headings]
    heading_rows = list(zip(*padded_headings, strict=True))
    columns = zip(*heading_rows, *rows, strict=True)
    widths = [max(map(cell_len, cells)) for cells in columns]
    lines = []
    # The heading rows get negative numbers, so that the data rows count from 0 as in `bold`.
    for row, (label, *cells) in enumerate([*heading_rows, *rows], start=-depth):
        line = Text(label + " " * (widths[0] - cell_len(label)))
        for column, cell in enumerate(cells, start=1):
            line.append(" " * (_GAP + widths[column] - cell_len(cell)))
            style = ""
            if row < 0:
                style = "bold"
            elif (row, column) in bold:
                style = "bold green"
            line.append(cell, style)
        line.rstrip()
        lines.append(line)
    return lines
