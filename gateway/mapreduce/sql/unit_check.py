"""Applies the rule of `model.units` to a query: no result may be computed from two units of a kind.

A query has no keys to watch, so it is tried instead. A cell that comes from one unit stays the same when the
values of all other units become much larger or much smaller. The mean or maximum of 1000 W and 1 VA does not.
A query may also convert by device, or divide one device's values by another's. Such a cell changes when all
rows get the same device.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

import duckdb
import numpy as np
from numpy.typing import NDArray

from gateway.mapreduce.model.inputs import InputPlan
from gateway.mapreduce.model.payload_units import unit_in_name
from gateway.mapreduce.model.units import UnitReport, describe_clash, spells_a_unit
from gateway.mapreduce.output.parquet import quoted
from gateway.mapreduce.sql.usage import QueryUsage
from underlay.data.meaning import UNIT_NAMES, is_one_of, names_a_unit, unit_name
from underlay.data.tables.units import units_as_read
from underlay.errors import InputError

_EXTREME_VALUES = """
    value = 2 * value + ? * (SELECT 4 * max(abs(value)) + 1 FROM exported AS other
                             WHERE other.kind = exported.kind AND isfinite(other.value))
"""
_ONE_DEVICE = "device = (SELECT device FROM exported WHERE rowid = ?)"


def may_convert(query: str) -> bool:
    """Whether a query may convert values itself, by their unit or by where they come from."""
    if any(map(names_a_unit, re.findall(r"\w+", query))):
        return True
    usage = QueryUsage(query)
    return usage.has_arithmetic() and (usage.tests("device") or bool(usage.names & {"case", "if", "join"}))


def check_units(database: Any, query: str, plan: InputPlan, report: UnitReport | None) -> None:
    """Raise InputError if the query combines values of `readings` in different units, and spells none."""
    usage = QueryUsage(query)
    if report is None or not usage.names & {"value", "columns"}:
        return
    for kind in report.kinds:
        units = report.stated_units_of(kind)
        if len(units) < 2 or spells_a_unit(usage.strings, units):
            continue
        if _mixes(database, query, _rows_by_unit(database, plan, kind)):
            raise InputError(
                f"{describe_clash(kind, units)}; group by `device` or `unit`, or select one unit. "
                f"If the query converts them, say so with a column such as '{units[0]}' AS result_unit"
            )


def _mixes(database: Any, query: str, rows_by_unit: dict[str, list[int]]) -> bool:
    cells, again = _cells(database, query), _cells(database, query)
    if cells is None or again is None or len(rows_by_unit) < 2:  # running the query will explain an error
        return False
    explained = ~np.isin(cells, again)  # such as now()
    for unit in rows_by_unit:
        others = [row for other, rows in rows_by_unit.items() if other != unit for row in rows]
        trials = [_cells(database, query, _EXTREME_VALUES, [sign, str(others)]) for sign in (1, -1)]
        unchanged = [np.isin(cells, trial) for trial in trials if trial is not None]
        if unchanged:
            explained |= np.all(unchanged, axis=0)
    mixed = cells[~explained]
    if len(mixed) and QueryUsage(query).has_arithmetic():
        rows = [row for own in rows_by_unit.values() for row in own]
        alike = _cells(database, query, _ONE_DEVICE, [rows[0], str(rows)])
        return alike is not None and bool(np.isin(mixed, alike).any())
    return bool(len(mixed))


def _rows_by_unit(database: Any, plan: InputPlan, kind: str) -> dict[str, list[int]]:
    """The rows of `exported` that state each unit."""
    planned: dict[str, str] = {}
    for file in plan.files:
        if file.layout and not file.layout.has_payloads:
            planned |= {device: unit for device, own, unit in units_as_read(file.layout) if own in (kind, "")}
    fields = [name for name in database.view("readings").columns if is_one_of(name, UNIT_NAMES)]
    field = ", ".join([*(f"{quoted(name)}::VARCHAR" for name in fields), "''"])
    series = f"""
        SELECT device, coalesce({field}), coalesce(json_keys(fields)[1], ''), list(places.place)
        FROM readings POSITIONAL JOIN (SELECT rowid AS place FROM exported) AS places
        WHERE kind = ? GROUP BY 1, 2, 3
    """
    rows_by_unit = defaultdict[str, list[int]](list)
    for device, stated, first_field, rows in database.execute(series, [kind]).fetchall():
        if unit := unit_name(stated) or planned.get(device) or planned.get("") or unit_in_name(first_field):
            rows_by_unit[unit] += rows
    return rows_by_unit


def _cells(
    database: Any, query: str, change: str = "", arguments: Sequence[object] = ()
) -> NDArray[Any] | None:
    """A hash of each cell and its column, or None on errors. The last argument lists the rows to `change`."""
    database.begin()
    try:
        if change:
            database.execute(
                f"UPDATE exported SET {change} WHERE rowid IN (SELECT unnest(?::BIGINT[]))", arguments
            )
        with suppress(duckdb.Error):
            result = database.sql(query)
            hashes = ", ".join(
                f"hash('{at}:' || hash(#{at + 1})) AS c{at}" for at in range(len(result.columns))
            )
            return np.concatenate(list(result.project(hashes).fetchnumpy().values()))
        return None
    finally:
        database.rollback()
