"""Reads the error codes of rows that are stored already as the store has them.

An earlier import may have had another verdict, because the file was shorter or the release older. With the
present verdict, such a row would be another record, and would be stored a second time.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from pathlib import Path

from msgspec.structs import replace

from gateway.imports.client.samples import Series, StoredPages, by_series, has_value
from gateway.imports.client.sources import headings_of
from gateway.meaning import convert, unit_name
from gateway.observations.formats.values import unit_field
from gateway.storage.import_records.tables import REMAINDER_KIND, ImportedTable
from gateway.tables.checking.code_search import suspect_rows
from gateway.tables.layout import Code, Field, Layout
from gateway.tables.opening.blocks import Block, blocks
from gateway.tables.parsing.error_codes import CODES, codes_of, has_codes_by_kind
from gateway.tables.parsing.rows import Reading

_Spans = dict[str, list[tuple[float, float]]]
"""Inclusive spans of time by stored device."""
_Coded = dict[float, list[tuple[Reading, Field]]]
"""By time, each field with an error code, and its reading."""


def stored_codes(
    pages: StoredPages, path: Path, layout: Layout, tables: Sequence[ImportedTable]
) -> dict[str, dict[float, tuple[Code, ...]]]:
    """Find `Layout.stored_codes`. Raises ImportFailed."""
    spans_s = _imported_spans(layout, tables)
    if not spans_s or layout.has_payloads or not layout.fields:
        return {}
    if layout.wide and layout.unit >= 0 and len(layout.fields) == 1:
        layout = replace(layout, named=(layout.columns[layout.unit],))
    by_device: dict[str, dict[float, tuple[Code, ...]]] = defaultdict(dict)
    # The search may renumber the lines, and the passes of a repeated hour are told apart by line.
    places = [field.at for field in layout.fields]
    for block in blocks(path, layout) if layout.second_pass else suspect_rows(path, layout, places):
        for series, coded in _codes_in(block, layout, spans_s):
            payloads = _payloads(pages, series, sorted(coded))
            if layout.wide:  # The store does not list its gaps, but a remainder shows that it has the row.
                for time_s in _payloads(pages, (series[0], REMAINDER_KIND), sorted(coded)):
                    payloads.setdefault(time_s, [None])
            for time_s, cells in coded.items():
                for reading, field in cells:
                    code = _other_verdict(payloads.get(time_s, []), reading, field, layout)
                    if code:
                        by_time = by_device[reading.device]
                        by_time[time_s] = (*by_time.get(time_s, ()), code)
    return dict(by_device)


def _payloads(pages: StoredPages, series: Series, sorted_times_s: list[float]) -> dict[float, list[object]]:
    """The stored payloads by time. They include those at these times."""
    payloads: dict[float, list[object]] = {}
    for page in pages.covering(series, sorted_times_s):
        for stored in page:
            payloads.setdefault(stored["t_event"], []).append(stored["payload"])
    return payloads


def _imported_spans(layout: Layout, tables: Sequence[ImportedTable]) -> _Spans:
    """The periods of the earlier `tables` with these columns. They may have holes."""
    headings = headings_of(layout.names)
    spans_s: _Spans = {}
    for table in tables:
        earlier_headings = headings_of(table.layout.names)
        if headings <= earlier_headings or headings >= earlier_headings:  # a logger may gain a sensor
            for device in table.devices:
                spans_s.setdefault(device, []).append((table.first_s, table.last_s))
    return spans_s


def _codes_in(block: Block, layout: Layout, spans_s: _Spans) -> Iterator[tuple[Series, _Coded]]:
    """The error codes within the spans, whatever their verdict. The readings are not converted."""
    as_written = replace(layout.keeping_codes(), units={}, copies=None)
    for series, readings in by_series(as_written, [block]).items():
        spans = spans_s.get(series[0], ())
        coded: _Coded = defaultdict(list)
        for reading in readings:
            if not any(first <= reading.t_event <= last for first, last in spans):
                continue
            for field in layout.fields:
                is_own = not layout.wide or field.name == reading.kind
                if is_own and reading.fields["value" if layout.wide else field.name] in CODES:
                    coded[reading.t_event].append((reading, field))
        yield series, coded


def _other_verdict(payloads: list[object], reading: Reading, field: Field, layout: Layout) -> Code | None:
    """The store's verdict on a cell, if it differs from the layout's. `payloads` are those at its time."""
    name = "value" if layout.wide else field.name
    number = float(reading.fields[name])
    kind = reading.kind if has_codes_by_kind(layout, field) else ""
    is_value = layout.shape == "readings" and (layout.wide or field == layout.value)
    unit = unit_name(str(reading.fields.get(unit_field(reading.fields) or "unit") or field.unit))
    conversions = layout.units.get(reading.kind) or layout.units.get("", {})
    has_number = has_none = False
    for payload in payloads:
        cells = payload.get("$event", payload) if isinstance(payload, dict) else {name: payload}
        if name in cells and cells[name] is None:
            has_none = True
        elif cells.get(name) == number:
            has_number = True
        elif is_value:  # the store may have it in another unit
            value = convert(number, unit, conversions.get(unit, unit))
            has_number |= has_value(payload, reading._replace(fields=reading.fields | {name: value}), layout)
    if number in codes_of(layout, field, kind):
        return Code(field.at, kind, number, "amid") if has_number else None
    return Code(field.at, kind, number, "dropped") if has_none and not has_number else None
