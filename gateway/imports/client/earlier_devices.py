"""Gives dated files and sheets the devices that earlier imports have given them.

Their names depend on what is read with them (`dated_files`, `file_rules`). A file that was imported alone,
or by 0.10.0, may have had another name, and would be stored twice. So there are two rules:

1. A file keeps the device under which the store has its rows.
2. A new dated file continues its logger's device, unless that already has readings from the file's time.
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from math import inf, nextafter
from pathlib import Path

from msgspec.structs import replace

from gateway.api_client import ApiClient
from gateway.imports.client.repeats import repeated_devices
from gateway.imports.client.samples import StoredPages
from gateway.imports.client.sources import Remembered, file_in, headings_of, newest_first
from gateway.observations.formats.reading import device_name
from gateway.storage.import_records.catalogue import ImportEntry
from gateway.tables.checking.dated_files import (
    fits_times,
    has_date,
    is_named_after_file,
    shared_name,
    undated,
)
from gateway.tables.checking.time_spans import span_of
from gateway.tables.layout import Layout
from gateway.tables.opening.sheet_paths import workbook_of

_Devices = dict[str, list[Remembered]]
"""Names that files were given, each with its imports, newest first."""


class EarlierDevices:
    """The names that the imports in `entries` have given to files."""

    def __init__(self, client: ApiClient, entries: Sequence[ImportEntry]) -> None:
        self._pages = StoredPages(client)
        self._by_file_name: dict[str, _Devices] = {}
        self._by_logger: dict[tuple[str, frozenset[str]], _Devices] = {}
        """Only names that the user did not state, by the undated path as it was typed, and the headings."""
        for earlier in newest_first(entries):
            for key, name in earlier.source.files.items():
                file = file_in(key)
                self._by_file_name.setdefault(os.path.basename(file), {}).setdefault(name, []).append(earlier)
                if name and has_date(file) and not earlier.source.options.device:
                    devices = self._by_logger.setdefault((undated(file), earlier.headings), {})
                    devices.setdefault(name, []).append(earlier)

    def renamed(self, files: dict[Path, Layout], *, joins: bool = True) -> dict[Path, Layout]:
        """The files whose devices must differ from a job's. Without `joins`, only rule 1 applies."""
        # The sheets of a workbook that share their devices keep sharing them.
        stored: dict[tuple[Path, str], str] = {}
        for path, layout in files.items():
            if layout.has_payloads or not (has_date(path.absolute()) or layout.sheet):
                continue
            name = self._stored_name(path, layout)
            if name is not None:
                stored.setdefault((workbook_of(path), _name_in(layout)), name)
        renamed = {}
        for path, layout in files.items():
            name = stored.get((workbook_of(path), _name_in(layout)))
            if name is None and joins:
                name = self._continued_name(path, layout)
            if name is not None and name != _name_in(layout):
                renamed[path] = _named(layout, name)
        return renamed

    def _stored_name(self, path: Path, layout: Layout) -> str | None:
        """The name under which the store has rows of a file, from a file of the same name."""
        devices = self._by_file_name.get(path.name, {})
        if list(devices) == [_name_in(layout)] and not self._logger_of(path, layout):
            return None  # no rule could give another name
        for name, imports in sorted(devices.items(), key=lambda device: device[0] != _name_in(layout)):
            imports = [earlier for earlier in imports if not earlier.source.options.device]
            if not imports or (layout.device < 0 and not name):
                continue
            names = {device_name(name): name} if layout.device < 0 else {}
            if any(repeated_devices(self._pages, path, _named(layout, name), imports, names)):
                return name
        return None

    def _logger_of(self, path: Path, layout: Layout) -> _Devices:
        """The devices of the earlier files whose paths differ from this one only in a date."""
        if layout.device >= 0 or not has_date(path):
            return {}
        return self._by_logger.get((undated(path), headings_of(layout.names)), {})

    def _continued_name(self, path: Path, layout: Layout) -> str | None:
        """The device of a new file's logger: the one that it has in the store, or else the usual name."""
        devices = self._logger_of(path, layout)
        is_alone = is_named_after_file(path, layout)
        if not devices or not (is_alone or layout.device_name == shared_name(path)):
            return None
        if not is_alone and len(devices) > 1:
            return None
        span = span_of(path, layout)
        if span is None or not fits_times(path.name, span):
            return None
        first_s, last_s = span
        after_first_s = nextafter(first_s, inf) if first_s < last_s else first_s
        for name, imports in devices.items():
            for kind in dict.fromkeys(kind for earlier in imports for kind in earlier.source.kinds):
                for page in self._pages.covering((device_name(name), kind), [after_first_s]):
                    later_s = (stored["t_event"] for stored in page if stored["t_event"] >= after_first_s)
                    if any(time_s < last_s or time_s == first_s for time_s in later_s):
                        return None
        return next(iter(devices)) if len(devices) == 1 else shared_name(path)


def _name_in(layout: Layout) -> str:
    return layout.device_name if layout.device < 0 else layout.device_prefix


def _named(layout: Layout, name: str) -> Layout:
    if layout.device < 0:
        return replace(layout, device_name=name)
    return replace(layout, device_prefix=name)
