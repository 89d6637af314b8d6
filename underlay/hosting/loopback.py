"""Runs devices as ordinary processes, without root, namespaces or emulated links.

Each device has its own address in 127.0.0.0/8, so nodes keep their ports. With TLS, certificates identify the
devices, which may then have any address. This mode is for services, which are not replayed: clocks show Unix
time, and each incarnation has a new random seed.
"""

from __future__ import annotations

import os
import select
import signal
from collections.abc import Iterable, Mapping
from contextlib import suppress
from ipaddress import IPv4Address
from math import inf
from pathlib import Path
from random import SystemRandom
from socket import socket
from time import monotonic, time

import msgspec

from underlay.clock import UNIX_S_MIN, DeviceClock
from underlay.errors import RunFailed, unknown
from underlay.hosting.incarnation import Incarnation
from underlay.hosting.logs import last_lines
from underlay.hosting.membership import Membership
from underlay.hosting.preload import preload
from underlay.hosting.process import (
    DiskState,
    Failed,
    Go,
    Ready,
    Stop,
    fork_device,
    receive_message,
    send_message,
)
from underlay.kernel.dilation import read_with_monotonic
from underlay.kernel.processes import wait_for_exit
from underlay.kernel.sockets import require_loopback
from underlay.plan import DevicePlan
from underlay.security.node_access import NodeAccess
from underlay.security.tls import Identity
from underlay.support.files import create_folder, replacing

READY_TIMEOUT_S = 30.0
STOP_TIMEOUT_S = 10.0


class Site(msgspec.Struct, frozen=True):
    """A group of devices, with their addresses and their data folder."""

    folder: Path
    """Has a subfolder per device, with `store`, `incarnation`, `log` and an optional trace."""
    devices: Mapping[str, DevicePlan]
    addresses: Mapping[str, str]
    """IPv4 address of every device, including those that may be added later."""
    trace_bytes_max: int | None = None
    """Size at which a device's trace is rotated. None disables traces."""
    ports: Mapping[str, int] = {}
    """Ports of nodes that run on other machines or may be added later, by name or as `device/name`."""
    identity: Identity | None = None
    """With it, all node traffic uses mutual TLS, and devices may share an address or be remote."""
    hosts: Mapping[str, str] = {}
    """The name in the certificate of each member's device. By default, every device has its own name."""
    membership: Membership | None = None
    """Decides which remote devices are too old. It needs an `identity`."""
    access: NodeAccess | None = None
    """Protects the nodes' ports from other users, instead of an `identity`."""

    def store(self, device: str) -> Path:
        """Return the path of the device's store."""
        return self.folder / device / "store"

    def log(self, device: str) -> Path:
        """Return the path of the device's log."""
        return self.folder / device / "log"

    def next_incarnation(self, device: str, unix_s: float) -> Incarnation:
        """Increment the device's stored incarnation number, and describe one that begins at this time."""
        if device not in self.devices:
            raise unknown("device", device, self.devices)
        folder = self.folder / device
        create_folder(folder)
        ports = dict(self.ports)
        for plan in self.devices.values():
            for node in plan.nodes:
                ports[node.name] = node.port
        return Incarnation(
            device=device,
            number=_count_up(folder / "incarnation"),
            seed=SystemRandom().getrandbits(64),
            plan=self.devices[device],
            addresses=self.addresses,
            ports=ports,
            hops=dict.fromkeys(self.addresses, 1),
            clock=DeviceClock(start_s=max(unix_s, UNIX_S_MIN)),  # a machine may boot in 1970
            duration_s=inf,
            usage_interval_s=1.0,
            store=self.store(device),
            trace=None if self.trace_bytes_max is None else folder / "trace.jsonl",
            trace_bytes_max=self.trace_bytes_max,
            log=self.log(device),
            on_loopback=True,
            identity=self.identity,
            hosts=self.hosts or {name: name for name in self.addresses},
            membership=self.membership,
            access=self.access,
        )


def loopback_addresses(devices: Iterable[str], first: str = "127.0.1.1") -> dict[str, str]:
    """An address of this machine for each device, counted from `first`.

    >>> loopback_addresses(["store1", "store2"])
    {'store1': '127.0.1.1', 'store2': '127.0.1.2'}
    """
    return {device: str(IPv4Address(first) + n) for n, device in enumerate(devices)}


class Ended(msgspec.Struct, frozen=True):
    """A device whose process ended by itself."""

    device: str
    status: int
    """Exit status, or minus the signal's number."""
    last_lines: tuple[str, ...]
    """The end of the device's log, and its reported error. On a full disk, the log may lack that error."""


