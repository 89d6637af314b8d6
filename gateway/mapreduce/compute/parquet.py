"""Reads a Parquet file as dictionary-encoded columns, with the results that its text form would give."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import numpy as np

from gateway.mapreduce.aggregates.coded import Coded, Doubles, Indexes, factorize
from gateway.mapreduce.compute.tokenizer import NotVectorizable
from gateway.mapreduce.model.inputs import FileSplit, as_bad_file
from underlay.data.tables.blocks import Block, parquet_blocks
from underlay.data.tables.containers import ParquetRows, parquet_errors, parquet_rows
from underlay.data.tables.layout import Layout
from underlay.data.tables.times import PER_SECOND

_INTEGERS = ("TINYINT", "SMALLINT", "INTEGER", "BIGINT", "UTINYINT", "USMALLINT", "UINTEGER", "UBIGINT")
_MICROSECONDS = {
    "TIMESTAMP": "epoch_us({})",
    "TIMESTAMP WITH TIME ZONE": "epoch_us({})",
    "TIMESTAMP_NS": "epoch_ns({}) // 1000",
}


def parquet_cells(split: FileSplit, layout: Layout, rows_max: int) -> Iterator[ParquetCells]:
    """Yield the rows of a split in pieces. Each is valid until the next is drawn."""
    with as_bad_file(), parquet_rows(Path(split.path), layout.packing, split.start, split.end) as rows:
        for at in range(0, len(rows.span), rows_max):
            yield ParquetCells(Path(split.path), rows._replace(span=rows.span[at : at + rows_max]))


class ParquetCells:
    """Some rows of a Parquet file, with the interface of `Tokens`. Only the columns asked for are read."""

    quoted = False

    def __init__(self, path: Path, rows: ParquetRows) -> None:
        self._path, self._rows = path, rows
        self._table = rows.table()
        self._types = list(map(str, self._table.types))
        self.line = rows.span.start + 1
        self.complete = np.arange(len(rows.span))

    def as_text(self, size_bytes: int) -> Iterator[Block]:
        """The same rows for the row reader."""
        with as_bad_file(), parquet_errors(self._path):
            yield from parquet_blocks(self._rows, size_bytes)

    def lines_before(self, rows: Indexes) -> Indexes:
        raise NotVectorizable("line numbers are those of the text")

    def column(self, at: int) -> Coded:
        """Return a column's distinct values as text, like the cells of CSV."""
        text, database = f"coalesce(#{at + 1}::varchar, '')", self._rows.database
        with _or_as_text():
            self._table.project(f"{text} as cell").create_view("cells")
            database.execute("create or replace type cell as enum (select distinct cell from cells)")
            ((values,),) = database.execute("select enum_range(null::cell)").fetchall()
        if "\n" in (joined := "".join(values)) or "\r" in joined or "\0" in joined:
            raise NotVectorizable("a cell contains a control character")
        codes = self._fetched(f"enum_code({text}::cell)")
        return Coded([value.encode() for value in values], codes.astype(np.intp))

    def array(self, at: int) -> tuple[Any, Indexes]:
        column = self.column(at)
        return np.array(column.values), column.codes

    def numbers(self, at: int) -> Coded | None:
        """Return a column of finite numbers and None, or None if it holds anything else."""
        if self._types[at] not in ("DOUBLE", *_INTEGERS):
            return None
        found = self._fetched(f"#{at + 1}")
        absent, numbers = np.ma.getmaskarray(found), np.ma.filled(found, 0)
        if not np.isfinite(numbers).all():
            return None
        rows, codes = factorize([numbers.view(f"u{numbers.itemsize}").astype(np.uint64, copy=False)])
        column = Coded(numbers[rows].tolist(), codes)
        if absent.any():
            column = Coded([*column.values, None], np.where(absent, len(rows), codes)).compact()
        return column

    def times(self, layout: Layout) -> Doubles | None:
        """Return the Unix seconds of a column of time stamps or numbers, or None if it has to be parsed."""
        at, *more = layout.time
        type_, form = self._types[at], layout.time_format
        if more or (layout.timezone and type_ in ("TIMESTAMP", "TIMESTAMP_NS")):
            return None
        if type_ in _MICROSECONDS and form == "iso":
            found, per_second, limit = self._fetched(_MICROSECONDS[type_].format(f"#{at + 1}")), 1e6, 2.0**53
        elif type_ in ("DOUBLE", *_INTEGERS) and form in PER_SECOND:
            found, per_second = self._fetched(f"#{at + 1}"), PER_SECOND[form]
            limit = 1e11 * per_second
        else:
            return None
        if np.ma.is_masked(found) or not (found.min() >= 0 and found.max() < limit):
            return None
        times = np.asarray(found, np.float64) / per_second
        rows, codes = factorize([times.view(np.uint64)])
        return Doubles(times[rows], codes)

    def _fetched(self, expression: str) -> Any:
        with _or_as_text():
            return self._table.project(f"{expression} as it").fetchnumpy()["it"]


@contextmanager
def _or_as_text() -> Iterator[None]:
    """If the file is damaged, the row reader says so."""
    import duckdb  # noqa: PLC0415  # a job over CSV does not need it

    try:
        yield
    except duckdb.Error as error:
        raise NotVectorizable("DuckDB cannot read a column") from error
