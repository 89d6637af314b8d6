"""The sink node, which stores observations on its own disk, and the messages of its interface.

A dissemination sends `Arrived` and gets `Kept` or `Busy` in reply (see `edge.queues.delivery_queue`). In a
run with a storage tier, the gateway replaces the sink and uses the same messages.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Literal

from msgspec.structs import replace

from edge.events import AuditBegan, Audited, AuditEnded, Copy, FoundStored, Stored
from edge.observation import Observation, Observed, alternate_keys
from underlay.messages import Message, Protocol
from underlay.node import Address, Context, Node, Timer
from underlay.store import Abridged

WHOLE_BYTES_MAX = 16_000_000
"""A simulated sink that holds this much keeps only the size and the fingerprint of further pictures."""
SAMPLE_BYTES_MAX = 1024
"""How much of a dead letter a listing shows."""
UNREADABLE = "#"
"""Prefix of `Unreadable.id`. No observation id starts with it."""


class Kept(Message, frozen=True, array_like=True, tag=2):
    """Reply to `Arrived`: the observation is durable. Duplicates get this reply too."""

    transport = "local"
    id: str


class Busy(Message, frozen=True, array_like=True, tag=4):
    """Reply to `Arrived`: the observation was rejected for lack of space and should be retried."""

    transport = "local"
    id: str
    retry_after_s: float


class Unreadable(Message, frozen=True, array_like=True, tag=5):
    """Reports an undecodable or mislabelled payload to the sink. A gateway stores it as a dead letter."""

    transport = "local"
    door: str
    """The ingest path: `http`, `coap`, `star`, ..."""
    sender: str
    """The source address or topic."""
    reason: str
    sample: bytes
    """The whole payload."""
    id: str = ""
    """If set, the sink replies with `Kept(id)` once the report is durable, or with `Busy`."""
    topic: str = ""
    device: str = ""
    """The device that the topic or the sender's token names, if any."""
    kind: str = ""
    state: Literal["refused", "no-value", ""] = ""
    """What the message says about the device. Empty if it says nothing."""
    is_routine: bool = False
    """Whether a working device may send such a message between its readings."""


class BrokerState(Message, frozen=True, array_like=True, tag=7):
    """Tells a gateway whether the sender is connected to its MQTT broker, for the readiness check."""

    transport = "local"
    connected: bool
    problem: str = ""


class _Durable(Message, frozen=True, array_like=True, tag=3):
    transport = "local"
    id: str
    reply_to: Address
    first: bool
    receipt: str
    key: bytes


class Sink(Node):
    """Stores each observation once, under `Observation.key()`. Duplicates change nothing.

    At `read_back_at_s` on its clock, it traces everything that it holds, and then each further write.
    `whole_pictures` lifts `WHOLE_BYTES_MAX`, for a job that may read them.
    """

    protocol = Protocol("sink")
    _read_back_at_s: float | None = None
    _whole_pictures = False
    _audited = False
    _held_bytes = 0

    def __init__(self, read_back_at_s: float | None = None, *, whole_pictures: bool = False) -> None:
        self._whole_pictures = whole_pictures
        self._read_back_at_s = read_back_at_s

    def on_start(self, ctx: Context) -> None:
        """Trace what the disk holds. A damaged disk raises `Damaged`, and the sink stays down."""
        sequences: dict[str, list[int]] = {}
        for _, data in stored_observations(ctx):
            self._held_bytes += len(data)
            observation_id = Observation.decode(data).id
            sequences.setdefault(observation_id.device, []).append(observation_id.sequence)
        for source, numbers in sequences.items():
            ctx.emit(FoundStored(source, _ranges(numbers)))
        if self._read_back_at_s is not None:
            ctx.set_timer("read-back", max(0.0, self._read_back_at_s - ctx.now))

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        self._audited = True
        ctx.emit(AuditBegan())
        copies = tuple(_copy(key, data) for key, data in stored_observations(ctx))
        ctx.emit(AuditEnded(copies))

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        if isinstance(message, Observed):
            observation = message.observation
            key, is_new = _place_of(ctx, observation)
            if is_new:
                ctx.store.put(key, self._value(ctx, observation))
            # Duplicates wait too, because the original may not be durable yet.
            ctx.when_durable(_Durable(str(observation.id), sender, is_new, message.receipt, key))
        elif isinstance(message, _Durable):
            if message.first:
                ctx.emit(Stored(message.id))
            if self._audited:
                data = ctx.store.get(message.key)
                if data:
                    ctx.emit(Audited((_copy(message.key, data),)))
            ctx.send(message.reply_to, Kept(message.receipt))
        elif isinstance(message, Unreadable) and message.id:
            ctx.send(sender, Kept(message.id))  # the sender has traced it; this sink stores no dead letters

    def _value(self, ctx: Context, observation: Observation) -> bytes:
        """Encode an observation for the disk. Above `WHOLE_BYTES_MAX`, a picture may be abridged."""
        data = observation.encode()
        self._held_bytes += len(data)
        is_surplus = self._held_bytes > WHOLE_BYTES_MAX and len(data) > SAMPLE_BYTES_MAX
        if is_surplus and not self._whole_pictures and getattr(ctx, "accepts_abridged", False):
            fingerprint_only = replace(observation, payload=observation.fingerprint())
            return Abridged(fingerprint_only.encode(), len(data))
        return data


def _place_of(ctx: Context, observation: Observation) -> tuple[bytes, bool]:
    """The key that holds an observation or is free for it, and whether it is free.

    Different contents under the same key are not a duplicate, so both are kept.
    """
    key = observation.key()
    if ctx.store.get(key) is None:
        return key, True
    candidates = [key, *alternate_keys(key, observation.fingerprint(), observation.t_event)]
    for candidate in candidates:
        stored = ctx.store.get(candidate)
        if stored is None:
            return candidate, True
        is_same_time = Observation.decode(stored).t_event == observation.t_event
        if is_same_time and _copy(candidate, stored) == Copy.of(candidate, observation):
            return candidate, False
    return candidates[-1], False


def stored_observations(ctx: Context) -> Iterator[tuple[bytes, bytes]]:
    """The disk's items without the results of jobs."""
    return ((key, data) for key, data in ctx.store.scan() if not key.startswith(b"job:"))


def _copy(key: bytes, data: bytes) -> Copy:
    observation = Observation.decode(data)
    copy = Copy.of(key, observation)
    if isinstance(data, Abridged):
        # An abridged value has the original's fingerprint in place of its payload.
        return copy._replace(digest=observation.payload.hex())
    return copy


def _ranges(numbers: list[int]) -> tuple[tuple[int, int], ...]:
    """Runs of consecutive numbers, as (first, last).

    >>> _ranges([7, 1, 2, 3])
    ((1, 3), (7, 7))
    """
    ranges: list[tuple[int, int]] = []
    for number in sorted(numbers):
        if ranges:
            first, last = ranges[-1]
            if number <= last + 1:  # The number repeats or follows the end of the last range.
                ranges[-1] = (first, number)
                continue
        ranges.append((number, number))
    return tuple(ranges)
