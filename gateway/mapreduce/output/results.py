"""A job's result and its conversion to rows, a table, CSV and JSON Lines."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from datetime import UTC, datetime
from functools import cached_property, lru_cache
from hashlib import sha256
from itertools import chain, islice, repeat
from operator import attrgetter, itemgetter
from types import NoneType
from typing import Any, NamedTuple

import msgspec

from gateway.mapreduce.compute.findings import Findings
from gateway.mapreduce.compute.requests import BadRecord, Mapped, Reduced
from gateway.mapreduce.data import keys
from gateway.mapreduce.data.counters import sum_counters
from gateway.mapreduce.data.sorted_runs import Pair
from gateway.mapreduce.facts import Facts
from gateway.mapreduce.inputs.units import UnitReport
from gateway.mapreduce.model.job import Job
from gateway.mapreduce.model.operators import unpack_value
from gateway.mapreduce.output.parts import Part, in_key_order, pairs_in, pieces_in
from gateway.times import zone_of
from underlay.support.formulas import escape_formula

BATCH_ROWS = 4096
BATCH_BYTES = 4 << 20
"""A batch of wide rows ends early, at about this packed size."""
_CACHED_WINDOWS_MAX = 1 << 17
_PLAIN: Any = bool | int | float | str | list[Any] | None
_NEEDS_QUOTES = re.compile(r'[",\r\n]')
_SPECIAL = re.compile(r'^\W|[",\r\n]')
"""Matches text that may need quoting or escaping. Other text is written unchanged."""


class Result(msgspec.Struct, frozen=True, dict=True):
    """One sorted run of packed keys and rows per partition. Executors and retries do not change them."""

    key_names: tuple[str, ...]
    window_s: float
    """If not 0, the key's last component is a window start in Unix seconds."""
    parts: tuple[Part, ...]
    records: int = 0
    bad_records: int = 0
    bad: tuple[BadRecord, ...] = ()
    counters: dict[str, int] = {}
    timezone: str = ""
    """The zone in which times are shown. Empty for UTC."""
    column_types: dict[str, str] = {}
    """The SQL types that the job declares for its columns."""
    findings: Findings | None = None
    """What the executor saw in the input files, if it has looked."""
    facts: Facts = Facts()
    decimals: tuple[str, ...] = ()
    """The columns that SQL has computed as DECIMAL. Their digits are exact, so a preview shows them all."""

    @classmethod
    def of(
        cls, job: Job, parts: Sequence[Part], maps: Sequence[Mapped], reduces: Sequence[Reduced]
    ) -> Result:
        """Assemble the result from completed tasks."""
        facts = Facts.merged([*(mapped.facts for mapped in maps), *(reduced.facts for reduced in reduces)])
        return cls(
            job.key_names,
            job.window_s,
            tuple(parts),
            records=sum(mapped.records for mapped in maps),
            bad_records=sum(mapped.bad_count for mapped in maps) + facts.rows_without_time,
            bad=tuple(bad for mapped in maps for bad in mapped.bad),
            counters=sum_counters(
                *(mapped.counters for mapped in maps), *(reduced.counters for reduced in reduces)
            ),
            timezone=job.timezone,
            column_types=dict(job.column_types),
            facts=facts,
        )

    @property
    def units(self) -> dict[str, str]:
        """The unit of each column that is known to have one unit in all rows."""
        report = self.facts.units or UnitReport()
        return {column: unit for column, unit in report.columns.items() if unit}

    @property
    def kind_units(self) -> dict[str, str]:
        """The unit in which the job was given each kind, if all its readings state one."""
        report = self.facts.units or UnitReport()
        by_kind: dict[str, str] = {}
        for kind in report.kinds:
            units = report.units_of(kind)
            if len(units) == 1 and units[0]:
                by_kind[kind] = units[0]
        return by_kind

    @property
    def data(self) -> bytes:
        """The concatenated partitions."""
        return b"".join(map(bytes, self.parts))

    @cached_property
    def digest(self) -> str:
        """SHA-256 of `data`, in hex."""
        digest = sha256()
        for part in self.parts:
            for piece in pieces_in(part):
                digest.update(piece)
        return digest.hexdigest()

    @property
    def is_packed(self) -> bool:
        """Whether the rows are in `parts`. Otherwise `data` and `digest` must first convert every row."""
        return True

    @property
    def row_count(self) -> int:
        """The number of rows in all partitions."""
        return self._shape.row_count

    def rows(self) -> Iterator[tuple[Any, Any]]:
        """Yield (key, row) from all partitions in key order."""
        for key, value in in_key_order(self.parts):
            yield keys.unpack(key), unpack_value(value)

    def table(self) -> Table:
        """Convert all rows to named columns, in memory."""
        return self.head(self.row_count)

    def batches(self) -> Iterator[Table]:
        """Yield the rows in key order as one or more tables, which have the same columns."""
        width = len(self.key_names)
        if not any(self.parts):
            # A column without a type may be a structure, and only its values tell which columns that gives.
            typed = [name for name, kind in self.column_types.items() if kind]
            header = dict.fromkeys([*self.key_names, *typed]) or self.column_types
            yield Table(tuple(header), rows=(), keys=width)
            return
        names = (*self.key_names, *self._shape.value_names)
        for columns in self._column_batches():
            yield Table(names, tuple(zip(*columns, strict=True)), width)

    def texts(self, form: str) -> Iterator[str]:
        """Format the rows as "csv" or "jsonl", in one or more pieces."""
        if not any(self.parts):
            yield self.table().csv() if form == "csv" else ""
            return
        names = (*self.key_names, *self._shape.value_names)
        if form == "csv":
            yield _csv([[name] for name in names])
        for columns in self._column_batches():
            yield _csv(columns) if form == "csv" else _json_lines(names, zip(*columns, strict=True))

    def head(self, count: int) -> Table:
        """The first rows of `table`."""
        batches = self.batches()
        first = next(batches)
        rows = chain.from_iterable(table.rows for table in chain([first], batches))
        return Table(first.columns, tuple(islice(rows, min(count, self.row_count))), first.keys)

    def preview(self, count: int) -> Table:
        """Like `head`, with the numbers that must not be rounded as text."""
        table = self.head(count)
        are_exact = [name in self.decimals for name in table.columns]
        rows = tuple(tuple(map(_exact_text, row, are_exact)) for row in table.rows)
        return Table(table.columns, rows, table.keys)

    @cached_property
    def _shape(self) -> _Shape:
        return _uniform_shape(self.parts) or _mixed_shape(self.parts)

    def _column_batches(self) -> Iterator[list[list[Any]]]:
        """Yield each batch as columns. Converting those is several times faster than cell by cell."""
        unpack_key = keys.caching_unpack()
        format_start = _start_formatter(self.timezone) if self.window_s else None
        for packed_keys, packed_rows in _batched(in_key_order(self.parts)):
            key_columns = _key_columns(list(map(unpack_key, packed_keys)), len(self.key_names), format_start)
            yield key_columns + self._shape.value_columns(packed_rows)


