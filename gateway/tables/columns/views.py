"""Adapts a table's layout to what one job reads. No file is opened here.

A table with several columns of numbers can be read in two ways: one record for each number, whose column is
its kind, or one record for each row. The job says which it needs. One that selects a kind wants numbers, and
one that groups by `species` wants rows. The table's shape decides only if the job could mean either.

In a *wide* table, each column of numbers is a kind of reading. In a *long* one, each row is one reading (see
`roles`). A column's *place*, or `at`, is its index from 0; -1 means no column.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from fnmatch import fnmatchcase

import msgspec
from msgspec.structs import replace

from gateway.meaning import key_of, plain_names
from gateway.tables.ambiguity import Choice, Question, column_argument
from gateway.tables.columns.event_logs import EVENT_KIND
from gateway.tables.columns.headings import (
    SPELLINGS,
    heading_of,
    kind_and_unit,
    literal_kinds,
    places_of,
    plain_letters,
    with_bracketed_unit,
)
from gateway.tables.layout import Field, Layout, Shape
from gateway.tables.options import TableOptions
from underlay.errors import InputError

_DIGITS = re.compile(r"\d+")


class Wanted(msgspec.Struct, frozen=True):
    """What a job reads. The default leaves a layout as it is."""

    kinds: tuple[str, ...] = ()
    """The patterns by which it selects kinds."""
    has_default_kind: bool = False
    """Whether the user could have chosen the kind, and has not."""
    columns: tuple[str, ...] = ()
    """The fields that it names."""
    numbers: tuple[str, ...] = ()
    """Those of `columns` that it computes with."""
    mentions: tuple[str, ...] = ()
    """The other strings of a job with functions. They can only lead to an error."""
    strings: tuple[str, ...] = ()
    """A query's strings, or a job's declared kinds. A kind gets the spelling that it has among them."""
    devices: tuple[str, ...] = ()
    """The patterns and names by which it may select devices."""
    time: bool = True
    """Whether it depends on the times."""
    ignores_times: bool = False
    """Whether its table needs times, but its result is the same for any column of times, as in some SQL."""
    attributes: tuple[str, ...] = ("device", "kind", "value")
    """Which of `device`, `kind` and `value` the job depends on."""
    aggregated: tuple[str, ...] = ()
    """The fields that it aggregates."""
    separable: tuple[str, ...] = ()
    """The fields that only its aggregates read, if each aggregate takes a field."""
    inspected: tuple[str, ...] = ()
    """The fields that its keys or its own code may read."""
    rows: bool = False
    """Whether it needs one record for each row in any case."""
    has_open_records: bool = False
    """Whether it could take rows or readings, because it neither states its `records` nor selects a kind."""
    has_code: bool = False
    """Whether the user's functions get its records, and so may read anything."""
    may_only_read_columns: bool = False
    """Whether its functions seem to read no `value`. It may then expect the rows that have none."""
    counts: bool = False
    """Whether the job only counts rows. It then treats them as events, whatever shape was detected."""
    compared_kinds: tuple[str, ...] = ()
    """The strings to which a query or a function compares the kind."""
    gaps: bool = False
    """Whether the job holds values over time, and so must see where a sensor has none."""
    keeps_units: bool = False
    """Whether it needs each value in the unit in which the table has it."""
    needs_dates: bool = False
    """Whether it certainly depends on the dates, as windows and imports do."""
    unread: tuple[str, ...] = ()
    """Which of `sequence` and `t_gen` it does not read."""
    is_complete: bool = False
    """Whether it reads no values beyond the kinds and columns that are named here."""
    stored_kinds: tuple[tuple[str, Field], ...] = ()
    """For an import: headings, with the kinds that earlier imports gave them. See `spellings`."""
    has_remembered_schema: bool = False
    """For an import: whether its schema comes from an earlier import, and not from the user."""

    @property
    def kind_names(self) -> tuple[str, ...]:
        return (*self.kinds, *self.compared_kinds)


EVERYTHING = Wanted()


def kinds_read(layout: Layout, wanted: Wanted) -> list[Field]:
    """The fields that a job may get as a record's `value`."""
    if not wanted.is_complete:
        return list(layout.fields)
    if "value" not in wanted.attributes or not layout.value:
        return []
    if not layout.wide:
        return [layout.value]
    return [
        field
        for field in layout.fields
        if wanted.kinds in ((), (EVENT_KIND,))
        or any(field.name == kind or fnmatchcase(field.name, kind) for kind in wanted.kinds)
    ]


