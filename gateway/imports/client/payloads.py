"""Builds the payloads of a whole column of values, with the functions that convert a single row.

Calling those functions once for each distinct value is too slow, because noisy values are all distinct. But
most numbers pass into their payload unchanged. So rows that agree in all other cells are converted with two
test numbers, the *probes*. If both probes come out unchanged and the bytes around them are equal, those bytes
are a *template*. Each row then only supplies its number.

A payload's *shape* is the bytes before and after its number (`gateway.storage.series.shapes`). A *wide* table
has a column for each kind. `at` is the index of a column.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from functools import lru_cache
from itertools import islice, repeat
from typing import Any, NamedTuple

import numpy as np

from edge.observation import Observation
from gateway.imports.client.columns import groups_of, shape_of
from gateway.imports.client.placeholders import PLACEHOLDERS, CopiedField, is_copied
from gateway.imports.client.remainders import Remainders
from gateway.mapreduce.columnar.batch import Mask, Texts, Values
from gateway.mapreduce.columnar.relation import Rows
from gateway.mapreduce.data.records import Record
from gateway.meaning import convert
from gateway.storage.series.block import Coded, Floats, Integers
from gateway.storage.series.shapes import Shape
from gateway.tables.layout import Field, Layout
from gateway.tables.parsing.cells import value_parser
from gateway.tables.parsing.rows import checked_name, units_of

Encode = Callable[[str, dict[str, Any]], tuple[Observation, str]]
"""Takes a row's kind and fields, and returns a reading of any device and its unit. Raises ValueError."""

_WHOLE_PROBES = (123_457, -765_431)
_FLOAT_PROBES = (0.123456789012345, -7654.32109876543)
_TIME_LIKE = 1e9
"""Among several fields, a number from this size on may be taken for a time."""
_CACHED = 1 << 16
_NO_READING = -1


class Payload(NamedTuple):
    """The payload that a group of rows stores for one column."""

    shape: Shape
    number: float
    unit: str
    reading: Observation
    is_template: bool = False
    """Whether each row's own number replaces `number`."""
    is_rounded: bool = False
    """Whether the row's remainder must keep the cell."""


class ColumnPayloads(NamedTuple):
    """The readings that one column of a chunk gives."""

    column: Field
    payloads: list[Payload]
    codes: Integers
    """Each row's index in `payloads`, or -1 if it has no reading."""
    numbers: Floats
    copied: list[CopiedField]

    def shapes(self, rows: Integers) -> Coded[Shape]:
        firsts, groups = groups_of(self.codes[rows], *(field.codes[rows] for field in self.copied))
        first_rows = rows[firsts]
        shapes: Iterable[Shape] = [self.payloads[code].shape for code in self.codes[first_rows].tolist()]
        for field in self.copied:
            shapes = field.restored(shapes, first_rows)
        distinct = Coded.of(shapes)
        return Coded(distinct.values, distinct.codes[groups])


