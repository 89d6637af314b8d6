"""The view `source` over the store: the rows of imported tables, and a row for each other record.

Imported rows are rebuilt as text, and get their types from the code that reads files.

The DuckDB table `exported` has the stored records (`readings`). To bound the memory, `rebuilt` gets the rows
of one span of time after another, and passes them on to a table of cells for each imported table.

A *remainder* is a record with the cells of an imported row that its readings do not hold
(`gateway.storage.import_records.tables`). A row is *uncertain* if the store cannot tell which readings belong
to it (`model.imported_rows`).
"""

from __future__ import annotations

import glob
from collections.abc import Iterator, Sequence
from itertools import groupby, pairwise
from math import ceil, inf
from operator import attrgetter
from pathlib import Path
from typing import Any

import msgspec

from gateway.mapreduce.inputs.stored.imported_rows import VALUE_FIELDS, Exported, RowBuilder, TableRow
from gateway.mapreduce.output.parquet import literal
from gateway.mapreduce.output.results import Result
from gateway.mapreduce.sql.export import write_export
from gateway.sql.cell_table import CellTable
from gateway.sql.column_types import typed_columns
from gateway.sql.database import distinct_names, load_on_disk
from gateway.sql.plain_rows import create_templates, rebuild_plain
from gateway.sql.readings import field_columns, readings_of_export
from gateway.sql.table_choice import LIVE, about_union, create_source, related
from gateway.sql.usage import QueryUsage
from gateway.storage.import_records.tables import REMAINDER_KIND, ImportedTable
from gateway.tables.layout import Layout
from gateway.tables.options import TableOptions
from underlay.diagnostics import Diagnostic
from underlay.errors import InputError
from underlay.wording import abridged_list

IN_MEMORY_RECORDS_MAX = 2_000_000
"""More records are kept on disk, where compressing them takes time."""
SPAN_RECORDS = 300_000
"""About how many records are joined and sorted at once."""

_ADDED = {"device": "device", "kind": "kind", "t_event": "to_timestamp(t_event)"}
_REBUILT = {
    "device": "VARCHAR", "kind": "VARCHAR", "t_event": "DOUBLE", "value": "DOUBLE", "fields": "JSON",
    "iso_times": "JSON", "imported": "INTEGER", "cells": "VARCHAR[]", "later": "BOOLEAN",
    "sequence": "BIGINT",
}  # fmt: skip
"""`imported` is the number of a row's table, and NULL for any other record."""
_TIMES = {"instant": "to_timestamp(c{}::DOUBLE)", "date": "c{}::DATE"}
_FETCHED_ROWS = 10_000


def views_of_store(
    database: Any,
    folder: Path,
    exported: Result,
    tables: Sequence[ImportedTable],
    usage: QueryUsage,
    timezone: str,
) -> tuple[list[str], list[Diagnostic]]:
    """Create `readings` and `source`. Return descriptions of the tables in `source`, and warnings."""

    def load() -> tuple[list[str], list[Diagnostic]]:
        readings_of_export(database, folder, exported)
        return source_of_store(database, folder, exported, tables, usage, timezone)

    if exported.records > IN_MEMORY_RECORDS_MAX:
        return load_on_disk(database, folder, load)
    return load()


def source_of_store(
    database: Any,
    folder: Path,
    exported: Result,
    tables: Sequence[ImportedTable],
    usage: QueryUsage,
    timezone: str,
) -> tuple[list[str], list[Diagnostic]]:
    """Create `source` after `readings`. Return descriptions of its tables, and warnings."""
    database.execute(f"DELETE FROM exported WHERE kind = '{REMAINDER_KIND}'")
    groups = related(tables)
    # Try the stored records first. Rows are rebuilt only if the query has a name that those lack.
    may_mean_records = not tables or any(_asks_for_records(usage, table) for table in tables)
    if may_mean_records and not any(usage.source_tables()):
        database.execute(f"CREATE VIEW source AS {_records(database, 'exported', timezone)}")
        if not tables or not usage.fails_to_bind(database):
            return [], about_union(list(groups))
    uncertain_rows = _rebuild(database, folder, exported, tables, usage)
    selects = {
        name: [_rows(database, number, tables[number], usage) for number in numbers]
        for name, numbers in groups.items()
    }
    if len(database.table("other_records")) or not tables:
        selects[LIVE] = [_records(database, "other_records", timezone)]
    used, warnings = create_source(database, selects, usage, tables)
    chosen = sorted({table.name for table in used})
    for number, row in uncertain_rows.items():
        is_chosen = any(number in groups.get(name, ()) for name in chosen)
        if is_chosen and _reads_several_values(usage, tables[number]):
            raise InputError(row.uncertainty())
    described = [_described(name, [tables[number] for number in groups.get(name, ())]) for name in chosen]
    return described, warnings


