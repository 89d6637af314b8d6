"""Fetches a query's rows in batches, and keeps a large result in a temporary file."""

from __future__ import annotations

import json
import marshal
import tempfile
import weakref
from collections.abc import Iterable, Iterator, Sequence
from datetime import UTC, datetime
from hashlib import sha256
from itertools import chain, repeat
from mmap import ACCESS_READ, mmap
from operator import itemgetter
from typing import Any

import duckdb
import msgspec
from msgspec.structs import asdict, replace

from gateway.mapreduce.data import keys
from gateway.mapreduce.data.errors import JobFailed
from gateway.mapreduce.data.sorted_runs import frame
from gateway.mapreduce.output.results import Result, Table, iso_time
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
_RANGES = {"BIGINT": range(-(2**63), 2**63), "UBIGINT": range(2**64)}
"""A column with a larger number becomes text, which keeps all its digits."""

Batch = dict[str, list[Any]]
"""Consecutive rows, as the cells of each column."""


def with_rows(
    loaded: Result,
    connection: duckdb.DuckDBPyConnection,
    relation: duckdb.DuckDBPyRelation,
    names: Sequence[str],
    timezone: str,
) -> Result:
    """Run a query, and add its rows to `loaded`. Raises InputError or JobFailed."""
    columns = zip(names, relation.types, strict=True)
    types = {name: _RESULT_TYPES.get(type_.id, "VARCHAR") for name, type_ in columns}
    try:
        spool = _Spool(_fetched(connection, relation, types, timezone), types)
        types |= dict.fromkeys(spool.too_large, "VARCHAR")
        result = replace(loaded, key_names=(), parts=(), timezone=timezone, column_types=types)
        # Nested values are not written in batches, because their columns and types depend on all rows.
        if spool.row_count * len(types) <= BATCH_CELLS or "JSON" in types.values():
            return replace(result, parts=(b"".join(map(_packed, spool)),))
    except OverflowError as error:
        raise InputError(
            f"a value of the result is out of range: {error}", hint="cast it to varchar"
        ) from error
    except OSError as error:
        raise JobFailed(f"cannot keep the result in {tempfile.gettempdir()}: {error}") from error
    digest = sha256()
    for batch in spool:
        digest.update(_packed(batch))
    return SpooledResult(**asdict(result), spool=spool, spool_digest=digest.hexdigest())


class SpooledResult(Result, frozen=True, kw_only=True):
    """A result whose rows are in `spool` instead of `parts`."""

    spool: _Spool
    spool_digest: str

    @property
    def data(self) -> bytes:
        return b"".join(map(_packed, self.spool))

    @property
    def digest(self) -> str:
        return self.spool_digest

    @property
    def row_count(self) -> int:
        return self.spool.row_count

    def rows(self) -> Iterator[tuple[Any, Any]]:
        return (((), row) for batch in self.spool for row in _dicts(batch))

    def table(self) -> Table:
        return self.head(self.row_count)

    def batches(self) -> Iterator[Table]:
        for batch in self.spool:
            yield Table(tuple(batch), tuple(zip(*batch.values(), strict=True)), keys=0)


class _Spool:
    """Batches in a file without a name, which cannot outlast the process."""

    def __init__(self, batches: Iterable[Batch], types: dict[str, str]) -> None:
        self._file = tempfile.TemporaryFile()  # noqa: SIM115 - closed by `finalize`
        weakref.finalize(self, self._file.close)
        self._extents: list[tuple[int, int]] = []
        self.row_count = 0
        self.too_large: list[str] = []
        """The columns with a number beyond `_RANGES`. It may be in the last batch, and affects them all."""
        for batch in batches:
            self._extents.append((self._file.tell(), self._file.write(marshal.dumps(batch))))
            self.row_count += len(next(iter(batch.values())))
            for name, type_ in types.items():
                if type_ in _RANGES and name not in self.too_large and not _fits(batch[name], _RANGES[type_]):
                    self.too_large.append(name)
        self._file.flush()

    def __iter__(self) -> Iterator[Batch]:
        for start, size_bytes in self._extents:
            # Readers share no position in the file, and closing the map frees its memory.
            with mmap(self._file.fileno(), 0, access=ACCESS_READ) as data:
                batch = marshal.loads(data[start : start + size_bytes])
            for name in self.too_large:
                batch[name] = [None if number is None else str(number) for number in batch[name]]
            yield batch

    def __reduce__(self) -> tuple[Any, ...]:
        """Let a result be pickled and copied, although its file cannot."""
        return _Spool, (list(self), {})


def _fits(numbers: list[int | None], allowed: range) -> bool:
    present = [0, *filter(None, numbers)]
    return min(present) in allowed and max(present) in allowed


def _fetched(
    connection: duckdb.DuckDBPyConnection,
    relation: duckdb.DuckDBPyRelation,
    types: dict[str, str],
    timezone: str,
) -> Iterator[Batch]:
    # In DuckDB, `#1` is the first column.
    casts = (_cast(f"#{at}", type_) for at, type_ in enumerate(types.values(), start=1))
    # Only a connection streams its rows. A relation would first collect them all.
    connection.execute(relation.project(", ".join(casts)).sql_query())
    while rows := connection.fetchmany(max(1, BATCH_CELLS // len(types))):
        yield {
            name: _plain(list(map(itemgetter(at), rows)), type_, timezone)
            for at, (name, type_) in enumerate(types.items())
        }


def _cast(column: str, sql_type: str) -> str:
    """The expression that fetches a column as one of the result's types."""
    if sql_type == "TIMESTAMPTZ":  # DuckDB would need pytz to return a time with a zone
        return f"{column} AT TIME ZONE 'UTC'"
    if sql_type in _RANGES:  # the range is checked after fetching
        return column
    return f"({column})::{sql_type}"


def _plain(cells: list[Any], sql_type: str, timezone: str) -> list[Any]:
    """Convert a column's times to text, and its JSON to nested values."""
    if sql_type == "TIMESTAMPTZ":
        return _iso_times(cells, timezone)
    if sql_type in ("TIMESTAMP", "DATE"):
        return list(msgspec.to_builtins(cells))
    if sql_type == "JSON":
        return [None if text is None else json.loads(text) for text in cells]
    return cells


def _iso_times(utc_times: list[datetime | None], timezone: str) -> list[str | None]:
    distinct = list(filter(None, dict.fromkeys(utc_times)))
    if str in map(type, distinct):  # DuckDB gives text for what `datetime` cannot hold
        raise OverflowError("a time is outside the years 1 to 9999")
    if timezone:
        texts = [iso_time(time.replace(tzinfo=UTC), timezone) for time in distinct]
    else:  # the same text, many times faster
        texts = [f"{text}Z" for text in msgspec.to_builtins(distinct)]
    by_time: dict[datetime | None, str] = dict(zip(distinct, texts, strict=True))
    return list(map(by_time.get, utc_times))


def _dicts(batch: Batch) -> Iterator[dict[str, Any]]:
    return map(dict, map(zip, repeat(tuple(batch)), zip(*batch.values(), strict=True)))


def _packed(batch: Batch) -> bytes:
    """The rows as part of a run. All keys are empty, which keeps the query's order."""
    values = list(map(msgspec.msgpack.Encoder().encode, _dicts(batch)))
    sizes = list(map(len, values))
    # What precedes a value in its frame depends only on the value's size.
    heads = {size: frame(keys.pack(()), bytes(size))[:-size] for size in dict.fromkeys(sizes)}
    return b"".join(chain.from_iterable(zip(map(heads.__getitem__, sizes), values, strict=True)))
