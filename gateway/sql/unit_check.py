"""Applies the rule of `inputs.units` to an SQL query."""

from __future__ import annotations

from typing import Any

from msgspec.structs import replace

from gateway.mapreduce.inference import QueryTrials, names_unit
from gateway.mapreduce.inputs.splits import InputPlan
from gateway.mapreduce.inputs.units import Conversions, UnitReport
from gateway.mapreduce.output.parquet import literal
from gateway.sql.readings import field_columns
from gateway.sql.usage import QueryUsage


def may_convert(query: str) -> bool:
    """Whether a query needs a trial on unconverted values. If not, the engine converts them at once."""
    return names_unit(query) or QueryUsage(query).may_test_or_scale("value")


def needed_conversions(
    database: Any, query: str, plan: InputPlan, report: UnitReport | None, rule: str
) -> Conversions:
    """The conversions that `readings` still needs, if the query states no rule."""
    usage = QueryUsage(query)
    # With a column `result_unit`, the user asks to combine the units anyway.
    if report is None or rule or "result_unit" in usage.names:
        return ()
    if "value" not in usage.names and not usage.may_select_all():
        return ()
    uses = {}
    for kind in filter(report.has_convertible_payloads, report.kinds):
        fields = field_columns(database, f"(FROM exported WHERE kind = {literal(kind)})")
        uses[kind] = QueryTrials(database, query, plan, kind, usage=usage, fields=fields).uses()
    return tuple(replace(report, converts="if-alike", uses=uses).conversions())
