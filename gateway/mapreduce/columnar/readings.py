"""Turns the cells of a chunk into batches, as the row reader turns a row into records.

It applies the row reader's own functions to the distinct cells. A row is *usual* if they all succeed and a
batch can hold their results. The other rows are left to the row reader.

A *chunk* is a bounded number of rows in DuckDB (`chunks`). Each of its *stretches* has consecutive rows of
one file. A *wide* table has a column for each kind.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import cached_property, lru_cache, partial, reduce
from math import inf, nan
from typing import Any, NamedTuple

import numpy as np

from gateway.mapreduce.columnar.batch import (
    NO_TEXT,
    WHOLE_LIMIT,
    Batch,
    Integers,
    Mask,
    Texts,
    Values,
    is_held,
)
from gateway.mapreduce.columnar.cells import Cells, combinations, constant
from gateway.mapreduce.columnar.chunks import Chunk, Stretch, copies_in, reading_errors
from gateway.mapreduce.columnar.times import ask_times
from gateway.mapreduce.inputs.splits import Selection, matcher
from gateway.meaning import convert
from gateway.tables.layout import Field, Layout
from gateway.tables.parsing.cells import GAP_FIELD, is_marker, name_of, number_of, value_parser
from gateway.tables.parsing.error_codes import codes_of, possible_codes
from gateway.tables.parsing.rows import converted_places, sequence_of, units_of

VALUE = ""
"""Stands for `Record.value` among the names of fields."""
_convert = lru_cache(1 << 15)(convert)
"""Cached, because a sensor has few distinct values, which recur in every chunk."""


class Wanted(NamedTuple):
    """What a task needs of its tables."""

    selection: Selection = Selection()
    fields: tuple[str, ...] = ()
    numeric: frozenset[str] = frozenset()
    """The fields, and `VALUE`, in which any text but a marker makes a row unusual."""
    gaps: bool = False
    """Whether batches must tell a marker from an absent field. See `Batch.marked`."""


def sources_of(layout: Layout, wanted: Wanted) -> list[tuple[Field | None, dict[str, Field | None]]]:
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

    def __init__(self, database: Any, chunk: Chunk, wanted: Wanted) -> None:
        self._stretches = chunk.stretches
        self._wanted = wanted
        self._layout = layout = chunk.stretches[0].table.layout
        self._lines = np.concatenate([stretch.lines for stretch in chunk.stretches])
        self._size = len(self._lines)
        self.usual: Mask = np.ones(self._size, bool)
        self._filled: dict[Field, Mask] = {}
        sources = sources_of(layout, wanted)
        fields: list[Field] = []
        for kind, by_name in sources:
            fields += [field for field in (kind, *by_name.values()) if field]
        self._cells = Cells(database, chunk.rows, self._size)
        self._read(list(dict.fromkeys(fields)))
        self._selected = self._select(wanted.selection)
        self._records = [self._records_of(kind, by_name) for kind, by_name in sources]
        self._cells.close()

    @property
    def unselected(self) -> int:
        """The number of usual rows that the selection leaves out."""
        return int(np.count_nonzero(self.usual & ~self._selected & ~copies_in(self._stretches)))

    def batches(self) -> Iterator[Batch]:
        """Yield the selected records of the usual rows, in order. A wide table gives one batch per kind."""
        files = self._per_row([stretch.table.number for stretch in self._stretches])
        for column, exists, values, marked in self._records:
            rows = self.usual & self._selected & exists
            batch = Batch(
                device=self._device,
                kind=aliased_kinds(self._layout, self._kind_of(column)),
                t_event=self._t_event,
                t_gen=self._t_gen,
                sequence=self._sequence,
                value=values[VALUE],
                fields={name: values[name] for name in self._wanted.fields},
                file=files,
                line=self._lines,
                marked=marked,
            )
            if not rows.all():
                batch = batch.take(np.flatnonzero(rows))
            yield batch

    def _read(self, fields: list[Field]) -> None:
        layout, cells = self._layout, self._cells
        # These are positions of columns. A negative one means that the table has no such column.
        texts = [layout.device, *layout.tags, layout.kind]
        if layout.units or layout.column_units:
            texts.append(layout.unit)
        # Only the whole row tells whether an empty cell is a gap.
        loaded = dict.fromkeys([*fields, *layout.fields]) if layout.gaps else fields
        texts += [field.at for field in loaded if not _has_numbers(field)]
        numbers = [layout.sequence, layout.t_gen, *(field.at for field in loaded if _has_numbers(field))]
        self._fetch_texts = {at: cells.ask_texts(at) for at in texts if at >= 0}
        self._fetch_numbers = {at: cells.ask_numbers(at, layout.decimal) for at in numbers if at >= 0}
        fetch_times = ask_times(cells, layout)
        with reading_errors(self._stretches[0].table):
            cells.load()

        is_second_pass = np.concatenate([in_second_pass(stretch) for stretch in self._stretches])
        self._t_event = self._t_gen = fetch_times(is_second_pass)
        first_s, last_s = layout.time_range_s or (-inf, inf)
        self.usual &= (first_s <= self._t_event) & (self._t_event <= last_s)
        if layout.t_gen >= 0:
            t_gen = self._numbers(layout.t_gen, partial(number_of, decimal=layout.decimal)).numbers
            self._t_gen = np.where(np.isnan(t_gen), self._t_event, t_gen)
        self._sequence = self._sequences() if layout.sequence >= 0 else self._lines - 1
        layouts = [stretch.table.layout for stretch in self._stretches]
        self._device = devices_of(layouts, self._per_row(range(len(layouts))), self._names)
        if layout.kind < 0:
            self._kind = self._same(layout.kind_name)
        else:
            self._kind = self._names(layout.kind)
        self._values = {field: self._field(field) for field in fields}

    def _select(self, selection: Selection) -> Mask:
        rows = (selection.since_s <= self._t_event) & (self._t_event < selection.until_s)
        takes_device = matcher(selection.device)
        if takes_device:
            rows &= self._device.test(takes_device)
        takes_kind = matcher(selection.kind)
        if takes_kind and not self._layout.wide:  # in a wide table, `sources_of` selects the kinds
            rows &= aliased_kinds(self._layout, self._kind).test(takes_kind)
        return rows

    def _sequences(self) -> Integers:
        numbers = self._numbers(self._layout.sequence, partial(sequence_of, layout=self._layout)).numbers
        self.usual &= (numbers == np.floor(numbers)) & (np.abs(numbers) < WHOLE_LIMIT)
        return np.where(self.usual, numbers, 0).astype(np.int64)

    def _records_of(self, column: Field | None, sources: dict[str, Field | None]) -> _Records:
        values = self._fields_of(column, sources)
        is_gap = np.zeros(self._size, bool)
        if column:
            has_value = self._values[column].present()
            if self._layout.gaps:
                is_gap = ~has_value & ~self._is_left_empty(column)
            exists = (has_value | is_gap) & ~copies_in(self._stretches, column.at)
        else:
            exists = ~copies_in(self._stretches)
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
                values = self._values[field]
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
        return self._kind.test(lambda kind: name in self._layout.value_aliases.get(kind, ()))

    def _marked(self, name: str, field: Field | None, values: Values) -> Mask:
        """`markers.states_no_value` for each row."""
        if field:
            return ~values.present() & ~self._is_left_empty(field)
        return ~values.present() & self._has_alias(name)

    def _is_left_empty(self, field: Field) -> Mask:
        """Which cells are empty cells of a wide table, in a row that has another value."""
        if not self._layout.gaps:
            return np.zeros(self._size, bool)
        return ~self._is_filled(field) & self._has_any_value

    @cached_property
    def _has_any_value(self) -> Mask:
        return reduce(np.logical_or, map(self._is_filled, self._layout.fields), np.zeros(self._size, bool))

    def _is_filled(self, field: Field) -> Mask:
        if field not in self._filled:
            if _has_numbers(field):
                plain = self._fetch_numbers[field.at]()
                self._filled[field] = ~np.isnan(plain.numbers) | plain.texts.test(str.strip)
            else:
                self._filled[field] = self._texts(field.at).test(str.strip)
        return self._filled[field]

    def _units(self, column: Field | None, value_field: Field) -> tuple[list[tuple[str, str]], Integers]:
        """Pairs of a unit and its target, and each row's index among them."""
        layout = self._layout
        units = self._texts(layout.unit) if layout.unit >= 0 else self._same("")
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

    def _field(self, field: Field) -> Values:
        parse = value_parser(self._layout, field)
        if not _has_numbers(field):
            return self._without_codes(field, self._parsed(self._texts(field.at), parse))
        values = self._numbers(field.at, parse)
        for marker in missing_numbers(self._layout):
            rows = values.numbers == marker
            values = Values(np.where(rows, nan, values.numbers), values.whole & ~rows, values.texts)
        return self._without_codes(field, values)

    def _without_codes(self, field: Field, values: Values) -> Values:
        layout = self._layout
        possible = possible_codes(layout)
        rows = np.flatnonzero(values.numbers <= max(possible, default=-inf))
        rows = rows[np.isin(values.numbers[rows], possible)]
        if not len(rows):
            return values
        is_code = np.zeros(self._size, bool)
        kinds = self._kind.codes[rows]
        for kind_code in np.unique(kinds).tolist():
            kind = self._kind.values[kind_code]
            of_kind = rows[kinds == kind_code]
            is_code[of_kind] = np.isin(values.numbers[of_kind], sorted(codes_of(layout, field, kind)))
        return Values(np.where(is_code, nan, values.numbers), values.whole & ~is_code, values.texts)

    def _numbers(self, at: int, parse: Callable[[str], Any]) -> Values:
        """A column's plain numbers, and what `parse` makes of its other cells."""
        plain = self._fetch_numbers[at]()
        self.usual &= ~plain.whole | (np.abs(plain.numbers) < WHOLE_LIMIT)
        if not plain.texts.values:
            return plain
        others = self._parsed(self._checked(plain.texts), parse)
        numbers = np.where(plain.texts.codes < 0, plain.numbers, others.numbers)
        return Values(numbers, plain.whole | others.whole, others.texts)

    def _parsed(self, texts: Texts, parse: Callable[[str], Any]) -> Values:
        by_cell = {}
        for cell in texts.values:
            with suppress(ValueError):
                value = parse(cell)
                if is_held(value):
                    by_cell[cell] = value
        self.usual &= ~texts.test(lambda cell: cell not in by_cell)
        return Values.of([*map(by_cell.get, texts.values), None]).take(texts.codes)

    def _names(self, at: int) -> Texts:
        return names_of(self._texts(at))

    def _texts(self, at: int) -> Texts:
        return self._checked(self._fetch_texts[at]())

    def _checked(self, texts: Texts) -> Texts:
        """Mark rows with a carriage return as unusual, because the row reader changes line ends in a cell."""
        if "\r" in "".join(texts.values):
            self.usual &= ~texts.test(lambda cell: "\r" in cell)
        return texts

    def _kind_of(self, column: Field | None) -> Texts:
        return self._same(column.name) if column else self._kind

    def _same(self, text: str) -> Texts:
        return Texts([text], constant(0, self._size))

    def _per_row(self, of_stretches: Sequence[int] | Integers) -> Integers:
        return np.repeat(
            np.asarray(of_stretches, np.int32), [len(stretch.lines) for stretch in self._stretches]
        )


