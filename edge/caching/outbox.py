"""The observations that a sleeping birdhouse has not given to a mirror yet."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import islice

from edge.caching.origin import Committed
from edge.caching.pushes import Push
from edge.events import Evicted
from edge.observation import Observation
from underlay.node import Context
from underlay.store import prefix_end

_QUEUED = b"queued:"


@dataclass(slots=True, eq=False)
class Queued:
    """An observation and the progress of its transfer."""

    number: int
    id: str
    payload_bytes: int
    push: Push
    _missing: dict[str, dict[int, None]] = field(default_factory=dict)

    def missing_at(self, mirror: str) -> dict[int, None]:
        """The blocks that a mirror has not confirmed. The caller removes those that it does.

        If it confirmed every block but never the whole, it has lost some in a restart. All are due again.
        """
        if not self._missing.get(mirror):
            self._missing[mirror] = dict.fromkeys(range(self.push.blocks))
        return self._missing[mirror]


class Outbox:
    """Holds up to `bytes_max` of payloads. A crash loses them, unless `durable`.

    When it is full, it evicts the oldest photographs, and then the oldest readings.
    """

    def __init__(self, bytes_max: int, durable: bool) -> None:
        self._bytes_max, self._durable = bytes_max, durable
        self._small = OrderedDict[int, Queued]()
        self._large = OrderedDict[int, Queued]()
        self._bytes = self._number = 0

    def __len__(self) -> int:
        return len(self._small) + len(self._large)

    def ids(self) -> Iterator[str]:
        return (queued.id for lane in (self._small, self._large) for queued in lane.values())

    def open(self, ctx: Context) -> None:
        for key, data in ctx.store.scan(_QUEUED, prefix_end(_QUEUED)) if self._durable else ():
            self._number = int.from_bytes(key.removeprefix(_QUEUED))
            self._insert(Observation.decode(data), data)

    def add(self, ctx: Context, observation: Observation) -> None:
        self._number += 1
        data = observation.encode()
        self._insert(observation, data)
        while self._bytes > self._bytes_max and len(self) > 1:
            oldest = next(iter((self._large or self._small).values()))
            ctx.emit(Evicted(oldest.id))
            self.remove(ctx, oldest)
            if oldest.number == self._number:
                return
        if self._durable:
            ctx.store.put(_key(self._number), data)
            ctx.when_durable(Committed(str(observation.id)))

    def remove(self, ctx: Context, queued: Queued) -> None:
        if self._lane(queued).pop(queued.number, None):
            self._bytes -= queued.payload_bytes
            if self._durable:
                ctx.store.delete(_key(queued.number))

    def due(self, mirror: str) -> Iterator[tuple[Queued, int]]:
        """The blocks to send: all readings, so that none waits for a photograph, then one photograph."""
        yield from ((queued, 0) for queued in self._small.values())
        for queued in islice(self._large.values(), 1):
            yield from ((queued, block) for block in queued.missing_at(mirror))

    def _insert(self, observation: Observation, data: bytes) -> None:
        queued = Queued(self._number, str(observation.id), len(observation.payload), Push(data))
        self._lane(queued)[queued.number] = queued
        self._bytes += queued.payload_bytes

    def _lane(self, queued: Queued) -> OrderedDict[int, Queued]:
        return self._small if queued.push.blocks == 1 else self._large


def _key(number: int) -> bytes:
    return _QUEUED + number.to_bytes(8)
