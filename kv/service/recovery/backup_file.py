"""The backup file, which does not depend on the store's layout or engine.

It has `MAGIC`, a 2-byte version, and frames: one `Header`, any number of `Keys`, and one `End`. A frame is a
4-byte length, a 4-byte CRC-32 and a MessagePack payload. Numbers are big-endian. The CRC covers all payloads
so far, so it also detects missing and reordered frames.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO
from zlib import crc32

import msgspec

from kv.tiers import Kind
from underlay.errors import InputError
from underlay.support.stages import announce

MAGIC = b"birdhouse-kv-backup\n"
VERSION = 1
FRAME_BYTES_MAX = 64 << 20

_PREFIX = struct.Struct("!II")


class Header(msgspec.Struct, frozen=True, tag="header"):
    """The time of a backup, and the store's kind and size, which a restore uses by default."""

    unix_s: float
    revision: int
    """The highest revision of any group."""
    kind: Kind
    hosts: int
    groups: int
    replicas: int
    disks: dict[str, tuple[int, ...]] = {}
    """The ids of each group's disks, which identify the store. Releases up to 0.5.0 recorded none."""


class Keys(msgspec.Struct, frozen=True, tag="keys"):
    """Some keys, each with its value and its expiry in Unix milliseconds or 0."""

    items: list[tuple[bytes, bytes, int]]


class End(msgspec.Struct, frozen=True, tag="end"):
    """Marks a complete file."""

    keys: int


class Backup(msgspec.Struct, frozen=True):
    """A summary of a complete backup file."""

    header: Header
    keys: int
    size_bytes: int
    expired: int = 0
    """The number of keys that a restore skipped because their expiry time had passed.

    They still count in `keys`. Writing or verifying a backup leaves this at 0.
    """
    kept: str = ""
    """The new path of the file that had this backup's name, if that was kept instead of replaced."""


Frame = Header | Keys | End

_decode = msgspec.msgpack.Decoder(Frame).decode


class Writer:
    """Writes a backup to an open file."""

    def __init__(self, file: BinaryIO, header: Header) -> None:
        self._file = file
        self._header = header
        self._checksum = self._keys = 0
        file.write(MAGIC + VERSION.to_bytes(2))
        self._write(header)

    def add(self, items: list[tuple[bytes, bytes, int]]) -> None:
        self._keys += len(items)
        self._write(Keys(items))

    def finish(self) -> Backup:
        self._write(End(self._keys))
        return Backup(self._header, self._keys, self._file.tell())

    def _write(self, frame: Frame) -> None:
        payload = msgspec.msgpack.encode(frame)
        self._checksum = crc32(payload, self._checksum)
        self._file.write(_PREFIX.pack(len(payload), self._checksum) + payload)


def verify(path: Path) -> Backup:
    """Read a whole backup file. Raises InputError if it is damaged, incomplete or something else."""
    frames = read(path, "verifying the backup")
    header = next(frames)
    assert isinstance(header, Header)
    keys = sum(len(frame.items) for frame in frames if isinstance(frame, Keys))
    return Backup(header, keys, path.stat().st_size)


def read(path: Path, stage: str = "reading the backup") -> Iterator[Frame]:
    """Yield the frames of a file, as the given stage of the work. Raises InputError on reaching a defect."""
    try:
        if path.exists() and not path.is_file():
            raise InputError("is not a regular file", file=path)
        with path.open("rb") as file:
            size_bytes = path.stat().st_size
            for frame in _frames(path, file):
                yield frame
                announce(stage, file.tell(), size_bytes)
    except OSError as error:
        raise InputError(f"cannot be read: {error.strerror}", file=path) from error


def _frames(path: Path, file: BinaryIO) -> Iterator[Frame]:
    """Yield a backup's frames. Raises InputError if a checksum, their order or the key count is wrong."""

    def take(size_bytes: int) -> bytes:
        data = file.read(size_bytes)
        if len(data) < size_bytes:
            raise InputError(f"is truncated after {file.tell():,} bytes", file=path, hint="use another copy")
        return data

    if file.read(len(MAGIC)) != MAGIC:
        raise InputError("is not a backup", file=path, hint="`birdhouse kv backup` writes one")
    version = int.from_bytes(take(2))
    if version != VERSION:
        raise InputError(f"has backup format {version}", file=path, hint=f"this version reads {VERSION}")
    frame: Frame | None = None
    checksum = keys = 0
    while not isinstance(frame, End):
        damaged = InputError(f"is damaged after byte {file.tell():,}", file=path, hint="use another copy")
        size_bytes, expected_checksum = _PREFIX.unpack(take(_PREFIX.size))
        if size_bytes > FRAME_BYTES_MAX:
            raise damaged
        is_first_frame = frame is None
        payload = take(size_bytes)
        checksum = crc32(payload, checksum)
        if checksum != expected_checksum:
            raise damaged
        try:
            frame = _decode(payload)
        except msgspec.DecodeError as error:
            raise damaged from error
        if isinstance(frame, Keys):
            keys += len(frame.items)
        # The first frame must be a header, and no other may be.
        if isinstance(frame, Header) != is_first_frame:
            raise damaged
        if isinstance(frame, End):
            if frame.keys != keys:
                raise damaged
            if file.read(1):  # nothing may follow the end
                raise damaged
        assert frame is not None
        yield frame
