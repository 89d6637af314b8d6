"""Opens packed files, JSON, workbooks and Parquet. The content decides the format, not the suffix."""

from __future__ import annotations

import bz2
import glob
import gzip
import lzma
import os
import re
import shutil
import tempfile
import zipfile
import zlib
from base64 import b64decode
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext, suppress
from functools import cache
from io import BytesIO
from itertools import takewhile
from pathlib import Path
from typing import IO, Any, NamedTuple
from urllib.parse import unquote

from gateway.tables.opening.per_file import reads_file
from gateway.tables.opening.s3 import S3Path
from gateway.times import OFFSET, zone_names
from underlay.errors import InputError, RunFailed, unknown
from underlay.kernel.system import before_fork

PARQUET_ROWS = 491_520
"""Rows converted at a time: four row groups of the usual size."""
PARQUET_START = b"PAR1"
WORKBOOK_STARTS = (b"PK\x03\x04", b"\xd0\xcf\x11\xe0")
"""These begin a zip archive (xlsx, ods) and an old Excel file."""
_UNPACKED = "whole.parquet"
_INDEX = re.compile(r"\d+|\d{4}-\d\d-\d\d.*")
"""A row's number or time."""
_TIME_INDEX_LENGTH_MIN = 10
"""An index of this length is a date or a Unix time. A shorter one is a row number."""
_ZIP_ENCRYPTED_FLAG = 1
_WORKBOOK_MEMBERS = frozenset({"[Content_Types].xml", "mimetype"})
"""A zip archive with one of these files is a workbook."""
_NO_DEVICE_PARTITIONS = ("kind", "date", "dt", "ds", "year", "month", "week", "day", "hour")
_PACKINGS = {b"\x1f\x8b": "gzip", b"BZh": "bzip2", b"\xfd7zXZ": "xz", b"PK\x03\x04": "zip"}
_UNSUPPORTED = {b"\x28\xb5\x2f\xfd": "zstd", b"7z\xbc\xaf": "7z", b"Rar!": "rar"}
_OPENERS: dict[str, Callable[..., Any]] = {"gzip": gzip.open, "bzip2": bz2.open, "xz": lzma.open}


def packing_of(path: Path) -> str:
    """The name of the file's compression, or an empty string."""
    with unpacked(path, "") as file:
        head = file.read(8)
        for magic, name in _UNSUPPORTED.items():
            if head.startswith(magic):
                raise InputError(
                    f"is compressed with {name}", file=path, hint="unpack it, or use gzip, xz or zip"
                )
        for magic, packing in _PACKINGS.items():
            if not head.startswith(magic):
                continue
            if packing == "zip" and _WORKBOOK_MEMBERS.intersection(zipfile.ZipFile(file).namelist()):
                return ""
            return packing
        return ""


@contextmanager
def unpacked(path: Path, packing: str) -> Iterator[IO[bytes]]:
    """Open a file's content. Errors while it is read become InputError."""
    try:
        if packing != "zip":
            decompress = _OPENERS.get(packing, nullcontext)
            with path.open("rb") as raw, decompress(raw) as file:
                yield file
            return
        with path.open("rb") as raw, zipfile.ZipFile(raw) as archive:
            members = list(filter(_is_visible_file, archive.infolist()))
            if len(members) != 1:
                raise InputError(f"the archive holds {len(members)} files", file=path, hint="unpack it")
            if members[0].flag_bits & _ZIP_ENCRYPTED_FLAG:
                raise InputError("the archive has a password", file=path, hint="unpack it")
            with archive.open(members[0]) as file:
                yield file
    except (OSError, EOFError, NotImplementedError, zlib.error, lzma.LZMAError, zipfile.BadZipFile) as error:
        raise InputError(f"cannot be read: {getattr(error, 'strerror', '') or error}", file=path) from error


def _is_visible_file(member: zipfile.ZipInfo) -> bool:
    is_hidden = any(part.startswith(".") for part in member.filename.split("/"))
    return not member.is_dir() and not is_hidden


def duckdb_name(connection: Any, path: Path) -> str:
    """The name under which a connection to DuckDB reads exactly this file."""
    if isinstance(path, S3Path):
        return path.name_in(connection)
    return glob.escape(str(path.absolute()))


