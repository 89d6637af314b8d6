"""Writes a result as Parquet with DuckDB.

A column has the type that the job declares, if that holds its values. Otherwise the type is derived from all
values. DuckDB's own detection samples only the first rows and converts text that resembles a date.
"""

from __future__ import annotations

import json
from base64 import b64encode
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import datetime
from itertools import chain, repeat
from pathlib import Path
from types import NoneType
from typing import Any

import duckdb
import msgspec

from gateway.mapreduce.data.errors import JobFailed
from gateway.mapreduce.output.results import Table
from underlay.data.database import connect
from underlay.kernel.temporary import temporary_folder
from underlay.support.files import replacing

_MEMORY_MB = 4096
"""DuckDB's memory limit. Rows are streamed, so only a group of very wide rows comes near it."""
_FIELDS_MAX = 200
"""Dictionaries with more different keys than this are JSON instead of a struct."""
_BATCH_ROWS = 4096


def write_parquet(
    table: Table,
    path: Path,
    declared: Mapping[str, str],
    metadata: Mapping[str, str],
    further: Iterable[Table] = (),
) -> dict[str, str]:
    """Write the file atomically, with key-value `metadata`. Returns the column types. Raises JobFailed.

    The rows of the `further` tables are appended, and must have the same types.
    """
    if not table.rows:
        table = Table(tuple(dict.fromkeys((*table.columns, *declared))), (), table.keys)
    if not table.columns:  # Parquet needs one
        table = Table(columns=("value",), rows=(), keys=0)
    # DuckDB reads the columns as `c0`, `c1`, ... and then gives them their names.
    types: dict[str, str] = {}
    renamings: list[str] = []
    for at, name in enumerate(table.columns):
        column = f"c{at}"
        types[column] = _column_type([row[at] for row in table.rows], declared.get(name, ""))
        renamings.append(f"{column} AS {quoted(name or column)}")
    options = "FORMAT parquet"
    if metadata:
        entries = ", ".join(f"{literal(key)}: {literal(text)}" for key, text in metadata.items())
        options += f", KV_METADATA {{{entries}}}"
    with temporary_folder("birdhouse-parquet-") as folder:
        lines = Path(folder, "rows.jsonl")
        try:
            with lines.open("wb") as file:
                for batch in chain([table], further):
                    file.writelines(_json_lines(list(types), batch.rows))
            with replacing(path, durable=False) as partial, connect(_MEMORY_MB) as connection:
                source = connection.read_json(str(lines), format="newline_delimited", columns=types)
                source.project(", ".join(renamings)).create_view("result")
                connection.execute(f"COPY result TO {literal(str(partial.absolute()))} ({options})")
        except (duckdb.Error, MemoryError, OSError, TypeError) as error:
            raise JobFailed(f"{path}: {error}") from error
    return dict(zip(table.columns, types.values(), strict=True))


def quoted(name: str) -> str:
    """Quote an SQL identifier."""
    return '"' + name.replace('"', '""') + '"'


def literal(text: str) -> str:
    """Quote an SQL string, which cannot contain NUL."""
    return "'" + text.replace("'", "''").replace("\0", "\ufffd") + "'"


def _json_lines(names: list[str], rows: Sequence[Sequence[Any]]) -> Iterator[bytes]:
    """Encode rows as JSON lines. msgspec is faster, but `json` is needed to keep NaN and infinity."""
    encode_with_nan = json.JSONEncoder(default=_text).encode
    for start in range(0, len(rows), _BATCH_ROWS):
        batch = rows[start : start + _BATCH_ROWS]
        objects = list(map(dict, map(zip, repeat(names), batch)))
        type_counts = Counter(map(type, chain.from_iterable(batch)))
        if type_counts.keys() <= {str, int, float, bool, NoneType}:
            lines = msgspec.json.Encoder().encode_lines(objects)
            # msgspec writes NaN and infinity as null, so extra nulls reveal them.
            if lines.count(b":null") == type_counts[NoneType]:
                yield lines
                continue
        yield "".join(encode_with_nan(row) + "\n" for row in objects).encode()


def _column_type(values: list[Any], declared: str) -> str:
    inferred = _type_of(values)
    if not declared or inferred == declared:
        return inferred
    return declared if _can_hold(declared, values, inferred) else inferred


def _can_hold(declared: str, values: list[Any], inferred: str) -> bool:
    """Whether the declared type can hold values for which another type was inferred."""
    if all(value is None for value in values):
        return True
    if declared in ("DATE", "TIMESTAMP", "TIMESTAMPTZ"):
        return inferred in ("VARCHAR", "TIMESTAMP")
    # The added 0.0 or 2**63 forces the declared type, to test whether the values fit it too.
    if declared == "DOUBLE":
        return _type_of([0.0, *values]) == "DOUBLE"
    if declared == "UBIGINT":
        return _type_of([1 << 63, *values]) == "UBIGINT"
    return False


def _type_of(values: Iterable[Any]) -> str:
    """The DuckDB type that holds all of these values unchanged; JSON where no other does."""
    present = [value for value in values if value is not None]
    kinds = set(map(type, present))
    if kinds <= {str, bytes}:
        return "VARCHAR"
    if kinds == {bool}:
        return "BOOLEAN"
    if kinds == {int} and max(present) < 1 << 63:
        return "BIGINT"
    if kinds == {int} and min(present) >= 0:
        return "UBIGINT"
    if kinds <= {int, float} and all(float(value) == value for value in present if type(value) is int):
        return "DOUBLE"
    if kinds == {datetime}:
        return "TIMESTAMP"
    if kinds <= {list, tuple}:
        return f"{_type_of(item for value in present for item in value)}[]"
    if kinds == {dict}:
        return _type_of_dicts(present)
    return "JSON"


def _type_of_dicts(values: list[dict[Any, Any]]) -> str:
    """A STRUCT if the keys can be its field names, which DuckDB compares without case. Otherwise JSON."""
    names = dict.fromkeys(name for value in values for name in value)
    usable = {name.lower() for name in names if name and isinstance(name, str)}
    if not names or len(usable) < len(names) or len(names) > _FIELDS_MAX:
        return "JSON"
    fields: list[str] = []
    for name in names:
        field_type = _type_of(value.get(name) for value in values)
        fields.append(f"{quoted(name)} {field_type}")
    return f"STRUCT({', '.join(fields)})"


def _text(value: object) -> str:
    if isinstance(value, bytes):
        return b64encode(value).decode()
    return str(value)
