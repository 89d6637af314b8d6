"""Finds what a chart draws of one payload: a number with its unit, or a state."""

from __future__ import annotations

from math import nan
from typing import Any, NamedTuple

from gateway.delivery.reading_values import main_value
from gateway.mapreduce.inputs.payload_units import unit_in_name
from gateway.observations.readings import decode_reading, is_unclear
from underlay.data.meaning import UNIT_NAMES, is_one_of

STATE_CHARACTERS_MAX = 24


class Label(NamedTuple):
    """The unit of a number, which may be empty, or else the name of a state in lower case."""

    unit: str = ""
    state: str = ""


class ChartValue(NamedTuple):
    """`number` is NaN if there is nothing to draw, and 0 for a state."""

    number: float
    label: Label
    fields: tuple[str, ...]
    """The payload's fields that a chart can draw."""


def chart_value(kind: str, payload: bytes, field: str) -> ChartValue:
    """Read one field of a payload. Without `field`, read the value that a job would use."""
    reading = decode_reading(kind, payload)
    if isinstance(reading, int | float):
        reading = {"value": reading}
    elif not isinstance(reading, dict):
        reading = {}
    fields = _drawable_fields(reading)
    # `decode_reading` puts the value's field first.
    value_name = "value" if "value" in reading else next(iter(reading), "")
    value = fields.get(field or value_name)
    is_value = field in ("", value_name) and value is not None and _is_clear(kind, reading, value)
    if is_value:
        unit = main_value(kind, payload).unit
    elif field:
        unit = unit_in_name(field.rpartition(".")[2])
    else:
        value, unit = None, ""
    names = tuple(fields)
    if state := _state(value):
        return ChartValue(0.0, Label(state=state), names)
    if isinstance(value, int | float):
        return ChartValue(float(value), Label(unit), names)
    return ChartValue(nan, Label(), names)


def _is_clear(kind: str, reading: dict[Any, Any], value: Any) -> bool:
    """Whether no other field competes with `value` for being the kind's value."""
    if isinstance(value, str):
        return "value" in reading or len(reading) == 1
    return not is_unclear(kind, reading)


def _drawable_fields(reading: dict[Any, Any]) -> dict[str, Any]:
    """Return the numbers and states of an object. Those of inner objects have names such as `power.total`."""
    fields = {}
    objects = [("", reading)]
    while objects:
        prefix, inner = objects.pop()
        for name, value in inner.items():
            if isinstance(value, dict):
                objects.append((f"{prefix}{name}.", value))
            elif isinstance(value, int | float) or (_state(value) and not is_one_of(str(name), UNIT_NAMES)):
                fields[f"{prefix}{name}"] = value
    return fields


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
