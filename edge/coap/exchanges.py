"""The model's CoAP message layer: message ids, retransmission and deduplication.

A `Window` limits the unacknowledged messages to each peer, and later ones wait in a backlog. Source: RFC
7252 §4.2 to §4.8. Where the RFC leaves a choice, the model follows aiocoap.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import chain

from edge.coap.messages import Tuning
from edge.coap.packets import EmptyPacket, Packet, PostPacket, ResponsePacket
from edge.coap.server import ResponseCache
from edge.coap.window import Window
from underlay.node import Address, Context


@dataclass(slots=True)
class Exchange:
    """A confirmable message that waits for its acknowledgement."""

    packet: Packet
    tuning: Tuning
    timeout_s: float = 0.0
    sent: int = 0


class MessageLayer:
    """Messages between this endpoint and its peers. Timers are `("retransmit", peer, mid)`."""

    def __init__(self, first_mid: int) -> None:
        self._mid = first_mid
        self._active: dict[tuple[Address, int], Exchange] = {}
        self._windows: dict[Address, Window] = {}
        self._backlog: dict[Address, deque[Exchange]] = {}
        self._cache = ResponseCache[Packet]()

    def next_mid(self) -> int:
        mid = self._mid
        self._mid = (mid + 1) & 0xFFFF
        return mid

    def send_confirmable(self, ctx: Context, peer: Address, packet: Packet, tuning: Tuning) -> None:
        """Send when the peer's window has room, and retransmit until the message is acknowledged."""
        exchange = Exchange(packet, tuning)
        if peer not in self._windows:
            self._windows[peer] = Window(tuning.nstart)
        if not self._windows[peer].has_room:
            self._backlog.setdefault(peer, deque()).append(exchange)
        else:
            self._begin(ctx, peer, exchange)

    def backlog(self, peer: Address) -> int:
        """Number of messages queued behind the unacknowledged ones to `peer`."""
        return len(self._backlog.get(peer, ()))

    def unacknowledged_payloads(self) -> Iterator[bytes]:
        for exchange in chain(self._active.values(), *self._backlog.values()):
            if isinstance(exchange.packet, ResponsePacket):
                yield exchange.packet.representation.payload
            elif isinstance(exchange.packet, PostPacket):
                yield exchange.packet.payload

    def repeatable_payloads(self) -> Iterator[bytes]:
        """The payloads of the responses that a repeated request would get again."""
        for response in self._cache.responses.values():
            if isinstance(response, ResponsePacket):
                yield response.representation.payload

    def supersede(self, peer: Address, token: int) -> None:
        """Drop queued responses with this token, because a newer one replaces them (RFC 7641 §4.5)."""
        waiting = self._backlog.get(peer)
        if waiting:
            self._backlog[peer] = deque(
                queued
                for queued in waiting
                if queued.packet.token != token or not isinstance(queued.packet, ResponsePacket)
            )

    def on_acknowledged(self, ctx: Context, peer: Address, mid: int) -> Packet | None:
        """Handle an ACK or RST. Returns the packet that it refers to, or None if that is unknown."""
        exchange = self._active.pop((peer, mid), None)
        if exchange is None:
            return None
        ctx.cancel_timer(("retransmit", peer, mid))
        window = self._windows[peer]
        waiting = self._backlog.get(peer)
        window.on_acknowledged(mid)
        while waiting and window.has_room:
            self._begin(ctx, peer, waiting.popleft())
        if not window.unacknowledged:
            del self._windows[peer]
        return exchange.packet

    def on_retransmit(self, ctx: Context, peer: Address, mid: int) -> bool:
        """Retransmit. After the last attempt, drop all messages to the peer and return False."""
        exchange = self._active[peer, mid]
        if exchange.sent <= exchange.tuning.max_retransmit:
            self._windows[peer].on_repeated(mid)
            self._transmit(ctx, peer, exchange)
            return True
        self.abandon(ctx, peer)
        return False

    def abandon(self, ctx: Context, peer: Address) -> None:
        """Drop all unacknowledged and queued messages to a peer."""
        window = self._windows.pop(peer, None)
        if window:
            for message_id in window.unacknowledged:
                del self._active[peer, message_id]
                ctx.cancel_timer(("retransmit", peer, message_id))
        self._backlog.pop(peer, None)

    def is_duplicate(self, ctx: Context, peer: Address, packet: Packet) -> bool:
        """Return whether the request is a duplicate. A confirmable one gets the cached response again."""
        if not self._cache.is_repeated((peer, packet.mid), ctx.now):
            return False
        answer = self._cache.responses[peer, packet.mid]
        if answer is not None and packet.mtype == "CON":
            ctx.send(peer, answer)
        return True

    def answer(self, ctx: Context, peer: Address, ack: Packet) -> None:
        """Acknowledge a request, and keep the packet for its duplicates."""
        self._cache.answered((peer, ack.mid), ack)
        ctx.send(peer, ack)

    def acknowledge(self, ctx: Context, peer: Address, mid: int) -> None:
        """Send an empty acknowledgement."""
        ctx.send(peer, EmptyPacket("ACK", mid))

    def reset(self, ctx: Context, peer: Address, mid: int) -> None:
        """Reject a message with RST."""
        ctx.send(peer, EmptyPacket("RST", mid))

    def _begin(self, ctx: Context, peer: Address, exchange: Exchange) -> None:
        self._active[peer, exchange.packet.mid] = exchange
        self._windows[peer].on_sent(exchange.packet.mid)
        shortest_s = exchange.tuning.ack_timeout_s
        exchange.timeout_s = ctx.rng.uniform(shortest_s, shortest_s * exchange.tuning.ack_random_factor)
        self._transmit(ctx, peer, exchange)

    def _transmit(self, ctx: Context, peer: Address, exchange: Exchange) -> None:
        exchange.sent += 1
        ctx.send(peer, exchange.packet)
        ctx.set_timer(("retransmit", peer, exchange.packet.mid), exchange.timeout_s)
        exchange.timeout_s *= 2
