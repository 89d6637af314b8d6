"""Refuses a query that computes across units that do not convert.

A query that names `device` or `unit` may or may not keep them apart. So it is tried with the values of one
unit at a time. If 1000 W and 1 VA give 500.5, which neither trial gives, the query has mixed them.
"""

from __future__ import annotations

from collections import defaultdict
from typing import Any

import duckdb
from msgspec.structs import replace

from gateway.mapreduce.model.inputs import InputPlan
from gateway.mapreduce.model.units import UnitReport
from gateway.mapreduce.output.parquet import quoted
from gateway.mapreduce.sql.usage import QueryUsage
from underlay.data.meaning import UNIT_NAMES, base_unit, is_one_of, names_a_unit, unit_name
from underlay.data.tables.units import units_as_read
from underlay.errors import InputError

_COMBINING = (
    "avg", "mean", "favg", "sum", "fsum", "min", "max", "median", "quantile", "quantile_cont",
    "quantile_disc", "stddev", "stddev_pop", "stddev_samp", "variance", "var_pop", "var_samp",
)  # fmt: skip
_MAY_CONVERT = {"case", "if", "join"}
"""With these, a query can apply its own factor to each unit."""


def check_units(database: Any, query: str, plan: InputPlan, report: UnitReport | None) -> None:
    """Raise InputError if the query combines values of `readings` whose units do not convert."""
    usage = QueryUsage(query)
    if report is None or "value" not in usage.names or not any(map(usage.calls, _COMBINING)):
        return
    if not any(map(names_a_unit, sorted(usage.names | usage.strings))):
        report = replace(report, separates="series" if "device" in usage.names else "nothing")
        if problem := report.problem(usage.strings):
            raise InputError(problem)
    if usage.names & _MAY_CONVERT:
        return
    for kind in filter(report.has_clash, report.kinds):
        if _mixes(database, query, plan, kind):
            raise InputError(f"{kind} {report.clash(kind)}; group by `device` or `unit`, or select one unit")


def _mixes(database: Any, query: str, plan: InputPlan, kind: str) -> bool:
    rows_by_unit = _rows_by_unit(database, plan, kind)
    try:
        together = _numbers(database, query, hidden_rows=[])
        alone: set[tuple[str, str]] = set()
        for unit in rows_by_unit:
            others = [row for other, rows in rows_by_unit.items() if other != unit for row in rows]
            alone |= _numbers(database, query, hidden_rows=others)
    except duckdb.Error:  # running the query will explain it
        return False
    # A column that needs both units, such as their ratio, is meant to combine them.
    return bool({column for column, _ in together - alone} & {column for column, _ in alone})


def _rows_by_unit(database: Any, plan: InputPlan, kind: str) -> dict[str, list[int]]:
    """The rows of `exported` that state a unit, by its base unit."""
    planned: dict[str, str] = {}
    for file in plan.files:
        if file.layout and not file.layout.has_payloads:
            planned |= {device: unit for device, own, unit in units_as_read(file.layout) if own in (kind, "")}
    fields = [name for name in database.view("readings").columns if is_one_of(name, UNIT_NAMES)]
    field = ", ".join([*(f"{quoted(name)}::VARCHAR" for name in fields), "''"])
    series = f"""
        SELECT device, coalesce({field}), list(places.place)
        FROM readings POSITIONAL JOIN (SELECT rowid AS place FROM exported) AS places
        WHERE kind = ? GROUP BY 1, 2
    """
    rows_by_unit = defaultdict[str, list[int]](list)
    for device, stated, rows in database.execute(series, [kind]).fetchall():
        if unit := unit_name(stated) or planned.get(device) or planned.get(""):
            rows_by_unit[base_unit(unit)] += rows
    return rows_by_unit


def _numbers(database: Any, query: str, *, hidden_rows: list[int]) -> set[tuple[str, str]]:
    """The columns and rounded doubles of the query's result, while some rows have no value."""
    database.begin()
    try:
        hide = "UPDATE exported SET value = NULL WHERE rowid IN (SELECT unnest(?::BIGINT[]))"
        database.execute(hide, [str(hidden_rows)])
        result = database.sql(query)
        places = [at for at, type_ in enumerate(result.types) if type_.id in ("double", "float", "decimal")]
        if not places:
            return set()
        names = [result.columns[at] for at in places]
        rows = result.project(", ".join(f"#{at + 1}" for at in places)).fetchall()
        cells = (cell for row in rows for cell in zip(names, row, strict=True))
        return {(name, f"{number:.10g}") for name, number in cells if number is not None}
    finally:
        database.rollback()
