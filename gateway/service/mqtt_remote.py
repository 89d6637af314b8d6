"""The node that reads the user's broker. The gateways share a persistent session, one at a time.

A gateway claims the session (`mqtt_claim`) before each connection. After any failure it gives the session up
and pauses, so that a gateway that can reach both the broker and the store gets it.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial

from edge.events import Discarded
from edge.mqtt.messages import (
    CLIENT,
    REFUSED,
    Connect,
    Connected,
    Disconnect,
    Disconnected,
    Failed,
    Local,
    Pinged,
    Received,
    Subscribe,
    Subscribed,
)
from edge.mqtt.mosquitto import NEVER_EXPIRES
from edge.sink import BrokerState, Kept
from edge.star import QOS0_PENDING_BYTES_MAX
from gateway.formats.decoder import subscriptions
from gateway.formats.source import Source
from gateway.messages import NODE, Judged
from gateway.service.mqtt_claim import CONNECTING, POLL_S, Claim, SessionRecord
from gateway.service.mqtt_deliveries import Deliveries
from gateway.service.mqtt_intake import NAME, Contents, Intake
from kv.client import Client
from kv.messages import CLIENT_MESSAGES
from underlay.messages import Message, Protocol
from underlay.node import Address, Context, Node, Timer, address

_POLL: Timer = "poll"
_PAUSE_POLLS_MIN, _PAUSE_POLLS_MAX = 2, 8
_MESSAGE_OVERHEAD_BYTES = 1024
_NO_STORE = "waiting for the store"


class RemoteIngest(Node):
    """`broker` is the broker's name, and `log` receives a line whenever its state changes."""

    protocol = Protocol(NAME, *CLIENT_MESSAGES)

    def __init__(
        self,
        broker: str,
        client_id: str,
        connect: Callable[[int], Client[Context]],
        sources: Sequence[Source],
        log: Callable[[str], None],
    ) -> None:
        self._broker = broker
        self._login = Connect(
            broker,
            client_id,
            clean_start=False,
            keepalive_s=15,
            session_expiry_s=NEVER_EXPIRES,
            timeout_s=5.0,
            receive_maximum=200,
        )
        self._log = log
        self._filters = subscriptions(sources)
        self._granted: dict[str, bool] = {}
        self._client = connect(1)
        self._claim = Claim(self._client, client_id)
        self._intake = Intake(sources)
        self._held: Deliveries | None = None
        """None while this gateway stands by."""
        self._problem = ""
        self._pause_polls = _PAUSE_POLLS_MIN
        self._paused_polls = 0
        self._qos0_bytes = 0

    def on_start(self, ctx: Context) -> None:
        self._report(ctx, CONNECTING)
        self._poll(ctx)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        if isinstance(message, Judged | Kept):
            self._intake.on_message(ctx, message)
        elif not isinstance(message, Local):
            self._client.on_message(ctx, sender, message)
        elif self._held and not self._held.closed:
            self._on_broker(ctx, self._held, message)
        if self._held and not self._claim.busy and (self._held.closed or self._held.has_unrecorded):
            self._record(ctx, self._held)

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
        if self._held:
            self._record(ctx, self._held)
        else:
            self._claim.read(ctx, self._on_read)

    def _on_read(self, ctx: Context, record: SessionRecord | None) -> None:
        if record is None:
            self._report(ctx, _NO_STORE)
        elif not self._claim.is_open_to(ctx.device, record):
            self._report(ctx, record.problem)
        elif not self._paused_polls:
            self._report(ctx, self._problem or CONNECTING)
            claimed = SessionRecord(ctx.device, self._problem, record.stamps, record.term + 1)
            self._claim.write(ctx, claimed, partial(self._on_claimed, claimed))

    def _on_claimed(self, record: SessionRecord, ctx: Context, written: bool) -> None:
        if written:
            self._held = Deliveries(self._broker, self._intake, record.stamps, record.term)
            ctx.send(CLIENT, self._login)

    def _record(self, ctx: Context, held: Deliveries) -> None:
        """Renew the claim with the current stamps, or give it up if the connection is closed."""
        record = SessionRecord("" if held.closed else ctx.device, self._problem, held.to_record(), held.term)
        if held.closed:
            self._held = None
        self._claim.write(ctx, record, partial(self._on_recorded, held))

    def _on_recorded(self, held: Deliveries, ctx: Context, written: bool) -> None:
        if not written:
            self._close(ctx, held, _NO_STORE)
            self._held = None
        else:
            held.on_recorded(ctx)

    def _close(self, ctx: Context, held: Deliveries, problem: str) -> None:
        if not held.closed:
            held.closed = True
            ctx.send(CLIENT, Disconnect(self._broker, abort=True))
            self._paused_polls = self._pause_polls
            self._pause_polls = min(self._pause_polls + 1, _PAUSE_POLLS_MAX)
            self._report(ctx, problem)

    # -- the broker

    def _on_broker(self, ctx: Context, held: Deliveries, message: Local) -> None:
        match message:
            case Connected():
                self._granted = {}
                for filter_ in self._filters:  # A session can be present without its subscriptions.
                    ctx.send(CLIENT, Subscribe(self._broker, filter_, 1))
            case Subscribed():
                self._on_subscribed(ctx, held, message)
            case Received():
                self._report(ctx, "")  # The SUBACKs can wait behind a long backlog.
                contents = self._intake.read(ctx, message.topic, message.payload, retained=message.retain)
                if message.token is None:
                    self._on_qos0(ctx, contents, len(message.payload) + _MESSAGE_OVERHEAD_BYTES)
                else:
                    held.add(message.token, contents, duplicate=message.duplicate)
            case Pinged():
                held.on_pinged(ctx)
            case Disconnected():
                self._close(ctx, held, message.problem if isinstance(message, Failed) else message.reason)

    def _on_subscribed(self, ctx: Context, held: Deliveries, message: Subscribed) -> None:
        """An account is often limited to the topics in use, so one granted subscription is enough."""
        self._granted[message.filter] = message.reason_code < REFUSED
        if len(self._granted) < len(self._filters):
            return
        refused = ", ".join(name for name, granted in self._granted.items() if not granted)
        problem = f"the broker refused subscriptions to {refused} (check its access list)"
        if not any(self._granted.values()):
            self._close(ctx, held, problem)
            return
        if refused:
            self._log(f"{self._broker}: {problem}")
        self._pause_polls = _PAUSE_POLLS_MIN
        self._report(ctx, "")

    def _on_qos0(self, ctx: Context, contents: Contents, size_bytes: int) -> None:
        """QoS 0 has no redelivery and no flow control."""

        def done(_: Context) -> None:
            self._qos0_bytes -= size_bytes

        if self._qos0_bytes < QOS0_PENDING_BYTES_MAX:
            self._qos0_bytes += size_bytes
            self._intake.submit(ctx, contents, done)
        else:
            for observation in contents.observations:
                ctx.emit(Discarded(str(observation.id), "queue-full"))

    def _report(self, ctx: Context, problem: str) -> None:
        if problem != self._problem:
            self._problem = problem
            line = f"{self._broker}: {problem or 'subscribed'}"
            self._log(line)
            ctx.send(address(ctx.device, NODE), BrokerState(not problem, line if problem else ""))
