"""Recognises the files that a program saves for a period without rows, so that readers can leave them out.

Only detection can tell a header without rows from a row. So `series` skips such text files and sheets.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from contextlib import suppress
from itertools import compress
from pathlib import Path
from typing import Any

import msgspec

from gateway.tables.opening import containers
from gateway.tables.opening.per_file import each_file
from underlay.errors import InputError

_TEXT_BYTES_MAX = 1024
_STRUCTURED_BYTES_MAX = 32 << 10
"""Without any row, these formats still hold styles or a schema."""
_STRUCTURED = re.compile(r"\.(json|parquet|xls[xmb]?|ods)\b", re.IGNORECASE)
_BYTE_ORDER_MARKS = b"\xef\xbb\xbf\xff\xfe"
_NO_CELLS = re.compile(rb'[\s",;|]*|\s*[,;\t]0\s*')
"""pandas saves an empty DataFrame as `""` and an empty Series as `,0`. A spreadsheet leaves separators."""
_NO_PARQUET_COLUMNS = "at least one non-root column"
"""DuckDB's error for a Parquet file without columns."""


def without_empty(paths: Sequence[Path], is_table: Callable[[Path], bool] = lambda _: True) -> list[Path]:
    """Leave out the tables without rows. If all are empty, keep one. Raises InputError."""
    small = [path for path in paths if is_table(path) and path.stat().st_size <= _bytes_max(path)]
    empty = set(compress(small, each_file(_is_empty, small))) if len(paths) > 1 and small else set()
    with_rows = [path for path in paths if path not in empty]
    if with_rows or not paths:
        return with_rows
    # Parquet without rows still has columns, which give a result its headings.
    return [next((path for path in paths if path.suffix == ".parquet"), paths[0])]


def _bytes_max(path: Path) -> int:
    """A larger file has rows, and need not be opened."""
    return _STRUCTURED_BYTES_MAX if _STRUCTURED.search(path.name) else _TEXT_BYTES_MAX


def _is_empty(path: Path) -> bool:
    packing = containers.packing_of(path)
    with containers.unpacked(path, packing) as file:
        data = file.read(_STRUCTURED_BYTES_MAX + 1)
    if len(data) > _STRUCTURED_BYTES_MAX:
        return False
    if data.startswith(containers.PARQUET_START):
        return _is_empty_parquet(path, packing)
    if data.startswith(containers.WORKBOOK_STARTS):
        sheets = containers.sheet_names(path, packing)
        rows = (row for sheet in sheets for row in containers.sheet_rows(path, packing, sheet))
        return all(cell == "" for row in rows for cell in row)
    # Without its zero bytes, ASCII in UTF-16 is plain ASCII.
    text = data.replace(b"\0", b"").lstrip(_BYTE_ORDER_MARKS)
    if _NO_CELLS.fullmatch(text):
        return True
    with suppress(msgspec.DecodeError, ValueError, RecursionError):
        return _is_empty_json(msgspec.json.decode(text))
    return False


def _is_empty_parquet(path: Path, packing: str) -> bool:
    try:
        with containers.parquet_rows(path, packing) as rows:
            return not rows.span
    except InputError as error:
        if _NO_PARQUET_COLUMNS in error.problem:
            return True
        raise


def _is_empty_json(document: Any) -> bool:
    """Whether a document has no values, apart from the description of its columns that pandas adds."""
    if isinstance(document, dict) and document.keys() in ({"schema", "data"}, {"columns", "index", "data"}):
        document = document["data"]
    if isinstance(document, dict):
        document = list(document.values())
    if isinstance(document, list):
        return all(map(_is_empty_json, document))
    return document is None
