"""Finds what a chart draws of one payload: a number with its unit, a state, or a break in the line."""

from __future__ import annotations

from math import isfinite, nan
from typing import Any, NamedTuple

from msgspec.msgpack import encode

from edge.observation import Observation, ObservationId
from gateway.delivery.reading_values import main_value
from gateway.devices.values import has_value
from gateway.mapreduce.inputs.payload_units import unit_in_name
from gateway.meaning import UNIT_NAMES, is_one_of
from gateway.observations.readings import GAP_PAYLOAD, decode_reading, is_unclear

STATE_CHARACTERS_MAX = 24


class Label(NamedTuple):
    """The unit of a number, which may be empty, or else the name of a state in lower case."""

    unit: str = ""
    state: str = ""
    is_break: bool = False


BREAK = Label(is_break=True)
"""The label of a failed reading, and of a value that no chart can draw, such as a long text."""


class ChartValue(NamedTuple):
    """`number` is 0 for a state or a break. It is NaN if the payload says nothing about the chart's field."""

    number: float
    label: Label
    fields: tuple[str, ...]
    """The payload's fields that a chart can draw."""


def chart_value(kind: str, payload: bytes, field: str) -> ChartValue:
    """Read one field of a payload. Without `field`, read the value that a job would use."""
    reading = decode_reading(kind, payload)
    if isinstance(reading, int | float):
        reading = {"value": reading}
    elif not isinstance(reading, dict) or payload == GAP_PAYLOAD:
        reading = {}
    fields = _flattened(reading)
    drawable = tuple(name for name, value in fields.items() if _is_drawable(name, value))
    # A chosen field is judged alone, because one sensor of several may fail.
    judged = encode({"value": fields[field]}) if field and field in fields else payload
    if not has_value(Observation(ObservationId("", 0), kind, 0.0, 0.0, judged)):
        return ChartValue(0.0, BREAK, drawable)

    # `decode_reading` puts the value's field first.
    value_name = "value" if "value" in reading else next(iter(reading), "")
    name = field or value_name
    value = fields.get(name)
    if name == value_name and value is not None and _is_clear(kind, reading, value):
        unit = main_value(kind, payload).unit
    elif field and value is not None:
        unit = unit_in_name(field.rpartition(".")[2])
    else:
        return ChartValue(nan, Label(), drawable)
    if name in drawable and _state(value):
        return ChartValue(0.0, Label(state=_state(value)), drawable)
    if name in drawable and isfinite(value):
        return ChartValue(float(value), Label(unit), drawable)
    return ChartValue(0.0, BREAK, drawable)


def _is_clear(kind: str, reading: dict[Any, Any], value: Any) -> bool:
    """Whether no other field competes with `value` for being the kind's value."""
    if isinstance(value, str):
        return "value" in reading or len(reading) == 1
    return not is_unclear(kind, reading)


def _flattened(reading: dict[Any, Any]) -> dict[str, Any]:
    """Return the fields of an object. Those of inner objects have names such as `power.total`."""
    fields = {}
    objects = [("", reading)]
    while objects:
        prefix, inner = objects.pop()
        for name, value in inner.items():
            if isinstance(value, dict):
                objects.append((f"{prefix}{name}.", value))
            else:
                fields[f"{prefix}{name}"] = value
    return fields


def _is_drawable(name: str, value: Any) -> bool:
    if isinstance(value, int | float):
        return True
    return bool(_state(value)) and not is_one_of(name.rpartition(".")[2], UNIT_NAMES)


def _state(value: Any) -> str:
    """Return the name of a state, or nothing for any other value. Devices' ON and OFF are stored as booleans.

    >>> _state(True), _state("Open"), _state(1)
    ('on', 'open', '')
    """
    if isinstance(value, bool):
        return "on" if value else "off"
    if isinstance(value, str) and len(value) <= STATE_CHARACTERS_MAX:
        return value.casefold()
    return ""
