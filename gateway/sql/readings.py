"""The view `readings`: one row for each record that a job would get, from files or from the store.

Either input first becomes `exported` in DuckDB (`exported_parts`). The store's records come from the job in
`export`.
"""

from __future__ import annotations

import glob
from itertools import groupby
from operator import itemgetter
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from gateway.mapreduce.columnar.scan import BatchSpec, scan
from gateway.mapreduce.compute.examination import findings_in
from gateway.mapreduce.compute.profiling import profiling
from gateway.mapreduce.compute.requests import BUDGET_BYTES, MapRequest
from gateway.mapreduce.compute.scratch import DiskScratch
from gateway.mapreduce.compute.unit_watch import UnitWatch
from gateway.mapreduce.data.bad_rows_limit import BadRowsLimit
from gateway.mapreduce.facts import Facts
from gateway.mapreduce.inputs.splits import FileSplit, InputPlan
from gateway.mapreduce.loading.job_loading import load
from gateway.mapreduce.model.job import JobSource
from gateway.mapreduce.output.parquet import literal, quoted
from gateway.mapreduce.output.results import Result
from gateway.mapreduce.sql.export import json_line, plain_batches, write_export
from gateway.mapreduce.sql.plain_readings import load_plain
from gateway.sql.bad_rows import BadRows
from gateway.sql.exported_parts import COLUMNS, ExportedParts, create_table, field_names, make_table
from gateway.sql.kept_rows import Keeper

FIELDS_MAX = 200
"""The most frequent fields become columns. All of them are in the JSON column `fields`."""
SORTED_RECORDS_MAX = 250_000
"""Up to this size, `readings` is in time order. Sorting more would take longer than most queries."""

_JSON_TYPES_OF = {
    "HUGEINT": {"BIGINT", "UBIGINT"},
    "DOUBLE": {"BIGINT", "UBIGINT", "DOUBLE"},
    "BOOLEAN": {"BOOLEAN"},
}
"""The types of JSON that an SQL type holds."""


def readings_of_export(database: Any, folder: Path, exported: Result) -> None:
    """Create `readings` from the result of the export job."""
    create_table(database, "exported")
    load_plain(database, plain_batches(exported))
    database.execute("INSERT INTO exported BY NAME SELECT * EXCLUDE (series, is_whole) FROM plain_readings")
    lines = folder / "readings.jsonl.gz"
    with lines.open("wb") as file:
        write_export(exported, file)
    _load_lines(database, lines, "exported")
    _create_view(database)


def readings_of_files(database: Any, folder: Path, source: JobSource, plan: InputPlan) -> Result:
    """Create `readings` from tables that `scan` can read. The result has no rows. Raises BadFile."""
    job = load(source)
    splits = plan.splits(4 * BUDGET_BYTES)
    bad_rows = BadRows(plan.tables, BadRowsLimit.of(source.parameters))
    scratch = DiskScratch(folder / "profiles", isolated=False)
    parts = ExportedParts(database)
    lines = folder / "readings.jsonl"
    with lines.open("wb") as file:
        for n, split in enumerate(splits):
            with profiling(MapRequest(source, split, f"m{n}", fingerprints=True), job, scratch) as profiler:
                assert profiler is not None
                wanted = BatchSpec(job.source, _fields_of_split(split))
                keeper = Keeper(database, wanted, parts)
                for piece in scan(database, [split], wanted, bad_rows.add, BUDGET_BYTES, keeper):
                    for summary in piece.summaries:
                        profiler.add_summary(summary)
                    profiler.add(piece.batch, piece.unselected)
                    parts.add_batch(piece)
                    for number, others in groupby(piece.others, itemgetter(0)):
                        records = map(itemgetter(1), others)
                        file.writelines(map(json_line, profiler.selected(records, number)))
    _load_lines(database, lines, parts.last_table())
    parts.finish()
    loaded = bad_rows.result(_create_view(database))
    facts = Facts(units=UnitWatch(source, job).report(plan.files))
    return replace(loaded, facts=facts, findings=findings_in(folder / "profiles", splits, source))


def field_columns(database: Any, rows: str) -> dict[str, str]:
    """An expression for each name in the JSON column `fields`. Its type holds all of the field's values."""
    field_types = database.execute(f"""
        SELECT name, list(DISTINCT type) FROM (
            SELECT unnest(json_keys(fields)) AS name, unnest(json_type(fields, '$.*')) AS type
            FROM {rows} WHERE fields IS NOT NULL
        ) GROUP BY name ORDER BY count(*) DESC, name LIMIT {FIELDS_MAX}
    """).fetchall()
    columns = {}
    for name, json_types in field_types:
        type_ = _sql_type(set(json_types) - {"NULL"})
        pointer = "/" + name.replace("~", "~0").replace("/", "~1")  # RFC 6901
        if name and "\0" not in name:
            columns[name] = f"(fields ->> {literal(pointer)})::{type_}"
    return columns


def _sql_type(json_types: set[str]) -> str:
    """The first SQL type that holds all of these JSON types, or else text."""
    for sql_type, supported_types in _JSON_TYPES_OF.items():
        if json_types <= supported_types:
            return sql_type
    return "VARCHAR"


def _fields_of_split(split: FileSplit) -> tuple[str, ...]:
    names: list[str] = []
    for file in split.files:
        if file.layout:
            names += field_names(file.layout)
    return tuple(dict.fromkeys(names))


def _load_lines(database: Any, lines: Path, table: str) -> None:
    """Add a file of `json_line`s to a table."""
    if lines.stat().st_size:
        rows = database.read_json(glob.escape(str(lines)), format="newline_delimited", columns=COLUMNS)
        rows.insert_into(table)


def _create_view(database: Any) -> int:
    """Create the view `readings` over `exported`, and return its number of records."""
    records = len(database.sql("FROM exported"))
    if records <= SORTED_RECORDS_MAX:
        make_table(database)
        database.execute(
            "CREATE OR REPLACE TABLE exported AS FROM exported ORDER BY t_event, device, kind, sequence"
        )
    # The empty entries reserve the built-in names, so that no field can take one.
    columns = dict.fromkeys((*COLUMNS, "time"), "")
    for name, expression in field_columns(database, "exported").items():
        columns.setdefault(name.lower(), f"{expression} AS {quoted(name)}, ")
    database.execute(f"""
        CREATE VIEW readings AS SELECT device, kind, to_timestamp(t_event) AS time, value, text,
            {"".join(columns.values())} sequence, t_event, coalesce(t_gen, t_event) AS t_gen, fields
        FROM exported
    """)
    return records
