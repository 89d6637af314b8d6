"""Local messages between a node and its device's MQTT client (`paho_binding` or `model_client`).

The client holds the session in memory. It handles packet identifiers, QoS handshakes, keepalive and
retransmission with DUP on resumption (MQTT 5, section 4.4). The node handles queueing, reconnection and the
choice of broker. A node can have one connection to each broker, identified by the broker's device.
"""

from __future__ import annotations

from typing import Literal
from zlib import crc32

import msgspec

from underlay.encryption import ClientTls
from underlay.messages import Message

CLIENT = "@mqtt"
"""The client's address on every device."""
URGENT_CLIENT = "@mqtt-urgent"
"""A second client, whose TCP connection carries only urgent readings."""

VIEWERS_SUFFIX = ".viewers"
"""Follows the device's name in the client id of its viewers."""

NO_MATCHING_SUBSCRIBERS = 0x10
"""PUBACK reason code: the broker accepted the message, but had no subscriber for it (MQTT 5, 3.4.2.1)."""

REFUSED = 0x80
"""The lowest reason code that indicates a failure."""

QUOTA_EXCEEDED = 0x97
"""The broker has too many unfinished exchanges with this client. A later attempt can succeed."""

DisconnectReason = Literal["refused", "timeout", "unreachable", "keepalive", "closed"]
"""`refused`: by the broker or its host. `timeout`: the attempt got no reply. `unreachable`: no route.
`keepalive`: silence for 1.5 keepalive periods, or for the reply timeout.
`closed`: the peer closed or reset the connection.
"""


class Local(Message, frozen=True, array_like=True):
    """Base of all messages here."""

    transport = "local"
    broker: str


# -- from the node to the client


class Connect(Local, frozen=True, array_like=True, tag=1):
    """Make one connection attempt. The reply is `Connected` or `Disconnected`."""

    client_id: str
    clean_start: bool
    """Discard any session that the broker has for this client id."""
    keepalive_s: int
    session_expiry_s: int
    """How long the broker keeps the session without a connection (MQTT 5; a 3.1.1 broker decides itself)."""
    timeout_s: float
    """Covers the handshakes of TCP and TLS, and CONNACK."""
    receive_maximum: int = 0
    """Limit on unacknowledged QoS 1 and 2 messages from the broker (MQTT 5, 3.1.2.11.3). 0 sets none."""
    ping_lead_s: float = 0.0
    """The first PINGREQ is sent this much before a whole keepalive period has passed."""
    reply_timeout_s: float = 0.0
    """If set, ping only when idle, and give up after this long without a reply (`edge.mqtt.watchdog`)."""
    tls: ClientTls | None = None
    """In the emulation, this needs the client of `edge.mqtt.paho_tls`."""
    idle_pings: bool = True
    """With a reply timeout: whether to ping when idle. An idle sleeper is asleep, and cannot."""


class Publish(Local, frozen=True, array_like=True, tag=2):
    """Publish on an open connection. `Published` with the same token follows the QoS handshake."""

    carries_payload = True
    token: int
    topic: str
    payload: bytes
    qos: int
    retain: bool


class Subscribe(Local, frozen=True, array_like=True, tag=3):
    """Subscribe to a topic filter.

    With MQTT 5, the client's own messages are excluded (No Local), and retained messages are sent only for a
    new subscription (Retain Handling 1).
    """

    filter: str
    qos: int
    identifier: int = 0
    """Comes back in `Received.subscriptions`. 0 sets none."""
    more_filters: tuple[str, ...] = ()
    """Further filters in the same packet, each with its own `Subscribed`. The model has none."""


class Unsubscribe(Local, frozen=True, array_like=True, tag=17):
    """Remove these subscriptions, if the session has them. There is no reply."""

    filters: tuple[str, ...]


class Acknowledge(Local, frozen=True, array_like=True, tag=4):
    """Send PUBACK (QoS 1) or PUBREC (QoS 2) for a `Received`. Tokens of earlier connections are ignored."""

    token: int
    reason_code: int = 0
    """`REFUSED` or above reports a failure (MQTT 5, QoS 1). The broker does not send the message again."""


class Forget(Local, frozen=True, array_like=True, tag=5):
    """Drop the unacknowledged messages to a broker, because the node republishes them elsewhere."""


