"""The store's list of imports, each with the schemas of its sources.

An import has two keys, in one slot for all imports. Its `ImportDescription` never changes. Its `Status` is
small, because every batch reads it. `gateway.storage.retention.claims` records which readings it has brought.

A `Script` yields a command and receives the store's reply (`gateway.storage.script`).
"""

from __future__ import annotations

import zlib
from collections.abc import Callable
from typing import Literal

import msgspec
from msgspec.structs import asdict, replace

from gateway.storage.import_records.tables import ImportedTable, merged
from gateway.storage.script import ROUTE_BY_KEY, Script, read_range
from gateway.tables.checking.dated_gaps import Run
from gateway.tables.options import TableOptions
from kv.transactions import Transaction
from underlay.messages import Message

ROUTE = "/api/v1/imports"
ID_PATTERN = "^[0-9a-f]{8}$"
_DESCRIPTION = b"catalogue:{imports}:description:"
_STATUS = b"catalogue:{imports}:status:"

State = Literal["incomplete", "complete", "undoing", "undone"]
Action = Literal["list", "begin", "complete", "undo"]


class ImportedSource(msgspec.Struct, frozen=True, kw_only=True):
    """The files of one import that were read with one schema."""

    schema: str
    """The text of a schema file."""
    devices: tuple[str, ...]
    """As they are named in the store. So are the kinds."""
    kinds: tuple[str, ...]
    name: str = ""
    """From `--source`. A source without a name is recognised by its headings."""
    files: dict[str, str] = {}
    """Each path as it was given, with the part of its devices' names that no column has."""
    options: TableOptions = TableOptions()
    """What the user has stated, in this import or an earlier one."""
    units: dict[str, list[str]] = {}
    """By the files' kind, the units to which its values were converted."""
    tags: dict[str, list[str]] = {}
    """By heading, the values of tags that are in no device's name, such as InfluxDB's measurement."""
    has_former_names: bool = False
    """Whether it continues an import by 0.3.0. Other files with its headings get today's names."""


class ImportDescription(msgspec.Struct, frozen=True, kw_only=True):
    """What an import is about to store."""

    readings: int
    sources: tuple[ImportedSource, ...]
    tables: tuple[ImportedTable, ...] = ()
    """For SQL's `source`."""
    interval_series: tuple[tuple[str, str], ...] = ()
    """The devices and kinds whose times end intervals, according to imported exports."""
    dated_runs: tuple[Run, ...] = ()
    """The periods that its dated files cover, so that a later import finds the gaps next to them."""

    @property
    def files(self) -> list[str]:
        return [file for source in self.sources for file in source.files]

    @property
    def devices(self) -> list[str]:
        return sorted({device for source in self.sources for device in source.devices})

    def encode(self) -> bytes:
        return zlib.compress(msgspec.msgpack.encode(self))


class ImportEntry(ImportDescription, frozen=True, kw_only=True):
    """An import in the store's catalogue."""

    id: str
    started_s: float
    """Unix time."""
    state: State
    """`incomplete` and `undoing` are either in progress or interrupted."""


class Status(msgspec.Struct, frozen=True):
    """The part of an entry that changes."""

    number: int
    """Orders the imports, whatever the gateways' clocks say."""
    started_s: float
    state: State = "incomplete"
    position: tuple[str, bytes] = ("", b"")
    """The device and the claim or block at which an undo continues."""

    @property
    def accepts_readings(self) -> bool:
        return self.state in ("incomplete", "complete")


class CatalogueRequest(Message, frozen=True, array_like=True, tag=22):
    """From an endpoint. The reply is an `Answer`, whose body is None if the import does not allow this."""

    transport = "local"
    token: int
    action: Action
    id: str = ""
    description: bytes = b""
    """Encoded, for `begin`."""


def fetch_catalogue(request: Callable[[str, str], bytes]) -> list[ImportEntry]:
    """The store's imports, oldest first. `request` takes a method and a path, and raises ApiError."""
    return msgspec.json.decode(request("GET", ROUTE), type=list[ImportEntry])