def _described(name: str, tables: list[ImportedTable]) -> str:
    """A table is named after one device, so list its devices if it has more."""
    devices = list(dict.fromkeys(device for table in tables for device in table.devices))
    if len(devices) < 2:
        return f"source.{name}"
    return f"source.{name} ({len(devices)} devices: {abridged_list(devices, 8)})"


def _asks_for_records(usage: QueryUsage, table: ImportedTable) -> bool:
    """Whether a query uses the names of stored records instead of the file's."""
    columns = {f"{name}_1" for name in _ADDED}
    if table.layout.shape == "readings":
        columns |= {"kind", *VALUE_FIELDS}
    headings = {name.lower() for name in table.layout.names}
    if any(map(usage.refers_to, sorted(columns - headings))):
        return True
    for column, spellings in (("device", table.devices), ("kind", table.kinds)):
        renamed = {stored for stored, spelling in spellings.items() if stored != spelling.name}
        if column in headings and renamed & usage.strings:
            return True
    return False


def _records(database: Any, records: str, timezone: str) -> str:
    """Select a row for each record of a table. A field keeps its name, even if that is `device`."""
    # ISO dates replace an event's dates as written. A record without fields gets the field `value`.
    fields_sql = "coalesce(json_merge_patch(fields, iso_times), fields, json_object('value', value))"
    rows = f"(SELECT * REPLACE ({fields_sql} AS fields) FROM {records})"
    fields = field_columns(database, rows)
    names = distinct_names([*fields, *_ADDED])
    numbered = ", ".join(
        f"{expression} AS c{at}" for at, expression in enumerate([*fields.values(), *_ADDED.values()])
    )
    database.execute(f"CREATE TABLE {records}_cells AS SELECT {numbered}, false AS later FROM {rows}")
    cells = CellTable(database, f"{records}_cells")
    layout = Layout(container="parquet", names=tuple(names), timezone=timezone)  # the cells have types
    columns, _ = typed_columns(cells, layout, TableOptions())
    return cells.select(columns)


def _rows(database: Any, number: int, table: ImportedTable, usage: QueryUsage) -> str:
    """Select the rows of an imported table."""
    cells = CellTable(database, f"source_cells{number}")
    columns, _ = typed_columns(cells, table.layout, table.options, _time_column(table), [table.layout])
    return cells.select([*columns, *_added_columns(table, usage)])


def _time_column(table: ImportedTable) -> dict[int, str]:
    """The position and the SQL of the column that follows from `t_event`, if there is one."""
    if table.time_type not in _TIMES:
        return {}
    at = table.layout.time[0]
    return {at: _TIMES[table.time_type].format(at)}


def _added_columns(table: ImportedTable, usage: QueryUsage) -> list[str]:
    """The columns of `_ADDED` that the query names and the table lacks."""
    headings = {name.lower() for name in table.layout.names}
    return [name for name in _ADDED if usage.refers_to(name) and name not in headings]


def _cells(database: Any, number: int, table: ImportedTable, usage: QueryUsage) -> str:
    """Select an imported table's rows from `rebuilt`, with the columns of a `CellTable`."""
    layout = table.layout
    values = [f"nullif(cells[{at + 1}], '')" for at in range(len(layout.names))]
    for at, type_ in enumerate(table.parquet_types):
        if type_ and at not in _time_column(table):
            values[at] = f"try_cast({values[at]} AS {database.sqltype(type_)})"
    if table.time_type == "instant":  # much smaller than its text
        values[layout.time[0]] = "t_event"
    if layout.wide and len(layout.fields) > 1:
        kind = "NULL::VARCHAR"
    else:
        kind = f"nullif(kind, '{REMAINDER_KIND}')"
    added = _ADDED | {"kind": kind}
    columns = [f"{value} AS c{at}" for at, value in enumerate(values)]
    columns += [f"{added[name]} AS {name}" for name in _added_columns(table, usage)]
    return f"SELECT {', '.join(columns)}, later FROM rebuilt WHERE imported = {number}"