class Disconnect(Local, frozen=True, array_like=True, tag=6):
    """Send DISCONNECT or abort the attempt. The broker retains the session. There is no reply."""

    abort: bool = False
    """Reset the connection instead, so that TCP discards what it has not delivered."""


class Ping(Local, frozen=True, array_like=True, tag=14):
    """Send PINGREQ. The answer is `Pinged`, unless the connection ends first."""


class Flush(Local, frozen=True, array_like=True, tag=18):
    """Ask for `Flushed` once the broker's TCP has acknowledged all that was published. This sends nothing.

    Like a request to the broker, it ends the connection after the reply timeout. It outlasts a `Disconnect`
    without `abort`, and is then also answered if the connection breaks.
    """


class Release(Local, frozen=True, array_like=True, tag=12):
    """Send PUBREL for the first `count` QoS 2 packet identifiers (`edge.mqtt.qos2`). The answer is
    `Released`, unless the connection ends first."""

    count: int


# -- from the client to the node


class Connected(Local, frozen=True, array_like=True, tag=7):
    """The broker accepted the connection."""

    session_present: bool
    """The broker still had the session, subscriptions and queued messages included."""
    receive_maximum: int
    """The broker's limit on unacknowledged QoS 1 and 2 messages."""
    subscription_identifiers: bool = False
    """Whether `Subscribe.identifier` may be set."""


class Disconnected(Local, frozen=True, array_like=True, tag=8):
    """The attempt failed, or the connection is gone."""

    reason: DisconnectReason


class Failed(Disconnected, frozen=True, array_like=True, tag=16):
    """`Disconnected`, with an explanation for the operator."""

    problem: str


class Published(Local, frozen=True, array_like=True, tag=9):
    """The exchange has ended (PUBACK, PUBCOMP, or a PUBREC that refuses). QoS 0: the packet was sent."""

    token: int
    reason_code: int
    """0, `NO_MATCHING_SUBSCRIBERS`, or a failure code (`REFUSED` and above)."""


class Released(Local, frozen=True, array_like=True, tag=13):
    """The broker has answered every PUBREL of a `Release`."""


class Pinged(Local, frozen=True, array_like=True, tag=15):
    """The broker has answered a `Ping`, so it has received everything that was sent before."""


class Flushed(Local, frozen=True, array_like=True, tag=19):
    """The answer to a `Flush`."""


class Subscribed(Local, frozen=True, array_like=True, tag=10):
    """A SUBACK arrived."""

    filter: str
    reason_code: int
    """The granted QoS, or a failure code (`REFUSED` and above)."""


class Received(Local, frozen=True, array_like=True, tag=11):
    """A PUBLISH arrived. Unacknowledged ones are redelivered on reconnect, so the node must deduplicate."""

    carries_payload = True
    token: int | None
    """For `Acknowledge`; None for QoS 0, unless the client paces those too (`edge.mqtt.remote`)."""
    topic: str
    payload: bytes
    qos: int
    retain: bool
    """Whether this is a retained message, sent because of a new subscription."""
    duplicate: bool
    """DUP: an earlier attempt may have arrived."""
    subscriptions: tuple[int, ...] = ()
    """The identifiers of the subscriptions for which the broker sent this copy."""
    omitted_bytes: int = 0
    """How much of the payload's end is missing, because the packet exceeded the client's limit."""


def subscription_identifier(settings: object) -> int:
    """Hash settings into a subscription identifier (MQTT 5, 3.8.2.1.2).

    A received message's identifier then shows under which settings the message was queued.
    """
    # Valid identifiers range from 1 to 2**28 - 1.
    return crc32(msgspec.msgpack.encode(settings)) % (2**28 - 1) + 1


# -- topics (MQTT 5, section 4.7)


def topic_matches(filter: str, topic: str) -> bool:  # noqa: A002
    """Whether a topic filter selects a topic name.

    >>> topic_matches("birdhouse/+/+", "birdhouse/cam3/motion"), topic_matches("birdhouse/#", "birdhouse")
    (True, True)
    """
    filter_levels = filter.split("/")
    topic_levels = topic.split("/")
    # A leading wildcard does not match topics such as `$SYS/...`.
    if topic_levels[0].startswith("$") and filter_levels[0] in ("+", "#"):
        return False
    for i, level in enumerate(filter_levels):
        if level == "#":
            return True
        if i >= len(topic_levels) or level not in ("+", topic_levels[i]):
            return False
    return len(filter_levels) == len(topic_levels)
