"""Reads JSON and forms under `birdhouse/DEVICE/KIND`, where an object is one reading and is stored whole.

Jobs take the field `value` for the value, or else the first field that `decode_reading` gives. Where that
would be the wrong field or a guess, the stored object gets a `value` of its own.
"""

from __future__ import annotations

from collections.abc import Container
from typing import Any

from gateway.meaning import (
    QUANTITIES,
    is_one_of,
    key_of,
    looks_like_a_time,
    names_a_source,
    names_a_unit,
    plain_names,
    temperature_unit,
    unit_name,
    value_fields,
)
from gateway.observations.formats.credentials import MASK, masked
from gateway.observations.formats.documents import check_length
from gateway.observations.formats.forms import credentials_in, numbers_in
from gateway.observations.formats.malformed import Malformed
from gateway.observations.formats.reading import Reading
from gateway.observations.formats.source import ARRIVAL, Source
from gateway.observations.formats.source_reader import missing_field
from gateway.observations.formats.timestamps import (
    Timestamp,
    check_is_current,
    has_date,
    may_be_registration,
    named_timestamp,
    timestamps_in,
)
from gateway.observations.formats.units import stated_unit
from gateway.observations.formats.values import has_failed, is_time_name, scalar, unit_field
from gateway.observations.readings import CANDIDATES
from gateway.tables.parsing.cells import GAP_FIELDS

_WRAPPERS = "values fields data readings measurements"


class ObjectReader:
    """Reads one message. Of `source`, only `time` and `timezone` apply. All methods raise Malformed."""

    def __init__(self, device: str, kind: str, source: Source, unix_now: float) -> None:
        self._device = device
        self._kind = kind
        self._time = "" if source.time == "exif" else source.time
        self._timezone = source.timezone
        self._unix_now = unix_now

    def of_json(self, message: Any) -> list[Reading]:
        """Read a batch, an object, or any other value."""
        if _is_batch(message, self._time):
            check_length(len(message))
            return [self._of_object(item, is_item=True) for item in message]
        if isinstance(message, dict) and message != GAP_FIELDS:
            return [self._of_object(message, is_item=False)]
        return [Reading(self._device, self._kind, GAP_FIELDS if has_failed(message, self._kind) else message)]

    def of_form(self, form: dict[str, Any]) -> Reading:
        """Read a form as an object with its numbers, its time and its unit, and its credentials masked."""
        fields = numbers_in(form)
        # If the value's own field has no number, no other field may take its place.
        failed = [name for name, text in form.items() if text == "" or has_failed(text, self._kind)]
        fields |= dict.fromkeys(_failed_value(self._kind, list(fields), failed))
        for name, text in form.items():
            if name not in fields and key_of(name) in ("value", key_of(self._kind)):
                fields[name] = masked(text)
        fields |= credentials_in(form)
        timestamp = self._timestamp(form, is_item=False)
        if timestamp and timestamp.field not in fields:
            fields["time"] = timestamp.unix_s
        unit_key = unit_field(form)
        if unit_key and form[unit_key]:
            fields[unit_key] = form[unit_key]
        return self._reading(fields, timestamp)

    def _of_object(self, as_sent: dict[str, Any], *, is_item: bool) -> Reading:
        fields = _unwrapped(self._kind, as_sent)
        # `time` names a field as it was sent.
        timestamp = self._timestamp(_with_nested_fields(as_sent if self._time else fields), is_item=is_item)
        if timestamp and not self._time and fields is not as_sent:  # it may be the wrapper's
            outer = timestamps_in(_with_nested_fields(as_sent), self._timezone)
            if outer and may_be_registration(timestamp, outer[0]):
                timestamp = outer[0]
        return self._reading(fields, timestamp)

    def _timestamp(self, values: dict[str, Any], *, is_item: bool) -> Timestamp | None:
        if self._time and self._time in values:
            return named_timestamp(self._time, values[self._time], self._timezone)
        if self._time == ARRIVAL:
            return None
        if self._time:
            raise missing_field(self._time, values)
        timestamps = timestamps_in(values, self._timezone)
        if timestamps:
            return timestamps[0]
        check_is_current(values, self._unix_now, is_item=is_item)
        return None

    def _reading(self, fields: dict[str, Any], timestamp: Timestamp | None) -> Reading:
        value = _with_value_beside_masks(self._kind, fields, timestamp.field if timestamp else "")
        if timestamp is None:
            return Reading(self._device, self._kind, value)
        return Reading(self._device, self._kind, value, unix_s=timestamp.unix_s, again_s=timestamp.again_s)


