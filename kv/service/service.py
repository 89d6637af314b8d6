"""`service.json`: the desired state of a store on this machine. `changes` edits it and `serving` applies it.

Addresses follow from names: `store3` always has the third address and Redis port. Running hosts can therefore
reach a host that is added later.

A *tier* is the layout of the groups on the hosts (`kv.tiers`). A *refounding* rebuilds a group from one
replica's disk (`kv.service.recovery.refound`).
"""

from __future__ import annotations

import fcntl
import os
import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from time import sleep
from typing import IO

import msgspec

from kv.messages import group_of
from kv.redis.binding import Listener, redis_port
from kv.service.access import node_access
from kv.service.hosting import hosted
from kv.service.layout_check import check_hosts
from kv.sharding.config import GROUPS_MAX
from kv.tiers import VIEWS, Tier, port_of
from underlay.errors import InputError
from underlay.hosting.loopback import Site
from underlay.node import Address, device_of
from underlay.plan import DevicePlan, NodePlan
from underlay.security.access import Access
from underlay.security.credentials import Credentials
from underlay.support.files import create_folder, replacing

DEFAULT_PORT = 7001
HOSTS_MAX = 64
PORT_MIN = 1024
PORT_MAX = 65535 - HOSTS_MAX + 1

LOOPBACK = "127.0.0.1"
"""The address for Redis clients."""

_FILE = "service.json"
_PARTIAL_FILE = f"{_FILE}.new"
_LOCK = "changes.lock"
_ROUTER_PORT = 7000
_CLAIM_TRIES = 10
_CLAIM_PAUSE_S = 0.02
_HOST = re.compile(r"store([1-9][0-9]?)")


class Service(msgspec.Struct, frozen=True):
    """The content of `service.json`."""

    tier: Tier
    port: int = DEFAULT_PORT
    """Redis port of the first host, on 127.0.0.1."""
    epochs: dict[str, int] = {}
    """The number of `kv refound` runs for each group that was refounded."""
    refounding: Address = ""
    """The replica from which an unfinished `kv refound` copies."""
    retired: dict[str, str] = {}
    """The successor of each retired host. Up to release 0.9.0, only `Tier.replaces` recorded them."""

    def __post_init__(self) -> None:
        if not PORT_MIN <= self.port <= PORT_MAX:
            raise InputError(
                f"port {self.port} is out of range", key="--port", hint=f"{PORT_MIN} to {PORT_MAX}"
            )

    def check_not_refounding(self, folder: Path) -> None:
        """Raises InputError if a refounding must be finished first."""
        if self.refounding:
            group = group_of(self.refounding)
            raise InputError(
                f"the refounding of {group} was interrupted",
                file=folder,
                hint=f"finish it with `birdhouse kv refound {group} --yes`",
            )

    def address(self, host: str) -> str:
        """The host's address for replica traffic. It encodes the port, so that stores do not collide."""
        high_byte, low_byte = divmod(self.port, 256)
        return f"127.{high_byte}.{low_byte}.{number_of(host)}"

    def redis_port(self, host: str) -> int:
        """The host's Redis port on 127.0.0.1."""
        return self.port + number_of(host) - 1

    def locate(self, replica: Address) -> tuple[str, int]:
        """IP address and port of a replica."""
        host, _, node = replica.partition("/")
        return self.address(host), port_of(node)

    def site(self, folder: Path, credentials: Credentials | None = None) -> Site:
        """Describe each host as a device with replicas, a router and a Redis port.

        Without `credentials`, only the owner has access.
        """
        credentials = credentials or Credentials({})
        router = self.tier.router(_ROUTER_PORT)
        advertised = {host: (LOOPBACK, self.redis_port(host)) for host in _NAMES}
        devices: dict[str, DevicePlan] = {}
        for host, nodes in self.tier.nodes().items():
            replicas = [self._hosted(node, folder, host) for node in nodes]
            ip, port = advertised[host]
            access = Access(credentials, admits_owner=True)
            binding = redis_port(_NAMES, [Listener(ip, port, advertised=advertised, access=access)])
            devices[host] = DevicePlan(nodes=(router, *replicas), bindings=(binding,))
        groups = [f"g{number}" for number in range(1, GROUPS_MAX + 1)]
        return Site(
            folder,
            devices,
            addresses={host: self.address(host) for host in _NAMES},
            ports={group: port_of(group) for group in groups},
            access=node_access(folder, credentials),
        )

    def role(self, host: str) -> HostConfig | None:
        """The host's start-up configuration; None if it is not in the tier."""
        layout = self.tier
        if host not in layout.hosts:
            return None
        nodes = tuple(node.name for node in layout.nodes()[host])
        if layout.kind == "sharded":
            newcomers = [replica for replica in layout.pending if device_of(replica) == host]
            contacts = tuple(contact for replica in newcomers for contact in layout.contacts(replica))
            return HostConfig(nodes, layout.controller, groups={}, contacts=contacts)
        return HostConfig(nodes, layout.controller, layout.groups)

    def _hosted(self, node: NodePlan, folder: Path, host: str) -> NodePlan:
        if node.name == VIEWS:
            # The view service has no epoch of its own. The sum changes with every refounding.
            epoch = sum(self.epochs.values())
        else:
            epoch = self.epochs.get(node.name, 0)
        make = partial(hosted, node.make, folder / host, epoch, only_copy=self.tier.has_only_copy(host))
        return msgspec.structs.replace(node, make=make)


