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
from operator import itemgetter
from pathlib import Path
from types import NoneType
from typing import Any

import duckdb
import msgspec

from gateway.mapreduce.data.errors import JobFailed
from gateway.mapreduce.output.results import Table
from gateway.tables.database import connect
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

    The rows of the `further` tables are appended, and must have the same columns.
    """
    if not table.rows:
        table = Table(tuple(dict.fromkeys((*table.columns, *declared))), (), table.keys)
    if not table.columns:  # Parquet needs one
        table = Table(columns=("value",), rows=(), keys=0)
    # DuckDB reads the columns as `c0`, `c1`, ... and then gives them their names.
    columns = {f"c{at}": name for at, name in enumerate(table.columns)}
    renamings = [f"{column} AS {quoted(name or column)}" for column, name in columns.items()]
    seen = {column: _SeenValues() for column in columns}
    options = "FORMAT parquet"
    if metadata:
        entries = ", ".join(f"{literal(key)}: {literal(text)}" for key, text in metadata.items())
        options += f", KV_METADATA {{{entries}}}"
    with temporary_folder("birdhouse-parquet-") as folder:
        lines = Path(folder, "rows.jsonl")
        try:
            with lines.open("wb") as file:
                for batch in chain([table], further):
                    file.writelines(_json_lines(list(columns), batch.rows))
                    for at, values in enumerate(seen.values()):
                        values.add(list(map(itemgetter(at), batch.rows)))
            types = {
                column: seen[column].sql_type(declared.get(name, "")) for column, name in columns.items()
            }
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


class _SeenValues:
    """What decides the type of a column, or of the items or a field within it. It keeps no values."""

    def __init__(self) -> None:
        self._kinds: set[type] = set()
        self._integer_min = 0
        self._integer_max = 0
        self._integers_fit_double = True
        self._items: _SeenValues | None = None
        self._fields: dict[Any, _SeenValues] = {}

    def add(self, values: list[Any]) -> None:
        kinds = set(map(type, values)) - {NoneType}
        self._kinds |= kinds
        if int in kinds:
            self._add_integers([value for value in values if type(value) is int])
        elif kinds and self._kinds <= {list, tuple}:
            self._items = self._items or _SeenValues()
            self._items.add([item for value in values if value for item in value])
        elif self._kinds == {dict}:
            self._add_dicts([value for value in values if value])

    def sql_type(self, declared: str = "") -> str:
        """The declared type if it holds all values unchanged, or else one that does."""
        if declared and self._fits(declared):
            return declared
        for candidate in ("VARCHAR", "BOOLEAN", "BIGINT", "UBIGINT", "DOUBLE", "TIMESTAMP"):
            if self._fits(candidate):
                return candidate
        if self._items and self._kinds <= {list, tuple}:
            return f"{self._items.sql_type()}[]"
        if self._kinds == {dict}:
            return self._type_of_dicts()
        return "JSON"

    def _add_integers(self, integers: list[int]) -> None:
        self._integer_min = min(self._integer_min, *integers)
        self._integer_max = max(self._integer_max, *integers)
        if list(map(float, integers)) != integers:
            self._integers_fit_double = False

    def _add_dicts(self, dicts: list[dict[Any, Any]]) -> None:
        for name in dict.fromkeys(chain.from_iterable(dicts)):
            if len(self._fields) > _FIELDS_MAX:  # the type is JSON, whatever follows
                return
            self._fields.setdefault(name, _SeenValues()).add([value.get(name) for value in dicts])

    def _fits(self, sql_type: str) -> bool:
        kinds = self._kinds
        match sql_type:
            case "VARCHAR":
                return kinds <= {str, bytes}
            case "BOOLEAN":
                return kinds <= {bool}
            case "BIGINT":
                return kinds <= {int} and self._integer_max < 1 << 63
            case "UBIGINT":
                return kinds <= {int} and self._integer_min >= 0
            case "DOUBLE":
                return kinds <= {int, float} and self._integers_fit_double
            case "DATE" | "TIMESTAMP" | "TIMESTAMPTZ":
                return kinds <= {str, bytes} or kinds == {datetime}
        return not kinds

    def _type_of_dicts(self) -> str:
        """A STRUCT if the keys can be its field names, which DuckDB compares without case. Otherwise JSON."""
        names = self._fields.keys()
        usable = {name.lower() for name in names if name and isinstance(name, str)}
        if not names or len(usable) < len(names) or len(names) > _FIELDS_MAX:
            return "JSON"
        fields = (f"{quoted(name)} {values.sql_type()}" for name, values in self._fields.items())
        return f"STRUCT({', '.join(fields)})"


def _text(value: object) -> str:
    if isinstance(value, bytes):
        return b64encode(value).decode()
    return str(value)