def names_of(cells: Texts) -> Texts:
    names = list(map(name_of, cells.values))
    if names == cells.values:
        return cells
    return Texts.of(names).take(cells.codes)


def aliased_kinds(layout: Layout, kinds: Texts) -> Texts:
    """The kinds as the job spells them."""
    if not layout.kind_aliases:
        return kinds
    return Texts.of(layout.kind_aliases.get(kind, kind) for kind in kinds.values).take(kinds.codes)


def devices_of(layouts: Sequence[Layout], sources: Integers, names_at: Callable[[int], Texts]) -> Texts:
    """Each row's device. `sources` has its index in `layouts`, and `names_at` gives a column's names."""
    layout = layouts[0]
    is_composed = layout.tags or layout.device_prefix
    if layout.device >= 0 and not is_composed:
        return names_at(layout.device)
    if layout.device < 0:
        prefixes = Texts.of(file_layout.device_name for file_layout in layouts)
    else:
        prefixes = Texts.of(file_layout.device_prefix for file_layout in layouts)
    prefixes = prefixes.take(sources)
    if not is_composed:
        return prefixes
    places = (layout.device, *layout.tags) if layout.device >= 0 else ()
    name_parts, codes = combinations([prefixes, *map(names_at, places)])
    return Texts.of(name_of(prefix + "/".join(parts)) for prefix, *parts in name_parts).take(codes)


def missing_numbers(layout: Layout) -> list[float]:
    """The doubles that stand for a missing value."""
    markers = []
    for word in layout.missing:
        with suppress(ValueError, OverflowError):
            marker = number_of(word)
            if marker == float(marker):
                markers.append(float(marker))
    return markers


def _has_other_text(values: Values) -> Mask:
    """Which rows have text that is no marker."""
    return values.texts.test(lambda text: not is_marker(text))


def _has_numbers(field: Field) -> bool:
    return field.numeric and not field.text


def in_second_pass(stretch: Stretch) -> Mask:
    """Which rows are in the second occurrence of an hour that repeats when the clocks go back."""
    is_second = np.zeros(len(stretch.lines), bool)
    if not stretch.table.layout.second_pass:
        return is_second
    ranges = np.array(stretch.table.layout.second_pass, np.int64).reshape(-1, 2)
    # A range includes its last line. Adding 1 gives the end of a slice.
    places = np.searchsorted(stretch.lines, ranges + np.array([0, 1]))
    starts, ends = places.T
    for start, end in places[starts < ends]:
        is_second[start:end] = True
    return is_second