def json_rows(document: Any) -> list[Any]:
    """Find the objects in a JSON document: a list of them, also inside an object, or an object of columns."""
    if isinstance(document, dict):
        return _indexed_rows(document) or _rows_in_object(document)
    if not isinstance(document, list):
        return []
    if document and all(isinstance(page, list) for page in document):
        return [row for page in document for row in page]
    return document


def _rows_in_object(document: dict[str, Any]) -> list[Any]:
    lists = {name: value for name, value in document.items() if isinstance(value, list)}
    # {"columns": ["a", "b"], "data": [[1, 2], [3, 4]]}
    if lists.keys() >= {"columns", "data"} and all(isinstance(row, list) for row in lists["data"]):
        return [dict(zip(map(str, lists["columns"]), row, strict=False)) for row in lists["data"]]
    # {"rows": [{"a": 1, "b": 2}, {"a": 3, "b": 4}]}
    tables = [items for items in lists.values() if items and isinstance(items[0], dict)]
    if len(tables) > 1:
        raise ValueError(f"it has several lists of objects ({', '.join(lists)}); keep one")
    if tables:
        return tables[0]
    # {"a": [1, 3], "b": [2, 4]}
    lengths = {len(column) for column in lists.values()}
    if len(lists) > 1 and len(lengths) == 1:
        rows = zip(*lists.values(), strict=True)
        return [dict(zip(lists, row, strict=True)) for row in rows]
    # The table may lie deeper. Otherwise the object is a single row.
    nested = [json_rows(value) for value in document.values() if isinstance(value, dict)]
    longest = max(nested, key=len, default=[])
    if len(longest) > 1 or (longest and lists):
        return longest
    return [document]


def flattened(row: dict[str, Any], prefix: str = "") -> dict[str, Any]:
    """Give nested values columns of their own. The gateway's decoded reading also gives the column `value`.

    >>> flattened({"at": {"x": 1}, "value": {"celsius": 3.9}})
    {'at.x': 1, 'value': 3.9, 'celsius': 3.9}
    """
    flat = {}
    for name, value in row.items():
        if not isinstance(value, dict):
            flat[prefix + name] = value
        elif prefix + name == "value":
            flat |= {"value": next(iter(value.values()), None)} | flattened(value)
        else:
            flat |= flattened(value, f"{prefix}{name}.")
    return flat


def sheet_names(path: Path, packing: str) -> list[str]:
    """The visible sheets of a workbook."""
    from python_calamine import SheetVisibleEnum

    with _workbook(path, packing) as book:
        return [sheet.name for sheet in book.sheets_metadata if sheet.visible == SheetVisibleEnum.Visible]


def sheet_rows(path: Path, packing: str, name: str) -> Iterator[list[Any]]:
    """Yield the rows of a sheet, starting with row 1."""
    with _workbook(path, packing) as book:
        if name not in book.sheet_names:
            raise unknown("sheet", name, book.sheet_names, "--sheet", file=path)
        sheet = book.get_sheet_by_name(name)
        if not sheet.height:
            return
        for row in sheet.iter_rows():
            yield [_sheet_cell(cell) for cell in row]


class ParquetRows(NamedTuple):
    """A range of the rows of an open Parquet file."""

    database: Any
    """The connection to DuckDB."""
    whole: Any
    """All rows, with their numbers from 0 as the last column."""
    span: range
    folder: Path
    """For temporary files."""

    def table(self) -> Any:
        """The rows as a relation of DuckDB."""
        number = self.whole.columns[-1]
        rows = f"{number} >= {self.span.start} and {number} < {self.span.stop}"
        return self.whole.filter(rows).project(f"* exclude ({number})")


def partitions_of(path: Path) -> dict[str, str]:
    """The Hive partitions that a file lies in.

    >>> partitions_of(Path("/data/site=north%20gate/station=a/part-0.parquet"))
    {'site': 'north gate', 'station': 'a'}
    """
    folders = takewhile(lambda folder: folder.name.find("=") > 0, Path(os.path.abspath(path)).parents)
    partitions = {}
    for folder in reversed(list(folders)):
        name, cell = folder.name.split("=", 1)
        if cell == "__HIVE_DEFAULT_PARTITION__":
            cell = ""
        partitions[unquote(name)] = unquote(cell)
    return partitions


