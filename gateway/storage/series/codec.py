"""The stored form of a block, version 1: DEFLATE over delta-encoded and byte-shuffled columns.

A column of floats becomes integers if a power of ten restores every bit, and is otherwise taken as its bits.
Integers are stored as differences, in zigzag form and as few byte planes as they need. A regular series thus
leaves runs of equal bytes, and the noise of a value stays in the lowest planes.
"""

from __future__ import annotations

import zlib
from typing import Annotated, Literal

import msgspec
import numpy as np
from xxhash import xxh3_64_hexdigest

from gateway.storage.series import DamagedBlock
from gateway.storage.series.block import Block, Coded, Floats, Integers, T
from gateway.storage.series.keys import BlockKey
from gateway.storage.series.shapes import Shape
from kv.limits import INLINE_BYTES_MAX

ROWS_MAX = 8192
LOOSE_BYTES_MAX = 2 << 20
"""Bounds a block's memory, however well it compresses."""
_DICTIONARIES_BYTES_MAX = 16 << 20
_DECIMALS_MAX = 9
_AS_BITS = -1
"""The `decimals` of a column that holds the bits of its floats."""


class _Column(msgspec.Struct, array_like=True):
    first: Annotated[int, msgspec.Meta(le=2**63 - 1)]
    planes: Annotated[list[bytes], msgspec.Meta(max_length=8)]
    """Plane n has byte n of every difference, starting with the lowest byte.

    Each plane is compressed separately, because their statistics differ.
    """
    decimals: Annotated[int, msgspec.Meta(ge=_AS_BITS, le=_DECIMALS_MAX)] = 0


class _Stored(msgspec.Struct, array_like=True):
    version: Literal[1]
    dictionaries: bytes
    """The device, the kind, the shapes, the suffixes and the imports, compressed."""
    t_event: _Column
    t_gen: _Column | None
    """None if it equals `t_event`."""
    sequence: _Column
    shape: _Column
    number: _Column
    suffix: _Column
    stored_s: _Column
    imports: _Column


_DICTIONARIES = msgspec.msgpack.Decoder(tuple[str, str, list[Shape], list[bytes], list[tuple[str, ...]]])


def encode_blocks(block: Block) -> dict[bytes, bytes]:
    """The keys and values that hold these entries. Each value is small enough for the store's log."""
    if not block:
        return {}
    size_bytes = int(block.sizes_bytes().sum())
    # `excess` is the size as a multiple of the limit. Above 1, the block is divided into that many parts.
    excess = max(len(block) / ROWS_MAX, size_bytes / LOOSE_BYTES_MAX)
    if excess <= 1:
        value = _encode(block)
        excess = len(value) / INLINE_BYTES_MAX
        if excess <= 1:
            return {_key_of(block, size_bytes, value): value}
    values: dict[bytes, bytes] = {}
    for rows in np.array_split(np.arange(len(block)), int(np.ceil(excess))):
        values |= encode_blocks(block.take(rows))
    return values


def decode_block(key: bytes, value: bytes) -> Block:
    """Decode a stored block, and verify its checksum. Raises DamagedBlock."""
    summary = BlockKey.parse(key)
    problem = f"the packed readings at the key {key.decode(errors='replace')!r} cannot be read"
    if summary is None or summary.digest != _digest(value):
        raise DamagedBlock(f"{problem}: a client has overwritten them; delete the key, and restore a backup")
    try:
        return _decode(value, summary.rows)
    except (msgspec.DecodeError, zlib.error, ValueError, RecursionError) as error:
        raise DamagedBlock(f"{problem}: {error}") from error


def _key_of(block: Block, size_bytes: int, value: bytes) -> bytes:
    return BlockKey(
        series=block.series,
        first=block.key(0),
        last=block.key(-1),
        rows=len(block),
        size_bytes=size_bytes,
        earliest_stored_s=int(block.stored_s.min()),
        digest=_digest(value),
    ).encode()


def _digest(value: bytes) -> bytes:
    return xxh3_64_hexdigest(value).encode()


