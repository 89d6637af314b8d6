"""A line of status that is rewritten in place, on a terminal or in a notebook."""

from __future__ import annotations

import os
import shutil
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import Any

_printing = threading.RLock()
if hasattr(os, "register_at_fork"):
    # A fork must not copy stderr while another thread holds its lock.
    os.register_at_fork(
        before=_printing.acquire, after_in_parent=_printing.release, after_in_child=_printing.release
    )


def is_terminal() -> bool:
    return sys.stderr.isatty() and os.environ.get("TERM") != "dumb"


def in_notebook() -> bool:
    """Whether this process is a Jupyter kernel."""
    ipython = sys.modules.get("IPython")
    return ipython is not None and hasattr(ipython.get_ipython(), "kernel")


class Terminal:
    """Prints messages above a status line on stderr."""

    def __init__(self, say: Callable[[str], None]) -> None:
        self._say = say
        self._status = ""

    def __call__(self, text: str) -> None:
        with _printing:
            status = self._status
            self.status("")
            self._say(text)
            self.status(status)

    def status(self, text: str) -> None:
        with _printing, suppress(OSError):  # after SIGHUP the terminal is gone
            if text != self._status:
                self._status = text
                line = ""
                if text:
                    # Truncate the status, because a wrapped line cannot be erased.
                    width = shutil.get_terminal_size().columns - 1
                    line = f"birdhouse: {text}"[:width]
                # `\r` returns to the start of the line, and `\x1b[K` erases the rest of the old status.
                print(f"\r{line}\x1b[K", end="", file=sys.stderr, flush=True)


class Cell:
    """A status line in the output of a notebook's cell. There is no output until it first has a text."""

    def __init__(self) -> None:
        self._output: Any = None

    def status(self, text: str) -> None:
        content = {"text/plain": f"birdhouse: {text}" if text else ""}
        if self._output is not None:
            self._output.update(content, raw=True)
        elif text:
            self._output = sys.modules["IPython.display"].display(content, raw=True, display_id=True)
