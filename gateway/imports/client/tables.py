"""Converts the rows of tables to observations, from which a job gets the same records as from the rows.

A row's *remainder* is an extra observation with the cells that its readings do not hold (`remainders`). A
*wide* table has a column for each kind.
"""

from __future__ import annotations

from bisect import insort
from collections.abc import Iterator
from contextlib import ExitStack
from functools import cache, cached_property, partial
from math import isfinite
from typing import Any

import msgspec

from edge.observation import Observation, ObservationId
from gateway.imports.client.checking import InputFile
from gateway.imports.client.columns import Columns, gathered
from gateway.imports.client.event_times import ToIso, time_fields
from gateway.imports.client.payloads import Payloads
from gateway.imports.client.remainders import Remainders
from gateway.imports.client.results import BadRow
from gateway.imports.client.units import with_unit
from gateway.imports.client.usual_rows import Conversion, has_usual_rows, read_by_column
from gateway.mapreduce.compute.files import blocks_of, line_count, records_of_file
from gateway.mapreduce.data.bad_rows_limit import BadRowsLimit
from gateway.mapreduce.data.records import Record, Row
from gateway.mapreduce.inputs.intervals import ends_intervals, marked_series
from gateway.mapreduce.inputs.splits import FileSplit, Selection
from gateway.meaning import names_a_source
from gateway.observations.formats.reading import device_name, kind_name
from gateway.observations.formats.values import unit_of
from gateway.observations.readings import GAP_PAYLOAD, Notes, decode_reading, event_payload, with_notes
from gateway.observations.validation import UNNUMBERED
from gateway.storage.import_records.readings import storage_problem
from gateway.storage.import_records.tables import ImportedTable, merged
from gateway.tables.checking.implied_intervals import implied_interval_s
from gateway.tables.columns.event_logs import names_a_detector
from gateway.tables.database import connect
from gateway.tables.layout import Layout
from gateway.tables.parsing.cells import EMPTY_CELLS, GAP_FIELD
from gateway.tables.parsing.missing_times import NO_TIME
from gateway.tables.parsing.rows import readings
from gateway.tables.schema import stated
from underlay.errors import InputError
from underlay.wording import counted

LISTED_MAX = 1000
_encode = msgspec.msgpack.Encoder().encode


