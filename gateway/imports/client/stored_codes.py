"""Reads the rows that were imported before 0.11.0 with their error codes, as the store has them.

Without its code, such a row would be another record, and would be stored a second time.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from pathlib import Path

from msgspec.structs import replace

from gateway.imports.client.samples import Series, StoredPages, by_series, has_value
from gateway.imports.client.sources import headings_of
from gateway.storage.identity import flattened
from gateway.storage.import_records.tables import ImportedTable
from underlay.data.tables.layout import Layout
from underlay.data.tables.opening.blocks import Block, blocks
from underlay.data.tables.parsing.rows import Reading

_Spans = dict[str, list[tuple[float, float]]]
"""Inclusive spans of time by stored device."""
_Coded = dict[float, list[tuple[Reading, object]]]
"""By time, each error code with its reading."""


def stored_code_times(
    pages: StoredPages, path: Path, layout: Layout, tables: Sequence[ImportedTable]
) -> dict[str, frozenset[float]]:
    """By device, the times of a file's rows that the store has with an error code. Raises ImportFailed."""
    spans_s = _coded_spans(layout, tables)
    if not spans_s or not layout.drops_codes:
        return {}
    layout = replace(layout, sequence=-1)  # a reading's number then identifies its line
    if layout.wide and layout.unit >= 0 and len(layout.fields) == 1:
        layout = replace(layout, named=(layout.columns[layout.unit],))
    times_s: dict[str, set[float]] = defaultdict(set)
    for block in blocks(path, layout):
        for series, coded in _codes_in(block, layout, spans_s):
            for page in pages.covering(series, sorted(coded)):
                for stored in page:
                    for reading, code in coded.get(stored["t_event"], ()):
                        if _has_code(stored["payload"], reading, code, layout):
                            times_s[reading.device].add(reading.t_event)
    return {device: frozenset(times) for device, times in times_s.items()}


def _coded_spans(layout: Layout, tables: Sequence[ImportedTable]) -> _Spans:
    """The periods of the earlier `tables` with these columns that kept their codes. They may have holes."""
    headings = headings_of(layout.names)
    spans_s: _Spans = {}
    for table in tables:
        earlier_headings = headings_of(table.layout.names)
        is_alike = headings <= earlier_headings or headings >= earlier_headings  # a logger may gain a sensor
        if is_alike and not table.layout.drops_codes:
            for device in table.devices:
                spans_s.setdefault(device, []).append((table.first_s, table.last_s))
    return spans_s


def _codes_in(block: Block, layout: Layout, spans_s: _Spans) -> Iterator[tuple[Series, _Coded]]:
    """The error codes within the spans: the cells that have a value only if codes are kept."""
    without_codes = None
    for series, readings in by_series(layout.keeping_codes(), [block]).items():
        spans = spans_s.get(series[0], ())
        readings = [row for row in readings if any(first <= row.t_event <= last for first, last in spans)]
        if not readings:
            continue
        if without_codes is None:
            without_codes = by_series(layout, [block])
        by_line = {reading.sequence: reading.fields for reading in without_codes.get(series, ())}
        coded: _Coded = defaultdict(list)
        for reading in readings:
            values = by_line.get(reading.sequence, {})
            for name, cell in reading.fields.items():
                if isinstance(cell, int | float) and values.get(name) is None:
                    coded[reading.t_event].append((reading, cell))
        yield series, coded


def _has_code(payload: object, reading: Reading, code: object, layout: Layout) -> bool:
    if code == reading.value:  # the store may have it in another unit
        return has_value(payload, reading, layout)
    return isinstance(payload, dict) and any(cell == code for _, cell in flattened(payload))
