"""Gives imported records in `readings` the kinds and names that a query would find in their files.

It edits `exported`, the DuckDB table behind that view (`readings`). An *event* is a row of an imported log,
stored as one record with all its fields.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from gateway.mapreduce.inputs.payload_units import unit_in_name
from gateway.mapreduce.inputs.stored.imported_kinds import imported_kinds, live_kinds
from gateway.mapreduce.inputs.stored.long_kinds import names_to_show
from gateway.mapreduce.output.parquet import literal
from gateway.sql.cell_table import is_present
from gateway.sql.usage import QueryUsage
from gateway.storage.import_records.tables import ImportedTable
from gateway.tables.columns.event_logs import EVENT_KIND
from gateway.tables.columns.views import spelling_in


def spell_as_in_query(database: Any, tables: Sequence[ImportedTable], usage: QueryUsage) -> None:
    """Let a query on `readings` name a device or kind as its file did, such as `'P2'` for `p2`."""
    for table in tables:
        if _wants_kinds(usage, table):
            _split_events(database, table, usage)
    kinds = [kind for (kind,) in database.sql("SELECT DISTINCT kind FROM exported ORDER BY 1").fetchall()]
    live = live_kinds(tables, usage.compared_with("kind"), kinds)
    for imported in (*imported_kinds(tables, sorted(usage.strings)), *live):
        # Rename a kind only if the query does not also use its stored name.
        if not imported.field and imported.kind not in usage.strings:
            # Without a list of devices, `device IN (device)` matches them all.
            devices = ", ".join(map(literal, imported.devices)) or "device"
            series = f"kind = {literal(imported.kind)} AND device IN ({devices})"
            database.execute(f"UPDATE exported SET kind = {literal(imported.name)} WHERE {series}")
    for table in tables:
        for stored, spelling in table.devices.items():
            if spelling.name in usage.strings and stored not in usage.strings:
                update = f"UPDATE exported SET device = {literal(spelling.name)}"
                database.execute(f"{update} WHERE device = {literal(stored)}")


def show_full_kinds(database: Any, full_names: Mapping[str, str], usage: QueryUsage) -> None:
    """Give long kinds their full names, by the rule of `long_kinds`. A string may be a pattern of LIKE."""
    patterns = [text.replace("%", "*") for text in sorted(usage.strings)]
    renamed = [(kind, name) for kind, name in names_to_show(full_names, patterns).items() if name != kind]
    if renamed:
        pairs = ", ".join(f"({literal(kind)}, {literal(name)})" for kind, name in renamed)
        names = f"(VALUES {pairs}) names(stored, full_name)"
        database.execute(f"UPDATE exported SET kind = full_name FROM {names} WHERE kind = stored")


def fill_units(database: Any, usage: QueryUsage) -> None:
    """Where `unit` is NULL, give it the unit in the name of the value's field, such as `celsius`.

    If no reading has a field `unit`, the column is added only for a query that would fail without it.
    """
    view = database.view("readings")
    unit_type = dict(zip(view.columns, map(str, view.types), strict=True)).get("unit")
    is_read = unit_type == "VARCHAR" and (usage.refers_to("unit") or usage.may_select_all())
    is_missing = unit_type is None and usage.refers_to("unit") and usage.fails_to_bind(database)
    if not is_read and not is_missing:
        return
    field = f"""CASE WHEN value IS NOT NULL AND kind != '{EVENT_KIND}' AND NOT json_exists(fields, '/value')
        THEN json_keys(fields)[1] END"""
    cases = []
    for (name,) in database.sql(f"SELECT DISTINCT {field} FROM exported").fetchall():
        if name and unit_in_name(name):
            cases.append(f"WHEN {literal(name)} THEN {literal(unit_in_name(name))}")
    if not cases:
        return
    unit = f"CASE ({field}) {' '.join(cases)} END"
    columns = f"*, {unit} AS unit" if is_missing else f"* REPLACE (coalesce(unit, {unit}) AS unit)"
    database.execute("ALTER VIEW readings RENAME TO readings_as_stored")
    database.execute(f"CREATE VIEW readings AS SELECT {columns} FROM readings_as_stored")


def _wants_kinds(usage: QueryUsage, table: ImportedTable) -> bool:
    """Whether a query reads an event log by kind, so that its events must be split into readings.

    A query that names the log's own columns gets whole events.
    """
    if not table.event_kinds or not usage.refers_to("kind") or EVENT_KIND in usage.strings:
        return False
    log_columns = {name.lower() for name in table.layout.names} - {"device", "time", "t_event", "sequence"}
    for name in ("fields", *sorted(log_columns)):
        if usage.refers_to(name) and not usage.calls(name):
            return False
    return True


def _split_events(database: Any, table: ImportedTable, usage: QueryUsage) -> None:
    """Replace each event by a record for each of its numbers."""
    devices = ", ".join(map(literal, table.devices))
    fields = ", ".join(map(literal, table.event_kinds.values()))
    events = (
        f"kind = '{EVENT_KIND}' AND device IN ({devices}) AND list_has_all(json_keys(fields), [{fields}])"
    )
    for kind, field in table.event_kinds.items():
        query_kind = literal(spelling_in(sorted(usage.strings), kind, field))
        pointer = "/" + field.replace("~", "~0").replace("/", "~1")  # RFC 6901
        database.execute(f"""
            INSERT INTO exported BY NAME
            SELECT device, {query_kind} AS kind, sequence, t_event, t_gen, try_cast(cell AS DOUBLE) AS value,
                if(try_cast(cell AS DOUBLE) IS NULL, cell, NULL) AS text
            FROM (SELECT *, fields ->> {literal(pointer)} AS cell FROM exported WHERE {events})
            WHERE {is_present("cell")}
        """)
    database.execute(f"DELETE FROM exported WHERE {events}")
