"""Applies the rule of `mapreduce.inputs.units` to an SQL query that states none.

A query that only selects and aggregates values gets them converted, like a job that only names its keys and
values. A query that calculates or compares may already allow for the units. It gets the readings as they are,
and stops if it reads the values of a kind that has several.
"""

from __future__ import annotations

import re
from typing import Any

import duckdb

from gateway.mapreduce.inputs.splits import AmbiguousFile
from gateway.mapreduce.inputs.units import UNIT_RULE_PARAMETER, UnitReport
from gateway.mapreduce.output.parquet import literal, quoted
from gateway.meaning import names_a_unit
from gateway.sql.usage import QueryUsage
from gateway.tables.ambiguity import Choice
from gateway.tables.database import connect

_CHOICES = (
    Choice("Birdhouse converts to one unit", parameters={UNIT_RULE_PARAMETER: "convert"}),
    Choice("the query gets the written units", parameters={UNIT_RULE_PARAMETER: "keep"}),
)
_MARKED_COLUMN = "value_in_mixed_units"


def may_convert(usage: QueryUsage) -> bool:
    """Whether a query could allow for the units itself."""
    names_unit = any(map(names_a_unit, re.findall(r"[^\W\d]\w*", usage.query)))
    return names_unit or usage.may_test_or_scale("value")


def check_units(database: Any, usage: QueryUsage, report: UnitReport) -> None:
    """Raise AmbiguousFile if a query may read values of one kind in units that convert."""
    for kind in report.kinds:
        groups = report.convertible_units(kind)
        if groups and _may_read_values(database, usage, kind, sum(report.payloads[kind].values())):
            units = " and in ".join(groups[0][:4])
            raise AmbiguousFile(f"{kind} is in {units}, and the query does not state who converts", _CHOICES)


def _may_read_values(database: Any, usage: QueryUsage, kind: str, readings: int) -> bool:
    """Whether a query may read the values of a kind, of which this many readings were loaded.

    DuckDB plans the query over empty tables, in which that kind's values have a column of their own. The
    plan lacks the column if the query's conditions exclude the kind, or if it does not use `value`.
    """
    if not usage.needs_table("readings") or not ("value" in usage.names or usage.may_select_all()):
        return False
    statements = database.extract_statements(usage.query)
    if [statement.type for statement in statements] != [duckdb.StatementType.SELECT]:
        return True  # planning the last statement would execute the others
    # Readings that were renamed to the query's spelling (`stored_readings`) could have any kind.
    under_this_name = len(database.sql(f"FROM exported WHERE kind = {literal(kind)} AND value IS NOT NULL"))
    shown_kind = literal(kind) if under_this_name >= readings else "kind"
    view = database.view("readings")
    columns = ", ".join(
        f"{quoted(name)} {type_}" for name, type_ in zip(view.columns, view.types, strict=True)
    )
    with connect() as planner:
        planner.execute(f"""
            SET disabled_optimizers = 'statistics_propagation';  -- it would notice that the tables are empty
            CREATE TABLE other_kinds ({columns});
            CREATE TABLE this_kind AS SELECT *, value AS {_MARKED_COLUMN} FROM other_kinds;
            CREATE VIEW readings AS FROM other_kinds UNION ALL
                SELECT * EXCLUDE ({_MARKED_COLUMN}) REPLACE ({shown_kind} AS kind, {_MARKED_COLUMN} AS value)
                FROM this_kind
        """)
        try:
            ((_, plan),) = planner.execute(f"EXPLAIN (FORMAT JSON) {usage.query}").fetchall()
        except duckdb.Error:  # it may need another table, such as `source`
            return True
    return _MARKED_COLUMN in plan
