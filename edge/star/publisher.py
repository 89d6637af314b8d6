"""The star's publisher: queues a device's observations, publishes them, and fails over between brokers.

With QoS 1 and 2, an observation stays queued until a broker acknowledges it. The client resends it with DUP
when the session resumes. This node publishes it as a new message after a failover or, with `durable_queue`, a
restart. Subscribers may therefore see duplicates; the sink stores only one. A device cannot recover a message
that the broker acknowledged and then lost. With MQTT 5, it can detect a broker that has lost its
subscriptions (`require_subscriber`).

A publisher uses one broker at a time. It moves to the next after `failover_after` consecutive failures and
returns when a preferred one is back.
"""

from __future__ import annotations

from edge.events import Copied, Discarded
from edge.mqtt.messages import (
    NO_MATCHING_SUBSCRIBERS,
    QUOTA_EXCEEDED,
    REFUSED,
    Connected,
    Disconnected,
    Flush,
    Flushed,
    Forget,
    Publish,
    Published,
    Released,
)
from edge.mqtt.outbox import Entry, Outbox
from edge.mqtt.qos2 import Orphans
from edge.mqtt.session import Session
from edge.observation import Observation, Observed
from edge.queues.device_queue import Lane, Queued
from edge.star.config import PublishConfig
from edge.star.topics import topic_of
from underlay.node import Context


