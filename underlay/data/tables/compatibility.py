"""Keeps the results of commands and job files that were written for earlier releases.

Up to release 0.3.0, the job took part in detection: its kind could name a column of values, and a column
joined the device's name only if it varied. There were no known formats. These functions start from a table's
one meaning, and rename kinds and devices for a job or a store that relies on the former names.

A *key column* is one that release 0.3.0 added to the device's name, because it separated several series.

`wanted` is what the job reads (see `views.Wanted`). `missed` says what to do with columns that separate
series but are not in the device's name (see `options.MissedKeys`). In a *wide* table, each column of numbers
is a kind of reading. In a *long* one, each row is one reading (see `roles`).
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from fnmatch import fnmatchcase
from itertools import combinations
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from underlay.data import rules
from underlay.data.meaning import QUANTITIES, base_unit, is_one_of, key_of, temperature_unit, unit_name
from underlay.data.tables.ambiguity import Question
from underlay.data.tables.checking.file_rules import apart
from underlay.data.tables.checking.series_rules import AS_EVENTS, check_series
from underlay.data.tables.columns.devices import with_device_columns
from underlay.data.tables.columns.event_logs import EVENT_KIND
from underlay.data.tables.columns.headings import (
    SPELLINGS,
    by_spelling,
    distinct_fields,
    former_kinds,
    heading_key,
    heading_of,
    kind_and_unit,
)
from underlay.data.tables.columns.views import Wanted, columns_called, is_short_for, with_kind_names
from underlay.data.tables.detecting.distinct import distinct_rows
from underlay.data.tables.detecting.headers import first_rows
from underlay.data.tables.detecting.sniffing import device_of_file
from underlay.data.tables.layout import Field, Layout
from underlay.data.tables.options import MissedKeys, TableOptions
from underlay.data.tables.parsing.rows import device_of
from underlay.data.tables.series import meanings_of, sample_rows
from underlay.errors import InputError

_DEFAULT_KIND = "temperature"
_THERMOMETER = re.compile(r"(?i)(?<![a-z])(?<!color_)temp(eratur[ae]?)?[_ ]?\d*(/|$)")
"""Matches the name of a thermometer. The word must come last, unlike in `temperature_sensor_battery`."""
_KEYS_MAX = 3


class FormerNaming(NamedTuple):
    """How release 0.3.0 may have named the series of some files."""

    layouts: list[Layout]
    separates_all: bool
    """False if the files have gained devices that these names would merge."""


class _Former(NamedTuple):
    """A table as release 0.3.0 detected it, and the columns that it then added to the device."""

    layout: Layout
    keys: tuple[int, ...]


def as_selected(
    paths: Sequence[Path], layouts: list[Layout], options: TableOptions, missed: MissedKeys, wanted: Wanted
) -> list[Layout]:
    """The layouts of release 0.3.0, if a job selects a device or a kind that only they have."""
    if options.schema or not any(map(may_be_renamed, layouts)):
        return layouts
    may_add_keys = missed in ("add", "add-or-stop")
    has_likely_keys = may_add_keys and any(map(_has_likely_keys, layouts))
    # Find what the job selects and today's layouts lack.
    wanted_kinds = wanted.kinds or wanted.strings
    missing_kinds: list[str] = []
    if any(map(_has_new_format, layouts)):
        missing_kinds = _unmatched(wanted_kinds, _kinds_of(layouts))
    missing_devices: list[str] = []
    if wanted.devices:
        missing_devices = _unmatched(wanted.devices, _first_names(paths, layouts))
    if not (missing_kinds or missing_devices or has_likely_keys):
        return layouts
    if missed == "add-or-stop" and wanted.kinds not in ((), (EVENT_KIND,)):
        missed = "add"  # the numbers of a log had the same devices as in SQL
    tables = _former_tables(paths, layouts, options, missed)
    former = [with_device_columns(table.layout, table.keys) for table in tables]
    if has_likely_keys:
        return former
    if missing_kinds:
        still_missing = _unmatched(wanted_kinds, _kinds_of(former))
        if len(still_missing) < len(missing_kinds):
            return former
    if not missing_devices or all(map(_has_same_devices, layouts, former)):
        return layouts
    # Use the former names only if they match a selected device that today's names do not.
    still_missing = _unmatched(missing_devices, _devices_of(paths, former, options, missed))
    former_devices = [device for device in missing_devices if device not in still_missing]
    if former_devices and _unmatched(former_devices, _devices_of(paths, layouts, options, missed)):
        return former
    return layouts


def former_namings(
    paths: Sequence[Path], options: TableOptions, missed: MissedKeys
) -> Iterator[FormerNaming]:
    """Yield each naming that release 0.3.0 may have used to import these files, which share a header.

    The files may have had fewer rows at that time. Raises InputError.
    """
    layouts = meanings_of(paths, options)
    tables = _former_tables(paths, layouts, options, missed)
    needed = tables[0].keys
    channels = (at for at, name in enumerate(layouts[0].names) if key_of(name) == "channel")  # also a radio's
    possible = sorted({*needed, *layouts[0].added_to_device, *channels})
    subsets = (keys for size in range(_KEYS_MAX + 1) for keys in combinations(possible, size))
    # Try the key columns that the files need now, and then every small set of possible ones.
    for keys in dict.fromkeys((needed, *subsets)):
        former = [replace(with_device_columns(table.layout, keys), questions=()) for table in tables]
        yield FormerNaming(apart(paths, former, options, missed), separates_all=set(needed) <= set(keys))


def may_be_renamed(layout: Layout) -> bool:
    """Whether release 0.3.0 may have given a table other devices or kinds."""
    if not layout.time or layout.has_payloads:
        return False
    if layout.added_to_device or "channel" in map(key_of, layout.names):
        return True
    return layout.shape == "events" or _has_new_format(layout)


def with_released_kinds(
    path: Path, layout: Layout, options: TableOptions, kind: str, wanted: Wanted
) -> Layout:
    """Adjust the layout so that the job's `kind` selects the same readings as in earlier releases."""
    if layout.wide:
        layout = _with_units_in_kinds(layout, (kind, *wanted.kinds, *wanted.strings))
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

    Release 0.3.0 read every `state` column as a temperature. The job still gets those numbers, but under
    their own kind.
    """
    if not wanted.has_default_kind or wanted.kinds != (_DEFAULT_KIND,) or not layouts:
        return ""
    kind, *others = dict.fromkeys(map(_neutral_kind, layouts))
    if others or all(layout.kind_name != kind for layout in layouts):
        return ""
    return kind


def with_released_devices(path: Path, layout: Layout, missed: MissedKeys, wanted: Wanted) -> Layout:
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


def has_label(layout: Layout, field: Field) -> bool:
    """Whether a kind includes bracketed text, which releases up to 0.4.0 took for its unit."""
    heading = layout.names[field.at]
    return layout.wide and field.name == kind_and_unit(heading)[0] != heading_of(heading)[0]


def _is_unnamed(layout: Layout, wanted: Wanted) -> bool:
    """Whether the only kind is a word such as `state`, which a job that looks at kinds does not use."""
    is_generic = layout.kind_name in SPELLINGS["value"].split() and layout.kind_name not in wanted.strings
    return is_generic and "kind" in wanted.attributes and _DEFAULT_KIND not in wanted.columns


def _with_units_in_kinds(layout: Layout, patterns: Iterable[str]) -> Layout:
    """Restore the former names of the kinds that the patterns select.

    For example, HOBO's `Rain, mm (LGR S/N: 1)` was the kind `rain,_mm`, and `Ch: 2 - RH (%)` was
    `ch:_2_-_rh`. After `Temp (inside)`, the column `Temp (outside)` was `temp_2`.
    """

    def is_renamed(kind: str) -> bool:
        return "," in kind or ":" in kind

    labelled = [field for field in layout.fields if has_label(layout, field)]

    for pattern in filter(None, patterns):
        if not any(fnmatchcase(field.name, pattern) for field in layout.fields):
            former = former_kinds([layout.names[field.at] for field in layout.fields])
            pairs = zip(layout.fields, former, strict=True)
            names = {
                field.name: name for field, name in pairs if is_renamed(name) and fnmatchcase(name, pattern)
            }
            for field, name in zip(layout.fields, former, strict=True):
                is_numbered = name != heading_of(layout.names[field.at])[0]
                if field in labelled and is_numbered and name == pattern:
                    names[field.name] = name
            layout = with_kind_names(layout, names)
    return layout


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
    """Give a column the job's kind, as earlier releases did.

    In a wide table, a nested field took the job's kind, or else a column such as `reading` did.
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

    Earlier releases preferred that column to one such as `state`.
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
    """Give all rows the job's kind, as earlier releases did.

    If nothing stated the kind of a column of values, it had the job's kind.
    """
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
    former = replace(layout, tags=(), added_to_device=())
    if layout.device in layout.added_to_device:
        return replace(former, device=-1, device_name=device_of_file(path, layout))
    return former


