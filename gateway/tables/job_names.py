"""Names a table's kinds and devices as a job asks for them.

Detection gives a table one meaning, without knowing the job. Where that meaning leaves a name open, the job
decides: its kind names an unnamed column of values, and the only plausible column names its devices.

A *key column* joins the device's name, because it separates several series.

`wanted` is what the job reads (see `views.Wanted`). `missed` says what to do with columns that separate
series but are not in the device's name (see `options.MissedKeys`). In a *wide* table, each column of numbers
is a kind of reading. In a *long* one, each row is one reading (see `roles`).
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from fnmatch import fnmatchcase
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from gateway.meaning import QUANTITIES, base_unit, is_one_of, temperature_unit, unit_name
from gateway.tables import rules
from gateway.tables.ambiguity import Question
from gateway.tables.checking.series_rules import AS_EVENTS, check_series
from gateway.tables.columns.devices import with_device_columns
from gateway.tables.columns.event_logs import EVENT_KIND
from gateway.tables.columns.headings import (
    by_spelling,
    distinct_fields,
    heading_key,
    heading_of,
)
from gateway.tables.columns.views import (
    Wanted,
    columns_called,
    is_generic_kind,
    is_short_for,
    with_kind_names,
)
from gateway.tables.detecting.distinct import distinct_rows
from gateway.tables.detecting.headers import first_rows
from gateway.tables.detecting.sniffing import device_of_file
from gateway.tables.layout import Field, Layout
from gateway.tables.options import MissedKeys, TableOptions
from gateway.tables.parsing.rows import device_of
from gateway.tables.series import sample_rows

_DEFAULT_KIND = "temperature"
_THERMOMETER = re.compile(r"(?i)(?<![a-z])(?<!color_)temp(eratur[ae]?)?[_ ]?\d*(/|$)")
"""Matches the name of a thermometer. The word must come last, unlike in `temperature_sensor_battery`."""


class KeyedTable(NamedTuple):
    """A table whose devices are named by one column at most, and the key columns to add to those names."""

    layout: Layout
    keys: tuple[int, ...]


def with_likely_keys(
    paths: Sequence[Path], layouts: list[Layout], options: TableOptions, missed: MissedKeys, wanted: Wanted
) -> list[Layout]:
    """Name devices by the only plausible column, in place of the columns that detection has added.

    If `id` separates the series and each row also has a `site`, the devices are named by `id` alone.
    """
    if options.schema or missed not in ("add", "add-or-stop") or not any(map(_has_likely_keys, layouts)):
        return layouts
    if wanted.kinds not in ((), (EVENT_KIND,)):
        missed = "add"  # the numbers of a log have the same devices as in SQL
    by_header: dict[tuple[str, ...], dict[Path, Layout]] = {}
    for path, layout in zip(paths, layouts, strict=True):
        if not has_known_format(layout):
            by_header.setdefault(layout.names, {})[path] = layout
    by_path = dict(zip(paths, layouts, strict=True))
    for files in by_header.values():
        for path, table in keyed_tables(files, options, missed).items():
            by_path[path] = with_device_columns(table.layout, table.keys)
    return [by_path[path] for path in paths]


def with_kinds_for_job(
    path: Path, layout: Layout, options: TableOptions, kind: str, wanted: Wanted
) -> Layout:
    """Adjust the layout so that the job's `kind` selects the readings that it means."""
    is_assumed = wanted.has_default_kind and kind == _DEFAULT_KIND
    selects_kinds = bool(kind or wanted.kinds)
    if not selects_kinds and _DEFAULT_KIND in wanted.strings and _is_unnamed(layout, wanted):
        kind = _DEFAULT_KIND  # SQL selects the rows that `hourly` prints under this kind
        is_assumed = True
    if not kind or options.kind:
        return layout
    if layout.wide:
        if options.schema:
            return layout
        return _with_kind_of_column(layout, kind, options)
    is_stated = options.schema or "value" in options.column_map() or layout.has_payloads
    named = _called(kind, layout, (field for field in layout.fields if field.numeric))
    if named and not is_stated:
        return _with_value(layout, named, kind)
    is_neutral = bool(layout.kind_name) and layout.kind_name == _neutral_kind(layout)
    if is_assumed and is_neutral and not _has_only_thermometers(path, layout, wanted):
        problem = f"the readings have the kind {layout.kind_name!r}: nothing shows that all are temperatures"
        return layout.noting(rules.DATA_SKIPPED(problem, "If they are, use --kind temperature."))
    return _with_common_kind(layout, kind, options)


def kind_instead_of_default(layouts: Sequence[Layout], wanted: Wanted) -> str:
    """The kind that a job should select instead of its default, if any.

    A `state` column may hold any quantity. A job that reads temperatures by default gets its numbers, but
    under their own kind.
    """
    if not wanted.has_default_kind or wanted.kinds != (_DEFAULT_KIND,) or not layouts:
        return ""
    kind, *others = dict.fromkeys(map(_neutral_kind, layouts))
    if others or all(layout.kind_name != kind for layout in layouts):
        return ""
    return kind


