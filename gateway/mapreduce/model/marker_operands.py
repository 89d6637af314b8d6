"""Decides what a job's aggregates get from a record with a marker. `markers` recognises such records."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

from gateway.mapreduce.aggregates import Aggregate
from gateway.mapreduce.aggregates.time_weighted import TimeWeighted
from gateway.mapreduce.data.arrival_order import ordered_s
from gateway.mapreduce.inputs.markers import has_no_value, is_gap_record, states_no_value
from gateway.tables.parsing.cells import is_marker

Getter = Callable[[Any], Any]


def unless_marked(function: Getter, record: Any, *, otherwise: Any) -> Any:
    """Call a job's function. One such as `record.value / 1000` need not expect a marker."""
    try:
        return function(record)
    except (TypeError, ValueError, KeyError):
        if has_no_value(record):
            return otherwise
        raise


def held_value(getter: Getter, field: str | None, record: Any) -> tuple[float, Any] | None:
    """The time and the value, which is None at a marker. None if the record says nothing about it.

    `field` is the name of the field that `getter` returns, if that is known.
    """
    value = unless_marked(getter, record, otherwise=None)
    if value is not None:
        return ordered_s(record), None if is_marker(value) else value
    ends_hold = has_no_value(record) if field is None else states_no_value(record, field)
    return (ordered_s(record), None) if ends_hold else None


def operand_at_marker(aggregate: Aggregate[Any, Any, Any], operand: Getter, record: Any) -> Any:
    """The operand of a record without a value. A gap record only ends holds, and is not counted."""
    if is_gap_record(record) and not isinstance(aggregate, TimeWeighted):
        return None
    return unless_marked(operand, record, otherwise=None)


def without_markers(values: list[Any], numeric: Iterable[Getter], record: Any) -> list[Any]:
    """Drop a word such as `unavailable` from all columns, if a `numeric` getter returns it.

    Live devices send such words, and a table's reader keeps them in a column that has other text.
    """
    if not any(map(is_marker, values)):
        return values
    operands = (unless_marked(getter, record, otherwise=None) for getter in numeric)
    markers = list(filter(is_marker, operands))
    markers += [(ordered_s(record), marker) for marker in markers]  # as `First` and `Last` get them
    return [None if value in markers else value for value in values]
