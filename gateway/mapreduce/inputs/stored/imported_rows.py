"""Rebuilds the rows of imported tables from stored records. See `gateway.storage.import_records.tables`.

An import stores each reading of a row as a separate record. A row may also have a *remainder*: a record with
its other cells and the checksums of its readings. Readings that no remainder lists are assigned to the table
whose columns fit them best.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from datetime import UTC, datetime
from typing import Any, NamedTuple

import msgspec

from gateway.mapreduce.data.records import Record
from gateway.meaning import TIME_NAMES, plain_names
from gateway.observations.formats.values import in_base_unit, unit_of
from gateway.observations.validation import UNNUMBERED_MIN
from gateway.storage.identity import flattened
from gateway.storage.import_records.tables import READINGS, REMAINDER_KIND, ImportedTable, checksum
from gateway.tables.parsing.times import table_zone

VALUE_FIELDS = ("value", "celsius", "percent", "unit")
"""The fields in which the store has a reading, whatever its heading was."""


class Exported(msgspec.Struct, eq=False):
    """A line of `export.json_line`."""

    device: str
    kind: str
    t_event: float
    sequence: int | None = None
    value: Any = None
    text: Any = None
    fields: dict[str, Any] | None = None
    iso_times: Any = None
    remainder: dict[str, Any] = {}

    @classmethod
    def of(cls, record: Record) -> Exported:
        fields = record.fields
        line = cls(record.device, record.kind, record.t_event)
        if record.sequence < UNNUMBERED_MIN:
            line.sequence = record.sequence
        if record.kind == REMAINDER_KIND:
            line.remainder = fields
        else:  # `record.value` would warn about records that the job does not use
            first_value = next(iter(fields.values()), None)
            line.value = fields.get("value", first_value)
            line.fields = fields
        return line


class TableRow(NamedTuple):
    table: int
    cells: list[str]
    first: Exported
    """One of its records."""
    later: bool
    """Whether a local time that a clock change repeats means the later moment."""
    readings: list[Exported]
    is_uncertain: bool = False
    """Whether its instant has several rows, and nothing records which readings belong together."""

    def uncertainty(self) -> str:
        """The error for a job or a query that compares the row's readings."""
        moment = datetime.fromtimestamp(self.first.t_event, UTC).isoformat()
        return (
            f"{self.first.device} has conflicting readings at {moment}, and the store cannot tell which "
            "share a row; import the right file with --replace, or read one column at a time"
        )


class RowBuilder:
    """Joins stored records into table rows.

    Records from live devices are included if they continue a table's series and fit its columns.
    """

    def __init__(self, tables: Sequence[ImportedTable]) -> None:
        self._of_device = defaultdict[str, list[_Table]](list)
        for number, table in enumerate(tables):
            indexed = _Table(number, table)
            for device in table.devices:
                self._of_device[device].append(indexed)

    def may_join(self, device: str, kind: str) -> bool:
        """Whether records of a series can be part of a row."""
        return any(kind == REMAINDER_KIND or kind in table.kinds for table in self._of_device[device])

    def rows(self, records: list[Exported]) -> Iterator[TableRow | Exported]:
        """The rows of one device, time and sequence number, and the records that belong to no table."""
        tables = self._of_device[records[0].device]
        readings = [record for record in records if record.kind != REMAINDER_KIND]
        remainders = [record for record in records if READINGS in record.remainder]
        unused = dict.fromkeys(readings)
        # The remainders with the most readings, and then the most cells, choose their readings first.
        remainders.sort(key=lambda record: (-len(record.remainder[READINGS]), -len(record.remainder)))
        if not tables:
            yield from unused
            return
        for remainder in remainders:
            row_readings = _readings_listed_in(remainder, readings, unused)
            has_lost_readings = len(row_readings) < len(remainder.remainder[READINGS])
            table, row_readings = _best_table(tables, row_readings, remainder)
            if remainder.remainder[READINGS] and unused.keys().isdisjoint(row_readings):
                continue  # its readings were deleted, or another file has the same row
            for reading in row_readings:
                unused.pop(reading, None)
            row = table.row(row_readings, remainder)
            if has_lost_readings:
                table.clear_absent_values(row)
            yield row

        # The readings that no remainder lists form rows of the tables that fit them best.
        conflicting = _conflicting_kinds(unused)
        while unused:
            table, row_readings = _best_table(tables, list(unused), next(iter(unused)))
            if not row_readings:
                break
            for reading in row_readings:
                del unused[reading]
            row = table.row(row_readings, row_readings[0])
            if len(row_readings) > 1 and any(reading.kind in conflicting for reading in row_readings):
                row = row._replace(is_uncertain=True)
            yield row
        yield from unused


