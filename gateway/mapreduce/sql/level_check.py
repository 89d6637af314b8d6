"""Refuses a query that adds up rows which repeat each other (`model.levels`)."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

import duckdb

from gateway.mapreduce.model.inputs import InputPlan
from gateway.mapreduce.model.levels import LEVELS, MIXED_LEVELS, level_column
from gateway.mapreduce.output.parquet import quoted
from gateway.mapreduce.sql.usage import QueryUsage
from underlay.data.tables.ambiguity import Ambiguous, Choice
from underlay.data.tables.detecting.distinct import distinct_rows


def check_levels(database: Any, usage: QueryUsage, plan: InputPlan, headings: Iterable[str]) -> None:
    """Raise InputError if the query has totals, and a row of its result needs both levels."""
    column = level_column(headings)
    if not column or usage.refers_to(column.lower()) or not usage.adds_up():
        return
    if [statement.type for statement in database.extract_statements(usage.query)] != [
        duckdb.StatementType.SELECT
    ]:
        return  # other statements must not run twice
    without_events, without_media = (
        usage.filtered(f"{quoted(column)} is distinct from '{level}'") for level in LEVELS
    )
    try:
        mixed = database.sql(usage.query).except_(
            database.sql(without_events).union(database.sql(without_media))
        )
        if not len(mixed):
            return
    except duckdb.Error:
        # The query is wrong, or its table lacks the column, as the `readings` of a file may.
        if not usage.reads_from("readings") or not _levels_in(plan).issuperset(LEVELS):
            return
        without_media = f"select {quoted(column)}, count(*) from source group by all"
    choice = Choice("keep the levels apart", replaces_job=(usage.written, without_media))
    raise Ambiguous(MIXED_LEVELS, [choice])


def _levels_in(plan: InputPlan) -> set[str]:
    levels: set[str] = set()
    for table in plan.tables:
        if table.layout and level_column(table.layout.names):
            at = table.layout.names.index(level_column(table.layout.names))
            levels.update(row[at].strip() for row in distinct_rows(table.file, table.layout, [at], at))
    return levels
