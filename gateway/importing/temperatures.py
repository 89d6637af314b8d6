"""Stores temperatures with a stated unit as `celsius`, so that they continue a live series."""

from __future__ import annotations

from typing import Any

from msgspec.structs import replace

from gateway.formats.reading import CELSIUS_DIGITS, is_temperature
from gateway.mapreduce.model.inputs import FileSplit
from underlay.data.meaning import unit_name
from underlay.data.tables.layout import Layout
from underlay.data.tables.units import units_in


def in_celsius(table: FileSplit) -> FileSplit:
    """The table with a layout that converts its temperatures. Events keep their cells."""
    layout = table.layout
    if not layout or layout.has_payloads or layout.shape == "events":
        return table
    units = dict(layout.units)
    for _, stated, unit in sorted(units_in(table.file, layout)):
        kind = stated or "temperature"  # a heading's unit applies to all in a column of kinds
        if unit in ("°F", "K") and is_temperature(kind):
            units[kind] = units.get(kind, {}) | {unit: "°C"}
    return replace(table, layout=replace(layout, units=units))


def with_celsius(layout: Layout, kind: str, fields: dict[str, Any]) -> dict[str, Any]:
    """A row's fields, with `celsius` in place of the value and its unit if it is such a temperature."""
    if not is_temperature(kind) or not (column := layout.value):
        return fields
    name, unit_field = column.name, layout.names[layout.unit] if layout.unit >= 0 else ""
    if layout.wide:
        name, column = "value", next(each for each in layout.fields if each.name == kind)
    targets = layout.units.get(kind, {})
    unit = unit_name(str(fields.get(unit_field) or column.unit))
    is_celsius = "°C" in (targets.values() if layout.wide and targets else [targets.get(unit, unit)])
    if not is_celsius or type(value := fields[name]) not in (int, float) or "celsius" in fields:
        return fields
    others = {key: each for key, each in fields.items() if key not in (name, unit_field)}
    return {"celsius": round(value, CELSIUS_DIGITS) if targets else value} | others
