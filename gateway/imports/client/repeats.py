"""Keeps an import from storing rows again that an earlier one has under other names or times.

The store would take them for new readings. So each file is read as the earlier imports with its headings
would have read it, and compared with their devices until it is clear whether they have its rows.

A `Layout` says what the columns of a file mean; its `device` is negative if no column names the device.
`Remembered` says how an earlier import has read its files (`sources`).
"""

from __future__ import annotations

import shlex
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from msgspec.structs import replace

from gateway.api_client import ApiClient
from gateway.imports.client.samples import (
    SERIES_MAX,
    Page,
    Series,
    StoredPages,
    by_series,
    has_value,
    sample_of,
)
from gateway.imports.client.sources import Remembered, catalogue_name, headings_of, newest_first
from gateway.observations.formats.reading import device_name
from gateway.storage.identity import flattened
from gateway.storage.import_records.catalogue import ImportEntry
from gateway.tables.ambiguity import Ambiguous, Choice
from gateway.tables.copies import EACH_FILE
from gateway.tables.detecting.mixed_zones import has_partial_zone
from gateway.tables.layout import Layout
from gateway.tables.opening.blocks import BLOCK_BYTES, blocks
from gateway.tables.opening.containers import packing_of, unpacked
from gateway.tables.opening.lines import whole_lines
from gateway.tables.options import TableOptions, flags_of
from gateway.tables.parsing.cells import name_of
from gateway.tables.parsing.named_zones import named_zone
from gateway.tables.parsing.recording_times import FROM_NAME, pattern_and_day
from gateway.tables.parsing.rows import Reading
from gateway.tables.parsing.times import table_zone
from gateway.tables.schema import Role
from underlay.errors import InputError
from underlay.support.text import is_guess
from underlay.wording import abridged_list

_DISTINCT_MIN = 3
"""With fewer distinct values, two loggers may agree by chance, so the rest of the file is compared too."""
_EQUAL_PER_UNEQUAL = 9
"""The equal values needed for each unequal one. A later export may have corrected a few values."""
_ALTERNATIONS_MAX = 16
"""If a file's times and the stored ones alternate more often and never meet, they are from two clocks."""


class ReadDifferently(InputError):
    """A file's rows were imported with other times or names, and would count twice without an undo.

    `flags` select the store in the printed commands.
    """

    def __init__(self, path: Path, imports: Sequence[Remembered], flags: Sequence[str] = ()) -> None:
        lines = [
            "its rows were imported with other times, device columns or encoding, and would count twice.",
            "To keep both, add --keep-conflicts.",
            "To replace them, run this, and import those files again:",
        ]
        sources = {earlier.import_id: earlier.source for earlier in imports}
        for import_id, source in sources.items():
            files = abridged_list(list(source.files), 3)
            lines.append(f"  # {files} {shlex.join(flags_of(source.options))}".rstrip())
            lines.append(f"  birdhouse imports undo {shlex.join([import_id, *flags])}")
        super().__init__("\n".join(lines), file=path)
        self.path = path
        self.imports = imports


def check_repeats(
    client: ApiClient,
    files: dict[Path, Layout],
    entries: Sequence[ImportEntry],
    *,
    has_stated_device: bool,
    keep_conflicts: bool,
) -> None:
    """Stop an import that would store a file's rows a second time.

    Raises Ambiguous if an option can prevent that, and ReadDifferently if only an undo can.
    """
    remembered = list(newest_first(entries))
    pages = StoredPages(client)
    for path, layout in files.items():
        if not keep_conflicts and (recoded := _in_other_code_pages(path, layout, remembered)):
            raise ReadDifferently(path, recoded)
        headings = headings_of(layout.names)
        alike = [earlier for earlier in remembered if earlier.headings == headings]
        if not alike or layout.has_payloads:
            continue
        names = _possible_names(layout, alike, has_stated_device=has_stated_device)
        unchanged, changed = _by_layout(path, layout, alike)
        own_name = layout.device_name or layout.device_prefix
        was_read_this_way = any(
            earlier.source.files.get(catalogue_name(path)) == own_name for earlier in unchanged
        )
        if not keep_conflicts and not was_read_this_way:
            to_undo = []
            for former, imports in changed:
                devices = list(repeated_devices(pages, path, former, imports, names))
                to_undo += _having(imports, devices)
            if to_undo:
                raise ReadDifferently(path, to_undo)
        if layout.device < 0 and len(names) > 1:
            for device in repeated_devices(pages, path, layout, unchanged, names):
                earlier = _having(unchanged, [device])[0]
                raise _same_logger(path, earlier, names[device], is_alone=len(files) == 1)


