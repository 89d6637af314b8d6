"""Reads later files of a source as its earlier ones were read, so that equal rows become equal readings.

A *source* is whatever produces similar files, such as one logger. It is recognised by its headings, unless
the user names it with `--source`. A named source keeps all its options.

All loggers of one make have the same headings. So an unnamed source keeps only the columns' roles, names,
types and units, and the time zone if the earlier imports agree on it. It does not keep `--device`, or the
kind of a column that is only called `value`.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import chain
from pathlib import Path

from msgspec.structs import replace

from gateway.imports.client.samples import StoredPages
from gateway.meaning import base_unit, key_of, plain_names
from gateway.observations.formats.reading import device_name, kind_name
from gateway.storage.import_records.catalogue import ImportedSource, ImportEntry
from gateway.storage.import_records.tables import REMAINDER_KIND
from gateway.tables.ambiguity import Ambiguous, Choice
from gateway.tables.checking.series_tags import read_unused_tags, tag_conflict_error
from gateway.tables.checking.units import units_in
from gateway.tables.columns.event_logs import EVENT_KIND
from gateway.tables.columns.spellings import spelling_key
from gateway.tables.copies import EACH_FILE
from gateway.tables.detecting.headers import first_rows
from gateway.tables.detecting.notations import has_local_times
from gateway.tables.detecting.partial_schemas import fits
from gateway.tables.detecting.styles import grouped
from gateway.tables.device_patterns import SUFFIXES, is_pattern, matched_device
from gateway.tables.layout import Field, Layout
from gateway.tables.opening.sheet_paths import with_sheet_name
from gateway.tables.options import TableOptions
from gateway.tables.parsing.cells import name_of
from gateway.tables.schema import Schema, read_schema, stated
from gateway.tables.schema_saving import for_later_files
from underlay.errors import InputError
from underlay.support.text import is_guess


@dataclass(frozen=True, eq=False)
class Remembered:
    """A source as one earlier import has read it."""

    import_id: str
    source: ImportedSource
    schema: Schema
    headings: frozenset[str]
    file_names: frozenset[str]

    def options_for(self, given: TableOptions) -> TableOptions:
        """The user's options, with this schema and the stated options that carry over."""
        earlier = self.source.options
        schema = replace(for_later_files(self.schema), device="", timezone="")
        carried = TableOptions(timezone=earlier.timezone, decimal=earlier.decimal)
        if schema.kind in ("", EVENT_KIND) or earlier.kind:
            return replace(carried, schema=schema.toml()).updated(given)
        # The kind came from the file's path or cells: an iButton has the same headings for temperature and
        # for humidity. So the later file must be detected too, with the same options.
        carried = replace(
            carried,
            columns=earlier.columns,
            shape=earlier.shape,
            missing=schema.missing,
            not_missing=schema.not_missing,
            time_format=schema.time_format,
        )
        options = carried.updated(given)
        device_columns = [column for column in schema.columns if column.role == "device"]
        device_columns.sort(key=lambda column: column.part)
        if device_columns and not schema.name and not given.device:
            device = {"device": "+".join(column.heading for column in device_columns)}
            options = replace(options, columns=device | options.column_map())
        return options

    def aligned(self, path: Path, layout: Layout, given: TableOptions) -> Layout:
        """Give a layout the units and the device name that the earlier import used.

        Both depend on which files are read together. For example, a device's name may include its folder.
        """
        layout = self._with_earlier_units(path, layout)
        is_named_now = given.device not in ("", EACH_FILE)
        was_named = self.source.options.device not in ("", EACH_FILE)
        if given.columns or is_named_now or was_named:  # the user's choice of a device stands
            return layout
        return self._with_earlier_device(path, layout)

    def _with_earlier_units(self, path: Path, layout: Layout) -> Layout:
        units = {kind: dict(targets) for kind, targets in layout.units.items()}
        for _, kind, unit in sorted(units_in(path, layout)):
            for earlier_unit in self.source.units.get(kind, ()):
                base = base_unit(unit)
                if base_unit(earlier_unit) != base or base == "°C":  # temperatures are always stored in °C
                    continue
                conversions = units.get(kind, {})
                conversions.pop(unit, None)
                if earlier_unit != unit:
                    conversions[unit] = earlier_unit
                    units[kind] = conversions
        return replace(layout, units={kind: targets for kind, targets in units.items() if targets})

    def _with_earlier_device(self, path: Path, layout: Layout) -> Layout:
        earlier_name = self.source.files.get(catalogue_name(path))
        if layout.device >= 0:
            if earlier_name is None:
                return layout
            return replace(layout, device_prefix=earlier_name)
        stem = SUFFIXES.sub("", Path(os.path.abspath(path)).as_posix())
        if not stem.endswith(f"/{layout.device_name}"):  # the file states its device
            return layout
        # Of the earlier names that end this path, prefer the one that this very file had, and else the
        # longest.
        names = [name for name in self.source.files.values() if stem.endswith(f"/{name}")]
        if earlier_name is not None and earlier_name in names:
            return replace(layout, device_name=earlier_name)
        return replace(layout, device_name=max([layout.device_name, *names], key=len))


