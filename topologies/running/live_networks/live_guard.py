"""The guard of a live network: starts it, answers queries, and removes it. `live_process` is its caller."""

from __future__ import annotations

import os
import select
import signal
import socket
import threading
from contextlib import suppress
from multiprocessing.connection import Connection
from pathlib import Path

from topologies.planning.endpoint import Endpoint
from topologies.planning.experiment import Experiment
from topologies.running.child_calls import public_error
from topologies.running.live_networks.data_folder import recorded_brokers
from topologies.running.live_networks.live import keep_up, live_enforcer
from topologies.running.live_networks.live_process import DATA, Launch, Running, remove_leftovers
from topologies.running.live_networks.live_queries import Queries
from topologies.running.single_experiment import single_experiment
from topologies.spec_source import SpecSource
from underlay.diagnostics import collecting
from underlay.errors import BirdhouseError
from underlay.kernel.processes import Identity, die_with_parent, fork, open_pidfd, wait_for_exit

STOP_TIMEOUT_S = 10.0


def main(channel_fd: str, caller_fd: str, queries_fd: str, scratch: str) -> None:
    """Run the guard process. `caller_fd` becomes readable when the caller has died."""
    channel = Connection(int(channel_fd))
    run = None
    caller_fds = [int(channel_fd), int(caller_fd)]
    for fd in (*caller_fds, int(queries_fd)):
        os.set_inheritable(fd, False)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        launch = channel.recv()
        runner = fork(lambda: _run(launch, channel, Path(scratch)))
        runner_fd = open_pidfd(runner)  # becomes readable when the runner has ended
        run = _run_of(runner)
        try:
            # Threads are safe now, because the runner has been forked.
            data_folder = launch.keep or Path(scratch) / DATA
            arguments = (int(queries_fd), data_folder, launch.token)
            threading.Thread(target=_accept_queries, args=arguments, daemon=True).start()
            # Wait until the caller closes the channel or dies, or the runner ends.
            select.select([*caller_fds, runner_fd], [], [])
        finally:
            # Give the runner time to stop in order, and then kill it.
            os.kill(runner, signal.SIGTERM)
            select.select([runner_fd], [], [], STOP_TIMEOUT_S)
            os.kill(runner, signal.SIGKILL)
            wait_for_exit(runner)
        # None tells the caller that the network has ended.
        with suppress(ConnectionError):
            channel.send(None)
        select.select(caller_fds, [], [])  # the caller may still want the logs
    finally:
        remove_leftovers(Path(scratch), run)
    os._exit(0)  # unloading the modules would only delay the caller


def _run(launch: Launch, channel: Connection, scratch: Path) -> None:
    def ready(endpoints: list[Endpoint]) -> None:
        run = _run_of(os.getpid())
        running = Running(
            id=run,
            endpoints=endpoints,
            sinks=experiment.topology.sinks,
            gateways=tuple(experiment.gateways),
            brokers=recorded_brokers(launch.keep or scratch / DATA),
            captured=_captured(experiment),
        )
        channel.send(running)

    die_with_parent()
    try:
        with suppress(KeyboardInterrupt), collecting(channel.send):
            source = SpecSource(*launch.source)
            experiment = single_experiment(
                source, launch.seed, launch.settings, pcap=launch.pcap, unending=True
            )
            keep_up(
                experiment,
                live_enforcer(experiment),
                say=print,
                ports=launch.ports,
                outward=launch.outward,
                attach=launch.attach,
                token=launch.token,
                ready=ready,
                keep=launch.keep,
                file=source.file.name,
                scratch=scratch / DATA,
            )
    except BirdhouseError as error:
        channel.send(public_error(error))


def _captured(experiment: Experiment) -> dict[str, tuple[str, ...]] | None:
    """The devices on each captured link and channel. None if nothing is captured."""
    if not experiment.spec.pcap:
        return None
    network = experiment.topology.network
    links = {link.name: (link.a, link.b) for link in network.links}
    channels = {channel.name: tuple(channel.members) for channel in network.channels}
    return {**links, **channels}


def _accept_queries(fd: int, folder: Path, token: str) -> None:
    with socket.socket(fileno=fd) as listener:
        while True:
            # Each query arrives as the descriptor of a new connection.
            # Without one, the caller has closed the socket.
            _, connections, _, _ = socket.recv_fds(listener, 1, 1)
            if not connections:
                return
            threading.Thread(target=_answer, args=(connections[0], folder, token), daemon=True).start()


def _answer(fd: int, folder: Path, token: str) -> None:
    with Connection(fd) as connection, suppress(EOFError, ConnectionError):  # the caller was interrupted
        running, query, arguments = connection.recv()
        try:
            answer = getattr(Queries(running, folder, token), query)(*arguments)
        except BirdhouseError as error:
            answer = public_error(error)
        connection.send(answer)


def _run_of(runner: int) -> str:
    """The name of the runner's only journal. The guard needs it even if the runner dies while starting."""
    return f"{runner}-{Identity.of(runner).started}-0"
