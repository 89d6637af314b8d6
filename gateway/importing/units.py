"""Stores a stated unit as live ingest does, and keeps an import from changing the unit of a series."""

from __future__ import annotations

from typing import Any

import msgspec

from gateway.api_client import ApiClient, ApiError
from gateway.formats.reading import CELSIUS_DIGITS, Reading, is_temperature
from gateway.formats.values import unit_field, unit_of
from gateway.importing.results import ImportFailed
from underlay.data.meaning import key_of, plain_names, unit_name
from underlay.data.tables.layout import Layout
from underlay.errors import InputError


def with_unit(layout: Layout, kind: str, fields: dict[str, Any], converted: set[str]) -> dict[str, Any]:
    """A row's fields with the unit of its value. A unit that becomes °C is added to `converted`."""
    column = next(each for each in layout.fields if each.name == kind) if layout.wide else layout.value
    if not column:
        return fields
    name, unit_key = "value" if layout.wide else column.name, unit_field(fields) or "unit"
    unit = str(fields.get(unit_key) or column.unit)
    if not unit or type(value := fields[name]) not in (int, float):
        return fields
    if targets := layout.units.get(kind) or layout.units.get(""):  # the row reader has applied them
        unit = targets.get(unit_name(unit), unit)
        value = round(value, CELSIUS_DIGITS) if unit == "°C" else value
    live = Reading("", kind, value, unit).with_unit()
    if "celsius" in live and unit_name(unit) != "°C":
        converted.add(unit_name(unit))
        value, unit = live["celsius"], "°C"
    others = {key: each for key, each in fields.items() if key not in (name, unit_key)}
    is_bare = layout.wide or (len(fields) == 1 and key_of(name) in plain_names(kind))
    if is_bare or (is_temperature(kind) and "celsius" in live and "celsius" not in others):
        return live | others
    return fields | {name: value, unit_key: unit}


def check_units(client: ApiClient, units: dict[tuple[str, str], list[str]]) -> None:
    """Raise InputError if the first stored reading of a device and kind states a unit that the files lack."""
    for (device, kind), own in units.items():
        try:
            first = client.request("GET", f"/api/v1/devices/{device}/{kind}/observations?limit=1")
        except ApiError as error:
            raise ImportFailed(f"{error}; nothing was stored") from error
        found = msgspec.json.decode(first)["observations"]
        if found and (stored := unit_of(found[0]["payload"])) not in ("", *own):
            problem = f"{device} {kind} is stored in {stored}, but the files have it in {own[0]}"
            raise InputError(problem, hint="convert the values, or give them another device or kind")
