"""Reads the table that a sensor replays."""

from __future__ import annotations

from functools import lru_cache
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec

from edge.sensors.recordings import Points, Recording
from gateway.meaning import convert
from gateway.tables.options import TableOptions

if TYPE_CHECKING:
    from gateway.tables.replaying import ReplayedTable


class TableRecording(msgspec.Struct, Recording, frozen=True):
    """A table and how to read it."""

    path: str
    options: TableOptions
    wanted_kind: str = ""
    column: int | None = None
    """The index of the column to read in place of `value`. A run stores it, and so keeps its values."""

    def table(self) -> ReplayedTable:
        """The table as it is now. It stays the same object while the file is unchanged. Raises InputError."""
        from gateway.tables.replaying import file_version  # imports numpy

        return _table(msgspec.msgpack.encode(self), file_version(Path(self.path)))

    def points(self, kind: str, device: str) -> Points:
        return self.table().contents().points(kind, device)

    def converted(self, value: float, unit: str, new_unit: str) -> float:
        return convert(value, unit, new_unit)


def decode_recording(_: type, fields: object) -> TableRecording:
    """The `dec_hook` for a stored `SensorConfig`."""
    return msgspec.convert(fields, TableRecording)


@lru_cache(maxsize=256)
def _table(packed: bytes, version: tuple[int, int] | None) -> ReplayedTable:
    from gateway.tables.replaying import ReplayedTable  # imports numpy

    recording = msgspec.msgpack.decode(packed, type=TableRecording)
    return ReplayedTable(Path(recording.path), recording.options, recording.wanted_kind, recording.column)
