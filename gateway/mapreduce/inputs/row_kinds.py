"""Looks up a job's names in files whose rows state their kinds: long tables and a gateway's exports.

`with_aliases` resolves the names once for each file. Readers then pass each record through `aliased`.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from itertools import repeat
from pathlib import Path

import msgspec
from msgspec.structs import replace

from gateway.mapreduce.data.records import Record
from gateway.meaning import base_unit, convert, key_of, unit_name
from gateway.observations.formats.reading import CELSIUS_DIGITS, kind_name
from gateway.observations.formats.values import unit_field, unit_of
from gateway.tables import rules
from gateway.tables.columns.headings import heading_of, kind_and_unit
from gateway.tables.columns.views import Wanted, columns_called, find_column, kinds_called
from gateway.tables.layout import Layout
from gateway.tables.opening.blocks import text_blocks
from gateway.tables.opening.per_file import each_file
from gateway.tables.parsing.cells import name_of
from underlay.errors import InputError

_HASH = re.compile(r"-[0-9a-f]{8}$")


def stored_kinds_called(name: str, kinds: Sequence[str]) -> list[str]:
    """Like `kinds_called`, for stored kinds whose headings are not known.

    >>> stored_kinds_called("CO2 (ppm)", ["level", kind_name("co₂")]) == [kind_name("co₂")]
    True
    """
    bare, _ = kind_and_unit(name)
    for spelling in (name, kind_name(name), kind_name(bare)):
        if spelling in kinds:
            return [spelling]
    return kinds_called(bare, {kind: _HASH.sub("", kind) for kind in kinds})


def with_aliases(path: Path, layout: Layout, wanted: Wanted) -> Layout:
    """Note which kinds of a file the job means by its names. Raises InputError."""
    if layout.kind < 0 and not layout.native:
        return layout
    selected = wanted.kind_names
    aggregated = [name for name in wanted.aggregated if name != "value"]
    if not layout.has_payloads:
        aggregated = [name for name in aggregated if not find_column(layout, name)]
    names = [name for name in (*selected, *aggregated) if key_of(name) and not re.search(r"[*?]|\w%$", name)]
    if not names:
        return layout

    kinds = _kinds_in(path, layout, enough=set(names))
    kind_aliases: dict[str, str] = {}
    value_aliases: dict[str, tuple[str, ...]] = {}
    for name in names:
        if layout.has_payloads:
            matches = stored_kinds_called(name, kinds)
        else:
            matches = kinds_called(name, {kind: kind for kind in kinds})
        if len(matches) != 1:
            continue
        (kind,) = matches
        if name in selected and kind not in selected:
            kind_aliases[kind] = name
        if name in aggregated:
            value_aliases[kind] = (*value_aliases.get(kind, ()), name)
    row_units = tuple((device, kind_aliases.get(kind, kind), unit) for device, kind, unit in layout.row_units)
    return replace(layout, kind_aliases=kind_aliases, value_aliases=value_aliases, row_units=row_units)


def with_common_aliases(layouts: dict[Path, Layout], wanted: Wanted) -> dict[Path, Layout]:
    """Apply `with_aliases` to all files. If spellings of a kind differ in unit, only the exact one counts.

    Raises InputError if such a name is not an exact kind that the job selects.
    """
    _check_short_names(layouts.values(), wanted)
    resolved = dict(
        zip(layouts, each_file(with_aliases, layouts, layouts.values(), repeat(wanted)), strict=True)
    )
    clash = next(_unit_clashes(list(resolved.values())), None)
    if clash is None:
        return resolved
    name, spellings, problem = clash
    if name not in spellings or name not in wanted.kind_names:
        raise InputError(problem, hint="spell the kind alike, or read the files in separate jobs")
    others = replace(
        wanted,
        kinds=tuple(kind for kind in wanted.kinds if kind != name),
        compared_kinds=tuple(kind for kind in wanted.compared_kinds if kind != name),
    )
    note = rules.DATA_SKIPPED(f"{problem}; only {name!r} is selected", "To read both, spell the kind alike.")
    return with_common_aliases({path: layout.noting(note) for path, layout in layouts.items()}, others)


def differ_in_label(headings: Collection[str]) -> bool:
    """Whether headings differ in bracketed text that may be an unknown unit.

    >>> differ_in_label(["Haze (FTU)", "Haze (XYZ)"]), differ_in_label(["Load (W)", "Load (kW)"])
    (True, False)
    """
    bracketed = [heading for heading in headings if heading_of(heading)[1]]
    texts = {heading_of(heading)[1].casefold() for heading in bracketed}
    return len(texts) > 1 and not all(kind_and_unit(heading)[1] for heading in bracketed)


def _check_short_names(layouts: Collection[Layout], wanted: Wanted) -> None:
    """Raise InputError if a name such as `haze` would join `Haze (FTU)` and `Haze (XYZ)`."""
    names = list(wanted.kind_names)
    if "kind" not in wanted.attributes:  # otherwise the columns stay apart as kinds
        names += [name for name in wanted.numbers if name != "value"]
    all_headings = {heading for layout in layouts for heading in layout.names}
    if not differ_in_label(all_headings):
        return
    for name in names:
        headings = set()
        for layout in layouts:
            places = columns_called(name, list(layout.names))
            if len(places) == 1 and "*" not in name:
                headings.add(layout.names[places[0]])
        if differ_in_label(headings):
            listed = " and ".join(map(repr, sorted(headings)))
            raise InputError(f"{name!r} could mean {listed}", hint="select one by its whole heading")


def _unit_clashes(layouts: Sequence[Layout]) -> Iterator[tuple[str, tuple[str, str], str]]:
    """Yield each name that joins kinds in different units, with their spellings and a description.

    Tables are converted by their own spelling of a kind, so `Power` in kW stays beside `power` in W.
    """
    from gateway.tables.checking.units import units_as_read  # noqa: PLC0415 (slow imports)

    tables = [layout for layout in layouts if not layout.has_payloads]
    if len(tables) < 2 or not any(layout.kind_aliases or layout.value_aliases for layout in tables):
        return
    firsts: dict[str, tuple[str, str]] = {}
    for layout in tables:
        spellings = {name: kind for kind, name in layout.kind_aliases.items()}
        for _, kind, unit in units_as_read(layout):
            if not unit:
                continue
            spelling = spellings.get(kind, kind)
            for name in (kind, *layout.value_aliases.get(spelling, ())):
                other, other_unit = firsts.setdefault(name, (spelling, unit))
                if other != spelling and other_unit != unit:
                    problem = f"{name!r} could mean both {other!r} in {other_unit} and {spelling!r} in {unit}"
                    yield name, (other, spelling), problem


def aliased(layout: Layout, record: Record) -> Record:
    """Give a record the job's names, in place. An exported value gets the unit that such a name states."""
    for name in layout.value_aliases.get(record.kind, ()):
        if name not in record.fields and _takes_unit_of(name, record):
            record.add_field(name, record.value)
    name = layout.kind_aliases.get(record.kind, "")
    if name and _takes_unit_of(name, record):
        record.kind = name
    return record