def _conflicting_kinds(readings: Iterable[Exported]) -> set[str]:
    firsts: dict[str, Exported] = {}
    conflicting = set()
    for reading in readings:
        first = firsts.setdefault(reading.kind, reading)
        if (first.value, first.text) != (reading.value, reading.text):
            conflicting.add(reading.kind)
    return conflicting


def _best_table(
    tables: list[_Table], readings: list[Exported], first: Exported
) -> tuple[_Table, list[Exported]]:
    """The table for the next row, and the readings in that row."""

    def fit(candidate: tuple[_Table, list[Exported]]) -> tuple[int, ...]:
        table, row_readings = candidate
        takes_any_reading = bool(row_readings)
        matching_headings = sum(heading in table.places for heading in first.remainder)
        # The most important criterion comes first.
        return takes_any_reading, matching_headings, table.covers(first.t_event), len(row_readings)

    candidates = ((table, table.next_row(readings)) for table in tables)
    return max(candidates, key=fit)


def _readings_listed_in(
    remainder: Exported, readings: Iterable[Exported], unused: Iterable[Exported]
) -> list[Exported]:
    """Find a remainder's readings by checksum. Two rows may share one, but an unused copy comes first."""
    by_checksum = {}
    for reading in (*readings, *unused):
        for value in (reading.value, in_base_unit(reading.value, unit_of(reading.fields))):
            by_checksum[checksum(reading.kind, value)] = reading
    return [by_checksum[listed] for listed in remainder.remainder[READINGS] if listed in by_checksum]


class _Table:
    def __init__(self, number: int, table: ImportedTable) -> None:
        self._number = number
        self._table = table
        self._layout = table.layout
        self._zone = table_zone(table.layout.timezone)
        self.kinds = table.kinds
        self._values = table.value_columns()
        self.places = {heading: at for at, heading in enumerate(table.headings())}
        if table.layout.wide:
            self._fields = {}
        else:
            self._fields = {field.name: field.at for field in table.layout.fields}
        known_fields = {*self.places, *self._fields, *VALUE_FIELDS, *TIME_NAMES.split()}
        self._known_fields = {kind: known_fields | plain_names(kind) for kind in table.kinds}

    def covers(self, time_s: float) -> bool:
        return self._table.first_s <= time_s <= self._table.last_s

    def next_row(self, readings: list[Exported]) -> list[Exported]:
        """As many of the readings as fit into one row."""
        by_kind: dict[str, Exported] = {}
        for reading in readings:
            known_fields = self._known_fields.get(reading.kind)
            if known_fields and all(name in known_fields for name, _ in flattened(reading.fields or {})):
                by_kind.setdefault(reading.kind, reading)
                if not self._layout.wide:
                    break
        return list(by_kind.values())

    def row(self, readings: list[Exported], first: Exported) -> TableRow:
        """Build a row from its readings. `first` is the row's remainder, or else its first reading."""
        table, layout = self._table, self._layout
        # Cells whose text was recorded take precedence over cells that are rebuilt from values.
        recorded_cells = dict(table.devices[first.device].cells)
        for reading in readings:
            recorded_cells |= table.kinds[reading.kind].cells
        recorded_cells |= {
            self.places[name]: cell for name, cell in first.remainder.items() if name in self.places
        }
        cells = [recorded_cells.get(at, "") for at in range(len(layout.names))]

        values: dict[int, Any] = {layout.sequence: first.sequence}
        for reading in readings:
            fields = dict(flattened(reading.fields or {"value": reading.value}))
            values |= {at: fields.get(name) for name, at in self._fields.items()}
            column = self._values.get(reading.kind)
            if column:
                value = reading.text if reading.value is None else reading.value
                values[column.at] = table.written_value(value, reading.fields or {}, column, cells)
        for at, value in values.items():
            # A negative position means that the table has no such column.
            if at >= 0 and at not in recorded_cells:
                cells[at] = self._cell(value)

        moment = datetime.fromtimestamp(first.t_event, self._zone)
        if table.time_type == "date":
            cells[layout.time[0]] = moment.date().isoformat()
        elif table.time_type:
            cells[layout.time[0]] = repr(first.t_event).removesuffix(".0")
        return TableRow(
            table=self._number,
            cells=cells,
            first=readings[0] if readings else first,
            later=bool(moment.fold),
            readings=readings,
        )

    def clear_absent_values(self, row: TableRow) -> None:
        """Empty the cells whose readings are not stored.

        A remainder may have the exact spelling of a value, which must not outlast its reading.
        """
        present = {self._values[reading.kind].at for reading in row.readings if reading.kind in self._values}
        for column in self._values.values():
            if column.at not in present:
                row.cells[column.at] = ""

    def _cell(self, value: Any) -> str:
        if value is None:
            return ""
        if isinstance(value, str):
            return value
        if isinstance(value, float):
            return repr(value).replace(".", self._layout.decimal)
        return msgspec.json.encode(value).decode()
