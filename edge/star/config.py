"""The settings of the star's publishers and subscribers."""

from __future__ import annotations

from typing import Annotated, Literal

import msgspec

from edge.mqtt.session import SessionConfig
from edge.queues.device_queue import QUEUE_BYTES
from edge.star.topics import FILTER


class PublishConfig(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Publisher settings."""

    qos: Literal[0, 1, 2] = 1
    retain: bool = True
    """The broker retains the last observation of each device and kind for later subscribers."""
    in_flight_max: Annotated[int, msgspec.Meta(ge=1)] = 16
    """Limit on unacknowledged messages. The broker's Receive Maximum (MQTT 5) may be lower."""
    queue_max: Annotated[int, msgspec.Meta(ge=1)] | None = None
    """Limit on queued observations, including those in flight. With None, only `queue_bytes` applies."""
    queue_bytes: Annotated[int, msgspec.Meta(ge=1)] = QUEUE_BYTES
    durable_queue: bool = False
    """Write the queue to the device's store, so that it survives a restart."""
    require_subscriber: bool = True
    """Republish messages acknowledged with "no matching subscribers" (MQTT 5, QoS 1)."""
    unheard_retry_s: float = 1.0
    """Delay before republishing a message that had no subscriber or exceeded the broker's quota."""
    failover_after: Annotated[int, msgspec.Meta(ge=1)] = 2
    """Failures in a row (a lost connection, a failed attempt) after which the next broker is used."""
    return_to_preferred: bool = True
    """Keep reconnecting to brokers earlier in the list, and switch back on success."""
    unheard_retry_max_s: float = 0.0
    """If longer than `unheard_retry_s`, that delay doubles up to this while the broker takes nothing."""


class SubscribeConfig(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Subscriber settings."""

    qos: Literal[0, 1, 2] = 1
    deliver_to: str | None = None
    """Name of the local sink node. If set, messages are acknowledged after `Kept` instead of on arrival."""
    filters: tuple[str, ...] = (FILTER,)
    """Topic filters. The default matches all observations."""
    announce: bool = False
    """Trace `MqttSubscribed`, which the start of a live network waits for."""
    identifier: int = 0
    """A hash of the gateway's sources, sent as the subscription identifier.

    A message that was queued under another identifier and has no reading becomes a dead letter. 0 turns this
    off.
    """
    urgent_filters: tuple[str, ...] = ()
    """What another connection reads. If `filters` match such a message too, this copy is ignored."""


class StarConfig(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Settings of a device that publishes, subscribes, or does both over the same connection."""

    brokers: tuple[str, ...]
    """Devices with a broker, the preferred one first."""
    publish: PublishConfig | None = None
    subscribe: SubscribeConfig | None = None
    session: SessionConfig = SessionConfig()
    urgent_kinds: frozenset[str] = frozenset()
    urgent_session: SessionConfig | None = None
    """A second connection to each broker, for `urgent_kinds` and the subscriber's `urgent_filters`."""
