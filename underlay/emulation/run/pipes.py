"""Connects a program's standard input or output to its device's nodes, which run in another process.

Input is a named pipe that is recreated at each start. So a restarted program never reads old lines, and a
writer notices when the program is not running. Output is a pseudo-terminal, because most languages flush each
line to a terminal but buffer their output to a pipe.
"""

from __future__ import annotations

import os
import termios
import tty
from pathlib import Path

from underlay.emulation.run.cleanup import state_directory


def shared_file(run: str, device: str, name: str) -> Path:
    """A file that all processes of a run can open. It is removed with the run."""
    return state_directory() / run / f"{device}.{name}"


def started_file(run: str) -> Path:
    """The file that appears at t = 0. Servers and an architecture's programs start earlier."""
    return state_directory() / run / "clock-started"


def new_input(path: Path) -> int:
    """Create the named pipe, and return the descriptor for the program's standard input.

    It is also open for writing, so that the program sees no end of file if the nodes stop.
    """
    path.unlink(missing_ok=True)
    os.mkfifo(path, 0o600)
    return os.open(path, os.O_RDWR)


class Terminal:
    """A raw pseudo-terminal for one program's output, kept across restarts. The reader writes the log."""

    def __init__(self, log: Path) -> None:
        self.log = os.open(log, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o644)
        self.reader, self.writer = os.openpty()
        tty.setraw(self.writer)

    def discard(self) -> None:
        """Forget what was printed and not yet read."""
        termios.tcflush(self.reader, termios.TCIFLUSH)
