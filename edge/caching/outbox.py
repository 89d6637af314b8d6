"""A sleeping birdhouse's queue of observations that no mirror has stored yet.

They are split into blocks, and optionally kept on disk.

A *mirror* is an awake device that stores and serves a sleeping birdhouse's observations (`mirror`).
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import dataclass, field

from edge.caching.origin import Committed
from edge.caching.pushes import Push
from edge.events import Discarded
from edge.observation import Observation
from edge.queues.device_queue import DeviceQueue, Lane, Queued
from underlay.node import Context
from underlay.store import prefix_end

_QUEUED = b"queued:"


@dataclass(slots=True, eq=False)
class Transfer:
    """An observation and the progress of its transfer."""

    push: Push
    _missing: dict[str, dict[int, None]] = field(default_factory=dict)

    def missing_at(self, mirror: str) -> dict[int, None]:
        """The blocks that a mirror has not confirmed. The caller removes each block when it is confirmed.

        If the mirror confirmed every block but not the whole observation, it lost some blocks in a restart.
        All blocks then count as missing again.
        """
        if not self._missing.get(mirror):
            self._missing[mirror] = dict.fromkeys(range(self.push.blocks))
        return self._missing[mirror]


class Outbox:
    """A `DeviceQueue` of transfers. A crash loses them, unless `durable`."""

    def __init__(
        self, bytes_max: int, durable: bool, part_bytes: int, urgent_kinds: Collection[str] = ()
    ) -> None:
        self._queue = DeviceQueue[Transfer](bytes_max, urgent_kinds=urgent_kinds)
        self._durable = durable
        self._part_bytes = part_bytes

    def __len__(self) -> int:
        return len(self._queue)

    def ids(self) -> Iterator[str]:
        return self._queue.ids()

    def open(self, ctx: Context) -> None:
        if not self._durable:
            return
        for key, data in ctx.store.scan(_QUEUED, prefix_end(_QUEUED)):
            self._queue.next_number = int.from_bytes(key.removeprefix(_QUEUED))
            self._insert(Observation.decode(data), data)

    def add(self, ctx: Context, observation: Observation) -> None:
        data = observation.encode()
        added = self._insert(observation, data)
        discarded = self._queue.trim()
        for queued in discarded:
            ctx.emit(Discarded(queued.id, "queue-full"))
            self.remove(ctx, queued)
        if self._durable and added not in discarded:
            ctx.store.put(_key(added.number), data)
            ctx.when_durable(Committed(added.id))

    def remove(self, ctx: Context, queued: Queued[Transfer]) -> None:
        self._queue.remove(queued)
        if self._durable:
            ctx.store.delete(_key(queued.number))

    def due(self, mirror: str) -> Iterator[tuple[Queued[Transfer], int]]:
        """Yield the blocks to send: first all single-block readings, then those of one larger observation.

        The next large observation starts only after the current one is removed.
        """
        queue = self._queue
        for queued in queue.waiting(Lane.URGENT, Lane.READINGS):
            yield queued, 0
        if not queue.in_flight:
            queue.take(Lane.LONG_URGENT, Lane.LONG_READINGS, Lane.PHOTOGRAPHS)
        for queued in queue.in_flight.values():
            for block in queued.item.missing_at(mirror):
                yield queued, block

    def pause(self) -> None:
        """Put the unfinished observation back, so that a full queue may discard it.

        If it is not discarded, its transfer resumes later.
        """
        self._queue.put_back(list(self._queue.in_flight))

    def _insert(self, observation: Observation, data: bytes) -> Queued[Transfer]:
        push = Push(data, self._part_bytes)
        return self._queue.add(observation, Transfer(push), parts=push.blocks)


def _key(number: int) -> bytes:
    return _QUEUED + number.to_bytes(8)