def _in_other_code_pages(path: Path, layout: Layout, imports: Sequence[Remembered]) -> list[Remembered]:
    """The imports that took this file for another text, unless a further one has read it as now."""
    if not is_guess(layout.encoding):
        return []
    recoded = []
    for earlier in imports:
        former = earlier.schema.encoding
        if str(path) not in earlier.source.files or not former or not is_guess(former):
            continue
        if former == layout.encoding or _is_same_text(path, former, layout.encoding):
            return []
        names = [name.encode(layout.encoding, "replace").decode(former, "replace") for name in layout.names]
        if headings_of(names) == earlier.headings:
            recoded.append(earlier)
    return recoded


def _is_same_text(path: Path, first: str, second: str) -> bool:
    with unpacked(path, packing_of(path)) as file:
        pieces = whole_lines(iter(lambda: file.read(BLOCK_BYTES), b""))
        return all(text.decode(first, "replace") == text.decode(second, "replace") for text, _ in pieces)


def _possible_names(
    layout: Layout, alike: Sequence[Remembered], *, has_stated_device: bool
) -> dict[str, str]:
    """Return the device names that the file may have had when it was read without a device column.

    They are keyed by their stored form, newest first.
    """
    names = [name for earlier in alike for name in earlier.source.files.values() if name]
    if layout.device < 0:
        if has_stated_device or layout.device_name in names:
            names = []
        names.insert(0, layout.device_name)
    return {device_name(name): name for name in names if name.strip()}


def _by_layout(
    path: Path, layout: Layout, imports: Sequence[Remembered]
) -> tuple[list[Remembered], list[tuple[Layout, list[Remembered]]]]:
    """Divide earlier imports by whether they would give the file the same devices and times.

    Return the imports that would, and the others grouped by their layout.
    """
    groups: dict[str, tuple[Layout, list[Remembered]]] = {}
    for earlier in imports:
        former = _as_read_by(earlier, layout)
        _, group = groups.setdefault(repr(former), (former, []))
        group.append(earlier)
    unchanged = []
    changed = []
    for former, group in groups.values():
        if _has_same_times(path, former, layout):
            unchanged += group
        else:
            changed.append((former, group))
    return unchanged, changed


def _has_same_times(path: Path, former: Layout, layout: Layout) -> bool:
    """Different layouts can give the same times: a zone has no effect on Unix times."""
    if former == layout:
        return True
    if table_zone(former.timezone) != table_zone(layout.timezone) and has_partial_zone(path, layout):
        return False  # the sample may lack the times without a zone
    return _instants(path, former) == _instants(path, layout)


def _instants(path: Path, layout: Layout) -> dict[Series, list[float]]:
    times_s: dict[Series, list[float]] = {}
    for series, readings in sample_of(path, layout).items():
        times_s[series] = [reading.t_event for reading in readings]
    return times_s


def _having(imports: Sequence[Remembered], devices: Sequence[str]) -> list[Remembered]:
    """The imports that have stored any of these devices."""
    return [earlier for earlier in imports if not set(devices).isdisjoint(earlier.source.devices)]


@dataclass
class _Evidence:
    """Counts the instants at which a file and one stored series have equal or different values."""

    equal: int = 0
    unequal: int = 0
    alternations: int = 0
    equal_values: set[str] = field(default_factory=set)

    def add(
        self, page: Page, by_time: dict[float, Reading], sorted_times_s: list[float], layout: Layout
    ) -> None:
        shared = set()
        equal = set()
        for stored in page:
            reading = by_time.get(stored["t_event"])
            if reading is None:
                continue
            shared.add(reading.t_event)
            if _is_equal(stored["payload"], reading, layout):
                equal.add(reading.t_event)
                value = reading.t_event if layout.shape == "events" else reading.value
                self.equal_values.add(repr(value))
        self.equal += len(equal)
        self.unequal += len(shared - equal)
        if not self.equal:
            # Count the gaps between the file's times in which a stored reading lies.
            gaps = {bisect_left(sorted_times_s, stored["t_event"]) for stored in page}
            outside_file = {0, len(sorted_times_s)}
            self.alternations += len(gaps - outside_file)

    @property
    def is_other_logger(self) -> bool:
        if not self.equal and self.alternations > _ALTERNATIONS_MAX:
            return True
        # Tolerate a few corrected values, but no more than there are distinct equal values.
        return self.unequal > min(self.equal / _EQUAL_PER_UNEQUAL, len(self.equal_values))

    @property
    def is_same_logger(self) -> bool:
        return len(self.equal_values) >= _DISTINCT_MIN