class SourceMemory:
    """The sources in a store's catalogue, for one import. `name` is its `--source`."""

    def __init__(self, entries: Sequence[ImportEntry], name: str, options: TableOptions) -> None:
        self._name = name
        self._remembered = [earlier for earlier in newest_first(entries) if name in ("", earlier.source.name)]
        self._candidates: dict[Path, list[Remembered]] = {}
        self.options = options
        """The user's options, added to the remembered options of a named source."""
        if options.schema:
            self._remembered = []
        elif name and self._remembered:
            # The schema has the columns, the kind and the shape.
            earlier = replace(self._remembered[0].source.options, columns="", kind="", shape="")
            self.options = earlier.updated(options)

    def divide(self, paths: Sequence[Path]) -> dict[tuple[Remembered | None, str], list[Path]]:
        """Group the files by the earlier import whose schema applies, or None. Raises InputError.

        A key's second part is that import's code page if it replaces a guess, and otherwise empty.
        """
        code_pages: dict[Path, str] = {}
        if self._remembered:
            _, options = stated(self.options)
            guesses = {}
            for path, layout in _outlines(paths, options):
                self._candidates[path] = self._matching(path, layout.names)
                if not options.encoding and is_guess(layout.encoding):
                    guesses[path] = layout.encoding
            code_pages = self._match_in_earlier_code_pages(guesses, options)
        divided: dict[tuple[Remembered | None, str], list[Path]] = {}
        for path in paths:
            candidates = self._candidates.get(path)
            newest = candidates[0] if candidates else None
            divided.setdefault((newest, code_pages.get(path, "")), []).append(path)
        return divided

    def _match_in_earlier_code_pages(
        self, guesses: dict[Path, str], options: TableOptions
    ) -> dict[Path, str]:
        """The files that match an import in another code page than the guessed one, with that code page.

        The guess would give them other headings and names than that import has stored.
        """
        code_pages: dict[Path, str] = {}
        for encoding in _code_pages_of(self._remembered):
            paths = [path for path, guess in guesses.items() if guess != encoding and path not in code_pages]
            for path, layout in _outlines(paths, replace(options, encoding=encoding)):
                candidates = self._matching(path, layout.names)
                if _code_pages_of(candidates)[:1] == [encoding]:
                    self._candidates[path] = candidates
                    code_pages[path] = encoding
        return code_pages

    def check(self, path: Path, layout: Layout) -> None:
        """Raise Ambiguous if it is unclear whether an earlier import's device, kind or zone applies."""
        candidates = self._candidates.get(path)
        if self._name or not candidates:
            return
        if layout.device < 0 and not self.options.device:
            _confirm_device(path, layout, candidates)
        if not self.options.kind and not self.options.columns:
            _confirm_kind(path, candidates)
        if not self.options.timezone:
            _confirm_zone(path, layout, candidates)

    def check_tags(self, path: Path, layout: Layout, pages: StoredPages | None) -> None:
        """Raise Ambiguous if a series of the file was imported with other tags, such as a measurement."""
        if not self._remembered or self.options.device or "device" in self.options.column_map():
            return
        for tag in read_unused_tags(path, layout):
            device = device_name(tag.device)
            kind = kind_name(tag.kind)
            imports: dict[str, str] = {}
            for earlier in self._remembered:
                if device not in earlier.source.devices or kind not in earlier.source.kinds:
                    continue
                values = earlier.source.tags.get(tag.heading, [])
                if not values and pages and tag.heading in earlier.headings:
                    values = _stored_cells(pages, device, kind, tag.heading)
                imports |= dict.fromkeys(values, earlier.import_id)
            if imports and tag.value not in imports:
                value, import_id = min(imports.items())
                raise tag_conflict_error(path, layout, tag, earlier=f"{value!r} in import {import_id}")

    def _matching(self, path: Path, names: Sequence[str]) -> list[Remembered]:
        """The earlier imports that are most likely of this file's source, newest first."""
        headings = headings_of(names)
        device = _stated_device(self.options.device, path)
        by_likeness: dict[tuple[bool, ...], list[Remembered]] = {}
        for earlier in self._remembered:
            same_file = path.name in earlier.file_names
            # Without a header line, matching columns alone do not identify a source.
            needs_name = earlier.schema.header_line == 0 or earlier.source.has_former_names
            if needs_name and not (self._name or same_file):
                continue
            if headings != earlier.headings:
                # A logger may gain or lose a sensor.
                is_variant = headings < earlier.headings or headings > earlier.headings
                if not (self._name or (same_file and is_variant)):
                    continue
                if not fits(for_later_files(earlier.schema), names):
                    continue
            same_device = bool(device) and device_name(device) in earlier.source.devices
            same_path = catalogue_name(path) in earlier.source.files
            # Tuples compare from the left, so the strongest evidence comes first.
            likeness = (
                same_device,
                same_path,
                same_file,
                headings == earlier.headings,
                not earlier.source.name,
            )
            by_likeness.setdefault(likeness, []).append(earlier)
        return by_likeness[max(by_likeness)] if by_likeness else []