def columns_read(layout: Layout, wanted: Wanted) -> set[int]:
    """The columns that a job may read as values or fields."""
    named = [find_column(layout, name) for name in wanted.columns]
    if layout.kind >= 0 and None in named:  # the name may be that of a kind
        named.append(layout.value)
    return {field.at for field in (*named, *kinds_read(layout, wanted)) if field}


def with_spellings(layout: Layout, wanted: Wanted) -> Layout:
    """Rename the layout's kinds to the job's spelling, because a job may select a kind by its heading."""
    strings = []
    if "kind" in wanted.attributes and not wanted.kinds:
        strings = [string for string in wanted.strings if key_of(string) and string not in wanted.columns]
    if layout.wide:
        spellings = [spelling_in(strings, field.name, layout.names[field.at]) for field in layout.fields]
        used_spellings = [spelling for spelling in spellings if spelling in strings]
        globs = [pattern for pattern in wanted.compared_kinds if "*" in pattern]
        for pattern in (*wanted.kinds, *used_spellings, *globs):
            layout = _with_kind(layout, pattern)
    elif layout.value:
        heading = layout.names[layout.value.at]
        heading_kind, _ = heading_of(heading)
        if layout.kind_name == heading_kind:
            layout = replace(layout, kind_name=spelling_in(strings, layout.kind_name, heading))
    return layout


def view(layout: Layout, wanted: Wanted) -> Layout:
    """The layout whose records have the fields that a job names. Raises InputError."""
    if wanted.gaps and (layout.wide or layout.has_payloads):
        layout = replace(layout, gaps=True)
    if layout.has_payloads:
        return layout
    if wanted.keeps_units:
        layout = unconverted(layout)
    named = _named_columns(layout, wanted)
    if layout.wide:
        layout = _with_column_units(layout, {field.at for field in named.values()})
        if needs_rows(layout.shape, wanted, names_columns=bool(named)):
            layout = _by_row(layout, wanted, named)
    unread = [role for role in wanted.unread if getattr(layout, role) >= 0]
    if layout.time and not wanted.time:
        unread.append("t_event")
    layout = replace(layout, unread=tuple(unread))
    if wanted.counts:
        layout = replace(layout, shape="events")

    def typed(field: Field) -> Field:
        """Make a field numeric if the job computes with it. Otherwise digits such as `045` stay text."""
        if field.name not in wanted.numbers:
            return field
        return replace(field, numeric=True, text=False)

    if layout.wide:
        fields = layout.fields
    else:
        # A named column replaces the field of that name, and leaves `named` so that it is not read twice.
        fields = tuple(named.pop(field.name, field) for field in layout.fields)
    return replace(layout, fields=tuple(map(typed, fields)), named=tuple(map(typed, named.values())))


def must_state_records(layout: Layout, wanted: Wanted) -> bool:
    """Whether a job could mean either the rows or the readings of a table, and has not said which."""
    if not wanted.has_open_records or not layout.wide:
        return False
    if wanted.has_code:
        names = (*wanted.columns, *wanted.mentions) if wanted.may_only_read_columns else ()
        names_column = any(find_column(layout, name) for name in names)
        return len(layout.fields) > 1 or layout.shape == "events" or names_column
    # In an event log, `value` is a column of the row (`possible_values`).
    if len(layout.fields) < 2 or (layout.shape == "events" and "kind" not in wanted.attributes):
        return False
    return any(field.at != layout.unit for field in _named_columns(layout, wanted).values())


def _named_columns(layout: Layout, wanted: Wanted) -> dict[str, Field]:
    named: dict[str, Field] = {}
    for name in wanted.columns:
        column = find_column(layout, name)
        if column:
            named[name] = column
    return named


def _with_column_units(layout: Layout, places: set[int]) -> Layout:
    """Make the conversions of a wide table's kinds apply to the columns that a job names."""
    if layout.unit in places and len(layout.fields) == 1:  # that field must show the value's new unit
        places = {layout.fields[0].at}
    column_units = layout.column_units | {
        field.at: layout.units[field.name]
        for field in layout.fields
        if field.at in places and field.name in layout.units
    }
    if column_units and len(layout.fields) > 1:  # their headings have the units
        layout = replace(layout, unit=-1)
    return replace(layout, column_units=column_units)


def unconverted(layout: Layout) -> Layout:
    """The layout without its conversions of units."""
    row_units = set(layout.row_units)
    for device, kind, target in layout.row_units:
        conversions = layout.units.get(kind) or layout.units.get("", {})
        row_units.update((device, kind, unit) for unit in conversions if conversions[unit] == target)
    return replace(layout, units={}, column_units={}, row_units=tuple(sorted(row_units)))


