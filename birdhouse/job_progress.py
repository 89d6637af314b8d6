"""Shows the stage of a long job or query on a terminal or in a notebook. Elsewhere it prints nothing."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import copy_context
from threading import Event, Lock, Thread
from time import monotonic

from birdhouse.status_lines import Cell, Terminal, in_notebook, is_terminal
from underlay.support.stages import Stage, listening

QUIET_S = 2.0
"""Shorter work shows nothing."""
_INTERVAL_S = 0.25


@contextmanager
def showing_stages() -> Iterator[None]:
    """Show the stages that the block announces, and remove the line at its end."""
    if not (in_notebook() or is_terminal()):
        yield
        return
    display = _Display(Cell().status if in_notebook() else Terminal(print).status)
    # The context tells a kernel to which cell the thread's output belongs.
    thread = Thread(target=copy_context().run, args=[display.refresh], daemon=True)
    thread.start()
    try:
        with listening(display.update):
            yield
    finally:
        display.update(None)
        thread.join()


class _Display:
    """A thread redraws the line, so that the time advances even during one long step."""

    def __init__(self, show: Callable[[str], None]) -> None:
        self._show = show
        self._stage = Stage("starting")
        self._start_s = monotonic()
        self._ended = Event()
        self._lock = Lock()

    def update(self, stage: Stage | None) -> None:
        if stage is not None:
            self._stage = stage
            return
        with self._lock:
            self._ended.set()
            self._show("")

    def refresh(self) -> None:
        self._ended.wait(QUIET_S)
        while not self._ended.is_set():
            name, done, total = self._stage
            steps = f", {done:,} of {total:,} done" if total > 1 else ""
            with self._lock:
                if not self._ended.is_set():
                    self._show(f"{name}{steps} ({monotonic() - self._start_s:.0f} s)")
            self._ended.wait(_INTERVAL_S)
