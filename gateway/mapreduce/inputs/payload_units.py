"""Finds and converts the unit that a stored or exported reading states."""

from __future__ import annotations

from functools import lru_cache
from typing import TYPE_CHECKING, Any

from gateway.mapreduce.data.records import Record
from gateway.meaning import UNIT_NAMES, base_unit, convert, is_one_of, temperature_unit, unit_name
from gateway.observations.readings import is_event

if TYPE_CHECKING:
    from gateway.mapreduce.inputs.units import Targets


class Converter:
    """Converts records in place."""

    def __init__(self, targets: Targets = ()) -> None:
        self._targets: dict[str, dict[str, str]] = {}
        for kind, unit in targets:
            if isinstance(unit, str):
                self._targets.setdefault(kind, {})[base_unit(unit)] = unit
        self.applied: set[tuple[str, str]] = set()
        """The targets to which a value was converted."""

    def __call__(self, record: Record) -> Record:
        if record.kind not in self._targets:
            return record
        unit = stated_unit(record)
        if not unit:
            return record
        target = self._targets[record.kind].get(base_unit(unit), unit)
        if target == unit:
            return record
        fields = record.fields
        number_field, unit_field = _roles(tuple(fields))
        value = convert(fields[number_field], unit, target)
        if isinstance(fields.get(unit_field), str):
            fields.update({number_field: value, unit_field: target})
        else:  # a field such as `temp_f` must keep the unit in its name
            fields.update({"value": value, unit_field or "unit": target})
        fields.update(dict.fromkeys(record.added_fields, value))  # the job's names for it (`row_kinds`)
        # `Record.value` is cached, and must be computed again.
        record.__dict__.pop("value", None)
        self.applied.add((record.kind, target))
        return record


def stated_unit(record: Record) -> str | None:
    """The unit of a record's number, which may be empty. None for an event, or if there is no number."""
    fields = record.fields
    if not fields or is_event(record.payload):
        return None
    number_field, unit_field = _roles(tuple(fields))
    if type(fields[number_field]) not in (int, float):
        return None
    unit = fields.get(unit_field)
    if isinstance(unit, str):
        return unit_name(unit)
    return unit_in_name(str(number_field))


def value_field(record: Record) -> Any:
    """The name of the field behind `record.value`. The record must have fields."""
    number_field, _ = _roles(tuple(record.fields))
    return number_field


@lru_cache(maxsize=1024)
def unit_in_name(field: str) -> str:
    """The unit that a field's name states. A single letter may mean anything.

    >>> [unit_in_name(name) for name in ("celsius", "temp_f", "percent", "f", "value")]
    ['°C', '°F', '%', '', '']
    """
    if field == "percent":
        return "%"
    return temperature_unit(field) if len(field) > 1 else ""


@lru_cache(maxsize=1024)
def _roles(names: tuple[Any, ...]) -> tuple[Any, str]:
    """The names of the value's field and of the unit's field. The second is empty if there is none."""
    number_field = "value" if "value" in names else names[0]
    for name in names:
        if is_one_of(str(name), UNIT_NAMES):
            return number_field, name
    return number_field, ""