class Table(msgspec.Struct, frozen=True):
    """Named columns and rows of plain values."""

    columns: tuple[str, ...]
    rows: tuple[tuple[Any, ...], ...]
    keys: int
    """The number of leading columns that form the key."""

    def csv(self) -> str:
        """Format as RFC 4180, with nested values as JSON. An apostrophe escapes spreadsheet formulas."""
        text = _csv([[name] for name in self.columns])
        if self.rows and self.columns:
            text += _csv([_column_at(self.rows, at) for at in range(len(self.columns))])
        return text

    def json_lines(self) -> str:
        """Format as one JSON object per line."""
        return _json_lines(self.columns, self.rows)


class _Shape(NamedTuple):
    """What must be known before the first batch. That takes a pass, because any row can add a column."""

    row_count: int
    value_names: tuple[str, ...]
    """The columns after the key, in the order in which the rows first have them."""
    row_type: type[msgspec.Struct] | None = None
    """A type that fits every row. It is much faster to decode than a dict."""

    def value_columns(self, packed_rows: list[bytes]) -> list[list[Any]]:
        if self.row_type:
            rows = list(map(msgspec.msgpack.Decoder(self.row_type).decode, packed_rows))
            return [list(map(attrgetter(field), rows)) for field in self.row_type.__struct_fields__]
        columns, _ = _value_columns(packed_rows)
        return [columns.get(name) or [None] * len(packed_rows) for name in self.value_names]


