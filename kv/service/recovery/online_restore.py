"""Restores a backup into a running store, as a client.

The offline `restore` builds disks, which would have to be copied to several machines. If a disk were copied a
second time, its replica would vote again after forgetting its earlier promises. Writing through the log has
no such risk.
"""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Awaitable, Callable, Iterable, Iterator
from pathlib import Path
from time import time
from typing import Any

from msgspec.structs import replace

from kv import history
from kv.client.tcp_client import Store, StoreFailed, value_of
from kv.limits import INLINE_BYTES_MAX
from kv.operations import Command
from kv.service.connection import Connection, Where, use
from kv.service.recovery.backup_file import Backup, Keys, read, verify
from kv.slots import slot_of
from kv.transactions import Transaction
from underlay.errors import InputError, RunFailed

BatchWriter = Callable[[Store, list[Command]], Awaitable[None]]

BATCH_KEYS = 256
_LANES = 16
_DEADLINE_S = 30.0
"""How long each command waits for a leader."""


def restore_online(
    path: Path,
    where: Where,
    *,
    merge: bool = False,
    ignored: tuple[bytes, ...] = (),
    writer: BatchWriter | None = None,
) -> Backup:
    """Write a backup's keys to an empty store. With `merge` it may have keys, and they keep their values.

    A store counts as empty if all its keys have a prefix in `ignored`. A `writer` replaces the execution
    of each batch of `SET NX` commands.
    Raises InputError before any write, or RunFailed; a call with `merge` then completes the work.
    """
    backup = verify(path)
    try:
        use(where, lambda client: _check(client.store, ignored, merge=merge), _DEADLINE_S)
    except StoreFailed as error:
        hint = "start it with `birdhouse serve`"
        raise RunFailed(f"nothing was restored: the store does not answer ({hint})") from error
    try:
        expired = use(where, lambda client: _fill(client, path, writer or write_batch), _DEADLINE_S, _LANES)
    except StoreFailed as error:
        raise RunFailed(f"the restore is incomplete: {error} (repeat it with --merge)") from error
    return replace(backup, expired=expired)


async def _check(store: Store, ignored: tuple[bytes, ...], *, merge: bool) -> None:
    keys = (key async for key in store.scan() if not key.startswith((history.PREFIX, *ignored)))
    first_key = await anext(keys, None)
    if first_key is not None and not merge:
        hint = "--merge keeps its keys and adds the missing ones, and so completes an interrupted restore"
        raise InputError("the store is not empty", hint=hint)


async def _end_history(store: Store, marker: bytes) -> None:
    """Replace the store's identity with `marker` (`kv.history`).

    A *hold* is a key that forbids a restore, and its value says why. Raises InputError if there is one.
    """
    while True:
        end_of_holds = history.HOLDS + b"\xff"  # sorts after every name in UTF-8
        first_hold = b"BH.RANGE", history.HOLDS, end_of_holds, b"1"
        listing: Any = value_of(await store.do(first_hold))
        revision, _, reasons, _ = listing
        if reasons:
            raise InputError(f"nothing was restored: {reasons[0].decode(errors='replace')}")
        command = b"SET", history.IDENTITY, marker
        # If the identity changed after the holds were listed, the outcome is nil and the loop repeats.
        change = Transaction((command,), watched=((history.IDENTITY, revision),))
        if value_of(await store.do(change.command(history.IDENTITY))):
            return


async def _fill(client: Connection, path: Path, writer: BatchWriter) -> int:
    """Write all keys, and return the number of those that had expired."""
    expired = 0

    def commands() -> Iterator[Command]:
        nonlocal expired
        for frame in read(path, "restoring the keys"):
            if not isinstance(frame, Keys):
                continue
            for key, value, expires_ms in frame.items:
                if key.startswith(history.PREFIX):
                    continue
                if not expires_ms:
                    yield (b"SET", key, value, b"NX")
                elif expires_ms > time() * 1000:
                    yield (b"SET", key, value, b"NX", b"PXAT", b"%d" % expires_ms)
                else:
                    expired += 1

    marker = history.RESTORING + secrets.token_bytes(8)
    await _end_history(client.store, marker)
    batches = _batches(commands())
    running: dict[asyncio.Event, bytes] = {}
    await asyncio.gather(*(_write(client.store, batches, running, writer) for _ in range(_LANES)))
    finish = Transaction(((b"GET", history.IDENTITY), (b"DEL", history.IDENTITY)))
    outcomes: Any = value_of(await client.store.do(finish.command(history.IDENTITY)))
    last_marker = outcomes[0][0]  # the value of the GET
    # Another restore ran meanwhile. After it ended, a client may have deleted keys that this restore had
    # skipped because they existed.
    if last_marker != marker:
        raise RunFailed(
            "the restore may be incomplete, because another ran meanwhile (repeat it with --merge)"
        )
    return expired


def _batches(commands: Iterable[Command]) -> Iterator[list[Command]]:
    """Group consecutive commands of one slot. A large value is alone in its batch."""
    batch: list[Command] = []
    batch_slot = batch_bytes = 0
    for command in commands:
        key = command[1]
        slot = slot_of(key)
        size_bytes = sum(map(len, command))
        full = len(batch) == BATCH_KEYS or batch_bytes + size_bytes > INLINE_BYTES_MAX
        needs_new_batch = full or slot != batch_slot
        if batch and needs_new_batch:
            yield batch
            batch = []
            batch_bytes = 0
        batch.append(command)
        batch_slot = slot
        batch_bytes += size_bytes
    if batch:
        yield batch


async def _write(
    store: Store, batches: Iterator[list[Command]], running: dict[asyncio.Event, bytes], writer: BatchWriter
) -> None:
    """Write batches as one of several concurrent lanes.

    `running` holds the first key of each unfinished batch of all lanes.
    """
    for batch in batches:
        _, first_key, *_ = batch[0]
        _, last_key, *_ = batch[-1]
        # Wait for the unfinished batches whose keys this batch may refer to.
        earlier = [event for event, key in running.items() if _may_refer(last_key, key)]
        finished = asyncio.Event()
        running[finished] = first_key
        for event in earlier:
            await event.wait()
        await writer(store, batch)
        del running[finished]
        finished.set()


def _may_refer(key: bytes, earlier: bytes) -> bool:
    """Whether `key` may refer to an earlier key: one in the same slot with a different prefix.

    For example, an `obs:` key refers to its `chunk:` keys. The chunks must be written first, or the running
    service would treat them as deleted.
    """
    prefix, _, _ = key.partition(b"{")
    earlier_prefix, _, _ = earlier.partition(b"{")
    return slot_of(key) == slot_of(earlier) and prefix != earlier_prefix


async def write_batch(store: Store, batch: list[Command]) -> None:
    """Execute commands of one slot. Raises StoreFailed."""
    if len(batch) == 1:
        value_of(await store.do(batch[0]))
        return
    for outcome in await store.transaction(*batch):
        if outcome.failure:
            raise StoreFailed(outcome.failure)
