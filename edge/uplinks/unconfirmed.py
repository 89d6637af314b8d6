"""Sends each observation once, as one datagram to each subscriber, like an unconfirmed uplink of LoRaWAN."""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Iterator

from edge.dissemination import DeviceContext, Dissemination, DisseminationNode
from edge.observation import Observation
from underlay.messages import Message, Protocol
from underlay.node import Timer
from underlay.support.bounded import BoundedMap
from underlay.tracing.holdings import Holding

OBSERVATION_BYTES_MAX = 65_000
"""What fits a UDP datagram."""
_RECENT_MAX = 64
"""Ids remembered for each source, to drop the copies that a faulty link makes."""


class Uplink(Message, frozen=True, array_like=True, tag=1):
    carries_payload = True
    observation: Observation


class Unconfirmed(Dissemination):
    """Sends each observation after a random delay of up to `spread_s`, and never retries."""

    def __init__(self, spread_s: float) -> None:
        self._spread_s = spread_s
        self.waiting: deque[Observation] = deque()
        self._recent: defaultdict[str, BoundedMap[int, None]] = defaultdict(lambda: BoundedMap(_RECENT_MAX))

    def on_observation(self, ctx: DeviceContext, observation: Observation) -> None:
        if len(observation.payload) > OBSERVATION_BYTES_MAX:
            ctx.discard(observation, "too-large")
            return
        self.waiting.append(observation)
        ctx.set_timer(str(observation.id), self._spread_s * ctx.rng.random())

    def on_timer(self, ctx: DeviceContext, timer: Timer) -> None:
        # Whichever timer fires, the oldest observation goes first, so the random delays keep the order.
        uplink = Uplink(self.waiting.popleft())
        for subscriber in ctx.subscribers:
            ctx.send(subscriber, uplink)

    def on_message(self, ctx: DeviceContext, sender: str, message: Uplink) -> None:
        observation_id = message.observation.id
        recent_sequences = self._recent[observation_id.device]
        if observation_id.sequence not in recent_sequences:
            recent_sequences.put(observation_id.sequence, None)
            ctx.deliver(message.observation)


class UnconfirmedNode(DisseminationNode):
    protocol = Protocol("unconfirmed", Uplink)
    _dissemination: Unconfirmed

    def in_memory(self) -> Iterator[Holding]:
        yield Holding(str(observation.id) for observation in self._dissemination.waiting)
