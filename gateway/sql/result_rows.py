"""Turns a query's rows into a `Result`. Those of a large one become Python values only on demand."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterator, Sequence
from decimal import Decimal
from functools import cached_property
from hashlib import sha256
from itertools import chain, compress, repeat
from operator import itemgetter
from pathlib import Path
from typing import Any

import duckdb
import msgspec
from duckdb.sqltypes import DuckDBPyType
from msgspec.structs import asdict, replace

from gateway.mapreduce.data import keys
from gateway.mapreduce.data.sorted_runs import frame
from gateway.mapreduce.output.results import Result, Table
from gateway.sql.result_file import ResultFile, write_rows
from gateway.sql.result_lines import csv_line, json_line
from gateway.sql.result_times import TIME_TYPES, periods_of, time_text
from underlay.errors import InputError

BATCH_CELLS = 30_000
_RESULT_TYPES = {
    **dict.fromkeys(("tinyint", "smallint", "integer", "bigint", "hugeint"), "BIGINT"),
    **dict.fromkeys(("utinyint", "usmallint", "uinteger", "ubigint", "uhugeint"), "UBIGINT"),
    **dict.fromkeys(("float", "double", "decimal"), "DOUBLE"),
    **dict.fromkeys(("timestamp", "timestamp_s", "timestamp_ms", "timestamp_ns"), "TIMESTAMP"),
    **dict.fromkeys(("list", "array", "struct", "map"), "JSON"),
    "timestamp with time zone": "TIMESTAMPTZ",
    "date": "DATE",
    "boolean": "BOOLEAN",
}
"""By DuckDB's type id. Other types become text."""
_WIDE_NUMBERS = ("hugeint", "uhugeint", "decimal")
"""Such a column becomes text if its type in the result would lose a digit of some number."""
_DOUBLE_DIGITS = 15
"""A double keeps any number with so few digits."""

Batch = list[tuple[Any, ...]]
"""Consecutive rows."""


def with_rows(
    loaded: Result,
    connection: duckdb.DuckDBPyConnection,
    relation: duckdb.DuckDBPyRelation,
    names: Sequence[str],
    timezone: str,
    folder: Path,
) -> Result:
    """Run a query, and add its rows to `loaded`. `folder` is temporary. Raises InputError or JobFailed."""
    type_ids = [type_.id for type_ in relation.types]
    # In DuckDB, `#1` is the first column.
    casts = (f"(#{at + 1})::{_type_in_file(type_id)} AS c{at}" for at, type_id in enumerate(type_ids))
    path = folder / "result.parquet"
    rows = write_rows(connection, relation.project(", ".join(casts)).sql_query(), path)
    row_count = len(rows)
    types = dict(zip(names, _result_types(rows, relation.types), strict=True))
    decimals = tuple(name for name, type_id in zip(names, type_ids, strict=True) if type_id == "decimal")
    result = replace(loaded, key_names=(), parts=(), timezone=timezone, column_types=types, decimals=decimals)
    try:
        cells = _cells(rows, types.values(), timezone)
        # Nested values are not written in batches, because their columns and types depend on all rows.
        if row_count * len(types) <= BATCH_CELLS or "JSON" in types.values() or not path.exists():
            # The query may have turned off the setting by which its connection keeps rows in order.
            query = f"SELECT {cells} FROM ({rows.sql_query()}) ORDER BY file_row_number ASC"
            batches = _fetched(connection, query, len(types))
            return replace(result, parts=(b"".join(_packed(batch, types) for batch in batches),))
    except OverflowError as error:
        raise InputError(
            f"a value of the result is out of range: {error}", hint="cast it to varchar"
        ) from error
    return LargeResult(**asdict(result), file=ResultFile.copy_of(path), file_rows=row_count, cells=cells)


