"""Gives each series one unit, across all rows and all files of a job.

In a *wide* table, each column of numbers is a kind of reading. In a *long* one, each row is one reading (see
`roles`).
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

from msgspec.structs import replace

from underlay.data import rules
from underlay.data.meaning import base_unit, common_unit, key_of, plain_names, unit_name
from underlay.data.tables.ambiguity import Ambiguous
from underlay.data.tables.columns.views import (
    EVERYTHING,
    Wanted,
    columns_read,
    find_column,
    kinds_read,
    value_question,
)
from underlay.data.tables.detecting.distinct import distinct_rows
from underlay.data.tables.layout import Field, Layout
from underlay.data.tables.parsing.cells import is_marker, name_of
from underlay.data.tables.parsing.rows import device_of
from underlay.diagnostics import Diagnostic
from underlay.errors import InputError

Usage = frozenset[tuple[str, str, str]]
"""Device, kind and unit. The device or kind is empty if a heading gives the unit for all of them.

The unit is empty for rows with a blank in the column of units.
"""


def units_in(path: Path, layout: Layout) -> Usage:
    """Find the units of a table. A column of units takes a pass over the file. Raises InputError."""
    if layout.unit < 0 or not layout.value or len(_values(layout)) > 1:
        return frozenset(
            (layout.device_name, kind, unit_name(field.unit)) for kind, field in _values(layout) if field.unit
        )
    places = [at for at in (layout.device, *layout.tags, layout.kind, layout.unit) if at >= 0]
    heading = layout.names[layout.unit]
    kind = layout.value.name if layout.wide else layout.kind_name
    entries = []
    for cells in distinct_rows(path, layout, places, layout.value.at):
        unit = unit_name(cells[layout.unit] or layout.value.unit)
        if unit == heading:  # a repeated header
            continue
        if is_marker(unit) and not unit.isalpha():  # `nA` and `MM` are units
            if is_marker(cells[layout.value.at].strip()):
                continue
            unit = ""
        if layout.kind >= 0:
            kind = name_of(cells[layout.kind])
        entries.append((device_of(cells, layout), kind, unit))
    return frozenset(entries)


def shared_units(path: Path, layout: Layout) -> Usage:
    """The units in a column that several columns of values could share. Raises InputError."""
    described = _described(layout)
    if not described:
        return frozenset()
    return units_in(path, replace(layout, fields=(described[0],)))


def mixed_kinds(used: Sequence[Usage]) -> dict[str, bool]:
    """The kinds that have several units, and whether one file or one device has several."""
    units = defaultdict[tuple[str, int | str | None], set[str]](set)
    for file, usage in enumerate(used):
        for device, kind, unit in sorted(usage):
            for scope in (None, file, device):
                units[kind, scope].add(unit)
    mixed: dict[str, bool] = {}
    for (kind, scope), names in units.items():
        if len(names - {""}) > 1:
            mixed[kind] = mixed.get(kind, False) or scope is not None
    return mixed


def with_unit_assigned(layout: Layout, mixed: dict[str, bool], wanted: Wanted) -> Layout:
    """Decide what a column of units describes, if there are several columns of values. Raises Ambiguous.

    The column is ignored while it has one unit in all files. Otherwise it describes the values before it,
    as in `Usage,Unit,Cost`. These become the only kind, so that the readers convert them.
    """
    described = _described(layout)
    if not described or described[0].name not in mixed:
        return layout
    read = columns_read(layout, wanted)
    problem = f"the column {layout.names[layout.unit]!r} has several units"
    question = value_question(layout, described)
    heading = layout.names[described[0].at]
    if any(field.at in read for field in described):
        if len(described) == 1 and kinds_read(layout, wanted) in ([], described):
            guess = rules.COLUMN_GUESSED(f"{problem}, which are taken as those of {heading!r}")
            if layout.shape == "readings":  # copies of a reading may still differ in the other kinds
                others = (field.at for field in layout.fields if field not in described)
                layout = replace(layout, bookkeeping=(*layout.bookkeeping, *others))
            return replace(layout, fields=tuple(described)).noting(guess)
        if mixed[described[0].name]:
            raise Ambiguous(f"{problem}, and several value columns could use them", question.choices)
    for field in layout.fields:
        if field.at in read and not field.unit:
            name = layout.names[field.at]
            hint = f"If they are its units, use --columns 'value={name}'."
            layout = layout.noting(rules.MIXED_UNITS(f"{problem}, but {name!r} is not converted", hint))
    return layout


def with_one_unit(
    paths: Sequence[Path], layouts: Sequence[Layout], used: Sequence[Usage], wanted: Wanted = EVERYTHING
) -> list[Layout]:
    """Convert the units of a kind where that is exact.

    Raises InputError if a series still has two, and the job may combine them.
    """
    unconvertible = _unconvertible(paths, layouts, used, wanted)
    used = [frozenset(entry for entry in usage if entry[1] not in unconvertible) for usage in used]
    targets = _targets(used)
    first_headings: dict[str, str] = {}
    converted = []
    alone = len(layouts) == 1
    for layout, usage in zip(layouts, used, strict=True):
        file_units = sorted({(kind, unit) for _, kind, unit in usage})
        units: dict[str, dict[str, str]] = {}
        for kind, unit in file_units:
            if unit and targets[kind][unit] != unit:
                units.setdefault(kind, {})[unit] = targets[kind][unit]
        problems = [
            rules.MIXED_UNITS(problem) for problem in _unconverted(layout, file_units, targets, alone=alone)
        ]
        layout = replace(layout, units=units, row_units=_row_units(layout, usage, targets))
        converted.append(layout.noting(*problems, *_about_headings(layout, first_headings)))
    return converted


def units_as_read(layout: Layout) -> Iterator[tuple[str, str, str]]:
    """The devices, kinds and units of a planned table's values, after conversion. See `Usage`."""
    if layout.row_units:
        for device, kind, unit in layout.row_units:
            if layout.kind < 0:
                kind, _ = _values(layout)[0]  # a job may have given the only kind another spelling
            yield device, kind, unit
        return
    is_one_device = layout.device < 0 and not layout.tags and not layout.device_prefix
    device = layout.device_name if is_one_device else ""
    for kind, field in _values(layout):
        unit = heading_unit(layout, field)
        targets = layout.units.get(kind) or layout.units.get("", {})
        if not field.text:
            yield device, kind, targets.get(unit, unit)


