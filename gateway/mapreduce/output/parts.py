"""Keeps the partitions of a large result in a temporary file, so that they need not fit in memory.

A *part* is the sorted run that one reducer wrote.
"""

from __future__ import annotations

import tempfile
import weakref
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from heapq import merge
from io import BufferedReader, RawIOBase
from itertools import starmap
from operator import itemgetter
from threading import Lock  # noqa: TID251 - a script may read one result from several threads
from typing import Any

from gateway.mapreduce.data.errors import JobFailed
from gateway.mapreduce.data.sorted_runs import Pair, frame, pairs_of, read_run

MEMORY_BYTES_MAX = 4 << 20
"""A result up to this size stays in memory."""
PIECE_BYTES = 1 << 20
_BUFFER_BYTES = 1 << 14
"""A merge has one such buffer for each part, and a job can have a thousand parts."""


class FilePart:
    """A range of a temporary file. Like a part in memory, it supports `len` and `bytes`."""

    def __init__(self, file: _SharedFile, start: int, end: int) -> None:
        self._file = file
        self._start = start
        self._end = end

    def read(self, offset: int, size_bytes: int) -> bytes:
        return self._file.read(self._start + offset, min(size_bytes, len(self) - offset))

    def __len__(self) -> int:
        return self._end - self._start

    def __bytes__(self) -> bytes:
        return self.read(0, len(self))

    def __reduce__(self) -> tuple[Any, ...]:
        """Another process cannot open the file, so it gets the content."""
        return bytes, (bytes(self),)


Part = bytes | FilePart


def keep_parts(parts: Iterable[Iterable[bytes]]) -> tuple[Part, ...]:
    """Collect parts that arrive in pieces, which may be cut anywhere. Raises JobFailed."""
    file = _SharedFile()
    kept: list[FilePart] = []
    for pieces in parts:
        start = file.size_bytes
        for piece in pieces:
            file.append(piece)
        kept.append(FilePart(file, start, file.size_bytes))
    if file.size_bytes <= MEMORY_BYTES_MAX:
        return tuple(map(bytes, kept))
    return tuple(kept)


def fold_parts(parts: Sequence[Part], count: int) -> tuple[Part, ...]:
    """Merge the parts whose numbers are equal modulo `count`. Raises JobFailed."""
    if len(parts) == count:
        return tuple(parts)
    return keep_parts(_as_pieces(in_key_order(parts[number::count])) for number in range(count))


def pieces_in(part: Part) -> Iterator[bytes]:
    if not isinstance(part, FilePart):
        yield part
        return
    for offset in range(0, len(part), PIECE_BYTES):
        yield part.read(offset, PIECE_BYTES)


def pairs_in(part: Part) -> Iterator[Pair]:
    """Yield the packed keys and rows of a part."""
    if isinstance(part, FilePart):
        return read_run(BufferedReader(_PartReader(part), _BUFFER_BYTES))
    return pairs_of(part)


def in_key_order(parts: Iterable[Part]) -> Iterator[Pair]:
    """Merge parts. The rows of one key keep the order in which the reducer gave them."""
    return merge(*map(pairs_in, parts), key=itemgetter(0))


def _as_pieces(pairs: Iterable[Pair]) -> Iterator[bytes]:
    piece = bytearray()
    for framed in starmap(frame, pairs):
        piece += framed
        if len(piece) >= PIECE_BYTES:
            yield bytes(piece)
            piece.clear()
    yield bytes(piece)


class _SharedFile:
    """A file that is first written and then read. It has no name, so a killed process leaves nothing."""

    def __init__(self) -> None:
        self._file = tempfile.SpooledTemporaryFile(MEMORY_BYTES_MAX)  # noqa: SIM115 - closed by `finalize`
        weakref.finalize(self, _discard, self._file)
        self._position_lock = Lock()
        self.size_bytes = 0

    def append(self, data: bytes) -> None:
        try:
            self._file.write(data)
            self._file.flush()
        except OSError as error:
            problem = f"cannot keep the result in {tempfile.gettempdir()}: {error.strerror}"
            raise JobFailed(f"{problem} (TMPDIR selects another folder)") from error
        self.size_bytes += len(data)

    def read(self, offset: int, size_bytes: int) -> bytes:
        with self._position_lock:
            self._file.seek(offset)
            return self._file.read(size_bytes)


def _discard(file: tempfile.SpooledTemporaryFile[bytes]) -> None:
    with suppress(OSError):  # closing repeats a write that has failed
        file.close()


class _PartReader(RawIOBase):
    """A part as a stream with its own position."""

    def __init__(self, part: FilePart) -> None:
        self._part = part
        self._offset = 0

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        data = self._part.read(self._offset, len(buffer))
        buffer[: len(data)] = data
        self._offset += len(data)
        return len(data)
