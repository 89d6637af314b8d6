"""The node behind the MQTT port (`mqtt_listener`). It stores the readings that clients publish."""

from __future__ import annotations

from collections.abc import Sequence

from edge.mqtt.client_packets import Publication
from edge.sink import Kept
from gateway.formats.source import Source
from gateway.messages import Judged
from gateway.service.mqtt_intake import NAME, Intake, Stamp
from underlay.messages import Message, Protocol
from underlay.node import Address, Context, Node, Timer
from underlay.support.bounded import BoundedMap

_EXCHANGES_MAX = 20_000


class Submitted(Message, frozen=True, array_like=True, tag=1):
    """A client has published a message. The reply is `Durable`."""

    transport = "local"
    token: int
    client: bytes
    publication: Publication


class Durable(Message, frozen=True, array_like=True, tag=2):
    transport = "local"
    token: int


class Completed(Message, frozen=True, array_like=True, tag=3):
    """The client may now use this packet identifier for a new message, even one with the same contents."""

    transport = "local"
    client: bytes
    packet_id: int


class LocalIngest(Node):
    """Also recognises what a client sends again because it reconnected while it waited for the store."""

    protocol = Protocol(NAME)

    def __init__(self, sources: Sequence[Source]) -> None:
        self._intake = Intake(sources)
        self._stamps = BoundedMap[tuple[bytes, int], Stamp](_EXCHANGES_MAX)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        match message:
            case Submitted(token, client, publication):
                contents = self._intake.read(ctx, publication.topic, publication.payload)
                exchange = client, publication.packet_id
                if publication.duplicate:
                    contents = contents.redelivered(self._stamps.get(exchange))
                if publication.qos:
                    self._stamps.put(exchange, contents.stamp())
                self._intake.submit(ctx, contents, lambda ctx: ctx.send(sender, Durable(token)))
            case Completed(client, packet_id):
                self._stamps.pop((client, packet_id), None)
            case Judged() | Kept():
                self._intake.on_message(ctx, message)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        self._intake.on_timer(ctx, timer)
