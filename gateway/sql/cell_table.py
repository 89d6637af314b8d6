"""Holds the cells of files in DuckDB as they are written. `column_types` converts them.

DuckDB reads the *regular* rows itself. The others go to the *row reader*, which is the Python code in
`gateway.tables`. A *chunk* is a bounded number of rows in DuckDB (`columnar.chunks`).
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from functools import partial
from itertools import chain
from typing import Any

import numpy as np
from msgspec.structs import replace

from gateway.mapreduce.columnar.batch import Doubles
from gateway.mapreduce.columnar.cells import Cells
from gateway.mapreduce.columnar.chunks import (
    Chunk,
    Table,
    parquet_chunks,
    reading_errors,
    text_chunks,
)
from gateway.mapreduce.columnar.scan import OnSkipped
from gateway.mapreduce.columnar.times import ask_times
from gateway.mapreduce.output.parquet import literal
from gateway.tables.checking.profile import surplus
from gateway.tables.layout import Layout
from gateway.tables.parsing.cells import MISSING_WORDS
from gateway.tables.parsing.rows import DASHES, aligned_cells, fitted, is_filler, skips_dashes
from gateway.tables.parsing.times import RepeatedTime
from gateway.tables.parsing.zone_column import parser_of_times

_CHUNK_BYTES = 64 << 20
_PART_COLUMNS = 128
"""Each column needs a few queries, and DuckDB's time to plan one grows with the width of its table. So a
wider table is divided into parts."""
_GIVEN_ROWS = """(SELECT unnest(from_json(?, '[["VARCHAR"]]')) AS cells)"""
"""Rows that are passed as one JSON parameter."""


class CellTable:
    """A table with the columns `c0`, `c1`, ... and `later`.

    When clocks go back, an hour occurs twice. `later` marks the rows of its second pass.
    """

    def __init__(self, database: Any, name: str) -> None:
        self._database = database
        self._name = name
        table = database.table(name)
        self.types = list(map(str, table.types))
        self._parts = [name]
        self._part_of = dict.fromkeys(table.columns, name)
        if len(self.types) > _PART_COLUMNS:
            self._divide(table.columns)
        self._joined = list(self._parts)

    def _divide(self, columns: list[str]) -> None:
        self._parts = []
        for first in range(0, len(columns), _PART_COLUMNS):
            part, own_columns = f"{self._name}_part{first}", columns[first : first + _PART_COLUMNS]
            self._database.execute(
                f"CREATE TABLE {part} AS SELECT {', '.join(own_columns)} FROM {self._name}"
            )
            self._parts.append(part)
            self._part_of |= dict.fromkeys(own_columns, part)
        self._database.execute(f"DROP TABLE {self._name}")

    def __len__(self) -> int:
        return len(self._database.table(self._parts[0]))

    def select(self, columns: list[str]) -> str:
        return f"SELECT {', '.join(columns)} FROM {' POSITIONAL JOIN '.join(self._joined)}"

    def distinct(self, cell: str, condition: str = "true", rows: int | None = None) -> list[str]:
        """The distinct cells of all rows that meet a condition, or of the first `rows` that do."""
        selection = (
            f"{cell} FROM {self._rows_for(f'{cell} {condition}')} WHERE {cell} IS NOT NULL AND {condition}"
        )
        if rows:
            query = f"SELECT {selection} LIMIT {rows}"
        else:
            query = f"SELECT DISTINCT {selection} ORDER BY 1"
        return list(dict.fromkeys(text for (text,) in self._database.execute(query).fetchall()))

    def has(self, cell: str, condition: str) -> bool:
        return bool(self.distinct(cell, condition, rows=1))

    def shares_instants(self, layout: Layout) -> bool:
        """Whether two rows of a file have the same cells for the time, the device and the kind."""
        places = (*layout.time, layout.device, *layout.tags, layout.kind)
        cells = ", ".join(f"c{at}" for at in places if at >= 0)
        key = f"hash(file, {cells})"
        hashes = self._database.sql(f"SELECT {key} AS key FROM {self._rows_for(key)}").fetchnumpy()["key"]
        return len(surplus(hashes)) > 0

    def replace(self, cell: str, replacements: Mapping[str, str | None]) -> None:
        pairs = [(old, new) for old, new in replacements.items() if old != new]
        if pairs:
            part = self._part_of[cell]
            update = f"UPDATE {part} SET {cell} = cells[2] FROM {_GIVEN_ROWS} WHERE {cell} = cells[1]"
            self._database.execute(update, [json.dumps(pairs)])

    def null_if(self, at: int, condition: str, value: str) -> str:
        """SQL for the `value` of a column, which is NULL where the condition holds.

        In a wide table, the cells are cleared instead. A condition for each column would take long to plan.
        """
        cell = f"c{at}"
        part = self._part_of[cell]
        if len(self._parts) == 1 or self._rows_for(condition) != part:
            return f"if({condition}, NULL, {value})"
        if self.has(cell, f"({condition})"):
            self._database.execute(f"UPDATE {part} SET {cell} = NULL WHERE {condition}")
        return value

    def add_times(self, layout: Layout) -> tuple[str, list[str]]:
        """Add a column with `layout.time` in Unix seconds. Returns its name, and the bad cells' errors."""
        rows = self._database.sql(f"FROM {' POSITIONAL JOIN '.join(self._parts)}")
        later = rows.project("later").fetchnumpy()["later"]
        times_s: Doubles = np.empty(0)
        if len(later):
            cells = Cells(self._database, rows, len(later))
            compute = ask_times(cells, layout)
            cells.load()
            times_s = np.array(compute(later))
            cells.close()
        parse = parser_of_times(layout)
        errors: list[str] = []
        for row, cell in self._undecided(times_s, layout):
            try:
                times_s[row] = parse(cell)
            except RepeatedTime as repeated:
                # This local time occurs twice. `later` chooses between the two moments.
                times_s[row] = repeated.moments_s[int(later[row])]
            except ValueError as error:
                errors.append(str(error))
        name = f"{self._name}_{len(self._joined)}"
        self._database.register(name, {"time_s": times_s})  # NaN becomes NULL
        self._joined.append(name)
        return f"{name}.time_s", errors

    def _undecided(self, times_s: Doubles, layout: Layout) -> list[tuple[int, str]]:
        """The row and the text of each time that `ask_times` leaves to the row reader."""
        self._database.register("undecided", {"place": np.flatnonzero(np.isnan(times_s))})
        time_columns = ", ".join(f"c{at}" for at in layout.time)
        text = f"concat_ws(' ', {time_columns})"
        place = f"{self._part_of[f'c{layout.time[0]}']}.rowid"
        rows = f"(SELECT {place} AS place, {text} AS text FROM {self._rows_for(text)})"
        query = f"FROM {rows} WHERE place IN (FROM undecided) AND {is_present('text')}"
        return list(self._database.execute(query).fetchall())

    def _rows_for(self, sql: str) -> str:
        """Join the parts that have the columns which some SQL names."""
        parts = dict.fromkeys(
            self._part_of[word] for word in re.findall(r"\w+", sql) if word in self._part_of
        )
        return " POSITIONAL JOIN ".join(parts or self._parts[:1])


