"""Writes the output of programs to their logs, each line after its time on the run's clock: `12.345 text`.

A program prints to a pseudo-terminal, because most tools buffer their output to a file or a pipe. One process
reads all terminals of a run, so that much output cannot delay the supervisor. A program that prints faster
than that process reads has to wait, as on any terminal.

A line's time is that of its end, or 0.000 before the clock starts.
"""

from __future__ import annotations

import os
import re
import select
import socket
import tty
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from math import inf
from pathlib import Path

import msgspec

from underlay.errors import RunFailed
from underlay.kernel.dilation import monotonic
from underlay.kernel.processes import close_all_but, fork, set_name

LINE_BYTES_MAX = 1 << 16
"""The rest of a longer line is dropped."""
_BATCH_BYTES = 1 << 17
"""More than a terminal holds, so one batch has everything that was printed before it."""
_PAUSE_MS = 1
"""Between batches. Without it, each line of a busy program would wake the reader."""
_STAMP = re.compile(rb"^[\d.]+ ?", re.MULTILINE)


def without_stamps(lines: bytes) -> bytes:
    r"""
    >>> without_stamps(b"0.000 1.5 ms\n12.345 \n12.3")
    b'1.5 ms\n\n'
    """
    return _STAMP.sub(b"", lines)


class StampedFile:
    """One log.

    An unfinished line is written at once, because a readiness check may wait for it. When more of the line
    arrives, it is overwritten with the later time.
    """

    def __init__(self, path: Path) -> None:
        self._file = path.open("wb")
        self._unfinished = b""
        self._unfinished_offset = 0
        self._stamp = b""

    def write(self, output: bytes, t_s: float) -> None:
        self._stamp = b"%.3f " % t_s
        output = self._unfinished + output
        lines = output.split(b"\n")
        if len(output) > LINE_BYTES_MAX:
            lines = [line[:LINE_BYTES_MAX] for line in lines]
        self._unfinished = lines.pop()
        self._file.seek(self._unfinished_offset)
        if lines:
            self._file.write(self._stamp + (b"\n" + self._stamp).join(lines) + b"\n")
        self._unfinished_offset = self._file.tell()
        if self._unfinished:
            self._file.write(self._stamp + self._unfinished)
        self._file.flush()

    def end_line(self) -> None:
        """End an unfinished line, which keeps its time."""
        if self._unfinished:
            self.write(b"\n", float(self._stamp))

    def close(self) -> None:
        self.end_line()
        self._file.close()


class _Request(msgspec.Struct):
    """Asks the reader to write all that has been printed, and then to answer."""

    t0_s: float | None = None
    end_line_of: str | None = None
    stop: bool = False


class TimedLogs:
    """The supervisor's handle on the reader. Its methods raise RunFailed if the reader has died."""

    def __init__(self) -> None:
        self._logs: dict[int, Path] = {}
        """By the descriptor from which the log's terminal is read."""
        self._channel: socket.socket | None = None

    def add(self, log: Path) -> int:
        """Return the descriptor of a new terminal that leads to `log`. Call this before `reading`."""
        reader, writer = os.openpty()
        tty.setraw(writer)
        os.set_blocking(reader, False)
        self._logs[reader] = log
        return writer

    @contextmanager
    def reading(self) -> Iterator[None]:
        """Run the reader. After the block, the logs are complete."""
        if not self._logs:
            yield
            return
        self._channel, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
        pid = fork(lambda: _read_terminals(self._logs, theirs))
        theirs.close()
        for reader in self._logs:
            os.close(reader)
        try:
            yield
        finally:
            with self._channel:
                self._ask(_Request(stop=True))
            os.waitpid(pid, 0)

    def start_clock(self, t0_s: float) -> None:
        self._ask(_Request(t0_s=t0_s))

    def flush(self, end_line_of: Path | None = None) -> None:
        """Wait until all that has been printed is in the logs. Optionally end one log's unfinished line."""
        self._ask(_Request(end_line_of=str(end_line_of) if end_line_of else None))

    def _ask(self, request: _Request) -> None:
        if self._channel is None:
            return
        with suppress(ConnectionError):
            self._channel.send(msgspec.json.encode(request))
            if self._channel.recv(1):
                return
        raise RunFailed("the process that writes the programs' logs has exited; see logs/supervisor.log")


def _read_terminals(logs: dict[int, Path], channel: socket.socket) -> None:
    set_name("birdhouse-logs")
    close_all_but(channel.fileno(), *logs)
    files = {terminal: StampedFile(log) for terminal, log in logs.items()}
    anything, requests = select.poll(), select.poll()
    requests.register(channel, select.POLLIN)
    for fd in (channel.fileno(), *files):
        anything.register(fd, select.POLLIN)
    t0_s = inf

    def copy(terminals: Sequence[int]) -> None:
        for terminal in terminals:
            if output := _read_batch(terminal):
                files[terminal].write(output, max(0.0, monotonic() - t0_s))

    while True:
        copy([fd for fd, _ in anything.poll() if fd in files])
        if not requests.poll(_PAUSE_MS):
            continue
        request = msgspec.json.decode(channel.recv(1 << 16), type=_Request)
        copy(list(files))
        if request.t0_s is not None:
            t0_s = request.t0_s
        for terminal, file in files.items():
            if request.stop:
                file.close()
            elif request.end_line_of == str(logs[terminal]):
                file.end_line()
        channel.send(b"\n")
        if request.stop:
            return


def _read_batch(terminal: int) -> bytes:
    batch = bytearray()
    with suppress(BlockingIOError):
        while len(batch) < _BATCH_BYTES and (output := os.read(terminal, _BATCH_BYTES)):
            batch += output
    return bytes(batch)
