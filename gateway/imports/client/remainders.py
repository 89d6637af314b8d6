"""Describes a table while it is read, and finds the remainders of its rows.

A row's *remainder* is the cells that its readings do not hold, such as a note. With the description and the
remainders, the original rows can be rebuilt (`gateway.storage.import_records.tables`).
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

import msgspec
from msgspec.structs import replace

from edge.observation import Observation, ObservationId
from gateway.mapreduce.data.records import Record
from gateway.meaning import unit_name
from gateway.observations.formats.reading import device_name, kind_name
from gateway.observations.formats.values import in_base_unit, unit_of
from gateway.observations.readings import Notes, event_payload, with_notes
from gateway.observations.validation import UNNUMBERED
from gateway.storage.import_records.readings import storage_problem
from gateway.storage.import_records.tables import READINGS, REMAINDER_KIND, ImportedTable, Spelling, checksum
from gateway.tables.columns.further_times import CLOCK, DATE_FORMATS, time_layout
from gateway.tables.layout import Field, Layout
from gateway.tables.opening.containers import parquet_types
from gateway.tables.options import TableOptions
from gateway.tables.parsing.cells import value_parser
from gateway.tables.parsing.recording_times import is_offset, pattern_and_day


@dataclass(slots=True)
class _TimeSpan:
    first_s: float
    last_s: float


class Remainders:
    """Call `add` for each reading of a row, and then `end_row` or `abandon_row`.

    The other methods are the steps of `end_row`, which `usual_rows` takes for many rows at once.
    """

    def __init__(self, path: Path, layout: Layout, options: TableOptions) -> None:
        self._layout = layout
        self.table = _described(path, layout, options)
        self.headings = self.table.headings()
        notes = Notes(bookkeeping=tuple(self.headings[at] for at in layout.bookkeeping))
        self._wrapper = msgspec.msgpack.decode(with_notes(event_payload({}), notes))
        self.device_name = cache(device_name)
        self._kind_name = cache(kind_name)
        self._parser = cache(lambda column: value_parser(layout.keeping_codes(), column))

        self._device_columns = [at for at in (layout.device, *layout.tags) if at >= 0]
        self._kind_columns = [layout.kind] if layout.kind >= 0 else []
        if layout.unit >= 0 and layout.shape == "readings":
            # The unit is remembered with the kind's spelling, or with the device's if no column has the kind.
            if self._kind_columns:
                self._kind_columns.append(layout.unit)
            else:
                self._device_columns.append(layout.unit)
        self.name_columns = [*self._device_columns, *self._kind_columns]
        # These columns can be rebuilt from the readings and the description, and need no remainder.
        rebuildable = [*self.name_columns, layout.sequence]
        # Digits such as `045` are a number as a reading, but text in their row.
        rebuildable += [
            field.at for field in layout.fields if field.text or not layout.columns[field.at].text
        ]
        if self.table.time_type:
            rebuildable += layout.time
        self.other_columns = [at for at in range(len(layout.names)) if at not in rebuildable]

        self._value_columns = self.table.value_columns()
        has_temperatures = any(unit_name(field.unit) in ("°F", "K") for field in layout.fields)
        has_units = bool(layout.units) or layout.unit >= 0 or has_temperatures
        self.may_convert = layout.shape == "readings" and has_units
        self._row: list[tuple[str, Observation]] = []
        self._spans_s: dict[str, _TimeSpan] = {}

    def add(self, kind: str, reading: Observation) -> None:
        """Add a reading to the current row. `kind` is spelled as in the file."""
        self._row.append((kind, reading))

    def abandon_row(self) -> None:
        self._row = []

    def end_row(self, cells: list[str], device: str, sequence: int, t_event: float) -> list[Observation]:
        """Return the row's remainder, if it needs one."""
        self.note_span(t_event, t_event)
        if self.needs_time_cells:
            self.note_time_cell(cells[self._layout.time[0]])
        kept = [at for at in self.other_columns if cells[at].strip()]
        kept += self.respelled_device(device, cells)
        for kind, reading in self._row:
            kept += self.respelled_kind(kind, cells)
            if not self.may_convert:
                continue
            column = self._value_columns.get(reading.kind, self._layout.value)
            if column:
                written = self._parser(column)(cells[column.at])
                if self.is_rounded(reading, column, written, cells):
                    kept.append(column.at)
        # If rows share an instant, only a remainder tells which readings belong together.
        shares_instant = self._layout.wide and self.may_repeat(device, t_event)
        row = self._row
        self._row = []
        # A row without readings always needs a remainder, or it would be lost.
        if row and not kept and not shares_instant:
            return []

        checksums = []
        for _, reading in row:
            record = Record.of(reading)
            checksums += self.checksums(record, [record.value])
        kept_cells = {self.headings[at]: _encodable(cells[at]) for at in kept}
        payload = self.payload(kept_cells, sorted(checksums))
        if self._layout.sequence < 0:
            sequence = UNNUMBERED
        row_id = ObservationId(self.device_name(device), sequence)
        # Adding 0.0 turns -0.0, which has another key, into 0.0.
        remainder = Observation(row_id, REMAINDER_KIND, t_event + 0.0, t_event, payload)
        return [] if storage_problem(remainder) else [remainder]

    def payload(self, cells: dict[str, str], sorted_checksums: Sequence[int]) -> bytes:
        return msgspec.msgpack.encode({**self._wrapper, "$event": {**cells, READINGS: sorted_checksums}})

    def respelled_device(self, device: str, cells: list[str]) -> list[int]:
        return _respelled(self.table.devices, self.device_name(device), device, self._device_columns, cells)

    def respelled_kind(self, kind: str, cells: list[str]) -> list[int]:
        return _respelled(self.table.kinds, self._kind_name(kind), kind, self._kind_columns, cells)

    def may_repeat(self, device: str, t_event: float) -> bool:
        """Record a row's time, and return whether an earlier row of the device may have the same time.

        Only the earliest and latest times are kept, because keeping all times is too costly.
        """
        span = self._spans_s.get(device)
        if span is None:
            self._spans_s[device] = _TimeSpan(t_event, t_event)
        elif t_event > span.last_s:
            span.last_s = t_event
        elif t_event < span.first_s:
            span.first_s = t_event
        else:
            return True
        return False

    def checksums(self, record: Record, values: Iterable[Any]) -> list[int]:
        """The checksums of readings that differ from a record only in their value."""
        if self._layout.unit >= 0:  # the store may have this reading in another of the column's units
            unit = unit_of(record.fields)
            values = [in_base_unit(value, unit) for value in values]
        return [checksum(record.kind, value) for value in values]

    def note_span(self, first_s: float, last_s: float) -> None:
        table = self.table
        table.first_s = min(table.first_s, first_s)
        table.last_s = max(table.last_s, last_s)

    @property
    def needs_time_cells(self) -> bool:
        """Whether a further row could change the type of the times."""
        return self.table.time_type in ("date", "seconds")

    def note_time_cell(self, cell: str) -> None:
        table = self.table
        layout = self._layout
        if not time_layout(layout, table.options, layout.time[0], [cell.strip()], list):
            table.time_type = "seconds"
        elif layout.time_format not in DATE_FORMATS or re.search(CLOCK, cell):
            table.time_type = "instant"

    def is_rounded(self, reading: Observation, column: Field, written: Any, cells: list[str]) -> bool:
        """Whether a reading's unit was converted, and converting it back gives another number."""
        if not self.may_convert:
            return False
        record = Record.of(reading)
        if record.value == written:
            return False
        # The flag stays true only while every converted cell of the column is an integer.
        if self.table.is_whole.get(column.at, True):
            self.table.is_whole[column.at] = isinstance(written, int)
        return bool(self.table.written_value(record.value, record.fields, column, cells) != written)


