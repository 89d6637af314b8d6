"""The reconnection state machine for one node and one broker.

It runs in the node instead of the client, so it is the same on both fabrics and reproducible from a seed. The
backoff doubles up to a limit and is randomly shortened by up to half, so devices do not all reconnect at once
("equal jitter": M. Brooker, Exponential Backoff and Jitter, AWS Architecture Blog, 2015).

Devices that are switched on together would also connect and ping together, and collide on a shared channel in
every keepalive period. `start_spread_s` and `spread_pings` give each of them a phase of its own.
"""

from __future__ import annotations

from typing import Annotated, Literal

import msgspec

from edge.events import MqttLimits, SessionChanged, TimedOut
from edge.mqtt.messages import CLIENT, Connect, Connected, Disconnect, Disconnected
from underlay.encryption import ClientTls
from underlay.node import Address, Context, Timer


class SessionConfig(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """MQTT session and reconnection settings."""

    clean_start: bool = False
    """If False, resume a persistent session under the same client id."""
    session_expiry_s: int = 86_400
    """How long the broker retains the session of a disconnected device (MQTT 5)."""
    keepalive_s: int = 15
    """Each side closes the connection after 1.5 times this period of silence."""
    connect_timeout_s: float = 5.0
    backoff_base_s: float = 0.5
    backoff_max_s: float = 8.0
    client_id: str = ""
    """Defaults to the device's name. With a shared id, the last to connect takes over (MQTT 5, 3.1.4)."""
    receive_maximum: Annotated[int, msgspec.Meta(ge=0, le=65_535)] = 0
    """Limit on unacknowledged messages from the broker (MQTT 5). 0 leaves the limit to the broker."""
    start_spread_s: float = 0.0
    """The longest random wait between `Session.start` and the first attempt."""
    spread_pings: bool = False
    """Whether the first ping of a connection comes at a random time within the keepalive period."""
    reply_timeout_s: float = 0.0
    """See `Connect`. Only for a client without subscriptions."""
    tls: ClientTls | None = None
    idle_pings: bool = True
    """See `Connect`."""

    def limits(self, send_window: int = 0) -> MqttLimits:
        """The record from which the metrics learn these settings."""
        return MqttLimits(
            self.keepalive_s, self.connect_timeout_s, self.backoff_max_s, send_window, self.receive_maximum
        )


State = Literal["idle", "connecting", "connected", "waiting"]
_TIMERS = {"timeout": "connect", "keepalive": "keepalive"}


class Session:
    """Maintains a connection to one broker. The node must call `on_retry` when the timer `retry` fires.

    Args:
        client: address of the MQTT client. A device may have several.
        twin: the node's first session with this broker, if this is its second. The trace shows them as one,
            which is connected while either of them is.
    """

    def __init__(
        self, broker: str, config: SessionConfig, client: Address = CLIENT, twin: Session | None = None
    ) -> None:
        self.twin = twin
        if twin:
            twin.twin = self
        self.broker = broker
        self.client = client
        self.state: State = "idle"
        self.failures = 0
        """Failed attempts and lost connections since the last successful connect."""
        self.receive_maximum = 0
        self.reply_timeout_s = config.reply_timeout_s
        self.keepalive_s = config.keepalive_s
        self.retry: Timer = ("connect", broker, client) if twin else ("connect", broker)
        self._config = config

    def start(self, ctx: Context) -> None:
        """Like `open`, after a random wait. A call of `open` ends the wait."""
        if self._config.start_spread_s:
            ctx.set_timer(self.retry, self._config.start_spread_s * ctx.rng.random())
        else:
            self.open(ctx)

    def open(self, ctx: Context) -> None:
        """Connect and retry until `close`. Does nothing if the session is already open."""
        if self.state == "idle":
            ctx.cancel_timer(self.retry)
            self._connect(ctx)

    def close(self, ctx: Context, *, abort: bool = False) -> None:
        """Disconnect, cleanly unless `abort` is set, and stop retrying."""
        if self.state in ("connected", "connecting"):
            ctx.send(self.client, Disconnect(self.broker, abort))
        if self.state == "connected":
            self._trace(ctx, "disconnected")
        ctx.cancel_timer(self.retry)
        self.state = "idle"
        self.failures = 0

    def on_connected(self, ctx: Context, message: Connected) -> None:
        self.state = "connected"
        self.failures = 0
        self.receive_maximum = message.receive_maximum
        self._trace(ctx, "connected", message.session_present)

    def on_disconnected(self, ctx: Context, message: Disconnected) -> None:
        if self.state == "idle":
            return  # sent before the client saw our Disconnect
        if self.state == "connected":
            self._trace(ctx, "disconnected")
        if message.reason in _TIMERS:
            ctx.emit(TimedOut(self.broker, _TIMERS[message.reason]))
        self.state = "waiting"
        self.failures += 1
        ctx.set_timer(self.retry, self._backoff_s(ctx))

    def on_retry(self, ctx: Context) -> None:
        if self.state in ("idle", "waiting"):
            self._connect(ctx)

    def _trace(self, ctx: Context, state: str, resumed: bool = False) -> None:
        if not self.twin or self.twin.state != "connected":
            ctx.emit(SessionChanged(state, self.broker, resumed))

    def _connect(self, ctx: Context) -> None:
        self.state = "connecting"
        config = self._config
        ctx.send(
            self.client,
            Connect(
                broker=self.broker,
                client_id=config.client_id or ctx.device,
                clean_start=config.clean_start,
                keepalive_s=config.keepalive_s,
                session_expiry_s=config.session_expiry_s,
                timeout_s=config.connect_timeout_s,
                receive_maximum=config.receive_maximum,
                ping_lead_s=config.keepalive_s * ctx.rng.random() if config.spread_pings else 0.0,
                reply_timeout_s=config.reply_timeout_s,
                tls=config.tls,
                idle_pings=config.idle_pings,
            ),
        )

    def _backoff_s(self, ctx: Context) -> float:
        # The limit keeps the power from overflowing in a long outage.
        exponent = min(self.failures - 1, 30)
        limit_s = min(self._config.backoff_max_s, self._config.backoff_base_s * 2.0**exponent)
        return limit_s * (0.5 + 0.5 * ctx.rng.random())
