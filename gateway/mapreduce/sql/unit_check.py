"""Applies the rule of `model.units` to an SQL query."""

from __future__ import annotations

from typing import Any

from msgspec.structs import replace

from gateway.mapreduce.model.inputs import InputPlan
from gateway.mapreduce.model.unit_evidence import may_convert_twice
from gateway.mapreduce.model.units import Conversions, UnitReport, converted_twice, mixed_units
from gateway.mapreduce.output.parquet import literal
from gateway.mapreduce.sql.readings import field_columns
from gateway.mapreduce.sql.usage import QueryUsage
from gateway.mapreduce.unit_trials.queries import QueryTrials, WrittenRow, names_unit


def may_convert(query: str) -> bool:
    """Whether a query needs a trial on unconverted values. If not, the engine converts them at once."""
    return names_unit(query) or QueryUsage(query).may_test_or_scale("value")


def check_units(
    database: Any, query: str, plan: InputPlan, report: UnitReport | None, rule: str
) -> Conversions:
    """The conversions that `readings` still needs. Raises InputError if the query mixes other units."""
    usage = QueryUsage(query)
    # With a column `result_unit`, the user asks to combine the units anyway.
    if report is None or rule == "keep" or "result_unit" in usage.names:
        return ()
    if "value" not in usage.names and not usage.may_select_all():
        return ()

    def trials(kind: str) -> QueryTrials:
        return _trials(database, usage, plan, kind)

    if rule == "convert":  # what could be converted has been
        for kind in report.kinds:
            remaining = report.stated_units_of(kind)
            if len(remaining) > 1 and trials(kind).units_read() > 1:
                raise mixed_units("the query", kind, remaining)
        return ()
    uses = {}
    for kind in report.kinds:
        if len(report.stated_units_of(kind)) > 1:
            uses[kind] = trials(kind).uses()
    report = replace(report, converts="if-alike", uses=uses)
    conversions = tuple(report.conversions())
    if conversions:
        return conversions
    for kind, units in report.clashes():
        raise mixed_units("the query", kind, units)
    return ()


def may_repeat_conversion(usage: QueryUsage) -> bool:
    """Whether a query computes with `value` in `readings`."""
    return usage.may_test_or_scale("value") and "value" in usage.names and usage.needs_table("readings")


def check_conversion(database: Any, usage: QueryUsage, plan: InputPlan, written: list[WrittenRow]) -> None:
    """Raise InputError if the query may expect these series of one kind in their written units."""
    for row, unit, target in written:
        if unit != target:
            ((kind,),) = database.execute(f"SELECT kind FROM exported WHERE rowid = {row}").fetchall()
            if usage.excludes("kind", [kind]):
                return
            if may_convert_twice(list(_trials(database, usage, plan, kind).verdicts(written))):
                raise converted_twice("the query", kind, (unit, target), "keep")
            return


def _trials(database: Any, usage: QueryUsage, plan: InputPlan, kind: str) -> QueryTrials:
    fields = field_columns(database, f"(FROM exported WHERE kind = {literal(kind)})")
    return QueryTrials(database, usage.query, plan, kind, usage=usage, fields=fields)
