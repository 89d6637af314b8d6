"""Loads exported records into the DuckDB table `readings`, and converts a query's rows to a `Result`."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from datetime import UTC
from io import BytesIO
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from zoneinfo import ZoneInfo

import duckdb
import msgspec
import numpy as np

from gateway.mapreduce.model import keys
from gateway.mapreduce.model.sorted_runs import Pair, write_run
from gateway.mapreduce.output.parquet import literal, quoted
from gateway.mapreduce.output.results import Result, iso_time
from gateway.mapreduce.sql.export import Columns, write_export
from underlay.data.times import zone_of
from underlay.errors import InputError

FIELDS_MAX = 200
"""The most frequent fields become columns. All of them are in the JSON column `fields`."""
SORTED_RECORDS_MAX = 250_000
"""Up to this size, `readings` is in time order. Sorting more would take longer than most queries."""

_EXPORTED = {
    "device": "VARCHAR", "kind": "VARCHAR", "value": "DOUBLE", "text": "VARCHAR", "sequence": "HUGEINT",
    "t_event": "DOUBLE", "t_gen": "DOUBLE", "fields": "JSON",
}  # fmt: skip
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


def check_query(query: str) -> None:
    """Raise InputError unless the last statement is a SELECT. DuckDB expands a PIVOT to several."""
    try:
        with duckdb.connect() as connection:
            statements = [each.type for each in connection.extract_statements(query)]
    except duckdb.Error as error:
        raise InputError(_one_line(error)) from error
    if statements[-1:] != [duckdb.StatementType.SELECT]:
        raise InputError("the query must be a SELECT statement", hint="such as: select * from readings")


def run_query(query: str, exported: Result, timezone: str = "") -> Result:
    """Run a query that passed `check_query` over the result of the export job. Raises InputError."""
    with TemporaryDirectory(prefix="birdhouse-sql-") as folder:
        config: dict[str, Any] = {"autoinstall_known_extensions": False, "temp_directory": folder}
        with duckdb.connect(config=config) as connection:
            columns: list[str] = []
            try:
                connection.execute(
                    f"SET timezone = {literal(sql_zone(timezone))}; SET enable_progress_bar = false"
                )
                _load(connection, exported, Path(folder, "readings.jsonl.gz"))
                columns = connection.sql("FROM readings").columns
                part, types = _packed(connection.sql(query), timezone)
            except duckdb.Error as error:
                unknown = columns and isinstance(error, duckdb.BinderException | duckdb.CatalogException)
                hint = f"the table readings has {', '.join(columns)}" if unknown else ""
                raise InputError(_one_line(error), hint=hint) from error
    return msgspec.structs.replace(
        exported, key_names=(), parts=(part,), timezone=timezone, column_types=types
    )


def sql_zone(name: str) -> str:
    """DuckDB's name for a zone or an offset. It would drop the minutes of `UTC+05:30`.

    >>> sql_zone("+5:30"), sql_zone("Europe/Berlin"), sql_zone("")
    ('GMT+05:30', 'Europe/Berlin', 'UTC')
    """
    zone = zone_of(name)
    return name if isinstance(zone, ZoneInfo) else str(zone).replace("UTC+", "GMT+").replace("UTC-", "GMT-")


def _one_line(error: duckdb.Error) -> str:
    return " ".join(str(error).partition("\nLINE ")[0].split())


def _load(connection: duckdb.DuckDBPyConnection, exported: Result, path: Path) -> None:
    connection.execute(f"CREATE TABLE exported ({', '.join(map(' '.join, _EXPORTED.items()))})")
    with path.open("wb") as file:
        batches = write_export(exported, file)
    if path.stat().st_size:
        connection.read_json(str(path), format="newline_delimited", columns=_EXPORTED).insert_into("exported")
    rows = "FROM exported" + (f" UNION ALL BY NAME {_registered(connection, batches)}" if batches else "")
    if exported.records <= SORTED_RECORDS_MAX:
        connection.execute(
            f"CREATE OR REPLACE TABLE exported AS FROM ({rows}) ORDER BY t_event, device, kind, sequence"
        )
        rows = "FROM exported"
    connection.execute(f"""
        CREATE VIEW readings AS SELECT device, kind, to_timestamp(t_event) AS time, value, text,
            {"".join(f"{column}, " for column in _field_columns(connection))}
            sequence, t_event, coalesce(t_gen, t_event) AS t_gen, fields
        FROM ({rows})
    """)


def _registered(connection: duckdb.DuckDBPyConnection, batches: list[Columns]) -> str:
    """Hand the batches to DuckDB as arrays, in which it takes NaN for NULL. Returns a query of their rows."""
    sizes = [len(batch["t_event"].indexes()) for batch in batches]
    arrays, selected = {}, []
    for name in dict.fromkeys(name for batch in batches for name in batch):
        is_text, at = _EXPORTED[name] == "VARCHAR", 0
        names = dict.fromkeys(each for batch in batches for each in batch[name].values) if is_text else {}
        codes = {each: code for code, each in enumerate(names)}
        array = arrays[name] = np.empty(sum(sizes), np.min_scalar_type(len(codes)) if is_text else np.float64)
        for batch, size in zip(batches, sizes, strict=True):
            if (column := batch.get(name)) is None:
                array[at : at + size] = np.nan
            elif isinstance(column.values, bytes):
                array[at : at + size] = np.frombuffer(column.values, "<f8")[column.indexes()]
            else:
                array[at : at + size] = np.array([codes[each] for each in column.values])[column.indexes()]
            at += size
        if is_text:
            connection.execute(
                f"SET VARIABLE {name}s = from_json(?, '[\"VARCHAR\"]')", [json.dumps(list(names))]
            )
        value = f"getvariable('{name}s')[{name}::BIGINT + 1]" if is_text else f"{name}::{_EXPORTED[name]}"
        selected.append(f"{value} AS {name}")
    connection.register("exported_columns", arrays)
    return f"SELECT {', '.join(selected)} FROM exported_columns"


def _field_columns(connection: duckdb.DuckDBPyConnection) -> Iterator[str]:
    """Yield an expression for each field. Its type holds all of the field's values."""
    found = connection.execute(f"""
        SELECT name, list(DISTINCT type) FROM (
            SELECT unnest(json_keys(fields)) AS name, unnest(json_type(fields, '$.*')) AS type FROM exported
        ) GROUP BY name ORDER BY count(*) DESC, name LIMIT {FIELDS_MAX}
    """).fetchall()
    taken = {*_EXPORTED, "time", ""}
    for name, seen in found:
        if name.lower() in taken or "\0" in name:
            continue
        taken.add(name.lower())
        holders = {
            "HUGEINT": {"BIGINT", "UBIGINT"},
            "DOUBLE": {"BIGINT", "UBIGINT", "DOUBLE"},
            "BOOLEAN": {"BOOLEAN"},
        }
        type_ = next((each for each, held in holders.items() if set(seen) - {"NULL"} <= held), "VARCHAR")
        pointer = "/" + name.replace("~", "~0").replace("/", "~1")  # RFC 6901
        yield f"(fields ->> {literal(pointer)})::{type_} AS {quoted(name)}"


def _packed(relation: duckdb.DuckDBPyRelation, timezone: str) -> tuple[bytes, dict[str, str]]:
    """The rows as one run, and the column types. All keys are empty, which keeps the query's order."""
    types: dict[str, str] = {}
    for name, type_ in zip(relation.columns, relation.types, strict=True):
        unique = name
        while unique.lower() in map(str.lower, types):
            unique += "_1"
        types[unique] = _RESULT_TYPES.get(type_.id, "VARCHAR")
    # DuckDB would need pytz to return a time with a zone.
    casts = (
        f"#{at} AT TIME ZONE 'UTC'" if type_ == "TIMESTAMPTZ" else f"(#{at})::{type_}"
        for at, type_ in enumerate(types.values(), 1)
    )
    selected = relation.project(", ".join(casts))
    converters: dict[str, Callable[[Any], Any]] = {
        "TIMESTAMPTZ": lambda time: iso_time(time.replace(tzinfo=UTC), timezone),
        "JSON": json.loads,
    }
    converted = {name: converters[type_] for name, type_ in types.items() if type_ in converters}

    def pairs() -> Iterator[Pair]:
        key = keys.pack(())
        for cells in selected.fetchall():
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