def as_rows(layout: Layout) -> Layout:
    """The layout with one record for each row. An event has all columns as fields, after its value."""
    is_log = layout.shape == "events"
    if layout.wide:
        columns = [layout.columns[field.at] for field in layout.fields]
        columns.sort(key=lambda column: not column.numeric)  # numbers first
        kind = EVENT_KIND if is_log else "row"
        layout = replace(layout, wide=False, kind_name=kind, fields=tuple(columns), units={})
    if not is_log:
        return layout
    field_names = {field.name for field in layout.fields}
    others = [column for column in layout.columns if column.name and column.name not in field_names]
    return replace(layout, fields=(*layout.fields, *others))


def with_kind_names(layout: Layout, names: dict[str, str]) -> Layout:
    """Rename kinds of a wide table, before its units are compared with those of other files."""
    fields = tuple(replace(field, name=names.get(field.name, field.name)) for field in layout.fields)
    return replace(layout, fields=fields)


def possible_values(layout: Layout, wanted: Wanted) -> list[Field]:
    """The columns that `value` could mean, if a job reads a wide table by row and uses it."""
    if not layout.wide or wanted.rows or "value" not in wanted.attributes:
        return []
    if not needs_rows(layout.shape, wanted, names_columns=False):
        return []
    return [field for field in layout.fields if layout.columns[field.at].numeric]


def value_question(layout: Layout, fields: Sequence[Field]) -> Question:
    """Ask which of some columns is the value."""
    choices = []
    for field in fields:
        options = TableOptions(columns=f"value={column_argument(layout.names, [field.at])}")
        choices.append(Choice(f"the value is {layout.names[field.at]!r}", options))
    return Question("value", "several columns could be the value", tuple(choices))


def is_generic_kind(kind: str) -> bool:
    """Whether a kind is a word such as `state`, which may stand for any quantity."""
    return kind in SPELLINGS["value"].split()


def is_short_for(name: str, kind: str) -> bool:
    """Whether a name is a kind or its usual abbreviation.

    >>> [is_short_for(name, "temperature") for name in ("Temp", "temp_c", "cpu_temp", "value")]
    [True, True, False, False]
    """
    if _DIGITS.findall(name) != _DIGITS.findall(kind):  # `pm1.0` is not `pm10`
        return False
    key = key_of(name)
    begins_alike = key[:3] == key_of(kind)[:3]
    return begins_alike and key in plain_names(kind)


def spelling_in(strings: Sequence[str], kind: str, heading: str) -> str:
    """How code or SQL with these string constants spells the kind of a column.

    >>> [spelling_in(strings, "p2", "P2") for strings in (["P2"], ["P2", "p2"], ["P2%"])]
    ['P2', 'p2', 'p2']
    """
    if kind in strings:
        return kind
    for string in strings:
        if kinds_called(string, {kind: heading}):
            return string
    return kind


def _by_row(layout: Layout, wanted: Wanted, named: dict[str, Field]) -> Layout:
    """Adapt a wide table to give one record for each row.

    If the job uses kinds and aggregates exactly one column, the readings get that column's kind, as in the
    store.
    """
    rows = as_rows(layout)
    names_value = "value" in wanted.attributes and not wanted.has_code
    if names_value or "kind" not in wanted.attributes or layout.shape == "events":
        return rows
    aggregated_places = {named[name].at for name in wanted.aggregated if name in named}
    for field in layout.fields:
        if aggregated_places == {field.at}:
            value = replace(layout.columns[field.at], unit=field.unit)
            others = [other for other in rows.fields if other.at != field.at]
            return replace(rows, kind_name=field.name, fields=(value, *others))
    return rows


def needs_rows(shape: Shape, wanted: Wanted, *, names_columns: bool) -> bool:
    """Whether a job reads a wide table by row."""
    if wanted.rows:
        return True
    if wanted.kinds:
        return shape == "events" and wanted.kinds == (EVENT_KIND,)
    if "kind" in wanted.attributes:
        return bool(wanted.aggregated) and "value" not in wanted.attributes
    if shape == "events":
        return True
    return names_columns and "value" not in wanted.attributes


def column_called(layout: Layout, name: str) -> Field | None:
    """Like `find_column`, for a reader that does not convert units. Raises InputError."""
    field = find_column(layout, name)
    if field and (layout.wide or field not in layout.fields):
        _check_needs_no_conversion(layout, name, field.at)
    return field


