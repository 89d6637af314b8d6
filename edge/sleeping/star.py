"""The star's publisher on a sleeping device. `cycle` decides when it wakes and when it gives up.

It resumes its session, sends its queue and disconnects. It differs from an awake publisher in three ways:

- Small messages go first, and large ones singly, so a photograph that cannot pass blocks no reading.
  A full queue discards the large ones first.
- It counts failures across wake-ups, and stays with the broker that works. Trying a dead preferred broker
  would cost a timeout in every wake-up, and the subscribers read from all brokers anyway.
- With QoS 0 it stays awake until TCP has delivered its messages. It disconnects without waiting for that.

It opens each of two connections (`edge.star.node`) only when it has something to send over it.

With `keep_connection` it does not disconnect, as firmware for a cellular modem often does not. The broker or
a NAT may end the connection meanwhile. The next wake-up then gets a reset or no answer, and connects again.
It does not try a connection that has been silent for longer than the broker waits.
"""

from __future__ import annotations

from edge.mqtt.messages import (
    CLIENT,
    URGENT_CLIENT,
    Connected,
    Disconnect,
    Disconnected,
    Flush,
    Flushed,
    Published,
    Released,
)
from edge.mqtt.model_client import SILENCE_KEEPALIVES
from edge.mqtt.outbox import Entry, Outbox
from edge.mqtt.session import Session
from edge.observation import Observed
from edge.queues.device_queue import Lane, Queued
from edge.sleeping.cycle import Backlog, SleepingNode
from edge.star.config import PublishConfig, StarConfig
from edge.star.node import Star
from edge.star.publisher import Publisher
from underlay.messages import Message
from underlay.node import Address, Context


class SleepingStar(Star, SleepingNode):
    """A `Star` that only publishes, and only between `on_wake` and `on_sleep`."""

    _prefers_readings = True

    def __init__(self, config: StarConfig, *, keep_connection: bool = False) -> None:
        assert config.publish, "a sleeping device only publishes"
        self.disconnects = not keep_connection
        self._sleepers: list[_SleepingPublisher] = []
        super().__init__(config)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        if isinstance(message, Connected | Disconnected):
            sessions = self._sessions[URGENT_CLIENT if sender == URGENT_CLIENT else CLIENT]
            if sessions[message.broker].state == "idle":
                return  # sent before the client saw our Disconnect
        super().on_message(ctx, sender, message)

    def on_wake(self, ctx: Context) -> None:
        for sleeper in self._sleepers:
            sleeper.on_wake(ctx)

    def on_sleep(self, ctx: Context) -> None:
        for sleeper in self._sleepers:
            sleeper.on_sleep(ctx)

    def backlog(self) -> Backlog:
        backlogs = [sleeper.backlog() for sleeper in self._sleepers]
        return Backlog(*map(sum, zip(*backlogs, strict=True)))

    def _publisher(
        self, config: PublishConfig, sessions: dict[str, Session], outbox: Outbox, lanes: tuple[Lane, ...]
    ) -> Publisher:
        sleeper = _SleepingPublisher(config, sessions, outbox, lanes, keep_connection=not self.disconnects)
        self._sleepers.append(sleeper)
        return sleeper


