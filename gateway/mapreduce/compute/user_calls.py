"""Marks the calls of a job's own code, so that `Lookups` can tell its reads from the engine's."""

from __future__ import annotations

from copy import copy

from gateway.mapreduce.inputs.stored.lookups import Lookups
from gateway.mapreduce.model.getters import has_user_code
from gateway.mapreduce.model.grouping import Grouping
from gateway.mapreduce.model.operators import Collector, Operator


def watched_collector(operator: Operator, lookups: Lookups) -> Collector:
    """A collector of `operator` that reports what the user's functions read."""
    if not isinstance(operator, Grouping):
        # A mapper is a generator, so its code runs throughout `take`.
        collector = operator.collector()
        collector.take = lookups.watched(collector.take)  # type: ignore[method-assign, assignment]
        return collector
    grouping = copy(operator)
    if operator.where and has_user_code(operator.where):
        grouping.where = lookups.watched(operator.where)
    if any(map(has_user_code, operator.key_parts)):
        grouping.key = lookups.watched(operator.key)
    grouping.operands = [
        lookups.watched(operand) if has_user_code(column.value) else operand
        for column, operand in zip(operator.stateful, operator.operands, strict=True)
    ]
    return grouping.collector()