def repeated_devices(
    pages: StoredPages, path: Path, layout: Layout, imports: Sequence[Remembered], names: dict[str, str]
) -> Iterator[str]:
    """Yield the stored devices that already have the file's rows.

    Such a device shares several distinct values with the file, or agrees with it at all shared instants.
    """
    candidates = _candidate_devices(path, layout, imports, names)
    undecided = {device: defaultdict[str, _Evidence](_Evidence) for device in candidates}
    for block in blocks(path, layout):
        if not undecided:
            return
        for (file_device, kind), readings in by_series(layout, [block]).items():
            by_time = {reading.t_event: reading for reading in readings}
            times_s = sorted(by_time)
            # Without a device column, the file could be from any of the candidates.
            devices = [device for device in undecided if layout.device < 0 or device == file_device]
            for device in devices:
                evidence = undecided[device][kind]
                for page in pages.covering((device, kind), times_s):
                    evidence.add(page, by_time, times_s, layout)
                    if evidence.is_other_logger or evidence.is_same_logger:
                        break
                if evidence.is_other_logger:
                    del undecided[device]
        for device, by_kind in list(undecided.items()):
            if any(evidence.is_same_logger for evidence in by_kind.values()):
                del undecided[device]
                yield device
    for device, by_kind in undecided.items():
        agrees = any(evidence.equal for evidence in by_kind.values())
        differs = any(evidence.unequal for evidence in by_kind.values())
        if agrees and not differs:
            yield device


def _candidate_devices(
    path: Path, layout: Layout, imports: Sequence[Remembered], names: dict[str, str]
) -> list[str]:
    """The devices of earlier imports with which the file is compared."""
    stored_devices = {device for earlier in imports for device in earlier.source.devices}
    if layout.device < 0:
        return [device for device in names if device in stored_devices]
    in_file = dict.fromkeys(device for device, _ in sample_of(path, layout))
    return [device for device in in_file if device in stored_devices][:SERIES_MAX]


def _as_read_by(earlier: Remembered, layout: Layout) -> Layout:
    """The layout with the times and the device columns of an import that had the same headings."""
    schema = earlier.schema
    names = [name_of(name) for name in layout.names]

    def columns_with(role: Role) -> tuple[int, ...]:
        columns = [column for column in schema.columns if column.role == role]
        columns.sort(key=lambda column: column.part)
        headings = [name_of(column.heading) for column in columns]
        return tuple(names.index(heading) for heading in headings if heading in names)

    time = columns_with("t_event")
    if time:
        zone = schema.timezone or named_zone(layout.names[time[0]]) or layout.timezone
        if zone != (layout.timezone or "UTC"):
            layout = replace(layout, timezone=zone)
        time_format, _ = pattern_and_day(layout.time_format)
        if schema.time_format not in (FROM_NAME, time_format):
            layout = replace(layout, time=time, time_format=schema.time_format, time_range_s=None)
    device = columns_with("device")
    if not device:
        return replace(layout, device=-1, tags=(), device_name=layout.device_name or "unnamed")
    if layout.device < 0:  # --device has replaced the column on purpose
        return layout
    return replace(layout, device=device[0], tags=device[1:])


def _is_equal(payload: object, reading: Reading, layout: Layout) -> bool:
    """Whether a stored payload holds a reading of the file.

    An event has no single value, so all its cells count.
    """
    if layout.shape == "readings" or not isinstance(payload, dict):
        return has_value(payload, reading, layout)
    ignored = [layout.columns[at].name for at in layout.bookkeeping]
    stored = [None, "", *(cell for _, cell in flattened(payload))]
    return all(cell in stored for name, cell in flattened(dict(reading.fields)) if name not in ignored)


def _same_logger(path: Path, earlier: Remembered, device: str, *, is_alone: bool) -> Ambiguous:
    same = f"it is from {device}"
    if not is_alone:
        same = f"all files are from {device} (if only this one is, import it alone)"
    choices = [
        Choice(same, TableOptions(device=device)),
        Choice("each file is a different device", TableOptions(device=EACH_FILE)),
    ]
    problem = f"has no device column, and import {earlier.import_id} has some of its readings as {device!r}"
    return Ambiguous(problem, choices, file=path)
