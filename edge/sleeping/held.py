"""The messages that a protocol has sent while its device had no connection. They are in memory."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

import msgspec

from edge.events import Discarded
from edge.observation import Observation, ObservationId, observations_in
from edge.queues.device_queue import DeviceQueue
from underlay.messages import Message
from underlay.node import Address, Context
from underlay.tracing.holdings import Content, record_drop


class _Send(NamedTuple):
    peer: Address
    message: Message
    ids: tuple[ObservationId, ...]


class HeldMessages:
    """Keeps messages in order, within the capacity of a `DeviceQueue`.

    An observation counts once, however many messages carry it. A message without one counts with its own
    size. When the queue discards an observation, the messages that carry it go too.
    """

    def __init__(self, capacity_bytes: int) -> None:
        self._capacity_bytes = capacity_bytes
        self._clear()

    def __len__(self) -> int:
        return len(self._sends)

    def add(self, ctx: Context, peer: Address, message: Message) -> None:
        self._number += 1
        observations = list(observations_in(message))
        if not observations:
            encoded = msgspec.msgpack.encode(message)
            observations = [Observation(ObservationId("", self._number), "", 0.0, 0.0, encoded)]
        self._sends[self._number] = _Send(peer, message, tuple(item.id for item in observations))
        for observation in observations:
            if observation.id not in self._carriers:
                self._queue.add(observation, observation)
            self._carriers.setdefault(observation.id, []).append(self._number)
        for entry in self._queue.trim():
            self._discard(ctx, entry.item)

    def release(self, ctx: Context) -> None:
        """Send all messages."""
        for send in self._sends.values():
            ctx.send(send.peer, send.message)
        self._clear()

    def contents(self) -> Iterator[Content]:
        for send in self._sends.values():
            for id_ in send.ids:
                yield str(id_) if id_.device else msgspec.msgpack.encode(send.message)

    def _discard(self, ctx: Context, observation: Observation) -> None:
        if not observation.id.device:
            record_drop(ctx, "buffer-full", [observation.payload])
        sends = [self._sends.pop(number, None) for number in self._carriers.pop(observation.id)]
        for id_ in dict.fromkeys(id_ for send in sends if send for id_ in send.ids):
            if id_.device:
                ctx.emit(Discarded(str(id_), "queue-full"))

    def _clear(self) -> None:
        self._number = 0
        self._sends: dict[int, _Send] = {}
        self._queue = DeviceQueue[Observation](self._capacity_bytes)
        self._carriers: dict[ObservationId, list[int]] = {}
        """The numbers of the messages that carry each observation in the queue."""