def with_devices_for_job(path: Path, layout: Layout, missed: MissedKeys, wanted: Wanted) -> Layout:
    """The layout whose devices have the names that a job expects."""
    inspected = {at for name in wanted.inspected for at in columns_called(name, list(layout.names))}
    relies_on_device = missed == "leave" and "device" in wanted.attributes and not wanted.counts
    for question in layout.questions:
        # A job that reads only other fields cannot separate the series itself.
        misses_keys = question.is_clear and bool(inspected) and not inspected.issuperset(question.likely)
        if (relies_on_device and misses_keys) or _takes_likely_answer(question, missed, wanted):
            return with_device_columns(_answered(layout, "device"), sorted(question.likely))
    if "device" not in wanted.attributes or not layout.added_to_device:
        return layout
    if layout.shape != "readings":
        return layout
    job_columns = (at for name in wanted.columns for at in columns_called(name, list(layout.names)))
    job_separates_series = missed == "leave" and any(at in layout.added_to_device for at in job_columns)
    if missed == "keep" or job_separates_series:
        return _without_added_columns(path, layout)
    return layout


def keyed_tables(
    files: dict[Path, Layout], options: TableOptions, missed: MissedKeys
) -> dict[Path, KeyedTable]:
    """Find the key columns of files that share a header. All of them get the same ones."""
    tables = {path: _keyed_table(path, layout, options, missed) for path, layout in files.items()}
    keys = tuple(sorted({at for table in tables.values() for at in table.keys}))
    return {path: KeyedTable(table.layout, keys) for path, table in tables.items()}


def has_known_format(layout: Layout) -> bool:
    """Whether a table is in the format of a known logger or platform, or has several header rows."""
    return bool(layout.format_name) or layout.header_rows > 1


def _is_unnamed(layout: Layout, wanted: Wanted) -> bool:
    """Whether the only kind is a word such as `state`, which a job that looks at kinds does not use."""
    is_generic = is_generic_kind(layout.kind_name) and layout.kind_name not in wanted.strings
    return is_generic and "kind" in wanted.attributes and _DEFAULT_KIND not in wanted.columns


def _called(kind: str, layout: Layout, fields: Iterable[Field]) -> Field | None:
    """Find the field whose heading is `kind`, or the only one that ends in it, like `sensors.temperature`."""
    nested_fields = []
    for field in fields:
        heading = layout.names[field.at]
        if columns_called(kind, [heading]):
            return field
        field_kind, _ = heading_of(heading)
        if field_kind.split(".")[-1] == kind:
            nested_fields.append(field)
    if len(nested_fields) == 1:
        return nested_fields[0]
    return None


def _with_kind_of_column(layout: Layout, kind: str, options: TableOptions) -> Layout:
    """Give a column the job's kind.

    In a wide table, a nested field takes the job's kind, or else a column such as `reading` does.
    """
    if any(field.name == kind or field.name in options.column_map() for field in layout.fields):
        return layout
    named = _called(kind, layout, layout.fields)
    if named:
        heading = layout.names[named.at]
        column_kind, _ = heading_of(heading)
        is_nested = "." in heading and column_kind.endswith(kind)
        if not is_nested:
            return layout
        return with_kind_names(layout, {named.name: kind})
    places = columns_called(kind, [column.name for column in layout.columns])
    # A column of states, such as true and false, is a kind only on request.
    if len(places) == 1 and places[0] not in (layout.device, *layout.time):
        return replace(layout, fields=(*layout.fields, replace(layout.columns[places[0]], name=kind)))
    at = by_spelling("value", layout.names, [field.at for field in layout.fields])
    is_abbreviated = any(is_short_for(field.name, kind) for field in layout.fields)
    if at < 0 and kind == _DEFAULT_KIND and not is_abbreviated:
        with_unit = [
            field.at for field in layout.fields if field.unit and _is_temperature_in_unit(field.name)
        ]
        at = with_unit[0] if len(with_unit) == 1 else -1
    if at < 0:
        return layout
    guess = rules.COLUMN_GUESSED(f"the column {layout.names[at]!r} counts as {kind!r}")
    new_names = {field.name: kind for field in layout.fields if field.at == at}
    return with_kind_names(layout, new_names).noting(guess)


def _is_temperature_in_unit(kind: str) -> bool:
    """Whether a kind is `temperature` followed by its unit, like `temperature_fahrenheit`."""
    return kind.startswith(_DEFAULT_KIND) and bool(temperature_unit(kind))


def _with_value(layout: Layout, named: Field, kind: str) -> Layout:
    """Take the values from the column that is named like the job's kind.

    That column is preferred to one such as `state`.
    """
    if layout.kind < 0:
        kinds = []
        for field in layout.fields:
            if field.numeric and field.at not in layout.bookkeeping:
                name = kind if field == named else layout.names[field.at]
                kinds.append(replace(field, name=name))
        return replace(_answered(layout, "value"), wide=True, kind_name="", fields=distinct_fields(kinds))
    if layout.value and heading_key(layout.names[layout.value.at]) == "value":
        return layout
    others = (replace(field, name=layout.columns[field.at].name) for field in layout.fields if field != named)
    layout = _answered(layout, "value").noting(replacing=rules.COLUMN_GUESSED)
    return replace(layout, fields=(replace(named, name="value"), *others))


