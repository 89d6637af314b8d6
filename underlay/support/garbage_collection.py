"""Tunes Python's garbage collector for a simulation, and for reading its trace."""

from __future__ import annotations

import gc
from collections.abc import Iterator
from contextlib import contextmanager

_YOUNG_OBJECTS = 100_000
_SWEEP_INTERVAL_S = 3600.0


@contextmanager
def rare_collections() -> Iterator[None]:
    """Collect garbage less often in the block.

    By default, Python would keep rescanning the many events and records, which have no cycles.
    """
    young, middle, old = gc.get_threshold()
    gc.set_threshold(_YOUNG_OBJECTS, middle, old)
    try:
        yield
    finally:
        gc.set_threshold(young, middle, old)


class Sweeper:
    """Frees the cycles that a long run leaves behind, such as closed connections.

    With `rare_collections`, Python would keep them for simulated days. Young objects are cheap to search. All
    objects are searched only once the young ones have shown that the run makes much garbage.
    """

    def __init__(self) -> None:
        self.due_s = _SWEEP_INTERVAL_S
        self._freed = 0

    def sweep(self) -> None:
        self.due_s += _SWEEP_INTERVAL_S
        self._freed += gc.collect(1)
        if self._freed > _YOUNG_OBJECTS:
            self._freed = 0
            gc.collect()
