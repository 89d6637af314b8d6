"""The node behind the MQTT port (`listener`). It stores the readings that clients publish.

A *stamp* has the times that a message's readings were given, so that a redelivery gets the same keys
(`intake`).
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import count

from edge.mqtt.client_packets import Publication
from edge.sink import Busy, Kept
from gateway.ingest.mqtt.intake import NAME, STORE_LANES, Contents, Intake, Origin, Stamp
from gateway.ingest.mqtt.session_runs import Exchange, SessionRuns
from gateway.ingest.mqtt.topics import DeviceTopics
from gateway.messages import NODE, Ignored, Judged
from gateway.observations.formats.source import Source
from gateway.observations.validation import Limits
from kv.client import Client
from kv.messages import CLIENT_MESSAGES
from underlay.messages import Message, Protocol
from underlay.node import Address, Context, Node, Timer, address
from underlay.security.credentials import Principal
from underlay.support.bounded import BoundedMap

_EXCHANGES_MAX = 20_000


class Submitted(Message, frozen=True, array_like=True, tag=1):
    """A client has published a message. The reply is `Decided`."""

    transport = "local"
    token: int
    client: bytes
    publication: Publication
    principal: Principal
    origin: Origin = Origin.LIVE
    is_unheard: bool = False
    """It will be acknowledged, but neither a source nor a subscriber takes its topic."""


class Oversized(Message, frozen=True, array_like=True, tag=5):
    """The port has refused a message without reading more than its topic."""

    transport = "local"
    topic: str
    principal: Principal
    reason: str


class Decided(Message, frozen=True, array_like=True, tag=2):
    """The message is durable, unless `refusal` says why nothing of it is stored."""

    transport = "local"
    token: int
    refusal: str = ""
    is_forbidden: bool = False
    """The kind of refusal: True if the token forbids the message, False if the message is too large."""


class Completed(Message, frozen=True, array_like=True, tag=3):
    """The client may now use this packet identifier for a new message, even one with the same contents."""

    transport = "local"
    client: bytes
    packet_id: int


class SessionStarted(Message, frozen=True, array_like=True, tag=4):
    """The client has connected, and has not resumed a session."""

    transport = "local"
    client: bytes


class LocalIngest(Node):
    """Stores published messages, and recognises those that a client resends after reconnecting.

    A resent message usually has the DUP flag. With QoS 2, a repeated packet identifier is enough (MQTT 5,
    4.3.3), but only within one session: a board that restarts with a clean session reuses the identifier for
    its next reading.
    """

    protocol = Protocol(NAME, *CLIENT_MESSAGES)

    def __init__(
        self, connect: Callable[[int], Client[Context]], sources: Sequence[Source], limits: Limits
    ) -> None:
        self._client = connect(STORE_LANES)
        self._intake = Intake(sources, self._client, orders_states=False)
        self._runs = SessionRuns()
        self._topics = DeviceTopics(sources)
        self._limits = limits
        self._stamps = BoundedMap[Exchange, tuple[Stamp, int | None]](_EXCHANGES_MAX)
        """By client and packet identifier. With QoS 2, the session's number accompanies the stamp."""
        self._sessions = BoundedMap[bytes, int](_EXCHANGES_MAX)
        self._session_numbers = count(1)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        match message:
            case Submitted():
                self._on_submitted(ctx, sender, message)
            case Oversized(topic, principal, reason):
                self._report_refusal(ctx, topic, principal, reason, b"")
            case Completed(client, packet_id):
                self._stamps.pop((client, packet_id), None)
                self._runs.acknowledge((client, packet_id), ctx.now)
            case SessionStarted(client):
                self._sessions.pop(client, None)
            case Judged() | Kept() | Busy():
                self._intake.on_message(ctx, message)
            case _:
                self._client.on_message(ctx, sender, message)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        if not self._intake.on_timer(ctx, timer):
            self._client.on_timer(ctx, timer)

    def on_peer_down(self, ctx: Context, peer: Address) -> None:
        self._client.on_peer_down(ctx, peer)

    def _on_submitted(self, ctx: Context, sender: Address, message: Submitted) -> None:
        token = message.token
        publication = message.publication
        principal = message.principal

        def refuse(problem: str, *, is_forbidden: bool) -> None:
            self._report_refusal(ctx, publication.topic, principal, problem, publication.payload)
            ctx.send(sender, Decided(token, f"under {publication.topic[:256]!r}, {problem}", is_forbidden))

        if principal.device:
            problem = self._topics.error(principal.device, publication.topic)
            if problem:
                refuse(problem, is_forbidden=True)
                return
        contents = self._intake.read(
            ctx,
            publication.topic,
            publication.payload,
            message.origin,
            principal.device,
            is_unheard=message.is_unheard,
        )
        problem = principal.confinement_error(reading.id.device for reading in contents.observations)
        if problem:
            refuse(problem, is_forbidden=True)
            return
        problem = contents.size_error(self._limits)
        if problem:
            refuse(problem, is_forbidden=False)
            return
        if contents.unreadable and not contents.unreadable.state:  # No source reads its topic.
            ctx.send(address(ctx.device, NODE), Ignored(publication.topic))
        contents = self._dated(ctx, message.client, publication, contents)
        self._intake.submit(ctx, contents, lambda ctx: ctx.send(sender, Decided(token)))

    def _dated(self, ctx: Context, client: bytes, publication: Publication, contents: Contents) -> Contents:
        """Give a resent message the times of its first attempt, and date the states of any other."""
        exchange = client, publication.packet_id
        session = self._session_number(client)
        first_stamp, first_session = self._stamps.get(exchange, (None, None))
        dated = contents
        if publication.duplicate or (publication.qos == 2 and session == first_session):
            dated = contents.redelivered(first_stamp)
        if dated is contents:
            observations = self._runs.date(contents.observations, session, exchange, ctx.now)
            dated = contents._replace(observations=tuple(observations))
        if publication.qos:
            self._stamps.put(exchange, (dated.stamp(), session if publication.qos == 2 else None))
        else:  # It is never resent.
            self._runs.acknowledge(exchange, ctx.now)
        return dated

    def _report_refusal(
        self, ctx: Context, topic: str, principal: Principal, reason: str, payload: bytes
    ) -> None:
        # A refused discovery or status message says nothing about the device's readings.
        if not self._topics.is_for_others(topic):
            ctx.send(
                address(ctx.device, NODE), self._intake.refusal(topic, reason, payload, principal.device)
            )

    def _session_number(self, client: bytes) -> int:
        number = self._sessions.get(client) or next(self._session_numbers)
        self._sessions.put(client, number)
        return number
