"""The fast path of an import: converts the usual rows of a table a column at a time.

A row is *usual* if its cells need no special handling (`gateway.mapreduce.columnar.relation`), and the store
accepts them. Other rows, such as those with an invalid time, go to the row reader, which is slower and
defines the correct result.

Parts of that result depend on the order of the rows: the first spelling of a name, the first unit of a
series, and whether a time lies among earlier ones. So before the row reader takes an unusual row, `catch_up`
records these facts for the usual rows above it.

A row's *remainder* is an extra observation with the cells that its readings do not hold (`remainders`).
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from itertools import groupby
from operator import attrgetter, itemgetter
from typing import Any, NamedTuple

import numpy as np
from msgspec.structs import replace

from edge.observation import Observation
from gateway.imports.client.columns import FACTS, Columns, gathered, groups_of, shape_of
from gateway.imports.client.payloads import ColumnPayloads, Payloads, cells_at, kind_of
from gateway.imports.client.remainders import Remainders
from gateway.mapreduce.columnar.batch import Mask
from gateway.mapreduce.columnar.chunks import Chunk, Table, parquet_chunks, reading_errors, text_chunks
from gateway.mapreduce.columnar.relation import Relation, Rows
from gateway.mapreduce.data.records import Record
from gateway.mapreduce.inputs.splits import FileSplit
from gateway.observations.formats.reading import kind_name
from gateway.observations.readings import GAP_PAYLOAD
from gateway.observations.validation import EVENT_S_MAX, NAME, SEQUENCE_MAX, UNNUMBERED
from gateway.storage.import_records.tables import REMAINDER_KIND
from gateway.storage.series.block import Coded, Integers
from gateway.storage.series.shapes import Shape
from gateway.tables.database import has_duckdb
from gateway.tables.layout import Layout
from gateway.tables.parsing.cells import value_parser
from gateway.tables.parsing.error_codes import possible_codes
from gateway.tables.parsing.rows import checked_name

FILE_BYTES_MIN = 16_000
"""The row reader is faster for a smaller file."""
CHUNK_CELLS = 1 << 20
_CHUNK_BYTES = 16 << 20
_FIRST_ROWS = 1000
"""The first chunk is small, because the times are also read as text until their type is known."""
_CELL_LETTERS_MAX = 1000
"""With longer cells, a remainder might exceed the size of a payload."""


class Conversion(NamedTuple):
    """The rules and the state of one table, which its usual and its unusual rows share."""

    layout: Layout
    remainders: Remainders
    payloads: Payloads
    note_series: Callable[[str, str, str], None]
    """Takes the device and the kind as the file spells them, and the unit."""
    read_rows: Callable[..., Iterator[Observation]]
    """The row reader, `rows.readings`, with all required arguments bound except the blocks."""


def has_usual_rows(table: FileSplit, layout: Layout) -> bool:
    if layout.shape != "readings" or not layout.time or not layout.fields:
        return False
    if layout.wide and layout.kind >= 0:
        return False
    return table.file.stat().st_size >= FILE_BYTES_MIN and has_duckdb()


def read_by_column(database: Any, split: FileSplit, conversion: Conversion) -> Iterator[Columns]:
    """All readings and remainders of a table that `has_usual_rows`, in no particular order."""
    # Error codes stay numbers here, so that `_may_have_code` finds their rows.
    table = Table(0, split, replace(conversion.layout.keeping_codes(), gaps=conversion.layout.wide))
    full_chunk_rows = max(1, CHUNK_CELLS // len(table.layout.names))
    rows_max = min(_FIRST_ROWS, full_chunk_rows)
    if table.layout.container == "parquet":
        chunks = parquet_chunks(database, table, lambda: rows_max)
    else:
        chunks = text_chunks(database, [table], lambda: rows_max, _CHUNK_BYTES)
    for chunk in chunks:
        size_bytes = 1  # avoids a division by zero
        for columns in _read_chunk(database, chunk, conversion):
            size_bytes += int(columns.shape_bytes().sum())
            yield columns
        # Size the next chunk from this one, because Parquet does not tell how long its cells are.
        rows_max = min(full_chunk_rows, 1 + chunk.size * _CHUNK_BYTES // size_bytes)


def _read_chunk(database: Any, chunk: Chunk, conversion: Conversion) -> Iterator[Columns]:
    rows = None
    if chunk.size:
        # Very long cells may not fit into the database.
        with suppress(MemoryError), reading_errors(chunk.tables[0]):
            rows = _UsualRows(database, chunk, conversion)
    if rows is None:
        # Free the database's memory, and give the whole chunk to the row reader.
        for (name,) in database.sql("select table_name from duckdb_tables()").fetchall():
            database.execute(f"drop table {name}")
        yield from gathered(_unusual(chunk, np.zeros(chunk.size, bool), conversion.read_rows))
        return
    read_rows = partial(conversion.read_rows, before_row=rows.catch_up)
    yield from gathered(_unusual(chunk, rows.usual, read_rows))
    yield from rows.columns()


def _unusual(chunk: Chunk, usual: Mask, read: Callable[..., Iterator[Observation]]) -> Iterator[Observation]:
    for _, blocks, skipped in chunk.unread(usual):
        yield from read(blocks, skipped=skipped)


class _PendingNote(NamedTuple):
    """A call that records a spelling or a unit, and the line of the usual row that has it."""

    line: int
    record: Callable[[], None]


class _UsualRows:
    """Converts the usual rows of one chunk.

    Here, a *source* is a distinct combination of the cells that name a device, a kind and a unit.
    """

    def __init__(self, database: Any, chunk: Chunk, conversion: Conversion) -> None:
        layout, remainders, payloads, note_series, _ = conversion
        self._layout = layout
        self._remainders = remainders
        self._note_series = note_series
        texts = [*remainders.name_columns, *remainders.other_columns, *payloads.context]
        if remainders.needs_time_cells:
            texts += layout.time
        columns = [field for field in layout.fields if layout.wide or field == layout.value]
        self._cells = cells = Rows(
            Relation(database, chunk),
            columns,
            texts,
            spare_texts=[field.at for field in columns if remainders.may_convert],
            letters_max=_CELL_LETTERS_MAX,
        )
        cells.usual &= ~chunk.copies() & ~self._may_have_code(texts)
        cells.usual &= (cells.t_event >= 0) & (cells.t_event <= EVENT_S_MAX)
        self._facts = np.zeros(cells.size, FACTS)
        self._facts["t_event"], self._facts["t_gen"] = cells.t_event, cells.t_gen
        self._facts["sequence"] = UNNUMBERED
        if layout.sequence >= 0:
            cells.usual &= (cells.sequence >= 0) & (cells.sequence <= SEQUENCE_MAX)
            self._facts["sequence"] = np.where(cells.usual, cells.sequence, 0)

        names = {at: cells.texts(at) for at in remainders.name_columns}
        keys = [column.codes for column in names.values()]
        # The column of zeros gives a single source if the table has no name columns.
        firsts, self._source = groups_of(np.zeros(cells.size, np.int64), *keys)
        self._source_cells = [list(row) for row in payloads.cells_of(firsts, names)]
        self._devices = list(cells_at(cells.device, firsts))
        self._stored_devices = list(map(remainders.device_name, self._devices))
        has_valid_name = np.array([bool(NAME.match(name)) for name in self._stored_devices])
        cells.usual &= has_valid_name[self._source]
        self._readings = [payloads.of_column(cells, column) for column in cells.values]

        self.usual = cells.usual
        self._rows = np.flatnonzero(self.usual)
        self._lines = cells.lines[self._rows]
        self._notes = deque(sorted(self._pending_notes(), key=attrgetter("line")))
        self._may_repeat: list[bool] = []

    def catch_up(self, line: int) -> None:
        """Record the spellings, units and times of the usual rows above `line`."""
        while self._notes and self._notes[0].line < line:
            self._notes.popleft().record()
        if self._layout.wide:
            recorded_rows = len(self._may_repeat)
            rows_above = self._lines.searchsorted(line)
            rows = self._rows[recorded_rows:rows_above]
            devices = map(self._devices.__getitem__, self._source[rows].tolist())
            times_s = self._cells.t_event[rows].tolist()
            self._may_repeat += map(self._remainders.may_repeat, devices, times_s)

    def columns(self) -> Iterator[Columns]:
        """The readings and the remainders. Call it after the row reader."""
        if not len(self._rows):
            return
        self.catch_up(self._lines[-1] + 1)
        self._note_times()
        for readings in self._readings:
            rows = self._rows_with(readings)
            firsts, groups = groups_of(self._source[rows])
            kinds = [readings.payloads[code].reading.kind for code in readings.codes[rows[firsts]].tolist()]
            devices = [self._stored_devices[source] for source in self._source[rows[firsts]].tolist()]
            facts = self._facts.take(rows)
            facts["number"] = readings.numbers[rows]
            series = Coded.of(zip(devices, kinds, strict=True))
            yield Columns(series.take(groups), readings.shapes(rows), facts)
        if self._layout.wide:
            yield from self._gap_columns()
        yield self._remainder_columns()

    def _may_have_code(self, texts: list[int]) -> Mask:
        """Which rows have a number that may be an error code. That depends on the kind and on the store."""
        layout, cells = self._layout, self._cells
        codes = possible_codes(layout)
        are_negative = max(codes, default=-1) < 0
        has_code = np.zeros(cells.size, bool)
        for field in layout.fields:
            if field in cells.values:
                has_code |= np.isin(cells.values[field].numbers, codes)
            elif field.at in texts:
                column = cells.texts(field.at)
                parse = value_parser(layout.keeping_codes(), field)
                suspects = [cell for cell in column.values if not are_negative or "-" in cell or "−" in cell]
                coded_cells = {cell for cell in suspects if parse(cell) in codes}
                if coded_cells:
                    has_code |= column.test(coded_cells.__contains__)
        return has_code

    def _gap_columns(self) -> Iterator[Columns]:
        """The gap records of a wide table (`gateway.mapreduce.inputs.markers`)."""
        shape, number = shape_of(GAP_PAYLOAD)
        for column in self._cells.values:
            rows = np.flatnonzero(self.usual & self._cells.markers(column))
            if len(rows):
                facts = self._facts.take(rows)
                facts["number"] = number
                series = Coded.of((device, kind_name(column.name)) for device in self._stored_devices)
                yield Columns(series.take(self._source[rows]), Coded.of([shape] * len(rows)), facts)

    def _rows_with(self, readings: ColumnPayloads) -> Integers:
        return np.flatnonzero(self.usual & (readings.codes >= 0))

    def _pending_notes(self) -> Iterator[_PendingNote]:
        """Yield the calls that `catch_up` must make.

        Of equal calls, only the first and the last can affect the result, so the others are left out.
        """
        firsts, _ = groups_of(self._source[self._rows])
        rows = self._rows[firsts]
        for line, source in zip(self._cells.lines[rows].tolist(), self._source[rows].tolist(), strict=True):
            yield _PendingNote(line, partial(self._note_device, source))
        for readings in self._readings:
            rows = self._rows_with(readings)
            unit_by_payload = Coded.of(payload.unit for payload in readings.payloads).codes
            units = unit_by_payload[readings.codes[rows]]
            firsts, groups = groups_of(self._source[rows], units)
            # A group's last row is its first row in the reversed array.
            firsts_from_end, _ = groups_of(groups[::-1])
            lasts = len(rows) - 1 - firsts_from_end
            rows = rows[np.union1d(firsts, lasts)]
            lines = self._cells.lines[rows].tolist()
            sources = self._source[rows].tolist()
            for line, source, code in zip(lines, sources, readings.codes[rows].tolist(), strict=True):
                yield _PendingNote(line, partial(self._note_reading, readings, source, code))

    def _note_device(self, source: int) -> None:
        self._remainders.respelled_device(self._devices[source], self._source_cells[source])

    def _note_reading(self, readings: ColumnPayloads, source: int, code: int) -> None:
        cells = self._source_cells[source]
        kind = kind_of(readings.column, cells, self._layout)
        self._note_series(self._devices[source], kind, readings.payloads[code].unit)
        self._remainders.respelled_kind(kind, cells)

    def _note_times(self) -> None:
        remainders = self._remainders
        times_s = self._cells.t_event[self._rows]
        remainders.note_span(float(times_s.min()), float(times_s.max()))
        if remainders.needs_time_cells:
            time_cells = cells_at(self._cells.texts(self._layout.time[0]), self._rows)
            for cell in dict.fromkeys(time_cells):
                if remainders.needs_time_cells:
                    remainders.note_time_cell(cell)

    def _remainder_columns(self) -> Columns:
        """What `Remainders.end_row` returns for each row."""
        kept = [(at, mask) for at, mask in self._kept_cells() if mask.any()]
        # A row needs a remainder if it has no reading, has a cell to keep, or may share its instant.
        is_empty = np.all([readings.codes < 0 for readings in self._readings], axis=0)
        is_needed = np.any([is_empty, *(mask for _, mask in kept)], axis=0)
        if self._layout.wide:
            is_needed[self._rows] |= np.array(self._may_repeat)
        rows = np.flatnonzero(is_needed & self.usual)

        fields: list[dict[str, Any]] = [{} for _ in range(len(rows))]
        for at, mask in kept:
            heading = self._remainders.headings[at]
            places = np.flatnonzero(mask[rows])
            cells = cells_at(self._cells.texts(at), rows[places])
            for place, cell in zip(places.tolist(), cells, strict=True):
                fields[place][heading] = cell
        payloads = map(self._remainders.payload, fields, self._sorted_checksums(rows))
        shapes = Coded.of(map(Shape, payloads))

        facts = self._facts.take(rows)
        facts["t_gen"] = facts["t_event"]
        series = Coded.of((device, REMAINDER_KIND) for device in self._stored_devices)
        return Columns(series.take(self._source[rows]), shapes, facts)

    def _kept_cells(self) -> Iterator[tuple[int, Mask]]:
        """Yield each column that a remainder may need, in field order, with a mask of the rows that do."""
        layout = self._layout
        remainders = self._remainders
        for at in remainders.other_columns:
            yield at, self._cells.texts(at).test(str.strip)
        respelled = {at: np.zeros(len(self._devices), bool) for at in remainders.name_columns}
        used_sources = np.flatnonzero(np.bincount(self._source[self._rows]))
        for source in used_sources.tolist():
            cells = self._source_cells[source]
            places = remainders.respelled_device(self._devices[source], cells)
            if layout.kind >= 0:
                places += remainders.respelled_kind(checked_name(cells[layout.kind]), cells)
            for at in places:
                respelled[at][source] = True
        for at, sources in respelled.items():
            yield at, sources[self._source]
        for readings in self._readings:
            are_rounded = [payload.is_rounded for payload in readings.payloads]
            # A row without a reading has the code -1, which selects the final False.
            yield readings.column.at, np.array([*are_rounded, False])[readings.codes]

    def _sorted_checksums(self, rows: Integers) -> Iterator[tuple[int, ...]]:
        """Yield the sorted checksums of each row's readings."""
        by_column = np.sort([self._checksums(readings, rows) for readings in self._readings], axis=0)
        by_row = zip(*by_column.tolist(), strict=True)
        # A missing reading gives -1, which sorts first and is cut off.
        missing_counts = np.count_nonzero(by_column < 0, axis=0).tolist()
        for checksums, missing in zip(by_row, missing_counts, strict=True):
            yield checksums[missing:]

    def _checksums(self, readings: ColumnPayloads, rows: Integers) -> Integers:
        """Return the checksum of each row's reading, or -1 for a row without a reading."""
        codes = readings.codes[rows]
        numbers = readings.numbers[rows]
        # Compute one checksum for each distinct pair of payload and number.
        firsts, groups = groups_of(codes + 1, numbers.view(np.int64))
        checksums: list[int] = []
        pairs = zip(codes[firsts].tolist(), numbers[firsts].tolist(), strict=True)
        for code, pairs_with_code in groupby(pairs, key=itemgetter(0)):
            if code < 0:
                checksums.append(-1)
                continue
            payload = readings.payloads[code]
            record = Record.of(payload.reading)
            values: list[Any]
            if payload.is_template:
                values = [number for _, number in pairs_with_code]
            else:
                values = [record.value]
            checksums += self._remainders.checksums(record, values)
        return np.array(checksums, np.int64)[groups]
