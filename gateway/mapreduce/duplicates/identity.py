"""What makes two records equal, as hashes that do not depend on how a file spells or orders its columns.

Equal records have the same device, kind, time, sequence number and typed fields. An empty cell equals a
missing column, and `Layout.bookkeeping` does not count. This is the rule of `gateway.storage.identity` for
whole columns: names are compared as they would be stored, and values in one unit.

A *wide* table has a column for each kind. A layout has a negative index for a column that the table lacks.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from itertools import islice
from typing import Any, NamedTuple

import numpy as np
from msgspec.structs import replace
from xxhash import xxh3_128_hexdigest

from edge.observation import Observation, ObservationId
from gateway.mapreduce.columnar.batch import Batch, Integers, Texts, Values
from gateway.mapreduce.columnar.scan import BatchSpec, scan
from gateway.mapreduce.compute.files import SEQUENCE_FIELD, records_by_line
from gateway.mapreduce.compute.input_size import is_large_enough
from gateway.mapreduce.compute.map_input import input_obstacle
from gateway.mapreduce.compute.profiling import RECORDS_MAX, batch_of, bits_of
from gateway.mapreduce.data.records import Record, Row
from gateway.mapreduce.inputs.row_kinds import as_written
from gateway.mapreduce.inputs.splits import FileSplit
from gateway.meaning import base_unit, convert
from gateway.observations.formats.reading import device_name, kind_name
from gateway.observations.formats.values import in_base_unit, unit_of
from gateway.observations.readings import is_event, notes_of
from gateway.observations.validation import UNNUMBERED, UNNUMBERED_MIN
from gateway.storage.identity import identifying
from gateway.tables.checking.profile import Hashes, hashed, text_hashes
from gateway.tables.checking.units import units_as_read
from gateway.tables.columns.event_logs import EVENT_KIND
from gateway.tables.database import connect
from gateway.tables.layout import Field, Layout
from gateway.tables.parsing.rows import units_of

LINE_BITS = 40
_BUDGET_BYTES = 32 << 20


class WideColumn(NamedTuple):
    """A column of a wide table. Each of its cells is a reading."""

    kind: str
    at: int
    unit: str
    target_unit: str

    def values(self, batch: Batch) -> Values:
        """Its cells in the unit of the series."""
        values = batch.fields[self.kind]
        if self.unit == self.target_unit:
            return values
        numbers = values.numbers.copy()
        are_numbers = ~np.isnan(values.numbers)
        distinct, places = np.unique(numbers[are_numbers], return_inverse=True)
        converted = [convert(number, self.unit, self.target_unit) for number in distinct.tolist()]
        numbers[are_numbers] = np.array(converted)[places]
        return values._replace(numbers=numbers)


class Compared(NamedTuple):
    """A table as it is read for the comparison: one record for each row, with the fields that identify it."""

    number: int
    """Its index among the input's files."""
    file: FileSplit
    layout: Layout
    columns: tuple[WideColumn, ...] = ()
    first_fields: tuple[str, ...] = ()
    """The fields that its first row has, if a download with further columns may have been appended."""


def compared_tables(files: Sequence[FileSplit], layouts: Sequence[Layout | None]) -> list[Compared]:
    """Prepare the tables that have times. Without times, equal rows need not be the same observation."""
    timed = {number: layout for number, layout in enumerate(layouts) if layout and layout.time}
    # A column beside a wide table's readings, such as a place, tells its rows apart if every export has it.
    labels: list[set[str]] = []
    for layout in timed.values():
        if layout.wide:
            names = {column.name for column in _other_columns(layout)}
            labels.append(names)
    shared = set.intersection(*labels) if labels else set()
    # An export's values are compared in the units of the plain tables.
    plain = [layout for layout in timed.values() if not layout.has_payloads]
    units = tuple(dict.fromkeys(entry for layout in plain for entry in units_as_read(layout)))
    for number, layout in timed.items():
        if layout.has_payloads:
            timed[number] = replace(layout, row_units=units)
    return [_compared(number, files[number], layout, shared) for number, layout in timed.items()]


def _compared(number: int, file: FileSplit, layout: Layout, labels: Collection[str]) -> Compared:
    if layout.has_payloads:
        return Compared(number, file, layout)
    fields = [field for field in layout.fields if field.at not in (*layout.bookkeeping, layout.unit)]
    extra_fields = list(layout.named)
    if layout.shape == "events":
        extra_fields += _other_columns(layout)
    elif layout.wide:
        extra_fields += [column for column in _other_columns(layout) if column.name in labels]
    if layout.sequence >= 0 and layout.sequence not in layout.bookkeeping:
        extra_fields.append(Field(SEQUENCE_FIELD, layout.sequence))
    row_layout = replace(
        layout, wide=False, sequence=-1, t_gen=-1, named=tuple(extra_fields), value_aliases={}
    )
    if layout.wide and layout.shape == "events":
        cells = tuple(layout.columns[field.at] for field in fields)
        return Compared(number, file, replace(row_layout, fields=cells, kind_name=EVENT_KIND, units={}))
    has_unit_column = layout.unit >= 0 and len(fields) == 1
    if layout.wide and not has_unit_column:
        empty_row = [""] * len(layout.names)
        columns = [
            WideColumn(field.name, field.at, *units_of(field.name, field, empty_row, layout))
            for field in fields
        ]
        return Compared(number, file, replace(row_layout, fields=tuple(fields), units={}), tuple(columns))
    if layout.wide:
        row_layout = replace(row_layout, kind_name=fields[0].name)
    for index, field in enumerate(fields):
        if layout.wide or field is layout.value:
            fields[index] = replace(field, name="value")
    return Compared(number, file, replace(row_layout, fields=tuple(fields)))


