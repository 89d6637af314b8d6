"""Finds the units that a message states for its readings."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from gateway.meaning import UNIT_NAMES, base_unit, is_one_of, key_of, unit_name
from gateway.observations.formats.reading import Reading
from gateway.observations.formats.values import scalar, unit_field


def with_stated_units(
    readings: list[Reading],
    values: dict[str, Any],
    fields: Mapping[str, str],
    otherwise: Callable[[Reading], Reading],
) -> list[Reading]:
    """Give each reading without a unit the one that its message states, or else pass it to `otherwise`.

    Args:
        values: the message's values, by their names with dots.
        fields: the name of each kind's field, where that is not the kind.
    """
    texts = {reading.kind: reading.value for reading in readings if isinstance(reading.value, str)}
    texts |= {name: value for name, value in values.items() if isinstance(value, str)}
    by_key = {key_of(name): text for name, text in texts.items()}
    numbers = [reading for reading in readings if type(scalar(reading.value)) in (int, float)]
    # A general field such as `unit` applies if it can mean only one number. To narrow the numbers down,
    # prefer temperatures for a temperature unit, and then a field named `value`.
    unit_key = unit_field(texts)
    if unit_key:
        unit = texts[unit_key]
        if base_unit(unit_name(unit)) == "°C":
            temperatures = [reading for reading in numbers if _is_temperature(reading)]
            numbers = temperatures or numbers
        named_value = [reading for reading in numbers if reading.kind == "value"]
        numbers = named_value or numbers
        if len(numbers) == 1 and not numbers[0].unit:
            target = numbers[0]
            others = (reading for reading in readings if reading is not target and reading.kind != unit_key)
            return [target._replace(unit=unit), *map(otherwise, others)]

    def with_unit(reading: Reading) -> Reading:
        if not reading.unit:
            field = fields.get(reading.kind, reading.kind)
            stated = _stated(reading, field, by_key)
            if stated:
                return reading._replace(unit=stated)
        return otherwise(reading)

    return list(map(with_unit, readings))


def stated_unit(reading: Reading, field: str, values: Mapping[str, Any]) -> str:
    """The unit that a message gives for one of its fields by name, or an empty string."""
    texts = {key_of(name): value for name, value in values.items() if isinstance(value, str)}
    return _stated(reading, field, texts)


def _stated(reading: Reading, field: str, texts: Mapping[str, str]) -> str:
    """The unit that another field states for a reading, or "".

    `power` may have `power_unit` or `units.power`, and `power.value` may have `power.unit`.
    """
    if type(scalar(reading.value)) not in (int, float):
        return ""
    parent, _, leaf = field.rpartition(".")
    stem = key_of(parent if leaf == "value" else field)
    if stem:
        keys = (f"{stem}unit", f"{stem}units", f"{stem}uom", f"units{stem}", f"unit{stem}")
        units = [texts[key] for key in keys if key in texts]
        if units and units[0]:
            return units[0]
    if _is_temperature(reading):
        # A temperature may share a unit field with others, in its own object or at the top level.
        names = [quantity + name for quantity in ("", "temp", "temperature") for name in UNIT_NAMES.split()]
        for prefix in (parent, ""):
            for name in names:
                unit = texts.get(key_of(prefix + name), "")
                if base_unit(unit_name(unit)) == "°C":
                    return unit
    return ""


def _is_temperature(reading: Reading) -> bool:
    _, _, last_part = reading.kind.rpartition(".")
    return is_one_of(last_part, "temperature temp")
