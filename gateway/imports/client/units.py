"""Stores a stated unit as live ingest does, and keeps an import from changing the unit of a series."""

from __future__ import annotations

from typing import Any

import msgspec

from gateway.api_client import ApiClient, ApiError
from gateway.imports.client.results import ImportFailed
from gateway.meaning import key_of, plain_names, unit_name
from gateway.observations.formats.reading import CELSIUS_DIGITS, Reading, is_temperature
from gateway.observations.formats.values import unit_field, unit_of
from gateway.tables.layout import Layout
from underlay.errors import InputError


def with_unit(layout: Layout, kind: str, fields: dict[str, Any], converted: set[str]) -> dict[str, Any]:
    """A row's fields with the unit of its value. A unit that becomes °C is added to `converted`."""
    if layout.wide:
        column = next(field for field in layout.fields if field.name == kind)
        name = "value"
    else:
        value_column = layout.value
        if not value_column:
            return fields
        column = value_column
        name = value_column.name
    unit_key = unit_field(fields) or "unit"
    unit = str(fields.get(unit_key) or column.unit)
    if not unit or type(fields[name]) not in (int, float):
        return fields

    value = fields[name]
    conversions = layout.units.get(kind) or layout.units.get("")
    if conversions:  # the row reader has applied them
        unit = conversions.get(unit_name(unit), unit)
        if unit == "°C":
            value = round(value, CELSIUS_DIGITS)
    live_fields = Reading("", kind, value, unit).with_unit()  # as live ingest would store them
    if "celsius" in live_fields and unit_name(unit) != "°C":
        converted.add(unit_name(unit))
        value = live_fields["celsius"]
        unit = "°C"
    others = {key: cell for key, cell in fields.items() if key not in (name, unit_key)}
    # Use the form of live ingest if the value's heading adds nothing, or if the value is a temperature.
    if layout.wide or (len(fields) == 1 and key_of(name) in plain_names(kind)):
        return live_fields | others
    if is_temperature(kind) and "celsius" in live_fields and "celsius" not in others:
        return live_fields | others
    return fields | {name: value, unit_key: unit}


def check_units(client: ApiClient, units: dict[tuple[str, str], list[str]]) -> None:
    """Raise InputError if the first stored reading of a device and kind states a unit that the files lack."""
    for (device, kind), file_units in units.items():
        try:
            first = client.request("GET", f"/api/v1/devices/{device}/{kind}/observations?limit=1")
        except ApiError as error:
            raise ImportFailed(f"{error}; nothing was stored") from error
        first_stored = msgspec.json.decode(first)["observations"]
        if not first_stored:
            continue
        stored_unit = unit_of(first_stored[0]["payload"])
        if stored_unit and stored_unit not in file_units:
            problem = f"{device} {kind} is stored in {stored_unit}, but the files have it in {file_units[0]}"
            raise InputError(problem, hint="convert the values, or give them another device or kind")
