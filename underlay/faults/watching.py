"""The interface for faults that depend on what happens in a run, such as triggers and cascades.

A `Watcher` reads trace records while they are written, and adds faults to the run. It is the same code on
both fabrics.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from underlay.faults import TimedFault
from underlay.faults.state import NetworkState
from underlay.tracing.trace import Event, Record

PRINTED = "program-printed"
"""Tells a watcher that a program has printed one of `Plan.watched_texts`. It has only `device` and `text`."""


class WatchedRun(NamedTuple):
    """What a fabric offers to a watcher. Times are seconds since the run's start."""

    state: NetworkState
    now: Callable[[], float]
    at: Callable[[float, Callable[[], object]], None]
    schedule: Callable[[TimedFault], None]
    """Schedules a verb for a future time."""
    write: Callable[[Event], None]


Readers = dict[str, list[Callable[[Record], None]]]
"""The functions to call with each record, by the name of its event."""
Watcher = Callable[[WatchedRun], Readers]
"""Called once, at the start of a run."""
