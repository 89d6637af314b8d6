"""What the rows of a chunk mean, for imports, SQL and jobs alike.

The row reader (`gateway.tables.parsing.rows`) defines a row. A `Relation` gets the same result by column:

1. DuckDB converts the *plain* cells, such as `21.5`, which mean the same in every table.
2. The row reader's own functions convert each distinct other cell, such as `NA`, `1,234` or an error code.
3. A row is *usual* if both succeed and a batch can hold the results. The row reader gets all other rows
   (`Chunk.unread`), and writes every error message.

`summary` groups a relation inside DuckDB. Everything else fetches it as `Rows`.

A *chunk* is a bounded number of rows in DuckDB (`chunks`). A *wide* table has a column for each kind. `at` is
the index of a column, and is negative if the table has no such column.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import cache, cached_property, partial, reduce
from math import inf
from typing import Any

import numpy as np

from gateway.mapreduce.columnar.batch import WHOLE_LIMIT, Doubles, Integers, Mask, Texts, Values, is_held
from gateway.mapreduce.columnar.cells import Cells, Numbers, combinations, constant, is_among
from gateway.mapreduce.columnar.chunks import Chunk, reading_errors
from gateway.mapreduce.columnar.times import ask_times
from gateway.tables.layout import Field, Layout
from gateway.tables.parsing.cells import BUOY_MARKER, MISSING_WORDS, name_of, number_of, value_parser
from gateway.tables.parsing.error_codes import possible_codes
from gateway.tables.parsing.rows import sequence_of

_ParserOfKind = Callable[[str], Callable[[str], Any]]
"""Takes a kind, and returns the parser of its cells."""


class Relation:
    """The rows of a non-empty chunk in DuckDB. Its SQL refers to the columns of `cells.query()`."""

    def __init__(self, database: Any, chunk: Chunk) -> None:
        self.chunk = chunk
        self.layout = layout = chunk.layout
        self.cells = Cells(database, chunk.rows, chunk.size)
        self.name_places = [at for at in (layout.device, *layout.tags, layout.kind) if at >= 0]
        """The columns that name a row's device and kind."""
        self._markers = _missing_numbers(layout)
        self.reserved = (*self._markers, *possible_codes(layout))
        """The numbers that may stand for no value. They are not plain."""

    def numbers(self, field: Field) -> Numbers:
        return self.cells.numbers(field.at, self.layout.decimal, self.reserved)

    def is_missing(self, field: Field) -> str:
        """SQL for whether a cell that is not plain has one of the usual spellings of a missing value."""
        parse = value_parser(self.layout, field)
        words = ["", " ", "NaN", BUOY_MARKER, *sorted(MISSING_WORDS), *self.layout.missing]
        spellings = dict.fromkeys(form for word in words for form in (word, word.upper(), word.title()))
        missing = [
            word.replace("'", "''") for word in spellings if word.isprintable() and parse(word) is None
        ]
        listed = "', '".join(missing)
        cell = self.cells.numbers(field.at, self.layout.decimal)
        is_marker = is_among(cell.number, self._markers)
        return f"if({cell.is_text}, list_contains(['{listed}'], {cell.text}), {is_marker})"

    def has_odd_numbering(self) -> str:
        """SQL for whether a row's sequence number or `t_gen` is not plain, so that the row may be bad."""
        layout = self.layout
        conditions = ["false"]
        if layout.sequence >= 0:
            sequence = self.cells.numbers(layout.sequence, layout.decimal)
            conditions += [sequence.is_text, f"({sequence.number} = trunc({sequence.number})) is not true"]
        if layout.t_gen >= 0:
            conditions.append(self.cells.numbers(layout.t_gen, layout.decimal).is_text)
        return " or ".join(conditions)

    def series(self, sources: Integers, texts_at: Callable[[int], Texts]) -> tuple[Texts, Texts]:
        """The device and the kind of some rows.

        `sources` has each row's index in `chunk.tables`, and `texts_at` gives their cells in a column.
        """
        layout = self.layout
        names = [_names_of(texts_at(at)) for at in self.name_places]
        kind = names.pop() if layout.kind >= 0 else Texts([layout.kind_name], constant(0, len(sources)))
        layouts = [table.layout for table in self.chunk.tables]
        if layout.device < 0:
            return Texts.of(file.device_name for file in layouts).take(sources), kind
        if not layout.tags and not layout.device_prefix:
            return names[0], kind
        prefixes = Texts.of(file.device_prefix for file in layouts).take(sources)
        name_parts, codes = combinations([prefixes, *names])
        return Texts.of(name_of(prefix + "/".join(parts)) for prefix, *parts in name_parts).take(codes), kind

    def is_plausible(self, first_s: Doubles, last_s: Doubles) -> Mask:
        """Which spans of time lie in the table's range. NaN does not."""
        from_s, to_s = self.layout.time_range_s or (-inf, inf)
        return (from_s <= first_s) & (last_s <= to_s)


