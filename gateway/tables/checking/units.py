"""Gives each series one unit, across all rows and all files of a job.

In a *wide* table, each column of numbers is a kind of reading. In a *long* one, each row is one reading (see
`roles`).
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

from msgspec.structs import replace

from gateway.meaning import base_unit, common_unit, key_of, plain_names, unit_name
from gateway.tables import rules
from gateway.tables.ambiguity import Ambiguous, Choice, column_argument
from gateway.tables.columns.views import EVERYTHING, Wanted, columns_read, find_column, kinds_read
from gateway.tables.detecting.distinct import distinct_rows
from gateway.tables.layout import Field, Layout
from gateway.tables.options import TableOptions
from gateway.tables.parsing.cells import is_marker, name_of
from gateway.tables.parsing.rows import device_of
from underlay.diagnostics import Diagnostic
from underlay.errors import InputError
from underlay.wording import abridged_list

Usage = frozenset[tuple[str, str, str]]
"""Device, kind and unit. The device or kind is empty if a heading gives the unit for all of them.

The unit is empty for rows with a blank in the column of units.
"""
_UNITS_LIKE_MARKERS = ("nA", "MM")
_SHOWN_COLUMNS = 3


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
        if is_marker(unit) and unit not in _UNITS_LIKE_MARKERS:
            if is_marker(cells[layout.value.at].strip()):
                continue
            unit = ""
        if layout.kind >= 0:
            kind = name_of(cells[layout.kind])
        entries.append((device_of(cells, layout), kind, unit))
    return frozenset(entries)


def shared_units(path: Path, layout: Layout) -> Usage:
    """The units in a column, for each of several kinds that it may describe. Raises InputError."""
    if layout.unit < 0 or len(_values(layout)) < 2:
        return frozenset()
    # Every row with a unit counts, whichever of its values are blank.
    usage = units_in(path, replace(layout, fields=(Field("", layout.unit),)))
    fitting = {"", *(unit for _, _, unit in usage)}
    kinds = [field.name for field in layout.fields if unit_name(field.unit) in fitting]
    return frozenset((device, kind, unit) for device, _, unit in usage for kind in kinds)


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


def with_unit_assigned(layout: Layout, shared: Usage, mixed: dict[str, bool], wanted: Wanted) -> Layout:
    """Decide what a column of units describes, if there are several columns of values. Raises Ambiguous.

    The column is ignored while it has one unit in all files. If only one column of numbers fits it, that
    becomes the only kind, so that the readers convert it. Otherwise a job that reads such a column gets a
    question or a warning. `shared` is the file's `shared_units`.
    """
    kinds = {kind for _, kind, _ in shared}
    fitting = [field for field in layout.fields if field.name in kinds]
    places = columns_read(layout, wanted)
    read = [field for field in fitting if field.at in places and field.name in mixed]
    if not read:
        return layout
    candidates = [field for field in fitting if layout.columns[field.at].numeric or field in read]
    problem = f"the column {layout.names[layout.unit]!r} has several units"
    if len(candidates) == 1 and kinds_read(layout, wanted) in ([], candidates):
        guess = rules.COLUMN_GUESSED(f"{problem}, which are taken as those of {layout.names[read[0].at]!r}")
        if layout.shape == "readings":  # copies of a reading may still differ in the other kinds
            others = (field.at for field in layout.fields if field not in candidates)
            layout = replace(layout, bookkeeping=(*layout.bookkeeping, *others))
        return replace(layout, fields=tuple(candidates)).noting(guess)
    handles_units = wanted.keeps_units or _reads_units(layout, wanted)
    if handles_units and wanted.is_complete:
        return layout
    if len({unit for _, _, unit in shared if unit}) > 1:
        must_ask = True
    else:
        # Only the files differ. Release 0.6.0 read them unconverted, which is right for most columns.
        read = [field for field in read if not field.unit]
        # A unit usually follows its value, as in `Usage,Unit,Cost`.
        neighbours = sorted(field.at for field in candidates if abs(field.at - layout.unit) == 1)
        likely = [field for field in read if field.at in neighbours[:1]]
        if wanted.compared_kinds:
            likely = [field for field in likely if field.name in wanted.compared_kinds]
        must_ask = not handles_units and any(mixed[field.name] for field in likely)
    if must_ask:
        choices = [_unit_choice(layout, field, wanted) for field in candidates]
        raise Ambiguous(f"{problem}, and several value columns could use them", choices)
    if not read:
        return layout
    names = abridged_list([repr(layout.names[field.at]) for field in read], _SHOWN_COLUMNS)
    hint = (
        "If they describe another column, the result is right, and --ignore mixed-units hides this. "
        "To convert the column that they describe, read it with --columns value=NAME."
    )
    return layout.noting(rules.MIXED_UNITS(f"{problem}, which do not convert {names}", hint))


def with_one_unit(
    paths: Sequence[Path], layouts: Sequence[Layout], used: Sequence[Usage], wanted: Wanted = EVERYTHING
) -> list[Layout]:
    """Convert the units of a kind where that is exact.

    Raises InputError if a series still has two, and the job may combine them.
    """
    unconvertible = _unconvertible(paths, layouts, used, wanted)
    used = [frozenset(entry for entry in usage if entry[1] not in unconvertible) for usage in used]
    named = _named_columns(layouts, wanted)
    named_usage = frozenset(("", field.name, field.unit) for fields in named for field in fields)
    targets = _targets([*used, named_usage])
    first_headings: dict[str, str] = {}
    converted = []
    alone = len(layouts) == 1
    for layout, usage, fields in zip(layouts, used, named, strict=True):
        file_units = sorted({(kind, unit) for _, kind, unit in usage})
        units: dict[str, dict[str, str]] = {}
        for kind, unit in file_units:
            if unit and targets[kind][unit] != unit:
                units.setdefault(kind, {})[unit] = targets[kind][unit]
        column_units = {}
        for field in fields:
            file_units.append((field.name, field.unit))
            target = targets[field.name][field.unit]
            if target != field.unit:
                column_units[field.at] = {field.unit: target}
        problems = [
            rules.MIXED_UNITS(problem) for problem in _unconverted(layout, file_units, targets, alone=alone)
        ]
        row_units = _row_units(layout, usage, targets)
        layout = replace(layout, units=units, row_units=row_units, column_units=column_units)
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


def _unit_choice(layout: Layout, described: Field, wanted: Wanted) -> Choice:
    """The options with which a job runs if the column of units describes this field."""
    description = f"they are the units of {layout.names[described.at]!r}"
    selected = kinds_read(layout, replace(wanted, is_complete=True, attributes=("value",)))
    if not wanted.kinds or not selected:
        places = {"value": described.at}
    elif described in selected:
        places = {described.name: described.at}
    else:
        # As a kind of its own, which the job does not select, the column describes no other.
        places = {field.name: field.at for field in selected} | {"units": layout.unit}
    columns = ",".join(f"{name}={column_argument(layout.names, [at])}" for name, at in places.items())
    return Choice(description, TableOptions(columns=columns))


def _named_columns(layouts: Sequence[Layout], wanted: Wanted) -> list[list[Field]]:
    """For each table, the columns with a unit that a job names and that are no kinds.

    If another table has the column as a kind, the field gets that name, so that both get one unit.
    """
    kinds: dict[str, str] = {}
    tables = []
    for layout in layouts:
        kinds_by_place = {field.at: kind for kind, field in _values(layout)}
        fields = []
        for name in wanted.columns:
            field = find_column(layout, name)
            if field and field.at in kinds_by_place:
                kinds[name] = kinds_by_place[field.at]
            elif field and field.unit and not field.text:
                fields.append(replace(field, unit=unit_name(field.unit)))
        tables.append(fields)
    return [[replace(field, name=kinds.get(field.name, field.name)) for field in fields] for fields in tables]


def _reads_units(layout: Layout, wanted: Wanted) -> bool:
    """Whether a job's keys or code read the column of units."""
    inspected = filter(None, (find_column(layout, name) for name in wanted.inspected))
    return any(field.at == layout.unit for field in inspected)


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
    if _reads_units(layout, wanted):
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
    with_unit = dict(file_units)
    for kind in kinds:
        others = targets[kind].values()
        if others and kind not in with_unit:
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
