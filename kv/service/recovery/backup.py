"""`birdhouse kv backup`: takes snapshots of all groups at one instant and streams them into a file.

`kv.maintenance.snapshots` describes the protocol.
"""

from __future__ import annotations

import asyncio
import os
from collections import defaultdict
from collections.abc import Callable, Coroutine, Iterable, Mapping
from contextlib import suppress
from itertools import count
from pathlib import Path
from time import monotonic, time
from typing import Any, BinaryIO, TypeVar

import msgspec

from kv.client.tcp_client import StoreFailed, value_of
from kv.maintenance.snapshots import LENGTH_BYTES, PAUSE_S, SNAPSHOT, Extent, Item
from kv.messages import group_of
from kv.service.connection import Connection, Where, connect
from kv.service.diagnosis import outages, refusals
from kv.service.recovery.backup_file import MAGIC, Backup, Header, Writer
from kv.service.recovery.backup_replacement import put_in_place
from kv.service.status import StoreStatus, fetch_status
from kv.sharding.config import GROUPS_MAX, expand
from kv.slots import SLOTS
from kv.tiers import CONTROLLER, Kind, Tier
from underlay.errors import InputError, RunFailed
from underlay.node import Address, address

DEADLINE_S = 30.0
_RETRY_S = 0.5

T = TypeVar("T")

_decode_items = msgspec.msgpack.Decoder(list[Item]).decode


def backup(
    where: Where,
    path: Path,
    *,
    deadline_s: float = DEADLINE_S,
    say: Callable[[str], None] | None = None,
    omits: Callable[[bytes], bool] = lambda _: False,
) -> Backup:
    """Write all keys of a running store to a file, which appears when it is complete.

    It replaces an earlier backup of the same store. Any other backup is renamed to `NAME.kept-N`.

    The file has every write acknowledged before one instant during the call, and none sent after it. A backup
    that lacks a leader or loses a host starts again, for `deadline_s` after it first failed. Time spent
    copying does not count. `say` is told when the waiting begins, and when a file is kept.
    Keys for which `omits` is true are left out. Raises InputError or RunFailed.
    """
    try:
        _check_target(path)
        partial = path.with_name(f".{path.name}.{os.getpid()}.partial")
        partial.touch(mode=0o600)
        file = partial.open("wb")
    except OSError as error:
        raise InputError(f"cannot be written: {error.strerror}", file=path) from error
    try:
        with file:
            written = asyncio.run(_Attempts(where, file, omits).run(deadline_s, say))
        kept = put_in_place(partial, written.header, path)
    except OSError as error:
        raise RunFailed(f"{path}: cannot be written: {error.strerror}") from error
    finally:
        with suppress(OSError):
            partial.unlink()
    if kept is None:
        return written
    if say:
        say(f"kept the previous {path} as {kept}: it is not known to be an earlier backup of this store")
    return msgspec.structs.replace(written, kept=str(kept))


def sources(extents: Mapping[Address, Extent]) -> dict[int, Address]:
    """The snapshot to read each slot from. Raises StoreFailed if a slot is in none, or in two.

    A slot in transit is read at its source, whose frozen copy is current while the receiver waits for it.
    """
    arriving: set[tuple[int, int]] = set()
    for extent in extents.values():
        for slot in expand(extent.arriving):
            arriving.add((extent.configuration, slot))
    slot_sources: list[tuple[int, Address]] = []
    for replica, extent in extents.items():
        in_transit = [slot for slot in expand(extent.frozen) if (extent.configuration, slot) in arriving]
        slot_sources += [(slot, replica) for slot in (*expand(extent.served), *in_transit)]
    source_by_slot = dict(slot_sources)
    if len(source_by_slot) < SLOTS:
        raise StoreFailed(f"{SLOTS - len(source_by_slot)} slots are not served")
    if len(slot_sources) > SLOTS:
        raise StoreFailed("slots moved while the snapshots were taken")
    return source_by_slot


def _check_target(path: Path) -> None:
    if path.is_file():
        with path.open("rb") as file:
            if file.read(len(MAGIC)) in (MAGIC, b""):
                return
    if path.exists():
        raise InputError("exists and is not a backup", file=path, hint="choose another file name")


