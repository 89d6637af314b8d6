"""Connects to a running store, given its folder or the addresses of its hosts."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import TypeVar

import msgspec

from kv.client import Directory, RetryPolicy, Sharded, Static
from kv.client.tcp_client import Store
from kv.messages import Status
from kv.service.access import node_access, read_tokens
from kv.service.service import Service, is_served, load
from kv.tiers import CONTROLLER, Tier, port_of
from underlay.errors import InputError, RunFailed
from underlay.node import Address, address, device_of
from underlay.security.tls import Identity


class SecureStore(msgspec.Struct, frozen=True):
    """A store with a fixed layout whose hosts require mutual TLS, as under `birdhouse serve`."""

    tier: Tier
    addresses: Mapping[str, str]
    """The IP address of each host."""
    ports: Mapping[str, int]
    """The port of each group."""
    identity: Identity
    certificate_names: Mapping[str, str]
    """The name that each host's certificate must have."""
    data: Path | None = None
    """Has a subfolder for each host that runs on this machine."""

    def locate(self, replica: Address) -> tuple[str, int] | None:
        """IP address and port of a replica, if it is known."""
        host, _, node = replica.partition("/")
        if host not in self.addresses or node not in self.ports:
            return None
        return self.addresses[host], self.ports[node]


Where = Path | Mapping[str, str] | SecureStore
"""A folder of `kv serve`, the IP addresses of some or all storage hosts by name, or a `SecureStore`."""

DEADLINE_S = 10.0
_TRY_S = 0.5
"""Timeout of one attempt, ample for loopback or a local network."""
_TLS_TRY_S = 1.0
"""The first attempt includes the handshakes with all replicas."""

_LEARN_S = 3.0

T = TypeVar("T")


class Connection(msgspec.Struct, frozen=True):
    """An open client and the addresses of all replicas, including the controller's."""

    store: Store
    replicas: tuple[Address, ...]
    folder: Path | None = None
    """The store's folder, if it is on this machine."""
    tier: Tier | None = None
    """The layout, unless it had to be discovered."""


def use(
    where: Where, what: Callable[[Connection], Awaitable[T]], deadline_s: float = DEADLINE_S, lanes: int = 1
) -> T:
    """Open a client, run `what` with it, and close it."""

    async def main() -> T:
        async with connect(where, deadline_s, lanes) as client:
            return await what(client)

    return asyncio.run(main())


@asynccontextmanager
async def connect(where: Where, deadline_s: float = DEADLINE_S, lanes: int = 1) -> AsyncIterator[Connection]:
    """Open a client. Raises InputError if the folder has no store, RunFailed if no given host answers."""
    retry_policy = RetryPolicy(deadline_s=deadline_s, try_s=_TRY_S)
    if isinstance(where, Path):
        service = load(where)
        layout = service.tier
        replicas = _replicas(layout)
        _refuse_another_store(where, service, replicas)
        credentials, _ = read_tokens(where)  # The owner needs none.
        access = node_access(where, credentials)
        async with Store(
            layout.directory(), service.locate, retry_policy, lanes=lanes, access=access
        ) as store:
            yield Connection(store, replicas, where, layout)
    elif isinstance(where, SecureStore):
        layout = where.tier
        names = where.certificate_names
        retry_policy = RetryPolicy(deadline_s=deadline_s, try_s=_TLS_TRY_S)
        async with Store(
            layout.directory(), where.locate, retry_policy, lanes=lanes, identity=where.identity, hosts=names
        ) as store:
            yield Connection(store, _replicas(layout), where.data, layout)
    else:
        directory, replicas = await _discover(where)
        async with Store(directory, _locator(where), retry_policy, lanes=lanes) as store:
            yield Connection(store, replicas)


def _replicas(layout: Tier) -> tuple[Address, ...]:
    addresses = {*layout.controller, *layout.replaces}
    for members in layout.groups.values():
        addresses.update(members)
    return tuple(replica for replica in sorted(addresses) if device_of(replica) in layout.hosts)


def _refuse_another_store(folder: Path, service: Service, replicas: tuple[Address, ...]) -> None:
    """Raise InputError if this store is stopped and another, such as a restored copy, has its ports."""
    if is_served(folder):
        return
    # No process serves this folder, so whatever accepts a connection here belongs to another store.
    for replica in replicas:
        with suppress(OSError), socket.create_connection(service.locate(replica), _TRY_S):
            if is_served(folder):  # it has started meanwhile
                return
            problem = f"this store is not being served, and another one has its port {service.port}"
            raise InputError(
                problem, file=folder, hint="use that store's folder, or serve this one with --port"
            )


async def fetch_statuses(store: Store, replicas: tuple[Address, ...]) -> dict[Address, Status | None]:
    """The status of each replica; None if it does not answer."""
    statuses = await asyncio.gather(*(store.status(replica) for replica in replicas))
    return dict(zip(replicas, statuses, strict=True))


def _locator(hosts: Mapping[str, str]) -> Callable[[Address], tuple[str, int] | None]:
    def locate(replica: Address) -> tuple[str, int] | None:
        host, _, node = replica.partition("/")
        return (hosts[host], port_of(node)) if host in hosts else None

    return locate


async def _discover(hosts: Mapping[str, str]) -> tuple[Directory, tuple[Address, ...]]:
    """Discover the tier by asking each host for a replica of the controller, then of group 1."""
    for group in (CONTROLLER, "g1"):
        replicas = tuple(address(host, group) for host in hosts)
        async with Store(Static(replicas), _locator(hosts), RetryPolicy(try_s=_TRY_S)) as store:
            members = await _reported_members(store, replicas)
            if not members:
                continue
            if group != CONTROLLER:
                return Static(members), members
            directory = Sharded(members)
            await _learn(Store(directory, _locator(hosts), RetryPolicy(try_s=_TRY_S)))
            all_replicas = list(members)
            for group_members in directory.groups.values():
                all_replicas += group_members
            return directory, tuple(all_replicas)
    raise RunFailed(f"none of {', '.join(hosts)} has a replica that answers")


async def _reported_members(store: Store, replicas: tuple[Address, ...]) -> tuple[Address, ...]:
    """A group's members, according to the first of these replicas that knows them."""
    statuses = await fetch_statuses(store, replicas)
    for status in statuses.values():
        if status is not None and status.members:
            return status.members
    return ()


async def _learn(store: Store) -> None:
    """Make the directory fetch the configuration."""
    async with store:
        await store.do((b"EXISTS", b""), stale=True, deadline_s=_LEARN_S)
