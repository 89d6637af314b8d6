"""Decides once for each file and column whether a number such as -9999 is a value.

An error code is no value if no other value of its column reaches a tenth of it. If another value is at or
below it, it is a number. In between, it is doubtful. In a long table, each kind counts as a column.

Other *sentinels*, such as 999, are never left out. They are doubtful if they lie far from the other values.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from math import inf
from operator import itemgetter
from pathlib import Path

from msgspec.structs import replace

from gateway.tables.checking.code_search import negative_rows, suspect_rows
from gateway.tables.checking.profile import SENTINELS, outliers
from gateway.tables.columns.views import find_column
from gateway.tables.layout import Code, Field, Layout, Verdict
from gateway.tables.opening.blocks import Block, blocks
from gateway.tables.parsing.cells import name_of, value_parser
from gateway.tables.parsing.error_codes import (
    GENERAL_CODES,
    codes_for,
    has_codes_by_kind,
    names_of,
    stated_numbers,
)
from gateway.tables.parsing.rows import aligned_cells, fitted

_SENTINELS = frozenset(SENTINELS)


@dataclass
class _Numbers:
    """The sentinels of a column, and the extremes of its other numbers."""

    sentinels: set[float] = field(default_factory=set)
    low: float = inf
    high: float = -inf


_Columns = dict[tuple[Field, str], _Numbers]
"""By column and kind. The kind is empty unless the column holds the values of several kinds."""


def with_codes(path: Path, layout: Layout, *, may_drop: bool, computed: Collection[str] = ()) -> Layout:
    """Record the verdicts in the layout. Raises InputError.

    Args:
        may_drop: if false, a code that would be left out is doubtful.
        computed: the names of columns that are read as numbers even if they are text.
    """
    roles = (
        layout.device,
        layout.kind,
        layout.unit,
        layout.sequence,
        layout.t_gen,
        *layout.tags,
        *layout.time,
    )
    by_place = {column.at: column for column in (*layout.columns, *layout.fields) if column.at not in roles}
    numeric = {column.at for name in computed if (column := find_column(layout, name))}
    fields = [column for at, column in by_place.items() if not column.text or at in numeric]
    sentinel_cells = layout.sentinel_cells
    layout = replace(layout, sentinel_cells=None)  # tasks do not need them
    if layout.has_payloads or not fields:
        return layout
    layout = replace(layout, codes=())
    columns: _Columns = defaultdict(_Numbers)
    if sentinel_cells is None:
        for block in suspect_rows(path, layout, [column.at for column in fields]):
            _add(columns, block, layout, fields)
    fields_by_place = {column.at: column for column in fields}
    for at, kind, cell in sentinel_cells or ():
        if at in fields_by_place:
            column = fields_by_place[at]
            kind_name = name_of(kind) if has_codes_by_kind(layout, column) else ""
            _add_cells(columns, layout, column, kind_name, [cell])
    # All sentinels are known by now. Further rows can only show that they are amid the other values.
    undecided = [key for key, numbers in columns.items() if numbers.sentinels]
    remaining = blocks(path, layout)
    while undecided := [key for key in undecided if not _is_settled(layout, *key, columns[key])]:
        next_block = next(remaining, None)
        if next_block is None:
            break
        if all(columns[key].sentinels.issubset(GENERAL_CODES) for key in undecided):
            next_block = negative_rows(next_block, layout)
        _add(columns, next_block, layout, {column for column, _ in undecided})
    codes = []
    for (column, kind), numbers in columns.items():
        for number, verdict in _verdicts(layout, column, kind, numbers):
            codes.append(
                Code(
                    column.at, kind, number, "doubtful" if verdict == "dropped" and not may_drop else verdict
                )
            )
    return replace(layout, codes=tuple(sorted(codes)))


def _add(columns: _Columns, block: Block, layout: Layout, fields: Collection[Field]) -> None:
    rows = []
    for line, cells in aligned_cells(block, layout):
        if line in layout.total_lines:
            continue
        if len(cells) == len(layout.names):
            rows.append(cells)
        else:
            with suppress(ValueError):
                rows.append(fitted(cells, layout))
    for column in fields:
        cells_by_kind: dict[str, list[str]] = defaultdict(list)
        if has_codes_by_kind(layout, column):
            for kind, cell in dict.fromkeys(map(itemgetter(layout.kind, column.at), rows)):
                cells_by_kind[name_of(kind)].append(cell)
        else:
            cells_by_kind[""] = list(dict.fromkeys(map(itemgetter(column.at), rows)))
        for kind, distinct_cells in cells_by_kind.items():
            _add_cells(columns, layout, column, kind, distinct_cells)


def _add_cells(columns: _Columns, layout: Layout, column: Field, kind: str, cells: list[str]) -> None:
    parse = value_parser(layout, replace(column, text=False), kind)
    values = [value for value in map(parse, cells) if isinstance(value, int | float)]
    others = [value for value in values if value not in _SENTINELS and abs(value) < inf]
    numbers = columns[column, kind]
    numbers.sentinels |= _SENTINELS.intersection(values)
    numbers.low = min([numbers.low, *others])
    numbers.high = max([numbers.high, *others])


def _is_settled(layout: Layout, column: Field, kind: str, numbers: _Numbers) -> bool:
    """Whether no further row can change a verdict."""
    verdicts = _verdicts(layout, column, kind, numbers)
    return numbers.low <= numbers.high and all(verdict == "amid" for _, verdict in verdicts)


def _verdicts(layout: Layout, column: Field, kind: str, numbers: _Numbers) -> Iterator[tuple[float, Verdict]]:
    """The verdict on each error code and on each doubtful sentinel, unless an option names the number."""
    names = names_of(layout, column, kind)
    kept = stated_numbers(layout.not_missing, names)
    codes = numbers.sentinels & codes_for(names, column.unit)
    other_sentinels = sorted(numbers.sentinels - codes)
    low = min([numbers.low, *other_sentinels])
    for code in sorted(codes.difference(kept)):
        if low <= code:
            yield float(code), "amid"
        elif low * 10 <= code:
            yield float(code), "doubtful"
        else:
            yield float(code), "dropped"
    for sentinel in outliers(other_sentinels, numbers.low, numbers.high, names[-1] or column.name):
        if sentinel not in kept:
            yield float(sentinel), "doubtful"
