"""Keeps an import from storing a file again that release 0.3.0 has stored under other names.

Such imports are not in the catalogue. So the store is searched for a sample of the file's readings, under
each set of names that the release may have given them.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

import msgspec

from gateway.api_client import ApiClient
from gateway.imports.client.samples import SERIES_MAX, Series, StoredPages, has_value, sample_of, stored_at
from gateway.observations.formats.reading import kind_name
from gateway.observations.formats.values import unit_of
from gateway.tables.ambiguity import Ambiguous, Choice
from gateway.tables.checking.series_rules import as_device
from gateway.tables.columns.headings import heading_of
from gateway.tables.layout import Layout
from gateway.tables.options import MissedKeys, TableOptions
from gateway.tables.parsing.named_zones import named_zone
from gateway.tables.parsing.rows import Reading
from gateway.tables.series import in_one_unit
from gateway.tables.uncatalogued_names import Naming, has_label, possible_namings
from underlay.errors import InputError


def continued_layouts(
    client: ApiClient, files: dict[Path, Layout], options: TableOptions, missed: MissedKeys
) -> dict[Path, Layout]:
    """The layouts of those files that must keep their former names. Raises Ambiguous or ImportFailed."""
    by_headings: dict[tuple[str, ...], list[Path]] = {}
    for path, layout in files.items():
        by_headings.setdefault(layout.names, []).append(path)
    continued: dict[Path, Layout] = {}
    for paths in by_headings.values():
        for naming in _namings(paths, options, missed):
            former = dict(zip(paths, naming.layouts, strict=True))
            if not options.timezone:
                for path in paths:
                    _check_zone(client, path, files[path], former[path])
            stored_as = {path: _stored_as(client, path, files[path], former[path]) for path in paths}
            renamed = [path for path in paths if stored_as[path] is former[path]]
            if not renamed:
                continue
            if not naming.separates_all:
                raise _outgrown(renamed[0], files[renamed[0]])
            # A new file of the same source gets the former names too.
            for path in paths:
                has_current_names = stored_as[path] is files[path]
                if not has_current_names:
                    continued[path] = former[path]
            break
    return continued


def with_stored_labels(client: ApiClient, path: Path, layout: Layout) -> Layout:
    """Continue the series that have a heading's label as their unit, such as `temp` in `inside`."""
    if not any(has_label(layout, field) for field in layout.fields):
        return layout
    devices = list(dict.fromkeys(device for device, _ in sample_of(path, layout)))[:SERIES_MAX]
    pages = StoredPages(client)
    fields = []
    for field in layout.fields:
        kind, label = heading_of(layout.names[field.at])
        if has_label(layout, field) and all(other.name != kind for other in layout.fields):
            firsts = (page[0] for name in devices for page in pages.covering((name, kind_name(kind)), [0.0]))
            if any(unit_of(first["payload"]) == label for first in firsts):
                field = msgspec.structs.replace(field, name=kind, unit=label)
        fields.append(field)
    return msgspec.structs.replace(layout, fields=tuple(fields))


def _namings(paths: Sequence[Path], options: TableOptions, missed: MissedKeys) -> list[Naming]:
    namings = []
    with suppress(InputError):  # 0.3.0 would have refused this command
        for naming in possible_namings(paths, options, missed):
            with suppress(InputError):
                namings.append(naming._replace(layouts=in_one_unit(paths, naming.layouts, options)))
    return namings


def _check_zone(client: ApiClient, path: Path, current: Layout, former: Layout) -> None:
    """Raise Ambiguous if the file is already stored with its local times read as UTC.

    Release 0.3.0 ignored the zone in a heading such as `Date-Time (PDT)`.
    """
    zone = named_zone(current.names[current.time[0]])
    if not zone or zone != current.timezone:
        return
    in_utc = msgspec.structs.replace(former, timezone="UTC")
    sample = list(sample_of(path, in_utc).items())[:SERIES_MAX]
    if sample and all(_is_stored(client, series, readings, in_utc) for series, readings in sample):
        choices = [
            Choice("continue those readings", TableOptions(timezone="UTC")),
            Choice("store all rows again, at the right times", TableOptions(timezone=zone)),
        ]
        raise Ambiguous(f"it was imported with its times in UTC, but they are in {zone}", choices, file=path)


def _outgrown(path: Path, layout: Layout) -> Ambiguous:
    """The error for a file that has more devices than its former names can tell apart."""
    choice = as_device(layout, [])
    description = f"{choice.description}; first remove the imported rows from the file, or they count twice"
    problem = "release 0.3.0 has imported some of its rows under names that do not tell its devices apart"
    return Ambiguous(problem, [msgspec.structs.replace(choice, description=description)], file=path)


def _stored_as(client: ApiClient, path: Path, current: Layout, former: Layout) -> Layout | None:
    """Return the layout under whose names the store has readings of the file, trying `current` first.

    Return None if both layouts give the same names, or if no readings are found.
    """
    if _names(current) == _names(former):
        return None
    current_sample = sample_of(path, current)
    former_sample = sample_of(path, former)
    # A series that both layouts name alike cannot tell them apart.
    only_current = [series for series in current_sample if series not in former_sample]
    only_former = [series for series in former_sample if series not in current_sample]
    for series in only_current[:SERIES_MAX]:
        if _is_stored(client, series, current_sample[series], current):
            return current
    for series in only_former[:SERIES_MAX]:
        if _is_stored(client, series, former_sample[series], former):
            return former
    return None


def _names(layout: Layout) -> tuple[object, ...]:
    """The parts of a layout that decide the names of its devices and kinds."""
    kinds: object = (layout.kind, layout.kind_name)
    if layout.wide:
        kinds = [field.name for field in layout.fields]
    return layout.device, layout.tags, layout.device_name, layout.device_prefix, layout.shape, kinds


def _is_stored(client: ApiClient, series: Series, sample: list[Reading], layout: Layout) -> bool:
    """Whether most sampled values equal the stored ones. Equal times alone could be another logger's."""
    by_time = {reading.t_event: reading for reading in sample}
    shared = stored_at(client, series, by_time)
    equal = [stored for stored in shared if has_value(stored["payload"], by_time[stored["t_event"]], layout)]
    shared_times = {stored["t_event"] for stored in shared}
    return len(equal) > len(shared_times) / 2