class _SleepingPublisher(Publisher):
    def __init__(
        self,
        config: PublishConfig,
        sessions: dict[str, Session],
        outbox: Outbox,
        lanes: tuple[Lane, ...],
        *,
        keep_connection: bool,
    ) -> None:
        super().__init__(config, sessions, outbox, lanes, keep_all=False)
        self._failures = self._progress = 0
        self._unconfirmed: list[int] = []
        """Sizes of the QoS 0 messages that may still be in TCP's buffer."""
        self._large_in_flight = False
        self._keeps_connection = keep_connection
        self._asleep = True
        self._sent_s = 0.0
        """When it last published, which is when the broker began to wait."""

    def on_start(self, ctx: Context) -> None:
        """It starts asleep."""

    def on_wake(self, ctx: Context) -> None:
        self._asleep = False
        if ctx.now - self._sent_s >= SILENCE_KEEPALIVES * self._active.keepalive_s:
            self._active.close(ctx, abort=True)
        if self._queued:
            self._active.open(ctx)
        self._publish(ctx)

    def on_sleep(self, ctx: Context) -> None:
        self._asleep = True
        gave_up = bool(self.backlog().observations)
        if self._unconfirmed and self._active.state == "idle":
            # It has disconnected, but TCP is still trying.
            ctx.send(self._active.client, Disconnect(self._active.broker, abort=True))
        if gave_up or not self._keeps_connection or self._active.state != "connected":
            self._active.close(ctx, abort=gave_up)
        ctx.cancel_timer(self.republish_timer)
        self._waiting = False
        if gave_up:
            self._on_failure(ctx)

    def backlog(self) -> Backlog:
        observations = self._queued + len(self._unconfirmed)
        in_flight_bytes = sum(self._unconfirmed)
        if self._active.state == "connected":
            in_flight_bytes += self._in_flight_bytes()
        return Backlog(observations, self._progress, in_flight_bytes)

    def on_message(self, ctx: Context, message: Observed | Published | Released | Flushed) -> None:
        backlog_before = self.backlog().observations
        bytes_before = self._in_flight_bytes()
        match message:
            case Observed(observation):
                self._enqueue(ctx, observation)
                backlog_before = 0  # dropping from a full queue is no progress
                if not self._asleep and not self._unconfirmed:
                    self._active.open(ctx)
            case Published(token=token) if token in self._broker_of:
                self._on_published(ctx, message)
                if self._config.qos == 0:
                    # The message's size is the amount by which the bytes in flight have just fallen.
                    self._on_written(ctx, bytes_before - self._in_flight_bytes())
            case Released(broker):
                self._orphans.on_released(broker)
            case Flushed() if self._unconfirmed:
                self._unconfirmed.clear()
                if self._queued:  # An observation may have come after it disconnected.
                    self._active.open(ctx)
        if self.backlog().observations < backlog_before:
            self._progress += 1
            self._failures = 0
        self._publish(ctx)

    def on_connected(self, ctx: Context, message: Connected) -> None:
        self._orphans.on_connected(message)
        self._publish(ctx)

    def on_disconnected(self, ctx: Context, message: Disconnected) -> None:
        if self._asleep or not self.backlog().observations:  # An unused connection has ended.
            self._active.close(ctx)
            return
        self._on_failure(ctx)
        self._active.open(ctx)

    @property
    def _queued(self) -> int:
        """How many observations wait or are in flight."""
        return self._queue.count_waiting(*self._lanes) + len(self._broker_of)

    def _on_written(self, ctx: Context, size_bytes: int) -> None:
        self._unconfirmed.append(size_bytes)
        if not self._broker_of:
            ctx.send(self._active.client, Flush(self._active.broker))
        if not self._queued and not self._keeps_connection:
            self._active.close(ctx)

    def _on_failure(self, ctx: Context) -> None:
        """Count a failed connection, and fail over after enough of them.

        With QoS 1 or 2 and the same broker, small messages stay in the session, which resends them first when
        it resumes. Other messages in flight are requeued.
        """
        session = self._active
        self._unconfirmed.clear()
        self._failures += 1
        if self._failures >= self._config.failover_after and len(self._brokers) > 1:
            session.close(ctx)
            self._active_index = (self._active_index + 1) % len(self._brokers)
            self._failures = 0
        failed_over = session is not self._active
        if failed_over or self._config.qos == 0 or self._large_in_flight:
            self._abandon(ctx, session.broker)

    def _in_flight_bytes(self) -> int:
        return sum(len(self._queue.in_flight[token].item.payload) for token in self._broker_of)

    def _take(self, ctx: Context) -> Queued[Entry] | None:
        if self._asleep:
            return None
        if self._unconfirmed:  # Wait until TCP has delivered the QoS 0 messages.
            return None
        if self._broker_of and self._large_in_flight:  # Wait until the large message is through.
            return None
        queued = self._queue.first(*self._lanes)
        # A photograph starts only if no reading waits and nothing is in flight.
        if queued is None or (queued.lane is Lane.PHOTOGRAPHS and self._broker_of):
            return None
        self._large_in_flight = queued.lane is Lane.PHOTOGRAPHS
        self._sent_s = ctx.now
        return self._queue.take(queued.lane)
