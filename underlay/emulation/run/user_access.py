"""Starts and ends what connects a user to a running network: forwarded ports, relays and Mininet's prompt.

The supervisor decides when. It answers the `control` socket itself, because requests act on the run.
"""

from __future__ import annotations

import os
import signal
import socket
import sys
from collections.abc import Callable, Mapping, Sequence

from underlay.emulation.mininet import upstream
from underlay.emulation.mininet.net import Network
from underlay.emulation.run.forwarding import PortForward, forward
from underlay.emulation.run.machine import Machine
from underlay.emulation.run.outward import OutwardPort, OutwardRelay
from underlay.kernel.processes import default_signals, fork, open_pidfd
from underlay.kernel.reactor import Reactor


class UserAccess:
    """`supplier` leads to the runner's `outward.supply_sockets`, and `notify` shows a line to the user."""

    def __init__(self, reactor: Reactor, supplier: socket.socket, notify: Callable[[str], None]) -> None:
        self._reactor = reactor
        self._supplier = supplier
        self._notify = notify
        self._terminal = os.dup(1)
        self._forwarder: int | None = None
        self.outward_problems: dict[str, None] = {}

    def open_cli(self, network: Network, on_ended: Callable[[], None]) -> None:
        """Run Mininet's command line in a child, so that it does not block the run."""
        pidfd = open_pidfd(fork(lambda: _command_line(network, self._terminal)))

        def ended() -> None:
            self._reactor.unwatch(pidfd)
            on_ended()

        self._reactor.watch(pidfd, ended)

    def start_forwarder(
        self, forwards: tuple[PortForward, ...], machines: Mapping[str, Machine], addresses: dict[str, str]
    ) -> None:
        namespaces = {port.device: machines[port.device].host.namespace.fd for port in forwards}
        self._forwarder = fork(lambda: forward(forwards, namespaces, addresses))
        for port_forward in forwards:
            port_forward.close()

    def stop_forwarder(self) -> None:
        """Kill the forwarder, which would keep the devices' namespaces alive."""
        if self._forwarder is not None:
            os.kill(self._forwarder, signal.SIGKILL)
            os.waitpid(self._forwarder, 0)

    def add_outward_relays(self, outward: Sequence[OutwardPort], machines: Mapping[str, Machine]) -> None:
        for name, machine in machines.items():
            ports = [port for port in outward if port.device == name]
            if ports:
                machine.outward = OutwardRelay(ports, self._supplier, self._reactor, self._on_problem)

    def _on_problem(self, problem: str) -> None:
        self.outward_problems[problem] = None
        self._notify(problem)


def _command_line(network: Network, terminal: int) -> None:
    for fd in (1, 2):
        os.dup2(terminal, fd)
    sys.stdin = os.fdopen(0, closefd=False)
    default_signals()
    signal.signal(signal.SIGINT, signal.default_int_handler)  # Mininet's own way to stop a command
    upstream.CLI(network, stdin=sys.stdin)
