"""What the list of devices needs to know about a payload: whether it has a value, and which."""

from __future__ import annotations

import re

from edge.observation import Observation
from gateway.delivery.reading_values import main_value, one_line
from gateway.meaning import value_fields
from gateway.messages import Latest, ValueSummary
from gateway.observations.formats.credentials import MASK
from gateway.observations.formats.values import has_failed
from gateway.observations.readings import (
    MAP_OR_ARRAY,
    is_event,
    numeric_fields,
    value_candidates,
    whole_value,
)

_NIL = b"\xc0"
_NOT_FINITE = re.compile(rb"\xcb[\x7f\xff][\xf0-\xff].{6}|\xca[\x7f\xff][\x80-\xff]..", re.DOTALL)
_MAY_HAVE_FAILED = re.compile(rb"[\xc0\xca]|\xcb[\x7f\xff]|(?i:nan|inf|ovf|null|unavailable|n/a)")
"""A payload without these bytes has no null and no failed number, so there is no need to decode it."""
_SUMMARIZED_BYTES_MAX = 64 * 1024
"""Decoding a larger payload would hold up the other senders."""


def has_value(observation: Observation) -> bool:
    """Whether an observation is a valid reading, and not that of a failed sensor.

    A sensor has failed if its value is null, as in a gap record, or not finite. If several fields of an
    object could be the value, none of them may have failed. If none could, one that has not failed is enough.
    """
    payload = observation.payload
    if not MAP_OR_ARRAY.match(payload):
        return payload != _NIL and not _NOT_FINITE.fullmatch(payload)
    if len(payload) > _SUMMARIZED_BYTES_MAX or not _MAY_HAVE_FAILED.search(payload) or is_event(payload):
        return True
    fields = whole_value(payload)
    if not isinstance(fields, dict):
        return True
    failed = {name for name, value in fields.items() if value is None or has_failed(value)}
    named = [name for name in ("value", observation.kind) if name in fields]
    candidates = (
        value_candidates(payload)
        or named[:1]
        or value_fields(observation.kind, map(str, numeric_fields(fields)))
    )
    if candidates:
        return failed.isdisjoint(candidates)
    return not failed or any(name not in failed and value != MASK for name, value in fields.items())


def summarize(observation: Observation) -> ValueSummary | None:
    """Summarize a payload that is too long to be cached. None unless it is an object or a list."""
    if not MAP_OR_ARRAY.match(observation.payload):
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
