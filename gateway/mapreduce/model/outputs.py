"""Calls a job's code for one record, without collecting what it emits."""

from __future__ import annotations

from itertools import islice
from typing import Any

from gateway.mapreduce.data.records import Record
from gateway.mapreduce.model.grouping import Grouping
from gateway.mapreduce.model.operators import Functions, Operator

_PAIRS_MAX = 32
"""The most pairs that are examined for one record. A mapper may emit more pairs for a larger value."""
Outputs = dict[int, tuple[Any, Any]]
"""Keys and values by *place*, which is the number of the mapper's pair or of the grouping's column."""


def outputs_of(operator: Operator, record: Record) -> Outputs:
    """What a job emits for a record. Nothing if its code rejects the record."""
    try:
        if isinstance(operator, Functions):
            pairs = islice(operator.mapper(record) or (), _PAIRS_MAX)
            return {place: (key, value) for place, (key, value) in enumerate(pairs)}
        if not isinstance(operator, Grouping):
            return {}
        if operator.where and not operator.where(record):
            return {}
        key = operator.key(record)
        values = [column.value(record) for column in operator.columns]
        return {place: (key, value) for place, value in enumerate(values) if value is not None}
    except Exception:
        return {}
