"""One device's entries in a spool, in arrival order. The spool schedules the devices."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterator
from itertools import islice

import msgspec

Queue = OrderedDict[str, None]
"""A queue of device names."""


class Entry(msgspec.Struct, frozen=True):
    """The metadata of a spooled observation."""

    spool_key: bytes
    """Its key in the node's store."""
    device: str
    key: bytes
    """Its key in the storage tier."""
    fingerprint: bytes
    """Its `Observation.exact_fingerprint`."""
    id: str
    size_bytes: int
    since_s: float
    """The arrival time, or the gateway's start time if it was recovered from disk."""
    route: str
    hops: int = 0
    """The number of gateways it has passed."""


class DeviceQueue:
    """A device's entries and its scheduling state."""

    def __init__(self, device: str) -> None:
        self.device = device
        self.queue: Queue | None = None
        """The scheduling queue that holds the device; None if it is new or has a batch in flight."""
        self.in_flight = 0
        """The number of leading entries that are being written."""
        self.size_bytes = 0
        self._entries: OrderedDict[bytes, Entry] = OrderedDict()
        self._priorities: dict[int, int] = {}
        """The number of entries per priority."""

    def __len__(self) -> int:
        return len(self._entries)

    def __iter__(self) -> Iterator[Entry]:
        return iter(self._entries.values())

    @property
    def first(self) -> Entry:
        return next(iter(self))

    @property
    def priority(self) -> int:
        """The highest priority of any entry, because the entries before it must leave first."""
        return max(self._priorities)

    def batch(self) -> list[Entry]:
        """Return the entries in flight."""
        return list(islice(self, self.in_flight))

    def add(self, entry: Entry, priority: int) -> None:
        """Append an entry."""
        self._entries[entry.spool_key] = entry
        self.size_bytes += entry.size_bytes
        self._priorities[priority] = self._priorities.get(priority, 0) + 1

    def remove(self, entry: Entry, priority: int) -> None:
        """Remove an entry at any position."""
        del self._entries[entry.spool_key]
        self.size_bytes -= entry.size_bytes
        self._priorities[priority] -= 1
        if not self._priorities[priority]:
            del self._priorities[priority]

    def wait_in(self, queue: Queue) -> None:
        """Move the device to the end of a scheduling queue."""
        self.leave()
        queue[self.device] = None
        self.queue = queue

    def leave(self) -> None:
        """Remove the device from its scheduling queue."""
        if self.queue is not None:
            del self.queue[self.device]
            self.queue = None