def heading_unit(layout: Layout, field: Field) -> str:
    """The unit in a column's heading, or its target in `Layout.column_units`."""
    unit = unit_name(field.unit)
    return layout.column_units.get(field.at, {}).get(unit, unit)


def may_differ_in_unit(kind: str, names: Iterable[str]) -> bool:
    """Names such as `power_w` and `power_kw` may differ in a unit that is not recognised as one."""
    keys = set(map(key_of, names))
    return len(keys) > 1 and not keys <= plain_names(kind)


def _values(layout: Layout) -> list[tuple[str, Field]]:
    """The kinds and their columns."""
    if layout.wide:
        return [(field.name, field) for field in layout.fields]
    return [(layout.kind_name, layout.value)] if layout.value else []


def _described(layout: Layout) -> list[Field]:
    """Which of several columns of values a column of units may describe."""
    if layout.unit < 0 or len(_values(layout)) < 2:
        return []
    fields = [field for field in layout.fields if not field.unit]
    before = [field for field in fields if field.at < layout.unit]
    return before or list(layout.fields)


def _row_units(
    layout: Layout, usage: Usage, targets: dict[str, dict[str, str]]
) -> tuple[tuple[str, str, str], ...]:
    """Compute `Layout.row_units`.

    Devices are listed only for kinds that keep several units, because a layout is sent in messages and must
    stay small.
    """
    if layout.unit < 0 or len(_values(layout)) != 1:
        return ()
    as_read = set()
    for device, kind, unit in sorted(usage):
        has_several_units = len(set(targets[kind].values())) > 1
        listed_device = device if has_several_units else ""
        as_read.add((listed_device, kind, targets[kind].get(unit, unit)))
    return tuple(sorted(as_read))


