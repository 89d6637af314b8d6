"""Recognises the records which say that a sensor has no value from their time on.

In a long table, such a row is an ordinary record whose value is None. In a wide table, a cell without a value
is no reading, and most jobs must neither count it nor compute with it. So a marker such as `unavailable`
becomes a *gap record* there, which the store keeps, and which only time-weighted jobs get. An empty cell
gives no record, because in a sparse table it only means that another sensor has reported.
"""

from __future__ import annotations

from typing import Any

import msgspec

from underlay.data.tables.cells import EMPTY_CELLS, GAP_FIELD, GAP_FIELDS

GAP_PAYLOAD = msgspec.msgpack.encode(GAP_FIELDS)


def is_gap_record(record: Any) -> bool:
    if record.payload:  # comparing bytes saves decoding them
        return bool(record.payload == GAP_PAYLOAD)
    return GAP_FIELD in record.fields


def states_no_value(record: Any, name: str) -> bool:
    """Whether a field is None because the sensor has no value, and not merely absent or left empty."""
    fields = record.fields
    return name in fields and fields[name] is None and name not in fields.get(EMPTY_CELLS, ())
