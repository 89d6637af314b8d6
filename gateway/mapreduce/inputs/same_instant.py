"""`input.same_instant=once`: readings that a job cannot tell apart count once, even within one source."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import groupby
from operator import attrgetter

from msgspec.structs import replace

from gateway.mapreduce.data.records import Record
from gateway.tables.columns.views import Wanted
from gateway.tables.layout import Layout


def as_read(layout: Layout, view: Layout, wanted: Wanted) -> Layout:
    """Return a layout in which the columns that the job does not read are ignored when comparing rows.

    `layout` is the table as detected, and `view` is that layout adapted to the job. Comparisons skip the
    columns in `Layout.bookkeeping`.
    """
    if wanted.has_code:
        return replace(layout, named=view.named)
    read_positions = {field.at for field in view.named}
    for field in view.fields:
        if view.wide or field is view.value or field.name in wanted.columns:
            read_positions.add(field.at)
    unread_positions = tuple(at for at in range(len(layout.names)) if at not in read_positions)
    return replace(layout, bookkeeping=unread_positions, named=view.named)


def distinct(stored: Iterable[Record]) -> Iterator[Record]:
    """Drop repeated readings from stored records. Repeats are adjacent in key order."""
    for _, records in groupby(stored, attrgetter("device", "t_event", "sequence")):
        seen: list[object] = []
        for record in records:
            content = record.kind, record.fields or record.payload
            if content not in seen:
                seen.append(content)
                yield record
