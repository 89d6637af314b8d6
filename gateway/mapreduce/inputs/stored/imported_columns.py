"""Gives a job the columns of imported tables of readings, as `tables.views.view` does for files.

An import stores each reading of a row as a separate record. If a job needs several cells of a row, its splits
keep the records of each instant together (`KeyRanges.whole_rows`). The task then rebuilds the rows with
`imported_rows`, which also builds the SQL table `source`.

`Wanted` lists the columns that the job names. It *inspects* those that its keys or its own code may read. A
*wide* table has a column for each kind. `at` is the index of a column.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from copy import copy
from functools import lru_cache
from itertools import groupby
from operator import attrgetter
from typing import Any, BinaryIO

from edge.observation import Observation
from gateway.mapreduce.data.records import Record, Row
from gateway.mapreduce.inputs import declarations
from gateway.mapreduce.inputs.markers import is_gap_record
from gateway.mapreduce.inputs.payload_units import Converter
from gateway.mapreduce.inputs.row_fields import Columns
from gateway.mapreduce.inputs.split_file import observations_in
from gateway.mapreduce.inputs.splits import BadFile, Selection
from gateway.mapreduce.inputs.stored.imported_kinds import ImportedNames, imported_kinds
from gateway.mapreduce.inputs.stored.imported_rows import Exported, RowBuilder, TableRow
from gateway.mapreduce.inputs.stored.stored_view import StoredView, stored_kind
from gateway.meaning import base_unit, unit_name
from gateway.observations.formats.reading import kind_name
from gateway.observations.formats.values import unit_of
from gateway.observations.readings import is_event
from gateway.storage.import_records.tables import ImportedTable
from gateway.tables.columns.views import Wanted, find_column, must_state_records, unconverted, view
from gateway.tables.layout import Field, Layout
from gateway.tables.parsing.cells import EMPTY_CELLS, value_parser

Watch = Callable[[Iterable[Record]], Iterable[object]]
"""Notes the units of readings that reach the job only as cells of a row."""


class RowView:
    """Like `StoredView`, with the rest of each imported row."""

    def __init__(self, tables: Sequence[ImportedTable], wanted: Wanted, stored: StoredView) -> None:
        self._stored = stored
        with_rows = [table for table in tables if table.devices]
        self._builder = RowBuilder(with_rows)
        declarations.check_columns([table.layout for table in with_rows], wanted)
        self._tables = [_TableView(table, wanted, stored) for table in with_rows]
        self._selecting = [] if stored.needs_columns else _selecting_columns(tables, wanted)

    def records(self, file: BinaryIO, selection: Selection, watch: Watch) -> Iterator[Record]:
        """The selected records in a file of `SplitReader`. Raises BadFile."""
        for record in self._records(file, selection, watch):
            if self._selecting and not any(name in record.fields for name in self._selecting):
                raise declarations.tables_question(self._selecting[0])
            yield record

    def _records(self, file: BinaryIO, selection: Selection, watch: Watch) -> Iterator[Record]:
        takes = selection.takes()
        joinable = []
        for observation in observations_in(file):
            if self._builder.may_join(observation.id.device, observation.kind):
                joinable.append(observation)
            else:
                yield from map(_with_event_columns, self._stored.selected([observation], takes))

        instant = attrgetter("id.device", "t_event", "id.sequence")
        labels: dict[str, dict[str, Any]] = {}  # of each device's latest row
        labels_of_series: dict[tuple[str, str], dict[str, Any]] = {}
        for (device, _, _), of_instant in groupby(sorted(joinable, key=instant), instant):
            observations = {Exported.of(Record.of(observation)): observation for observation in of_instant}
            for row in self._builder.rows(list(observations)):
                if isinstance(row, TableRow):
                    labels[device] = self._tables[row.table].labels(row)
                    if not self._tables[row.table].is_wide:  # another kind's row has other cells
                        labels_of_series |= {
                            (device, reading.kind): labels[device] for reading in row.readings
                        }
                    yield from self._tables[row.table].records(row, observations, takes, watch)
                else:
                    for record in self._stored.selected([observations[row]], takes):
                        if is_gap_record(record):
                            cells = labels_of_series.get((device, row.kind), labels.get(device, {}))
                            record.fields = cells | record.fields
                        yield _with_event_columns(record)


def check_computed_kinds(tables: Sequence[ImportedTable], wanted: Wanted, known: ImportedNames) -> None:
    """Raise BadFile if the job selects imported series by a name that the gateway did not see."""
    known_names = {alias.name for alias in known.kinds}
    for alias in imported_kinds(tables, wanted.kind_names):
        if alias.name not in known_names and alias.kind != stored_kind(alias.name):
            raise BadFile(
                f"the job computes the kind {alias.name!r}, which an import stored as {alias.kind!r}",
                hint=f"add `kinds=[{alias.name!r}]` to its Job(...) or Observations(...)",
            )


def _selecting_columns(tables: Sequence[ImportedTable], wanted: Wanted) -> list[str]:
    """The names that would limit a job to the tables that have them, if it declared them and read rows."""
    if not wanted.has_code or not (wanted.rows or wanted.has_open_records):
        return []
    names = [
        name for name in (*wanted.columns, *wanted.mentions) if name != "unit"
    ]  # any reading may have it
    return [name for name in names if any(find_column(table.layout, name) for table in tables)]


def _with_event_columns(record: Record) -> Record:
    """Let an event, which has its whole row, find a column under any spelling."""
    if not is_event(record.payload):
        return record
    cells = {name: cell for name, cell in record.fields.items() if name not in record.added_fields}
    names = tuple(cells)
    return _event_columns(names).attached(record, lambda field: cells[names[field.at]])


@lru_cache(maxsize=1024)
def _event_columns(names: tuple[str, ...]) -> Columns:
    return Columns(Layout(names=names, columns=tuple(Field(name, at) for at, name in enumerate(names))))


class _TableView:
    """How one job reads the rows of one table."""

    def __init__(self, table: ImportedTable, wanted: Wanted, stored: StoredView) -> None:
        self._table = table
        self.is_wide = table.layout.wide
        self._wanted = wanted
        self._stored = stored
        self._layout = layout = view(table.layout, wanted)
        self._is_checked = False
        self._by_row = table.layout.wide and not layout.wide
        """Whether the job gets one record for a row that has a column for each kind."""
        self._columns = Columns(unconverted(table.layout) if wanted.keeps_units else table.layout)
        self._values = table.value_columns()
        fields = layout.named if layout.wide else (*layout.fields, *layout.named)
        self._named = [field for field in fields if field.name in wanted.columns]
        parsed_fields = fields if self._by_row else self._named
        self._parsers = {field: value_parser(layout, field) for field in parsed_fields}
        self._aggregated = {field.at for field in self._named if field.name in wanted.aggregated}
        self._inspected = {field.at for field in self._named if field.name in wanted.inspected}
        value_positions = {field.at for field in self._values.values()}
        self._named_values = {field.at for field in self._named if field.at in value_positions}
        self._mentioned = declarations.mentioned_columns(table.layout, wanted)
        self._read_values = self._named_values | {field.at for field in self._mentioned} & value_positions

    def records(
        self,
        row: TableRow,
        observations: dict[Exported, Observation],
        takes: Callable[[Record], bool],
        watch: Watch,
    ) -> Iterator[Record]:
        """The selected records of a row. Each supplies the row's other cells on request."""

        def cell(field: Field) -> Any:
            self._check_times([field])
            for exported in row.readings:
                if self._values[exported.kind].at == field.at and not field.text:
                    if row.is_uncertain:
                        raise BadFile(row.uncertainty())
                    reading = self._in_file_unit(observations[exported], row)
                    value = reading.value
                    reading.add_field(field.name, value)
                    list(watch([reading]))
                    return value
            return self._columns.parser(field)(row.cells[field.at])

        for record in self._with_named_cells(row, observations, takes, watch):
            if not self._is_checked:  # only now is it certain that the job selects this table
                self._check_declarations()
            yield self._columns.attached(record, cell)

    def _check_declarations(self) -> None:
        self._is_checked = True
        table, wanted = self._table, self._wanted
        if must_state_records(table.layout, wanted):
            raise declarations.records_question(wanted)
        declarations.check_series_columns(table.layout, wanted)
        for field in self._mentioned:
            # Declaring it gives the readings the file's unit, and makes the job check that unit.
            if field.at in table.is_whole and not wanted.keeps_units:
                raise declarations.column_question(field.name, "whose unit the import has converted")

    def _with_named_cells(
        self,
        row: TableRow,
        observations: dict[Exported, Observation],
        takes: Callable[[Record], bool],
        watch: Watch,
    ) -> Iterator[Record]:
        row_observations = [observations[reading] for reading in row.readings]
        needs_row_record = self._by_row and not self._stored.needs_columns
        if not self._named and not needs_row_record:  # the stored readings are enough
            for observation in row_observations:
                record = self._reading(observation, row)
                if takes(record) and not self._stored.is_foreign(record, self._table.layout.names):
                    yield self._stored.with_columns(record)
            return
        readings = {self._values[record.kind].at: self._reading(record, row) for record in row_observations}
        records = list(readings.values())
        if self._by_row:
            records = [self._row_record(readings, observations[row.first])]
        records = list(filter(takes, records))
        if not records:
            return
        self._check(row, [at for at, reading in readings.items() if reading in records])
        cells = {field.name: self._cell(field, row, readings) for field in self._parsers}
        if self._layout.gaps:  # markers are gap records, and not part of a rebuilt row
            cells[EMPTY_CELLS] = [name for name, cell in cells.items() if cell is None]
        # These readings reach the job only as cells, but their units must be noted too.
        operands = [
            record for at, record in readings.items() if at in self._named_values and record not in records
        ]
        for record in (*records, *operands):
            # `StoredSeries` checks the records whose value was read, so a function must read it itself.
            if "value" in self._wanted.attributes and (not self._wanted.has_code or "value" in cells):
                _ = record.value  # cache the value before other numeric fields are added
            if self._layout.kind >= 0 and not cells.keys() >= set(self._stored.operands(record.kind)):
                self._stored.with_columns(record)  # the job names this row's kind as a column
            for name, cell in cells.items():
                record.add_field(name, cell)
        for _ in watch(operands):  # it is lazy, and notes each unit as it advances
            pass
        yield from records

    def labels(self, row: TableRow) -> dict[str, Any]:
        """The cells by which a job may group or filter the gap records in and after a row."""
        if not self._wanted.gaps:
            return {}
        fields = [field for field in self._named if field.at not in self._aggregated]
        return {field.name: self._parsers[field](row.cells[field.at]) for field in fields}

    def _reading(self, observation: Observation, row: TableRow) -> Record:
        """Return a reading as a record, in the file's unit if the job inspects its column.

        A filter such as `fields["Air"] < 32` needs the file's unit, although the store has °C.
        """
        if self._values[observation.kind].at not in self._inspected and not self._wanted.keeps_units:
            record = self._stored.record(observation)
            if self._values[observation.kind].at in self._table.is_whole:
                unit, target = self._file_unit(observation, row), unit_of(copy(record).fields)
                if unit and base_unit(unit) == base_unit(target):
                    record.conversion = unit, target
            return record
        return self._in_file_unit(observation, row)

    def _file_unit(self, observation: Observation, row: TableRow) -> str:
        column = self._values[observation.kind]
        unit_at = self._layout.unit
        stated_unit = row.cells[unit_at] if unit_at >= 0 else ""
        return unit_name(stated_unit or column.unit)

    def _in_file_unit(self, observation: Observation, row: TableRow) -> Record:
        unit = self._file_unit(observation, row)
        record = self._stored.record(observation, unit)
        if self._wanted.keeps_units and unit:  # undo the import's conversion
            return Converter(((record.kind, unit),))(record)
        return record

    def _row_record(self, readings: dict[int, Record], example: Observation) -> Record:
        """Return one record for a whole row.

        If the job aggregates one column, it is that column's reading.
        """
        if len(self._aggregated) == 1:
            aggregated_at = min(self._aggregated)  # its only element
            if aggregated_at in readings:
                return readings[aggregated_at]
        record = Record.of(example)
        record.kind = kind_name(self._layout.kind_name)
        record.fields = {"value": None}
        if "value" in self._wanted.attributes:
            first_reading = readings.get(self._layout.fields[0].at)
            if first_reading:
                record.fields["value"] = first_reading.value
        if self._wanted.has_code:  # as in a file, the row's fields are only its columns
            record = Row(
                record.device, record.sequence, record.kind, record.t_event, record.t_gen, record.fields
            )
            record.payload = example.payload  # a selection then matches its stored device
            del record.fields["value"]
        return record

    def _check(self, row: TableRow, selected: list[int]) -> None:
        """Raise BadFile if the job combines readings of an uncertain row, or needs the text of a time."""
        if row.is_uncertain and self._read_values and len(self._read_values.union(selected)) > 1:
            raise BadFile(row.uncertainty())
        self._check_times(self._named)

    def _check_times(self, fields: list[Field]) -> None:
        table = self._table
        is_as_written = table.time_type == "date" and table.layout.time_format == "iso"
        if table.time_type in ("instant", "date") and not is_as_written:
            for field in fields:
                if field.at in table.layout.time:
                    problem = f"the store has the times of the column {field.name!r}, but not their text"
                    raise BadFile(problem, hint="use t_event or a window")

    def _cell(self, field: Field, row: TableRow, readings: dict[int, Record]) -> Any:
        """Return a cell of the row. Values and units come from the readings, so that conversions apply."""
        if field.at == self._layout.unit and len(readings) == 1:
            (only,) = readings.values()
            unit = unit_of(only.fields)
            if unit:
                return unit
        reading = readings.get(field.at)
        if reading is None or field.text or field not in self._named:
            return self._parsers[field](row.cells[field.at])
        return reading.value
