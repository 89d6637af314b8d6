"""The gossip node of a sleeping device: it hands its queue over to one awake neighbour (`custody`).

It is no member of the overlay, and receives only answers. One request is outstanding at a time, which suits
half-duplex radios and LoRaWAN's receive windows. A request is a batch of small items, or else a burst of
chunks of the oldest large item. The answer to a burst lists the chunks that the neighbour lacks, so a
transfer resumes after a sleep, and starts again if the neighbour has restarted.

An *item* is one observation. A *stream* is a run of consecutively numbered items from one device
(`messages`).

The sleeper numbers its items itself. An item that two neighbours accept is therefore delivered once.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

import msgspec

from edge.events import Discarded
from edge.gossip.item_store import split
from edge.gossip.messages import (
    GOSSIP_PROTOCOL,
    IP_UDP_BYTES,
    ITEMS_MAX,
    Handover,
    HandoverChunk,
    ItemId,
    Receipt,
    StreamId,
)
from edge.observation import Observation, Observed
from edge.queues.device_queue import QUEUE_BYTES, URGENT_LANES, DeviceQueue, Lane, Queued
from edge.sleeping.cycle import Backlog, ConfirmedParts, SleepingNode
from underlay.messages import Message
from underlay.node import Address, Context, Timer, address, device_of
from underlay.retry import RetryPolicy, RetryTimer
from underlay.support.bounded import BoundedMap
from underlay.tracing.holdings import Holding

RESEND = "resend"
ANSWER_S_MIN = 0.3
TRIES, TRIES_IN_TRANSFER = 2, 6
"""Unanswered requests before the next neighbour is tried.