class _Attempts:
    """The attempts at one backup. Each takes new snapshots and writes the whole file."""

    def __init__(self, where: Where, file: BinaryIO, omits: Callable[[bytes], bool]) -> None:
        self._where = where
        self._file = file
        self._omits = omits
        self._copying_s = 0.0
        """The time that all attempts have spent receiving pages."""
        self._abandoned: defaultdict[Address, list[bytes]] = defaultdict(list)
        """The names of earlier attempts' snapshots, which each replica may still have."""

    async def run(self, deadline_s: float, say: Callable[[str], None] | None) -> Backup:
        until_s = None
        while True:
            status = None
            try:
                # Each attempt connects anew, because groups and hosts may have changed since the last.
                async with connect(self._where, lanes=2 * GROUPS_MAX) as client:
                    status = await fetch_status(client)
                    if outages(status):  # On a busy machine, connecting can use up the time for an answer.
                        status = await fetch_status(client)
                    return await self._attempt(client, status)
            except (StoreFailed, RunFailed) as error:
                cause = _cause(error, status)
                # Silence may be a busy machine or a restart. A refused certificate is neither.
                all_refuse = status is not None and all(replica.refusal for replica in status.replicas)
                now_s = monotonic() - self._copying_s
                if all_refuse or (until_s is not None and now_s > until_s):
                    raise RunFailed(f"no backup was written: {cause}") from error
                if until_s is None:
                    until_s = now_s + deadline_s
                    if say:
                        say(f"waiting up to {deadline_s:g} s: {cause}")
            self._file.seek(0)
            self._file.truncate()
            await asyncio.sleep(_RETRY_S)

    async def _attempt(self, client: Connection, status: StoreStatus) -> Backup:
        """Try one backup: pause all leaders, take their snapshots, and copy these into the file."""
        name = os.urandom(8)
        data_groups = [group for group in status.groups if group.group != CONTROLLER]
        leaders = [address(group.leader, group.group) for group in data_groups if group.leader]
        await _together(self._close_abandoned(client, leader) for leader in leaders)
        try:
            await _together(_ask(client, leader, b"PAUSE", name) for leader in leaders)
            unix_s = time()
            encoded_extents = await _together(_ask(client, leader, b"TAKE", name) for leader in leaders)
            extents = {
                leader: msgspec.msgpack.decode(data, type=Extent)
                for leader, data in zip(leaders, encoded_extents, strict=True)
            }
            source = sources(extents)
            writer = Writer(self._file, _header(client.tier, status, unix_s, extents))
            await self._copy(client, name, source, writer)
            return writer.finish()
        finally:
            for leader in leaders:
                self._abandoned[leader].append(name)
            with suppress(StoreFailed):
                await _together(_ask(client, leader, b"CLOSE", name) for leader in leaders)

    async def _close_abandoned(self, client: Connection, leader: Address) -> None:
        """Close the snapshots of earlier attempts once more.

        A stalled replica can miss a CLOSE, or handle a repeated PAUSE after it. It keeps such a snapshot for
        longer than a backup waits, and it has room for only a few.
        """
        names = self._abandoned[leader]
        while names:
            await _ask(client, leader, b"CLOSE", names[-1])
            names.pop()

    async def _copy(
        self, client: Connection, name: bytes, source: Mapping[int, Address], writer: Writer
    ) -> None:
        """Write the keys of each slot, from the snapshot of that slot's `source`."""
        began_s = monotonic()
        copying_before_s = self._copying_s

        async def copy_from(leader: Address) -> None:
            received = bytearray()
            for page in count(1):
                data = await _ask(client, leader, b"READ", name, b"%d" % page, within_s=None)
                self._copying_s = copying_before_s + monotonic() - began_s
                if data is None:
                    return
                received += data
                # A length-prefixed list of items may span several pages. Decode it once it is complete.
                if len(received) == LENGTH_BYTES + int.from_bytes(received[:LENGTH_BYTES]):
                    items = _decode_items(received[LENGTH_BYTES:])
                    writer.add(
                        [
                            (key, value, expires_ms)
                            for slot, key, value, expires_ms in items
                            if source[slot] == leader and not self._omits(key)
                        ]
                    )
                    received.clear()

        await _together(map(copy_from, dict.fromkeys(source.values())))


async def _ask(
    client: Connection, leader: Address, *arguments: bytes, within_s: float | None = PAUSE_S
) -> Any:
    return value_of(await client.store.do((SNAPSHOT, *arguments), to=leader, deadline_s=within_s))


def _cause(error: StoreFailed | RunFailed, status: StoreStatus | None) -> str:
    """Why an attempt failed. `status` is None if it could not connect."""
    if status is None:
        return str(error)
    if any(replica.role != "silent" for replica in status.replicas):
        return "; ".join([str(error), *outages(status)])
    refused = refusals(status.replicas)
    if refused:
        return refused[0]
    hint = "`birdhouse kv serve` starts the store, or `birdhouse serve` if that created it"
    return f"no host answers ({hint})"


async def _together(calls: Iterable[Coroutine[None, None, T]]) -> list[T]:
    """Run the calls concurrently. The first error cancels the others."""
    tasks = [asyncio.create_task(call) for call in calls]
    try:
        return await asyncio.gather(*tasks)
    finally:
        for task in tasks:
            task.cancel()


def _header(
    tier: Tier | None, status: StoreStatus, unix_s: float, extents: Mapping[Address, Extent]
) -> Header:
    """Describe the store's kind, size and disks for the backup's header."""
    first_group = status.groups[0].group
    kind: Kind = "sharded" if first_group == CONTROLLER else "paxos"
    if any(replica.role == "primary" for replica in status.replicas):
        kind = "primary-backup"
    hosts = tier.hosts if tier else {replica.host for replica in status.replicas}
    serving_groups = sum(1 for extent in extents.values() if extent.served)
    return Header(
        unix_s=unix_s,
        revision=max(extent.revision for extent in extents.values()),
        kind=kind,
        hosts=len(hosts),
        groups=max(1, serving_groups),
        replicas=sum(1 for replica in status.replicas if replica.group == first_group),
        disks={group_of(leader): extent.disks for leader, extent in extents.items()},
    )