def is_present(cell: str) -> str:
    """The condition that a cell is neither empty nor a word such as `NA`."""
    return f"lower({cell}::VARCHAR) NOT IN ('', {', '.join(map(literal, sorted(MISSING_WORDS)))})"


def load_cells(database: Any, name: str, tables: list[Table], left_out: OnSkipped) -> CellTable:
    """Load files with the same columns in their order. The column `file` has their numbers, from 0."""
    irregular = _load_regular(database, name, tables, left_out)
    if irregular:
        columns = ", ".join(f"cells[{at + 1}]" for at in range(len(irregular[0])))
        database.execute(f"INSERT INTO {name} SELECT {columns} FROM {_GIVEN_ROWS}", [json.dumps(irregular)])
    totals = [(table.number, list(table.layout.total_lines)) for table in tables if table.layout.total_lines]
    for file_and_lines in totals:
        database.execute(f"DELETE FROM {name} WHERE file = ? AND line IN (SELECT unnest(?))", file_and_lines)
    if irregular or totals:  # `rowid` must number the rows in their order
        database.execute(f"CREATE OR REPLACE TABLE {name} AS FROM {name} ORDER BY file, line")
    database.execute(f"ALTER TABLE {name} ADD later BOOLEAN DEFAULT false")
    for table in tables:
        for lines in table.layout.second_pass:
            update = f"UPDATE {name} SET later = true WHERE file = ? AND line BETWEEN ? AND ?"
            database.execute(update, [table.number, *lines])
    return CellTable(database, name)