class LocalDevices:
    """Runs the devices of a site as forked child processes.

    Use it in a `with` block, outside an event loop. The children die with the block or with this process.
    """

    def __init__(self, site: Site) -> None:
        self.site = site
        self._running: dict[str, _Process] = {}
        self._preloaded = False

    def __enter__(self) -> LocalDevices:
        return self

    def __exit__(self, *_: object) -> None:
        for device in self.running:
            self.kill(device)

    @property
    def running(self) -> tuple[str, ...]:
        """The devices that were started and not yet stopped, killed or reported by `ended`."""
        return tuple(self._running)

    def pid(self, device: str) -> int:
        """Return the device's process id. Raises KeyError if it is not running."""
        return self._running[device].pid

    def start(self, *devices: str) -> None:
        """Start these devices (default: all stopped ones) and wait for their ports. Raises RunFailed."""
        wanted = devices or tuple(name for name in self.site.devices if name not in self._running)
        require_loopback(self.site.addresses[name] for name in wanted if name in self.site.addresses)
        if not self._preloaded:
            self._preloaded = True
            preload(())
        for device in wanted:
            unix_s, zero_s = read_with_monotonic(time)
            self._running[device] = _Process(self.site.next_incarnation(device, unix_s), zero_s)
        deadline_s = monotonic() + READY_TIMEOUT_S
        for device in wanted:
            self._await_ready(device, deadline_s)
        for device in wanted:
            process = self._running[device]
            send_message(process.channel, Go(process.zero_s))

    def kill(self, device: str) -> None:
        """Kill the device with SIGKILL. Writes that are not durable are lost."""
        process = self._running.pop(device)
        os.kill(process.pid, signal.SIGKILL)
        process.collect()

    def disturb_disk(self, device: str, state: DiskState) -> None:
        """Slow down or fail the commits of a running device."""
        send_message(self._running[device].channel, state)

    def stop(self, *devices: str) -> None:
        """Stop these devices (default: all), and kill any that take longer than `STOP_TIMEOUT_S`."""
        wanted = devices or self.running
        for device in wanted:
            with suppress(ConnectionError):
                send_message(self._running[device].channel, Stop())
        deadline_s = monotonic() + STOP_TIMEOUT_S
        for device in wanted:
            process = self._running[device]
            if _readable([process.exit_fd], deadline_s):
                self._running.pop(device).collect()
            else:
                self.kill(device)

    def ended(self, wait_s: float = 0.0) -> list[Ended]:
        """Devices whose processes ended by themselves since the last call; waits up to `wait_s` for one."""
        by_fd = {process.exit_fd: device for device, process in self._running.items()}
        exits = []
        for fd in _readable(by_fd, monotonic() + wait_s):
            device = by_fd[fd]
            process = self._running.pop(device)
            lines = (*last_lines(self.site.log(device)), *_reported_error(process.channel))
            distinct_lines = tuple(dict.fromkeys(lines))
            exits.append(Ended(device, process.collect(), distinct_lines))
        return exits

    def _await_ready(self, device: str, deadline_s: float) -> None:
        process = self._running[device]
        if not _readable([process.channel.fileno()], deadline_s):
            self.kill(device)
            raise RunFailed(f"{device} does not start: it was not ready within {READY_TIMEOUT_S:g} s")
        message = receive_message(process.channel)
        if not isinstance(message, Ready):
            self.kill(device)
            lines = last_lines(self.site.log(device)) or ("it gave no error message",)
            reason = message.problem if isinstance(message, Failed) else lines[-1]
            raise RunFailed(f"{device} does not start: {reason}")


class _Process:
    """A device's child process."""

    def __init__(self, incarnation: Incarnation, zero_s: float) -> None:
        self.zero_s = zero_s
        """The monotonic time of the device's t = 0. Using its ready time would skew the clocks."""
        # Only the child keeps the write end, so its exit makes `exit_fd` readable.
        self.exit_fd, write_end = os.pipe()
        self.pid, self.channel = fork_device(incarnation, None, write_end)
        os.close(write_end)

    def collect(self) -> int:
        """Wait for the exit, and return the status or the negated signal number."""
        status = wait_for_exit(self.pid)
        os.close(self.exit_fd)
        self.channel.close()
        return status


def _reported_error(channel: socket) -> tuple[str, ...]:
    """Return the error that an exited process has reported, if any."""
    while (message := receive_message(channel)) is not None:
        if isinstance(message, Failed):
            return (message.problem,)
    return ()


def _readable(fds: Iterable[int], deadline_s: float) -> list[int]:
    """Wait until a descriptor is readable or `deadline_s` has passed, and return the readable ones."""
    poll = select.poll()
    for fd in fds:
        poll.register(fd, select.POLLIN)
    timeout_ms = max(0.0, deadline_s - monotonic()) * 1e3
    return [fd for fd, _ in poll.poll(timeout_ms)]


def _count_up(path: Path) -> int:
    """Durably increment the number in the file and return it. A damaged file counts as missing."""
    try:
        number = int(path.read_bytes()[:9]) + 1
    # Harmless: peers use the number only to drop old connections sooner.
    except (FileNotFoundError, ValueError):
        number = 1
    with replacing(path) as fresh:
        fresh.write_text(f"{number}\n")
    return number