class Payloads:
    """Converts the chunks of one table."""

    def __init__(self, layout: Layout, encode: Encode, remainders: Remainders) -> None:
        self._layout = layout
        self._encode = encode
        self._remainders = remainders
        self._fields = layout.named if layout.wide else (*layout.fields, *layout.named)
        self._parsers = {field: value_parser(layout, field) for field in (*layout.fields, *layout.named)}
        others = [field.at for field in self._fields if field != layout.value]
        self._has_other_fields = any(at != layout.unit for at in others)
        self.context = [at for at in dict.fromkeys((layout.kind, layout.unit, *others)) if at >= 0]
        """The columns on which a payload depends, apart from its value."""
        interpreted = [layout.kind, layout.unit]
        self._copied = [
            field
            for field in self._fields
            if field != layout.value and field.at not in interpreted and is_copied(field)
        ]
        self._cached_payload = lru_cache(_CACHED, typed=True)(self._payload)

    def of_column(self, cells: Rows, column: Field) -> ColumnPayloads:
        """Build the payloads of one column. Rows with an invalid payload are cleared in `cells.usual`."""
        values = cells.values[column]
        if self._layout.wide:
            rows = np.flatnonzero(cells.usual & values.present())
        else:
            rows = np.flatnonzero(cells.usual)
        context = {at: cells.texts(at) for at in self.context}
        copied = []
        # Only rows with a numeric value get placeholders. In others, a placeholder could become the shape's
        # number.
        for field in self._copied:
            is_number = ~np.isnan(values.numbers)
            copied_field = CopiedField(field, context[field.at], self._parsers[field], is_number)
            copied.append(copied_field)
            context[field.at] = copied_field.masked
        keys: list[Any] = [*(texts.codes for texts in context.values()), values.whole]
        codes = np.full(cells.size, _NO_READING)
        payloads: list[Payload] = []

        def assign(rows: Integers, groups: Integers, by_group: list[Payload | None]) -> None:
            """Append the groups' payloads to `payloads`, and point each row's code to that of its group."""
            has_payload = np.array([payload is not None for payload in by_group], bool)
            new_codes = len(payloads) + np.cumsum(has_payload) - 1
            codes[rows] = np.where(has_payload, new_codes, _NO_READING)[groups]
            payloads.extend(filter(None, by_group))

        plain = rows[self._are_plain(values)[rows]]
        firsts, groups = groups_of(*(key[plain] for key in keys))
        # First try templates, if probing each group takes fewer conversions than there are rows.
        if len(firsts) * len(_FLOAT_PROBES) < len(plain):
            samples = zip(self.cells_of(plain[firsts], context), values.whole[plain[firsts]], strict=True)
            assign(plain, groups, [self._template(column, row, is_whole=whole) for row, whole in samples])
        is_templated = codes != _NO_READING

        # Convert the remaining rows once for each distinct combination of context and value.
        rest = rows[~is_templated[rows]]
        keys += [values.texts.codes, values.numbers.view(np.int64)]
        firsts, groups = groups_of(*(key[rest] for key in keys))
        samples = zip(
            self.cells_of(rest[firsts], context), _as_python(values.take(rest[firsts])), strict=True
        )
        group_payloads: list[Payload | None] = []
        for row, value in samples:
            if value:
                group_payloads.append(self._cached_payload(column, row, value))
            else:  # the cache would take -0.0 for 0.0
                group_payloads.append(self._payload(column, row, value))
        assign(rest, groups, group_payloads)
        invalid_rows = rest[codes[rest] == _NO_READING]
        cells.usual[invalid_rows] = False
        if copied:
            rows = rows[codes[rows] != _NO_READING]
            firsts, groups = groups_of(codes[rows])
            are_valid = [_can_restore(payloads[codes[row]], copied, row) for row in rows[firsts].tolist()]
            cells.usual[rows] = np.array(are_valid, bool)[groups]

        # As an index, `_NO_READING` selects the final 0.
        payload_numbers = np.array([*(payload.number for payload in payloads), 0.0])
        numbers = np.where(is_templated, values.numbers, payload_numbers[codes])
        return ColumnPayloads(column, payloads, codes, numbers, copied)

    def cells_of(self, rows: Integers, texts: dict[int, Texts]) -> Iterator[tuple[str, ...]]:
        """Return the cells of some rows. Columns that are not in `texts` are empty."""
        columns: list[Iterable[str]] = [repeat("")] * len(self._layout.names)
        for at, column in texts.items():
            columns[at] = cells_at(column, rows)
        return islice(zip(*columns, strict=False), len(rows))

    def _are_plain(self, values: Values) -> Mask:
        """Which numbers can use a template. Zero cannot: a conversion between equal units drops its sign."""
        limit = _TIME_LIKE if self._has_other_fields else 2.0**53
        plain: Mask = (values.numbers != 0) & (np.abs(values.numbers) < limit)
        return plain

    def _template(self, column: Field, row: tuple[str, ...], *, is_whole: bool) -> Payload | None:
        probed = []
        probes: tuple[float, float] = _WHOLE_PROBES if is_whole else _FLOAT_PROBES
        for probe in probes:
            try:
                reading, unit = self._reading(column, list(row), probe)
            except ValueError:
                return None
            shape, number = shape_of(reading.payload)
            if number != probe or Record.of(reading).value != probe:
                return None
            probed.append(Payload(shape, number, unit, reading, is_template=True))
        first, second = probed
        return first if first.shape == second.shape else None

    def _payload(self, column: Field, row: tuple[str, ...], value: Any) -> Payload | None:
        cells = list(row)
        with suppress(ValueError):
            reading, unit = self._reading(column, cells, value)
            is_rounded = self._remainders.is_rounded(reading, column, value, cells)
            shape, number = shape_of(reading.payload)
            return Payload(shape, number, unit, reading, is_rounded=is_rounded)
        return None

    def _reading(self, column: Field, cells: list[str], value: Any) -> tuple[Observation, str]:
        """Encode one row's reading, from the same fields that `rows.readings` would give."""
        layout = self._layout
        kind = kind_of(column, cells, layout)
        fields = {field.name: self._parsers[field](cells[field.at]) for field in self._fields}
        if layout.units:
            unit, target = units_of(kind, column, cells, layout)
            if isinstance(value, int | float):
                value = convert(value, unit, target)
            if not layout.wide:
                fields |= {field.name: target for field in layout.fields if field.at == layout.unit}
        if layout.wide:
            return self._encode(kind, {"value": value} | fields)
        return self._encode(kind, fields | {column.name: value})


def cells_at(texts: Texts, rows: Integers) -> Iterator[str]:
    return map(texts.values.__getitem__, texts.codes[rows].tolist())


def kind_of(column: Field, cells: list[str], layout: Layout) -> str:
    """The kind of a row's reading, as the file spells it."""
    if layout.wide:
        return column.name
    if layout.kind >= 0:
        return checked_name(cells[layout.kind])
    return layout.kind_name


def _can_restore(payload: Payload, copied: list[CopiedField], row: int) -> bool:
    """Whether a row's own cells can replace the placeholders in a payload.

    A field may have become the reading's value because of its name.
    """
    if Record.of(payload.reading).value in PLACEHOLDERS:
        return False
    return all(field.can_restore(payload.shape, row) for field in copied)


def _as_python(values: Values) -> list[Any]:
    cells = np.array([*values.texts.values, None], object)[values.texts.codes]
    is_number = ~np.isnan(values.numbers)
    cells[is_number] = values.numbers[is_number]
    cells[values.whole] = values.numbers[values.whole].astype(np.int64)
    return list(cells)