def tables_of(catalogue: list[ImportEntry]) -> tuple[ImportedTable, ...]:
    """The tables whose records may be in the store."""
    return merged(table for entry in catalogue if entry.state != "undone" for table in entry.tables)


def interval_series_of(catalogue: list[ImportEntry]) -> list[tuple[str, str]]:
    """The `interval_series` whose records may be in the store."""
    entries = [entry for entry in catalogue if entry.state != "undone"]
    return sorted({series for entry in entries for series in entry.interval_series})


def read_catalogue() -> Script[list[ImportEntry]]:
    """All imports, oldest first."""
    statuses = yield from _read_all(_STATUS)
    descriptions = yield from _read_all(_DESCRIPTION)
    entries = {}
    for import_id, value in statuses.items():
        status = _status(value)
        description = _description(descriptions.get(import_id))
        if status is not None and description is not None:
            entries[status.number, import_id] = ImportEntry(
                id=import_id, started_s=status.started_s, state=status.state, **asdict(description)
            )
    return [entries[order] for order in sorted(entries)]


def read_status(import_id: str) -> Script[Status | None]:
    value = yield (b"GET", _STATUS + import_id.encode()), ROUTE_BY_KEY
    return _status(value)


def read_description(import_id: str) -> Script[ImportDescription | None]:
    value = yield (b"GET", _DESCRIPTION + import_id.encode()), ROUTE_BY_KEY
    return _description(value)


def begin(import_id: str, description: bytes, unix_s: float) -> Script[State | None]:
    """Add an import, or resume it. Return None if it was undone, or if it began with other devices."""
    number = yield (b"INCR", b"catalogue:{imports}:count"), ROUTE_BY_KEY
    initial = msgspec.msgpack.encode(Status(number=number, started_s=unix_s))
    suffix = import_id.encode()
    # If the import exists already, this changes nothing, and its devices are compared below.
    yield (b"MSETNX", _DESCRIPTION + suffix, description, _STATUS + suffix, initial), ROUTE_BY_KEY
    status = yield from read_status(import_id)
    stored = yield from read_description(import_id)
    requested = _description(description)
    if status is None or not status.accepts_readings:
        return None
    if stored is None or requested is None or stored.devices != requested.devices:
        return None
    return status.state


def complete(import_id: str) -> Script[State | None]:
    """Record that all readings are stored. Return None if the import is unknown or was undone."""

    def completed(status: Status) -> Status:
        if not status.accepts_readings:
            return status
        return replace(status, state="complete")

    status = yield from update_status(import_id, completed)
    if status is None or not status.accepts_readings:
        return None
    return status.state


def update_status(import_id: str, change: Callable[[Status], Status]) -> Script[Status | None]:
    """Change a status atomically, and return the new one. None if there is no such import."""
    key = _STATUS + import_id.encode()
    while True:
        revision = yield (b"BH.REVISION", key), ROUTE_BY_KEY
        old = yield from read_status(import_id)
        if old is None:
            return None
        new = change(old)
        if new == old:
            return new
        write = Transaction(((b"SET", key, msgspec.msgpack.encode(new)),), watched=((key, revision),))
        committed = yield write.command(key), ROUTE_BY_KEY
        if committed:
            return new


def _read_all(prefix: bytes) -> Script[dict[str, bytes]]:
    """The values by the import's id."""
    values = yield from read_range(prefix, prefix + b"\xff")  # all keys with this prefix
    return {key.removeprefix(prefix).decode(errors="replace"): value for key, value in values.items()}


def _status(value: bytes | None) -> Status | None:
    try:
        return msgspec.msgpack.decode(value or b"", type=Status)
    except msgspec.DecodeError:  # absent, or overwritten by a client
        return None


def _description(value: bytes | None) -> ImportDescription | None:
    try:
        return msgspec.msgpack.decode(zlib.decompress(value or b""), type=ImportDescription)
    except (zlib.error, msgspec.DecodeError):
        return None
