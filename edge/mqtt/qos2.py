"""Recovery of QoS 2 exchanges that a publisher has lost track of.

A broker holds a QoS 2 message until its PUBREL arrives, and counts it against its Receive Maximum (MQTT 5,
sections 4.3.3 and 4.9). After a crash or a failover the client no longer knows these exchanges, so they
would take up the quota for the rest of the session. A clean start would remove them, but also the messages
themselves and everything queued for the device.

Instead, the clients take QoS 2 packet identifiers from a small known range, and the publisher sends PUBREL
for the whole range before it publishes again. Nothing has to be written to disk.
"""

from __future__ import annotations

from collections.abc import Container, Iterable

from edge.mqtt.messages import Connected, Release
from edge.mqtt.session import Session
from underlay.node import Context

_PACKET_ID_MAX = 0xFFFF


def packet_ids(count: int = _PACKET_ID_MAX) -> range:
    """The packet identifiers for `count` concurrent QoS 2 exchanges.

    They count down from the maximum, while other packets count up from 1.
    """
    return range(_PACKET_ID_MAX, _PACKET_ID_MAX - count, -1)


def free_packet_id(in_use: Container[int]) -> int:
    """The identifier for a new exchange."""
    return next(packet_id for packet_id in packet_ids() if packet_id not in in_use)


class Orphans:
    """Tracks the brokers that may hold exchanges unknown to the client. At the start, all of them may.

    Args:
        brokers: those that the node publishes to with QoS 2. Others are ignored.
    """

    def __init__(self, brokers: Iterable[str]) -> None:
        self._tracked = frozenset(brokers)
        self._suspected = set(self._tracked)
        self._releasing: set[str] = set()

    def possible_at(self, broker: str) -> bool:
        """Whether publishing has to wait for a release."""
        return broker in self._suspected

    def suspect(self, broker: str) -> None:
        """Note that exchanges were abandoned, or that the broker's quota ran out unexpectedly."""
        if broker in self._tracked:
            self._suspected.add(broker)

    def release(self, ctx: Context, session: Session, window: int) -> None:
        """Start a release unless one is in progress. No message may be in flight to the broker."""
        if session.broker not in self._releasing:
            self._releasing.add(session.broker)
            ctx.send(session.client, Release(session.broker, window))

    def on_connected(self, message: Connected) -> None:
        self._releasing.discard(message.broker)
        if not message.session_present:
            self._suspected.discard(message.broker)

    def on_released(self, broker: str) -> None:
        self._releasing.discard(broker)
        self._suspected.discard(broker)