class Publisher:
    """Moves observations from the outbox to the broker in use.

    It takes only those in its `lanes`. The publisher of a second connection serves the others.
    """

    def __init__(
        self,
        config: PublishConfig,
        sessions: dict[str, Session],
        outbox: Outbox,
        lanes: tuple[Lane, ...],
        keep_all: bool,
    ) -> None:
        self.republish_timer = ("unheard", *lanes)
        """After it, refused messages are published again."""
        self._lanes = lanes
        self._config = config
        self._sessions = sessions
        self._brokers = tuple(sessions)
        self._keep_all = keep_all
        """Keep unused connections open, because the device also subscribes."""
        self._active_index = 0
        self._queue = outbox.queue
        self._outbox = outbox
        self._broker_of: dict[int, str] = {}
        """Broker of each entry in flight, by token."""
        qos2_brokers = self._brokers if config.qos == 2 else ()
        self._orphans = Orphans(qos2_brokers)
        self._waiting = False
        """Publishing pauses until `republish_timer` fires."""
        self._probing = False
        """The broker reported no subscribers, so only one message is sent at a time."""
        self._republish_s = 0.0
        """The latest delay before republishing, or 0 if a message has been accepted since."""

    def on_start(self, ctx: Context) -> None:
        self._active.start(ctx)

    def on_message(self, ctx: Context, message: Observed | Published | Released | Flushed) -> None:
        match message:
            case Observed(observation):
                self._enqueue(ctx, observation)
                self._active.open(ctx)  # an observation does not wait for a random start
            case Published():
                self._on_published(ctx, message)
                # Without regular pings, only TCP's acknowledgement shows that the connection works.
                if self._config.qos == 0 and self._sessions[message.broker].reply_timeout_s:
                    ctx.send(self._active.client, Flush(message.broker))
            case Released(broker):
                self._orphans.on_released(broker)
        self._publish(ctx)

    def on_connected(self, ctx: Context, message: Connected) -> None:
        self._orphans.on_connected(message)
        index = self._brokers.index(message.broker)
        is_preferred = index < self._active_index and self._config.return_to_preferred
        # Switch to a preferred broker, or to any that works while the active one is failing.
        if is_preferred or self._active.failures:
            self._switch_to(ctx, index)
        for broker in self._brokers:
            self._close_if_drained(ctx, broker)
        self._publish(ctx)

    def on_disconnected(self, ctx: Context, message: Disconnected) -> None:
        session = self._sessions[message.broker]
        if self._config.qos == 0:
            # The client does not resend QoS 0 messages, so requeue the unsent ones.
            self._requeue(message.broker)
        if session is self._active and session.failures >= self._config.failover_after:
            self._switch_to(ctx, (self._active_index + 1) % len(self._brokers))
        if session is not self._active:
            self._abandon(ctx, message.broker)
            if not self._config.return_to_preferred and not self._keep_all:
                session.close(ctx)
        self._publish(ctx)

    def on_republish_timer(self, ctx: Context) -> None:
        self._waiting = False
        self._publish(ctx)

    @property
    def _active(self) -> Session:
        return self._sessions[self._brokers[self._active_index]]

    def _enqueue(self, ctx: Context, observation: Observation) -> None:
        if len(observation.payload) > self._config.queue_bytes:
            ctx.emit(Discarded(str(observation.id), "too-large"))
            return
        discarded_ids = self._outbox.add(ctx.store, observation, topic_of(observation))
        for observation_id in discarded_ids:
            ctx.emit(Discarded(observation_id, "queue-full"))

    def _publish(self, ctx: Context) -> None:
        session = self._active
        if session.state != "connected" or self._waiting:
            return
        window = min(self._config.in_flight_max, session.receive_maximum)
        # Forgotten QoS 2 exchanges may use up the broker's quota, so release them before publishing.
        if self._orphans.possible_at(session.broker):
            if not self._has_in_flight(session.broker):
                self._orphans.release(ctx, session, window)
            return
        if self._probing:
            window = 1
        while len(self._broker_of) < window:
            queued = self._take(ctx)
            if queued is None:
                return
            entry = queued.item
            self._broker_of[entry.token] = session.broker
            qos, retain = self._config.qos, self._config.retain
            ctx.send(
                session.client, Publish(session.broker, entry.token, entry.topic, entry.payload, qos, retain)
            )

    def _take(self, ctx: Context) -> Queued[Entry] | None:
        """Take the next entry to publish, if there is one."""
        return self._queue.take(*self._lanes)

    def _on_published(self, ctx: Context, message: Published) -> None:
        if self._broker_of.pop(message.token, None) is None:
            return  # already requeued
        self._probing = message.reason_code == NO_MATCHING_SUBSCRIBERS and self._config.require_subscriber
        over_quota = message.reason_code == QUOTA_EXCEEDED
        if over_quota:
            self._orphans.suspect(message.broker)
        if self._probing or over_quota:
            self._republish_later(ctx, message.token)
        else:
            self._republish_s = 0.0
            entry = self._outbox.acknowledge(ctx.store, message.token)
            if entry is not None and message.reason_code >= REFUSED:
                ctx.emit(Discarded(entry.id, "refused"))
            elif entry is not None:
                ctx.emit(Copied(entry.id, message.broker))
        self._close_if_drained(ctx, message.broker)

    def _republish_later(self, ctx: Context, token: int) -> None:
        """Requeue a refused message, and pause publishing."""
        self._queue.put_back([token])
        if not self._waiting or not self._republish_s:  # the refusals of one window count once
            doubled_s = min(2 * self._republish_s, self._config.unheard_retry_max_s)
            self._republish_s = max(self._config.unheard_retry_s, doubled_s)
        self._waiting = True
        ctx.set_timer(self.republish_timer, self._republish_s)

    def _switch_to(self, ctx: Context, index: int) -> None:
        """Switch brokers. The previous one may still acknowledge its messages in flight."""
        self._active_index = index
        self._active.open(ctx)

    def _abandon(self, ctx: Context, broker: str) -> None:
        """Requeue the messages in flight to a broker that is no longer in use."""
        if self._has_in_flight(broker):
            ctx.send(self._active.client, Forget(broker))
            self._orphans.suspect(broker)
            self._requeue(broker)

    def _requeue(self, broker: str) -> None:
        tokens = [token for token, carrier in self._broker_of.items() if carrier == broker]
        for token in tokens:
            del self._broker_of[token]
        self._queue.put_back(tokens)

    def _has_in_flight(self, broker: str) -> bool:
        return broker in self._broker_of.values()

    def _close_if_drained(self, ctx: Context, broker: str) -> None:
        """Disconnect from a less preferred broker once it has acknowledged everything."""
        is_less_preferred = self._brokers.index(broker) > self._active_index
        if is_less_preferred and not self._keep_all and not self._has_in_flight(broker):
            self._sessions[broker].close(ctx)
