"""The QoS 1 messages of one connection to the user's broker, from arrival to acknowledgement.

A message takes four steps, so that its readings are stored once whenever its gateway dies:

1. Its stamp is written to the session's record (`claim`).
2. Its readings are stored. After a redelivery, the next gateway takes their times from the stamp, and
   so writes the same keys.
3. It is acknowledged, in the order of arrival (MQTT 5, section 4.6).
4. Its stamp is dropped when the broker has answered a later ping, and so has seen the acknowledgement.

A *stamp* has the times that a message's readings were given (`intake`). A new *term* begins whenever a
gateway claims the session.
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass
from functools import partial
from itertools import chain

from edge.mqtt.messages import CLIENT, REFUSED, Acknowledge, Ping
from gateway.ingest.mqtt.intake import MESSAGE_OVERHEAD_BYTES, Contents, Intake, Stamp
from gateway.observations.validation import UNNUMBERED_MIN
from underlay.node import Context

_ACCEPTED = 0
"""MQTT's reason code for success."""
_READINGS_MAX = 2000
"""How many readings are being stored at once. With the acknowledged ones, the record holds twice as many."""
_ARRIVED_BYTES_MAX = 32_000_000
"""Up to this backlog, messages wait for room in the record.

A little above it the client pauses its reads, so the answer to a ping would never come. The oldest
acknowledged stamps are then dropped without that answer.
"""
_INHERITED_MAX = 3 * _READINGS_MAX
_NUMBERS = 500
"""The count of sequence numbers that successive terms use in rotation.

Two terms may give the same time to different readings of equal value. The sequence number keeps such readings
apart.
"""


@dataclass(slots=True)
class _Delivery:
    token: int
    stamp: Stamp
    reason_code: int
    durable: bool = False


class Deliveries:
    """Takes each message through the four steps. `inherited` are the stamps from earlier connections."""

    def __init__(self, broker: str, intake: Intake, inherited: dict[int, Stamp], term: int) -> None:
        self.term = term
        self._broker = broker
        self._intake = intake
        newest_stamps = list(inherited.items())[-_INHERITED_MAX:]
        self._inherited = dict(newest_stamps)
        self._received = 0
        self._arrived: deque[tuple[int, Contents, int]] = deque()
        """The token, contents and size in bytes of each message that has no stamp yet."""
        self._arrived_bytes = 0
        self._redelivering = True
        self._recording: list[tuple[_Delivery, Contents]] = []
        self._unacknowledged: deque[_Delivery] = deque()
        self._unacknowledged_readings = 0
        self._acknowledged: deque[_Delivery] = deque()
        self._acknowledged_readings = 0
        self._pinged: int | None = None
        """How many messages were acknowledged before the pending ping. None if no ping is pending."""
        self.closed = False

    @property
    def has_unrecorded(self) -> bool:
        if not self._arrived or self._unacknowledged_readings >= _READINGS_MAX:
            return False
        return not self._is_record_full or self._arrived_bytes > _ARRIVED_BYTES_MAX

    @property
    def _is_record_full(self) -> bool:
        return self._acknowledged_readings + self._unacknowledged_readings >= 2 * _READINGS_MAX

    def add(self, token: int, contents: Contents, size_bytes: int, *, duplicate: bool) -> None:
        if contents.observations:
            self._received += 1
        contents = contents._replace(number=UNNUMBERED_MIN + self.term % _NUMBERS)
        if duplicate:
            contents = contents.redelivered(self._inherited.get(_packet_id(token)))
        size_bytes += MESSAGE_OVERHEAD_BYTES
        self._arrived.append((token, contents, size_bytes))
        self._arrived_bytes += size_bytes
        # The broker sends redeliveries first. After them, only waiting messages need inherited stamps.
        redeliveries_ended = not duplicate or self._received > _INHERITED_MAX
        if self._redelivering and redeliveries_ended:
            self._redelivering = False
            waiting = (_packet_id(token) for token, _, _ in self._arrived)
            self._inherited = {
                packet_id: self._inherited[packet_id] for packet_id in waiting if packet_id in self._inherited
            }

    def to_record(self) -> dict[int, Stamp]:
        """The stamps to write. Call `on_recorded` when they are stored."""
        while self.has_unrecorded:
            while self._is_record_full:
                self._forget_oldest()
            token, contents, size_bytes = self._arrived.popleft()
            self._arrived_bytes -= size_bytes
            reason_code = REFUSED if contents.truncated else _ACCEPTED
            delivery = _Delivery(token, contents.stamp(), reason_code)
            self._inherited.pop(_packet_id(token), None)
            self._recording.append((delivery, contents))
            self._unacknowledged.append(delivery)
            self._unacknowledged_readings += len(contents.observations)
        stamps = dict(self._inherited)
        for delivery in chain(self._acknowledged, self._unacknowledged):
            # A message without readings needs no stamp in the record.
            if delivery.stamp.times_s:
                stamps[_packet_id(delivery.token)] = delivery.stamp
        return stamps

    def on_recorded(self, ctx: Context) -> None:
        recorded = self._recording
        self._recording = []
        for delivery, contents in recorded:
            self._intake.submit(ctx, contents, partial(self._on_durable, delivery))

    def on_pinged(self, ctx: Context) -> None:
        # The broker has seen every acknowledgement that was sent before the ping.
        while self._pinged:
            self._forget_oldest()
        self._pinged = None
        self._ping(ctx)

    def _on_durable(self, delivery: _Delivery, ctx: Context) -> None:
        if self.closed:
            return
        delivery.durable = True
        while self._unacknowledged and self._unacknowledged[0].durable:
            first = self._unacknowledged.popleft()
            ctx.send(CLIENT, Acknowledge(self._broker, first.token, first.reason_code))
            self._acknowledged.append(first)
            self._unacknowledged_readings -= len(first.stamp.times_s)
            self._acknowledged_readings += len(first.stamp.times_s)
        self._ping(ctx)

    def _forget_oldest(self) -> None:
        oldest = self._acknowledged.popleft()
        self._acknowledged_readings -= len(oldest.stamp.times_s)
        if self._pinged:
            self._pinged -= 1

    def _ping(self, ctx: Context) -> None:
        if self._pinged is None and self._acknowledged:
            self._pinged = len(self._acknowledged)
            ctx.send(CLIENT, Ping(self._broker))


def _packet_id(token: int) -> int:
    return token & 0xFFFF