def _uniform_shape(parts: Sequence[Part]) -> _Shape | None:
    """The usual shape: all rows are plain values, or dicts of such values with the same names."""
    if not any(parts):
        return _Shape(row_count=0, value_names=())
    _, packed_row = next(in_key_order(parts))
    first_row = unpack_value(packed_row)
    try:
        row_type = _row_type(first_row) if _is_record(first_row) else None
        decode = msgspec.msgpack.Decoder(row_type or _PLAIN).decode
        packed_rows = map(itemgetter(1), chain.from_iterable(map(pairs_in, parts)))
        row_count = sum(1 for _ in map(decode, packed_rows))
    except (msgspec.ValidationError, ValueError):
        return None
    return _Shape(row_count, tuple(_flat(first_row, set())), row_type)


def _row_type(names: Iterable[str]) -> type[msgspec.Struct]:
    """Raises ValueError for a name that msgspec does not support, such as one with a quote."""
    renamed = {f"c{at}": name for at, name in enumerate(names)}
    fields = [(field, _PLAIN) for field in renamed]
    return msgspec.defstruct("Row", fields, rename=renamed, forbid_unknown_fields=True, gc=False)


def _mixed_shape(parts: Sequence[Part]) -> _Shape:
    row_count = 0
    has_values: dict[str, bool] = {}
    expanded: set[str] = set()
    for _, packed_rows in _batched(in_key_order(parts)):
        row_count += len(packed_rows)
        columns, expanded_here = _value_columns(packed_rows)
        expanded |= expanded_here
        for name, column in columns.items():
            has_values[name] = has_values.get(name) or _types(column) != {NoneType}
    # None in place of a dict only leaves the dict's columns empty.
    return _Shape(row_count, tuple(name for name in has_values if has_values[name] or name not in expanded))


def _batched(pairs: Iterator[Pair]) -> Iterator[tuple[list[bytes], list[bytes]]]:
    """Yield the keys and the rows of each batch."""
    while True:
        packed_keys: list[bytes] = []
        packed_rows: list[bytes] = []
        size_bytes = 0
        for key, row in islice(pairs, BATCH_ROWS):
            packed_keys.append(key)
            packed_rows.append(row)
            size_bytes += len(row)
            if size_bytes >= BATCH_BYTES:
                break
        if not packed_rows:
            return
        yield packed_keys, packed_rows


def _start_formatter(timezone: str) -> Callable[[float], str]:
    """Make a function that formats a window's start. It has a cache, because series share their windows."""

    @lru_cache(_CACHED_WINDOWS_MAX)
    def format_start(time_s: float) -> str:
        return iso_time(datetime.fromtimestamp(time_s, UTC), timezone)

    return format_start


def _key_columns(
    row_keys: list[Any], width: int, format_start: Callable[[float], str] | None
) -> list[list[Any]]:
    """One column for each part of the keys. With `format_start`, the last part is a window's start."""
    padding = [None] * (width - 1)
    # A key that does not have one part for each column goes whole into the first column.
    padded = [key if isinstance(key, tuple) and len(key) == width else (key, *padding) for key in row_keys]
    columns = [_column_at(padded, at) for at in range(len(padded[0]))]
    if format_start and columns:
        columns[-1] = list(map(format_start, columns[-1]))
    for at, column in enumerate(columns):
        if _types(column) & {bytes, tuple}:
            columns[at] = list(map(_plain, column))
    return columns


