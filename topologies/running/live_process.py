"""Runs a live network in a fresh interpreter, and removes it however the caller ends.

    caller (`NetworkProcess`) -> guard (`main`) -> runner (`keep_up`) -> supervisor and devices

The emulation forks, which is unsafe in a caller with threads. The guard waits until the caller closes the
channel or dies, and then cleans up. It has its own session, so signals to the caller's group miss it.
"""

from __future__ import annotations

import os
import select
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
from collections.abc import Callable
from contextlib import suppress
from multiprocessing.connection import Connection
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec

from underlay.diagnostics import Diagnostic, collecting, report
from underlay.emulation.run import cleanup
from underlay.errors import BirdhouseError, RunFailed
from underlay.hosting.logs import last_lines
from underlay.kernel.processes import Identity, die_with_parent, fork, open_pidfd, wait_for_exit

if TYPE_CHECKING:
    from topologies.planning.deployment import Endpoint
    from topologies.planning.experiment import Experiment

STOP_TIMEOUT_S = 10.0
_DATA = "data"


class Launch(msgspec.Struct, frozen=True):
    """What to start. It is pickled; the fields are the arguments of `keep_up`."""

    build: Callable[[], Experiment]
    file: str
    ports: dict[str, int]
    token: str
    keep: Path | None


class Running(msgspec.Struct, frozen=True):
    """Describes a network whose clock has started."""

    id: str
    endpoints: list[Endpoint]
    sinks: tuple[str, ...]
    gateways: tuple[str, ...]
    brokers: tuple[str, ...]


class NetworkProcess:
    """The caller's side. Threads may share it."""

    def __init__(self, launch: Launch) -> None:
        self._scratch = Path(tempfile.mkdtemp(prefix="birdhouse-live-"))
        self.folder = launch.keep or self._scratch / _DATA
        self.log = self._scratch / "birdhouse.log"
        """What `birdhouse up` would print."""
        self._caller = os.getpid()
        self._lock = threading.Lock()
        self._running: Running | None = None
        self._error: BirdhouseError | None = None
        self._socket, theirs = socket.socketpair()
        self._channel = Connection(os.dup(self._socket.fileno()))
        with theirs, self.log.open("ab") as log, open(open_pidfd(self._caller), "rb") as caller:
            fds = theirs.fileno(), caller.fileno()
            self._guard = subprocess.Popen(
                python_command(__name__, *map(str, fds), str(self._scratch)),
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
        with self._lock:
            while self._error is None and self._channel.poll():
                self._receive()
            if self._error is not None:
                raise self._error.with_traceback(None)
            return self._running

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
        if self._guard.wait() != 0:
            _remove(self._scratch, self._running.id if self._running else None)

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


def python_command(module: str, *arguments: str) -> list[str]:
    """The command that calls a module's `main` with this interpreter and its import path."""
    path = list(map(str, sys.path))
    code = f"import sys; sys.path[:] = {path!r}; from {module} import main; main(*sys.argv[1:])"
    return [sys.executable, "-u", "-c", code, *arguments]


def main(channel_fd: str, caller_fd: str, scratch: str) -> None:
    """The guard. `caller_fd` becomes readable when the caller has died."""
    channel, run = Connection(int(channel_fd)), None
    caller = [int(channel_fd), int(caller_fd)]
    for fd in caller:
        os.set_inheritable(fd, False)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        launch = channel.recv()
        runner = fork(lambda: _run(launch, channel, Path(scratch)))
        ended, run = open_pidfd(runner), _run_of(runner)
        try:
            select.select([*caller, ended], [], [])
        finally:
            os.kill(runner, signal.SIGTERM)
            select.select([ended], [], [], STOP_TIMEOUT_S)
            os.kill(runner, signal.SIGKILL)
            wait_for_exit(runner)
        with suppress(ConnectionError):
            channel.send(None)
        select.select(caller, [], [])  # the caller may still want the logs
    finally:
        _remove(Path(scratch), run)
    os._exit(0)  # unloading the modules would only delay the caller


def _run(launch: Launch, channel: Connection, scratch: Path) -> None:
    from topologies.planning.architectures.star import broker_devices
    from topologies.running.live import keep_up, live_enforcer
    from topologies.spec.architectures.star import StarOptions

    def ready(endpoints: list[Endpoint]) -> None:
        run, options = _run_of(os.getpid()), experiment.options
        brokers = broker_devices(experiment, options) if isinstance(options, StarOptions) else ()
        channel.send(Running(run, endpoints, experiment.topology.sinks, tuple(experiment.gateways), brokers))

    die_with_parent()
    try:
        with suppress(KeyboardInterrupt), collecting(channel.send):
            experiment = launch.build()
            keep_up(
                experiment,
                live_enforcer(experiment),
                say=print,
                ports=launch.ports,
                token=launch.token,
                ready=ready,
                keep=launch.keep,
                file=launch.file,
                scratch=scratch / _DATA,
            )
    except BirdhouseError as error:
        channel.send(error)


def _run_of(runner: int) -> str:
    """The name of the runner's only journal. The guard needs it even if the runner dies while starting."""
    return f"{runner}-{Identity.of(runner).started}-0"


def _remove(scratch: Path, run: str | None) -> None:
    if run is not None:
        cleanup.remove(cleanup.state_directory() / run)
    shutil.rmtree(scratch, ignore_errors=True)