def find_column(layout: Layout, name: str) -> Field | None:
    """The column that a job means by a name, as a field of that name."""
    existing_field = next((field for field in layout.fields if field.name == name), None)
    if existing_field and not layout.wide:
        return existing_field
    headings = [column.name for column in layout.columns]
    if existing_field and name not in headings:
        places = [existing_field.at]
    else:
        places = columns_called(name, headings)
    if not places and layout.wide and name != "value":
        kinds = kinds_called(name, _headings_by_kind(layout))
        places = [field.at for field in layout.fields if field.name in kinds]
    if len(places) != 1:
        return None
    return replace(layout.columns[places[0]], name=name)


def _check_needs_no_conversion(layout: Layout, name: str, at: int) -> None:
    """Raise InputError if a column's values need a conversion of units."""
    if not layout.units:
        return
    problem = f"the column {name!r} has several units"
    if layout.wide:
        for field in layout.fields:
            is_converted = "" in layout.units or field.name in layout.units  # "" stands for all kinds
            if field.at == at and is_converted:
                raise InputError(problem, hint=f"to convert them, select the kind {field.name!r}")
    elif layout.value and layout.value.at == at:
        raise InputError(problem, hint="to convert them, call it 'value'")


def kinds_called(name: str, headings: Mapping[str, str]) -> list[str]:
    """The kinds that a name may mean, given the heading of each. Every route looks names up with this.

    An exact kind comes first, then a heading as in `columns_called`, and then an abbreviated kind.

    >>> [kinds_called(name, {"co₂": "CO₂(ppm)", "temp": "Temp"}) for name in ("CO2", "temperature", "CO")]
    [['co₂'], ['temp'], []]
    """
    if name in headings:
        return [name]
    kinds = list(headings)
    is_pattern = re.search(r"[*?]|%(?![^(\[]*[)\]])", name)  # SQL's wildcard, unless it is a bracketed unit
    if is_pattern:
        return [kind for kind in kinds if headings[kind] == name]
    places = columns_called(name, list(headings.values()))
    return [kinds[at] for at in places] or [kind for kind in kinds if is_short_for(kind, name)]


def _headings_by_kind(layout: Layout) -> dict[str, str]:
    return {field.name: layout.names[field.at] for field in layout.fields}


def columns_called(name: str, headings: list[str]) -> list[int]:
    """The columns with a heading. `Temp` may mean `Temp (°F)`, but `Temp (°C)` may not.

    Punctuation within a number counts: `PM10` is not `PM1.0`.
    """
    if "," in name:
        literal_names = literal_kinds(headings)
        if name in literal_names:
            return [literal_names.index(name)]
    candidates = places_of(name, headings)
    # The stem alone may leave out a label such as `(inside)`.
    by_stem = [at for at in candidates if _fits(heading_of(name), heading_of(headings[at]))]
    if len(by_stem) == 1:
        return by_stem
    kind, unit = kind_and_unit(name)
    key = key_of(plain_letters(kind))
    by_kind = [
        at
        for at, column in enumerate(map(kind_and_unit, headings))
        if key and key == key_of(plain_letters(column[0])) and _fits((kind, unit), column)
    ]
    if not by_stem:
        rewritten = list(map(with_bracketed_unit, headings))
        return by_kind if by_kind or rewritten == headings else columns_called(name, rewritten)
    # Of several, the one without a label is meant: `Sun [W/m^2]` and not `Sun (Accumulated) [kWh/m^2]`.
    return [at for at in by_stem if at in by_kind] or by_stem


def _fits(name: tuple[str, str], column: tuple[str, str]) -> bool:
    """Whether a kind and a unit have the digits of a column's kind, and its unit or none."""
    kind, unit = map(plain_letters, name)
    column_kind, column_unit = map(plain_letters, column)
    unit_fits = not unit or unit.casefold() == column_unit.casefold()
    return unit_fits and _DIGITS.findall(kind) == _DIGITS.findall(column_kind)


def _with_kind(layout: Layout, pattern: str) -> Layout:
    """Spell kinds as the job does, if it selects them by their headings."""
    if any(fnmatchcase(field.name, pattern) for field in layout.fields):
        return layout
    headings = [layout.names[field.at] for field in layout.fields]
    new_names = {
        n: heading
        for n, heading in enumerate(headings)
        if heading == pattern or fnmatchcase(heading, pattern)
    }
    if not new_names:
        kinds = kinds_called(pattern, _headings_by_kind(layout))
        new_names = {n: pattern for n, field in enumerate(layout.fields) if field.name in kinds}
    if len(set(new_names.values())) < len(new_names):
        return layout  # two columns must not become one kind
    return with_kind_names(layout, {layout.fields[n].name: name for n, name in new_names.items()})
