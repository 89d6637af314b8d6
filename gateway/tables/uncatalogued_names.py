"""Finds the names under which an import by release 0.3.0 may have stored a table's readings.

Those imports are in no catalogue, so a later import of the same file must work their names out again, or it
would store the readings twice. That release knew no formats, and added a column to the device's name only
if it varied.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import combinations
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from gateway.meaning import key_of
from gateway.tables.checking.file_rules import apart
from gateway.tables.columns.devices import with_device_columns
from gateway.tables.columns.headings import (
    heading_of,
    kind_and_unit,
)
from gateway.tables.job_names import has_known_format, keyed_tables
from gateway.tables.layout import Field, Layout
from gateway.tables.options import MissedKeys, TableOptions
from gateway.tables.series import meanings_of
from underlay.errors import InputError

_KEYS_MAX = 3


class Naming(NamedTuple):
    """How release 0.3.0 may have named the series of some files."""

    layouts: list[Layout]
    separates_all: bool
    """False if the files have gained devices that these names would merge."""


def possible_namings(paths: Sequence[Path], options: TableOptions, missed: MissedKeys) -> Iterator[Naming]:
    """Yield each naming that release 0.3.0 may have used to import these files, which share a header.

    The files may have had fewer rows at that time. Raises InputError.
    """
    layouts = meanings_of(paths, options)
    files = _without_formats(dict(zip(paths, layouts, strict=True)), options)
    tables = list(keyed_tables(files, options, missed).values())
    needed = tables[0].keys
    channels = (at for at, name in enumerate(layouts[0].names) if key_of(name) == "channel")  # also a radio's
    possible = sorted({*needed, *layouts[0].added_to_device, *channels})
    subsets = (keys for size in range(_KEYS_MAX + 1) for keys in combinations(possible, size))
    # Try the key columns that the files need now, and then every small set of possible ones.
    for keys in dict.fromkeys((needed, *subsets)):
        former = [replace(with_device_columns(table.layout, keys), questions=()) for table in tables]
        yield Naming(apart(paths, former, options, missed), separates_all=set(needed) <= set(keys))


def may_be_renamed(layout: Layout) -> bool:
    """Whether release 0.3.0 may have given a table other devices or kinds."""
    if not layout.time or layout.has_payloads:
        return False
    if layout.added_to_device or "channel" in map(key_of, layout.names):
        return True
    if layout.wide and any(field.name != kind_and_unit(layout.names[field.at])[0] for field in layout.fields):
        return True  # it may have the spelling of another file
    return layout.shape == "events" or has_known_format(layout)


def has_label(layout: Layout, field: Field) -> bool:
    """Whether a kind includes bracketed text, which releases up to 0.4.0 took for its unit."""
    heading = layout.names[field.at]
    return layout.wide and field.name == kind_and_unit(heading)[0] != heading_of(heading)[0]


def _without_formats(files: dict[Path, Layout], options: TableOptions) -> dict[Path, Layout]:
    """Detect files with the same header again, without known formats.

    The layouts stay unchanged if release 0.3.0 could not read the files.
    """
    first = next(iter(files.values()))
    if not has_known_format(first):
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