class HostConfig(msgspec.Struct, frozen=True):
    """The configuration that a host reads only at start-up."""

    nodes: tuple[str, ...]
    controller: tuple[Address, ...]
    groups: dict[str, tuple[Address, ...]]
    """Empty in a sharded store, where hosts learn the groups from the controller."""
    contacts: tuple[Address, ...] = ()
    """In a sharded store, the replicas that a new host asks for admission."""
    credentials: Credentials | None = None

    def outdated(self, now: HostConfig) -> bool:
        """Whether the host must restart: its replicas or tokens changed, or it has lost the controller.

        A host finds the controller as long as it knows a majority of its members.
        """
        if not now.controller:
            return True  # Only a controller can tell a running host about a change.
        if (
            self.nodes != now.nodes
            or self.groups != now.groups
            or self.credentials != now.credentials
            or not set(now.contacts) <= set(self.contacts)
        ):
            return True
        known_controllers = set(self.controller) & set(now.controller)
        return 2 * len(known_controllers) <= len(now.controller)


def host_named(number: int) -> str:
    """The nth host.

    >>> host_named(3)
    'store3'
    """
    return f"store{number}"


def number_of(host: str) -> int:
    """The number in a host's name. Raises InputError for an invalid name."""
    match = _HOST.fullmatch(host)
    if match is None or int(match[1]) > HOSTS_MAX:
        raise InputError(f"{host!r} is not a valid host name", hint=f"store1 to store{HOSTS_MAX}")
    return int(match[1])


def load(folder: Path) -> Service:
    """Read `service.json`. Raises InputError if it is missing or invalid."""
    try:
        service = msgspec.json.decode((folder / _FILE).read_bytes(), type=Service)
    except FileNotFoundError as error:
        raise InputError(
            "there is no store", file=folder, hint="check --dir, or create one with `birdhouse kv serve`"
        ) from error
    except (OSError, msgspec.DecodeError) as error:
        raise InputError(f"cannot be read: {error}", file=folder / _FILE) from error
    check_hosts(service.tier, folder / _FILE)
    return service


def save(folder: Path, service: Service) -> None:
    """Replace `service.json` atomically. Raises InputError if it cannot be written."""
    try:
        with replacing(folder / _FILE, partial=folder / _PARTIAL_FILE) as fresh:
            fresh.write_bytes(msgspec.json.format(msgspec.json.encode(service), indent=2))
    except OSError as error:
        raise InputError(f"cannot be written: {error.strerror}", file=folder / _FILE) from error


def exists(folder: Path) -> bool:
    """Whether there is a store in that folder."""
    return (folder / _FILE).exists()


def has_foreign_files(folder: Path) -> bool:
    """Whether the folder has files but no store."""
    # Another process may be creating the store. It writes nothing else before `service.json`, so list first.
    has_files = any(path.name not in (_LOCK, _PARTIAL_FILE) for path in folder.iterdir())
    return has_files and not exists(folder)


def file_version(folder: Path) -> object:
    """A value that changes whenever `service.json` is replaced."""
    status = (folder / _FILE).stat()
    return status.st_ino, status.st_mtime_ns


@contextmanager
def change_lock(folder: Path) -> Iterator[Path]:
    """Hold the lock for creating or changing the store; blocks until it is free. Yields its file."""
    with (folder / _LOCK).open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield folder / _LOCK


def claim(folder: Path, host: str, hint: str | None = None) -> IO[str]:
    """Lock a host of the store until the returned file is closed. Raises InputError if in use, or OSError."""
    create_folder(folder / host)
    file = (folder / host / "claim").open("a+", errors="replace")
    try:
        _lock_patiently(file)
    except BlockingIOError as error:
        file.seek(0)
        pid = file.read().strip() or "unknown"
        file.close()
        raise InputError(f"{host} is already served by process {pid}", file=folder, hint=hint) from error
    with suppress(OSError):  # on a full disk the lock holds without the process id
        file.truncate(0)
        os.write(file.fileno(), b"%d\n" % os.getpid())
    return file


def _lock_patiently(file: IO[str]) -> None:
    """Lock the file, with a few retries, because `is_served` also takes the lock briefly."""
    for _ in range(_CLAIM_TRIES):
        with suppress(BlockingIOError):
            return fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        sleep(_CLAIM_PAUSE_S)
    return fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)


def is_served(folder: Path) -> bool:
    """Whether a process has locked one of the store's hosts. An unreadable claim file counts as locked."""
    for path in sorted(folder.glob("*/claim")):
        try:
            with path.open("rb") as file:
                fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except OSError:
            return True
    return False


_NAMES = [host_named(number) for number in range(1, HOSTS_MAX + 1)]
