"""Counts the pings of an idle TCP connection, in place of simulating each segment, timer and handler.

A ping is counted if it crosses one fast, lossless link, and no other event of the simulation is due before
its exchange is over. Nothing can disturb it then, because faults, readings and usage records are events too.
All pings up to the next event are counted at once. Links, processors and TCP get the same counts and round
trips as from a real exchange.

Only a run that nobody else drives or watches may do this. See `World`.
"""

from __future__ import annotations

from math import floor

from underlay.event_queue import EventQueue
from underlay.keepalive import KeepAlive
from underlay.messages import Message
from underlay.node import Address
from underlay.paths.tcp import HEADER_BYTES
from underlay.simulation.forwarding import IpLayer
from underlay.simulation.incarnation import Endpoint, Incarnation
from underlay.simulation.media import Hop, LinkHop
from underlay.simulation.streams import Stream
from underlay.simulation.tcp_receiver import DELAYED_ACK_S

EXCHANGE_S = 0.1
"""An exchange is over by then, which is before any retransmission.

It takes at most four frames of `_FRAME_S_MAX`, a delayed ACK, and `_SERVICE_S_MAX`.
"""
_FRAME_S_MAX = 0.01
_SERVICE_S_MAX = 0.001


class IdlePings:
    """Counts pings in a run that ends at `end_s`."""

    def __init__(self, carrier: IpLayer, endpoints: dict[Address, Endpoint], end_s: float) -> None:
        self._carrier = carrier
        self._endpoints = endpoints
        self._end_s = end_s

    def count(self, client: Incarnation, peer: Address, keepalive: KeepAlive) -> int:
        """Count a ping now, and one in each further period. Return their number, which may be 0.

        Both ends find the last one in `Streams.transfer_ages_s`, as a sign of life.
        """
        ping, pong, period_s, silence_s, silence_timer = keepalive
        events = client.host.events
        if not self._quiet_periods(events, period_s):
            return 0
        server = self._endpoints[peer].live
        near = client.streams.idle_stream(peer)
        far = server.streams.idle_stream(client.address) if server else None
        if server is None or near is None or far is None or near.remote is not far:
            return 0
        out = self._clear_hop(near, ping)
        back = self._clear_hop(far, pong)
        if not (out and back and client.is_prompt(_SERVICE_S_MAX) and server.is_prompt(_SERVICE_S_MAX)):
            return 0
        # The server's timer only sets itself again while pings arrive, so it does not end the series.
        check_s = server.take_timer_if_next(silence_timer)
        pings = self._quiet_periods(events, period_s)
        ping_bytes = client.node.protocol.size(ping)
        pong_bytes = server.node.protocol.size(pong)
        now_s = events.now
        for number in range(pings):
            events.now = now_s + number * period_s  # The link's meter books its work in the current second.
            _exchange(near, far, out, back, events.now, ping_bytes, pong_bytes)
        events.now = now_s
        if check_s is not None:
            if check_s < far.receiving_s:  # It was last set between the last two pings.
                check_s = far.receiving_s - period_s + silence_s
            server.set_timer(silence_timer, check_s - now_s)
        _charge(client.endpoint, server.endpoint, ping, ping_bytes, pings)
        _charge(server.endpoint, client.endpoint, pong, pong_bytes, pings)
        return pings

    def _quiet_periods(self, events: EventQueue, period_s: float) -> int:
        """How many exchanges, the first of them now, end before the next event."""
        events.drop_leading(Incarnation.is_cancelled_timer)
        spare_s = min(events.next_s, self._end_s) - events.now - EXCHANGE_S
        return floor(spare_s / period_s) + 1 if spare_s > 0.0 else 0

    def _clear_hop(self, stream: Stream, message: Message) -> Hop | None:
        """The stream's only hop, if the message crosses it quickly and with certainty."""
        hop, neighbour = stream.here.next_step(stream.there) or (None, None)
        if not isinstance(hop, LinkHop) or neighbour is not stream.there or not hop.open:
            return None
        carrier = self._carrier
        if hop in carrier.ends or carrier.faulty.active or carrier.nat.on(hop.source, hop.target, hop.medium):
            return None
        spec = hop.spec
        if spec.loss_ratio or spec.measured or spec.jitter_ms or spec.opportunities_ms:
            return None
        if spec.duty_cycle_ratio < 1.0:
            return None
        airtime_s = spec.bytes_on_air(HEADER_BYTES + (message.wire_size() or 0)) * 8e-3 / spec.rate_kbps
        return hop if airtime_s + spec.delay_ms * 1e-3 <= _FRAME_S_MAX else None


def _exchange(
    near: Stream, far: Stream, out: Hop, back: Hop, sent_s: float, ping_bytes: int, pong_bytes: int
) -> None:
    """Pass one ping, its answer and their ACKs over the link."""
    pinged_s = out.arrival_of(sent_s, HEADER_BYTES + ping_bytes, False)
    if far.receiver.count_segment(pinged_s, answered=True):
        acknowledged_s = answered_s = back.arrival_of(pinged_s, HEADER_BYTES + pong_bytes, False)
    else:
        acknowledged_s = back.arrival_of(pinged_s, HEADER_BYTES, False)
        answered_s = back.arrival_of(pinged_s, HEADER_BYTES + pong_bytes, False)
    near.sender.count_round_trip(sent_s, acknowledged_s)
    wait_s = DELAYED_ACK_S if near.receiver.count_segment(answered_s, answered=False) else 0.0
    far.sender.count_round_trip(pinged_s, out.arrival_of(answered_s + wait_s, HEADER_BYTES, False))
    far.receiving_s = pinged_s
    near.receiving_s = answered_s


def _charge(sender: Endpoint, receiver: Endpoint, message: Message, size_bytes: int, copies: int) -> None:
    sender.count(message, size_bytes, 1, copies)
    host = receiver.host
    if host.service_s:
        ratio = receiver.cpu_ratio * message.service_time_ratio
        host.serve(ratio)  # Only the first can share a second with other work, and be part of a peak.
        host.busy_s += (copies - 1) * ratio * host.service_s
