"""A bounded queue of messages that the broker has not acknowledged yet.

An entry is either waiting or in flight. Only waiting entries are discarded, because one in flight may already
have been delivered. With `durable`, entries are also written to the store and survive a restart.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterable, Iterator
from itertools import chain, takewhile
from math import inf
from typing import Literal

import msgspec

from underlay.store import Store, prefix_end

_PREFIX = b"outbox:"

WhenFull = Literal["drop-oldest", "drop-newest"]


class Entry(msgspec.Struct, frozen=True, array_like=True):
    """A queued message."""

    token: int
    """Identifies the entry to the MQTT client. Tokens increase in queue order."""
    id: str
    """The observation id."""
    topic: str
    payload: bytes


class Outbox:
    """A FIFO queue limited to `bytes_max` bytes of payload and, unless it is None, `entries_max` entries.

    `drop-oldest` discards the entries above `small_bytes_max` before any other.
    """

    def __init__(
        self,
        entries_max: int | None,
        bytes_max: int,
        when_full: WhenFull,
        durable: bool,
        small_bytes_max: float = inf,
    ) -> None:
        self._small_bytes_max = small_bytes_max
        self._large: dict[int, None] = {}
        self._entries_max = entries_max or inf
        self._bytes_max = bytes_max
        self._when_full = when_full
        self._durable = durable
        self._waiting: OrderedDict[int, Entry] = OrderedDict()
        self._in_flight: dict[int, Entry] = {}
        self._bytes = 0
        self._next_token = 1

    def __len__(self) -> int:
        return len(self._waiting) + len(self._in_flight)

    @property
    def in_flight(self) -> int:
        """Number of entries passed to the client and not yet acknowledged."""
        return len(self._in_flight)

    @property
    def in_flight_bytes(self) -> int:
        return sum(len(entry.payload) for entry in self._in_flight.values())

    def ids(self) -> Iterator[str]:
        return (entry.id for entry in chain(self._in_flight.values(), self._waiting.values()))

    def load(self, store: Store) -> None:
        """Restore the entries of an earlier incarnation as waiting."""
        for _, data in store.scan(_PREFIX, prefix_end(_PREFIX)):
            entry = _decode(data)
            self._insert(entry)
            self._next_token = entry.token + 1

    def add(self, store: Store, id: str, topic: str, payload: bytes) -> Iterator[Entry]:  # noqa: A002
        """Queue a message and yield the entries discarded to make room, possibly including the new one."""
        entry = Entry(self._next_token, id, topic, payload)
        self._next_token += 1
        self._insert(entry)
        if self._durable:
            store.put(_key(entry.token), _encode(entry))
        while self._waiting and (len(self) > self._entries_max or self._bytes > self._bytes_max):
            oldest = self._when_full == "drop-oldest" and len(payload) <= self._bytes_max
            token = self._next_to_discard() if oldest else entry.token
            yield self._remove(store, token)
            if token == entry.token:
                return

    def take(self, bytes_max: float = inf) -> Entry | None:
        """Mark the oldest waiting entry of at most that size as in flight, and return it."""
        for token, entry in self._waiting.items():
            if len(entry.payload) <= bytes_max:
                self._in_flight[token] = self._waiting.pop(token)
                return entry
        return None

    def acknowledge(self, store: Store, token: int) -> Entry | None:
        """Remove and return an entry in flight. Returns None for a duplicate acknowledgement."""
        return self._remove(store, token) if token in self._in_flight else None

    def put_back(self, tokens: Iterable[int]) -> None:
        """Return entries in flight to their original places in the queue."""
        front = {token: self._in_flight.pop(token) for token in tokens if token in self._in_flight}
        last = max(front, default=0)
        # Only the front is sorted, because the queue may hold a long outage's backlog.
        front.update(takewhile(lambda item: item[0] < last, self._waiting.items()))
        for token in sorted(front, reverse=True):
            self._waiting[token] = front[token]
            self._waiting.move_to_end(token, last=False)

    def _insert(self, entry: Entry) -> None:
        self._waiting[entry.token] = entry
        self._bytes += len(entry.payload)
        if len(entry.payload) > self._small_bytes_max:
            self._large[entry.token] = None

    def _next_to_discard(self) -> int:
        return next(token for token in chain(self._large, self._waiting) if token in self._waiting)

    def _remove(self, store: Store, token: int) -> Entry:
        entry = self._waiting.pop(token, None) or self._in_flight.pop(token)
        self._large.pop(token, None)
        self._bytes -= len(entry.payload)
        if self._durable:
            store.delete(_key(token))
        return entry


def _key(token: int) -> bytes:
    return b"%b%020d" % (_PREFIX, token)


_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(Entry).decode
