"""Shares MQTT ingest between peer gateways. Heartbeats decide who holds each shard of devices (`precedence`).

If each gateway had an MQTT session of its own, the messages that the broker had queued for a dead gateway
would wait until it came back. So the session belongs to the shard: all gateways use the client id
`gateways-shardN`, and its session is persistent. The broker allows one connection per client id (MQTT 5,
3.1.4) and resends unacknowledged messages in order (4.4, 4.6). A gateway acknowledges a message only when it
is durable. So a failover loses nothing and preserves each device's order.

For example, gateway a receives messages 7 to 9, acknowledges 7 and dies. After `timeout_s`, b connects with
the same client id, and the broker sends it 8 and 9. If the gateways reach the broker but not each other, they
take the session from each other in turns. That causes duplicates, which are detected, but no loss.

A shared subscription (4.8.2) would spread a device's messages over the gateways, and could strand messages in
a dead gateway's session.

Without a device list there is one wildcard shard, because MQTT has no filter for "all other devices". No
other session may use a wildcard, even behind an access list: the broker would report a subscriber
(`edge.star`) before a device's shard has subscribed, and the device's queued messages would be lost.

Urgent kinds have one more shard, so that they do not wait behind pictures (`edge.star.node`).
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Annotated, Literal

import msgspec

from edge.mqtt.messages import CLIENT, Connected, Disconnected, Received, Subscribed
from edge.mqtt.model_client import ModelClient
from edge.mqtt.packets import PORT
from edge.mqtt.session import Session, SessionConfig
from edge.queues.delivery_queue import RETRY_TIMER
from edge.sink import BrokerState, Busy, Kept
from edge.star.config import SubscribeConfig
from edge.star.subscriber import Subscriber
from edge.star.topics import topic_for
from gateway.delivery.destinations.topics import paho_client
from gateway.ingest.ignored import forward_ignored
from gateway.ingest.precedence import FailureDetector, preference, shard_of
from gateway.messages import NODE
from gateway.observations.formats.decoder import Decoder
from gateway.observations.formats.source import Source, subscriptions
from underlay.messages import Message, Protocol
from underlay.node import Address, Context, Node, Timer, address, device_of
from underlay.plan import Binding, BindingPlan, DevicePlan, NodePlan

FIRST_PORT = 7200
"""The node of shard n uses `FIRST_PORT + n` on every gateway."""
SESSION = SessionConfig(receive_maximum=20)
_BEAT: Timer = "beat"


class ShardsConfig(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Sharding settings, which must be equal on all gateways."""

    gateways: tuple[str, ...]
    brokers: tuple[str, ...]
    devices: tuple[str, ...]
    """The devices to subscribe to. Empty means all devices."""
    shards: Annotated[int, msgspec.Meta(ge=1, le=100)] = 4
    """Used only with `devices`. A multiple of the number of gateways balances the load."""
    qos: Literal[1, 2] = 1
    deliver_to: str = NODE
    """The receiving node. A message is acknowledged only after it replies `Kept`."""
    session: SessionConfig = SESSION
    """A gateway holds at most `receive_maximum` unacknowledged messages per shard."""
    beat_s: float = 0.5
    timeout_s: float = 2.0
    """The time without a heartbeat after which the next gateway takes over."""
    sources: tuple[Source, ...] = ()
    """Further topics to read. Used only without `devices`."""
    report_broker: bool = False
    """Whether `deliver_to` gets a `BrokerState` with every heartbeat, and subscriptions are traced."""
    extra_filters: tuple[str, ...] = ()
    """Topics to subscribe to besides those of `sources`."""
    own_topics: str = ""
    """See `Decoder`."""
    identifier: int = 0
    """See `SubscribeConfig`."""
    urgent_filters: tuple[str, ...] = ()
    """The topics of the last shard, which all others ignore."""
    kinds: tuple[str, ...] = ("+",)
    """The kinds to subscribe to for each of `devices`."""

    @property
    def filters(self) -> tuple[tuple[str, ...], ...]:
        """The topic filters of each shard."""
        urgent = (self.urgent_filters,) if self.urgent_filters else ()
        if not self.devices:
            return (subscriptions(self.sources, self.extra_filters), *urgent)
        by_shard: list[list[str]] = [[] for _ in range(self.shards)]
        for device in self.devices:
            by_shard[shard_of(device, self.shards)].extend(topic_for(device, kind) for kind in self.kinds)
        return (*map(tuple, by_shard), *urgent)


