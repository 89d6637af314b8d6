"""Computes a 64-bit digest of each stored reading. Packing a reading does not change its digest.

A reading is *loose* if it has its own key in the store, and *packed* if it is a row of a compressed block
(`gateway.storage.series`).
"""

from __future__ import annotations

from collections.abc import Mapping
from hashlib import blake2b
from typing import Any

import msgspec
import numpy as np
from numpy.typing import NDArray

from gateway.storage.deletion.messages import DIGEST_BYTES
from gateway.storage.series.block import Block, Coded, packable

DIGEST = np.dtype("<u8")
_ODD_MULTIPLIER = 0x9E3779B97F4A7C15

Digests = NDArray[np.uint64]


def block_digests(block: Block) -> Digests:
    """Compute the digest of each row of a block.

    It mixes whole columns, because building millions of entries would take too long.
    """
    digests = np.zeros(len(block), DIGEST)
    columns = (
        block.t_event,
        block.sequence,
        block.number,
        _hash_cells(block.shape),
        _hash_cells(block.suffix),
    )
    for column in columns:
        digests ^= column.view(np.uint64)
        # Shifting and multiplying spread the bits over the digest before the next column is mixed in.
        for _ in range(2):
            digests ^= digests >> 32
            digests *= _ODD_MULTIPLIER
    return digests


def loose_digests(values: Mapping[bytes, bytes]) -> Digests:
    """Compute the digests of loose entries of one series, in the order of `values`."""
    digest_by_key: dict[bytes, int] = {}
    observations = {}
    for key, value in values.items():
        observation = packable(key, value)
        if observation is None:
            digest_by_key[key] = _of_value((key, value))
        else:
            observations[key] = observation
    if observations:
        digests = block_digests(Block.of(observations, stored_s=0))
        # A block's rows are in the order of their keys.
        digest_by_key.update(zip(sorted(observations), digests.tolist(), strict=True))
    return np.array([digest_by_key[key] for key in values], DIGEST)


def _hash_cells(column: Coded[Any]) -> Digests:
    # Hash each distinct value once, and then look up each row's hash by its code.
    distinct_hashes = np.array([_of_value(value) for value in column.values], DIGEST)
    return distinct_hashes[column.codes]


def _of_value(value: object) -> int:
    return int.from_bytes(blake2b(msgspec.msgpack.encode(value), digest_size=DIGEST_BYTES).digest())
