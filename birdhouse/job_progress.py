"""Shows the stages of a long job, query or command: on a terminal, in a notebook, or else in a log."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager

from birdhouse.status_lines import Cell, Terminal, in_notebook, is_terminal
from topologies.running.stage_display import StageDisplay
from underlay.support.stages import Stage, listening

QUIET_S = 2.0
"""Shorter work shows no status line."""


@contextmanager
def showing_stages(log: Callable[[str], None] | None = None) -> Iterator[None]:
    """Show the stages that the block announces, and remove the line at its end.

    Where no line can be rewritten, `log` gets rare messages. Without it, nothing is shown there.
    """
    if in_notebook() or is_terminal():
        line = Cell() if in_notebook() else Terminal(print)
        display = StageDisplay(line.status, rewrites=True, quiet_s=QUIET_S)
    elif log:
        display = StageDisplay(log, rewrites=False)
    else:
        yield
        return
    with closing(display), listening(display.update):
        display.update(Stage("starting"))
        yield
