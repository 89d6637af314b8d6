"""Rebuilds the rows of imported tables inside DuckDB, which is faster than `RowBuilder` in Python.

This works for *plain* readings, which are one number and perhaps its unit. The rules for rows are not
repeated in SQL. Instead, `RowBuilder` builds one row for each series (a device and a kind), from an invented
reading with placeholder numbers. That row is the series' *template*. DuckDB copies it for each real reading,
and fills in the placeholders:

    template    ["cam1", "1029384756", "918273645546"]
    reading     21.5 at the time 1700000000
    row         ["cam1", "1700000000", "21.5"]

The records of a row share an *instant*: one device, time and sequence number. Some instants are too
irregular for templates, and are left to `RowBuilder`.

The input is in `plain_series` and `plain_readings`. `exported_lines` has all other records as JSON, and is
what `RowBuilder` reads afterwards. Finished rows go to `rebuilt`, where `imported` is their table's number.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import msgspec

from gateway.mapreduce.inputs.stored.imported_rows import Exported, RowBuilder, TableRow
from gateway.mapreduce.output.parquet import literal
from gateway.storage.import_records.tables import ImportedTable

# The placeholders are arbitrary numbers that are unlikely to be in any other cell.
_VALUE_PLACEHOLDER = 918_273_645_546
_TIME_PLACEHOLDER = 1_029_384_756
_SEQUENCE_PLACEHOLDER = 564_738_291_192

_TEMPLATES_TYPE = '[{"series": "INTEGER", "imported": "INTEGER", "template": ["VARCHAR"]}]'
_INSTANT = "device, t_event, sequence"
_SAME_INSTANT = """reading.device = irregular.device AND reading.t_event = irregular.t_event
    AND reading.sequence IS NOT DISTINCT FROM irregular.sequence"""


def create_templates(database: Any, tables: Sequence[ImportedTable]) -> None:
    """Create the table `row_templates`, which `rebuild_plain` needs."""
    database.execute(
        f"CREATE TABLE row_templates AS SELECT unnest(from_json(?, '{_TEMPLATES_TYPE}'), max_depth := 2)",
        [msgspec.json.encode(_templates(database, tables)).decode()],
    )


def rebuild_plain(database: Any, tables: Sequence[ImportedTable], in_span: str) -> None:
    """Insert regular readings into `rebuilt`. Put the others in `exported_lines`, for `RowBuilder`.

    `in_span` is a condition on `t_event` that selects the readings.
    """
    database.execute(f"CREATE OR REPLACE TEMP VIEW span_readings AS FROM plain_readings WHERE {in_span}")
    _set_aside_irregular_instants(database, in_span)
    # A reading that belongs to no imported table stays a record of its own.
    database.execute(f"""
        INSERT INTO rebuilt BY NAME
        SELECT {_INSTANT}, kind, value, fields FROM regular_readings WHERE imported IS NULL
    """)
    for number, table in enumerate(tables):
        _insert_rows(database, number, table)


def _set_aside_irregular_instants(database: Any, in_span: str) -> None:
    """Copy their readings to `exported_lines`, and create the view `regular_readings` of the rest."""
    with_other_records = f"SELECT {_INSTANT} FROM exported_lines WHERE {in_span}"
    without_template = f"SELECT {_INSTANT} FROM span_readings ANTI JOIN row_templates USING (series)"
    with_repeated_kind = f"SELECT {_INSTANT} FROM span_readings GROUP BY {_INSTANT}, kind HAVING count(*) > 1"
    database.execute(f"""
        CREATE OR REPLACE TEMP TABLE irregular_instants AS
        {with_other_records} UNION {without_template} UNION {with_repeated_kind}
    """)
    # A SEMI JOIN keeps the rows that have a match, and an ANTI JOIN those that have none.
    database.execute(f"""
        INSERT INTO exported_lines SELECT {_INSTANT}, to_json({{
            device: device, kind: kind, t_event: t_event,
            value: if(is_whole, to_json(value::BIGINT), to_json(value)), sequence: sequence, fields: fields
        }})
        FROM span_readings AS reading
        SEMI JOIN irregular_instants AS irregular ON {_SAME_INSTANT}
    """)
    database.execute(f"""
        CREATE OR REPLACE TEMP VIEW regular_readings AS
        SELECT * FROM span_readings AS reading JOIN row_templates USING (series)
        ANTI JOIN irregular_instants AS irregular ON {_SAME_INSTANT}
    """)


def _insert_rows(database: Any, number: int, table: ImportedTable) -> None:
    """Fill in the templates of one imported table, and add the rows to `rebuilt`."""
    cells = [_cell_sql(index, table.layout.decimal) for index in range(len(table.layout.names))]
    if table.layout.wide and len(table.kinds) > 1:
        # A wide table has a column for each kind, so the readings of an instant are merged into one row.
        # Each fills only its own column, and `max` picks that cell over the empty ones.
        cells = [f"max({cell})" for cell in cells]
        kind = "min(kind)"
        grouping = "GROUP BY ALL"
    else:
        kind = "kind"
        grouping = ""
    database.execute(f"""
        INSERT INTO rebuilt BY NAME
        SELECT {_INSTANT}, imported, {kind} AS kind, [{", ".join(cells)}] AS cells, false AS later
        FROM regular_readings WHERE imported = {number} {grouping}
    """)


def _templates(database: Any, tables: Sequence[ImportedTable]) -> list[dict[str, Any]]:
    """The rows of `row_templates`. A series that needs `RowBuilder` for each reading gets none."""
    builder = RowBuilder(tables)
    templates: list[dict[str, Any]] = []
    for series, device, kind, field, unit in database.table("plain_series").fetchall():
        trial = Exported(
            device,
            kind,
            t_event=float(_TIME_PLACEHOLDER),
            sequence=_SEQUENCE_PLACEHOLDER,
            value=_VALUE_PLACEHOLDER,
        )
        if unit is not None:
            trial.fields = {field: _VALUE_PLACEHOLDER, "unit": unit}
        elif field != "value":
            trial.fields = {field: _VALUE_PLACEHOLDER}
        (row,) = builder.rows([trial])
        if isinstance(row, Exported):
            # The series belongs to no table, so its readings stay separate records.
            templates.append({"series": series})
        elif _is_template(row, tables):
            templates.append({"series": series, "imported": row.table, "template": row.cells})
    return templates


def _is_template(row: TableRow, tables: Sequence[ImportedTable]) -> bool:
    """Whether filling in this row's placeholders gives the right row for every reading of its series."""
    table = tables[row.table]
    device = row.first.device
    kind = row.first.kind
    tables_with_series = [other for other in tables if device in other.devices and kind in other.kinds]
    if len(tables_with_series) > 1:
        return False  # the choice between them depends on the reading
    if table.time_type == "date":
        return False  # the time's placeholder has been formatted as a date
    if table.layout.wide and table.kinds[kind].cells:
        return False  # the kind also sets other cells, which may conflict with those of another kind
    column = table.value_columns().get(kind)
    if column is None:
        return False
    # The placeholder is lost if the value is converted, for example to the file's unit.
    return row.cells[column.at] == str(_VALUE_PLACEHOLDER)


def _cell_sql(index: int, decimal_sign: str) -> str:
    """The SQL for one cell as text: the template's cell, or the reading's number if that is a placeholder."""
    template_cell = f"template[{index + 1}]"  # DuckDB counts from 1
    value_text = (
        f"if(is_whole, value::BIGINT::VARCHAR, replace(value::VARCHAR, '.', {literal(decimal_sign)}))"
    )
    time_text = "if(t_event = trunc(t_event), t_event::BIGINT::VARCHAR, t_event::VARCHAR)"
    return f"""CASE {template_cell}
        WHEN '{_VALUE_PLACEHOLDER}' THEN {value_text}
        WHEN '{_TIME_PLACEHOLDER}' THEN {time_text}
        WHEN '{_SEQUENCE_PLACEHOLDER}' THEN coalesce(sequence::VARCHAR, '')
        ELSE {template_cell} END"""
