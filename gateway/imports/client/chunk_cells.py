"""Fetches what an import needs of a chunk's cells, and finds the rows that only the row reader can judge.

A *chunk* is a batch of a table's rows in DuckDB (`gateway.mapreduce.columnar.chunks`). The *row reader*
(`gateway.tables.parsing.rows`) is slower, and defines what a row means. `at` is the index of a column.
A layout has a negative index for a column that the table lacks.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import islice, repeat
from math import inf, nan
from typing import Any

import numpy as np

from gateway.imports.client.columns import FACTS
from gateway.mapreduce.columnar.batch import WHOLE_LIMIT, Mask, Texts, Values, is_held
from gateway.mapreduce.columnar.cells import Cells
from gateway.mapreduce.columnar.chunks import Chunk
from gateway.mapreduce.columnar.readings import in_second_pass, missing_numbers
from gateway.mapreduce.columnar.times import ask_times
from gateway.observations.validation import EVENT_S_MAX, SEQUENCE_MAX, UNNUMBERED
from gateway.storage.series.block import Integers
from gateway.tables.layout import Field, Layout
from gateway.tables.parsing.cells import value_parser
from gateway.tables.parsing.error_codes import possible_codes

_CELL_LETTERS_MAX = 1000
"""With longer cells, a remainder might exceed the size of a payload."""


def cells_at(texts: Texts, rows: Integers) -> Iterator[str]:
    return map(texts.values.__getitem__, texts.codes[rows].tolist())


class ChunkCells:
    """The cells of a non-empty chunk, valid until the next chunk is read.

    `usual` is False for the rows that must go to the row reader.

    Args:
        texts: the columns whose text is needed.
        keeps_values: whether the text of the values may be needed too.
    """

    def __init__(
        self, database: Any, chunk: Chunk, layout: Layout, texts: Sequence[int], *, keeps_values: bool
    ) -> None:
        self._layout = layout
        self.lines = np.concatenate([stretch.lines for stretch in chunk.stretches])
        self.size = len(self.lines)
        columns = [field for field in layout.fields if layout.wide or field == layout.value]
        numeric = [field.at for field in columns if field.numeric and not field.text]
        texts = [*texts, *(field.at for field in columns if field.at not in numeric)]

        # Request all columns and load them at once. `numbers` and `times` hold functions that fetch results.
        cells = Cells(database, chunk.rows, self.size)
        text_columns = texts + numeric if keeps_values else texts
        self._fetch_texts = {at: cells.ask_texts(at) for at in text_columns}
        number_columns = [at for at in (layout.sequence, layout.t_gen, *numeric) if at >= 0]
        numbers = {at: cells.ask_numbers(at, layout.decimal) for at in number_columns}
        times = ask_times(cells, layout)
        cells.load()

        t_event = times(np.concatenate([in_second_pass(stretch) for stretch in chunk.stretches]))
        first_s, last_s = layout.time_range_s or (0.0, inf)
        self.usual: Mask = (max(first_s, 0.0) <= t_event) & (t_event <= min(last_s, EVENT_S_MAX))
        if layout.copies:
            self.usual &= ~layout.copies.mask(self.lines)
        self.facts = np.zeros(self.size, FACTS)
        self.facts["t_event"] = self.facts["t_gen"] = t_event
        self.facts["sequence"] = UNNUMBERED
        if layout.sequence >= 0:
            self._read_sequence(numbers[layout.sequence]())
        if layout.t_gen >= 0:
            self._read_t_gen(numbers[layout.t_gen]())
        for at in texts:
            self._check(self.texts(at))
        self._filled: dict[Field, Mask] = {}
        self.values = {field: self._values(field, numbers.get(field.at)) for field in columns}
        self._leave_codes([field for field in layout.fields if field.at in texts and field not in columns])
        self._is_empty_row: Mask = ~np.any(list(self._filled.values()), axis=0)

    def markers(self, field: Field) -> Mask:
        """Which cells have no value, although they are not empty, or lie in a row without any value."""
        return self._is_empty_row | (self._filled[field] & ~self.values[field].present())

    def texts(self, at: int) -> Texts:
        return self._fetch_texts[at]()

    def rows(self, rows: Integers, texts: dict[int, Texts]) -> Iterator[tuple[str, ...]]:
        """Return the cells of these rows. Columns that are not in `texts` are empty."""
        columns: list[Iterable[str]] = [repeat("")] * len(self._layout.names)
        for at, column in texts.items():
            columns[at] = cells_at(column, rows)
        return islice(zip(*columns, strict=False), len(rows))

    def _read_sequence(self, sequence: Values) -> None:
        numbers = sequence.numbers
        is_whole = numbers == np.floor(numbers)
        self.usual &= is_whole & (numbers >= 0) & (numbers <= SEQUENCE_MAX)
        self.facts["sequence"] = np.where(self.usual, numbers, 0)

    def _read_t_gen(self, t_gen: Values) -> None:
        # A code below 0 means that the cell is not text.
        self.usual &= t_gen.texts.codes < 0
        self.facts["t_gen"] = np.where(np.isnan(t_gen.numbers), self.facts["t_event"], t_gen.numbers)

    def _check(self, texts: Texts) -> None:
        """Mark rows as unusual if a cell is long, or has a line end that the row reader would change."""
        self.usual &= ~texts.test(lambda cell: "\r" in cell or len(cell) > _CELL_LETTERS_MAX)

    def _leave_codes(self, other_fields: list[Field]) -> None:
        """Mark rows as unusual if they may have an error code. That depends on the kind and on the store."""
        codes = possible_codes(self._layout)
        for values in self.values.values():
            self.usual &= ~np.isin(values.numbers, codes)
        are_negative = max(codes, default=-1) < 0
        for field in other_fields:
            texts = self.texts(field.at)
            parse = value_parser(self._layout.keeping_codes(), field)
            cells = [cell for cell in texts.values if not are_negative or "-" in cell or "−" in cell]
            coded_cells = {cell for cell in cells if parse(cell) in codes}
            if coded_cells:
                self.usual &= ~texts.test(coded_cells.__contains__)

    def _values(self, field: Field, fetch_numbers: Callable[[], Values] | None) -> Values:
        if fetch_numbers is None:
            self._filled[field] = self.texts(field.at).test(str.strip)
            return self._parsed(field, self.texts(field.at))
        plain = fetch_numbers()
        self._check(plain.texts)
        self._filled[field] = ~np.isnan(plain.numbers) | plain.texts.test(str.strip)
        # A double may have rounded a larger integer, so leave that to the row reader.
        self.usual &= ~plain.whole | (np.abs(plain.numbers) < WHOLE_LIMIT)
        numbers = np.where(np.isin(plain.numbers, missing_numbers(self._layout)), nan, plain.numbers)
        # Cells that are not plain numbers get their value from the row reader's parser.
        others = self._parsed(field, plain.texts)
        is_other = np.isnan(numbers)
        whole = np.where(is_other, others.whole, plain.whole)
        return Values(np.where(is_other, others.numbers, numbers), whole, others.texts)

    def _parsed(self, field: Field, texts: Texts) -> Values:
        # Parse each distinct text once. The code -1 selects the final None.
        values = [*map(value_parser(self._layout.keeping_codes(), field), texts.values), None]
        self.usual &= np.array(list(map(is_held, values)))[texts.codes]
        representable = [value if is_held(value) else None for value in values]
        return Values.of(representable).take(texts.codes)