def _unconvertible(
    paths: Sequence[Path], layouts: Sequence[Layout], used: Sequence[Usage], wanted: Wanted
) -> set[str]:
    """The kinds of which a series has units that do not convert. Raises InputError if that matters."""
    first_units: dict[tuple[str, str], str] = {}
    kinds = set()
    for path, layout, usage in zip(paths, layouts, used, strict=True):
        for device, kind, unit in sorted(usage):
            if not unit:
                continue
            other = first_units.setdefault((device, kind), unit)
            if base_unit(other) == base_unit(unit):
                continue
            if _may_combine(layout, kind, wanted):
                series = " ".join(filter(None, (device, kind))) or "the value"
                problem = f"{series} is in {other} and in {unit}, which Birdhouse cannot convert"
                raise InputError(
                    problem, file=path, hint="convert one of them, or read them in separate jobs"
                )
            kinds.add(kind)
    return kinds


def _may_combine(layout: Layout, kind: str, wanted: Wanted) -> bool:
    """Whether a job may read a kind's values without their column of units."""
    inspected = filter(None, (find_column(layout, name) for name in wanted.inspected))
    if any(field.at == layout.unit for field in inspected):
        return False
    read = columns_read(layout, wanted)
    return any(field.at in read for name, field in _values(layout) if name == kind or not layout.wide)


def _targets(used: Sequence[Usage]) -> dict[str, dict[str, str]]:
    """By kind and unit, the unit to convert to."""
    convertible_units: dict[tuple[str, str], set[str]] = {}
    for usage in used:
        for _, kind, unit in sorted(usage):
            if unit:
                convertible_units.setdefault((kind, base_unit(unit)), set()).add(unit)
    targets = defaultdict[str, dict[str, str]](dict)
    for (kind, _), units in convertible_units.items():
        targets[kind] |= dict.fromkeys(sorted(units), common_unit(units))
    return targets


def _unconverted(
    layout: Layout, file_units: list[tuple[str, str]], targets: dict[str, dict[str, str]], *, alone: bool
) -> Iterator[str]:
    """Describe the units that stay mixed. `file_units` has the kinds and units of one file."""
    for kind, unit in file_units:
        final_units = sorted(set(targets[kind].values()))
        if not unit and len(targets[kind]) > 1:
            stated = ", ".join(sorted(targets[kind]))
            yield f"rows of {kind or 'the value'} without a unit are not converted; others have {stated}"
        elif len(final_units) > 1:
            here = "" if alone else f" (here {unit})"
            yield f"the devices have {kind or 'values'} in different units: {', '.join(final_units)}{here}"
    kinds = [layout.kind_name]
    if layout.wide:
        kinds = [field.name for field in layout.fields]
    for kind in kinds:
        others = targets[kind].values()
        if others and kind not in dict(file_units):
            yield f"{kind or 'the value'} has no unit here, but is mixed with values in {min(others)}"


def _about_headings(layout: Layout, first: dict[str, str]) -> Iterator[Diagnostic]:
    """Warn if files have one kind under different headings without units, such as `power_w` and `power_kw`.

    `first` collects each kind's first such heading across calls.
    """
    if layout.unit >= 0 or layout.kind >= 0:
        return
    for kind, field in _values(layout):
        if field.unit:
            continue
        heading = layout.names[field.at]
        first.setdefault(kind, heading)
        if may_differ_in_unit(kind, (heading, first[kind])):
            yield rules.MIXED_UNITS(
                f"{kind or 'the value'} comes from {heading!r} here and from {first[kind]!r} in another file",
                "If their units differ, add them to the column names, as in 'power (kW)'.",
            )
