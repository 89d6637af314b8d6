"""Reads and writes sorted runs, which are files of (key, value) pairs in byte order.

A pair is stored as key length, value length (4 bytes each, big endian), key, value. Values are sorted too, so
a reducer's input does not depend on timing or on the splits.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator
from io import BytesIO
from itertools import groupby
from operator import itemgetter
from typing import BinaryIO

Pair = tuple[bytes, bytes]

_LENGTHS = struct.Struct(">II")
FRAME_BYTES = _LENGTHS.size
FAN_IN_MAX = 64
"""The most runs that are merged at once. Each needs a buffer and a file descriptor."""
_BUFFER_BYTES = 1 << 16


class TruncatedRun(ValueError):
    """A run ends in the middle of a pair."""


def frame(key: bytes, value: bytes) -> bytes:
    return _LENGTHS.pack(len(key), len(value)) + key + value


def write_run(file: BinaryIO, pairs: Iterable[Pair]) -> int:
    """Append sorted pairs and return the number of bytes written."""
    size_bytes = 0
    buffer: list[bytes] = []
    buffered_bytes = 0
    for key, value in pairs:
        buffer.append(_LENGTHS.pack(len(key), len(value)))
        buffer.append(key)
        buffer.append(value)
        buffered_bytes += FRAME_BYTES + len(key) + len(value)
        if buffered_bytes > _BUFFER_BYTES:
            file.write(b"".join(buffer))
            size_bytes += buffered_bytes
            buffer = []
            buffered_bytes = 0
    file.write(b"".join(buffer))
    return size_bytes + buffered_bytes


def read_run(file: BinaryIO) -> Iterator[Pair]:
    """Yield the pairs in a file. Raises `TruncatedRun`."""
    read = file.read
    while header := read(FRAME_BYTES):
        if len(header) < FRAME_BYTES:
            raise TruncatedRun("the file ends within a pair's lengths")
        key_bytes, value_bytes = _LENGTHS.unpack(header)
        data = read(key_bytes + value_bytes)
        if len(data) < key_bytes + value_bytes:
            raise TruncatedRun("the file ends within a pair")
        yield data[:key_bytes], data[key_bytes:]


def pairs_of(data: bytes) -> Iterator[Pair]:
    """Yield the pairs in `data`. Raises `TruncatedRun`."""
    return read_run(BytesIO(data))


def grouped(pairs: Iterable[Pair]) -> Iterator[tuple[bytes, Iterator[bytes]]]:
    """Group sorted pairs by key. Consume each key's values before advancing."""
    for key, group in groupby(pairs, key=itemgetter(0)):
        yield key, map(itemgetter(1), group)
