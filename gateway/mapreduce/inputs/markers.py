"""Recognises the records which say that a sensor has no value from their time on.

In a long table, such a row is an ordinary record whose value is None. In a wide table, a cell without a value
is no reading, and most jobs must neither count it nor compute with it. So a marker such as `unavailable`
becomes a *gap record* there, which the store keeps, and which only time-weighted jobs get. An empty cell
gives no record, because in a sparse table it only means that another sensor has reported. In a row
without any value, no sensor has, so its empty cells are markers.
"""

from __future__ import annotations

from typing import Any

import msgspec

from gateway.observations.readings import GAP_PAYLOAD, value_candidates
from gateway.tables.parsing.cells import EMPTY_CELLS, GAP_FIELD, is_marker

_NULL_PAYLOAD = msgspec.msgpack.encode(None)


def is_gap_record(record: Any) -> bool:
    if record.payload:  # comparing bytes saves decoding them
        return bool(record.payload == GAP_PAYLOAD)
    return GAP_FIELD in record.fields


def has_no_value(record: Any) -> bool:
    """Whether a record has a marker or null in place of its value. A photograph has neither."""
    fields = record.fields
    if not fields:
        return bool(record.payload == _NULL_PAYLOAD)
    if value_candidates(record.payload):  # The sensor works, and a job can choose a field.
        return False
    # Reading `record.value` would tell the checks of units and series that the job uses it.
    name = "value" if "value" in fields else next(iter(fields))
    return states_no_value(record, name) or is_marker(fields[name])


def states_no_value(record: Any, name: str) -> bool:
    """Whether a field is None because the sensor has no value, and not merely absent or left empty."""
    fields = record.fields
    return name in fields and fields[name] is None and name not in fields.get(EMPTY_CELLS, ())