class LargeResult(Result, frozen=True, kw_only=True, dict=True):
    """A result whose rows are in `file` instead of `parts`."""

    file: ResultFile
    file_rows: int
    cells: str
    """The select list that gives the result's cells from the file's columns."""

    @property
    def is_packed(self) -> bool:
        return False

    @property
    def data(self) -> bytes:
        return b"".join(_packed(batch, self.column_types) for batch in self._select("*"))

    @cached_property
    def digest(self) -> str:
        digest = sha256()
        for batch in self._select("*"):
            digest.update(_packed(batch, self.column_types))
        return digest.hexdigest()

    @property
    def row_count(self) -> int:
        return self.file_rows

    def rows(self) -> Iterator[tuple[Any, Any]]:
        return (((), row) for batch in self._select("*") for row in _dicts(batch, self.column_types))

    def batches(self) -> Iterator[Table]:
        for batch in self._select("*"):
            yield Table(tuple(self.column_types), tuple(batch), keys=0)

    def texts(self, form: str) -> Iterator[str]:
        if form == "csv":
            yield Table(tuple(self.column_types), rows=(), keys=0).csv()
            line = csv_line(self.column_types)
        else:
            line = json_line(self.column_types)
        for batch in self._select(line):
            yield "".join(map(itemgetter(0), batch))

    def _select(self, expressions: str) -> Iterator[Batch]:
        query = f"SELECT {expressions} FROM (SELECT {self.cells} FROM result)"
        with self.file.opened() as connection:
            yield from _fetched(connection, query, len(self.column_types))


def _type_in_file(type_id: str) -> str:
    if type_id in _WIDE_NUMBERS:  # Parquet would round them
        return "VARCHAR"
    return _RESULT_TYPES.get(type_id, "VARCHAR")


def _result_types(rows: duckdb.DuckDBPyRelation, query_types: Sequence[DuckDBPyType]) -> list[str]:
    types = [_RESULT_TYPES.get(query_type.id, "VARCHAR") for query_type in query_types]
    wide = [at for at, query_type in enumerate(query_types) if query_type.id in _WIDE_NUMBERS]
    checks = []
    for at in wide:
        query_type = str(query_types[at])
        if query_type.endswith(",0)"):  # a decimal without a fraction
            types[at] = "BIGINT"
        restored = f"try_cast(try_cast(c{at} AS {types[at]})::VARCHAR AS {query_type})"
        may_differ = f"strlen(c{at}) > {_DOUBLE_DIGITS}"
        checks.append(f"bool_or(if({may_differ}, {restored} IS DISTINCT FROM c{at}::{query_type}, false))")
    if checks:
        (too_large,) = rows.aggregate(", ".join(checks)).fetchall()
        for at in compress(wide, too_large):
            types[at] = "VARCHAR"
    return types


def _cells(rows: duckdb.DuckDBPyRelation, types: Collection[str], timezone: str) -> str:
    """The select list that gives each column its type, with times as text. Raises OverflowError."""
    zoned = [f"c{at}" for at, sql_type in enumerate(types) if sql_type == "TIMESTAMPTZ"]
    periods = periods_of(rows, zoned, timezone)
    cells = []
    for at, sql_type in enumerate(types):
        column = f"c{at}"
        if sql_type in TIME_TYPES:
            cells.append(f"{time_text(column, sql_type, periods)} AS {column}")
        else:
            cells.append(f"{column}::{sql_type} AS {column}")
    return ", ".join(cells)


def _fetched(connection: duckdb.DuckDBPyConnection, query: str, width: int) -> Iterator[Batch]:
    # Only a connection streams its rows. A relation would first collect them all.
    connection.execute(query)
    while batch := connection.fetchmany(max(1, BATCH_CELLS // width)):
        yield batch


def _dicts(batch: Batch, types: dict[str, str]) -> list[dict[str, Any]]:
    """Name the cells, and convert JSON to nested values."""
    rows: list[dict[str, Any]] = list(map(dict, map(zip, repeat(tuple(types)), batch)))
    decoder = json.JSONDecoder(parse_int=_exact_integer, parse_float=_exact_float)
    for name, sql_type in types.items():
        if sql_type == "JSON":
            for row in rows:
                row[name] = decoder.decode(row[name] or "null")
    return rows


def _exact_integer(text: str) -> int | str:
    number = int(text)
    return number if -(1 << 63) <= number < 1 << 64 else text


def _exact_float(text: str) -> float | str:
    number = float(text)
    return number if len(text) <= _DOUBLE_DIGITS or Decimal(repr(number)) == Decimal(text) else text


def _packed(batch: Batch, types: dict[str, str]) -> bytes:
    """The rows as part of a run. All keys are empty, which keeps the query's order."""
    values = list(map(msgspec.msgpack.Encoder().encode, _dicts(batch, types)))
    sizes = list(map(len, values))
    # What precedes a value in its frame depends only on the value's size.
    heads = {size: frame(keys.pack(()), bytes(size))[:-size] for size in dict.fromkeys(sizes)}
    return b"".join(chain.from_iterable(zip(map(heads.__getitem__, sizes), values, strict=True)))
