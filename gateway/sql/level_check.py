"""Checks whether a query may add up rows which repeat each other (`inputs.levels`)."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from gateway.mapreduce.inputs.levels import LEVEL_COLUMN, LEVELS, LEVELS_PROBLEM, LEVELS_WARNING, level_column
from gateway.mapreduce.inputs.splits import BadFile, InputPlan
from gateway.mapreduce.output.parquet import quoted
from gateway.sql.usage import QueryUsage
from gateway.tables.detecting.distinct import distinct_rows
from underlay.diagnostics import Diagnostic


def about_levels(database: Any, usage: QueryUsage, plan: InputPlan) -> Iterator[Diagnostic]:
    """Warn of a count over both levels. Raises BadFile for a sum."""
    if not usage.adds_up() or level_column(usage.names):
        return
    levels = _levels_in(plan)  # the `readings` of a file may lack the column
    views = database.sql("SELECT schema_name, view_name FROM duckdb_views() WHERE NOT internal").fetchall()
    for schema, name in views:
        if name in usage.names:
            view = database.sql(f"FROM {quoted(schema)}.{quoted(name)}")
            column = level_column(view.columns)
            if column:
                levels.update(str(level) for (level,) in view.select(quoted(column)).distinct().fetchall())
    if not levels.issuperset(LEVELS):
        return
    if usage.calls("sum") or usage.calls("fsum"):
        hint = f"select from `source` with `where {LEVEL_COLUMN} = 'event'` or `= 'media'`"
        raise BadFile(f"{LEVELS_PROBLEM}, so a sum of both is too high", hint=hint)
    yield LEVELS_WARNING


def _levels_in(plan: InputPlan) -> set[str]:
    levels: set[str] = set()
    for table in plan.tables:
        if table.layout and level_column(table.layout.names):
            at = table.layout.names.index(level_column(table.layout.names))
            levels.update(row[at].strip() for row in distinct_rows(table.file, table.layout, [at], at))
    return levels
