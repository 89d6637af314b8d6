"""Sends each observation once, as one datagram to each subscriber, like an unconfirmed uplink of LoRaWAN."""

from __future__ import annotations

from collections import defaultdict, deque

import msgspec

from edge.delivery_queue import RETRY_TIMER, DeliveryQueue
from edge.events import Delivered, Discarded
from edge.observation import Observation, Observed
from edge.sink import Busy, Kept
from underlay.messages import Message, Protocol
from underlay.node import Address, Context, Node, Timer, address

NODE = "unconfirmed"
OBSERVATION_BYTES_MAX = 65_000
"""What fits a UDP datagram."""
PENDING_MAX = 10_000
"""Observations that wait for a busy gateway. More are discarded, since nothing can slow the senders."""
_RECENT_MAX = 64
"""Ids remembered for each source, to drop the copies that a faulty link makes."""


class Uplink(Message, frozen=True, array_like=True, tag=1):
    carries_payload = True
    observation: Observation


class UnconfirmedConfig(msgspec.Struct, frozen=True):
    subscribers: tuple[str, ...]
    deliver_to: str | None
    """The local node that stores observations, on a sink."""
    spread_s: float = 0.0
    """The longest random wait before sending."""


class Unconfirmed(Node):
    protocol = Protocol(NODE, Uplink)

    def __init__(self, config: UnconfirmedConfig) -> None:
        self._config = config
        self._waiting: deque[Observation] = deque()
        self._recent: defaultdict[str, deque[int]] = defaultdict(lambda: deque(maxlen=_RECENT_MAX))
        self._deliveries = DeliveryQueue[Observation](config.deliver_to or "", lambda item: item)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        match message:
            case Observed(observation) if len(observation.payload) > OBSERVATION_BYTES_MAX:
                ctx.emit(Discarded(str(observation.id), "too-large"))
            case Observed(observation):
                self._waiting.append(observation)
                ctx.set_timer(str(observation.id), self._config.spread_s * ctx.rng.random())
            case Uplink(observation):
                self._deliver(ctx, observation)
            case Kept():
                self._deliveries.on_kept(ctx, message.id)
            case Busy():
                self._deliveries.on_busy(ctx, message)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        if timer == RETRY_TIMER:
            self._deliveries.on_timer(ctx)
            return
        uplink = Uplink(self._waiting.popleft())
        for subscriber in self._config.subscribers:
            ctx.send(address(subscriber, NODE), uplink)

    def _deliver(self, ctx: Context, observation: Observation) -> None:
        recent = self._recent[observation.id.device]
        if observation.id.sequence in recent:
            return
        recent.append(observation.id.sequence)
        if self._deliveries.pending >= PENDING_MAX:
            ctx.emit(Discarded(str(observation.id), "queue-full"))
            return
        ctx.emit(Delivered(str(observation.id)))
        if self._config.deliver_to:
            self._deliveries.offer(ctx, observation, observation)
