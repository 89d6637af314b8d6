"""The scratch file in which a worker gives a split of the store to its task.

Each frame has a 4-byte length prefix. It is a loose observation, or a `SeriesPage` with blocks, which only
the task decodes.

A *loose* reading has a key of its own, and a *packed* one is a row of a compressed *block*
(`gateway.storage.series`).
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from typing import BinaryIO

import msgspec

from edge.observation import Observation
from gateway.mapreduce.data.errors import JobFailed
from gateway.storage.series import DamagedBlock
from gateway.storage.series.block import Block
from gateway.storage.series.keys import BlockKey
from gateway.storage.series.reader import SeriesPage

_PAGE = b"\xc1"
"""Begins the frame of a page. MessagePack never uses this byte."""
_decode_page = msgspec.msgpack.Decoder(tuple[SeriesPage, bool]).decode


def framed(value: bytes) -> bytes:
    return len(value).to_bytes(4) + value


def page_value(page: SeriesPage, *, first_only: bool = False) -> bytes:
    """The content of a frame for the page's entries, or for the first of them."""
    return _PAGE + msgspec.msgpack.encode((page, first_only))


def parts_in(file: BinaryIO) -> Iterator[Observation | Block]:
    """Loose observations and runs of packed ones, in the order of their keys. Raises JobFailed."""
    for frame in _frames(file):
        if not frame.startswith(_PAGE):
            yield Observation.decode(frame)
            continue
        page, first_only = _decode_page(frame[1:])
        try:
            if first_only:
                yield from map(Observation.decode, page.entries(1).values())
            else:
                yield from _parts_of(page)
        except DamagedBlock as error:
            raise JobFailed(str(error)) from error


def observations_in(file: BinaryIO) -> Iterator[Observation]:
    for part in parts_in(file):
        if isinstance(part, Block):
            yield from part.observations()
        else:
            yield part


def unpacks_to(file: BinaryIO, size_bytes: float) -> bool:
    """Whether the file would have at least this size if its blocks were unpacked."""
    missing_bytes = size_bytes
    for frame in _frames(file):
        missing_bytes -= len(frame)
        if frame.startswith(_PAGE):
            page, _ = _decode_page(frame[1:])
            for key in filter(None, map(BlockKey.parse, page.stored_blocks)):
                # A block's size includes the keys of its rows, which the file would not contain.
                missing_bytes -= key.size_bytes - key.rows * len(key.first)
        if missing_bytes <= 0:
            break
    return missing_bytes <= 0


def _frames(file: BinaryIO) -> Iterator[bytes]:
    while size_bytes := int.from_bytes(file.read(4)):
        yield file.read(size_bytes)


def _parts_of(page: SeriesPage) -> Iterator[Observation | Block]:
    """Merge a page's blocks and loose entries by key. A block is cut where a loose entry falls in it."""
    loose_keys = deque(page.loose)
    for block in page.blocks():
        rows_yielded = 0
        last_key = block.key(-1)
        while loose_keys and loose_keys[0] < last_key:
            position = block.position(loose_keys[0])
            if position > rows_yielded:
                yield block.take(slice(rows_yielded, position))
            rows_yielded = position
            yield Observation.decode(page.loose[loose_keys.popleft()])
        if rows_yielded:
            yield block.take(slice(rows_yielded, None))
        else:
            yield block
    for key in loose_keys:
        yield Observation.decode(page.loose[key])
