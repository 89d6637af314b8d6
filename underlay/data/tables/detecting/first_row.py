"""Tells whether the first row of a table without times is its header.

The first of these rules that fits applies:

| The row has                                       | Example               | It is   |
|---------------------------------------------------|-----------------------|---------|
| A date, or only numbers                           | `3,0.81`              | data    |
| A word above numbers, and one that recurs below   | `wren,ERR`            | unclear |
| A word above a column of numbers                  | `bird,score`          | header  |
| A number, and a word that recurs in its column    | `wren,3`              | data    |
| A usual heading                                   | `site,0.5`            | header  |
| Several numbers that rise, as depths and years do | `variety,0.5,1.0`     | unclear |
| A fraction, a time or a long run of digits        | `wren,0.81`           | data    |
| Anything else                                     | `wren,hedge`          | unclear |

An unclear row is read as the header, and the output says so.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from itertools import pairwise
from typing import Literal

from underlay.data.tables.columns.headings import is_known
from underlay.data.tables.detecting.headers import SAMPLE_ROWS
from underlay.data.tables.parsing.cells import QUANTITY, is_marker
from underlay.data.tables.parsing.times import is_date

_MEASURED = re.compile(r"\d[.,:]\d|\d{5}")
"""Part of a fraction or a time, or more digits than a year has."""
_PLAIN_NUMBER = re.compile(r"-?\d+([.,]\d+)?")


def role_of_first_row(
    cells: Sequence[str], below: Sequence[Sequence[str]]
) -> Literal["header", "data", "unclear"]:
    """Judge a row by its cells and by the rows below it.

    >>> below = [["robin", "0.75"], ["tit", "0.92"]]
    >>> role_of_first_row(["wren", "0.81"], below), role_of_first_row(["bird", "score"], below)
    ('data', 'header')
    """
    columns = _filled_columns(cells, below)
    filled = [cell for cell, _ in columns]
    if any(map(is_date, filled)) or all(map(QUANTITY.fullmatch, filled)):
        return "data"
    words = [(cell, column) for cell, column in columns if not QUANTITY.fullmatch(cell)]
    above_numbers = [word for word, column in words if _are_numbers(column)]
    has_recurring_word = any(word in column for word, column in words)
    if not all(map(is_marker, above_numbers)):
        return "unclear" if has_recurring_word else "header"
    has_number = len(words) < len(columns) or bool(above_numbers)  # `NA` stands for one
    if has_number and has_recurring_word:
        return "data"
    if any(map(is_known, filled)):
        return "header"
    if _is_scale(filled):
        return "unclear"
    if any(_MEASURED.search(cell) and _is_like(cell, column) for cell, column in columns):
        return "data"
    return "unclear"


def _filled_columns(cells: Sequence[str], below: Sequence[Sequence[str]]) -> list[tuple[str, list[str]]]:
    """Each filled cell of the row, with the filled cells below it. A repeated header is no evidence."""
    rows = [row for row in below[:SAMPLE_ROWS] if row != cells]
    columns = []
    for at, cell in enumerate(cells):
        if cell.strip():
            column = [row[at].strip() for row in rows if at < len(row) and row[at].strip()]
            columns.append((cell.strip(), column))
    return columns


def _are_numbers(column: Sequence[str]) -> bool:
    values = [cell for cell in column if not is_marker(cell)]
    return 2 * sum(1 for cell in values if QUANTITY.fullmatch(cell)) > len(values)


def _is_scale(cells: Sequence[str]) -> bool:
    """Whether a row is one word, and then several numbers that rise from left to right."""
    _, *rest = cells
    if len(rest) < 2 or not all(map(_PLAIN_NUMBER.fullmatch, rest)):
        return False
    numbers = [float(cell.replace(",", ".")) for cell in rest]
    return all(left < right for left, right in pairwise(numbers))


def _is_like(cell: str, column: Sequence[str]) -> bool:
    """Whether the column has another cell that differs only in its letters and digits, or is empty."""
    return not column or _form(cell) in map(_form, column)


def _form(cell: str) -> str:
    if QUANTITY.fullmatch(cell):
        return "a number"
    return re.sub(r"\w+", "0", cell) if _MEASURED.search(cell) else "a word"
