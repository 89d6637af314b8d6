"""Runs a query in a private DuckDB database."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, TypeVar
from zoneinfo import ZoneInfo

import duckdb

from gateway.mapreduce.output.parquet import literal
from gateway.mapreduce.output.results import Result
from gateway.sql.result_rows import with_rows
from gateway.sql.usage import QueryUsage
from gateway.sql.zone_rules import check_zone_rules
from gateway.tables.database import connect, hide_progress_bar
from gateway.times import zone_of
from underlay.errors import InputError
from underlay.kernel.temporary import temporary_folder

_SELECTING = ("select", "from", "with", "pivot", "pivot_wider", "describe", "summarize", "(")
_LOADING_MEMORY_MB = 384
T = TypeVar("T")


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
                connection.execute(f"SET timezone = {literal(sql_zone(timezone))}")
                hide_progress_bar(connection)
                # Without the cache, each chunk parses the footer again.
                connection.execute("SET parquet_metadata_cache = true")
                yield connection, Path(folder)
            except duckdb.Error as error:
                raise InputError(_one_line(error)) from error


def load_on_disk(connection: duckdb.DuckDBPyConnection, folder: Path, load: Callable[[], T]) -> T:
    """Call `load` with limited memory, and keep the tables that it creates compressed in a file.

    The query has no such limit. If the rows are too wide for the limit, they are loaded again without it.
    """
    connection.execute(f"ATTACH {literal(str(folder / 'tables.duckdb'))} AS on_disk; USE on_disk")
    connection.execute("PRAGMA disable_checkpoint_on_shutdown")
    ((usual_limit,),) = connection.execute("SELECT current_setting('memory_limit')").fetchall()
    try:
        with suppress(duckdb.OutOfMemoryException, duckdb.TransactionException):
            connection.execute(f"SET memory_limit = '{_LOADING_MEMORY_MB}MB'")
            return load()
    finally:
        connection.execute(f"SET memory_limit = {literal(usual_limit)}")
    connection.execute("USE memory; DETACH on_disk")
    return load()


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
    ((folder,),) = connection.execute("SELECT current_setting('temp_directory')").fetchall()
    try:
        relation = connection.sql(query)
        return with_rows(
            loaded, connection, relation, distinct_names(relation.columns), timezone, Path(folder)
        )
    except (duckdb.BinderException, duckdb.CatalogException) as error:
        raise InputError(_one_line(error), hint=_hint(connection, query, headings)) from error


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
