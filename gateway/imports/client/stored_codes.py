"""Reads the rows that were imported before 0.11.0 with their error codes, as the store has them.

Without its code, such a row would be another record, and would be stored a second time.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence

from msgspec.structs import replace

from gateway.imports.client.sources import headings_of
from gateway.storage.import_records.tables import ImportedTable
from underlay.data.tables.layout import Layout


def with_stored_codes(layout: Layout, tables: Sequence[ImportedTable]) -> Layout:
    """The layout that keeps the codes in the spans of time of the earlier `tables` with its columns."""
    headings = headings_of(layout.names)
    spans_s: dict[str, list[tuple[float, float]]] = defaultdict(list)
    for table in tables:
        earlier_headings = headings_of(table.layout.names)
        is_alike = headings <= earlier_headings or headings >= earlier_headings  # a logger may gain a sensor
        if is_alike and not table.layout.drops_codes:
            for spelling in table.devices.values():
                spans_s[spelling.name].append((table.first_s, table.last_s))
    return replace(layout, coded_spans_s={device: tuple(spans) for device, spans in spans_s.items()})