def _value_columns(packed_rows: list[bytes]) -> tuple[dict[str, list[Any]], set[str]]:
    """Turn dicts with string keys into columns, two levels deep (`numbers.missing`).

    Also returns the names that were expanded in some row (`numbers`).
    """
    rows = list(map(msgspec.msgpack.Decoder().decode, packed_rows))
    if dict not in _types(rows):
        return {"value": rows}, set()
    if _types(rows) == {dict} and all(rows):
        columns = _columns(rows)
        if _types(columns) == {str} and not any(dict in _types(column) for column in columns.values()):
            return columns, set()  # the rows are flat already
    expanded: set[str] = set()
    return _columns([_flat(row, expanded) for row in rows]), expanded


def _columns(rows: list[dict[str, Any]]) -> dict[str, list[Any]]:
    names = dict.fromkeys(chain.from_iterable(rows))
    return {name: [row.get(name) for row in rows] for name in names}


def _column_at(rows: Iterable[Sequence[Any]], at: int) -> list[Any]:
    return list(map(itemgetter(at), rows))


def _types(cells: Iterable[Any]) -> set[type]:
    return set(map(type, cells))


def _csv(columns: Sequence[Sequence[Any]]) -> str:
    lines = map(",".join, zip(*map(_csv_cells, columns), strict=True))
    if len(columns) == 1:  # readers skip an empty line
        return "".join((line or '""') + "\r\n" for line in lines)
    return "\r\n".join(lines) + "\r\n"


def _json_lines(names: Sequence[str], rows: Iterable[Sequence[Any]]) -> str:
    objects = map(dict, map(zip, repeat(names), rows))
    return msgspec.json.Encoder().encode_lines(objects).decode()


def _csv_cells(column: Sequence[Any]) -> Iterable[str]:
    types = _types(column)
    if types == {str, NoneType}:
        return _csv_cells([text or "" for text in column])
    if types == {str}:
        special_texts = filter(_SPECIAL.search, dict.fromkeys(column))
        escaped = {text: _quoted(csv_cell(text)) for text in special_texts}
        if not escaped:
            return column
        return map(escaped.get, column, column)  # `escaped.get(text, text)` for each cell, but faster
    if types and types <= {int, float, NoneType}:
        # Several times faster than `repr`, and the same except for exponents, infinities and NaN.
        text = msgspec.json.encode(column).decode()
        may_need_exponent = "e" in text or "0.0000" in text
        if not may_need_exponent and text.count("null") == column.count(None):
            return text.strip("[]").replace("null", "").split(",")
        return ("" if number is None else repr(number) for number in column)
    return (_quoted(str(csv_cell(value))) for value in column)


def _quoted(text: str) -> str:
    if not _NEEDS_QUOTES.search(text):
        return text
    return '"' + text.replace('"', '""') + '"'


def iso_time(time: datetime, timezone: str = "") -> str:
    """Format as ISO 8601 with the zone's offset, which distinguishes the two passes of a repeated hour."""
    return time.astimezone(zone_of(timezone)).isoformat().replace("+00:00", "Z")


def _is_record(row: Any) -> bool:
    return isinstance(row, dict) and set(map(type, row)) == {str}


def _flat(row: Any, expanded: set[str]) -> dict[str, Any]:
    """The cells of a row. Adds the names of the dicts in it to `expanded`."""
    if not _is_record(row):
        return {"value": row}
    flat: dict[str, Any] = {}
    for name, value in row.items():
        if _is_record(value):
            expanded.add(name)
            flat.update({f"{name}.{inner}": inner_value for inner, inner_value in value.items()})
        else:
            flat[name] = value
    return flat


def _exact_text(cell: Any, is_exact: bool) -> Any:
    return repr(cell).removesuffix(".0") if is_exact and isinstance(cell, float) else cell


def _plain(cell: Any) -> Any:
    if isinstance(cell, bytes):
        return cell.hex()
    return list(cell) if isinstance(cell, tuple) else cell


def csv_cell(value: Any) -> Any:
    """A value as a cell of CSV, before quoting."""
    if value is None:
        return ""
    if isinstance(value, datetime):
        return iso_time(value)
    if isinstance(value, str):
        return escape_formula(value)
    if isinstance(value, list | dict | bool):
        return msgspec.json.encode(value).decode()
    return value.hex() if isinstance(value, bytes) else value
