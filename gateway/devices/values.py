"""What the list of devices needs to know about a payload: whether it has a value, and which."""

from __future__ import annotations

import re

from edge.observation import Observation
from gateway.delivery.reading_values import main_value, one_line
from gateway.messages import Latest, ValueSummary
from gateway.observations.readings import is_event, value_candidates, whole_value

_NIL = b"\xc0"
_MAP_OR_ARRAY = re.compile(rb"[\x80-\x9f\xdc-\xdf]")
"""How they start in msgpack."""
_SUMMARIZED_BYTES_MAX = 64 * 1024
"""Decoding a larger payload would hold up the other senders."""


def has_value(observation: Observation) -> bool:
    """Whether an observation is a valid reading, and not that of a failed sensor.

    A sensor has failed if its value is null, as in a gap record. The value of an object is its field `value`,
    or else the field that is named like the kind. An object without either has failed if all fields are null.
    """
    payload = observation.payload
    if not _MAP_OR_ARRAY.match(payload):
        return payload != _NIL
    if _NIL not in payload:  # Without this byte nothing is null, so there is no need to decode.
        return True
    if len(payload) > _SUMMARIZED_BYTES_MAX or is_event(payload):
        return True
    fields = whole_value(payload)
    if not isinstance(fields, dict):
        return True
    if value_candidates(payload):
        # The gateway noted that several fields could be the value. The sensor works, although none is chosen.
        return True
    for name in ("value", observation.kind):
        if name in fields:
            return fields[name] is not None
    return any(value is not None for value in fields.values())


def summarize(observation: Observation) -> ValueSummary | None:
    """Summarize a payload that is too long to be cached. None unless it is an object or a list."""
    if not _MAP_OR_ARRAY.match(observation.payload):
        return None
    if len(observation.payload) > _SUMMARIZED_BYTES_MAX:
        return ValueSummary()
    main = main_value(observation.kind, observation.payload)
    number = main.value if isinstance(main.value, int | float) else None
    return ValueSummary(number, one_line(main.unit), main.text)


def value_of(latest: Latest) -> ValueSummary:
    """The value of a device's latest observation, whether or not its payload is cached."""
    if latest.summary:
        return latest.summary
    main = main_value(latest.kind, latest.payload)
    return ValueSummary(main.value, main.unit, main.text)
