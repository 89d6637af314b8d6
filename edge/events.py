"""Trace events of edge nodes. Metrics depend on these events, not on the nodes."""

from __future__ import annotations

from typing import NamedTuple

from edge.observation import Observation
from underlay.tracing.trace import Event


class Generated(Event, frozen=True, tag="generated"):
    """A sensor made an observation. The record's `t` is `t_gen` on the trace's clock."""

    id: str
    """`device:sequence`."""
    kind: str
    """The kind of data, such as `temperature`."""
    size_bytes: int
    """Size of the encoded observation."""
    t_event: float
    """The time in the data set, in Unix seconds."""
    digest: str = ""
    """The fingerprint, in hexadecimal."""


class Misread(Event, frozen=True, tag="misread"):
    """The fault `bad-sensor` gave the next generated observation a wrong value."""

    id: str
    value: float
    """What the sensor reported."""
    mode: str
    """The mode of the fault. Several are joined by `+`, the oldest first."""


class Delivered(Event, frozen=True, tag="delivered"):
    """An observation reached the subscriber on the record's device. Only the first arrival counts."""

    id: str
    hops: int = 0
    """Overlay hops from the origin, or 0 if the protocol does not count them."""


class Finished(Event, frozen=True, omit_defaults=True, tag="finished"):
    """An observation has done its job on the record's device. It counts as arrived, without the sink."""

    id: str
    line: int = 0
    """The line of a user's protocol that said so."""


class Worked(Event, frozen=True, tag="worked"):
    """The worker of `offload` has processed an observation, or a sleeper's own protocol has worked on one."""

    id: str
    work_s: float
    """How long that took, without the wait in its queue."""


class Stored(Event, frozen=True, tag="stored"):
    """The sink has stored an observation durably."""

    id: str


class Acknowledged(Event, frozen=True, tag="acknowledged"):
    """A sink or gateway told the dissemination that it may forget an observation."""

    id: str


class Copy(NamedTuple):
    """An observation that an audit has read."""

    key: str
    id: str
    digest: str

    @staticmethod
    def of(key: bytes, observation: Observation) -> Copy:
        return Copy(
            key.decode(errors="backslashreplace"), str(observation.id), observation.fingerprint().hex()
        )


class AuditBegan(Event, frozen=True, tag="audit-began"):
    """A sink or gateway began to list its storage. `spooled` still waits on a gateway's disk."""

    spooled: tuple[Copy, ...] = ()
    """The observations in the gateway's spools."""


class AuditEnded(Event, frozen=True, tag="audit-ended"):
    """Everything that the listing found in storage."""

    stored: tuple[Copy, ...]
    """The key, id and fingerprint of each observation."""


class Audited(Event, frozen=True, tag="audited"):
    """What was found at a key that was written after `AuditBegan`."""

    stored: tuple[Copy, ...]
    """The key, id and fingerprint of each observation."""


class FoundStored(Event, frozen=True, tag="found-stored"):
    """A sink that starts found these observations of one source on its disk.

    They include those whose commit reached the disk in a crash, before `Stored` could be written.
    """

    source: str
    """The device that made them."""
    sequences: tuple[tuple[int, int], ...]
    """Ranges (first, last), both included."""


class Discarded(Event, frozen=True, tag="discarded"):
    """A device dropped an observation. `reason` is `queue-full`, `expired`, `too-large`, ..."""

    id: str
    reason: str


class Copied(Event, frozen=True, tag="copied"):
    """The device `to` got an observation directly from its source. With QoS 0, it was only sent there."""

    id: str
    to: str


class Handled(Event, frozen=True, omit_defaults=True, tag="handled"):
    """An observation has reached a user's protocol on this device, or that sent it `to` other devices."""

    id: str
    to: tuple[str, ...] = ()
    disk: bool = False
    """Whether the handler used the disk, so that the observation may survive a crash."""
    sender: str = ""
    """The device from which it has just come for the first time."""