def _neutral_kind(layout: Layout) -> str:
    """The heading under which a platform exports any quantity: `state`, or InfluxDB's `value`."""
    if not layout.value:
        return ""
    heading = heading_key(layout.names[layout.value.at])
    is_influx_value = heading == "value" and bool(layout.series_tags)
    if heading == "state" or is_influx_value:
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
    if not layout.added_to_device or _has_new_format(layout):
        return False
    return any(question.is_clear for question in layout.questions)


def _has_new_format(layout: Layout) -> bool:
    return bool(layout.format_name) or layout.header_rows > 1


def _former_tables(
    paths: Sequence[Path], layouts: Sequence[Layout], options: TableOptions, missed: MissedKeys
) -> list[_Former]:
    """Detect each table as release 0.3.0 did. Files with the same header get the same key columns."""
    groups: dict[tuple[str, ...], dict[Path, Layout]] = {}
    for path, layout in zip(paths, layouts, strict=True):
        groups.setdefault(layout.names, {})[path] = layout
    tables: dict[Path, _Former] = {}
    for group in groups.values():
        keys: set[int] = set()
        for path, layout in _without_formats(group, options).items():
            table = _former_table(path, layout, options, missed)
            group[path] = table.layout
            keys.update(table.keys)
        tables |= {path: _Former(layout, tuple(sorted(keys))) for path, layout in group.items()}
    return [tables[path] for path in paths]


