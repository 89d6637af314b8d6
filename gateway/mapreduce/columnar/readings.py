"""Turns the rows of a chunk into the batches that a task wants: its selection, fields, aliases and units.

`relation` says what the cells mean, and which rows are *usual*. The others are left to the row reader.

A *chunk* is a bounded number of rows in DuckDB (`chunks`). A *wide* table has a column for each kind.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import lru_cache
from math import nan
from typing import Any, NamedTuple

import numpy as np

from gateway.mapreduce.columnar.batch import (
    NO_TEXT,
    Batch,
    Doubles,
    Integers,
    Mask,
    Texts,
    Values,
)
from gateway.mapreduce.columnar.cells import combinations, constant
from gateway.mapreduce.columnar.chunks import Chunk
from gateway.mapreduce.columnar.relation import Relation, Rows
from gateway.mapreduce.inputs.splits import Selection, matcher
from gateway.meaning import convert
from gateway.tables.layout import Field, Layout
from gateway.tables.parsing.cells import GAP_FIELD, is_marker
from gateway.tables.parsing.rows import converted_places, units_of

VALUE = ""
"""Stands for `Record.value` among the names of fields."""
_convert = lru_cache(1 << 15)(convert)
"""Cached, because a sensor has few distinct values, which recur in every chunk."""


class BatchSpec(NamedTuple):
    """Which records and fields a task needs in its batches."""

    selection: Selection = Selection()
    fields: tuple[str, ...] = ()
    numeric: frozenset[str] = frozenset()
    """The fields, and `VALUE`, in which any text but a marker makes a row unusual."""
    gaps: bool = False
    """Whether batches must tell a marker from an absent field. See `Batch.marked`."""


def sources_of(layout: Layout, wanted: BatchSpec) -> list[tuple[Field | None, dict[str, Field | None]]]:
    """For each record of a row: its column if the table is wide, and the columns of its wanted fields."""
    takes = matcher(wanted.selection.kind)
    kinds: Sequence[Field | None] = [None]
    if layout.wide:
        kinds = [field for field in layout.fields if not takes or takes(field.name)]
    sources = []
    for kind in kinds:
        if kind:
            fields = {"value": kind}
        else:
            fields = {field.name: field for field in layout.fields}
        fields |= {field.name: field for field in layout.named}
        first_field = next(iter(fields.values()), None)
        wanted_fields = {name: fields.get(name) for name in wanted.fields}
        wanted_fields[VALUE] = fields.get("value", first_field)
        sources.append((kind, wanted_fields))
    return sources


class _Records(NamedTuple):
    """One record for each row of a chunk."""

    column: Field | None
    """Their column, if the table is wide."""
    exists: Mask
    """Which rows give such a record."""
    values: dict[str, Values]
    marked: dict[str, Mask]


class Readings:
    """The records of a chunk that has rows. Raises BadFile."""

    def __init__(self, database: Any, chunk: Chunk, wanted: BatchSpec) -> None:
        self._chunk = chunk
        self._wanted = wanted
        self._layout = layout = chunk.layout
        self._size = chunk.size
        sources = sources_of(layout, wanted)
        fields: list[Field] = []
        for kind, by_name in sources:
            fields += [field for field in (kind, *by_name.values()) if field]
        converts_by_row = layout.unit >= 0 and (layout.units or layout.column_units)
        relation = Relation(database, chunk)
        self._rows = rows = Rows(
            relation, list(dict.fromkeys(fields)), [layout.unit] if converts_by_row else []
        )
        self.usual = rows.usual
        kind_names = aliased_kinds(layout, rows.kind)
        self._selected = selected(
            wanted.selection, layout, rows.device, kind_names, rows.t_event, rows.t_event
        )
        self._records = [self._records_of(kind, by_name) for kind, by_name in sources]
        relation.cells.close()

    @property
    def unselected(self) -> int:
        """The number of usual rows that the selection leaves out."""
        return int(np.count_nonzero(self.usual & ~self._selected & ~self._chunk.copies()))

    def batches(self) -> Iterator[Batch]:
        """Yield the selected records of the usual rows, in order. A wide table gives one batch per kind."""
        rows, files = self._rows, self._chunk.files
        for column, exists, values, marked in self._records:
            is_taken = self.usual & self._selected & exists
            batch = Batch(
                device=rows.device,
                kind=aliased_kinds(self._layout, self._kind_of(column)),
                t_event=rows.t_event,
                t_gen=rows.t_gen,
                sequence=rows.sequence,
                value=values[VALUE],
                fields={name: values[name] for name in self._wanted.fields},
                file=files,
                line=rows.lines,
                marked=marked,
            )
            if not is_taken.all():
                batch = batch.take(np.flatnonzero(is_taken))
            yield batch

    def _records_of(self, column: Field | None, sources: dict[str, Field | None]) -> _Records:
        values = self._fields_of(column, sources)
        is_gap = np.zeros(self._size, bool)
        if column:
            if self._layout.gaps:
                is_gap = self._rows.markers(column)
            exists = (self._rows.values[column].present() | is_gap) & ~self._chunk.copies(column.at)
        else:
            exists = ~self._chunk.copies()
        marked = {}
        if self._wanted.gaps:
            marked = {name: self._marked(name, field, values[name]) for name, field in sources.items()}
            marked[VALUE] |= values[VALUE].texts.test(is_marker)
            marked[GAP_FIELD] = is_gap & marked[VALUE]
        return _Records(column, exists, values, marked)

    def _fields_of(self, column: Field | None, sources: dict[str, Field | None]) -> dict[str, Values]:
        layout = self._layout
        by_name: dict[str, Values] = {}
        places = converted_places(layout)
        for name, field in sources.items():
            if field:
                values = self._rows.values[field]
            else:
                values = Values.of([None]).take(constant(0, self._size))
            if field and (field.at in places or (layout.units and field == column)):
                units, codes = self._units(column, field)
                values = self._converted(values, units, codes)
            elif field and field.at == layout.unit and places and layout.value:
                # The values were converted, so the unit's field must show the new unit.
                units, codes = self._units(column, layout.value)
                values = Values.of([target for _, target in units]).take(codes)
            if name in self._wanted.numeric and values.texts.values:
                self.usual &= ~(self._selected & _has_other_text(values))
            by_name[name] = values
        for name, field in sources.items():
            if layout.value_aliases and name != VALUE and not field:
                by_name[name] = self._aliased_values(name, by_name[VALUE])
        return by_name

    def _aliased_values(self, name: str, values: Values) -> Values:
        """The values of the kinds that the job reads as the field `name`, and None in other rows."""
        has_field = self._has_alias(name)
        if name in self._wanted.numeric:
            self.usual &= ~(self._selected & has_field & _has_other_text(values))
        texts = Texts(values.texts.values, np.where(has_field, values.texts.codes, NO_TEXT))
        return Values(np.where(has_field, values.numbers, nan), values.whole & has_field, texts)

    def _has_alias(self, name: str) -> Mask:
        return self._rows.kind.test(lambda kind: name in self._layout.value_aliases.get(kind, ()))

    def _marked(self, name: str, field: Field | None, values: Values) -> Mask:
        """`markers.states_no_value` for each row."""
        if field:
            return ~values.present() & self._rows.markers(field)
        return ~values.present() & self._has_alias(name)

    def _units(self, column: Field | None, value_field: Field) -> tuple[list[tuple[str, str]], Integers]:
        """Pairs of a unit and its target, and each row's index among them."""
        layout = self._layout
        units = self._rows.texts(layout.unit) if layout.unit >= 0 else self._same("")
        kinds_and_units, codes = combinations([self._kind_of(column), units])
        # `units_of` expects a whole row, so repeat the unit's cell in every column.
        width = len(layout.names)
        conversions = [units_of(kind, value_field, [cell] * width, layout) for kind, cell in kinds_and_units]
        return conversions, codes

    def _converted(self, values: Values, units: list[tuple[str, str]], codes: Integers) -> Values:
        numbers = values.numbers.copy()
        whole = values.whole.copy()
        for unit, target in dict.fromkeys(units):
            if unit == target:
                continue
            matches_by_code = np.array([conversion == (unit, target) for conversion in units])
            rows = np.flatnonzero(matches_by_code[codes] & ~np.isnan(numbers))
            distinct, places = np.unique(numbers[rows], return_inverse=True)
            converted = np.array([_convert(number, unit, target) for number in distinct.tolist()])
            numbers[rows] = converted[places]
            whole[rows] = False
        return Values(numbers, whole, values.texts)

    def _kind_of(self, column: Field | None) -> Texts:
        return self._same(column.name) if column else self._rows.kind

    def _same(self, text: str) -> Texts:
        return Texts([text], constant(0, self._size))


def selected(
    selection: Selection, layout: Layout, device: Texts, kind: Texts, first_s: Doubles, last_s: Doubles
) -> Mask:
    """Which rows are selected. For groups of rows, which may have a selected one."""
    rows = (selection.since_s <= last_s) & (first_s < selection.until_s)
    takes_device = matcher(selection.device)
    if takes_device:
        rows &= device.test(takes_device)
    takes_kind = matcher(selection.kind)
    if takes_kind and not layout.wide:  # in a wide table, `sources_of` selects the kinds
        rows &= kind.test(takes_kind)
    return rows


def aliased_kinds(layout: Layout, kinds: Texts) -> Texts:
    """The kinds as the job spells them."""
    if not layout.kind_aliases:
        return kinds
    return Texts.of(layout.kind_aliases.get(kind, kind) for kind in kinds.values).take(kinds.codes)


def _has_other_text(values: Values) -> Mask:
    return values.texts.test(lambda text: not is_marker(text))
