"""Recognises the exports of well-known loggers and services. Each is a partial schema in `known/`."""

from __future__ import annotations

from collections.abc import Sequence
from functools import cache
from pathlib import Path

from msgspec.structs import replace

from gateway.tables.columns.headings import by_spelling
from gateway.tables.detecting.partial_schemas import fits, matched
from gateway.tables.options import TableOptions
from gateway.tables.parsing.recording_times import FROM_NAME, start_in
from gateway.tables.schema import Schema, read_schema


@cache
def known_formats() -> tuple[Schema, ...]:
    """The shipped schemas. One that requires more columns is more specific, and comes first."""
    paths = sorted(Path(__file__).with_name("known").glob("*.toml"))
    schemas = [read_schema(path.read_text(encoding="utf-8")) for path in paths]
    return tuple(sorted(schemas, key=_required_column_count, reverse=True))


def recognised(path: Path, names: Sequence[str], rows: Sequence[list[str]]) -> Schema | None:
    """The format of a table with these headings and first rows, if it is known."""
    for schema in known_formats():
        if not fits(schema, names, rows):
            continue
        if schema.time_format != FROM_NAME or _is_timed_by_name(schema, path, names, rows):
            return schema
    return None


def with_error_codes(options: TableOptions, format_name: str) -> TableOptions:
    """Add a format's error codes to the values that the user has declared missing."""
    codes = [str(code) for schema in known_formats() if schema.name == format_name for code in schema.missing]
    return replace(options, missing=tuple(dict.fromkeys((*options.missing, *codes))))


def _required_column_count(schema: Schema) -> int:
    return len([column for column in schema.columns if not column.optional])


def _is_timed_by_name(schema: Schema, path: Path, names: Sequence[str], rows: Sequence[list[str]]) -> bool:
    """Whether the recordings' names have times, and nobody has added a column of times to the export."""
    if by_spelling("t_event", names, range(len(names))) >= 0:
        return False
    time_columns = [at for at, column in matched(schema, names).items() if column.role == "t_event"]
    # A single time column has only offsets, so the start must be in the table's own name.
    if len(time_columns) == 1:
        return bool(start_in(path.name))
    return not rows or any(start_in(row[time_columns[0]]) for row in rows)
