"""Keeps a query's rows in a Parquet file, which DuckDB writes and reads.

The rows thus outlast the query's database with its threads and loaded input, and need not fit in memory.
"""

from __future__ import annotations

import tempfile
import weakref
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from mmap import ACCESS_READ, mmap
from pathlib import Path
from typing import Any

import duckdb

from gateway.mapreduce.data.errors import JobFailed
from gateway.mapreduce.output.parquet import literal
from gateway.tables.database import connect
from underlay.kernel.temporary import temporary_folder

_GROUP_ROWS = 32_768
"""DuckDB holds a group of rows in memory while it writes or reads it."""
_PIECE_BYTES = 1 << 20


def write_rows(connection: duckdb.DuckDBPyConnection, query: str, path: Path) -> duckdb.DuckDBPyRelation:
    """Run a query once, and return its rows as they are in the new file."""
    # A dictionary would merge numbers that compare equal but have different bits, such as NaN and -NaN.
    options = f"FORMAT parquet, ROW_GROUP_SIZE {_GROUP_ROWS}, DICTIONARY_SIZE_LIMIT 0"
    try:
        connection.execute(f"COPY ({query}) TO {literal(str(path))} ({options})")
    except duckdb.PermissionException:  # The query has turned off files, so its rows stay in memory.
        connection.execute(f'CREATE TEMPORARY TABLE "kept result" AS {query}')
        return connection.sql('SELECT *, rowid AS file_row_number FROM "kept result"')
    except duckdb.IOException as error:
        if str(path) in str(error):
            raise _cannot_keep(error) from error
        raise  # it is about a file that the query reads
    return connection.sql(_scan(path))


class ResultFile:
    """The content of such a file. It has no name on the disk, so it lasts as long as this object."""

    def __init__(self, pieces: Iterable[bytes]) -> None:
        try:
            self._file = tempfile.TemporaryFile()  # noqa: SIM115 - closed by `finalize`
            weakref.finalize(self, self._file.close)
            self._file.writelines(pieces)
            self._file.flush()
        except OSError as error:
            raise _cannot_keep(error) from error
        self._size_bytes = self._file.tell()

    @classmethod
    def copy_of(cls, path: Path) -> ResultFile:
        with path.open("rb") as file:
            return cls(iter(lambda: file.read(_PIECE_BYTES), b""))

    @contextmanager
    def opened(self) -> Iterator[duckdb.DuckDBPyConnection]:
        """Yield a new database, which has the rows as the view `result`. Raises JobFailed."""
        with temporary_folder("birdhouse-result-") as folder, connect() as connection:
            path = Path(folder, "result.parquet")  # DuckDB opens files only by name
            try:
                with path.open("wb") as file:
                    file.writelines(self._pieces())
            except OSError as error:
                raise _cannot_keep(error) from error
            connection.execute("RESET memory_limit")  # rows may be as wide as the query could make them
            connection.execute(f"CREATE VIEW result AS {_scan(path)}")
            yield connection

    def _pieces(self) -> Iterator[bytes]:
        for start in range(0, self._size_bytes, _PIECE_BYTES):
            # Readers share no position in the file, and closing the map frees its memory.
            with mmap(self._file.fileno(), 0, access=ACCESS_READ) as data:
                yield data[start : start + _PIECE_BYTES]

    def __reduce__(self) -> tuple[Any, ...]:
        """Let a result be pickled and copied, although its file cannot."""
        return ResultFile, (list(self._pieces()),)


def _scan(path: Path) -> str:
    return f"FROM read_parquet({literal(str(path))}, hive_partitioning = false, file_row_number = true)"


def _cannot_keep(error: Exception) -> JobFailed:
    return JobFailed(f"cannot keep the result in {tempfile.gettempdir()}: {error}")
