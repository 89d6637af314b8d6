"""A node's process and its log. No pipe blocks, and no buffer or file grows without a limit."""

from __future__ import annotations

import os
import socket
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

from topologies.store_testing.protocol import LINE_BYTES_MAX, quoted
from topologies.store_testing.results import Problem, StageFailed

DATA_VARIABLE = "BIRDHOUSE_DATA"
LOG_PART_BYTES = 4 << 20
_READ_BYTES = 1 << 16
_INPUT_BYTES_MAX = 2 * LINE_BYTES_MAX
_KEEPER = Path(__file__).with_name("keeper.py")


class Log:
    """A node's standard error over all its restarts. Of a long log, the start and the end are kept."""

    def __init__(self, path: Path) -> None:
        self.now_s = 0.0
        """The time with which a new line is stamped."""
        self.size_bytes = 0
        self._inside_line = False
        self._file = path.open("wb", buffering=0)
        self._end = bytearray()

    @property
    def omitted_bytes(self) -> int:
        return max(0, self.size_bytes - 2 * LOG_PART_BYTES)

    def note(self, text: str) -> None:
        """Add a line of our own."""
        if self._inside_line:
            self.write(b"\n")
        self.write(f"[birdhouse: {text}]\n".encode())

    def write(self, data: bytes) -> None:
        if not data:
            return
        stamp = b"%.6f " % self.now_s
        if not self._inside_line:
            data = stamp + data
        # Stamp each further line. After a final newline, the next write adds the stamp.
        data = data[:-1].replace(b"\n", b"\n" + stamp) + data[-1:]
        self._inside_line = not data.endswith(b"\n")
        # The start of the log goes to the file at once. Of the rest, only the end is kept for `close`.
        room_bytes = max(0, LOG_PART_BYTES - self.size_bytes)
        self.size_bytes += len(data)
        self._file.write(data[:room_bytes])
        self._end += data[room_bytes:]
        del self._end[:-LOG_PART_BYTES]

    def close(self) -> None:
        with self._file:
            if self.omitted_bytes:
                self._file.write(f"\n[birdhouse: {self.omitted_bytes:,} bytes omitted]\n".encode())
            self._file.write(self._end)


class Process:
    """One incarnation of a node's program, below a `keeper`."""

    def __init__(self, node: str, command: tuple[str, ...], data_folder: Path, log: Log) -> None:
        self.unfinished_line = bytearray()
        self._node = node
        self._log = log
        self._input = bytearray()
        self._written_bytes = 0
        self._received_bytes = 0
        self._lifeline, far_end = socket.socketpair()
        # Keep a copy of the reading end. It shows how much input is unread, and prevents broken-pipe errors.
        self._stdin_reader, self._stdin = os.pipe()
        self._stdout, stdout_writer = os.pipe()
        self._stderr, stderr_writer = os.pipe()
        with far_end:
            self._keeper = subprocess.Popen(
                [sys.executable, "-I", "-S", _KEEPER, str(far_end.fileno()), *command],
                stdin=self._stdin_reader,
                stdout=stdout_writer,
                stderr=stderr_writer,
                pass_fds=[far_end.fileno()],
                env=os.environ | {DATA_VARIABLE: str(data_folder.absolute())},
                process_group=0,
            )
        os.close(stdout_writer)
        os.close(stderr_writer)
        for descriptor in (self._stdin, self._stdout, self._stderr):
            os.set_blocking(descriptor, False)

    @property
    def outputs(self) -> list[int]:
        return [self._stdout, self._stderr]

    @property
    def blocked_inputs(self) -> list[int]:
        return [self._stdin] if self._input else []

    def input_position(self) -> tuple[int, int]:
        """How many bytes the program has read, and how many wait in its pipe."""
        unread_bytes = _unread_bytes(self._stdin_reader)
        return self._written_bytes - unread_bytes, unread_bytes

    @property
    def keeper_pid(self) -> int:
        return self._keeper.pid

    def printed_bytes(self) -> int:
        """How much the program has written to standard output and standard error."""
        return self._received_bytes + sum(map(_unread_bytes, self.outputs))

    def send(self, line: bytes) -> None:
        """Queue a line for `flush`. It is lost if the program is far behind, as at a full socket."""
        if len(self._input) + len(line) <= _INPUT_BYTES_MAX:
            self._input += line

    def flush(self) -> None:
        if self._input:
            with suppress(BlockingIOError):
                written = os.write(self._stdin, self._input)
                self._written_bytes += written
                del self._input[:written]

    def read_lines(self) -> list[bytes]:
        """The new lines of output. Raises StageFailed if a line is endless, or the program has ended."""
        ended = self._keeper.poll() is not None
        logged = _read(self._stderr)
        self._log.write(logged)
        data = _read(self._stdout)
        self._received_bytes += len(logged) + len(data)
        if ended and not data:
            reason = self._lifeline.recv(_READ_BYTES).decode() or "was killed"
            hint = "a node must run until it is killed; its log may give the reason"
            raise StageFailed(Problem("exited", f"{self._node} {reason}", hint, self._node))
        first, *others = data.split(b"\n")
        self.unfinished_line += first
        if len(self.unfinished_line) > LINE_BYTES_MAX:
            start = quoted(bytes(self.unfinished_line))
            message = f"{self._node} printed a line of more than {LINE_BYTES_MAX >> 20} MiB: {start}"
            hint = "end each message with a newline, and send large state in parts"
            raise StageFailed(Problem("line-too-long", message, hint, self._node))
        if not others:
            return []
        *whole_lines, remainder = others
        lines = [bytes(self.unfinished_line), *whole_lines]
        self.unfinished_line = bytearray(remainder)
        return lines

    def kill(self) -> None:
        """Have the keeper kill the program, without waiting."""
        self._lifeline.close()

    def close(self) -> None:
        """Kill the program and wait for it to end.

        Standard input is closed last. Otherwise the program could see the end of file and save its state.
        """
        self.kill()
        self._keeper.wait()
        self._log.write(_read(self._stderr))
        for descriptor in (self._stdin_reader, self._stdin, self._stdout, self._stderr):
            os.close(descriptor)


def _read(descriptor: int) -> bytes:
    try:
        return os.read(descriptor, _READ_BYTES)
    except BlockingIOError:
        return b""


def _unread_bytes(pipe: int) -> int:
    import fcntl  # not on Windows
    import termios

    return int.from_bytes(fcntl.ioctl(pipe, termios.FIONREAD, bytes(4)), sys.byteorder)
