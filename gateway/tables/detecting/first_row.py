"""Tells whether the first row of a table without times is its header.

The first of these rules that fits applies:

| The row has                                               | Example            | It is         |
|-----------------------------------------------------------|--------------------|---------------|
| Numbers with units, above numbers without                 | `room,2.4 GHz`     | header        |
| Only numbers, which differ and are far from their columns | `400,500,600`      | either        |
| A date, or only numbers                                   | `3,0.81`           | data          |
| A word above numbers, and one that recurs below           | `wren,ERR`         | likely header |
| A word above a column of numbers                          | `bird,score`       | header        |
| A number, and a word that recurs in its column            | `wren,3`           | data          |
| A usual heading                                           | `site,0.5`         | header        |
| Rising fractions that are near their columns              | `rye,0.5,1.0`      | either        |
| Other numbers that rise, as depths and years do           | `hole,-0.5,-1.0`   | likely header |
| A fraction, a time or a long run of digits, and ...       |                    |               |
| ... most numbers are far from their columns               | `oak,ash,202401`   | either        |
| ... they are not                                          | `wren,0.81`        | likely data   |
| Anything else                                             | `wren,hedge`       | likely header |

The output names a likely reading. If the row can be either, the user must choose.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from itertools import pairwise, starmap
from typing import Literal

from gateway.tables.columns.headings import is_known
from gateway.tables.detecting.headers import SAMPLE_ROWS
from gateway.tables.parsing.cells import QUANTITY, is_marker, quantities
from gateway.tables.parsing.times import is_date

_MEASURED = re.compile(r"\d[.,:]\d|\d{5}")
"""Part of a fraction or a time, or more digits than a year has."""
_PLAIN_NUMBER = re.compile(r"-?\d+([.,]\d+)?")


Role = Literal["header", "likely header", "either", "likely data", "data"]


def role_of_first_row(cells: Sequence[str], below: Sequence[Sequence[str]]) -> Role:
    """Judge a row by its cells and by the rows below it.

    >>> below = [["robin", "0.75"], ["tit", "0.92"]]
    >>> role_of_first_row(["wren", "0.81"], below), role_of_first_row(["bird", "score"], below)
    ('likely data', 'header')
    """
    columns = _filled_columns(cells, below)
    filled = [cell for cell, _ in columns]
    numbers = [(cell, column) for cell, column in columns if QUANTITY.fullmatch(cell)]
    words = [(cell, column) for cell, column in columns if not QUANTITY.fullmatch(cell)]
    if any(starmap(_is_row_date, columns)):
        return "data"
    has_recurring_word = any(word in column for word, column in words)
    if numbers and not has_recurring_word and all(starmap(_adds_unit, numbers)):
        return "header"
    far_count = sum(starmap(_is_far, numbers))
    if not words:
        return "either" if 1 < far_count == len(set(filled)) == len(filled) else "data"
    above_numbers = [word for word, column in words if _are_numbers(column)]
    if not all(map(is_marker, above_numbers)):
        return "likely header" if has_recurring_word else "header"
    has_number = bool(numbers or above_numbers)  # `NA` stands for one
    if has_number and has_recurring_word:
        return "data"
    if any(map(is_known, filled)):
        return "header"
    is_measured = any(_MEASURED.search(cell) and _is_like(cell, column) for cell, column in columns)
    if _is_scale(filled):
        return "either" if is_measured and not far_count else "likely header"
    if is_measured:
        return "either" if 2 * far_count > len(numbers) else "likely data"
    return "likely header"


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


def _is_row_date(cell: str, column: Sequence[str]) -> bool:
    """Whether a cell is a date, and not the heading of other numbers. `20250501` is a number too."""
    if not is_date(cell):
        return False
    return not _is_far(cell, column) if QUANTITY.fullmatch(cell) else not _are_numbers(column)


def _adds_unit(cell: str, column: Sequence[str]) -> bool:
    """Whether a number has a unit, and its column has numbers without one."""
    units = [_unit_of(other) for other in column if QUANTITY.fullmatch(other)]
    return bool(_unit_of(cell)) and _are_numbers(column) and not any(units)


def _unit_of(cell: str) -> str:
    _, unit = quantities([cell])
    return unit


def _is_far(cell: str, column: Sequence[str]) -> bool:
    """Whether a number lies outside its column's range, by more than that range and half of any value."""
    values = [_number_in(other) for other in column if QUANTITY.fullmatch(other)]
    if not values:
        return False
    least, most = min(values), max(values)
    margin = max(most - least, abs(least) / 2, abs(most) / 2)
    return not least - margin <= _number_in(cell) <= most + margin


def _number_in(cell: str) -> float:
    """A quantity's approximate size. The decimal sign is not known yet, so it may be either."""
    number = _PLAIN_NUMBER.search(cell)
    return float(number[0].replace(",", ".")) if number else 0.0


def _is_scale(cells: Sequence[str]) -> bool:
    """Whether a row is one word, and then several numbers that rise. Depths may all be negative."""
    _, *rest = cells
    if len(rest) < 2 or not all(map(_PLAIN_NUMBER.fullmatch, rest)):
        return False
    numbers = list(map(_number_in, rest))
    steps = list(pairwise(numbers))
    return all(left < right for left, right in steps) or all(0 >= left > right for left, right in steps)


def _is_like(cell: str, column: Sequence[str]) -> bool:
    """Whether the column has another cell that differs only in its letters and digits, or is empty."""
    return not column or _form(cell) in map(_form, column)


def _form(cell: str) -> str:
    if QUANTITY.fullmatch(cell):
        return "a number"
    return re.sub(r"\w+", "0", cell) if _MEASURED.search(cell) else "a word"
