"""The supervisor's handle on the process that runs all nodes of a device.

The two exchange messages over a socket. The process's own side is `underlay.hosting.process`. Its `Machine`
decides when it starts and stops, and uses one handle for all its starts.

An exit status does not say why a process failed, so the process first sends `Failed`, with the cause. The
supervisor may notice the exit before that message. `ended` therefore reads what is left in the socket.
"""

from __future__ import annotations

import os
import signal
import socket
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from underlay.hosting.incarnation import Incarnation
from underlay.hosting.logs import last_lines
from underlay.hosting.process import Failed, FromDevice, ToDevice, fork_device, receive_message, send_message
from underlay.kernel.namespace import Namespace
from underlay.kernel.processes import wait_for_exit
from underlay.kernel.reactor import Reactor
from underlay.tracing.trace import NODES, Cause, ProcessEnded


class NodesProcess:
    """Forks the process, signals it, and passes its messages to `on_message`."""

    def __init__(self, reactor: Reactor, on_message: Callable[[FromDevice], None]) -> None:
        self.pid: int | None = None
        self._reactor = reactor
        self._on_message = on_message
        self._channel: socket.socket | None = None
        self._log: Path | None = None
        self._failure: Failed | None = None

    def start(self, incarnation: Incarnation, namespace: Namespace) -> int:
        """Fork the process, and return its id."""
        self._failure = None
        self._log = incarnation.log
        self.pid, self._channel = fork_device(incarnation, namespace)
        return self.pid

    def listen(self) -> None:
        """Begin to receive the messages of the started process."""
        assert self._channel is not None
        self._reactor.watch(self._channel.fileno(), self._on_readable)

    def send(self, message: ToDevice) -> None:
        if self._channel is not None:
            with suppress(BlockingIOError, ConnectionError):  # The process is paused or dead.
                send_message(self._channel, message)

    def send_signal(self, number: signal.Signals) -> None:
        """Signal the process by its id. Just after the fork, it is not yet in the namespace."""
        if self.pid is not None:
            os.kill(self.pid, number)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)
        self.reap()
        self.close_channel()

    def reap(self) -> None:
        """Wait until the killed process is gone."""
        if self.pid is not None:
            os.waitpid(self.pid, 0)
            self.pid = None

    def ended(self) -> ProcessEnded:
        """Clean up after the process has ended by itself, and return how it ended."""
        assert self.pid is not None
        code = wait_for_exit(self.pid)
        self.close_channel(drain=True)
        self.pid = None
        lines = last_lines(self._log) if self._log is not None else ()
        cause = self._failure.cause if self._failure else cause_of(code)
        return ProcessEnded(NODES, code, lines, cause)

    def close_channel(self, *, drain: bool = False) -> None:
        if self._channel is None:
            return
        self._reactor.unwatch(self._channel.fileno())
        if drain:  # A `Failed` message may still be unread.
            with suppress(BlockingIOError):
                while (message := receive_message(self._channel)) is not None:
                    if isinstance(message, Failed):
                        self._failed(message)
        self._channel.close()
        self._channel = None

    def _on_readable(self) -> None:
        assert self._channel is not None
        match receive_message(self._channel):
            case None:
                self.close_channel()
            case Failed() as failed:
                self._failed(failed)
            case message:
                self._on_message(message)

    def _failed(self, message: Failed) -> None:
        self._failure = message
        self._on_message(message)


def cause_of(status: int) -> Cause:
    """Why a process died, as far as its exit status shows. A negative status means a signal."""
    return "killed" if status < 0 else "error"
