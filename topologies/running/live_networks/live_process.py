"""Runs a live network in a fresh interpreter, and removes it however the caller ends.

    caller (`NetworkProcess`) -> guard (`live_guard`) -> runner (`keep_up`) -> supervisor and devices

The emulation forks, which is unsafe in a caller with threads. The guard waits until the caller closes the
channel or dies, and then cleans up. It has its own session, so signals to the caller's group miss it.
"""

from __future__ import annotations

import os
import shutil
import socket
import subprocess
import tempfile
import threading
from collections.abc import Sequence
from contextlib import suppress
from multiprocessing.connection import Connection
from pathlib import Path
from typing import TYPE_CHECKING, Any

import msgspec

from underlay.diagnostics import Diagnostic, report
from underlay.emulation.run import cleanup
from underlay.errors import BirdhouseError, RunFailed
from underlay.hosting.logs import last_lines
from underlay.kernel.processes import open_pidfd
from underlay.own_packages import python_command

if TYPE_CHECKING:
    from topologies.planning.endpoint import Endpoint

DATA = "data"


class Launch(msgspec.Struct, frozen=True):
    """What to start. It is pickled; the fields are the arguments of `live`."""

    source: tuple[str, Path, tuple[str, ...]]
    """The fields of a `SpecSource`. The caller may be unable to import that class."""
    seed: int | None
    settings: dict[str, Any]
    pcap: bool
    ports: dict[str, int]
    outward: Sequence[str]
    attach: Sequence[str]
    token: str
    keep: Path | None


class Running(msgspec.Struct, frozen=True):
    """Describes a network whose clock has started."""

    id: str
    endpoints: list[Endpoint]
    sinks: tuple[str, ...]
    gateways: tuple[str, ...]
    brokers: tuple[str, ...]
    captured: dict[str, tuple[str, ...]] | None
    """The devices on each link and channel. None without `pcap`."""


class NetworkProcess:
    """The caller's connection to the guard process. Threads may share it."""

    def __init__(self, launch: Launch) -> None:
        self._scratch = Path(tempfile.mkdtemp(prefix="birdhouse-live-"))
        self.folder = launch.keep or self._scratch / DATA
        self.log = self._scratch / "birdhouse.log"
        """What `birdhouse up` would print."""
        self._caller = os.getpid()
        self._lock = threading.Lock()
        self._running: Running | None = None
        self._error: BirdhouseError | None = None
        self._socket, guard_channel = _blocking_pair()
        self._channel = Connection(os.dup(self._socket.fileno()))
        self._queries, guard_queries = _blocking_pair()
        with (
            guard_channel,
            guard_queries,
            self.log.open("ab") as log,
            open(open_pidfd(self._caller), "rb") as caller_pidfd,
        ):
            fds = guard_channel.fileno(), caller_pidfd.fileno(), guard_queries.fileno()
            self._guard = subprocess.Popen(
                python_command(
                    "topologies.running.live_networks.live_guard", *map(str, fds), str(self._scratch)
                ),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                pass_fds=fds,
                start_new_session=True,
            )
        with suppress(ConnectionError):  # `poll` reports why
            self._channel.send(launch)

    def poll(self) -> Running | None:
        """Return None while the network is starting. Once it has ended, raise the reason."""
        __tracebackhide__ = True
        with self._lock:
            while self._error is None and self._channel.poll():
                self._receive()
            if self._error is not None:
                raise self._error.with_traceback(None)
            return self._running

    def ask(self, running: Running, query: str, *arguments: object) -> Any:
        """Call a method of `live_queries.Queries` in the guard, and return its result or raise its error.

        Each call has its own connection, so a slow or interrupted one does not disturb the others.
        """
        caller_end, guard_end = _blocking_pair()
        try:
            with Connection(caller_end.detach()) as connection:
                with guard_end, self._lock:
                    socket.send_fds(self._queries, [b"?"], [guard_end.fileno()])
                connection.send((running, query, arguments))
                answer = connection.recv()
        except (EOFError, OSError) as error:
            # If the network has ended, this raises the reason.
            self.poll()
            raise RunFailed("\n  ".join(("the network did not answer", *last_lines(self.log)))) from error
        if isinstance(answer, BirdhouseError):
            raise answer
        return answer

    def close(self) -> None:
        """Return when the network's processes and temporary files are gone."""
        if os.getpid() != self._caller:  # a forked child is leaving its parent's `with` block
            return
        with self._lock:
            if not self._channel.closed:
                self._error = RunFailed("the network has been stopped")
                self._socket.shutdown(socket.SHUT_RDWR)  # forked children may hold copies
                self._socket.close()
                self._channel.close()
                self._queries.close()
        # A guard that failed may not have cleaned up.
        if self._guard.wait() != 0:
            remove_leftovers(self._scratch, self._running.id if self._running else None)

    def _receive(self) -> None:
        try:
            message = self._channel.recv()
        except (EOFError, ConnectionError):
            message = None
        match message:
            case Running():
                self._running = message
            case Diagnostic():
                report([message])
            case BirdhouseError():
                self._error = message
            case _:
                self._error = RunFailed(
                    "\n  ".join(("the network ended unexpectedly", *last_lines(self.log)))
                )


def remove_leftovers(scratch: Path, run: str | None) -> None:
    if run is not None:
        cleanup.remove(cleanup.state_directory() / run)
    shutil.rmtree(scratch, ignore_errors=True)


def _blocking_pair() -> tuple[socket.socket, socket.socket]:
    """Create a pair of blocking sockets, even if the user has called `socket.setdefaulttimeout`."""
    pair = socket.socketpair()
    for end in pair:
        end.setblocking(True)
    return pair