def parquet_device(path: Path) -> str:
    """Derive a device name from the folders of a Parquet data set. Return "" for a standalone file.

    The parts of one series differ in their file names and in partitions by time, so neither may name it.

    >>> parquet_device(Path("/data/plot=x/year=2024/part-0.parquet"))
    'x'
    >>> parquet_device(Path("/shed/part-1.parquet"))
    'shed'
    """
    partitions = partitions_of(path)
    if not partitions and not re.match(r"(part[-.]|data_)\d", path.name):
        return ""
    names = [cell for name, cell in partitions.items() if name.lower() not in _NO_DEVICE_PARTITIONS]
    return "/".join(names) or Path(os.path.abspath(path)).parents[len(partitions)].name


@reads_file
def parquet_types(path: Path, packing: str) -> dict[str, str]:
    """DuckDB's type of each column of a Parquet file. Its partitions follow, without a type."""
    with parquet_rows(path, packing) as rows:
        columns = zip(rows.whole.columns[:-1], rows.whole.types, strict=False)
        partitions = partitions_of(path)
        types = {}
        for name, column_type in columns:
            types[name] = "" if name in partitions else str(column_type)
        return types


def parquet_zone(path: Path, packing: str, at: int) -> str:
    """The local zone of a column of instants, or "" unless the file names exactly one.

    Parquet itself has only UTC. Writers add the zone to pandas' JSON or to Arrow's binary schema, in which a
    string lies between zero bytes. It never changes an instant, so a search can stand in for Arrow's parser.
    """
    with parquet_rows(path, packing) as rows:
        if "ZONE" not in str(rows.whole.types[at]):
            return ""
        plain_file = rows.folder / _UNPACKED if packing else path
        name = duckdb_name(rows.database, plain_file).replace("'", "''")
        stored = dict(rows.database.sql(f"select key, value from parquet_kv_metadata('{name}')").fetchall())
        words = re.findall(rb'"timezone": ?"([-+:/\w]+)"', stored.get(b"pandas", b""))
        with suppress(ValueError):
            words += re.findall(rb"\0([-+:/\w]{3,})\0", b64decode(stored.get(b"ARROW:schema", b"")))
        names = sorted(set(map(bytes.decode, words)) - {"UTC", "Etc/UTC", "+00:00", *rows.whole.columns})
    zones = [name for name in names if OFFSET.fullmatch(name) or name in zone_names()]
    return zones[0] if len(zones) == 1 else ""


@contextmanager
def parquet_rows(
    path: Path, packing: str, start: int = 0, end: int | None = None, database: Any = None
) -> Iterator[ParquetRows]:
    """Open a Parquet file. `start` and `end` are byte offsets, and select the same share of the rows."""
    with _parquet(path, packing, database) as (connection, table, folder):
        size_bytes = path.stat().st_size
        ((row_count,),) = table.aggregate("count(*)").fetchall()
        if end is None:
            end = size_bytes
        start_row = row_count * start // size_bytes
        end_row = row_count * min(end, size_bytes) // size_bytes
        yield ParquetRows(connection, table, range(start_row, end_row), folder)


def parquet_text(rows: ParquetRows) -> Iterator[tuple[int, IO[bytes]]]:
    """Convert the rows to CSV in parts. Yield the number of each part's first row, and its open file."""
    columns = "*"
    if ("payload", "BLOB") in zip(rows.whole.columns, map(str, rows.whole.types), strict=True):
        columns += " replace (to_base64(payload) as payload)"  # as in the gateway's CSV export
    remaining = rows.span
    part_rows = 10_000  # sniffing needs only the first rows
    while remaining:
        part = rows._replace(span=remaining[:part_rows]).table()
        part.project(columns).write_csv(str(rows.folder / "part.csv"), header=False)
        with open(rows.folder / "part.csv", "rb") as file:
            yield remaining.start + 1, file
        remaining = remaining[part_rows:]
        part_rows = min(3 * part_rows, PARQUET_ROWS)


def _indexed_rows(document: dict[str, Any]) -> list[dict[str, Any]]:
    """The rows of pandas' `to_json()`: `{column: {index: cell}}`, or `{index: {column: cell}}`."""
    if not document or not all(isinstance(value, dict) and value for value in document.values()):
        return []
    rows: dict[str, dict[str, Any]] = {}
    if all(map(_INDEX.fullmatch, document)):
        rows = document
    elif all(_INDEX.fullmatch(index) for column in document.values() for index in column):
        for name, column in document.items():
            for index, cell in column.items():
                rows.setdefault(index, {})[name] = cell
    table = []
    for index, row in rows.items():
        if len(index) >= _TIME_INDEX_LENGTH_MIN:
            row = {"time": index} | row
        table.append(row)
    return table