def as_written(value: float, stored_unit: str, unit: str) -> float:
    """Convert a stored value to a file's unit. One digit less hides the rounding of a stored temperature."""
    converted = convert(value, stored_unit, unit)
    if stored_unit == "°C" != unit:
        return round(converted, CELSIUS_DIGITS - 1)
    return converted


def _takes_unit_of(name: str, record: Record) -> bool:
    """Convert a payload to the unit in a name. Return False if it has a unit that cannot be converted."""
    unit = unit_name(kind_and_unit(name)[1])
    stored_unit = unit_of(record.fields)
    if not record.payload or not unit or stored_unit in ("", unit):
        return True
    if base_unit(unit) != base_unit(stored_unit):
        return unit.casefold() == stored_unit.casefold()
    if isinstance(record.value, int | float):
        record.value = as_written(record.value, stored_unit, unit)
        record.fields |= {"value": record.value, unit_field(record.fields) or "unit": unit}
    return True


class _Line(msgspec.Struct):
    kind: str


def _kinds_in(path: Path, layout: Layout, enough: set[str]) -> list[str]:
    """The kinds of a file. The search may end once it has found those in `enough`."""
    from gateway.tables.detecting.distinct import distinct_rows  # noqa: PLC0415 (slow imports)
    from gateway.tables.detecting.headers import first_rows  # noqa: PLC0415

    kinds: set[str] = set()
    if layout.native:
        decode = msgspec.json.Decoder(_Line).decode
        for _, data in text_blocks(path, layout, 0, path.stat().st_size, 1):
            for line in data.splitlines():
                with suppress(msgspec.DecodeError, ValueError):  # the job reports bad lines
                    kinds.add(decode(line).kind)
            if enough <= kinds:
                break
        return sorted(kinds)
    at = layout.kind
    kinds = {name_of(row[at]) for row in first_rows(path, layout)}
    if not enough <= kinds:
        kinds = {name_of(row[at]) for row in distinct_rows(path, layout, [at], at)}
    return sorted(kinds)
