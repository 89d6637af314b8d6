"""Anonymous network namespaces, held open by a file descriptor.

The kernel removes a namespace and its interfaces when its last descriptor and process are gone, so even a
SIGKILL leaves nothing behind. Source: network_namespaces(7), setns(2), pidfd_open(2).
"""

from __future__ import annotations

import ctypes
import os
import select
import signal
import socket
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from time import monotonic

from underlay.errors import Unavailable
from underlay.kernel.processes import open_pidfd, signal_pidfd
from underlay.kernel.rtnetlink import LOOPBACK, LinkState, Request, RouteSocket, set_link

_CLONE_NEWNET = 0x4000_0000
_THREAD_NAMESPACE = "/proc/thread-self/ns/net"

FIRST_INDEX = 100
"""We assign interface indexes from here, which saves lookups and leaves room for those that users add."""


class Namespace:
    """A network namespace.

    Requests given to `submit` are sent at once, or, between `hold` and `release`, together at the end.
    """

    def __init__(self, fd: int, *, first_index: int = FIRST_INDEX) -> None:
        """Takes over descriptor `fd` of a namespace."""
        self.fd = fd
        self.inode = os.fstat(fd).st_ino
        """Its identity, as in `/proc/<pid>/ns/net`."""
        self.indexes: dict[str, int] = {"lo": LOOPBACK}
        """Indexes of the interfaces that we created, by name."""
        self._next_index = first_index
        self._held: list[Request] | None = None

    @classmethod
    def open(cls) -> Namespace:
        """A new namespace, with its loopback up."""
        with _restoring_namespace():
            if _libc.unshare(_CLONE_NEWNET) != 0:
                raise Unavailable(
                    f"cannot create a network namespace: {os.strerror(ctypes.get_errno())}",
                    hint="run as root",
                )
            namespace = cls(os.open(_THREAD_NAMESPACE, os.O_RDONLY | os.O_CLOEXEC))
            with RouteSocket() as route_socket:
                route_socket.apply([set_link(LOOPBACK, up=True)])
        return namespace

    @classmethod
    def of_process(cls, pid: int | None) -> Namespace:
        """The namespace of another process, or of this one for None. Its settings are never written."""
        foreign = _Foreign(os.open(f"/proc/{pid or 'self'}/ns/net", os.O_RDONLY | os.O_CLOEXEC))
        foreign._next_index = max(link.number for link in foreign.links().values()) + FIRST_INDEX
        return foreign

    @property
    def closed(self) -> bool:
        return self.fd < 0

    def close(self) -> None:
        """Close the descriptor. Close its TAP descriptors first, or each of them takes 16 ms."""
        if not self.closed:
            os.close(self.fd)
            self.fd = -1

    def __del__(self) -> None:
        if hasattr(self, "fd"):
            self.close()

    @contextmanager
    def enter(self) -> Iterator[None]:
        """Flush held requests, then move the calling thread into the namespace for the `with` block."""
        self.flush()
        with self.inside():
            yield

    @contextmanager
    def inside(self) -> Iterator[None]:
        """Like `enter`, but without flushing. Use it to create interfaces that held requests refer to."""
        with _restoring_namespace():
            _setns(self.fd)
            yield

    def socket(
        self, family: int = socket.AF_INET, kind: int = socket.SOCK_DGRAM, protocol: int = 0
    ) -> socket.socket:
        """Create a socket in this namespace. It can be used from any other."""
        with self.enter():
            return socket.socket(family, kind, protocol)

    def configure(self, settings: Mapping[str, int | str]) -> None:
        """Write sysctls of this namespace, named relative to `/proc/sys/net` (`"ipv4/ip_forward"`).

        Unlike `submit`, this gets slower as the number of namespaces grows.
        """
        with self.inside():
            for name, value in settings.items():
                with open(f"/proc/sys/net/{name}", "w") as setting:
                    setting.write(str(value))

    # --------------------------------------------------------------------------------------------- interfaces

    def submit(self, *requests: Request) -> None:
        """Apply `requests` in order, now or on `release`. NetlinkError is raised when they are sent."""
        if self._held is not None:
            self._held.extend(requests)
        else:
            self._apply(requests)

    def hold(self) -> None:
        """Collect requests from now on."""
        if self._held is None:
            self._held = []

    def flush(self) -> None:
        """Send what was collected so far, in batches."""
        if self._held:
            requests = self._held
            self._held = []
            self._apply(requests)

    def release(self) -> None:
        """Send what was collected, and go back to sending at once."""
        self.flush()
        self._held = None

    def make(self, request: Request) -> None:
        """Apply `request` before the held requests, which may refer to what it creates."""
        self._apply((request,))

    def number(self, name: str) -> int:
        """Reserve an index for an interface that is about to be created."""
        index = self.indexes[name] = self._next_index
        self._next_index += 1
        return index

    def index(self, name: str) -> int:
        """Return the index of an interface. Raises OSError if it does not exist."""
        if name not in self.indexes:
            with self.enter():
                return socket.if_nametoindex(name)
        return self.indexes[name]

    def links(self) -> dict[str, LinkState]:
        """State and counters of every interface, by name."""
        with self.enter(), RouteSocket() as route_socket:
            return route_socket.links()

    def addresses(self, name: str) -> list[tuple[str, int]]:
        """IPv4 addresses of an interface as `(address, prefix length)`."""
        with self.enter(), RouteSocket() as route_socket:
            return route_socket.addresses().get(self.index(name), [])

    def _apply(self, requests: Sequence[Request]) -> None:
        with self.inside(), RouteSocket() as route_socket:
            route_socket.apply(requests)


