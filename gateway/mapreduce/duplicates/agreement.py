"""Decides whether overlapping downloads count once, all count, or need a question.

The decision is made for a *group*: the downloads within one file, or the files that equal rows connect.
Both functions return the copies by `Compared.number`, and describe the first group that agrees only in part.
Such a group has no copies, unless the user `unites` its downloads.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any

from numpy.typing import NDArray

from gateway.mapreduce.duplicates.comparison import Comparison, compare
from gateway.mapreduce.duplicates.identity import LINE_BITS, Compared
from gateway.mapreduce.duplicates.passes import Workspace
from gateway.mapreduce.duplicates.repeats import downloads_within
from gateway.tables.copies import Copies
from gateway.tables.detecting.headers import first_rows
from gateway.tables.parsing.repeated_hours import is_repeated_somewhere, may_be_local_time
from gateway.tables.parsing.rows import time_cell

_ZONE_HINT = "\nThe times have no zone. If the clocks were put back, state it with --timezone AREA/CITY"


def across_files(
    tables: Sequence[Compared], spans: NDArray[Any], workspace: Workspace, *, unites: bool
) -> tuple[dict[int, Copies], str]:
    """Compare files with each other. Raises BadFile."""
    found = compare(tables, spans, workspace)
    if not found.differing:
        return found.copies, ""
    groups = _connected(found.equal)
    if len(set(groups.values())) != 1 or len(groups) < len(tables):
        found = compare([table for table in tables if table.number in groups], spans, workspace, groups)
    doubtful = {} if unites else {groups[number]: number for number in sorted(found.differing)}
    copies = {number: lines for number, lines in found.copies.items() if groups[number] not in doubtful}
    for pair in sorted(found.equal):
        if groups[pair[0]] in doubtful:
            examples = _examples(tables, found, pair, doubtful[groups[pair[0]]])
            return copies, f"the files agree only in part where they overlap: {examples}"
    return copies, ""


def within_files(
    tables: Sequence[Compared], workspace: Workspace, *, unites: bool
) -> tuple[dict[int, Copies], str]:
    """Compare the downloads within each file. Raises BadFile."""
    copies: dict[int, Copies] = {}
    doubts = []
    for table, spans in list(downloads_within(tables, workspace)):
        rows = first_rows(table.file.file, table.layout) if not table.layout.native else []
        found = compare([_with_first_fields(table, rows)], spans, workspace)
        pair = table.number, table.number
        if pair not in found.equal:
            continue
        time_s, _, _ = found.equal[pair]
        is_local = _has_local_times(table, rows)
        # A constant value agrees with itself in the hour that a clock change repeats.
        if unites or not (found.differing or (is_local and is_repeated_somewhere(time_s))):
            copies |= found.copies
            continue
        problem = (
            f"the times step back, and some rows come again: {_examples([table], found, pair, table.number)}"
        )
        doubts.append(f"{problem}.{_ZONE_HINT}" if is_local else problem)
    return copies, next(iter(doubts), "")


def _connected(pairs: Iterable[tuple[int, int]]) -> dict[int, int]:
    """Number the groups that the pairs connect."""
    members: dict[int, set[int]] = {}
    for one, other in pairs:
        if other not in members.get(one, ()):
            group = members.get(one, {one}) | members.get(other, {other})
            for number in sorted(group):
                members[number] = group
    return {number: min(group) for number, group in members.items()}


def _examples(tables: Sequence[Compared], found: Comparison, pair: tuple[int, int], differing: int) -> str:
    names = {table.number: table.file.name for table in tables}

    def place(row: int) -> str:
        number, line = divmod(row, 1 << LINE_BITS)
        return f"{names[number]} line {line}"

    _, original, copy = found.equal[pair]
    text = f"{place(copy)} equals {place(original)}"
    if differing in found.differing:
        _, row = found.differing[differing]
        text += f", but {place(row)} has no equal in another download of that period"
    return text


def _with_first_fields(table: Compared, rows: Sequence[list[str]]) -> Compared:
    if table.columns or table.layout.has_payloads or not rows:
        return table
    fields = (*table.layout.fields, *table.layout.named)
    return table._replace(
        first_fields=tuple(sorted(field.name for field in fields if rows[0][field.at].strip()))
    )


def _has_local_times(table: Compared, rows: Sequence[list[str]]) -> bool:
    return any(may_be_local_time(time_cell(row, table.layout), table.layout) for row in rows)