def _without_formats(files: dict[Path, Layout], options: TableOptions) -> dict[Path, Layout]:
    """Detect files with the same header again, without known formats.

    The layouts stay unchanged if release 0.3.0 could not read the files.
    """
    first = next(iter(files.values()))
    if not _has_new_format(first):
        return files
    header_lines = [options.header_line]
    if first.header_rows > 1:
        upper = first.first_line - first.unit_lines - first.header_rows
        header_lines = [upper + 1, upper]
    for line in header_lines:
        with suppress(InputError):
            layouts = meanings_of(list(files), replace(options, header_line=line), known_formats=False)
            return {
                path: _with_hobo_kinds(layout, files[path])
                for path, layout in zip(files, layouts, strict=True)
            }
    return files


def _with_hobo_kinds(plain: Layout, known: Layout) -> Layout:
    """Keep HOBO's kinds for headings that end in a serial number, for which release 0.3.0 had a rule."""
    sensors = {
        field.at: field
        for field in known.fields
        if "S/N" in known.names[field.at] and known.names[field.at].endswith(")")
    }
    return replace(plain, fields=tuple(sensors.get(field.at, field) for field in plain.fields))


def _former_table(path: Path, layout: Layout, options: TableOptions, missed: MissedKeys) -> _Former:
    is_stated = bool(options.device) or "device" in options.column_map()
    if is_stated or layout.has_payloads or not layout.time:
        return _Former(layout, ())
    bare = _answered(_without_added_columns(path, layout), "device")
    if layout.shape == "events" and missed != "add":
        return _Former(bare, layout.added_to_device)
    if missed in ("leave", "keep"):
        return _Former(bare, ())
    rows, whole = _complete_rows(path, layout)
    checked = check_series([(path, bare)], rows, whole=whole, stated=False)
    for question in checked.questions:
        is_likely_in_log = bool(question.likely) and layout.shape == "events"
        if question.is_clear or is_likely_in_log:
            return _Former(bare, question.likely)
    if layout.shape == "events":
        return _Former(bare, keys=())
    return _Former(checked, keys=())


def _complete_rows(path: Path, layout: Layout) -> tuple[list[list[str]], bool]:
    rows, whole = sample_rows(path, layout)
    return [row for row in rows if len(row) == len(layout.names)], whole


def _is_selected(name: str, patterns: Sequence[str]) -> bool:
    """Whether at least one pattern matches the name."""
    return len(_unmatched(patterns, [name])) < len(patterns)


def _unmatched(patterns: Iterable[str], names: Iterable[str]) -> list[str]:
    """The patterns that select none of the names. SQL writes `%` for `*`."""
    left = list(patterns)
    for name in dict.fromkeys(names):
        left = [
            pattern
            for pattern in left
            if pattern != name and not fnmatchcase(name, pattern.replace("%", "*"))
        ]
    return left


def _kinds_of(layouts: Iterable[Layout]) -> Iterator[str]:
    for layout in layouts:
        if layout.wide:
            yield from (field.name for field in layout.fields)
        else:
            yield layout.kind_name


def _first_names(paths: Sequence[Path], layouts: Sequence[Layout]) -> Iterator[str]:
    """Yield the layouts' kinds, and the devices and kinds in the first rows of the first file.

    Kinds are included because `'rain'` in a query means the kind, even if the file is rain.csv.
    """
    yield from _kinds_of(layouts)
    if not layouts[0].has_payloads:
        for row in first_rows(paths[0], layouts[0]):
            yield device_of(row, layouts[0])
            if layouts[0].kind >= 0:
                yield row[layouts[0].kind]


def _has_same_devices(one: Layout, other: Layout) -> bool:
    return (one.device, one.tags) == (other.device, other.tags)


def _devices_of(
    paths: Sequence[Path], layouts: Sequence[Layout], options: TableOptions, missed: MissedKeys
) -> Iterator[str]:
    for path, layout in zip(paths, apart(paths, list(layouts), options, missed), strict=True):
        if layout.device < 0:
            yield layout.device_name
        elif not layout.has_payloads:
            rows = distinct_rows(path, layout, (layout.device, *layout.tags), layout.device)
            yield from (device_of(row, layout) for row in rows)
