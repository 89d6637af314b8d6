"""Gives each series one unit, across all rows and all files of a job."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from msgspec.structs import replace

from underlay.data import rules
from underlay.data.meaning import base_unit, key_of, plain_names, unit_name
from underlay.data.tables.cells import name_of
from underlay.data.tables.distinct import distinct_rows
from underlay.data.tables.layout import Layout
from underlay.data.tables.rows import device_of
from underlay.diagnostics import Diagnostic
from underlay.errors import InputError

Usage = frozenset[tuple[str, str, str]]
"""Device, kind and unit. The device or kind is empty if a heading gives the unit for all of them.

The unit is empty for rows with a blank in the column of units.
"""


def units_in(path: Path, layout: Layout) -> Usage:
    """Find the units of a table. A column of units takes a pass over the file. Raises InputError."""
    if layout.unit < 0 or not layout.value:
        fields = layout.fields if layout.wide else filter(None, [layout.value])
        return frozenset(
            (layout.device_name, field.name if layout.wide else layout.kind_name, unit_name(field.unit))
            for field in fields
            if field.unit
        )
    places = [at for at in (layout.device, *layout.tags, layout.kind, layout.unit) if at >= 0]
    heading = layout.names[layout.unit]
    kind = layout.value.name if layout.wide else layout.kind_name
    found = frozenset(
        (device_of(cells, layout), name_of(cells[layout.kind]) if layout.kind >= 0 else kind, unit)
        for cells in distinct_rows(path, layout, places, layout.value.at)
        if (unit := unit_name(cells[layout.unit] or layout.value.unit)) != heading
    )
    if layout.wide and len(layout.fields) > 1:
        if len({unit for _, _, unit in found if unit}) > 1:
            raise InputError(
                f"the column {heading!r} has several units, and several value columns could use them",
                hint="name that column alone, such as --columns temperature=NAME",
            )
        return units_in(path, replace(layout, unit=-1))
    return found


def with_one_unit(paths: Sequence[Path], layouts: Sequence[Layout], used: Sequence[Usage]) -> list[Layout]:
    """Convert the units of a kind where that is exact. Raises InputError if a series still has two."""
    of_series: dict[tuple[str, str], str] = {}
    of_kind: dict[str, dict[str, set[str]]] = {}
    for path, usage in zip(paths, used, strict=True):
        for device, kind, unit in sorted(each for each in usage if each[2]):
            other = of_series.setdefault((device, kind), unit)
            if base_unit(other) != base_unit(unit):
                series = " ".join(filter(None, (device, kind))) or "the value"
                raise InputError(
                    f"{series} is in {other} and in {unit}, which Birdhouse cannot convert",
                    file=path,
                    hint="convert one of them, or read them in separate jobs",
                )
            of_kind.setdefault(kind, {}).setdefault(base_unit(unit), set()).add(unit)
    found = []
    headings = dict(each for layout in reversed(layouts) for each in _bare_headings(layout).items())
    for layout, usage in zip(layouts, used, strict=True):
        units: dict[str, dict[str, str]] = {}
        problems: list[str] = []
        for kind, unit in sorted({each[1:] for each in usage}):
            if not unit:
                problems += _about_bare_rows(kind, of_kind.get(kind, {}))
                continue
            base = base_unit(unit)
            target = base if base in of_kind[kind][base] else min(of_kind[kind][base])
            if target != unit:
                units.setdefault(kind, {})[unit] = target
            if len(of_kind[kind]) > 1:
                listed = ", ".join(sorted(min(each) for each in of_kind[kind].values()))
                here = f" (here {unit})" if len(layouts) > 1 else ""
                problems.append(f"the devices have {kind or 'values'} in different units: {listed}{here}")
        kinds = [field.name for field in layout.fields] if layout.wide else [layout.kind_name]
        for kind in (kind for kind in kinds if kind in of_kind and kind not in {each[1] for each in usage}):
            base, others = min(of_kind[kind].items())
            target = base if base in others else min(others)
            problems.append(f"{kind or 'the value'} has no unit here, but is mixed with values in {target}")
        diagnostics = [rules.MIXED_UNITS(each) for each in problems]
        layout = layout.noting(*diagnostics, *_about_headings(layout, headings))
        found.append(replace(layout, units=units))
    return found


def _about_bare_rows(kind: str, units: Mapping[str, set[str]]) -> list[str]:
    stated = sorted({unit for each in units.values() for unit in each})
    note = f"rows of {kind or 'the value'} without a unit are not converted; others have {', '.join(stated)}"
    return [note] if len(stated) > 1 else []


def _bare_headings(layout: Layout) -> dict[str, str]:
    """By kind, the heading of its values if nothing gives their unit."""
    if layout.unit >= 0 or layout.kind >= 0:
        return {}
    fields = layout.fields if layout.wide else filter(None, [layout.value])
    return {
        field.name if layout.wide else layout.kind_name: layout.names[field.at]
        for field in fields
        if not field.unit
    }


def _about_headings(layout: Layout, first: Mapping[str, str]) -> Iterator[Diagnostic]:
    """Headings such as `power_w` and `power_kw` may differ in a unit that is not recognised as one."""
    for kind, heading in _bare_headings(layout).items():
        names = {key_of(heading), key_of(first[kind])}
        if len(names) > 1 and not names <= plain_names(kind):
            yield rules.MIXED_UNITS(
                f"{kind or 'the value'} comes from {heading!r} here and from {first[kind]!r} in another file",
                "If their units differ, add them to the column names, as in 'power (kW)'.",
            )