class TableReader:
    """Reads the tables of one import, and collects their bad rows."""

    def __init__(self, limit: BadRowsLimit) -> None:
        self._limit = limit
        self._files: list[FileSplit] = []
        self._stored_names = cache(lambda device, kind: (device_name(device), kind_name(kind)))
        self.series: dict[tuple[str, str], tuple[str, str]] = {}
        """The files' spelling of each stored device and kind."""
        self.units: dict[tuple[str, str], list[str]] = {}
        """The unit in which each series is stored, then those that were converted to it."""
        self.converted: set[str] = set()
        self.interval_series: set[tuple[str, str]] = set()
        self._tables: list[ImportedTable] = []
        self._clash = ""
        self._opened = ExitStack()
        self.bad_row_count = 0
        self._empty_row_count = 0
        """The skipped rows that have neither a time nor a value. They have no limit."""
        self.bad_rows: list[BadRow] = []

    def close(self) -> None:
        """Close the database. The collected series, units and bad rows remain available."""
        self._opened.close()

    def columns(self, file: InputFile) -> Iterator[Columns]:
        """The readings, and the remainders of their rows. Raises InputError for a malformed file."""
        table = file.table
        layout = file.table.layout
        if layout is None:  # an empty export
            return iter(())
        self._files.append(table)
        if layout.has_payloads:
            self.interval_series.update(marked_series(table.file, layout))
            with_gaps = msgspec.structs.replace(layout, gaps=True)
            return gathered(self._exported(msgspec.structs.replace(table, layout=with_gaps)))
        if layout.wide and layout.unit >= 0 and len(layout.fields) == 1:
            layout = msgspec.structs.replace(layout, named=(layout.columns[layout.unit],))
        _, options = stated(file.options)
        times = time_fields(table, layout, options) if layout.shape == "events" else {}
        remainders = Remainders(table.file, layout, options)
        if file.layout.wide and layout.shape == "events":
            remainders.table.event_kinds = {
                field.name: layout.columns[field.at].name for field in file.layout.fields
            }
        if not ends_intervals(layout):
            remainders.table.implied_interval_s = implied_interval_s(table.file, layout)
        self._tables.append(remainders.table)
        convert = partial(self._of_row, layout=layout, times=times, notes=_notes(layout))
        note_series = partial(self._note_series, layout.units)

        def make(
            device: str, sequence: int, kind: str, t_event: float, t_gen: float, fields: dict[str, Any]
        ) -> Observation:
            fields.pop(EMPTY_CELLS, None)
            if GAP_FIELD in fields:
                gap, _ = convert(layout.sequence >= 0, device, sequence, kind, t_event, t_gen, GAP_PAYLOAD)
                return gap
            observation, unit = convert(layout.sequence >= 0, device, sequence, kind, t_event, t_gen, fields)
            note_series(device, kind, unit)
            remainders.add(kind, observation)
            return observation

        def encode(kind: str, fields: dict[str, Any]) -> tuple[Observation, str]:
            return convert(
                numbered=False, device="any", sequence=0, kind=kind, t_event=0.0, t_gen=0.0, value=fields
            )

        def on_bad(line: int, reason: str) -> None:
            remainders.abandon_row()
            self._on_bad(f"{table.name} line {line}", reason)

        with_gaps = msgspec.structs.replace(layout, gaps=layout.wide)
        read_rows = partial(
            readings,
            with_gaps,
            make=make,
            on_bad=on_bad,
            after_row=remainders.end_row,
        )
        if not has_usual_rows(table, layout):
            return gathered(read_rows(blocks_of(table)))
        conversion = Conversion(
            layout, remainders, Payloads(layout, encode, remainders), note_series, read_rows
        )
        return read_by_column(self._database, table, conversion)

    def imported_tables(self) -> tuple[ImportedTable, ...]:
        """What the catalogue keeps about the tables that have been read."""
        return merged(table for table in self._tables if table.devices)

    def check(self, good_readings: int) -> None:
        """Raise InputError if too many rows were bad, or all, or if two series would become one."""
        if self._clash:
            raise InputError(self._clash, hint="rename one of them")
        tolerated = self._limit.rows if good_readings else 0
        bad_count = self.bad_row_count - (self._empty_row_count if good_readings else 0)
        if good_readings and bad_count > tolerated:
            tolerated = self._limit.allowed(line_count(self._files))
        if bad_count > tolerated:
            bad_rows = counted(bad_count, "bad row")
            hint = ""
            if good_readings:
                hint = f"to import the rest, use --bad-rows-max {bad_count}"
            raise InputError(f"{bad_rows}, so nothing was stored; the first is {self.bad_rows[0]}", hint=hint)

    @cached_property
    def _database(self) -> Any:
        return self._opened.enter_context(connect())

    def _exported(self, table: FileSplit) -> Iterator[Observation]:
        for record in records_of_file(table, Selection(), self._on_bad):
            assert isinstance(record, Record)
            value = record.fields if isinstance(record, Row) else record.payload
            try:
                observation, unit = self._of_row(
                    record.numbered,
                    record.device,
                    record.sequence,
                    record.kind,
                    record.t_event,
                    record.t_gen,
                    value,
                )
            except ValueError as error:
                self._on_bad(f"{table.name} record {record}", str(error))
            else:
                self._note_series({}, record.device, record.kind, unit)
                yield observation

    def _on_bad(self, where: str, reason: str) -> None:
        self.bad_row_count += 1
        if reason == NO_TIME:
            self._empty_row_count += 1
        # Other bad rows are listed first, because they can refuse the import.
        insort(self.bad_rows, BadRow(where, reason), key=lambda row: row.reason == NO_TIME)
        del self.bad_rows[LISTED_MAX:]

    def _of_row(
        self,
        numbered: bool,
        device: str,
        sequence: int,
        kind: str,
        t_event: float,
        t_gen: float,
        value: dict[str, Any] | bytes,
        *,
        layout: Layout | None = None,
        times: dict[str, ToIso] | None = None,
        notes: Notes | None = None,
    ) -> tuple[Observation, str]:
        """Convert a row to a reading, and return it with its unit. Raises ValueError.

        A line number is not stored, because it changes with the order of the rows.
        """
        stored_device, stored_kind = self._stored_names(device, kind)
        try:
            if isinstance(value, bytes):
                payload = value
            elif layout and layout.shape == "events":
                resolved = {name: to_iso(value[name], t_event) for name, to_iso in (times or {}).items()}
                payload = event_payload(value, resolved)
            else:
                if layout:
                    value = with_unit(layout, kind, value, self.converted)
                payload = _payload(stored_kind, value)
        except OverflowError:
            raise ValueError("it has a whole number of more than 64 bits") from None
        except UnicodeEncodeError:
            raise ValueError("it is not in the encoding of the lines above; use --encoding") from None
        if not numbered:
            sequence = UNNUMBERED
        t_event += 0.0  # turns -0.0, which has another key, into 0.0
        observation = Observation(
            ObservationId(stored_device, sequence), stored_kind, t_event, t_gen, payload
        )
        problem = storage_problem(observation)
        if problem:
            raise ValueError(problem)
        if notes:
            observation = msgspec.structs.replace(observation, payload=with_notes(payload, notes))
        unit = "" if times else unit_of(value)
        return observation, unit

    def _note_series(self, conversions: dict[str, dict[str, str]], device: str, kind: str, unit: str) -> None:
        series = self._stored_names(device, kind)
        other = self.series.setdefault(series, (device, kind))
        if other != (device, kind):
            self._clash = f"{other} and {(device, kind)} would be stored as one device and kind, {series}"
        if unit and series not in self.units:
            targets = conversions.get(kind, {})
            self.units[series] = [unit, *(original for original in targets if targets[original] == unit)]


def _notes(layout: Layout) -> Notes | None:
    """Name the columns that do not identify a record, unless `gateway.storage.identity` knows them."""
    if layout.wide:
        return None
    names = [layout.columns[at].name for at in layout.bookkeeping]
    for field in layout.fields:
        has_known_heading = names_a_source(field.name) or names_a_detector(field.name)
        is_unknown_device_column = field.at == layout.device and not has_known_heading
        is_unknown_kind_column = field.at == layout.kind and field.name != "kind"
        if is_unknown_device_column or is_unknown_kind_column:
            names.append(field.name)
    return Notes(bookkeeping=tuple(names)) if names else None


def _payload(kind: str, fields: dict[str, Any]) -> bytes:
    """Encode a row's fields as a payload. Raises ValueError if it would decode to other fields.

    A single finite number is stored bare, as it is for a live sensor.
    """
    if len(fields) == 1:
        value = fields.get("value")
        if isinstance(value, (int, float)) and isfinite(value):
            return _encode(value)
    payload = _encode(fields)
    decoded = decode_reading(kind, payload)
    if decoded != fields:
        raise ValueError(
            f"its fields {', '.join(fields):.60} would be read as a built-in sensor's; rename one"
        )
    if "value" not in fields and list(decoded)[:1] != list(fields)[:1]:
        # Decoding puts another field first, so state which one is the value.
        first_cell = next(iter(fields.values()))
        return _encode({"value": first_cell} | fields)
    return payload
