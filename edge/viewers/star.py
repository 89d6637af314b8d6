"""Viewers of the star read from the brokers, over an MQTT connection of their own.

`StarViewers` cost one transfer for each request, and `SubscribedViewers` one for each observation.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from contextlib import suppress

import msgspec

from edge.mqtt.messages import Connected, Disconnected, Ping, Pinged, Received, Subscribe, Unsubscribe
from edge.mqtt.session import Session, SessionConfig
from edge.observation import Observation
from edge.star.topics import topic_for
from edge.viewers.node import RETRY_S, Request, Series, Viewers
from underlay.messages import Message
from underlay.node import Address, Context, Timer

CLIENT = "@mqtt-viewers"
"""A second client, because the model has only one TCP connection from a client to a broker."""


class StarViewers(Viewers):
    """Reads a retained message for each request, by subscribing and unsubscribing at once.

    MQTT does not say that a topic has no retained message. So a slow read is followed by a ping. If the
    ping's response comes first, there was no message.
    """

    def __init__(
        self, requests: Sequence[Request], deadline_s: float, brokers: Sequence[str], session: SessionConfig
    ) -> None:
        super().__init__(requests, deadline_s)
        self._sessions = {broker: Session(broker, session, CLIENT) for broker in brokers}
        self._asked_at: dict[Series, str] = {}
        """The broker of each unanswered read."""
        self._pings: dict[str, deque[Series]] = {broker: deque() for broker in brokers}
        self._slow: set[Series] = set()
        """The unanswered reads that a ping follows."""

    def on_start(self, ctx: Context) -> None:
        super().on_start(ctx)
        for session in self._sessions.values():
            session.start(ctx)

    def fetch(self, ctx: Context, series: Series) -> None:
        connected = [broker for broker, session in self._sessions.items() if session.state == "connected"]
        if not connected:
            self.retry(ctx, series)
            return
        # If one broker had nothing, the other one is next.
        broker = min(connected, key=lambda broker: broker == self._asked_at.get(series))
        self._asked_at[series] = broker
        topic = topic_for(series.source, series.kind)
        ctx.send(CLIENT, Subscribe(broker, topic, qos=0))
        ctx.send(CLIENT, Unsubscribe(broker, (topic,)))
        ctx.set_timer(("slow", series), RETRY_S)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        match message:
            case Received():
                with suppress(msgspec.DecodeError):  # a user's program may publish anything
                    observation = Observation.decode(message.payload)
                    self._end_read(ctx, Series.of(observation))
                    self.answer(ctx, observation)
            case Pinged(broker) if self._pings[broker]:
                series = self._pings[broker].popleft()
                if series in self._slow:
                    self._slow.remove(series)
                    self.retry(ctx, series, after_s=0.0)
            case Connected(broker):
                self._sessions[broker].on_connected(ctx, message)
            case Disconnected(broker):
                self._sessions[broker].on_disconnected(ctx, message)
                self._pings[broker].clear()
                for series, asked_at in list(self._asked_at.items()):
                    if asked_at == broker:
                        self._end_read(ctx, series)
                        self.retry(ctx, series, after_s=0.0)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        match timer:
            case ("slow", Series() as series):
                broker = self._asked_at[series]
                self._slow.add(series)
                self._pings[broker].append(series)
                ctx.send(CLIENT, Ping(broker))
            case ("connect", str(broker)):
                self._sessions[broker].on_retry(ctx)
            case _:
                super().on_timer(ctx, timer)

    def _end_read(self, ctx: Context, series: Series) -> None:
        ctx.cancel_timer(("slow", series))
        self._asked_at.pop(series, None)
        self._slow.discard(series)


class SubscribedViewers(Viewers):
    """Subscribes to a series at its first request, and from then on answers with the newest message.

    It subscribes at all brokers, because a publisher may use any of them. A broker that the publisher has
    left still retains an older message, which may arrive first. So a ping follows each of these
    subscriptions, and the first answer waits for all responses, or else for the next retry.
    """

    def __init__(
        self, requests: Sequence[Request], deadline_s: float, brokers: Sequence[str], session: SessionConfig
    ) -> None:
        super().__init__(requests, deadline_s)
        self._sessions = {broker: Session(broker, session, CLIENT) for broker in brokers}
        self._newest: dict[Series, Observation | None] = {}
        """Has an entry for each subscription."""
        self._pings: dict[str, deque[Series]] = {broker: deque() for broker in brokers}
        """The series of which each broker may still send a retained message."""

    def on_start(self, ctx: Context) -> None:
        super().on_start(ctx)
        for session in self._sessions.values():
            session.start(ctx)

    def fetch(self, ctx: Context, series: Series) -> None:
        if series not in self._newest:
            self._newest[series] = None
            connected = [broker for broker, session in self._sessions.items() if session.state == "connected"]
            for broker in connected:
                self._subscribe(ctx, broker, series)
                if len(connected) > 1:
                    self._pings[broker].append(series)
                    ctx.send(CLIENT, Ping(broker))
        newest = self._newest[series]
        if newest is None:
            self.retry(ctx, series, after_s=min(RETRY_S, self.deadline_s / 2))
        else:
            self.answer(ctx, newest)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        match message:
            case Received():
                with suppress(msgspec.DecodeError):  # a user's program may publish anything
                    self._on_observation(ctx, Observation.decode(message.payload))
            case Pinged(broker) if self._pings[broker]:
                self._answer_if_complete(ctx, self._pings[broker].popleft())
            case Connected(broker):
                self._sessions[broker].on_connected(ctx, message)
                for series in self._newest:
                    self._subscribe(ctx, broker, series)
            case Disconnected(broker):
                self._sessions[broker].on_disconnected(ctx, message)
                while self._pings[broker]:
                    self._answer_if_complete(ctx, self._pings[broker].popleft())

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        match timer:
            case ("connect", str(broker)):
                self._sessions[broker].on_retry(ctx)
            case _:
                super().on_timer(ctx, timer)

    def _subscribe(self, ctx: Context, broker: str, series: Series) -> None:
        ctx.send(CLIENT, Subscribe(broker, topic_for(series.source, series.kind), qos=0))

    def _on_observation(self, ctx: Context, observation: Observation) -> None:
        series = Series.of(observation)
        if series not in self._newest:
            return  # A user's program published it under another series' topic.
        newest = self._newest[series]
        if newest is None or observation.id.sequence > newest.id.sequence:
            self._newest[series] = observation
            self._answer_if_complete(ctx, series)

    def _answer_if_complete(self, ctx: Context, series: Series) -> None:
        newest = self._newest[series]
        if newest is not None and not any(series in pending for pending in self._pings.values()):
            self.answer(ctx, newest)
