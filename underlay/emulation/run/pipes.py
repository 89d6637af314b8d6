"""Joins a program's standard input or output to its device's nodes, which run in another process.

Input is a named pipe, made anew at each start. So a program never gets the lines of an earlier one, and a
writer notices that nobody runs. Output is a pseudo-terminal, because most languages keep what they print
to a pipe in a buffer until that is full, and write each line to a terminal at once.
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
    """Exists once the links are probed and the run's clock is set. Programs start before that."""
    return state_directory() / run / "clock-started"


def new_input(path: Path) -> int:
    """The descriptor for the program. It can write too, so its input does not end if the nodes stop."""
    path.unlink(missing_ok=True)
    os.mkfifo(path, 0o600)
    return os.open(path, os.O_RDWR)


class Terminal:
    """One program's output, across its restarts. It passes bytes unchanged. Its reader writes the log."""

    def __init__(self, log: Path) -> None:
        self.log = os.open(log, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o644)
        self.reader, self.writer = os.openpty()
        tty.setraw(self.writer)

    def discard(self) -> None:
        """Forget what was printed and not yet read."""
        termios.tcflush(self.reader, termios.TCIFLUSH)