def only_times(table: Compared) -> Compared:
    """The table without its fields, for a pass that needs only devices, kinds and times."""
    return table._replace(layout=replace(table.layout, fields=(), named=(), units={}))


def _other_columns(layout: Layout) -> list[Field]:
    """The columns that have no role and are no fields."""
    places = {layout.device, layout.kind, layout.sequence, layout.t_gen, layout.unit}
    places.update(layout.time, layout.tags, layout.bookkeeping, (field.at for field in layout.fields))
    names = {"", "value", *(field.name for field in layout.fields)}
    return [column for column in layout.columns if column.at not in places and column.name not in names]


def batches_of(split: FileSplit, *, decodes: bool) -> Iterator[Batch]:
    """The rows of files that have `Compared` layouts with equal fields. `sequence` is the line minus one.

    Unless it `decodes`, a gateway's records have no fields.
    Bad rows are left to the job, which reports them. Raises BadFile.
    """
    assert split.layout is not None
    if input_obstacle(split) or not is_large_enough(split):
        yield from _batched(_rows(split, decodes=decodes))
        return
    wanted = BatchSpec(fields=tuple(field.name for field in (*split.layout.fields, *split.layout.named)))
    with connect() as database:
        for piece in scan(database, [split], wanted, lambda where, why: None, _BUDGET_BYTES):
            if len(piece.batch):
                yield piece.batch
            yield from _batched(piece.others)


def _rows(split: FileSplit, *, decodes: bool) -> Iterator[tuple[int, Record]]:
    for number, file in enumerate(split.files):
        layout = file.layout
        assert layout is not None
        units: dict[str, dict[str, str]] = {}
        for _, kind, unit in layout.row_units:
            units.setdefault(kind_name(kind), {})[base_unit(unit)] = unit
        for line, record in records_by_line(file):
            kind = layout.kind_aliases.get(record.kind, record.kind)
            if layout.has_payloads:
                fields = {}
                if decodes:
                    fields = _exported_fields(record, units.get(kind_name(kind)) or units.get("", {}))
                record = Row(record.device, line - 1, kind, record.t_event, record.t_gen, fields)
            record.kind = kind
            yield number, record


def _exported_fields(record: Record, table_units: Mapping[str, str]) -> dict[str, Any]:
    """The fields of a gateway's record, as a plain table would have them.

    `table_units` has the units of its kind in such tables, by base unit. The empty one stands for no unit.
    """
    observation = Observation(
        id=ObservationId(record.device, record.sequence),
        kind=record.kind,
        t_event=record.t_event,
        t_gen=record.t_gen,
        payload=record.payload,
    )
    decoded = record.fields or {"value": xxh3_128_hexdigest(record.payload)}
    fields = identifying(observation, decoded, notes_of(record.payload).bookkeeping)
    unit = unit_of(decoded)
    if unit and isinstance(fields.get("value"), int | float) and not is_event(record.payload):
        stated = fields.pop("unit", None)
        base = base_unit(unit)
        if base in table_units:
            fields["value"] = as_written(fields["value"], unit, table_units[base])
        elif stated and "" not in table_units:
            fields |= {"value": in_base_unit(fields["value"], unit), "unit": base}
    if len(fields) == 1:
        (value,) = fields.values()
        fields = {"value": value}
    if record.numbered and not UNNUMBERED_MIN <= record.sequence <= UNNUMBERED:
        fields[SEQUENCE_FIELD] = record.sequence
    return fields


def _batched(rows: Iterator[tuple[int, Record]]) -> Iterator[Batch]:
    while numbered_records := list(islice(rows, RECORDS_MAX)):
        files, records = zip(*numbered_records, strict=True)
        names = dict.fromkeys(name for record in records for name in record.fields)
        yield batch_of(records, list(names), files)


def fields_hash(fields: Mapping[str, Values], size: int) -> Hashes:
    """Hash each row's non-empty cells. The hash is a sum, so hashes of separate fields can be added."""
    total = np.zeros(size, np.uint64)
    for name_hash, values in zip(text_hashes(map(str, fields)), fields.values(), strict=True):
        total += mixed([bits_of(values), name_hash]) * values.present()
    return total


def names_hash(names: Texts, stored_name: Callable[[str], str] = str) -> Hashes:
    return text_hashes(map(stored_name, names.values))[names.codes]


def series_hashes(batch: Batch, columns: Sequence[WideColumn]) -> Hashes:
    """Hash each row's device and kind. In a wide table, add one of `column_hashes` for the kind."""
    devices = mixed([names_hash(batch.device, device_name)])
    return devices if columns else devices + names_hash(batch.kind, kind_name)


def column_hashes(columns: Sequence[WideColumn]) -> Hashes:
    """The kind of each column of a wide table, and lastly a kind for its whole rows."""
    kinds = [kind_name(column.kind) for column in columns]
    return text_hashes([*kinds, repr(sorted(kinds))])


def row_codes(batch: Batch) -> Integers:
    """Each row's file and line as one number."""
    return (batch.file.astype(np.int64) << LINE_BITS) | batch.line


def time_bits(batch: Batch) -> Hashes:
    """The bits of each time, with -0.0 normalized to 0."""
    return (batch.t_event + 0.0).view(np.uint64)


def mixed(columns: Iterable[Hashes]) -> Hashes:
    """Hash the columns, and mix the bits of the last one too. `hashed` only adds its last column."""
    return hashed([*columns, np.zeros(1, np.uint64)])
