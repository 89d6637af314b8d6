"""`birdhouse kv get`, `scan`, `range` and `delete`, which know how a gateway stores observations.

They treat a packed reading as a key, and delete a large observation's chunks with its manifest. Otherwise
they are the functions of `kv.service`, and raise the same errors, or `DamagedBlock`.

Packing only moves entries into blocks. So a command that handles the loose keys first misses none.

A *loose* reading has a key of its own, and a *packed* one is a row of a compressed *block*
(`gateway.storage.series`). A large observation is stored in *chunks*, and its own key holds a *manifest*
(`gateway.storage.large_observations`).
"""

from __future__ import annotations

import sys
from bisect import bisect_left
from collections.abc import Callable, Sequence
from functools import partial
from typing import TypeVar

from gateway.storage.large_observations import Manifest
from gateway.storage.retention.pages import series_of
from gateway.storage.script import ROUTE_BY_KEY, Script
from gateway.storage.series.keys import ENTRY_KEY, PREFIX, BlockKey, end_of
from gateway.storage.series.reader import PAGE_KEYS, SeriesPage, SeriesReader
from kv.client.tcp_client import Store, StoreFailed, value_of
from kv.operations import Command
from kv.service import data
from kv.service.connection import DEADLINE_S, Connection, Where
from kv.slots import slot_of
from kv.transactions import Transaction

T = TypeVar("T")

_OBSERVATIONS = (b"obs:{", b"dead:{")


class _Outdated(Exception):
    """The data that a script read has changed before the script's transaction."""


def get(where: Where, key: bytes, *, stale: bool = False, deadline_s: float = DEADLINE_S) -> bytes | None:
    """Return the value or None. The read is linearizable unless `stale` lets any replica answer."""

    async def call(client: Connection) -> bytes | None:
        value = await client.store.get(key, stale=stale)
        if value is not None:
            return value
        packed = await run_with_reader(client.store, lambda reader: reader.packed_values([key]), stale=stale)
        return packed.get(key)

    return data.use_explained(where, call, deadline_s)


def scan(where: Where, prefix: bytes = b"", *, deadline_s: float = DEADLINE_S) -> list[bytes]:
    """Return the sorted keys with a prefix, with the guarantees of `Store.scan`. The deadline is per page."""
    keys = set(data.scan(where, prefix, deadline_s=deadline_s))
    # A block is named after its last entry, which may lack the prefix. So list the whole series.
    block_keys = data.scan(where, PREFIX + (series_of(prefix) or prefix), deadline_s=deadline_s)

    async def add_packed(client: Connection) -> None:
        summaries = map(BlockKey.parse, block_keys)
        for series in sorted({summary.series for summary in summaries if summary}):
            start = max(series, prefix)
            end = start + b"\xff"  # above every reading's key that begins with `start`
            while start < end:
                page = await run_with_reader(client.store, partial(SeriesReader.page, start=start, end=end))
                for block in page.blocks():
                    keys.update(block.entry_keys())
                start = page.end

    data.use_explained(where, add_packed, deadline_s)
    return sorted(keys)


def range_(
    where: Where, start: bytes, end: bytes, *, limit: int | None = None, deadline_s: float = DEADLINE_S
) -> list[tuple[bytes, bytes]]:
    """Return a sorted snapshot of `start <= key < end` in the slot of `start`. The deadline is per page."""
    keys_max = sys.maxsize if limit is None else limit

    async def call(client: Connection) -> list[tuple[bytes, bytes]]:
        loose: dict[bytes, bytes] = {}
        async for page in client.store.pages(start, end, min(limit or PAGE_KEYS, PAGE_KEYS)):
            loose.update(page.items)
            if len(loose) >= keys_max:
                break
        blocks = await _blocks_between(client.store, start, end, page.revision, limit=keys_max)
        packed = SeriesPage(start, end, loose={}, stored_blocks=blocks).entries(keys_max)
        return sorted((packed | loose).items())[:keys_max]

    return data.use_explained(where, call, deadline_s)