def _stored_cells(pages: StoredPages, device: str, kind: str, heading: str) -> list[str]:
    """A column's cells in the first stored rows of a series, for an import that did not list it as a tag."""
    readings = next(pages.covering((device, kind), [0.0]), [])
    times_s = sorted({reading["t_event"] for reading in readings})
    remainders = chain.from_iterable(pages.covering((device, REMAINDER_KIND), times_s))
    cells = []
    for stored in (*readings, *(row for row in remainders if row["t_event"] in times_s)):
        payload = stored["payload"]
        if isinstance(payload, dict):
            cells.append(payload.get("$event", payload).get(heading))
    return [name_of(cell) for cell in dict.fromkeys(cells) if isinstance(cell, str)]


def _code_pages_of(imports: Sequence[Remembered]) -> list[str]:
    """The distinct encodings of those imports that were not Unicode, in their order."""
    encodings = dict.fromkeys(earlier.schema.encoding for earlier in imports)
    return [encoding for encoding in encodings if encoding and is_guess(encoding)]


def _outlines(paths: Sequence[Path], options: TableOptions) -> Iterator[tuple[Path, Layout]]:
    """Each file with its format and headings."""
    for group in grouped(paths, options):
        for files in group:
            for path in files.paths:
                yield path, files.layout


def stored_kinds(
    entries: Sequence[ImportEntry], paths: Sequence[Path], options: TableOptions
) -> dict[str, Field]:
    """The kinds that earlier imports gave to the files' headings, and other spellings of those kinds."""
    stored: dict[str, Field] = {}
    for earlier in newest_first(entries):
        for column in earlier.schema.columns:
            if column.role == "reading" and column.name:
                stored.setdefault(column.heading, Field(column.name, -1, column.unit))
    if not stored or options.schema:
        return {}
    headings = {heading for _, layout in _outlines(paths, options) for heading in layout.names}
    used = {(spelling_key(heading), field.name) for heading, field in stored.items() if heading in headings}
    return {
        heading: field for heading, field in stored.items() if (spelling_key(heading), field.name) in used
    }


