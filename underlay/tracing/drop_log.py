"""Writes the drops of either fabric to the trace.

In a long outage, a protocol sends the same observation again and again. So only its first drop at a place is
written at once, and the repetitions are counted. The trace then grows with the observations, not the retries.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

from underlay.links.link import ASLEEP, BARRED, COLLIDED, CUT, LOST, QUEUE_FULL
from underlay.tracing.drops import DropReason, ObservationsDropped
from underlay.tracing.trace import Event

REMEMBERED_MAX = 1 << 15
"""How many different drops are remembered, to count their repetitions."""

FindObservations = Callable[[bytes], tuple[str, ...]]
"""The ids of the observations in an encoded message or a packet."""
Drop = tuple[str, tuple[str, ...], DropReason, str, str, str, bool]
"""The device, and the fields of `ObservationsDropped` up to `resent`. A plain tuple is fastest."""

_REASONS: dict[float, DropReason] = {
    LOST: "loss",
    QUEUE_FULL: "queue-full",
    CUT: "cut",
    COLLIDED: "collision",
    ASLEEP: "asleep",
    BARRED: "window-barred",
}


def reason_of(fate: float, waits_for_duty_cycle: bool) -> DropReason:
    """The reason for a fate that a link or channel returned in place of an arrival time."""
    if fate == QUEUE_FULL and waits_for_duty_cycle:
        return "duty-cycle"
    return _REASONS[fate]


class DropLog:
    """Writes each drop once, and counts its repetitions. `write` takes a record's time, event and device."""

    def __init__(self, write: Callable[[float, Event, str], object]) -> None:
        self._write = write
        self._repetitions: dict[Drop, tuple[int, float]] = {}
        """For each drop, the number of its repetitions and the time of the last one."""
        self._oldest_first: deque[Drop] = deque()

    def add(self, now_s: float, drop: Drop) -> None:
        repetitions = self._repetitions.get(drop)
        if repetitions:
            count, _ = repetitions
            self._repetitions[drop] = count + 1, now_s
            return
        device, ids, reason, peer, link, to, resent = drop
        self._write(now_s, ObservationsDropped(ids, reason, peer, link, to, resent), device)
        self._repetitions[drop] = 0, 0.0
        self._oldest_first.append(drop)
        if len(self._oldest_first) > REMEMBERED_MAX:
            self._forget_oldest(now_s)

    def flush(self, now_s: float) -> None:
        """Write all repetitions."""
        while self._oldest_first:
            self._forget_oldest(now_s)

    def _forget_oldest(self, now_s: float) -> None:
        drop = self._oldest_first.popleft()
        count, last_s = self._repetitions.pop(drop)
        if count:
            device, ids, reason, peer, link, to, resent = drop
            event = ObservationsDropped(ids, reason, peer, link, to, resent, count, round(last_s, 6))
            self._write(now_s, event, device)
