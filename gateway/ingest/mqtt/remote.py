"""The node that reads the user's broker. The gateways share a persistent session, one at a time.

A gateway claims the session (`claim`) before each connection. After any failure it gives the session up
and pauses, so that a gateway that can reach both the broker and the store gets it.

A *stamp* has the times that a message's readings were given, so that a redelivery gets the same keys
(`intake`).
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial

from msgspec.structs import replace

from edge.mqtt.messages import (
    CLIENT,
    Acknowledge,
    Connect,
    Connected,
    Disconnect,
    Disconnected,
    Failed,
    Local,
    Pinged,
    Received,
    Subscribed,
)
from edge.mqtt.mosquitto import NEVER_EXPIRES
from edge.sink import BrokerState, Busy, Kept, Unreadable
from edge.star.subscriber import SOURCES_CHANGED
from gateway.ingest.mqtt.claim import CONNECTING, POLL_S, SessionClaim, SessionRecord
from gateway.ingest.mqtt.deliveries import Deliveries
from gateway.ingest.mqtt.intake import NAME, STORE_LANES, Contents, Intake, Origin, too_large
from gateway.ingest.mqtt.subscriptions import Subscriptions
from gateway.messages import NODE, Judged
from gateway.observations.formats.source import Source
from gateway.observations.validation import Limits
from kv.client import Client
from kv.messages import CLIENT_MESSAGES
from underlay.messages import Message, Protocol
from underlay.node import Address, Context, Node, Timer, address

_POLL: Timer = "poll"
_PAUSE_POLLS_MIN = 2
_PAUSE_POLLS_MAX = 8
_LEFT_OVER_BYTES_MAX = 16_000_000
"""Do not reconnect while this many bytes from earlier connections wait for the store.

Each connection adds to that backlog.
"""
_RECEIVE_MAXIMUM = 65_535
"""The most that MQTT allows, because a broker drops what fits neither this window nor its own queue.