def _rebuild(
    database: Any, folder: Path, exported: Result, tables: Sequence[ImportedTable], usage: QueryUsage
) -> dict[int, TableRow]:
    """Create the tables of cells and `other_records`, and return each table's first uncertain row."""
    definitions = ", ".join(f"{name} {sql_type}" for name, sql_type in _REBUILT.items())
    clear_rebuilt = f"CREATE OR REPLACE TEMP TABLE rebuilt ({definitions})"
    database.execute(clear_rebuilt)
    selects = {f"source_cells{n}": _cells(database, n, table, usage) for n, table in enumerate(tables)}
    selects["other_records"] = "FROM rebuilt WHERE imported IS NULL"
    for name, select in selects.items():
        database.execute(f"CREATE TABLE {name} AS {select}")
    _load_lines(database, folder, exported)
    database.execute("SET enable_external_file_cache = false")  # each span rewrites one file
    has_plain = len(database.table("plain_series")) > 0
    order = ""
    if has_plain:
        create_templates(database, tables)
        # The types of columns are detected from the first rows.
        order = "ORDER BY rebuilt.t_event, rebuilt.device, sequence, rebuilt.kind, rowid"
    builder = RowBuilder(tables)
    uncertain_rows: dict[int, TableRow] = {}
    for in_span in _spans(database, exported.records):
        if has_plain:
            rebuild_plain(database, tables, in_span)
        for number, row in _rebuild_lines(database, folder, builder, in_span).items():
            uncertain_rows.setdefault(number, row)
        for name, select in selects.items():
            database.execute(f"INSERT INTO {name} {select} {order}")
        database.execute(clear_rebuilt)
    return uncertain_rows


def _spans(database: Any, records: int) -> list[str]:
    """Conditions on `t_event` that divide the records about evenly, in time order."""
    count = ceil(records / SPAN_RECORDS)
    if count <= 1:
        return ["true"]
    shares = [n / count for n in range(1, count)]
    (bounds_s,) = database.execute(
        f"SELECT approx_quantile(t_event, {shares}::FLOAT[]) FROM exported"
    ).fetchone()
    spans_s = pairwise([-inf, *sorted(bounds_s or ()), inf])
    return [f"t_event >= '{since_s}' AND t_event < '{until_s}'" for since_s, until_s in spans_s]


def _rebuild_lines(database: Any, folder: Path, builder: RowBuilder, in_span: str) -> dict[int, TableRow]:
    """Add the rows of `exported_lines` to `rebuilt`, and return each table's first uncertain row."""
    uncertain_rows: dict[int, TableRow] = {}
    lines = folder / "rebuilt.jsonl"
    instants = groupby(_in_time_order(database, in_span), attrgetter("t_event", "device", "sequence"))
    with lines.open("wb") as file:
        for _, records in instants:
            for row in builder.rows(list(records)):
                file.write(_json_line(row))
                if isinstance(row, TableRow) and row.is_uncertain:
                    uncertain_rows.setdefault(row.table, row)
    if lines.stat().st_size:
        rows = database.read_json(glob.escape(str(lines)), format="newline_delimited", columns=_REBUILT)
        rows.insert_into("rebuilt")
    return uncertain_rows


def _reads_several_values(usage: QueryUsage, table: ImportedTable) -> bool:
    headings = [table.headings()[column.at].lower() for column in table.value_columns().values()]
    named_headings = [heading for heading in headings if heading in usage.names]
    return usage.may_select_all() or len(named_headings) > 1


def _load_lines(database: Any, folder: Path, exported: Result) -> None:
    database.execute(
        "CREATE TABLE exported_lines (device VARCHAR, t_event DOUBLE, sequence BIGINT, json JSON)"
    )
    lines = folder / "records.jsonl.gz"
    with lines.open("wb") as file:
        write_export(exported, file)
    if lines.stat().st_size:
        database.execute(f"""
            INSERT INTO exported_lines SELECT json ->> 'device', json ->> 't_event', json ->> 'sequence', json
            FROM read_ndjson_objects({literal(glob.escape(str(lines)))})
        """)


def _in_time_order(database: Any, in_span: str) -> Iterator[Exported]:
    decode = msgspec.json.Decoder(Exported).decode
    database.execute(
        f"SELECT json FROM exported_lines WHERE {in_span} ORDER BY t_event, device, sequence, json"
    )
    while rows := database.fetchmany(_FETCHED_ROWS):
        yield from (decode(line) for (line,) in rows)


def _json_line(row: TableRow | Exported) -> bytes:
    if isinstance(row, Exported):
        return msgspec.json.encode(row) + b"\n"
    line = {name: getattr(row.first, name) for name in (*_ADDED, "sequence")}
    return msgspec.json.encode(line | {"imported": row.table, "cells": row.cells, "later": row.later}) + b"\n"
