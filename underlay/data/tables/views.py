"""Adapts a table's layout to what one job reads. No file is opened here.

A table with several columns of numbers can be read in two ways: one record for each number, whose column is
its kind, or one record for each row. The job shows which it needs. One that selects a kind wants numbers, and
one that groups by `species` wants rows. The table's shape decides only if the job could mean either.
"""

from __future__ import annotations

import re
from fnmatch import fnmatchcase

import msgspec
from msgspec.structs import replace

from underlay.data import rules
from underlay.data.tables.event_logs import EVENT_KIND
from underlay.data.tables.headings import former_kinds, heading_of, places_of
from underlay.data.tables.layout import Field, Layout
from underlay.errors import InputError

_DIGITS = re.compile(r"\d+")


class Wanted(msgspec.Struct, frozen=True):
    """What a job reads. The default leaves a layout as it is."""

    kinds: tuple[str, ...] = ()
    """The patterns by which it selects kinds."""
    columns: tuple[str, ...] = ()
    """The fields that it names."""
    numbers: tuple[str, ...] = ()
    """Those of `columns` that it computes with."""
    words: tuple[str, ...] = ()
    """Strings that it may use as names of fields. They count only if they are headings."""
    strings: tuple[str, ...] = ()
    """All of its string constants. A kind keeps its former spelling if that is among them."""
    attributes: tuple[str, ...] = ("device", "kind", "value")
    """Which of these three it depends on."""
    aggregated: tuple[str, ...] = ()
    """The fields that it aggregates."""
    rows: bool = False
    """Whether it needs one record for each row in any case."""
    counts: bool = False
    """Whether it only counts rows. They are events to it, whatever shape was detected."""


def view(layout: Layout, wanted: Wanted) -> Layout:
    """The layout whose records have the kinds and fields that a job names. Raises InputError."""
    if layout.has_payloads:
        return layout
    names = (*wanted.columns, *(word for word in wanted.words if word in layout.names))
    named = {name: field for name in names if (field := _column(layout, name))}
    if layout.wide and not _needs_rows(layout, wanted, names_columns=bool(named)):
        for pattern in (*wanted.kinds, *(each for each in wanted.strings if ",_" in each)):
            layout = _with_kind(layout, pattern)
    elif layout.wide:
        layout = _by_row(layout, wanted, named)
    if wanted.counts:
        layout = replace(layout, shape="events")
    if (named or wanted.counts) and "device" not in wanted.attributes:
        layout = layout.noting(replacing=rules.SINGLE_DEVICE)

    def typed(field: Field) -> Field:
        """Digits such as `045` are a name, unless the job computes with them."""
        return replace(field, numeric=True, text=False) if field.name in wanted.numbers else field

    fields = layout.fields if layout.wide else [named.pop(field.name, field) for field in layout.fields]
    return replace(layout, fields=tuple(map(typed, fields)), named=tuple(map(typed, named.values())))


def as_rows(layout: Layout) -> Layout:
    """The layout with one record for each row. An event has all columns as fields, after its value."""
    is_log = layout.shape == "events"
    if layout.wide:
        fields = tuple(
            sorted((layout.columns[field.at] for field in layout.fields), key=lambda field: not field.numeric)
        )
        layout = replace(
            layout, wide=False, kind_name=EVENT_KIND if is_log else "row", fields=fields, units={}
        )
    taken = {"", *(field.name for field in layout.fields)}
    others = [column for column in layout.columns if is_log and column.name not in taken]
    return replace(layout, fields=(*layout.fields, *others))


def _by_row(layout: Layout, wanted: Wanted, named: dict[str, Field]) -> Layout:
    """A wide table by row. Readings have the kind of the one column that is aggregated, as in the store."""
    rows = as_rows(layout)
    if "value" in wanted.attributes:
        if wanted.rows or sum(field.numeric for field in rows.fields) < 2:
            return rows
        guess = f"the value is the column {rows.names[rows.fields[0].at]!r}"
        return rows.noting(rules.COLUMN_GUESSED(guess, "Change that with --columns value=NAME."))
    places = {named[name].at for name in wanted.aggregated if name in named}
    kind = next((field for field in layout.fields if places == {field.at}), None)
    if not kind or layout.shape == "events" or "kind" not in wanted.attributes:
        return rows
    value = replace(layout.columns[kind.at], unit=kind.unit)
    others = (field for field in rows.fields if field.at != kind.at)
    return replace(rows, kind_name=kind.name, fields=(value, *others))


def _needs_rows(layout: Layout, wanted: Wanted, *, names_columns: bool) -> bool:
    """Whether a job reads a wide table by row."""
    if wanted.rows:
        return True
    if wanted.kinds:
        return layout.shape == "events" and wanted.kinds == (EVENT_KIND,)
    if "kind" in wanted.attributes:
        return bool(wanted.aggregated) and "value" not in wanted.attributes
    return layout.shape == "events" or (names_columns and "value" not in wanted.attributes)


def _column(layout: Layout, name: str) -> Field | None:
    """The column that a job means by a name, as a field of that name. Raises InputError."""
    own = next((field for field in layout.fields if field.name == name), None)
    if own and not layout.wide:
        return own
    headings = [column.name for column in layout.columns]
    places = [own.at] if own and name not in headings else columns_called(name, headings)
    if len(places) != 1:
        return None
    for field in layout.fields if layout.wide else filter(None, [layout.value]):
        if (
            field.at == places[0]
            and layout.units
            and (not layout.wide or layout.units.keys() & {"", field.name})
        ):
            hint = f"select the kind {field.name!r}" if layout.wide else "call it 'value'"
            raise InputError(f"the column {name!r} has several units", hint=f"to convert them, {hint}")
    return replace(layout.columns[places[0]], name=name)


def columns_called(name: str, headings: list[str]) -> list[int]:
    """The columns with a heading. `Temp` may mean `Temp (°F)`, but `Temp (°C)` may not.

    Punctuation within a number counts: `PM10` is not `PM1.0`.
    """
    if "," in name and name in (former := former_kinds(headings)):
        return [former.index(name)]
    kind, unit = heading_of(name)
    found = {at: heading_of(headings[at]) for at in places_of(name, headings)}
    return [
        at
        for at, (its_kind, its_unit) in found.items()
        if unit.casefold() in ("", its_unit.casefold()) and _DIGITS.findall(kind) == _DIGITS.findall(its_kind)
    ]


def _with_kind(layout: Layout, pattern: str) -> Layout:
    """Spell kinds as the job does, if it selects them by their headings."""
    if any(fnmatchcase(field.name, pattern) for field in layout.fields):
        return layout
    headings = [layout.names[field.at] for field in layout.fields]
    spelled = {n: each for n, each in enumerate(headings) if each == pattern or fnmatchcase(each, pattern)}
    spelled = spelled or {
        n: each for n, each in enumerate(former_kinds(headings)) if "," in each and fnmatchcase(each, pattern)
    }
    if not spelled and len(places := columns_called(pattern, headings)) == 1:
        spelled = {places[0]: pattern}
    if len(set(spelled.values())) < len(spelled):
        return layout  # two columns must not become one kind
    names = {layout.fields[n].name: name for n, name in spelled.items()}
    fields = tuple(replace(field, name=names.get(field.name, field.name)) for field in layout.fields)
    units = {names.get(kind, kind): targets for kind, targets in layout.units.items()}
    return replace(layout, fields=fields, units=units)