def _with_common_kind(layout: Layout, kind: str, options: TableOptions) -> Layout:
    """Give all rows the job's kind, if nothing states the kind of their column of values."""
    replaceable_kinds = ["value"]
    if layout.value and layout.value.name == "value" and not options.schema:
        heading_kind, _ = heading_of(layout.names[layout.value.at])
        replaceable_kinds.append(heading_kind)
    if layout.format_name and layout.shape == "readings" and not is_one_of(kind, QUANTITIES):
        # An iButton's temperature may be called `soil`, but not `humidity`.
        replaceable_kinds.append(layout.kind_name)
    if layout.kind >= 0 or layout.kind_name == kind or layout.kind_name not in replaceable_kinds:
        return layout
    layout = replace(layout, kind_name=kind)
    if options.schema or layout.has_payloads:
        return layout
    guess = f"there is no kind column, so all rows count as {kind!r}"
    hint = "In a ready-made job, choose another kind with --set kind=NAME."
    return layout.noting(rules.COLUMN_GUESSED(guess, hint))


def _answered(layout: Layout, about: str) -> Layout:
    return replace(
        layout, questions=tuple(question for question in layout.questions if question.about != about)
    )


def _without_added_columns(path: Path, layout: Layout) -> Layout:
    bare = replace(layout, tags=(), added_to_device=())
    if layout.device in layout.added_to_device:
        return replace(bare, device=-1, device_name=device_of_file(path, layout))
    return bare


def _neutral_kind(layout: Layout) -> str:
    """A heading that may stand for any quantity: `state`, InfluxDB's `value`, or a column's number."""
    if not layout.value:
        return ""
    heading = heading_key(layout.names[layout.value.at])
    is_influx_value = heading == "value" and bool(layout.series_tags)
    if heading == "state" or is_influx_value or heading == str(layout.value.at + 1):
        return heading
    return ""


def _has_only_thermometers(path: Path, layout: Layout, wanted: Wanted) -> bool:
    """Whether each selected entity has the unit of a temperature, or else a name that ends in the word."""
    assert layout.value is not None
    places = [at for at in (layout.device, *layout.tags, layout.unit) if at >= 0]
    if places:
        rows = distinct_rows(path, layout, places, layout.value.at)
    else:
        rows = first_rows(path, layout)
    patterns = wanted.devices or ("*",)
    selected = [row for row in rows if _is_selected(device_of(row, layout), patterns)]
    for row in selected or rows:
        unit = row[layout.unit].strip() if layout.unit >= 0 else layout.value.unit
        if unit and base_unit(unit_name(unit)) != "°C":
            return False
        if not unit and not _THERMOMETER.search(device_of(row, layout)):
            return False
    return True


def _takes_likely_answer(question: Question, missed: MissedKeys, wanted: Wanted) -> bool:
    if not question.likely or missed not in ("add", "add-or-stop"):
        return False
    if missed == "add" and AS_EVENTS in question.choices:  # SQL may tell the remaining rows apart
        return True
    return question.is_clear or "device" not in wanted.attributes


def _has_likely_keys(layout: Layout) -> bool:
    """Whether detection has added columns to the device, and a question about the table is clear."""
    if not layout.time or layout.has_payloads or not layout.added_to_device or has_known_format(layout):
        return False
    return any(question.is_clear for question in layout.questions)


def _keyed_table(path: Path, layout: Layout, options: TableOptions, missed: MissedKeys) -> KeyedTable:
    is_stated = bool(options.device) or "device" in options.column_map()
    if is_stated or layout.has_payloads or not layout.time:
        return KeyedTable(layout, ())
    bare = _answered(_without_added_columns(path, layout), "device")
    if layout.shape == "events" and missed != "add":
        return KeyedTable(bare, layout.added_to_device)
    if missed in ("leave", "keep"):
        return KeyedTable(bare, ())
    rows, whole = _complete_rows(path, layout)
    checked = check_series([(path, bare)], rows, whole=whole, stated=False)
    for question in checked.questions:
        is_likely_in_log = bool(question.likely) and layout.shape == "events"
        if question.is_clear or is_likely_in_log:
            return KeyedTable(bare, question.likely)
    if layout.shape == "events":
        return KeyedTable(bare, keys=())
    return KeyedTable(checked, keys=())


def _complete_rows(path: Path, layout: Layout) -> tuple[list[list[str]], bool]:
    rows, whole = sample_rows(path, layout)
    return [row for row in rows if len(row) == len(layout.names)], whole


def _is_selected(name: str, patterns: Sequence[str]) -> bool:
    """Whether at least one pattern matches the name. SQL writes `%` for `*`."""
    return any(pattern == name or fnmatchcase(name, pattern.replace("%", "*")) for pattern in patterns)
