"""The star's subscriber: decodes messages, delivers them to the sink, and then acknowledges them.

It stays connected to all brokers. A payload that is invalid or does not match its topic is traced, reported
to the sink and acknowledged, since redelivery would not help. A gateway passes its own `Decode` function, to
accept other topics and formats.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

import msgspec

from edge.events import Delivered, Discarded, MqttSubscribed
from edge.mqtt.messages import (
    CLIENT,
    URGENT_CLIENT,
    Acknowledge,
    Connected,
    Received,
    Subscribe,
    Subscribed,
    topic_matches,
)
from edge.observation import Observation
from edge.queues.deduplication import Receipts, SeenIds
from edge.queues.delivery_queue import DeliveryQueue
from edge.sink import SAMPLE_BYTES_MAX, UNREADABLE, Busy, Kept
from edge.star.config import SubscribeConfig
from edge.star.topics import topic_mismatch
from underlay.node import Address, Context
from underlay.tracing.trace import Malformed

HOPS = 2
"""Overlay hops: publisher to broker, and broker to subscriber."""

QOS0_PENDING_MAX = 1000
"""A subscriber with this many pending observations drops QoS 0 messages, which have no flow control."""
QOS0_PENDING_BYTES_MAX = 32_000_000
"""The same limit for the size of their payloads."""

_TOPIC_CHARS_MAX = 256
"""Topics can have 65,535 bytes, so the trace truncates them."""
SOURCES_CHANGED = "the message was queued before the sources changed, and none finds a reading in it now"

Decode = Callable[[str, bytes, float, float], list[Observation]]
"""Takes a topic, a payload, `ctx.now` and `ctx.unix_now`. Raises msgspec.DecodeError."""


@dataclass(slots=True)
class _Unacknowledged:
    """A received message, and how many of its observations are not durable yet."""

    client: Address
    broker: str
    token: int | None
    remaining: int = 0


class Subscriber:
    """Delivers observations to the sink. A message is acknowledged once all of its contents are durable."""

    def __init__(
        self,
        config: SubscribeConfig,
        client: Address = CLIENT,
        decode: Decode | None = None,
        retained: Decode | None = None,
    ) -> None:
        self._config = config
        self._decode = decode
        self._decode_retained = retained or decode
        self._client = client
        self._seen = SeenIds()
        self._receipts = Receipts()
        self._pending_acks: dict[str, list[_Unacknowledged]] = {}
        """By receipt or `Unreadable.id`: the messages that wait for `Kept`."""
        self._pending_sizes: dict[str, int] = {}
        self._pending_bytes = 0
        self._unreadable = 0
        self._deliveries: DeliveryQueue[Observation] | None = None
        if config.deliver_to:
            self._deliveries = DeliveryQueue(config.deliver_to, load=lambda item: item, may_drop_surplus=True)

    def on_connected(self, ctx: Context, message: Connected, *, urgent: bool = False) -> None:
        """Subscribe on every connection, even if the broker has a session.

        A present session may have no subscriptions. A connection attempt creates an empty one if the broker
        has lost the old one, and the attempt can end before its SUBSCRIBE. Gateways share a client id, so
        that attempt may have been another gateway's, of which this one knows nothing.

        Repeating a subscription is safe. It loses no message (MQTT 5, 3.8.4), and the broker sends retained
        messages only if the subscription is new (`Subscribe`). MQTT 3.1.1 sends them again; they are then
        recognised by their ids.
        """
        for filter_ in dict.fromkeys(self._config.urgent_filters if urgent else self._config.filters):
            request = Subscribe(message.broker, filter_, self._config.qos, self._config.identifier)
            ctx.send(URGENT_CLIENT if urgent else self._client, request)

    def on_message(
        self, ctx: Context, message: Received | Kept | Busy | Subscribed, *, urgent: bool = False
    ) -> None:
        """With `urgent`, the message has come over the connection for urgent readings."""
        match message:
            case Subscribed() if self._config.announce:
                distinct_filters = list(dict.fromkeys(self._config.filters))
                if message.filter == distinct_filters[-1]:  # the broker answers in order
                    ctx.emit(MqttSubscribed(message.broker))
            case Received():
                self._on_received(ctx, message, urgent=urgent)
            case Kept(id):
                if self._deliveries:
                    self._deliveries.on_kept(ctx, id)
                self._pending_bytes -= self._pending_sizes.pop(id, 0)
                for pending in self._pending_acks.pop(id, ()):
                    pending.remaining -= 1
                    self._acknowledge_if_durable(ctx, pending)
            case Busy():
                if self._deliveries:
                    self._deliveries.on_busy(ctx, message)

    def on_retry_timer(self, ctx: Context) -> None:
        if self._deliveries:
            self._deliveries.on_timer(ctx)

    def _on_received(self, ctx: Context, message: Received, *, urgent: bool) -> None:
        pending = _Unacknowledged(URGENT_CLIENT if urgent else self._client, message.broker, message.token)
        if not urgent and self._is_urgent_copy(message):
            self._acknowledge_if_durable(ctx, pending)
            return
        full = len(self._pending_acks) >= QOS0_PENDING_MAX or self._pending_bytes >= QOS0_PENDING_BYTES_MAX
        # A message without a token needs no acknowledgement, so withholding one cannot slow the broker down.
        must_drop = full and message.token is None
        try:
            observations = self._read(ctx, message)
        except msgspec.DecodeError as error:
            observations = []
            ctx.emit(Malformed(message.topic[:_TOPIC_CHARS_MAX], str(error)[:SAMPLE_BYTES_MAX]))
            if not must_drop:
                self._on_unreadable(ctx, message, str(error), pending)
        for observation in observations:
            if must_drop:
                ctx.emit(Discarded(str(observation.id), "queue-full"))
            # MQTT 3.1.1 echoes a device's own messages. A device with a sink publishes none.
            elif self._deliveries or observation.id.device != ctx.device:
                self._deliver(ctx, observation, pending)
        self._acknowledge_if_durable(ctx, pending)

    def _is_urgent_copy(self, message: Received) -> bool:
        """Whether the other connection gets this message too. It lacks those queued under other settings."""
        if message.subscriptions and self._config.identifier not in message.subscriptions:
            return False
        return any(topic_matches(filter_, message.topic) for filter_ in self._config.urgent_filters)

    def _read(self, ctx: Context, message: Received) -> list[Observation]:
        decode = self._decode_retained if message.retain else self._decode
        if decode:
            observations = decode(message.topic, message.payload, ctx.now, ctx.unix_now)
            if not observations and self._is_from_earlier_sources(message):
                raise msgspec.DecodeError(SOURCES_CHANGED)
            return observations
        observation = Observation.decode(message.payload)
        problem = topic_mismatch(observation, message.topic)
        if problem:
            raise msgspec.DecodeError(problem)
        return [observation]

    def _is_from_earlier_sources(self, message: Received) -> bool:
        """Whether a message was queued before the sources changed. Empty and retained ones do not count."""
        if not message.payload or message.retain:
            return False
        identifier = self._config.identifier
        return identifier != 0 and identifier not in message.subscriptions

    def _deliver(self, ctx: Context, observation: Observation, pending: _Unacknowledged) -> None:
        if self._seen.add(observation.id):
            ctx.emit(Delivered(str(observation.id), HOPS))
        if self._deliveries:
            # A known id may be a retry or a reused number. The sink compares the contents.
            receipt = self._receipts.of(observation, self._pending_acks)
            if receipt not in self._pending_sizes:
                self._pending_sizes[receipt] = len(observation.payload)
                self._pending_bytes += len(observation.payload)
            self._wait_for(receipt, pending)
            self._deliveries.offer(ctx, observation, observation, receipt)

    def _on_unreadable(self, ctx: Context, message: Received, reason: str, pending: _Unacknowledged) -> None:
        if not self._deliveries:
            return
        self._unreadable += 1
        report_id = f"{UNREADABLE}{self._unreadable}"
        self._wait_for(report_id, pending)
        self._pending_sizes[report_id] = len(message.payload)
        self._pending_bytes += len(message.payload)
        self._deliveries.report(ctx, report_id, message.topic, reason, message.payload)

    def _wait_for(self, receipt: str, pending: _Unacknowledged) -> None:
        messages = self._pending_acks.setdefault(receipt, [])
        if pending.token is not None:
            pending.remaining += 1
            messages.append(pending)

    def _acknowledge_if_durable(self, ctx: Context, pending: _Unacknowledged) -> None:
        if pending.token is not None and not pending.remaining:
            ctx.send(pending.client, Acknowledge(pending.broker, pending.token))
