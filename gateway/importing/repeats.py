"""Keeps an import from storing rows again that an earlier one has under other device names or times.

The store would take them for new readings. So a sample of each file is read as the earlier imports with its
headings would have read it, and the store is searched for the result.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Sequence
from pathlib import Path

from msgspec.structs import replace

from gateway.api_client import ApiClient
from gateway.catalogue import ImportEntry
from gateway.formats.reading import device_name
from gateway.identity import flattened
from gateway.importing.samples import SERIES_MAX, Series, has_value, sample_of, stored_at
from gateway.importing.sources import Remembered, headings_of, newest_first
from underlay.data.tables.ambiguity import Ambiguous, Choice
from underlay.data.tables.cells import name_of
from underlay.data.tables.copies import EACH_FILE
from underlay.data.tables.layout import Layout
from underlay.data.tables.named_zones import named_zone
from underlay.data.tables.options import TableOptions, flags_of
from underlay.data.tables.recording_times import FROM_NAME
from underlay.data.tables.rows import Reading
from underlay.data.tables.schema import Role
from underlay.errors import InputError
from underlay.wording import abridged_list

_Sample = dict[Series, list[Reading]]
_DISTINCT_MIN = 3
"""Two loggers may agree on fewer values by chance, as rain gauges do in a dry week."""
_EQUAL_RATIO_MIN = 0.9
_PAIRS_MAX = 1000
"""Of a file and another device. Each takes a request or more."""


def check_repeats(
    client: ApiClient,
    files: dict[Path, Layout],
    entries: Sequence[ImportEntry],
    *,
    has_stated_device: bool,
    keep_conflicts: bool,
) -> None:
    """Raise Ambiguous if an option would make a file's rows count once, or InputError if only an undo can."""
    remembered = list(newest_first(entries))
    for path, layout in files.items():
        headings = headings_of(layout.names)
        alike = [earlier for earlier in remembered if earlier.headings == headings]
        if not alike or layout.has_payloads:
            continue
        names = _possible_names(layout, alike, has_stated_device=has_stated_device)
        search = _Search(client, path, layout, names[: 2 + _PAIRS_MAX // len(files)])
        unchanged = [earlier for earlier in alike if search.reads_alike(earlier)]
        changed = [earlier for earlier in alike if earlier not in unchanged]
        if changed and not keep_conflicts and not any(map(search.repeats, unchanged)):
            found = [earlier for earlier in changed if any(search.stored_devices(earlier))]
            if found:
                raise _read_differently(path, found)
        if layout.device < 0 and len(names) > 1:
            for earlier in unchanged:
                for device in search.stored_devices(earlier):
                    raise _same_logger(path, earlier, device)


def _possible_names(layout: Layout, alike: Sequence[Remembered], *, has_stated_device: bool) -> list[str]:
    """The devices that the file may have been taken for without a device column, newest first."""
    names = [name for earlier in alike for name in earlier.source.files.values() if name]
    if layout.device < 0:
        if has_stated_device or layout.device_name in names:
            return [layout.device_name]
        names.insert(0, layout.device_name)
    return list(dict.fromkeys(names))


class _Search:
    """Looks for the rows of one file."""

    def __init__(self, client: ApiClient, path: Path, layout: Layout, names: Sequence[str]) -> None:
        self._client, self._path, self._layout, self._names = client, path, layout, names
        self._samples: dict[str, _Sample] = {}

    def reads_alike(self, earlier: Remembered) -> bool:
        """Whether its options give the same devices and times. A zone does nothing to Unix times."""
        former = _as_read_by(earlier, self._layout)
        return former == self._layout or self._instants(former) == self._instants(self._layout)

    def repeats(self, earlier: Remembered) -> bool:
        """Whether that import had this file, for this device."""
        name = self._layout.device_name or self._layout.device_prefix
        return earlier.source.files.get(str(self._path)) == name

    def stored_devices(self, earlier: Remembered) -> Iterator[str]:
        """The devices of that import which have rows of the file."""
        former, source = _as_read_by(earlier, self._layout), earlier.source
        by_device: dict[str, _Sample] = {}
        for (own, kind), readings in self._sample(former).items():
            for name in self._names if former.device < 0 else [own]:
                device = device_name(name)
                if device in source.devices and kind in source.kinds:
                    by_device.setdefault(name, {})[device, kind] = readings
        is_same_file = str(self._path) in source.files
        for name, sample in list(by_device.items())[: None if former.device < 0 else SERIES_MAX]:
            if self._distinct_matches(sample) >= (1 if is_same_file else _DISTINCT_MIN):
                yield name

    def _distinct_matches(self, sample: _Sample) -> int:
        """The most distinct values that a series shares with the store, or 0 if one contradicts it."""
        most = 0
        for series, readings in list(sample.items())[:SERIES_MAX]:
            by_time = {reading.t_event: reading for reading in readings}
            shared = stored_at(self._client, series, by_time)
            equal = {
                each["t_event"]: by_time[each["t_event"]].value
                for each in shared
                if _is_equal(each["payload"], by_time[each["t_event"]], self._layout)
            }
            if len(equal) < _EQUAL_RATIO_MIN * len({each["t_event"] for each in shared}):
                return 0
            distinct = len(equal) if self._layout.shape == "events" else len(set(map(repr, equal.values())))
            most = max(most, distinct)
        return most

    def _instants(self, layout: Layout) -> dict[Series, list[float]]:
        return {series: [each.t_event for each in own] for series, own in self._sample(layout).items()}

    def _sample(self, layout: Layout) -> _Sample:
        key = repr(layout)
        if key not in self._samples:
            self._samples[key] = sample_of(self._path, layout)
        return self._samples[key]


def _as_read_by(earlier: Remembered, layout: Layout) -> Layout:
    """The layout with the times and the device columns of an import that had the same headings."""
    schema, names = earlier.schema, [name_of(name) for name in layout.names]

    def places(role: Role) -> tuple[int, ...]:
        columns = sorted((each for each in schema.columns if each.role == role), key=lambda each: each.part)
        return tuple(names.index(name) for each in columns if (name := name_of(each.heading)) in names)

    if time := places("t_event"):
        zone = schema.timezone or named_zone(layout.names[time[0]]) or layout.timezone
        if zone != (layout.timezone or "UTC"):
            layout = replace(layout, timezone=zone)
        if schema.time_format not in (FROM_NAME, layout.time_format):
            layout = replace(layout, time=time, time_format=schema.time_format, time_range_s=None)
    device = places("device")
    if not device:
        return replace(layout, device=-1, tags=(), device_name=layout.device_name or "unnamed")
    if layout.device < 0:  # --device has replaced the column on purpose
        return layout
    return replace(layout, device=device[0], tags=device[1:])


def _is_equal(payload: object, reading: Reading, layout: Layout) -> bool:
    """An event has no single value, so all its cells count."""
    if layout.shape == "readings" or not isinstance(payload, dict):
        return has_value(payload, reading, layout)
    ignored = [layout.columns[at].name for at in layout.bookkeeping]
    stored = [None, "", *(cell for _, cell in flattened(payload))]
    return all(cell in stored for name, cell in flattened(dict(reading.fields)) if name not in ignored)


def _same_logger(path: Path, earlier: Remembered, device: str) -> Ambiguous:
    choices = [
        Choice(f"it is from {device}", TableOptions(device=device)),
        Choice("each file is a different device", TableOptions(device=EACH_FILE)),
    ]
    problem = f"has no device column, and import {earlier.import_id} has some of its readings as {device!r}"
    return Ambiguous(problem, choices, file=path)


def _read_differently(path: Path, found: Sequence[Remembered]) -> InputError:
    lines = [
        "its rows were imported with other times or device columns, and would count twice.",
        "To keep both, add --keep-conflicts.",
        "To replace them, run this with the same --dir or --at, and import those files again:",
    ]
    for import_id, source in {earlier.import_id: earlier.source for earlier in found}.items():
        files = abridged_list(list(source.files), 3)
        lines.append(f"  # {files} {shlex.join(flags_of(source.options))}".rstrip())
        lines.append(f"  birdhouse imports undo {import_id}")
    return InputError("\n".join(lines), file=path)
