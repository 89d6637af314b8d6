"""Applies the rule of `mapreduce.inputs.units` to an SQL query that states none.

A query that only selects and aggregates values gets them converted, like a job that only names its keys and
values. A query that calculates or compares may already allow for the units. It gets the readings as they are,
and stops if it may read the values of one kind in several units.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Any

import duckdb

from gateway.mapreduce.inputs.splits import AmbiguousFile
from gateway.mapreduce.inputs.units import UNIT_RULE_PARAMETER, UnitReport
from gateway.mapreduce.output.parquet import literal, quoted
from gateway.meaning import UNIT_NAMES, is_one_of, names_a_unit
from gateway.sql.usage import QueryUsage
from gateway.tables.ambiguity import Choice
from gateway.tables.database import connect

_CHOICES = (
    Choice("Birdhouse converts to one unit", parameters={UNIT_RULE_PARAMETER: "convert"}),
    Choice("the query gets the written units", parameters={UNIT_RULE_PARAMETER: "keep"}),
)
_MARKED_COLUMN = "value_in_unit_"


def may_convert(usage: QueryUsage) -> bool:
    """Whether a query could allow for the units itself."""
    names_unit = any(map(names_a_unit, re.findall(r"[^\W\d]\w*", usage.query)))
    return names_unit or usage.may_test_or_scale("value")


def check_units(database: Any, usage: QueryUsage, report: UnitReport) -> None:
    """Raise AmbiguousFile if a query may read values of one kind in units that convert."""
    for kind in report.kinds:
        groups = report.convertible_units(kind)
        if groups and _may_mix_units(database, usage, kind, sum(report.payloads[kind].values())):
            units = " and in ".join(groups[0][:4])
            raise AmbiguousFile(f"{kind} is in {units}, and the query does not state who converts", _CHOICES)


def _may_mix_units(database: Any, usage: QueryUsage, kind: str, readings: int) -> bool:
    """Whether a query may read values in several units of a kind, of which this many readings were loaded.

    DuckDB plans the query over empty tables, in which the values of each unit have a column of their own. The
    plan lacks that column if the query's conditions exclude every series with the unit, or if the query does
    not use `value`.
    """
    if not usage.needs_table("readings") or not ("value" in usage.names or usage.may_select_all()):
        return False
    statements = database.extract_statements(usage.query)
    if [statement.type for statement in statements] != [duckdb.StatementType.SELECT]:
        return True  # planning the last statement would execute the others
    view = database.view("readings")
    types = dict(zip(view.columns, view.types, strict=True))
    columns = ", ".join(f"{quoted(name)} {type_}" for name, type_ in types.items())
    labels = [
        name for name in ("kind", "device", "unit") if name in usage.names and types.get(name) == "VARCHAR"
    ]
    selects = ["FROM other_kinds"]
    with connect() as planner:
        planner.execute(f"""
            SET disabled_optimizers = 'statistics_propagation';  -- it would notice that the tables are empty
            CREATE TABLE other_kinds ({columns})
        """)
        for number, series in enumerate(_series_by_unit(database, kind, readings, labels)):
            marked = f"{_MARKED_COLUMN}{number}"
            planner.execute(f"CREATE TABLE unit_{number} AS SELECT *, value AS {marked} FROM other_kinds")
            for cells in series:
                known = [f"{literal(cell)} AS {name}" for name, cell in cells.items() if cell is not None]
                replaced = ", ".join([*known, f"{marked} AS value"])
                selects.append(f"SELECT * EXCLUDE ({marked}) REPLACE ({replaced}) FROM unit_{number}")
        try:
            planner.execute(f"CREATE VIEW readings AS {' UNION ALL '.join(selects)}")
            ((_, plan),) = planner.execute(f"EXPLAIN (FORMAT JSON) {usage.query}").fetchall()
        except duckdb.Error:  # it may need another table, such as `source`
            return True
    return len(set(re.findall(rf"{_MARKED_COLUMN}\d+", plan))) > 1


def _series_by_unit(
    database: Any, kind: str, readings: int, labels: Sequence[str]
) -> list[list[dict[str, str | None]]]:
    """For each way in which a kind's readings state their unit, their distinct cells in `labels`."""
    rows = database.sql(f"FROM readings WHERE kind = {literal(kind)} AND value IS NOT NULL")
    if len(rows) < readings:  # those that were renamed to the query's spelling could have any kind
        rows = database.sql("FROM readings WHERE value IS NOT NULL")
    fields = rows.project("unnest(json_keys(fields))").distinct().fetchall()
    # The unit is in a field of its own, or in the name of the first field (`payload_units.stated_unit`).
    unit = [f"fields ->> {literal(name)}" for (name,) in sorted(fields) if is_one_of(name, UNIT_NAMES)]
    unit.append("json_keys(fields)[1]")
    by_unit: dict[str, list[dict[str, str | None]]] = {}
    for stated, *cells in rows.project(", ".join([f"[{', '.join(unit)}]", *labels])).distinct().fetchall():
        by_unit.setdefault(repr(stated), []).append(dict(zip(labels, cells, strict=True)))
    return list(by_unit.values())