class _Foreign(Namespace):
    """A namespace that we did not create, possibly the host's. Its sysctls must not be changed."""

    def configure(self, settings: Mapping[str, int | str]) -> None:
        raise PermissionError(f"cannot change sysctls of a foreign namespace: {', '.join(settings)}")


def end_processes(namespaces: Collection[Namespace], *, timeout_s: float = 5.0) -> list[int]:
    """Kill all processes in `namespaces`. Return the ids of any that outlast `timeout_s`.

    Processes are found by namespace and signalled through a pidfd, so a reused process id is never hit.
    """
    inodes = {f"net:[{namespace.inode}]" for namespace in namespaces if not namespace.closed}
    deadline_s = monotonic() + timeout_s
    while inodes:
        # Repeat, because a killed process may have forked.
        pidfds = _pidfds_in(inodes)
        if not pidfds:
            break
        for pidfd in pidfds.values():
            with suppress(ProcessLookupError):
                signal_pidfd(pidfd, signal.SIGKILL)
        for pidfd in pidfds.values():
            exit_poll = select.poll()
            exit_poll.register(pidfd, select.POLLIN)
            exit_poll.poll(max(0.0, deadline_s - monotonic()) * 1e3)
            os.close(pidfd)
        if monotonic() > deadline_s:
            return list(pidfds)
    return []


def signal_processes(namespaces: Collection[Namespace], number: signal.Signals) -> None:
    """Send a signal to every process that lives in one of `namespaces`."""
    inodes = {f"net:[{namespace.inode}]" for namespace in namespaces}
    for pidfd in _pidfds_in(inodes).values():
        with suppress(ProcessLookupError):
            signal_pidfd(pidfd, number)
        os.close(pidfd)


def processes_in(namespace: Namespace) -> list[int]:
    """The ids of the processes that live in `namespace`."""
    pidfds = _pidfds_in({f"net:[{namespace.inode}]"})
    for pidfd in pidfds.values():
        os.close(pidfd)
    return list(pidfds)


def _pidfds_in(inodes: Collection[str]) -> dict[int, int]:
    """Open a pidfd for each process in these namespaces, by process id. Skips this process and zombies."""
    if os.readlink("/proc/self") != str(os.getpid()):
        raise Unavailable("/proc belongs to another PID namespace", hint="remount /proc")
    pidfds = {}
    pids = [int(entry) for entry in os.listdir("/proc") if entry.isdigit()]
    for pid in pids:
        with suppress(OSError):
            if pid == os.getpid() or os.readlink(f"/proc/{pid}/ns/net") not in inodes:
                continue
            pidfd = open_pidfd(pid)
            # Check again: the process id may have been reused before the pidfd was opened.
            if os.readlink(f"/proc/{pid}/ns/net") in inodes:
                pidfds[pid] = pidfd
            else:
                os.close(pidfd)
    return pidfds


@contextmanager
def _restoring_namespace() -> Iterator[None]:
    original_fd = os.open(_THREAD_NAMESPACE, os.O_RDONLY | os.O_CLOEXEC)
    try:
        yield
    finally:
        _setns(original_fd)
        os.close(original_fd)


def _setns(fd: int) -> None:
    # os.setns came with Python 3.12.
    if _libc.setns(fd, _CLONE_NEWNET) != 0:
        code = ctypes.get_errno()
        raise OSError(code, f"cannot enter a network namespace: {os.strerror(code)}")


_libc = ctypes.CDLL(None, use_errno=True)