def _encode(block: Block) -> bytes:
    dictionaries = block.device, block.kind, block.shape.values, block.suffix.values, block.imports.values
    t_gen = None
    if block.t_gen.tobytes() != block.t_event.tobytes():
        t_gen = _from_floats(block.t_gen)
    stored = _Stored(
        version=1,
        dictionaries=zlib.compress(msgspec.msgpack.encode(dictionaries)),
        t_event=_from_floats(block.t_event),
        t_gen=t_gen,
        sequence=_from_integers(block.sequence),
        shape=_from_integers(block.shape.codes),
        number=_from_floats(block.number),
        suffix=_from_integers(block.suffix.codes),
        stored_s=_from_integers(block.stored_s),
        imports=_from_integers(block.imports.codes),
    )
    return msgspec.msgpack.encode(stored)


def _decode(value: bytes, rows: int) -> Block:
    if not 0 < rows <= ROWS_MAX:
        raise ValueError(f"a block has 1 to {ROWS_MAX} rows, not {rows}")
    stored = msgspec.msgpack.decode(value, type=_Stored)
    dictionaries = _decompress(stored.dictionaries, _DICTIONARIES_BYTES_MAX)
    device, kind, shapes, suffixes, imports = _DICTIONARIES.decode(dictionaries)
    t_event = _to_floats(stored.t_event, rows)
    return Block(
        device=device,
        kind=kind,
        t_event=t_event,
        t_gen=t_event if stored.t_gen is None else _to_floats(stored.t_gen, rows),
        sequence=_to_integers(stored.sequence, rows),
        shape=_to_coded(shapes, stored.shape, rows),
        number=_to_floats(stored.number, rows),
        suffix=_to_coded(suffixes, stored.suffix, rows),
        stored_s=_to_integers(stored.stored_s, rows),
        imports=_to_coded(imports, stored.imports, rows),
    )


def _decompress(data: bytes, bytes_max: int) -> bytes:
    stream = zlib.decompressobj()
    plain = stream.decompress(data, bytes_max + 1)
    if len(plain) > bytes_max or not stream.eof:
        raise ValueError("a column is too long or incomplete")
    return plain


def _to_coded(values: list[T], column: _Column, rows: int) -> Coded[T]:
    codes = _to_integers(column, rows)
    if codes.min() != 0 or codes.max() != len(values) - 1:
        raise ValueError("a column does not match its dictionary")
    return Coded(values, codes)


def _from_floats(values: Floats) -> _Column:
    bits = values.view(np.int64)
    with np.errstate(all="ignore"):
        for decimals in range(_DECIMALS_MAX + 1):
            scaled = np.rint(values * 10**decimals).astype(np.int64)
            restored = scaled / 10**decimals
            if np.array_equal(restored.view(np.int64), bits):
                return _from_integers(scaled, decimals)
    return _from_integers(bits, _AS_BITS)


def _to_floats(column: _Column, rows: int) -> Floats:
    integers = _to_integers(column, rows)
    if column.decimals == _AS_BITS:
        return integers.view(np.float64)
    return integers / int(10**column.decimals)


def _from_integers(values: Integers, decimals: int = 0) -> _Column:
    steps = np.diff(values, prepend=values[0])  # may wrap around, which the sum undoes
    # Zigzag maps 0, -1, 1, -2 to 0, 1, 2, 3, so small steps of either sign need few bytes.
    zigzag = ((steps << 1) ^ (steps >> 63)).astype("<u8")
    width_bytes = (int(zigzag.max()).bit_length() + 7) // 8
    bytes_by_row = zigzag.view(np.uint8).reshape(-1, 8)
    planes = bytes_by_row.T[:width_bytes]
    return _Column(int(values[0]), [zlib.compress(plane.tobytes()) for plane in planes], decimals)


def _to_integers(column: _Column, rows: int) -> Integers:
    if not column.planes:
        return np.full(rows, column.first, np.int64)
    table = np.zeros((rows, 8), np.uint8)
    for byte_number, plane in enumerate(column.planes):
        table[:, byte_number] = np.frombuffer(_decompress(plane, rows), np.uint8, count=rows)
    zigzag = table.view("<u8").ravel()
    # Undo the zigzag form, whose lowest bit is the sign.
    sign_mask = -(zigzag & 1).astype(np.int64)
    steps = (zigzag >> 1).astype(np.int64) ^ sign_mask
    steps[0] = column.first
    return np.cumsum(steps)
