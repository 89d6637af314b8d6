"""Plans changes to blocks, so that their ranges never overlap.

The commands belong in one transaction that watches the reader's `block_ranges`. Loose keys are the caller's
matter: it watches their range too if its decision depends on them.

A *loose* reading has a key of its own, and a *packed* one is a row of a compressed *block*
(`gateway.storage.series`). A `Script` is a generator that yields storage commands and receives their results
(`gateway.storage.script`).
"""

from __future__ import annotations

from collections.abc import Collection, Iterable

from gateway.storage.script import Script
from gateway.storage.series.block import Block
from gateway.storage.series.codec import decode_block, encode_blocks
from gateway.storage.series.keys import after
from gateway.storage.series.reader import SeriesReader
from kv.operations import Command

REPLACED_BLOCKS_MAX = 4
"""The most blocks that a transaction replaces. This bounds its size and the time to plan it."""


def plan_insertion(reader: SeriesReader, new: Block) -> Script[tuple[list[Command], int]]:
    """Return the commands that pack a prefix of `new`, and the length of that prefix, which is at least 1.

    The new entries replace packed entries with the same keys.
    """
    stored, end = yield from reader.stored_blocks(new.key(0), after(new.key(-1)), limit=REPLACED_BLOCKS_MAX)
    taken = new.between(b"", end)
    old = [decode_block(key, value) for key, value in stored.items()]
    return replacement(stored, [Block.merged([*old, taken])]), len(taken)


def plan_deletion(reader: SeriesReader, keys: Collection[bytes]) -> Script[list[Command]]:
    """The commands that remove these keys from their blocks. The caller bounds how many blocks that is."""
    remains = {}
    blocks = yield from reader.blocks_around(keys)
    for key, block in blocks.items():
        is_deleted = block.has(keys)
        if is_deleted.any():
            remains[key] = block.take(~is_deleted)
    return replacement(remains, remains.values())


def replacement(old_keys: Collection[bytes], new: Iterable[Block]) -> list[Command]:
    """The commands that delete some blocks and write others."""
    commands: list[Command] = [(b"DEL", *old_keys)] if old_keys else []
    for block in new:
        commands += [(b"SET", key, value) for key, value in encode_blocks(block).items()]
    return commands