class Beat(Message, frozen=True, array_like=True, tag=1):
    """Heartbeat: the sender is able to hold the shard."""

    transport = "datagram"


def shard_plan(
    config: ShardsConfig, engine: Callable[[], Binding] | None = None, port: int = PORT
) -> DevicePlan:
    """Return a node and an MQTT client per shard. `engine` defaults to paho; `port` is for accounting."""
    numbers = range(len(config.filters))
    nodes = tuple(NodePlan(_name(n), partial(Shard, config, n), FIRST_PORT + n) for n in numbers)
    # Each shard needs its own client, because a client has one connection per broker.
    clients = tuple(BindingPlan(_client(n), ModelClient, engine or paho_client, port) for n in numbers)
    return DevicePlan(nodes, clients)


def client_id_of(shard: int) -> str:
    return f"gateways-shard{shard}"


def _name(shard: int) -> str:
    return f"shard{shard}"


def _client(shard: int) -> Address:
    return f"{CLIENT}-shard{shard}"


class Shard(Node):
    """Holds one shard on this gateway, or stands by for it."""

    protocol = Protocol("shard", Beat)

    def __init__(self, config: ShardsConfig, number: int) -> None:
        self._config = config
        self._preference = preference(number, config.gateways)
        session = msgspec.structs.replace(config.session, client_id=client_id_of(number))
        self._sessions = {broker: Session(broker, session, _client(number)) for broker in config.brokers}
        subscribe = SubscribeConfig(
            qos=config.qos,
            deliver_to=config.deliver_to,
            filters=config.filters[number],
            announce=config.report_broker,
            identifier=config.identifier,
            urgent_filters=() if config.filters[number] == config.urgent_filters else config.urgent_filters,
        )
        decoder = Decoder(config.sources, config.own_topics)
        self._subscriber = Subscriber(subscribe, _client(number), decoder.by_topic, decoder.retained)
        self._before: tuple[str, ...] = ()
        """The gateways that this shard prefers to this one."""
        self._detector = FailureDetector(config.timeout_s)

    def on_start(self, ctx: Context) -> None:
        ctx.emit(self._config.session.limits())
        rank = self._preference.index(ctx.device)
        self._before = self._preference[:rank]
        # Assume that the preferred gateways are alive until they time out.
        self._detector.reset(self._before, ctx.now)
        self.on_timer(ctx, _BEAT)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        match message:
            case Beat():
                self._detector.heartbeat(device_of(sender), ctx.now)
                self._decide(ctx)
            case Connected():
                self._sessions[message.broker].on_connected(ctx, message)
                self._subscriber.on_connected(ctx, message)
            case Disconnected():
                self._on_disconnected(ctx, message)
            case Received() | Kept() | Busy() | Subscribed():
                forward_ignored(ctx, message)
                self._subscriber.on_message(ctx, message)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        if timer == _BEAT:
            ctx.set_timer(_BEAT, self._config.beat_s)
            self._decide(ctx)
            self._report(ctx)
            if self.healthy:
                _, _, node_name = ctx.address.partition("/")
                for gateway in self._config.gateways:
                    if gateway != ctx.device:
                        ctx.send(address(gateway, node_name), Beat())
            return
        if timer == RETRY_TIMER:
            self._subscriber.on_retry_timer(ctx)
        for session in self._sessions.values():
            if timer == session.retry:
                session.on_retry(ctx)

    @property
    def healthy(self) -> bool:
        """False if connecting failed for every broker. Heartbeats then stop, so that a peer takes over."""
        return any(session.failures == 0 for session in self._sessions.values())

    def _report(self, ctx: Context) -> None:
        """Tell the receiving node whether the broker is connected.

        An idle session counts as connected, because a preferred gateway holds it and sends heartbeats.
        """
        if self._config.report_broker:
            connected = any(session.state in ("connected", "idle") for session in self._sessions.values())
            ctx.send(address(ctx.device, self._config.deliver_to), BrokerState(connected))

    def _on_disconnected(self, ctx: Context, message: Disconnected) -> None:
        self._sessions[message.broker].on_disconnected(ctx, message)
        # A preferred gateway may have taken the session, so wait for its heartbeat.
        self._detector.reset(self._before, ctx.now)
        self._decide(ctx)

    def _decide(self, ctx: Context) -> None:
        # This gateway holds the shard while all preferred gateways are silent.
        is_owner = self._detector.silent(self._before, ctx.now)
        for session in self._sessions.values():
            if is_owner:
                session.open(ctx)
            else:
                session.close(ctx)
