"""Keeps the results of released commands and job files. Nothing else needs this module.

Up to release 0.3.0, the job took part in detection: its kind could name a column of values, and a column
joined the device's name only if it varied. These functions start from a table's one meaning, and rename
kinds and devices for a job that relies on the former names.
"""

from __future__ import annotations

from collections.abc import Iterable
from fnmatch import fnmatchcase
from pathlib import Path

from msgspec.structs import replace

from underlay.data import rules
from underlay.data.tables.devices import with_device_columns
from underlay.data.tables.distinct import distinct_rows
from underlay.data.tables.headers import first_rows
from underlay.data.tables.headings import (
    SPELLINGS,
    by_spelling,
    distinct_fields,
    former_kinds,
    heading_key,
    heading_of,
)
from underlay.data.tables.layout import Field, Layout
from underlay.data.tables.options import MissedKeys, TableOptions
from underlay.data.tables.rows import device_of
from underlay.data.tables.sniffing import device_of_file
from underlay.data.tables.views import Wanted, columns_called, with_kind_names

_DEFAULT_KIND = "temperature"


def with_released_kinds(layout: Layout, options: TableOptions, kind: str, wanted: Wanted) -> Layout:
    """The layout in which `kind`, the one that a job selects, has the readings that it had."""
    if layout.wide:
        layout = _with_units_in_kinds(layout, (kind, *wanted.kinds, *wanted.strings))
    if not wanted.kinds and _DEFAULT_KIND in wanted.strings and _is_unnamed(layout, wanted):
        kind = kind or _DEFAULT_KIND  # SQL selects the rows that `hourly` has printed under this kind
    if not kind or options.kind:
        return layout
    if layout.wide:
        return layout if options.schema else _with_kind_of_column(layout, kind, options)
    is_stated = options.schema or "value" in options.column_map() or layout.has_payloads
    named = _called(kind, layout, (field for field in layout.fields if field.numeric))
    if named and not is_stated:
        return _with_value(layout, named, kind)
    return _with_common_kind(layout, kind, options)


def with_released_devices(path: Path, layout: Layout, missed: MissedKeys, wanted: Wanted) -> Layout:
    """The layout whose devices have the names that a job expects."""
    if "device" not in wanted.attributes:  # any names will do, so there is no need to ask
        for question in layout.questions:
            if question.likely and missed in ("add-or-stop", "add"):
                return with_device_columns(_answered(layout, "device"), question.likely)
        return layout
    if not layout.added_to_device:
        return layout
    former = _without_added_columns(path, layout)
    named = (at for name in wanted.columns for at in columns_called(name, list(layout.names)))
    separates_itself = missed == "leave" and any(at in layout.added_to_device for at in named)
    if layout.shape == "readings" and (missed == "keep" or separates_itself):
        return former
    return former if _selects_former_device(path, layout, former, wanted.devices) else layout


def released_kind(heading: str) -> str:
    """The kind that a heading gave alone. Without its format, `Rain, mm (LGR S/N: 1)` was still `rain`."""
    kind, _ = heading_of(heading)
    return kind.rsplit(",_", 1)[0] if "S/N" in heading else kind


def _is_unnamed(layout: Layout, wanted: Wanted) -> bool:
    """Whether the only kind is a word such as `state`, which a job that looks at kinds does not use."""
    is_generic = layout.kind_name in SPELLINGS["value"].split() and layout.kind_name not in wanted.strings
    return is_generic and "kind" in wanted.attributes and _DEFAULT_KIND not in wanted.columns


def _with_units_in_kinds(layout: Layout, patterns: Iterable[str]) -> Layout:
    """HOBO's `Rain, mm (LGR S/N: 1)` was the kind `rain,_mm`, and `Ch: 2 - RH (%)` was `ch:_2_-_rh`."""

    def is_renamed(kind: str) -> bool:
        return "," in kind or ":" in kind

    for pattern in filter(None, patterns):
        if not any(fnmatchcase(field.name, pattern) for field in layout.fields):
            former = former_kinds([layout.names[field.at] for field in layout.fields])
            pairs = zip(layout.fields, former, strict=True)
            names = {
                field.name: name for field, name in pairs if is_renamed(name) and fnmatchcase(name, pattern)
            }
            layout = with_kind_names(layout, names)
    return layout