class Rows:
    """A relation's columns in NumPy, valid until the next chunk is read. Raises BadFile.

    They mean nothing in the rows that are not `usual`.

    Args:
        fields: the columns whose `values` are needed.
        texts: further columns whose cells are needed.
        spare_texts: columns whose cells `texts` may fetch later. They do not decide whether a row is usual.
        letters_max: a longer text makes its row unusual.
    """

    def __init__(
        self,
        relation: Relation,
        fields: Sequence[Field],
        texts: Sequence[int] = (),
        *,
        spare_texts: Sequence[int] = (),
        letters_max: float = inf,
    ) -> None:
        chunk, cells = relation.chunk, relation.cells
        self._layout = layout = relation.layout
        self._letters_max = letters_max
        self.lines = chunk.lines
        self.size = chunk.size

        # Ask for all columns, and load them in one pass.
        texts = [*relation.name_places, *texts, *(field.at for field in fields if not _has_numbers(field))]
        # Only the whole row tells whether an empty cell is a gap.
        loaded = [*fields, *layout.fields] if layout.gaps else fields
        text_places = [*texts, *spare_texts, *(field.at for field in loaded if not _has_numbers(field))]
        self._fetch_texts = {at: cells.ask_texts(at) for at in text_places}
        self._fetch_numbers = {
            field: cells.ask_numbers(field.at, layout.decimal, relation.reserved)
            for field in filter(_has_numbers, loaded)
        }
        numbering = {
            at: cells.ask_numbers(at, layout.decimal) for at in (layout.sequence, layout.t_gen) if at >= 0
        }
        fetch_times = ask_times(cells, layout)
        with reading_errors(chunk.tables[0]):
            cells.load()

        self.t_event = self.t_gen = fetch_times(chunk.in_second_pass())
        self.usual = relation.is_plausible(self.t_event, self.t_event)
        for at in texts:
            self._check(self.texts(at))
        self.device, self.kind = relation.series(chunk.sources, self.texts)
        self.sequence = self.lines - 1
        if layout.sequence >= 0:
            self.sequence = self._sequences(numbering[layout.sequence]())
        if layout.t_gen >= 0:
            parse = partial(number_of, decimal=layout.decimal)
            t_gen = self._completed(numbering[layout.t_gen](), lambda _: parse).numbers
            self.t_gen = np.where(np.isnan(t_gen), self.t_event, t_gen)
        self.values = {field: self._values(field) for field in fields}

    def texts(self, at: int) -> Texts:
        """A column's cells as they are written."""
        return self._fetch_texts[at]()

    def markers(self, field: Field) -> Mask:
        """Which cells state that there is no value.

        With `Layout.gaps`, an empty cell states nothing if its row has another value.
        """
        is_absent = ~self.values[field].present()
        if not self._layout.gaps:
            return is_absent
        return is_absent & (self._is_filled(field) | self._is_empty_row)

    @cached_property
    def _is_empty_row(self) -> Mask:
        are_filled = map(self._is_filled, self._layout.fields)
        return ~reduce(np.logical_or, are_filled, np.zeros(self.size, bool))

    def _is_filled(self, field: Field) -> Mask:
        if not _has_numbers(field):
            return self.texts(field.at).test(str.strip)
        plain = self._fetch_numbers[field]()
        return ~np.isnan(plain.numbers) | plain.texts.test(str.strip)

    def _sequences(self, plain: Values) -> Integers:
        numbers = self._completed(plain, lambda _: partial(sequence_of, layout=self._layout)).numbers
        self.usual &= (numbers == np.floor(numbers)) & (np.abs(numbers) < WHOLE_LIMIT)
        return np.where(self.usual, numbers, 0).astype(np.int64)

    def _values(self, field: Field) -> Values:
        parser_of = cache(partial(value_parser, self._layout, field))
        if _has_numbers(field):
            return self._completed(self._fetch_numbers[field](), parser_of)
        return self._parsed(self.texts(field.at), parser_of)

    def _completed(self, plain: Values, parser_of: _ParserOfKind) -> Values:
        """A column's plain numbers, with the values of its other cells."""
        # A double may have rounded a larger integer.
        self.usual &= ~plain.whole | (np.abs(plain.numbers) < WHOLE_LIMIT)
        if not plain.texts.values:
            return plain
        self._check(plain.texts)
        others = self._parsed(plain.texts, parser_of)
        numbers = np.where(plain.texts.codes < 0, plain.numbers, others.numbers)
        return Values(numbers, plain.whole | others.whole, others.texts)

    def _parsed(self, texts: Texts, parser_of: _ParserOfKind) -> Values:
        """Parse each distinct text once. If the table has error codes, do that for each kind."""
        codes = texts.codes
        if self._layout.kind >= 0 and possible_codes(self._layout):
            has_text = codes >= 0
            codes = codes.copy()
            cells, codes[has_text] = combinations([self.kind.take(has_text), texts.take(has_text)])
        else:
            cells = [("", text) for text in texts.values]
        values = {}
        for code, (kind, text) in enumerate(cells):
            with suppress(ValueError):
                value = parser_of(kind)(text)
                if is_held(value):
                    values[code] = value
        # The last elements are for the rows without text.
        self.usual &= np.array([*(code in values for code in range(len(cells))), True])[codes]
        return Values.of([*map(values.get, range(len(cells))), None]).take(codes)

    def _check(self, texts: Texts) -> None:
        """Mark rows as unusual if a cell is too long, or has a line end, which the row reader may change."""
        joined = "".join(texts.values)
        if "\r" in joined or len(joined) > self._letters_max:
            self.usual &= ~texts.test(lambda cell: "\r" in cell or len(cell) > self._letters_max)


def _has_numbers(field: Field) -> bool:
    return field.numeric and not field.text


def _names_of(cells: Texts) -> Texts:
    names = list(map(name_of, cells.values))
    if names == cells.values:
        return cells
    return Texts.of(names).take(cells.codes)


def _missing_numbers(layout: Layout) -> list[float]:
    """The doubles that stand for a missing value in every column."""
    markers = []
    for word in layout.missing:
        with suppress(ValueError, OverflowError):
            marker = number_of(word)
            if marker == float(marker):
                markers.append(float(marker))
    return markers