def stated_options(options: TableOptions) -> TableOptions:
    """Return the options that the user stated, to remember with the schema.

    The schema alone does not distinguish stated settings from detected ones.
    """
    if options.schema:
        schema = read_schema(options.schema)
        from_schema = TableOptions(device=schema.device, kind=schema.kind, timezone=schema.timezone)
        options = from_schema.updated(options)
    return replace(options, schema="", missing=(), not_missing=())


def newest_first(entries: Sequence[ImportEntry]) -> Iterator[Remembered]:
    for entry in reversed(entries):
        if entry.state in ("undoing", "undone"):
            continue
        for source in entry.sources:
            if "\n" not in source.schema:  # it would be taken for a path
                continue
            try:
                schema = read_schema(source.schema)
            except InputError:  # from a later release, or from another client
                continue
            if schema.gateway_export or any(column.role == "payload" for column in schema.columns):
                continue  # an export describes itself
            yield Remembered(
                import_id=entry.id,
                source=source,
                schema=schema,
                headings=headings_of([column.heading for column in schema.columns]),
                file_names=frozenset(os.path.basename(file_in(name)) for name in source.files),
            )


def catalogue_name(path: Path) -> str:
    """The key of a file or a sheet in `ImportedSource.files`."""
    return with_sheet_name(str(path), path)


def file_in(name: str) -> str:
    """The path in a `catalogue_name`, without the sheet."""
    return re.sub(r"\[[^][]*\]$", "", name)


def headings_of(names: Sequence[str]) -> frozenset[str]:
    return frozenset(filter(None, map(name_of, names)))


def _stated_device(device: str, path: Path) -> str:
    """The name that the option `device` gives a file. It is empty if a pattern does not match."""
    return matched_device(device, path) if is_pattern(device) else device


def _confirm_device(path: Path, layout: Layout, candidates: list[Remembered]) -> None:
    devices = [earlier.source.options.device for earlier in candidates if path.name in earlier.file_names]
    devices = [device for device in dict.fromkeys(devices) if device != EACH_FILE]
    names = {device: _stated_device(device, path) for device in devices if _stated_device(device, path)}
    if names and layout.device_name not in names.values():
        choices = [Choice(f"it is from {names[device]}", TableOptions(device=device)) for device in names]
        choices.append(Choice("its name is its device", TableOptions(device=EACH_FILE)))
        raise Ambiguous("a file of this name was imported with --device", choices, file=path)


def _confirm_kind(path: Path, candidates: list[Remembered]) -> None:
    kinds = dict.fromkeys(_kind_of_unnamed_value(earlier) for earlier in candidates)
    choices = [Choice(f"it has {kind}", TableOptions(kind=kind)) for kind in kinds if kind]
    if choices:
        choices.append(Choice("it has another kind", TableOptions(kind="value")))
        newest = candidates[0]
        problem = f"has the headings of import {newest.import_id}, which do not say what is measured"
        raise Ambiguous(problem, choices, file=path)


def _confirm_zone(path: Path, layout: Layout, candidates: list[Remembered]) -> None:
    zones = dict.fromkeys(earlier.source.options.timezone or "UTC" for earlier in candidates)
    if len(zones) > 1 and has_local_times(layout, first_rows(path, layout)):
        choices = [Choice(f"its times are in {zone}", TableOptions(timezone=zone)) for zone in zones]
        raise Ambiguous("files with these headings were imported in several zones", choices, file=path)


def _kind_of_unnamed_value(earlier: Remembered) -> str:
    """The kind that the user gave to a table whose only value has a heading such as `value`."""
    columns = [column for column in earlier.schema.columns if column.role in ("value", "reading")]
    if len(columns) != 1 or key_of(columns[0].heading) not in plain_names("value"):
        return ""
    if columns[0].role == "reading":
        kind = columns[0].name
    else:
        kind = earlier.source.options.kind
    if kind == EVENT_KIND or key_of(kind) in plain_names("value"):
        return ""
    return kind