The limit is higher during a transfer, because switching wastes the chunks that the neighbour already has.
"""
RETURN_WAKES = 16
"""After this many wake-ups with another neighbour, the best one is tried again."""
_CEILING_FLOORS = 8
_WINDOW_GROWTH = 4
_REQUESTS_MAX = 64


class Uplink(msgspec.Struct, frozen=True):
    """The hop to an awake neighbour."""

    peer: str
    round_trip_s: float = 0.0
    """Round-trip time of a small packet and its answer."""
    byte_s: float = 0.0
    """Time for which a byte blocks the sender, duty cycle included."""
    window_parts: int = 16
    """Limit on the chunks of a burst."""


class SleeperConfig(msgspec.Struct, frozen=True):
    """Settings of one sleeping gossip node."""

    uplinks: tuple[Uplink, ...]
    """In order of preference."""
    part_bytes: int = 1024
    """Size of a chunk, and limit on the data of a batch."""
    queue_bytes: int = QUEUE_BYTES
    urgent_kinds: frozenset[str] = frozenset()


_Chunks = list[bytes]


@dataclass(slots=True)
class _Transfer:
    """A batch or a large item that has been numbered. It does not change until it is acknowledged."""

    first: ItemId
    entries: list[Queued[_Chunks]]
    lacking: dict[str, list[int]] = field(default_factory=dict)
    """The chunks that each neighbour lacked in its last answer."""
    second_copy: bool = False
    """Whether a neighbour that seems cut off has accepted the data. It then goes to one more neighbour."""


class _Request(NamedTuple):
    transfer: _Transfer
    sent_s: float
    size_bytes: int


class GossipSleeper(SleepingNode):
    """Queues observations until a neighbour has them on its disk."""

    protocol = GOSSIP_PROTOCOL

    def __init__(self, config: SleeperConfig) -> None:
        self._config = config
        self._queue = DeviceQueue[_Chunks](config.queue_bytes, urgent_kinds=config.urgent_kinds)
        self._confirmed = ConfirmedParts()
        self._batch: _Transfer | None = None
        self._chunked: _Transfer | None = None
        self._stream = StreamId("", 0)
        self._next_numbers = Counter[StreamId]()
        self._progress = 0
        self._in_flight_bytes = 0
        self._last_bytes = 0
        """The size of the last packet sent."""
        self._uplinks = deque(config.uplinks)
        """The uplink in use comes first."""
        self._timers = {uplink.peer: _timer_of(uplink) for uplink in config.uplinks}
        self._requests = BoundedMap[int, _Request](_REQUESTS_MAX)
        """The requests since the last answer, by serial.

        They are kept during sleep, because a gateway may delay an answer until the next wake-up.
        """
        self._tries = 0
        """The number of unanswered requests that were sent in this wake-up."""
        self._serial = 0
        self._unanswered = 0
        self._wakes_away = 0
        self._woke_s = 0.0
        self._window = 1
        self._awake = False

    def on_start(self, ctx: Context) -> None:
        self._begin_stream(ctx)
        self._serial = ctx.rng.getrandbits(16)  # so that answers to an earlier incarnation are ignored

    def in_memory(self) -> Iterator[Holding]:
        yield Holding(self._queue.ids())

    def backlog(self) -> Backlog:
        return Backlog(len(self._queue), self._progress, self._in_flight_bytes)

    def on_wake(self, ctx: Context) -> None:
        self._awake = True
        self._woke_s = ctx.now
        self._window = 1
        self._confirmed = ConfirmedParts()
        if self._chunked:
            # Take the unfinished item again, which `on_sleep` has put back.
            self._queue.take(self._chunked.entries[0].lane)
        self._wakes_away += 1
        in_transfer = self._batch is not None or self._chunked is not None
        if self._wakes_away >= RETURN_WAKES and not in_transfer:
            self._uplinks = deque(self._config.uplinks)
            self._wakes_away = 0
        self._send(ctx)

    def on_sleep(self, ctx: Context) -> None:
        if self._tries:
            self._on_silence()
        self._awake = False
        self._in_flight_bytes = 0
        self._tries = 0
        self._last_bytes = 0
        # Put the unfinished item back at the front of its lane, where a full queue may discard it.
        if self._chunked:
            self._queue.put_back([self._chunked.entries[0].number])
        ctx.cancel_timer(RESEND)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        if isinstance(message, Observed):
            self._enqueue(ctx, message.observation)
            if self._awake and not self._tries:
                self._send(ctx)
        elif isinstance(message, Receipt) and self._tries and device_of(sender) in self._timers:
            self._on_receipt(ctx, device_of(sender), message)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        self._timers[self._uplinks[0].peer].on_timeout()
        self._on_silence()
        self._send(ctx)

    def _begin_stream(self, ctx: Context) -> None:
        self._stream = StreamId(ctx.device, ctx.rng.getrandbits(32))
        self._next_numbers.clear()

    def _enqueue(self, ctx: Context, observation: Observation) -> None:
        chunks = split(observation.encode(), self._config.part_bytes)
        if not chunks:
            ctx.emit(Discarded(str(observation.id), "too-large"))
            return
        self._queue.add(observation, chunks, parts=len(chunks))
        for entry in self._queue.trim():
            ctx.emit(Discarded(entry.id, "queue-full"))
            if self._chunked and entry in self._chunked.entries:
                self._chunked = None
                self._requests.clear()
                self._begin_stream(ctx)  # The discarded item would leave a gap in the old stream.

    def _on_silence(self) -> None:
        self._window = 1
        self._unanswered += 1
        transfer_begun = self._chunked is not None and self._uplinks[0].peer in self._chunked.lacking
        tries_max = TRIES_IN_TRANSFER if transfer_begun else TRIES
        if self._unanswered >= tries_max:
            self._change_neighbour()

    def _change_neighbour(self) -> None:
        self._uplinks.rotate(-1)
        self._unanswered = self._wakes_away = 0

    def _on_receipt(self, ctx: Context, peer: str, receipt: Receipt) -> None:
        if receipt.serial not in self._requests:
            self._poll(ctx)
            return
        transfer, sent_s, size_bytes = self._requests[receipt.serial]
        self._requests.clear()
        self._unanswered = self._tries = 0
        while self._uplinks[0].peer != peer:  # Return to this neighbour: it was slow, not dead.
            self._uplinks.rotate()
        # Sample the round trip without the time for sending, unless the device has slept in between.
        if sent_s >= self._woke_s:
            sending_s = size_bytes * self._uplinks[0].byte_s
            self._timers[peer].on_answer(max(0.0, ctx.now - sent_s - sending_s))
        if receipt.cut_off and not transfer.second_copy and len(self._uplinks) > 1:
            transfer.second_copy = True
            self._progress += 1
            self._change_neighbour()
        elif receipt.first_lacking is None:
            self._complete(transfer)
        else:
            self._on_incomplete(peer, transfer, receipt)
        self._window = min(self._uplinks[0].window_parts, _WINDOW_GROWTH * self._window)
        previous_packet_bytes = self._last_bytes
        request_bytes = self._send(ctx)
        self._in_flight_bytes = previous_packet_bytes + request_bytes

    def _on_incomplete(self, peer: str, transfer: _Transfer, receipt: Receipt) -> None:
        entry = transfer.entries[0]
        chunk_count = len(entry.item)
        lacking_before = transfer.lacking.get(peer, range(chunk_count))
        transfer.lacking[peer] = receipt.lacking(chunk_count)
        new_chunks = len(lacking_before) - len(transfer.lacking[peer])
        if new_chunks <= 0:
            return
        if self._confirmed.add(peer, entry.number, confirmed=new_chunks, parts=chunk_count):
            self._progress += 1
        else:
            self._change_neighbour()

    def _poll(self, ctx: Context) -> None:
        """Send an empty handover to collect a receipt that may be queued behind an outdated one.

        A LoRaWAN class A device receives one frame for each frame that it sends. Repeating the request
        instead would add another receipt to the gateway's queue, which would then never drain.
        """
        size_bytes = self._requests[self._serial].size_bytes
        unused = ItemId(self._stream, self._next_numbers[self._stream])
        size_bytes += self._transmit(ctx, Handover(unused, (), self._serial))
        self._in_flight_bytes += size_bytes
        self._await_answer(ctx, size_bytes)

    def _complete(self, transfer: _Transfer) -> None:
        self._progress += 1
        for entry in transfer.entries:
            self._queue.remove(entry)
        if transfer is self._batch:
            self._batch = None
        else:
            self._chunked = None

    def _send(self, ctx: Context) -> int:
        """Send the next request, if there is one. Returns its size in bytes."""
        transfer = self._next_transfer() if self._uplinks else None
        if transfer is None:
            ctx.cancel_timer(RESEND)
            return 0
        uplink = self._uplinks[0]
        self._serial = (self._serial + 1) & 0xFFFF
        # The duty cycle may still block the radio because of the last packet, although it was answered.
        blocked_bytes = 0 if self._tries else self._last_bytes
        size_bytes = sum(self._transmit(ctx, message) for message in self._messages(transfer, uplink.peer))
        self._requests.put(self._serial, _Request(transfer, ctx.now, size_bytes))
        self._await_answer(ctx, blocked_bytes + size_bytes)
        self._tries += 1
        return size_bytes

    def _transmit(self, ctx: Context, message: Message) -> int:
        _, _, node_name = ctx.address.partition("/")
        ctx.send(address(self._uplinks[0].peer, node_name), message)
        self._last_bytes = IP_UDP_BYTES + GOSSIP_PROTOCOL.size(message)
        return self._last_bytes

    def _await_answer(self, ctx: Context, size_bytes: int) -> None:
        uplink = self._uplinks[0]
        wait_s = self._timers[uplink.peer].wait_s(ctx.rng)
        ctx.set_timer(RESEND, size_bytes * uplink.byte_s + wait_s)

    def _messages(self, transfer: _Transfer, peer: str) -> list[Message]:
        if transfer is self._batch:
            data = tuple(entry.item[0] for entry in transfer.entries)
            return [Handover(transfer.first, data, self._serial)]
        chunks = transfer.entries[0].item
        # Send one window of the chunks that the neighbour lacks. Before its first answer, it lacks them all.
        lacking = transfer.lacking.get(peer) or range(len(chunks))
        burst = lacking[: self._window]
        messages: list[Message] = []
        for index in burst:
            # Only the last chunk of a burst asks for a receipt.
            serial = self._serial if index == burst[-1] else None
            messages.append(HandoverChunk(transfer.first, index, len(chunks), chunks[index], serial))
        return messages

    def _next_transfer(self) -> _Transfer | None:
        """Choose what to send next. Small items go first, so that a photograph does not delay them."""
        if not self._batch and (entry := self._queue.first(Lane.URGENT, Lane.READINGS)):
            self._batch = self._numbered(self._take_batch(entry.lane))
        if not (self._batch or self._chunked):
            entry = self._queue.take(Lane.LONG_URGENT, Lane.LONG_READINGS, Lane.PHOTOGRAPHS)
            if entry:
                self._chunked = self._numbered([entry])
        return self._batch or self._chunked

    def _take_batch(self, lane: Lane) -> list[Queued[_Chunks]]:
        entries: list[Queued[_Chunks]] = []
        room_bytes = self._config.part_bytes
        while len(entries) < ITEMS_MAX:
            entry = self._queue.first(lane)
            if entry is None or len(entry.item[0]) > room_bytes:
                break
            self._queue.take(lane)
            entries.append(entry)
            room_bytes -= len(entry.item[0])
        return entries

    def _numbered(self, entries: list[Queued[_Chunks]]) -> _Transfer:
        """Assign item numbers. This happens just before sending, so that earlier discards leave no gaps."""
        stream = self._stream.urgent_twin() if entries[0].lane in URGENT_LANES else self._stream
        first = ItemId(stream, self._next_numbers[stream])
        self._next_numbers[stream] += len(entries)
        return _Transfer(first, entries)


def _timer_of(uplink: Uplink) -> RetryTimer:
    floor_s = max(ANSWER_S_MIN, 1.5 * uplink.round_trip_s)
    return RetryTimer(RetryPolicy(floor_s=floor_s, ceiling_s=_CEILING_FLOORS * floor_s))
