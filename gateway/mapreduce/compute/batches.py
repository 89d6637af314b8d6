"""Reads a table's split by column. Unusual rows go to the row reader, which decides what they mean."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from fnmatch import fnmatchcase
from functools import partial
from itertools import chain
from math import inf, isfinite, nan
from typing import Any

import numpy as np
from numpy.typing import NDArray

from gateway.mapreduce.aggregates.coded import Coded, Doubles, Indexes, Numbers, renumber
from gateway.mapreduce.compute.conversion import TIME_BYTES_MAX, numbers_of, parsed, times_of, unquoted
from gateway.mapreduce.compute.files import OnSkipped, blocks_of, layout_of, records_of_block, records_of_file
from gateway.mapreduce.compute.parquet import ParquetCells
from gateway.mapreduce.compute.tokenizer import NotVectorizable, Tokens
from gateway.mapreduce.model.inputs import FileSplit, Selection
from gateway.mapreduce.model.operators import Field
from gateway.mapreduce.model.query import ATTRIBUTES, ONE, SEQUENCE, VALUE, Getter
from gateway.mapreduce.model.records import AnyRecord, Record, Row, UnnumberedRow
from underlay.data.tables.cells import LONG_DIGITS, may_identify, name_of, number_of, value_parser
from underlay.data.tables.layout import Field as TableField
from underlay.data.tables.layout import Layout
from underlay.data.tables.times import RepeatedTime, time_parser

DEVICE, KIND, T_EVENT, T_GEN = (ATTRIBUTES[name] for name in ("device", "kind", "t_event", "t_gen"))
Mask = NDArray[np.bool_]


class Batch(dict[Getter, Coded]):
    """Records as columns, by the getter that would read the column from a record."""

    @classmethod
    def joined(cls, batches: Sequence[Batch]) -> Batch:
        columns = {getter: [batch[getter] for batch in batches] for getter in batches[0]}
        return cls({getter: each[0].joined(each) for getter, each in columns.items()})

    @property
    def rows(self) -> int:
        return len(self[T_EVENT].codes)

    @property
    def times(self) -> Doubles:
        times = self[T_EVENT]
        assert isinstance(times, Doubles)
        return times

    def take(self, rows: Indexes) -> Batch:
        """Devices and kinds keep their whole `Names`."""
        taken = {getter: column.take(rows) for getter, column in self.items()}
        return Batch({key: each if key in (DEVICE, KIND) else each.compact() for key, each in taken.items()})


class Names(dict[bytes, int]):
    """Numbers the cells of a column of names. Blocks share it, so that each name is decoded once."""

    def __init__(self) -> None:
        self.decoded: list[str] = []
        self.garbled = False

    def __missing__(self, cell: bytes) -> int:
        self.decoded.append(name := name_of(cell.decode(errors="replace")))
        self.garbled |= "\ufffd" in name
        return self.setdefault(cell, len(self))


def is_column(getter: Getter) -> bool:
    return isinstance(getter, Field) or getter in (DEVICE, KIND, T_EVENT, T_GEN, SEQUENCE, VALUE, ONE)


def columnar_layout(split: FileSplit) -> Layout:
    """Return the layout of a split that can be read by column. Raises NotVectorizable."""
    layout = layout_of(split)
    if layout is None:
        raise NotVectorizable("the file is not a table")
    if layout.native or layout.payload >= 0:
        raise NotVectorizable("the file is in the gateway's export format")
    if not layout.is_plain():
        raise NotVectorizable("the table has several columns for a device, several units or several headers")
    return layout


def records_by_column(
    split: FileSplit, selection: Selection, left_out: OnSkipped, block_bytes: int
) -> Iterator[AnyRecord]:
    """A faster `records_of_file`."""
    try:
        layout = columnar_layout(split)
    except NotVectorizable:
        return records_of_file(split, selection, left_out)

    def records(line: int, data: bytes) -> Iterator[Record]:
        if layout.fields and not layout.wide:
            with suppress(NotVectorizable):
                block = ParsedBlock.of_text(layout, line, data)
                if not any(block.unusual_rows()):
                    return block.records(selection)
        return filter(selection.takes(), records_of_block(split, line, data, left_out))

    return chain.from_iterable(records(*block) for block in blocks_of(split, block_bytes))


class ParsedBlock:
    """A block of rows that begins in line `line`. Columns are parsed on demand. Raises NotVectorizable."""

    @classmethod
    def of_text(
        cls, layout: Layout, line: int, data: bytes, names: dict[int, Names] | None = None
    ) -> ParsedBlock:
        block = cls(layout, line, Tokens(data, layout.separator, len(layout.names)), names or {})
        block._data = data
        if not data.isascii():
            block._column(DEVICE)
            block._column(KIND)
        return block

    def __init__(
        self, layout: Layout, line: int, cells: Tokens | ParquetCells, names: dict[int, Names]
    ) -> None:
        self._layout, self._line, self._data = layout, line, b""
        self._tokens, self._known_names = cells, names
        self._rows = len(self._tokens.complete)
        self._usual: Mask = np.ones(self._rows, bool)
        self._parsed: dict[Getter | TableField, Coded] = {}
        self._parse_times()
        if layout.sequence >= 0:
            self._parse_numbers(SEQUENCE, layout.sequence, int)
        if layout.t_gen >= 0:
            self._parse_numbers(T_GEN, layout.t_gen, float)

    def batches(
        self, selection: Selection, getters: Sequence[Getter], numeric: Sequence[Getter]
    ) -> list[Batch]:
        """Return the selected records of the usual rows. Text in a `numeric` column makes a row unusual."""
        chosen = self._chosen(selection)
        kinds: Sequence[TableField | None] = (None,)
        if self._layout.wide:
            kinds = [field for field in self._layout.fields if fnmatchcase(field.name, selection.kind)]
        found = []
        for kind in kinds:
            batch = Batch({getter: self._column(getter, kind) for getter in getters})
            for getter in numeric:
                if not _all_finite(batch[getter].values):
                    self._usual &= ~chosen | batch[getter].test(_is_number_or_none)
            found.append((batch, chosen if kind is None else chosen & self._field(kind).present()))
        return [_where(batch, rows & self._usual) for batch, rows in found]

    @property
    def usual_rows(self) -> int:
        return int(np.count_nonzero(self._usual))

    def records(self, selection: Selection) -> Iterator[Record]:
        """Return the selected records of the usual rows of a table that is not wide."""
        rows = np.flatnonzero(self._chosen(selection) & self._usual)
        first, *others = self._layout.fields
        name = first.name
        fields = [{name: value} for value in self._field(first).take(rows).tolist()]
        for field in others:
            for each, value in zip(fields, self._field(field).take(rows).tolist(), strict=True):
                each[field.name] = value
        columns = [
            self._column(each).take(rows).tolist() for each in (DEVICE, SEQUENCE, KIND, T_EVENT, T_GEN)
        ]
        return map(Row if self._layout.sequence >= 0 else UnnumberedRow, *columns, fields)

    def unusual_rows(self) -> Iterator[tuple[int, bytes]]:
        """Yield the first line and the text of each run of rows that `batches` has left out."""
        tokens = self._tokens
        assert isinstance(tokens, Tokens)
        unusual = np.ones(len(tokens.bounds) - 1, bool)
        unusual[tokens.complete] = ~self._usual
        edges = np.flatnonzero(np.diff(unusual, prepend=False, append=False))
        spans = tokens.bounds[edges].reshape(-1, 2).tolist()
        for before, (start, end) in zip(tokens.lines_before(edges[::2]).tolist(), spans, strict=True):
            if (text := self._data[start:end]).strip():
                yield self._line + before, text

    def _chosen(self, selection: Selection) -> Mask:
        in_span = (selection.since_s <= self._times) & (self._times < selection.until_s)
        chosen: Mask = in_span[self._parsed[T_EVENT].codes]
        for getter, pattern in (
            (DEVICE, selection.device),
            (KIND, "*" if self._layout.wide else selection.kind),
        ):
            if pattern != "*":
                chosen &= self._column(getter).compact().test(partial(fnmatchcase, pat=pattern))
        return chosen

    def _column(self, getter: Getter, kind: TableField | None = None) -> Coded:
        """In a wide table, `kind` is the field that gives the records."""
        layout = self._layout
        if getter is VALUE:
            return self._field(kind or layout.value)
        if isinstance(getter, Field):
            fields = {"value": kind} if kind else {field.name: field for field in layout.fields}
            return self._field(fields.get(getter.name))
        if getter is KIND and kind:
            return Coded.constant(kind.name, self._rows)
        if getter in self._parsed:
            return self._parsed[getter]
        if getter is DEVICE:
            column = self._names(layout.device, layout.device_name)
        elif getter is KIND:
            column = self._names(layout.kind, layout.kind_name)
        elif getter is SEQUENCE:
            numbers = self._tokens.lines_before(self._tokens.complete) + self._line - 1
            column = Coded(numbers.tolist(), np.arange(self._rows))
        else:
            column = self._parsed[T_EVENT] if getter is T_GEN else Coded.constant(1, self._rows)
        return self._parsed.setdefault(getter, column)

    def _cells(self, at: int) -> Coded:
        column = self._tokens.column(at)
        if self._tokens.quoted and b'"' in b"".join(column.values):
            column.values = list(map(unquoted, column.values))
        return column

    def _names(self, at: int, constant: str) -> Coded:
        if at < 0:
            return Coded.constant(constant, self._rows)
        cells, names = self._cells(at), self._known_names.get(at)
        names = Names() if names is None else names
        numbers = np.fromiter(map(names.__getitem__, cells.values), np.intp, len(cells.values))
        one = len(names) == 1
        column = Coded(
            names.decoded, np.broadcast_to(np.intp(0), self._rows) if one else numbers[cells.codes]
        )
        if names.garbled:
            self._usual &= column.compact().test(lambda name: "\ufffd" not in name)
        return column

    def _field(self, field: TableField | None) -> Coded:
        if field is None:
            return Coded.constant(None, self._rows)
        if field not in self._parsed:
            layout = self._layout
            missing = {parsed(word.encode(), number_of, None) for word in layout.missing}
            typed = isinstance(self._tokens, ParquetCells) and field.numeric and layout.decimal == "."
            if typed and (column := self._tokens.numbers(field.at)):  # type: ignore[union-attr]
                values = [None if n in missing else n for n in column.values] if missing else column.values
            else:
                column = self._cells(field.at)
                parse = value_parser(layout, field)
                if may_identify(layout, field) and max(map(len, column.values), default=0) >= LONG_DIGITS:
                    values = [parsed(cell, parse, nan) for cell in column.values]
                else:
                    values = numbers_of(column.values, parse, layout.decimal, missing)
            self._parsed[field] = Coded(values, column.codes)
        return self._parsed[field]

    def _parse_numbers(self, getter: Getter, at: int, kind: Callable[[Any], Any]) -> None:
        decimal, column = self._layout.decimal, self._cells(at)
        column.values = numbers_of(column.values, partial(number_of, decimal=decimal), decimal)
        if not _all_finite(column.values) or (kind is int and set(map(type, column.values)) != {int}):
            column.values = [n if _all_finite([n]) and kind(n) == n else None for n in column.values]
            self._usual &= column.present()
            column.values = [n or 0 for n in column.values]
        self._parsed[getter] = Coded(list(map(kind, column.values)), column.codes)

    def _parse_times(self) -> None:
        layout, tokens = self._layout, self._tokens
        times = (tokens.times(layout) if isinstance(tokens, ParquetCells) else None) or self._times_of_text()
        first_s, last_s = layout.time_range_s or (-inf, inf)
        self._times = times.numbers
        valid = (first_s <= self._times) & (self._times <= last_s)
        if not valid.all():
            self._usual &= valid[times.codes]
        self._parsed[T_EVENT] = times

    def _times_of_text(self) -> Doubles:
        layout = self._layout
        if len(layout.time) == 1 and not self._tokens.quoted:
            texts, codes = self._tokens.array(layout.time[0])
        else:
            cells, *more = map(self._cells, layout.time)
            for part in more:
                size = len(part.values)
                used, codes = renumber(cells.codes * size + part.codes, len(cells.values) * size)
                pairs = Coded(cells.values, used // size).tolist(), Coded(part.values, used % size).tolist()
                cells = Coded([b"%b %b" % (a.strip(), b.strip()) for a, b in zip(*pairs, strict=True)], codes)
            short = max(map(len, cells.values), default=0) <= TIME_BYTES_MAX
            texts, codes = np.array(cells.values, bytes if short else object), cells.codes
        parse = time_parser(layout.time_format, layout.timezone)
        times = times_of(texts, parse, layout.time_format)
        if not layout.timezone or not len(invalid := np.flatnonzero(np.isnan(times))):
            return Doubles(times, codes)
        # In the hour that a clock change repeats, the line decides which moment is meant.
        later: Numbers = times.copy()
        times[invalid], later[invalid] = zip(
            *(_moments_s(cell, parse) for cell in texts[invalid].tolist()), strict=True
        )
        lines = self._tokens.lines_before(self._tokens.complete) + self._line
        edges = [line for first, last in sorted(layout.second_pass) for line in (first, last + 1)]
        in_second_pass = np.searchsorted(edges, lines, side="right") % 2
        return Doubles(np.append(times, later), codes + len(times) * in_second_pass).compact()


def _moments_s(cell: bytes, parse: Callable[[str], float]) -> tuple[float, float]:
    """Both moments of a local time that occurs twice, and otherwise NaN."""
    try:
        parse(cell.decode(errors="surrogateescape"))
    except RepeatedTime as repeated:
        return repeated.moments_s
    except (ValueError, OverflowError):
        pass
    return nan, nan


def _where(batch: Batch, rows: Mask) -> Batch:
    return batch if rows.all() else batch.take(np.flatnonzero(rows))


def _all_finite(values: list[Any]) -> bool:
    try:
        return isfinite(sum(filter(None, values), 0.0))
    except (TypeError, OverflowError):
        return False


def _is_number_or_none(value: Any) -> bool:
    return isfinite(value) if type(value) is float else type(value) is not str
