"""Reconfigures a running store: moves slots, adds and removes groups, replaces hosts.

Every step is idempotent, so an interrupted call can be repeated. This module edits `service.json` and waits
for the replicas; `serving` starts and stops the processes.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from time import monotonic

import msgspec

from kv.client.client import Reply
from kv.client.tcp_client import StoreFailed, value_of
from kv.operations import Command
from kv.service import replacement
from kv.service.connection import Connection, SecureStore, Where, use
from kv.service.diagnosis import forgotten_successors, unlisted_members, vacancies
from kv.service.service import Service, change_lock, load, number_of, save
from kv.service.status import StoreStatus, fetch_status
from kv.sharding.config import Configuration, read_ranges
from kv.tiers import CONTROLLER
from underlay.errors import InputError, RunFailed
from underlay.node import address, device_of

DEADLINE_S = 60.0
"""Default time limit of a whole change."""
_POLL_S = 0.1


def move(where: Where, slots: str, group: str, *, deadline_s: float = DEADLINE_S) -> int:
    """Move slots (`"0-99,512"`) to a group, wait for them, and return the configuration number.

    Raises InputError, or RunFailed at the deadline. The migration continues after the deadline.
    """
    read_ranges(slots)  # only to validate them
    command = (b"BH.MOVE", slots.encode(), group.encode())
    return use(where, lambda client: _change(client, command, deadline_s))


def join(where: Where, group: str, hosts: Sequence[str], *, deadline_s: float = DEADLINE_S) -> int:
    """Add a group on these hosts and wait until it has its share of the slots. Returns and raises as `move`.

    If `where` is a folder, new hosts are started and existing ones restart one at a time. Otherwise the
    replicas must already be running.
    """
    replicas = [address(host, group).encode() for host in hosts]
    if isinstance(where, Path):
        _edit(where, lambda service: _with_group(service, group, hosts))
    elif isinstance(where, SecureStore):
        placed = sorted(map(device_of, where.tier.groups.get(group, ())))
        if placed != sorted(hosts):
            hint = "to resize a cluster, restore its backup into a new one"
            raise InputError(f"the cluster has no group {group} on {', '.join(hosts)}", hint=hint)

    async def call(client: Connection) -> int:
        until_s = monotonic() + deadline_s
        await _until(client, until_s, f"{group} has no leader", lambda status: _leads(status, group))
        return await _change(client, (b"BH.JOIN", group.encode(), *replicas), until_s - monotonic())

    return use(where, call)


def leave(where: Where, group: str, *, deadline_s: float = DEADLINE_S) -> int:
    """Move all slots off a group. Its replicas keep running and can rejoin. Returns and raises as `move`."""
    return use(where, lambda client: _change(client, (b"BH.LEAVE", group.encode()), deadline_s))


def replace(folder: Path, old: str, new: str | None = None, *, deadline_s: float = DEADLINE_S) -> str:
    """Replace a dead or live host and return the new host's name, by default the first that was never used.

    Each new replica catches up and then takes over its predecessor's vote. Raises InputError, or RunFailed at
    the deadline. A repeated call resumes the replacement, and changes no host once that is finished. If the
    new host is lost meanwhile, replace that one. If `service.json` is from before a replacement of `old`, the
    successor is listed again.
    """
    until_s = monotonic() + deadline_s
    before = use(folder, fetch_status)
    problems = vacancies(before)
    if problems:
        raise InputError(problems[0], file=folder)
    with change_lock(folder):
        used = {*(path.name for path in folder.iterdir()), *unlisted_members(before)}
        if forgotten := forgotten_successors(before).get(old):
            if new not in (None, forgotten):
                raise InputError(f"{forgotten} has replaced {old}", hint="omit the new host's name")
            new = forgotten
            used.remove(forgotten)
        service, successor = replacement.begin(load(folder), old, new, used)
        save(folder, service)
    if old in service.tier.hosts:
        problem = (
            f"{successor} has not caught up with all its groups yet; repeat the command to go on, or "
            f"run `birdhouse kv replace {successor}` if that host is lost"
        )
        done = partial(replacement.has_taken_over, tier=service.tier, new=successor)
        use(folder, lambda client: _until(client, until_s, problem, done))
        _edit(folder, lambda service: replacement.finish(service, old, successor))
    if service.tier.kind == "sharded":
        use(folder, lambda client: _update_replicas(client, until_s))
    return successor


def _edit(folder: Path, change: Callable[[Service], Service]) -> None:
    """Update `service.json`."""
    with change_lock(folder):
        save(folder, change(load(folder)))


def _with_group(service: Service, group: str, hosts: Sequence[str]) -> Service:
    tier = service.tier
    for host in hosts:
        number_of(host)  # only to validate the name
    if sorted(hosts) == sorted(map(device_of, tier.groups.get(group, ()))) and group in tier.groups:
        return service
    if group in tier.groups:
        devices = ", ".join(device_of(replica) for replica in tier.groups[group])
        raise InputError(f"{group} already runs on {devices}", hint="`birdhouse kv replace` changes hosts")
    for host in hosts:
        replacement.check_may_get_replicas(service, host)
    return msgspec.structs.replace(service, tier=tier.with_group(group, hosts))


async def _change(client: Connection, command: Command, deadline_s: float) -> int:
    """Submit a change to the controller and wait until the groups have applied it."""
    until_s = monotonic() + deadline_s
    number = await _commit(client, until_s, command)
    before = await _configuration(client, until_s, b"%d" % (number - 1))
    after = await _configuration(client, until_s, b"%d" % number)
    # Watch the groups of both configurations, so that a leaving group is included.
    groups = {**before.groups, **after.groups}
    replicas: list[str] = []
    for members in groups.values():
        replicas += members
    client = Connection(client.store, tuple(replicas))

    def done(status: StoreStatus) -> bool:
        for group in status.groups:
            applied_number = group.configuration or 0
            if not group.settled or applied_number < number:
                return False
        return True

    await _until(client, until_s, f"configuration {number} is committed, but slots are still moving", done)
    return number


async def _commit(client: Connection, until_s: float, command: Command) -> int:
    if not client.store.directory.replicas(CONTROLLER):
        raise InputError(
            "the store is not sharded, so its slots cannot move", hint="create a store with --kind sharded"
        )
    try:
        number = value_of(await _call_controller(client, until_s, command))
    except StoreFailed as error:
        if str(error).startswith("ERR "):
            raise InputError(str(error).removeprefix("ERR ")) from error
        raise
    assert isinstance(number, int)
    return number


async def _configuration(client: Connection, until_s: float, *number: bytes) -> Configuration:
    """Fetch the configuration with that number, or the latest."""
    answer = value_of(await _call_controller(client, until_s, (b"BH.QUERY", *number)))
    assert isinstance(answer, bytes)
    return Configuration.decode(answer)


async def _call_controller(client: Connection, until_s: float, command: Command) -> Reply:
    """Call the controller with all remaining time: after restarts, an election may outlast the default."""
    return await client.store.do(command, group=CONTROLLER, deadline_s=max(0.0, until_s - monotonic()))


async def _until(
    client: Connection, until_s: float, problem: str, done: Callable[[StoreStatus], bool]
) -> None:
    while not done(await fetch_status(client)):
        if monotonic() > until_s:
            raise RunFailed(f"{problem} (`birdhouse kv status` shows the progress)")
        await asyncio.sleep(_POLL_S)


def _leads(status: StoreStatus, group: str) -> bool:
    return any(reported.group == group and reported.leader for reported in status.groups)


async def _update_replicas(client: Connection, until_s: float) -> None:
    """Give the controller the replicas of all groups, in case a call was interrupted. No slot moves."""
    assert client.tier is not None
    configuration = await _configuration(client, until_s)
    for group, replicas in replacement.outdated_groups(configuration, client.tier).items():
        command = (b"BH.JOIN", group.encode(), *(replica.encode() for replica in replicas))
        await _commit(client, until_s, command)