def _load_regular(database: Any, name: str, tables: list[Table], left_out: OnSkipped) -> list[list[Any]]:
    """Create the table from the rows that DuckDB can read, and return the others."""
    layout = tables[0].layout
    cells = [f"c{at}" for at in range(len(layout.names))]
    if layout.container == "parquet":
        chunks = parquet_chunks(database, tables[0], lambda: _CHUNK_BYTES)
        is_data = "true"
    else:
        # Short rows may be comments, so they are left to the row reader.
        strict = [table._replace(layout=replace(table.layout, strict_width=True)) for table in tables]
        chunks = text_chunks(database, strict, lambda: _CHUNK_BYTES, _CHUNK_BYTES)
        is_data = _is_data(cells, layout)
    database.execute(f"CREATE TABLE {name} ({' VARCHAR, '.join(cells)} VARCHAR, file INTEGER, line BIGINT)")
    create_or_insert = f"CREATE OR REPLACE TABLE {name} AS"  # the first chunk has Parquet's types
    selected = f"""
        SELECT * EXCLUDE (is_copy) FROM chunk_rows AS t({", ".join(cells)}) POSITIONAL JOIN chunk_places
        WHERE NOT is_copy AND {is_data}
    """
    irregular: list[list[Any]] = []
    for chunk in chunks:
        places = {"file": chunk.files, "line": chunk.lines, "is_copy": chunk.copies()}
        database.register("chunk_places", places)
        chunk.rows.create_view("chunk_rows")
        with reading_errors(tables[0]):
            database.execute(f"{create_or_insert} {selected}")
        create_or_insert = f"INSERT INTO {name}"
        irregular += _irregular_rows(chunk, tables, left_out)
    return irregular


def _is_data(cells: list[str], layout: Layout) -> str:
    """The opposite of `is_filler`, for rows of full width."""
    dashes = DASHES if skips_dashes(layout) else ""
    is_blank = (
        rf"regexp_matches(concat({', '.join(cells)}), '^\s*([{dashes}\s]*$|#(group|datatype|default))')"
    )
    headings = zip(cells, map(literal, layout.names), strict=True)
    is_header = " AND ".join(f"coalesce(trim({cell}), '') = {heading}" for cell, heading in headings)
    # Most rows start with a digit or a letter and not with the heading, which is much cheaper to test.
    starts_as_data = (
        f"{cells[0]} BETWEEN '0' AND '~' AND NOT contains({cells[0]}, {literal(layout.names[0])})"
    )
    return f"if({starts_as_data}, true, NOT {is_blank} AND NOT ({is_header}))"


def _irregular_rows(chunk: Chunk, tables: list[Table], left_out: OnSkipped) -> Iterator[list[Any]]:
    """The cells, file and line of the rows that DuckDB did not get."""

    def report(table: Table, line: int, why: str) -> None:
        left_out(f"{table.split.name} line {line}", why)

    for table, blocks, loaded_lines in chunk.unread(np.ones(chunk.size, bool)):
        layout = tables[table.number].layout  # the chunk's own has `strict_width`
        on_bad = partial(report, table)
        for line, cells in chain.from_iterable(aligned_cells(block, layout, on_bad) for block in blocks):
            if layout.copies and layout.copies.has(line):
                continue
            try:
                if line not in loaded_lines and not is_filler(cells, layout):
                    # Encoding raises UnicodeError if the row has bytes that could not be decoded.
                    "".join(cells).encode()
                    yield [*(cell or None for cell in fitted(cells, layout)), table.number, line]
            except UnicodeError:
                on_bad(line, "it is not in the encoding of the lines above; use --encoding")
            except ValueError as error:
                on_bad(line, str(error))
