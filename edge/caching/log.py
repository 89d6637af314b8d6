"""A birdhouse's log of its own observations.

Positions are consecutive within an incarnation and never reused. Each entry names the oldest available
position, so a subscriber can detect and fetch entries that it missed.

A full log evicts its oldest entries, but spares urgent ones. That leaves gaps, which answer with 4.04.

A crash erases the entries, but caches still hold them under their positions. If the log began again at 0, a
subscriber would mistake new observations for ones that it already has. Writing each position to disk would
cost a commit for each observation. The log therefore reserves 1,024 positions with one write, and a restart
continues after the last reserved one.

A durable log does write each entry to disk, and a restart continues after the last entry.

If the disk is lost, the reservation is lost too. An empty log therefore also skips ahead in proportion to the
sequence number of its first observation, which follows the device's clock.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Container, Iterator

import msgspec

from edge.observation import Observation
from edge.queues.device_queue import READING_BYTES_MAX, URGENT_HISTORY_RATIO
from underlay.store import Store, prefix_end

INLINE_BYTES_MAX = 512
"""Notifications omit larger observations in order to fit in one block."""

_RESERVED = b"positions-reserved"
_POSITIONS_PER_RESERVATION = 1024
_POSITIONS_PER_SEQUENCE = 64 * _POSITIONS_PER_RESERVATION
"""Enough for 63 restarts between any two observations."""
_FIRST_POSITION_MAX = 2**47
_ENTRY = b"entry:"


class Entry(msgspec.Struct, frozen=True, array_like=True):
    """A log entry, encoded as a msgpack array."""

    position: int
    oldest: int
    """When the entry was added, the log held no position below `oldest`."""
    observation: Observation | None
    """None if too large for a notification. Fetch the entry by position instead."""

    def encode(self) -> bytes:
        return _encoder.encode(self)

    @staticmethod
    def decode(data: bytes) -> Entry:
        """Parse an entry. Raises msgspec.DecodeError for invalid data."""
        try:
            return _decoder.decode(data)
        except (UnicodeDecodeError, RecursionError) as error:  # msgspec does not wrap these
            raise msgspec.DecodeError(str(error)) from error


class Log:
    """A device's newest observations, up to `bytes_max`. A crash loses them, unless `durable` is set.

    `prefix` separates the keys of several logs in one store.
    """

    def __init__(
        self, bytes_max: int, durable: bool = False, prefix: bytes = b"", urgent_kinds: Container[str] = ()
    ) -> None:
        self.evicted: list[Observation] = []
        """What the last `append` removed."""
        self.leaving: dict[int, tuple[Observation, int]] = {}
        """By position: evicted entries that stay readable, in memory, until their transfer ends."""
        self._bytes_max = bytes_max
        self._durable = durable
        self._reserved_key = prefix + _RESERVED
        self._entry_prefix = prefix + _ENTRY
        self._urgent_kinds = urgent_kinds
        self._entries: dict[int, tuple[Observation, int]] = {}
        """By position: an observation, and the log's oldest position when it was added.

        That position is remembered, because an entry's bytes must not change while its ETag stays the same.
        """
        self._usual: deque[int] = deque()
        self._urgent: deque[int] = deque()
        """The positions of the entries of each class, oldest first."""
        self._bytes = self._urgent_bytes = 0
        self._next = 0
        self._reserved = 0

    def __iter__(self) -> Iterator[tuple[int, Observation]]:
        """The positions and their observations, oldest first."""
        return ((position, observation) for position, (observation, _) in self._entries.items())

    def open(self, store: Store) -> None:
        """Read the durable entries, or start after the last position that an earlier incarnation reserved."""
        self._next = int.from_bytes(store.get(self._reserved_key) or b"")
        for key, data in store.scan(self._entry_prefix, prefix_end(self._entry_prefix)):
            # Delete old entries, or the log would resume from them if it became durable again.
            if not self._durable:
                store.delete(key)
                continue
            entry = Entry.decode(data)
            assert entry.observation is not None
            self._bytes += len(entry.observation.payload)
            self._insert(entry.position, entry.observation, entry.oldest)
        self._reserve(store)

    def append(
        self,
        store: Store,
        observation: Observation,
        unused: int | None = None,
        in_flight: Container[int] = (),
    ) -> int:
        """Append an observation and return its position.

        An empty log first skips ahead to the position `unused`. Entries whose positions are `in_flight` stay
        readable after eviction, and still count towards the capacity.
        """
        if not self._entries:
            if unused is None:
                unused = observation.id.sequence * _POSITIONS_PER_SEQUENCE % _FIRST_POSITION_MAX
            self._next = max(self._next, unused)
        self._bytes += len(observation.payload)
        self._evict(store, in_flight)
        position = self._next
        self._insert(position, observation, self._oldest)
        if self._durable:
            store.put(self._key(position), Entry(position, self._oldest, observation).encode())
        if position >= self._reserved:
            self._reserve(store)
        return position

    def newest(self) -> Entry | None:
        """Return the last entry in notification form, or None if the log is empty."""
        if not self._entries:
            return None
        position = self._next - 1
        observation, _ = self._entries[position]
        if len(observation.payload) > INLINE_BYTES_MAX:
            return Entry(position, self._oldest, observation=None)
        return Entry(position, self._oldest, observation)

    def at(self, position: int) -> Entry | None:
        """Return the full entry, or None if the position is not in the log."""
        held = self._entries.get(position) or self.leaving.get(position)
        if held is None:
            return None
        observation, oldest = held
        return Entry(position, oldest, observation)

    @property
    def _oldest(self) -> int:
        heads = [positions[0] for positions in (self._usual, self._urgent) if positions]
        return min(heads, default=self._next)

    def _insert(self, position: int, observation: Observation, oldest: int) -> None:
        self._entries[position] = observation, oldest
        self._next = position + 1
        if observation.kind in self._urgent_kinds:
            self._urgent.append(position)
            self._urgent_bytes += len(observation.payload)
        else:
            self._usual.append(position)

    def _evict(self, store: Store, in_flight: Container[int]) -> None:
        self.evicted = []
        self.leaving = {position: entry for position, entry in self.leaving.items() if position in in_flight}
        while (positions := self._evictable()) and self._must_evict(positions[0]):
            position = positions.popleft()
            observation, oldest = self._entries.pop(position)
            self.evicted.append(observation)
            self._bytes -= len(observation.payload)
            if positions is self._urgent:
                self._urgent_bytes -= len(observation.payload)
            if position in in_flight and self._leaving_bytes() < self._bytes_max:
                self.leaving[position] = observation, oldest
            if self._durable:
                store.delete(self._key(position))

    def _evictable(self) -> deque[int]:
        """The class whose oldest entry is evicted next."""
        is_spared = self._urgent_bytes <= URGENT_HISTORY_RATIO * self._bytes_max
        if not is_spared and self._urgent[0] == self._oldest:
            return self._urgent
        return self._usual

    def _must_evict(self, position: int) -> bool:
        """Whether the log is over its budget.

        As in `DeviceQueue`, a photograph in flight displaces other photographs, but no readings.
        """
        used_bytes = self._bytes
        oldest_observation, _ = self._entries[position]
        if len(oldest_observation.payload) > READING_BYTES_MAX:
            used_bytes += self._leaving_bytes()
        return used_bytes > self._bytes_max

    def _leaving_bytes(self) -> int:
        return sum(len(observation.payload) for observation, _ in self.leaving.values())

    def _reserve(self, store: Store) -> None:
        self._reserved = self._next + _POSITIONS_PER_RESERVATION
        store.put(self._reserved_key, self._reserved.to_bytes(8))

    def _key(self, position: int) -> bytes:
        return self._entry_prefix + position.to_bytes(8)


_encoder = msgspec.msgpack.Encoder()
_decoder = msgspec.msgpack.Decoder(Entry)