def _described(path: Path, layout: Layout, options: TableOptions) -> ImportedTable:
    """Create a table's initial description, leaving out what applies only to this one file."""
    time_format, _ = pattern_and_day(layout.time_format)
    fields = {field.at for field in layout.fields}  # they are stored without their error codes
    table = ImportedTable(
        layout=replace(
            layout,
            device_name="",
            device_prefix="",
            time_format=time_format,
            units={},
            second_pass=(),
            codes=tuple(code for code in layout.codes if code.verdict == "dropped" and code.at not in fields),
            stored_codes={},
            copies=None,
            sections=(),
            diagnostics=(),
        ),
        options=replace(options, device=""),
    )
    if layout.container == "parquet":
        table.parquet_types = tuple(parquet_types(path, layout.packing).values())
    if is_offset(layout.time_format):
        table.layout = replace(table.layout, time=(), time_format="s")
    elif len(layout.time) == 1:
        table.time_type = "date"  # `note_time_cell` may correct this
    return table


def _respelled(
    spellings: dict[str, Spelling], stored: str, name: str, columns: list[int], cells: list[str]
) -> list[int]:
    """Note the first spelling of a name. Return the columns in which this row differs from it."""
    if stored not in spellings:
        spellings[stored] = Spelling(_encodable(name), {at: _encodable(cells[at]) for at in columns})
    return [at for at, cell in spellings[stored].cells.items() if cell != cells[at]]


def _encodable(cell: str) -> str:
    return cell.encode(errors="replace").decode()