def _is_batch(message: Any, time_field: str = "") -> bool:
    """Whether a value is a list of objects, of which any has a time."""
    if not isinstance(message, list) or not all(isinstance(item, dict) for item in message):
        return False
    items = map(_with_nested_fields, message)
    return any((time_field and time_field in values) or has_date(values) for values in items)


def _with_value_beside_masks(kind: str, fields: dict[str, Any], time_field: str) -> dict[str, Any]:
    """Choose the value as if the masked fields were absent, and store them after the others."""
    masks = {name: value for name, value in fields.items() if value == MASK}
    if not masks:
        return _with_value(kind, fields, time_field)
    if "value" in masks:  # The kind names a credential.
        return fields
    others = {name: value for name, value in fields.items() if name not in masks}
    return (_with_value(kind, others, time_field) or {"value": None}) | masks


def _with_value(kind: str, fields: dict[str, Any], time_field: str) -> dict[str, Any]:
    """The object as it is stored, with its value in the kind's unit."""
    scalars = {name: scalar(value, name) for name, value in fields.items()}
    numbers = {name: value for name, value in scalars.items() if isinstance(value, int | float)}
    candidates = _value_candidates(kind, fields, numbers)
    in_both_scales = kind == "temperature" and sorted(map(temperature_unit, candidates)) == ["°C", "°F"]
    if in_both_scales:
        candidates = [name for name in candidates if temperature_unit(name) == "°C"]
    if len(candidates) > 1:
        return _without_value(fields | {name: scalars[name] for name in candidates}, candidates)
    if not candidates:
        _check_has_no_batch(fields)
        if numbers and is_one_of(kind, QUANTITIES):
            raise Malformed(
                f"no field is clearly the {kind}: name it {kind!r}; got {', '.join(numbers)[:200]}"
            )
        return _with_other_value(kind, fields, numbers, time_field)

    name = candidates[0]
    reading, unit_key = _value_with_unit(kind, name, fields)
    if reading.value is None or has_failed(reading.value, kind):
        return fields | {"value": None}
    if name in numbers:
        fields = fields | {name: reading.value}
    converted = {}
    has_unit = unit_key is not None or in_both_scales
    if has_unit and type(reading.value) in (int, float):
        converted = reading.with_unit()
    if "celsius" in converted:
        # The temperature in Celsius replaces the original value and its unit.
        replaced = [name, "value"]
        if unit_key:
            replaced.append(unit_key)
        fields = converted | {key: value for key, value in fields.items() if key not in replaced}
    elif name != "value" and ("value" in fields or name not in numbers):
        # Copy the value to `value` if that field holds something else, or if the value is not a number.
        fields = fields | {"value": reading.value}
    return fields


def _with_other_value(
    kind: str, fields: dict[str, Any], numbers: Container[str], time_field: str
) -> dict[str, Any]:
    """Find the value of an object in which no number suits the kind. It may be a text, such as `open`."""
    if len(fields) < 2:
        return fields
    candidates = [name for name, value in fields.items() if name != time_field and not _is_time(name, value)]
    if len(candidates) != 1:
        others = [name for name in candidates if name not in numbers and not names_a_unit(name)]
        # A field such as `type` or `name` is the value only if nothing else can be.
        unlabelled = [name for name in others if not names_a_source(name)]
        candidates = value_fields(kind, unlabelled) or value_fields(kind, others)
        if len(candidates) != 1 or not isinstance(fields[candidates[0]], str):
            return _without_value(fields, candidates)
    (name,) = candidates
    if name == next(iter(fields)):
        return fields
    if isinstance(fields[name], dict | list):
        return _without_value(fields, candidates)
    return fields | {"value": fields[name]}


def _is_time(name: str, value: Any) -> bool:
    return is_time_name(name) or looks_like_a_time(value) or has_date({"time": value})


def _without_value(fields: dict[str, Any], candidates: list[str]) -> dict[str, Any]:
    """Say that an object has no value. Its candidates tell it from a failed reading."""
    stored = fields | {"value": None}
    if any(fields[name] is not None for name in candidates):
        stored[CANDIDATES] = candidates
    return stored