def _sheet_cell(cell: Any) -> Any:
    if isinstance(cell, float) and cell.is_integer():
        return int(cell)  # workbooks have no integers, and device 7 must not become "7.0"
    return cell


@contextmanager
def _workbook(path: Path, packing: str) -> Iterator[Any]:
    from python_calamine import CalamineError, CalamineWorkbook

    try:
        with unpacked(path, packing) as file:
            yield CalamineWorkbook.from_filelike(BytesIO(file.read()))
    except CalamineError as error:
        raise InputError(f"is not a readable workbook: {error}", file=path) from error


@contextmanager
def parquet_errors(path: Path) -> Iterator[None]:
    """Translate DuckDB's errors: InputError if the file is at fault, otherwise MemoryError or RunFailed."""
    import duckdb

    try:
        yield
    except duckdb.Error as error:
        _database.cache_clear()  # some errors make it unusable
        reason = str(error).splitlines()[0]
        if isinstance(error, duckdb.OutOfMemoryException) or "MemoryError" in reason:
            raise MemoryError(reason) from error
        failed_request = re.search(rf"InputError: {re.escape(str(path))}: (.*)", str(error))
        if failed_request:
            raise InputError(failed_request[1], file=path) from None  # DuckDB quotes the errors of S3Path
        # The decoders raise the base class.
        about_data = (duckdb.InvalidInputException, duckdb.DataError, duckdb.NotSupportedError)
        is_damaged = type(error) is duckdb.Error or isinstance(error, about_data)
        if is_damaged:
            raise InputError(f"is not readable Parquet: {reason}", file=path) from error
        raise RunFailed(f"DuckDB failed while it read {path}: {reason}") from error


@cache
def _database() -> Any:
    """The shared DuckDB connection.

    It stays open, because starting takes longer than reading a small file.

    Like those of `gateway.tables.database`, it has no threads.
    """
    import duckdb

    unwanted = dict.fromkeys(("autoinstall_known_extensions", "enable_external_file_cache"), False)
    return duckdb.connect(config={"threads": 1, "async_threads": 0, **unwanted})


before_fork(_database.cache_clear)  # a child that closed its parent's database would hang


@contextmanager
def _parquet(path: Path, packing: str, connection: Any) -> Iterator[tuple[Any, Any, Path]]:
    with tempfile.TemporaryDirectory(prefix="birdhouse-table-") as folder:
        plain = Path(folder, _UNPACKED) if packing else path
        if packing:
            with unpacked(path, packing) as file, open(plain, "wb") as copy:
                shutil.copyfileobj(file, copy)
        with (
            parquet_errors(path),
            nullcontext(connection) if connection else _database().cursor() as database,
        ):
            pattern = duckdb_name(database, plain)
            table = _numbered_rows(database, pattern)
            number = table.columns[-1]
            added = _partition_columns(path, table.columns)
            if added:  # as SQL, because DuckDB imports pandas to convert a Python value
                table = table.project(f"* exclude ({number}), {', '.join(added)}, {number}")
            yield database, table, Path(folder)


def _numbered_rows(database: Any, name: str) -> Any:
    """The rows of a Parquet file, with their numbers from 0 as a further column."""
    import duckdb

    # DuckDB's own numbers let it skip row groups, but it refuses a file that has a column of their name.
    with suppress(duckdb.BinderException):
        return database.read_parquet(name, file_row_number=True, hive_partitioning=False)
    table = database.read_parquet(name, hive_partitioning=False)
    longest = max(map(len, table.columns))
    return table.project(f"*, row_number() over () - 1 as {'file_row_number'.ljust(longest + 1, '_')}")


def _partition_columns(path: Path, columns: list[str]) -> list[str]:
    """SQL for a constant column for each partition that is not among the file's `columns`."""
    existing_names = {name.lower() for name in columns}
    expressions = []
    for name, cell in partitions_of(path).items():
        if name.lower() not in existing_names:
            literal = cell.replace("'", "''")
            identifier = name.replace('"', '""')
            expressions.append(f"'{literal}' as \"{identifier}\"")
    return expressions
