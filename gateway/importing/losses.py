"""Refuses to lose what a table's rows mean on the strength of a guess, since an import cannot be undone.

A wide table of readings is stored as one record for each number. That leaves out its text.
The user accepts this by stating the shape, the kinds or a schema.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from msgspec.structs import replace

from gateway.mapreduce.compute.files import blocks_of
from gateway.mapreduce.model.inputs import BadFile, FileSplit
from underlay.data.tables.headings import heading_of, platform_of
from underlay.data.tables.layout import Layout
from underlay.data.tables.options import TableOptions
from underlay.data.tables.rows import Reading, readings
from underlay.data.tables.times import ZONE_COLUMN, is_date


def check_losses(tables: Iterable[FileSplit], options: TableOptions) -> None:
    """Raise BadFile if text that varies within a device would be lost, or a unit that tells columns apart."""
    if options.shape or options.schema:
        return
    first: dict[tuple[str, str], object] = {}
    for table in tables:
        layout = table.layout
        if not (layout and layout.wide) or layout.fields[0].name in options.column_map():
            continue
        _check_headings(table, layout)
        for device, heading, cell in _unstored_text(table, layout):
            if (other := first.setdefault((device, heading), cell)) != cell:
                raise BadFile(
                    f"the column {heading!r} would be lost, with {other!r:.40} and {cell!r:.40}",
                    file=table.name,
                    hint="use --shape events to store whole rows, or --shape readings for only the numbers",
                )


def _check_headings(table: FileSplit, layout: Layout) -> None:
    """A job that names `Temp (°F)` would get the kind `temp`, which was made of `Temp (°C)`."""
    first: dict[str, str] = {}
    for heading in (layout.names[field.at] for field in layout.fields):
        kind, _ = heading_of(heading)
        if (other := first.setdefault(kind, heading)) != heading:
            raise BadFile(
                f"the columns {other!r} and {heading!r} both mean the kind {kind!r}",
                file=table.name,
                hint="name the kinds with --columns KIND=NUMBER,..., or store whole rows with --shape events",
            )


def _unstored_text(table: FileSplit, layout: Layout) -> Iterator[tuple[str, str, str]]:
    """Device, heading and cell, in all rows. Further times and a LoRaWAN server's metadata do not count."""
    used = {layout.device, layout.unit, *layout.tags, *layout.time, *(field.at for field in layout.fields)}
    unused = tuple(
        column
        for column in layout.columns
        if column.name and not (column.at in used or column.numeric or ZONE_COLUMN.fullmatch(column.name))
    )
    if not unused or platform_of(layout.names):
        return
    only_text = replace(layout, wide=False, fields=unused, units={})
    for row in readings(only_text, blocks_of(table), Reading, lambda line, why: None):
        for heading, cell in row.fields.items():
            if cell and isinstance(cell, str) and not is_date(cell):
                yield row.device, heading, cell