def _called(kind: str, layout: Layout, fields: Iterable[Field]) -> Field | None:
    """The one field with a kind as its heading, or as the end of a path such as `sensors.temperature`."""
    headings = {field: heading_of(layout.names[field.at])[0] for field in fields}
    whole = [field for field in headings if columns_called(kind, [layout.names[field.at]])]
    nested = [field for field, heading in headings.items() if heading.rpartition(".")[2] == kind]
    if whole or len(nested) == 1:
        return (whole or nested)[0]
    return None


def _with_kind_of_column(layout: Layout, kind: str, options: TableOptions) -> Layout:
    """In a wide table, a nested field took the job's kind, or else a column such as `reading` did."""
    if any(field.name == kind or field.name in options.column_map() for field in layout.fields):
        return layout
    if named := _called(kind, layout, layout.fields):
        is_nested = "." in layout.names[named.at] and heading_of(layout.names[named.at])[0].endswith(kind)
        return with_kind_names(layout, {named.name: kind}) if is_nested else layout
    at = by_spelling("value", layout.names, [field.at for field in layout.fields])
    if at < 0:
        return layout
    guess = rules.COLUMN_GUESSED(f"the column {layout.names[at]!r} counts as {kind!r}")
    return with_kind_names(layout, {field.name: kind for field in layout.fields if field.at == at}).noting(
        guess
    )


def _with_value(layout: Layout, named: Field, kind: str) -> Layout:
    """A column that is named like the job's kind won over one such as `state`."""
    if layout.kind < 0:
        numbers = (field for field in layout.fields if field.numeric and field.at not in layout.bookkeeping)
        kinds = [replace(field, name=kind if field == named else layout.names[field.at]) for field in numbers]
        return replace(_answered(layout, "value"), wide=True, kind_name="", fields=distinct_fields(kinds))
    if layout.value and heading_key(layout.names[layout.value.at]) == "value":
        return layout
    others = (replace(field, name=layout.columns[field.at].name) for field in layout.fields if field != named)
    layout = _answered(layout, "value").noting(replacing=rules.COLUMN_GUESSED)
    return replace(layout, fields=(replace(named, name="value"), *others))


def _with_common_kind(layout: Layout, kind: str, options: TableOptions) -> Layout:
    """If nothing stated the kind of a column of values, it had the job's kind."""
    unstated = ["value"]
    if layout.value and layout.value.name == "value" and not options.schema:
        unstated.append(heading_of(layout.names[layout.value.at])[0])
    if layout.kind >= 0 or layout.kind_name == kind or layout.kind_name not in unstated:
        return layout
    layout = replace(layout, kind_name=kind)
    if options.schema or layout.has_payloads:
        return layout
    guess = f"there is no kind column, so all rows count as {kind!r}"
    return layout.noting(rules.COLUMN_GUESSED(guess, "Change that with --kind."))


def _answered(layout: Layout, about: str) -> Layout:
    return replace(layout, questions=tuple(each for each in layout.questions if each.about != about))


def _without_added_columns(path: Path, layout: Layout) -> Layout:
    former = replace(layout, tags=(), added_to_device=())
    if layout.device in layout.added_to_device:
        return replace(former, device=-1, device_name=device_of_file(path, layout))
    return former


def _selects_former_device(path: Path, layout: Layout, former: Layout, patterns: tuple[str, ...]) -> bool:
    """Whether a job says `north` for `north/air`, and `north` has no other sensor."""

    def selects(rows: list[list[str]], naming: Layout) -> bool:
        names = dict.fromkeys(device_of(row, naming) for row in rows)
        return any(fnmatchcase(name, pattern) for name in names for pattern in patterns)

    if not patterns or not selects(first_rows(path, layout), former):
        return False
    rows = distinct_rows(path, layout, (layout.device, *layout.tags), layout.device)
    is_distinct = len({device_of(row, former) for row in rows}) == len(rows)
    return not selects(rows, layout) and (is_distinct or layout.shape == "events")
