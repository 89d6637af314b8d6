"""Recognizes overlapping exports by their whole rows.

The findings compare only the columns that a job reads, in which two different events may agree. But if two
exports overlap, then the first rows of one are also in the other.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import groupby, islice

from gateway.mapreduce.compute.files import blocks_of
from gateway.mapreduce.model.inputs import FileSplit
from underlay.data.tables.layout import Layout
from underlay.data.tables.rows import aligned_cells, time_cell

_HEAD_ROWS, _BLOCK_BYTES = 200, 1 << 16
_CHANGES_PER_MISSING_ROW = 4


def overlapping_files(tables: Sequence[FileSplit]) -> list[tuple[FileSplit, FileSplit]]:
    """The pairs of files of which the second starts with rows of the first."""
    heads = [list(islice(_rows(table), _HEAD_ROWS)) for table in tables]
    holders: dict[bytes, set[int]] = {row: set() for head in heads for row in head}
    for n, table in enumerate(tables):
        for row in filter(holders.__contains__, _rows(table)):
            holders[row].add(n)
    pairs = []
    for n, (table, head) in enumerate(zip(tables, heads, strict=True)):
        for other, _ in Counter(each for row in head for each in sorted(holders[row] - {n})).most_common(1):
            shared = {at: row for at, row in enumerate(head) if other in holders[row]}
            if _are_copies(shared, table.layout, tables[other].layout):
                pairs.append((tables[other], table))
    return pairs


def _rows(table: FileSplit) -> Iterator[bytes]:
    """One export may write 20 where another writes 20.0."""
    for _, data in blocks_of(table, _BLOCK_BYTES):
        yield from re.sub(rb"\.0+(?!\d)", b"", data).splitlines()


def _are_copies(shared: dict[int, bytes], layout: Layout | None, other: Layout | None) -> bool:
    """`shared` has the rows that the other file has too, by their position."""
    if not layout or not other or (layout.names, layout.kind_name) != (other.names, other.kind_name):
        return False
    if layout.native:
        return True  # these rows have sequence numbers
    block = (layout.first_line, b"\n".join(shared.values()) + b"\n")
    rows = [cells for _, cells in aligned_cells(block, layout) if len(cells) > max(layout.time, default=0)]
    if (layout.device_name, layout.device_prefix) == (other.device_name, other.device_prefix):
        return len({time_cell(row, layout) for row in rows}) > 1  # a log may be rotated within one instant
    # Two idle loggers write the same rows. Only copies also change alike.
    runs = groupby([cell for at, cell in enumerate(row) if at not in layout.time] for row in rows)
    missing = max(shared) + 1 - len(shared)
    return len(list(runs)) > _CHANGES_PER_MISSING_ROW * (missing + 1)