The client bounds its memory by pausing its reads (`edge.mqtt.remote`).
"""
_DEFAULT_LIMITS = Limits()
_NO_STORE = "waiting for the store"


class RemoteIngest(Node):
    """Ingests from the broker named `broker`. `log` receives a line whenever the broker's state changes."""

    protocol = Protocol(NAME, *CLIENT_MESSAGES)

    def __init__(
        self,
        broker: str,
        client_id: str,
        connect: Callable[[int], Client[Context]],
        sources: Sequence[Source],
        log: Callable[[str], None],
        limits: Limits = _DEFAULT_LIMITS,
    ) -> None:
        self._broker = broker
        self._login = Connect(
            broker,
            client_id,
            clean_start=False,
            keepalive_s=15,
            session_expiry_s=NEVER_EXPIRES,
            timeout_s=5.0,
            receive_maximum=_RECEIVE_MAXIMUM,
        )
        self._log = log
        self._limits = limits
        self._sources = sources
        self._subscriptions = Subscriptions(broker, sources)
        self._client = connect(STORE_LANES)
        self._claim = SessionClaim(self._client, client_id)
        self._intake = Intake(sources, self._client)
        self._deliveries: Deliveries | None = None
        """The deliveries of the session that this gateway holds. None while it stands by."""
        self._problem = ""
        self._pause_polls = _PAUSE_POLLS_MIN
        """The length of the next pause. It grows with each failure."""
        self._paused_polls = 0
        """The polls that remain of the current pause."""

    def on_start(self, ctx: Context) -> None:
        self._report(ctx, CONNECTING)
        self._poll(ctx)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        if isinstance(message, Judged | Kept | Busy):
            self._intake.on_message(ctx, message)
        elif not isinstance(message, Local):
            self._client.on_message(ctx, sender, message)
        elif self._deliveries and not self._deliveries.closed:
            self._on_broker(ctx, self._deliveries, message)
        deliveries = self._deliveries
        if not deliveries or self._claim.busy:
            return
        if deliveries.closed or deliveries.has_unrecorded or self._subscriptions.has_unrecorded:
            self._record(ctx, deliveries)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        if timer == _POLL:
            self._poll(ctx)
        elif not self._intake.on_timer(ctx, timer):
            self._client.on_timer(ctx, timer)

    def on_peer_down(self, ctx: Context, peer: Address) -> None:
        self._client.on_peer_down(ctx, peer)

    # -- the claim

    def _poll(self, ctx: Context) -> None:
        ctx.set_timer(_POLL, POLL_S)
        self._paused_polls = max(0, self._paused_polls - 1)
        if self._claim.busy:
            return
        if self._deliveries:
            self._record(ctx, self._deliveries)
        else:
            self._claim.read(ctx, self._on_read)

    def _on_read(self, ctx: Context, record: SessionRecord | None) -> None:
        if record is None:
            self._report(ctx, _NO_STORE)
        elif not self._claim.is_open_to(ctx.device, record):
            self._report(ctx, record.problem)
        elif not self._paused_polls and self._intake.waiting_bytes < _LEFT_OVER_BYTES_MAX:
            self._report(ctx, self._problem or CONNECTING)
            claimed = replace(record, holder=ctx.device, problem=self._problem, term=record.term + 1)
            self._claim.write(ctx, claimed, partial(self._on_claimed, claimed))

    def _on_claimed(self, record: SessionRecord, ctx: Context, written: bool) -> None:
        if written:
            self._deliveries = Deliveries(self._broker, self._intake, record.stamps, record.term)
            self._subscriptions = Subscriptions(self._broker, self._sources, record.subscriptions)
            ctx.send(CLIENT, self._login)

    def _record(self, ctx: Context, deliveries: Deliveries) -> None:
        """Renew the claim with the current stamps, or give it up if the connection is closed."""
        holder = "" if deliveries.closed else ctx.device
        record = SessionRecord(
            holder=holder,
            problem=self._problem,
            stamps=deliveries.to_record(),
            term=deliveries.term,
            subscriptions=self._subscriptions.to_record(),
        )
        if deliveries.closed:
            self._deliveries = None
        self._claim.write(ctx, record, partial(self._on_recorded, deliveries))

    def _on_recorded(self, deliveries: Deliveries, ctx: Context, written: bool) -> None:
        if not written:
            self._close(ctx, deliveries, _NO_STORE)
            self._deliveries = None
        else:
            deliveries.on_recorded(ctx)

    def _close(self, ctx: Context, deliveries: Deliveries, problem: str) -> None:
        if not deliveries.closed:
            deliveries.closed = True
            ctx.send(CLIENT, Disconnect(self._broker, abort=True))
            self._paused_polls = self._pause_polls
            self._pause_polls = min(self._pause_polls + 1, _PAUSE_POLLS_MAX)
            self._report(ctx, problem)

    # -- the broker

    def _on_broker(self, ctx: Context, deliveries: Deliveries, message: Local) -> None:
        match message:
            case Connected():
                self._subscriptions.on_connected(ctx, message)
            case Subscribed() if not self._subscriptions.answered:
                self._on_subscribed(ctx, deliveries, message)
            case Received():
                self._report(ctx, problem="")  # The SUBACKs can wait behind a long backlog.
                self._on_received(ctx, deliveries, message)
            case Pinged():
                deliveries.on_pinged(ctx)
            case Disconnected():
                problem = message.problem if isinstance(message, Failed) else message.reason
                self._close(ctx, deliveries, problem)

    def _on_subscribed(self, ctx: Context, deliveries: Deliveries, message: Subscribed) -> None:
        """Handle the broker's answer to a subscription.

        An account is often limited to the topics in use, so one granted subscription is enough.
        """
        self._subscriptions.on_subscribed(ctx, message)
        if not self._subscriptions.answered:
            return
        refused = ", ".join(self._subscriptions.refused)
        problem = f"the broker refused subscriptions to {refused} (check its access list)"
        if not self._subscriptions.any_granted:
            self._close(ctx, deliveries, problem)
            return
        if refused:
            self._log(f"{self._broker}: {problem}")
        self._pause_polls = _PAUSE_POLLS_MIN
        self._report(ctx, problem="")

    def _on_received(self, ctx: Context, deliveries: Deliveries, message: Received) -> None:
        self._subscriptions.remove_unknown(ctx, message)
        contents = self._read(ctx, message)
        token = message.token

        def make_room(ctx: Context) -> None:
            if token is not None:
                ctx.send(CLIENT, Acknowledge(self._broker, token))

        if message.qos and token is not None:
            size_bytes = len(message.topic) + len(message.payload)
            deliveries.add(token, contents, size_bytes, duplicate=message.duplicate)
        else:  # It is never redelivered, so it needs no stamp.
            self._intake.submit(ctx, contents, make_room)

    def _read(self, ctx: Context, message: Received) -> Contents:
        """Decode a message, or report why it is unreadable.

        The broker has acknowledged an oversized message, so only we can tell the owner about it.
        """
        if self._subscriptions.is_copy(message):
            return Contents()
        topic = message.topic
        truncated = bool(message.omitted_bytes)
        if not truncated and len(message.payload) <= self._limits.message_bytes_max:
            origin = Origin.SUBSCRIPTION if message.retain else Origin.LIVE
            contents = self._intake.read(ctx, topic, message.payload, origin)
            is_ignored = not contents.observations and not contents.unreadable
            has_live_payload = message.payload and not message.retain
            # The sources have changed since this message was queued, so keep it as a dead letter.
            if is_ignored and has_live_payload and self._subscriptions.is_outdated(message):
                return Contents(
                    unreadable=Unreadable(NAME, topic, SOURCES_CHANGED, message.payload, topic=topic)
                )
            if contents.largest_bytes <= self._limits.payload_bytes_max:
                return contents
        problem = too_large(len(message.payload) + message.omitted_bytes, self._limits)
        if truncated:
            report = self._intake.refusal(topic, f"refused and not kept: {problem}", b"")
        else:
            report = self._intake.refusal(topic, problem, message.payload)
        return Contents(unreadable=report, truncated=truncated)

    def _report(self, ctx: Context, problem: str) -> None:
        if problem != self._problem:
            self._problem = problem
            line = f"{self._broker}: {problem or 'subscribed'}"
            self._log(line)
            is_subscribed = not problem
            reason = "" if is_subscribed else line
            ctx.send(address(ctx.device, NODE), BrokerState(is_subscribed, reason))
