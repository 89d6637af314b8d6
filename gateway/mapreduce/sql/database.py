"""Runs a query in a private DuckDB database, and converts its rows to a `Result`."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from datetime import UTC
from io import BytesIO
from pathlib import Path
from typing import Any
from zoneinfo import ZoneInfo

import duckdb
import msgspec

from gateway.mapreduce.model import keys
from gateway.mapreduce.model.sorted_runs import Pair, write_run
from gateway.mapreduce.output.parquet import literal
from gateway.mapreduce.output.results import Result, iso_time
from gateway.mapreduce.sql.usage import QueryUsage
from gateway.mapreduce.sql.zone_rules import check_zone_rules
from underlay.data.database import connect
from underlay.data.times import zone_of
from underlay.errors import InputError
from underlay.kernel.temporary import temporary_folder

_SELECTING = ("select", "from", "with", "pivot", "pivot_wider", "describe", "summarize", "(")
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
_RANGES = {"BIGINT": range(-(2**63), 2**63), "UBIGINT": range(2**64)}
"""A column with a larger number becomes text, which keeps all its digits."""


def check_query(query: str) -> None:
    """Raise InputError unless the last statement is a SELECT."""
    try:
        with connect() as connection:
            statements = connection.extract_statements(query)
    except duckdb.Error as error:
        raise InputError(_one_line(error)) from error
    kind = statements[-1].type.name if statements else ""
    # DuckDB expands a PIVOT without IN to several statements.
    is_expanded_select = kind == "MULTI" and QueryUsage(statements[-1].query).first in _SELECTING
    if kind != "SELECT" and not is_expanded_select:
        raise InputError("the query must be a SELECT statement", hint="such as: select * from source")


@contextmanager
def open_database(timezone: str = "") -> Iterator[tuple[duckdb.DuckDBPyConnection, Path]]:
    """Yield a connection and a temporary folder. Until `run_query` it has no threads, so forking is safe."""
    with temporary_folder("birdhouse-sql-") as folder:
        config: dict[str, Any] = {"threads": 1, "async_threads": 0, "temp_directory": folder}
        config |= {"autoinstall_known_extensions": False, "python_enable_replacements": False}
        with duckdb.connect(config=config) as connection:
            try:
                connection.execute(
                    f"SET timezone = {literal(sql_zone(timezone))}; SET enable_progress_bar = false"
                )
                yield connection, Path(folder)
            except duckdb.Error as error:
                raise InputError(_one_line(error)) from error


def run_query(
    connection: duckdb.DuckDBPyConnection,
    query: str,
    loaded: Result,
    timezone: str = "",
    headings: Iterable[str] = (),
) -> Result:
    """Run a query that passed `check_query`, and add its rows to `loaded`. Raises InputError."""
    connection.execute("RESET threads")
    check_zone_rules(connection, timezone)
    try:
        part, types = _packed(connection.sql(query), timezone)
    except (duckdb.BinderException, duckdb.CatalogException) as error:
        raise InputError(_one_line(error), hint=_hint(connection, query, headings)) from error
    return msgspec.structs.replace(loaded, key_names=(), parts=(part,), timezone=timezone, column_types=types)


def distinct_names(names: Iterable[str]) -> list[str]:
    """Make column names unique by adding suffixes. SQL compares names without regard to case.

    >>> distinct_names(["a", "A", "a"])
    ['a', 'A_1', 'a_1_1']
    """
    by_lower_case: dict[str, str] = {}
    for name in names:
        while name.lower() in by_lower_case:
            name += "_1"
        by_lower_case[name.lower()] = name
    return list(by_lower_case.values())


def sql_zone(name: str) -> str:
    """DuckDB's name for a zone or an offset. It would drop the minutes of `UTC+05:30`.

    >>> sql_zone("+5:30"), sql_zone("Europe/Berlin"), sql_zone("")
    ('GMT+05:30', 'Europe/Berlin', 'UTC')
    """
    zone = zone_of(name)
    if isinstance(zone, ZoneInfo):
        return name
    return str(zone).replace("UTC+", "GMT+").replace("UTC-", "GMT-")


def _one_line(error: duckdb.Error) -> str:
    return " ".join(str(error).partition("\nLINE ")[0].split())


def _hint(connection: duckdb.DuckDBPyConnection, query: str, headings: Iterable[str]) -> str:
    views = connection.sql("SELECT view_name FROM duckdb_views WHERE view_name IN ('readings', 'source')")
    columns = {view: connection.view(view).columns for (view,) in sorted(views.fetchall())}
    known_names = {name.lower() for names in columns.values() for name in names}
    unknown_names = QueryUsage(query).names - known_names
    for heading in headings:
        if heading and heading.lower() in unknown_names:
            return f"{heading!r} is a heading of the file: select it from the table source"
    hints = [f"the table {view} has {', '.join(names)}" for view, names in columns.items()]
    if "source" not in columns:
        hints.append("the table source has the input's own columns")
    return "; ".join(hints)


def _cast(column: str, sql_type: str) -> str:
    """The expression that fetches a column as one of the result's types."""
    if sql_type == "TIMESTAMPTZ":  # DuckDB would need pytz to return a time with a zone
        return f"{column} AT TIME ZONE 'UTC'"
    if sql_type in _RANGES:  # the range is checked after fetching
        return column
    return f"({column})::{sql_type}"


def _packed(relation: duckdb.DuckDBPyRelation, timezone: str) -> tuple[bytes, dict[str, str]]:
    """The rows as one run, and the column types. All keys are empty, which keeps the query's order."""
    columns = zip(distinct_names(relation.columns), relation.types, strict=True)
    types = {name: _RESULT_TYPES.get(type_.id, "VARCHAR") for name, type_ in columns}
    # In DuckDB, `#1` is the first column.
    casts = (_cast(f"#{at}", type_) for at, type_ in enumerate(types.values(), start=1))
    selected = relation.project(", ".join(casts))
    converters: dict[str, Callable[[Any], Any]] = {
        "TIMESTAMPTZ": lambda time: iso_time(time.replace(tzinfo=UTC), timezone),
        "JSON": json.loads,
    }
    converted = {name: converters[type_] for name, type_ in types.items() if type_ in converters}

    def pairs() -> Iterator[Pair]:
        key = keys.pack(())
        rows = selected.fetchall()
        for at, (name, type_) in enumerate(types.items()):
            if type_ not in _RANGES:
                continue
            if any(cells[at] not in _RANGES[type_] for cells in rows if cells[at] is not None):
                types[name] = "VARCHAR"
                converted[name] = str
        for cells in rows:
            row = dict(zip(types, cells, strict=True))
            row |= {name: convert(row[name]) for name, convert in converted.items() if row[name] is not None}
            yield key, msgspec.msgpack.encode(row)

    run = BytesIO()
    try:
        write_run(run, pairs())
    except OverflowError as error:
        raise InputError(
            f"a value of the result is out of range: {error}", hint="cast it to varchar"
        ) from error
    return run.getvalue(), types
