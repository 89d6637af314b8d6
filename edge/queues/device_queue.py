"""The observations that a device keeps until the network has taken them. It does no I/O.

The sleepers of all architectures use this queue, so that they lose the same observations in an outage. Only
payloads count against its capacity, because headers differ between protocols.

An entry is either waiting or in flight. A full queue discards only waiting entries. One in flight may already
have been delivered, and an overloaded device that dropped the photograph in flight would never finish one.

Readings of an urgent kind are sent first and discarded last.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Collection, Iterable, Iterator
from enum import IntEnum, auto
from itertools import chain, takewhile
from math import inf
from typing import Generic, TypeVar

import msgspec

from edge.observation import Observation

QUEUE_BYTES = 4_000_000
"""The default capacity. An assumption: it is about the PSRAM of an ESP32-CAM."""
READING_BYTES_MAX = 1400
"""A larger payload counts as a photograph, whatever its kind."""
URGENT_HISTORY_RATIO = 0.25
"""The share of a history up to which its urgent readings are spared. An assumption.

A *history* is a queue that also keeps what was delivered, because no acknowledgement reaches it. Without a
limit, old alarms would in the end leave no room for pictures.
"""

Item = TypeVar("Item")


class Lane(IntEnum):
    """A class of waiting entries. Sleepers serve them in this order, so no reading waits for a photograph."""

    URGENT = auto()
    READINGS = auto()
    LONG_URGENT = auto()
    LONG_READINGS = auto()
    """Readings that the protocol sends in several parts."""
    PHOTOGRAPHS = auto()


URGENT_LANES = (Lane.URGENT, Lane.LONG_URGENT)
USUAL_LANES = (Lane.READINGS, Lane.LONG_READINGS, Lane.PHOTOGRAPHS)


class Queued(msgspec.Struct, Generic[Item], frozen=True, eq=False):
    """An entry of the queue."""

    number: int
    """Increases in the order of arrival."""
    id: str
    payload_bytes: int
    lane: Lane
    item: Item
    """The observation in the form that the protocol sends."""


class DeviceQueue(Generic[Item]):
    """Holds up to `bytes_max` of payloads and up to `entries_max` observations, but always at least one.

    When it is full, it discards the oldest photographs, and then the oldest readings. Without
    `prefer_readings`, photographs count as readings. Readings of `urgent_kinds` are spared, unless they alone
    exceed the capacity. If the queue `is_history`, they are spared only up to `URGENT_HISTORY_RATIO` of it.
    """

    def __init__(
        self,
        bytes_max: int,
        *,
        entries_max: float = inf,
        prefer_readings: bool = True,
        urgent_kinds: Collection[str] = (),
        is_history: bool = False,
    ) -> None:
        self._urgent_kinds = urgent_kinds
        self._is_history = is_history
        self._urgent_bytes_max = URGENT_HISTORY_RATIO * bytes_max if is_history else bytes_max
        self._urgent_bytes = self._urgent_count = 0
        self._bytes_max = bytes_max
        self._entries_max = entries_max
        self._prefer_readings = prefer_readings
        self._lanes = {lane: OrderedDict[int, Queued[Item]]() for lane in Lane}
        self.in_flight: dict[int, Queued[Item]] = {}
        """The entries that are being sent, by their numbers."""
        self.next_number = 1
        """The number of the next entry. Raise it to restore stored entries with their old numbers."""
        self._bytes = self._count = 0

    def __len__(self) -> int:
        return self._count

    def count_waiting(self, *lanes: Lane) -> int:
        return sum(len(self._lanes[lane]) for lane in lanes)

    def ids(self) -> Iterator[str]:
        return (entry.id for entry in chain(self.in_flight.values(), self.waiting(*Lane)))

    def add(self, observation: Observation, item: Item, *, parts: int = 1) -> Queued[Item]:
        """Append an observation that the protocol sends in `parts`. `trim` then enforces the capacity."""
        payload_bytes = len(observation.payload)
        if observation.kind in self._urgent_kinds:
            lane = Lane.LONG_URGENT if parts > 1 else Lane.URGENT
            self._urgent_bytes += payload_bytes
            self._urgent_count += 1
        elif self._prefer_readings and payload_bytes > READING_BYTES_MAX:
            lane = Lane.PHOTOGRAPHS
        elif parts > 1:
            lane = Lane.LONG_READINGS
        else:
            lane = Lane.READINGS
        entry = Queued(self.next_number, str(observation.id), payload_bytes, lane, item)
        self.next_number += 1
        self._lanes[lane][entry.number] = entry
        self._bytes += payload_bytes
        self._count += 1
        return entry

    def trim(self) -> list[Queued[Item]]:
        """Remove and return what exceeds the capacity. That may include the newest entry."""
        discarded = []
        while self._bytes > self._bytes_max or self._count > self._entries_max:
            if self._count <= 1:
                break
            is_spared = (
                self._urgent_bytes <= self._urgent_bytes_max and self._urgent_count <= self._entries_max
            )
            entry = self.first(Lane.PHOTOGRAPHS) or self.oldest(USUAL_LANES if is_spared else Lane)
            # In a history, readings that were delivered long ago must not shut out each new photograph.
            if entry is None or (self._is_history and entry.number == self.next_number - 1):
                break
            # No reading is discarded only to make room for a photograph in flight.
            if entry.lane is not Lane.PHOTOGRAPHS and self._readings_fit():
                break
            self.remove(entry)
            discarded.append(entry)
        return discarded

    def _readings_fit(self) -> bool:
        """Whether only a photograph in flight overfills the queue. It will soon leave or be put back."""
        photographs = [entry for entry in self.in_flight.values() if entry.lane is Lane.PHOTOGRAPHS]
        other_bytes = self._bytes - sum(entry.payload_bytes for entry in photographs)
        return other_bytes <= self._bytes_max and self._count <= self._entries_max

    def waiting(self, *lanes: Lane) -> Iterator[Queued[Item]]:
        """The waiting entries, lane by lane, and oldest first in each."""
        for lane in lanes:
            yield from self._lanes[lane].values()

    def first(self, *lanes: Lane) -> Queued[Item] | None:
        for lane in lanes:
            for entry in self._lanes[lane].values():
                return entry
        return None

    def oldest(self, lanes: Iterable[Lane] = Lane) -> Queued[Item] | None:
        """The entry that has waited longest, in any of the lanes."""
        heads = filter(None, map(self.first, lanes))
        return min(heads, key=lambda entry: entry.number, default=None)

    def take(self, *lanes: Lane) -> Queued[Item] | None:
        """Mark the `first` entry as in flight, and return it."""
        entry = self.first(*lanes)
        if entry is not None:
            self.in_flight[entry.number] = self._lanes[entry.lane].pop(entry.number)
        return entry

    def put_back(self, numbers: Iterable[int]) -> None:
        """Return entries in flight to their original places. Other numbers are ignored."""
        front = [self.in_flight.pop(number) for number in numbers if number in self.in_flight]
        newest_number = max((entry.number for entry in front), default=0)
        # Only the front is sorted, because the queue may hold a long outage's backlog.
        for lane in Lane:
            front += takewhile(lambda entry: entry.number < newest_number, self.waiting(lane))
        for entry in sorted(front, key=lambda entry: entry.number, reverse=True):
            self._lanes[entry.lane][entry.number] = entry
            self._lanes[entry.lane].move_to_end(entry.number, last=False)

    def remove(self, entry: Queued[Item]) -> None:
        """Forget an entry, if it is still waiting or in flight."""
        removed = self.in_flight.pop(entry.number, None)
        if removed is None:
            removed = self._lanes[entry.lane].pop(entry.number, None)
        if removed is not None:
            self._bytes -= entry.payload_bytes
            self._count -= 1
            if entry.lane in URGENT_LANES:
                self._urgent_bytes -= entry.payload_bytes
                self._urgent_count -= 1