class SentOpaque(Event, frozen=True, tag="sent-opaque"):
    """A user's protocol has begun to send messages in which observations cannot be seen."""


class SentToSleeper(Event, frozen=True, tag="sent-to-sleeper"):
    """A user's protocol has sent a message to a device that can sleep."""

    to: str


class SleeperReceived(Event, frozen=True, tag="sleeper-received"):
    """A user's protocol on a device that can sleep has received a message."""


class Storm(Event, frozen=True, tag="storm"):
    """A user's protocol has sent this device far more copies of its observations than a flood needs."""


class Claimed(Event, frozen=True, tag="claimed"):
    """A user's protocol delivered an observation with this fingerprint, at this line of its file."""

    id: str
    digest: str
    line: int


class Evicted(Event, frozen=True, tag="evicted"):
    """A source's memory was full, so it forgot its oldest observation. That may have arrived long ago."""

    id: str


class Logged(Event, frozen=True, tag="logged"):
    """An observation is in its source's durable log."""

    id: str


class Tuned(Event, frozen=True, tag="tuned"):
    """The CoAP parameters of the slowest leg between a subscriber and some birdhouses."""

    window: int
    """The limit on unacknowledged messages to one peer."""
    ack_timeout_s: float
    """When an unacknowledged message is first repeated."""
    sources: tuple[str, ...] = ()
    """Empty for all birdhouses that no other record names."""


class Paced(Event, frozen=True, tag="paced"):
    """A gossiping device had more to broadcast than its share of the channel, and left some to repairs."""


class Served(Event, frozen=True, tag="served"):
    """A cache answered a request."""

    resource: str
    """The path that was requested."""
    outcome: str
    """`hit` (fresh in the cache), `validated` (parent replied 2.03), `miss` (fetched), `joined` (shared a
    pending fetch), `stale` (no parent replied) or `error`.
    """
    age_s: float
    """The age of the response."""
    max_age_s: float
    """Freshness lifetime. An older response is a violation unless the outcome is `stale`."""


class OriginServed(Event, frozen=True, tag="origin-served"):
    """A birdhouse answered a request for its own data."""

    resource: str
    """The device's name and the path that was requested."""
    code: str
    """The CoAP code of the response."""


class SessionChanged(Event, frozen=True, tag="session-changed"):
    """A device's connection to its broker or parent: `state` is `connected` or `disconnected`."""

    state: str
    peer: str
    """The broker or parent."""
    resumed: bool = False
    """Whether the broker still had the session."""


class MqttSubscribed(Event, frozen=True, tag="mqtt-subscribed"):
    """A broker has answered all subscriptions of a device (live networks only)."""

    broker: str


class MqttLimits(Event, frozen=True, tag="mqtt-limits"):
    """The timers and windows with which a device's MQTT client starts. By default they follow its route."""

    keepalive_s: int
    """The value in force of `star.keepalive_s`."""
    connect_timeout_s: float
    """The value in force of `star.connect_timeout_s`."""
    backoff_max_s: float
    """The value in force of `star.backoff_max_s`."""
    send_window: int
    """0 if the device does not publish."""
    receive_window: int
    """0 leaves it to the broker."""


class TimedOut(Event, frozen=True, tag="timed-out"):
    """A device gave up a broker. `timer` is `connect` for an attempt, and `keepalive` for a connection."""

    peer: str
    """The broker."""
    timer: str


class ViewerAsked(Event, frozen=True, tag="viewer-asked"):
    """A viewer asked for a birdhouse's latest observation of a kind."""

    number: int
    """The request's position in its device's schedule."""
    source: str
    """The birdhouse."""
    kind: str
    """The kind of data."""


class ViewerAnswered(Event, frozen=True, tag="viewer-answered"):
    """A viewer has received a whole observation. This is no delivery."""

    number: int
    """The number of the request."""
    id: str
    resource: str = ""
    """In caching, the resource that held the observation."""
