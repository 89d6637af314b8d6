"""Describes a table while it is read, and finds the remainders of its rows. See `gateway.imported_tables`."""

from __future__ import annotations

import re
from functools import cache
from math import inf
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from edge.observation import Observation, ObservationId
from gateway.formats.reading import device_name
from gateway.formats.values import in_base_unit, unit_of
from gateway.imported import storage_problem
from gateway.imported_tables import READINGS, REMAINDER_KIND, ImportedTable, Spelling, checksum
from gateway.mapreduce.model.records import Record
from gateway.mapreduce.sql.time_columns import CLOCK, DATE_FORMATS, time_layout
from gateway.readings import Notes, event_payload, with_notes
from gateway.validation import UNNUMBERED
from underlay.data.meaning import unit_name
from underlay.data.tables.cells import value_parser
from underlay.data.tables.containers import parquet_types
from underlay.data.tables.layout import Layout
from underlay.data.tables.options import TableOptions
from underlay.data.tables.recording_times import is_offset


class Remainders:
    """Call `add` for each reading of a row, and then `end_row` or `abandon_row`."""

    def __init__(self, path: Path, layout: Layout, options: TableOptions) -> None:
        self._layout = layout
        self.table = _described(path, layout, options)
        self._headings = self.table.headings()
        self._notes = Notes(bookkeeping=tuple(self._headings[at] for at in layout.bookkeeping))
        self._device_name = cache(device_name)
        self._parser = cache(lambda column: value_parser(layout, column))

        self._device_columns = [at for at in (layout.device, *layout.tags) if at >= 0]
        self._kind_columns = [layout.kind] if layout.kind >= 0 else []
        if layout.unit >= 0 and layout.shape == "readings":
            (self._kind_columns or self._device_columns).append(layout.unit)
        held = [*self._device_columns, *self._kind_columns, layout.sequence]
        # Digits such as `045` are a number as a reading, but text in their row.
        held += [field.at for field in layout.fields if field.text or not layout.columns[field.at].text]
        if self.table.time_type:
            held += layout.time
        self._other_columns = [at for at in range(len(layout.names)) if at not in held]

        self._value_columns = self.table.value_columns()
        has_temperatures = any(unit_name(field.unit) in ("°F", "K") for field in layout.fields)
        self._may_convert = layout.shape == "readings" and bool(
            layout.units or layout.unit >= 0 or has_temperatures
        )
        self._row: list[tuple[str, Observation]] = []
        self._spans_s: dict[str, tuple[float, float]] = {}

    def add(self, kind: str, reading: Observation) -> None:
        """`kind` is spelled as in the file."""
        self._row.append((kind, reading))

    def abandon_row(self) -> None:
        self._row = []

    def end_row(self, cells: list[str], device: str, sequence: int, t_event: float) -> list[Observation]:
        """Return the row's remainder, if it needs one."""
        stored_device = self._device_name(device)
        self._note_time(cells, t_event)
        kept = [at for at in self._other_columns if cells[at].strip()]
        kept += _respelled(self.table.devices, stored_device, device, self._device_columns, cells)
        for kind, reading in self._row:
            kept += _respelled(self.table.kinds, reading.kind, kind, self._kind_columns, cells)
            if self._may_convert:
                kept += self._rounded(reading, cells)
        # If rows share an instant, only a remainder tells which readings belong together.
        shares_instant = self._layout.wide and self._may_repeat(device, t_event)
        row, self._row = self._row, []
        if row and not kept and not shares_instant:
            return []

        fields: dict[str, Any] = {self._headings[at]: _encodable(cells[at]) for at in kept}
        fields[READINGS] = sorted(self._checksum(reading) for _, reading in row)
        id_ = ObservationId(stored_device, sequence if self._layout.sequence >= 0 else UNNUMBERED)
        payload = with_notes(event_payload(fields), self._notes)
        remainder = Observation(id_, REMAINDER_KIND, t_event + 0.0, t_event, payload)
        return [] if storage_problem(remainder) else [remainder]

    def _may_repeat(self, device: str, t_event: float) -> bool:
        """Whether a time is within the span of the device's earlier rows. Keeping all times is too costly."""
        first_s, last_s = self._spans_s.get(device, (inf, -inf))
        self._spans_s[device] = min(first_s, t_event), max(last_s, t_event)
        return first_s <= t_event <= last_s

    def _checksum(self, reading: Observation) -> int:
        record = Record.of(reading)
        if self._layout.unit >= 0:  # the store may have this reading in another of the column's units
            return checksum(record.kind, in_base_unit(record.value, unit_of(record.fields)))
        return checksum(record.kind, record.value)

    def _note_time(self, cells: list[str], t_event: float) -> None:
        table, layout = self.table, self._layout
        table.first_s, table.last_s = min(table.first_s, t_event), max(table.last_s, t_event)
        if table.time_type in ("date", "seconds"):
            at = layout.time[0]
            if not time_layout(layout, table.options, at, [cells[at].strip()], list):
                table.time_type = "seconds"
            elif layout.time_format not in DATE_FORMATS or re.search(CLOCK, cells[at]):
                table.time_type = "instant"

    def _rounded(self, reading: Observation, cells: list[str]) -> list[int]:
        """The column of a reading, if its unit was converted and converting it back gives another number."""
        column = self._value_columns.get(reading.kind, self._layout.value)
        if column is None:
            return []
        record, written = Record.of(reading), self._parser(column)(cells[column.at])
        if record.value == written:
            return []
        if self.table.is_whole.get(column.at, True):
            self.table.is_whole[column.at] = isinstance(written, int)
        if self.table.written_value(record.value, record.fields, column, cells) == written:
            return []
        return [column.at]


def _described(path: Path, layout: Layout, options: TableOptions) -> ImportedTable:
    """The table before its first row, without the facts of this one file."""
    table = ImportedTable(
        layout=replace(
            layout, device_name="", device_prefix="", units={}, second_pass=(), sections=(), diagnostics=()
        ),
        options=replace(options, device=""),
    )
    if layout.container == "parquet":
        table.parquet_types = tuple(parquet_types(path, layout.packing).values())
    if is_offset(layout.time_format):
        table.layout = replace(table.layout, time=(), time_format="s")
    elif len(layout.time) == 1:
        table.time_type = "date"  # until a row shows more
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