def _check_has_no_batch(fields: dict[str, Any]) -> None:
    """Raise Malformed for a backlog inside an object, which would be stored as one reading of today."""
    for name, value in fields.items():
        if _is_batch(value):
            raise Malformed(
                f"the items of {name[:40]!r} have times of their own: send that list alone, "
                "or use another `topic` with a [[gateway.source]]"
            )


def _value_candidates(kind: str, fields: dict[str, Any], numbers: Container[str]) -> list[str]:
    """The fields that may hold an object's value. One that is named like the kind wins."""
    for name in fields:
        if key_of(name) == key_of(kind):
            return [name]
    # A failed reading is null, and no other field may take its place.
    possible = [name for name in fields if name in numbers or name == "value" or scalar(fields[name]) is None]
    if kind != "energy":  # only an energy meter's value grows as large as a Unix time
        possible = [name for name in possible if name == "value" or not looks_like_a_time(fields[name])]
    candidates = value_fields(kind, possible)
    failed = [name for name, value in fields.items() if has_failed(value, kind)]
    if not failed:
        return candidates
    # Without a suitable number, the value may be any text.
    rivals = possible if candidates else [name for name in fields if name not in failed]
    return _failed_value(kind, rivals, failed) or candidates


def _failed_value(kind: str, rivals: list[str], failed: list[str]) -> list[str]:
    """The field among `failed` that would be the value if it had a number, in a list of at most one.

    A text such as `N/A` need not stand for a number, so it counts only if its name suits the kind better than
    those of all `rivals`.
    """
    others = [name for name in failed if name not in rivals and not _is_label(name)]
    candidates = value_fields(kind, [name for name in rivals if not names_a_unit(name)] + others)
    return candidates[:1] if set(candidates).isdisjoint(rivals) else []


def _is_label(name: str) -> bool:
    return is_time_name(name) or names_a_unit(name) or names_a_source(name)


def _with_nested_fields(fields: dict[str, Any]) -> dict[str, Any]:
    """Add the fields of inner objects, under names such as `meta.time`."""
    all_fields = dict(fields)
    for name, inner in fields.items():
        if isinstance(inner, dict):
            all_fields |= {f"{name}.{key}": value for key, value in inner.items()}
    return all_fields


def _value_with_unit(kind: str, name: str, fields: dict[str, Any]) -> tuple[Reading, str | None]:
    """Return the reading in the field `name`, and the name of the field that states its unit.

    The second result is "" if °F or K is stated in another way, as in `temp_f`. It is None if there is no
    unit to apply.
    """
    unit_key = unit_field(fields)
    unit_in_name = temperature_unit(name) if kind == "temperature" else ""
    value = scalar(fields[name], kind if name == "value" else name)
    unit = fields[unit_key] if unit_key else unit_in_name
    reading = Reading("", kind, value, unit)
    if not reading.unit:
        stated = stated_unit(reading, name, _with_nested_fields(fields))
        if unit_name(stated) in ("°F", "K"):
            reading = reading._replace(unit=stated)
            for key, text in fields.items():
                if text == stated:
                    return reading, key
            return reading, ""
    if unit_key or unit_in_name in ("°F", "K"):
        return reading, unit_key
    return reading, None


def _unwrapped(kind: str, fields: dict[str, Any]) -> dict[str, Any]:
    """Move the fields of a wrapper object to the top level, as in `{"values": {"temperature": 21}}`.

    A wrapper is named like the kind or like one of `_WRAPPERS`. Other inner objects may be separate sensors.
    """
    nested = [name for name, value in fields.items() if isinstance(value, dict)]
    wrappers = [name for name in nested if key_of(name) == key_of(kind)]
    if not wrappers:
        top_level_numbers = (name for name in fields if _is_number(fields[name]))
        if not value_fields(kind, top_level_numbers):
            wrappers = [name for name in nested if is_one_of(name, _WRAPPERS)]
    if len(wrappers) != 1:
        return fields
    wrapper = wrappers[0]
    inner_fields: dict[str, Any] = fields[wrapper]
    # Unwrap only if one of the inner fields is named like the kind's value.
    if plain_names(kind).isdisjoint(map(key_of, inner_fields)):
        return fields
    outer_fields = {name: value for name, value in fields.items() if name != wrapper}
    return outer_fields | inner_fields


def _is_number(value: Any) -> bool:
    return isinstance(scalar(value), int | float) and not looks_like_a_time(scalar(value))