def delete(where: Where, *keys: bytes, deadline_s: float = DEADLINE_S) -> int:
    """Delete the keys, and return how many of them existed.

    A large observation, such as a photograph, stores its payload in pieces under extra keys (`chunk:...`).
    Deleting the observation's key also deletes those keys, unless another observation shares them. They are
    not counted in the result.
    """

    async def call(client: Connection) -> int:
        existed = set()
        for key in keys:
            chunk_keys = await _unshared_chunks(client.store, key)
            if await client.store.delete(key, *chunk_keys):
                existed.add(key)
        # Then delete the readings that are packed, one block at a time.
        remaining = sorted(filter(ENTRY_KEY.fullmatch, keys))
        while remaining:
            deleted, end = await run_with_reader(client.store, partial(_delete_from_first_block, remaining))
            existed.update(deleted)
            del remaining[: bisect_left(remaining, end)]
        return len(existed)

    return data.use_explained(where, call, deadline_s)


async def run_with_reader(
    store: Store, make: Callable[[SeriesReader], Script[T]], *, stale: bool = False
) -> T:
    """Run a script outside a node. It starts over with a new reader if what it has read is outdated."""
    while True:
        script = make(SeriesReader())
        value = None
        try:
            while True:
                command, _ = script.send(value)
                value = value_of(await store.do(command, stale=stale))
        except StopIteration as end:
            result: T = end.value
            return result
        except _Outdated:
            continue
        except StoreFailed as error:
            if not str(error).startswith("COMPACTED"):
                raise


def commit(
    reader: SeriesReader, commands: list[Command], *, loose_ranges: Sequence[tuple[bytes, bytes]] = ()
) -> Script[None]:
    """Execute the commands in one transaction, unless the blocks read or the `loose_ranges` have changed.

    Use it inside `run_with_reader`, which restarts the script after such a change.
    """
    if not commands:
        return
    watched = list(reader.block_ranges)
    for start, end in loose_ranges:
        assert reader.revision is not None
        watched.append((start, end, reader.revision))
    transaction = Transaction(tuple(commands), watched_ranges=tuple(watched))
    _, routing_key, *_ = commands[0]
    outcomes = yield transaction.command(routing_key), ROUTE_BY_KEY
    if outcomes is None:
        raise _Outdated
    for _, failure in outcomes:
        if failure:
            raise StoreFailed(failure)


async def _blocks_between(
    store: Store, start: bytes, end: bytes, revision: int, *, limit: int
) -> dict[bytes, bytes]:
    """The first blocks that overlap a range, which may span several series."""
    blocks: dict[bytes, bytes] = {}
    cursor = PREFIX + start
    while slot_of(cursor) == slot_of(start):  # Without a hash tag, the prefix changes the slot.
        page = await store.range(cursor, end_of(PREFIX), revision=revision)
        for key, value in page.items:
            summary = BlockKey.parse(key)
            if summary is None or summary.last < start:
                continue
            if summary.first >= end or len(blocks) == limit:
                return blocks
            blocks[key] = value
        if not page.more:
            break
        last_key, _ = page.items[-1]
        cursor = last_key + b"\0"
    return blocks


def _delete_from_first_block(keys: list[bytes], reader: SeriesReader) -> Script[tuple[list[bytes], bytes]]:
    """Delete sorted keys from one block: the first at or after `keys[0]` in its series.

    Return the deleted keys, and the key from which to continue.
    """
    stored, end = yield from reader.stored_blocks(keys[0], end_of(series_of(keys[0])), limit=1)
    if not stored:
        return [], end
    from gateway.storage.series.editing import plan_deletion  # it loads NumPy

    packed = yield from reader.packed_values(keys[: bisect_left(keys, end)])
    commands = yield from plan_deletion(reader, packed)
    yield from commit(reader, commands)
    return list(packed), end


async def _unshared_chunks(store: Store, key: bytes) -> tuple[bytes, ...]:
    """The chunk keys that only this observation uses. Equal rows of an imported file share their chunks."""
    if not key.startswith(_OBSERVATIONS):
        return ()
    manifest = Manifest.parse(await store.get(key))
    if manifest is None:
        return ()
    usual_key = manifest.observation.key()
    if not key.startswith(usual_key):  # a user's copy of a manifest
        return ()
    # This range holds the usual key and its alternates, which continue with `:`.
    async for page in store.pages(usual_key, usual_key + b";"):
        for other_key, value in page.items:
            other = Manifest.parse(value)
            if other_key != key and other is not None and other.fingerprint == manifest.fingerprint:
                return ()
    return manifest.chunk_keys()
