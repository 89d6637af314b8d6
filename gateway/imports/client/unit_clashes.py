"""Refuses a table in which two columns differ only in their unit, since they would become similar kinds."""

from __future__ import annotations

from collections.abc import Iterable

from gateway.mapreduce.inputs.splits import BadFile, FileSplit
from gateway.tables.columns.headings import kind_and_unit
from gateway.tables.layout import Layout
from gateway.tables.options import TableOptions


def check_losses(tables: Iterable[FileSplit], options: TableOptions) -> None:
    """Raise BadFile if two columns mean one kind, unless the user has stated a shape, kinds or a schema."""
    if options.shape or options.schema:
        return
    for table in tables:
        layout = table.layout
        if layout and layout.wide and layout.fields[0].name not in options.column_map():
            _check_headings(table, layout)


def _check_headings(table: FileSplit, layout: Layout) -> None:
    """Raise BadFile if two headings give the same kind.

    Otherwise a job that selects `Temp (°F)` would get the kind `temp`, which came from `Temp (°C)`.
    """
    heading_by_kind: dict[str, str] = {}
    for field in layout.fields:
        heading = layout.names[field.at]
        kind, _ = kind_and_unit(heading)
        other = heading_by_kind.setdefault(kind, heading)
        if other != heading:
            raise BadFile(
                f"the columns {other!r} and {heading!r} both mean the kind {kind!r}",
                file=table.name,
                hint="name the kinds with --columns KIND=NUMBER,..., or store whole rows with --shape events",
            )
