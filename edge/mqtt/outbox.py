"""The messages that the broker has not acknowledged yet: a `DeviceQueue`, and its copy on the disk."""

from __future__ import annotations

import msgspec

from edge.observation import Observation
from edge.queues.device_queue import DeviceQueue
from underlay.store import Store, prefix_end

_PREFIX = b"outbox:"


class Entry(msgspec.Struct, frozen=True, array_like=True):
    """A queued message."""

    token: int
    """The entry's number in the queue, which also identifies it to the MQTT client."""
    id: str
    """The observation id."""
    topic: str
    payload: bytes


class Outbox:
    """Adds and removes the entries of a queue. With `durable`, they survive a restart."""

    def __init__(self, queue: DeviceQueue[Entry], *, durable: bool) -> None:
        self.queue = queue
        self._durable = durable

    def load(self, store: Store) -> None:
        """Restore the entries of an earlier incarnation as waiting."""
        if not self._durable:
            return
        for _, data in store.scan(_PREFIX, prefix_end(_PREFIX)):
            entry = _decode(data)
            self.queue.next_number = entry.token
            self.queue.add(Observation.decode(entry.payload), entry)

    def add(self, store: Store, observation: Observation, topic: str) -> list[str]:
        """Queue a message. Returns the ids that were discarded to make room, possibly including its own."""
        entry = Entry(self.queue.next_number, str(observation.id), topic, observation.encode())
        self.queue.add(observation, entry)
        discarded = self.queue.trim()
        if self._durable:
            store.put(_key(entry.token), _encode(entry))
            for queued in discarded:
                store.delete(_key(queued.number))
        return [queued.id for queued in discarded]

    def acknowledge(self, store: Store, token: int) -> Entry | None:
        """Remove and return an entry in flight. Returns None for a duplicate acknowledgement."""
        queued = self.queue.in_flight.get(token)
        if queued is None:
            return None
        self.queue.remove(queued)
        if self._durable:
            store.delete(_key(token))
        return queued.item


def _key(token: int) -> bytes:
    # Leading zeros make the keys sort by number.
    return b"%b%020d" % (_PREFIX, token)


_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(Entry).decode
