"""The causes that the ledger can name, and how each is put into words."""

from __future__ import annotations

from typing import NamedTuple

from topologies.metrics.ledger.resources import NOUNS
from topologies.metrics.outages import Outage

CAUSES: dict[str, str] = {
    "fault": "{}",
    "not-back": "delivery did not resume after {}",
    "aftermath": "it was still waiting after {}",
    "cut-later": "{}, though only after the deadline",
    "out-of-range": "{} was out of range",
    "handover": "{} was between access points",
    **{kind: f"the {noun} was saturated" for kind, noun in NOUNS.items()},
    "air": "frames were lost on the link {}",
    "air-route": "frames were lost on the route {}",
    "air-anywhere": "frames were lost somewhere on its route",
    "not-arrived": "{} sent it, and the trace does not show why it did not arrive",
    "air-perhaps": "frames were lost on the link {} at about that time, possibly including this one",
    "collisions": "frames of {} collided",
    "class-a": "{} slept, and could receive only one frame after each of its own",
    "sleep-batch": "{} slept until a batch was full",
    "sleep-schedule": "{} slept until the next scheduled connection",
    "waking": "{} had to wake up and connect first",
    "backoff": "{} gave up a connection that made no progress, and slept",
    "link-queue": "the send queue of {} was full",
    "receive-buffer": "the receive buffer of {} was full",
    "delay": "the path was too slow for the deadline, mainly the link {}",
    "round-trips": "a large observation from {} needs a round trip for each block of 1024 bytes",
    "windows": "a large observation from {} needs a round trip for each window of its parts",
    "gave-up": "{} gave up on a parent that did not acknowledge in time",
    "short-timeout": "a round trip on the link {} takes longer than the ACK timeout",
    "slow-start": "a large observation from {} needs several round trips for TCP's slow start",
    "polling": "{} had to wait for Max-Age before the next poll",
    "spread": "{} had to wait a random time before sending",
    "no-connection": "{} had no connection to the broker",
    "window": "MQTT's window of unacknowledged messages to or from {} was full",
    "spool": "the spool of {} was full",
    "queue-full": "the queue of {} overflowed",
    "broker-queue": "the broker on {} dropped what exceeded its queue",
    "no-session": "the broker on {} had no session for the subscriber",
    "sent-once": "QoS 0 does not retransmit messages from {}",
    "paced": "{} had more to broadcast than its share of the channel",
    "not-sent-on": "the protocol on {} did not forward it towards the subscriber",
    "not-delivered": "the protocol on {} received it and did not deliver it",
    "held": "the protocol held it back, longest on {}",
    "discarded": "the protocol discarded it as {}",
    "evicted": "the memory of {} was full",
    "too-large": "the observation was too large for the protocol on {}",
    "refused": "the broker refused the observation of {}",
    "memory": "the memory of {} was lost",
    "disk-lost": "the disk of {} was lost",
    "dead-letter": "the gateway rejected it as a dead letter: {}",
    "dropped-oldest": "a drop-oldest route of {} was full",
    "election": "the store was electing a leader",
    "write-window": "the gateway on {} wrote fewer observations in a round trip than arrived",
    "missing": "{} acknowledged it and no longer has it",
    "not-read": "the source program on {} did not read its input",
    "none-printed": "the sink program printed no observation of {} at all",
    "not-printed": "it never came out of the programs en route to {}, and the network shows no reason",
    "in-program": "the programs held back observations of {}, and the network shows no reason",
    "altered": "the program on {} printed it with a changed payload",
    "machine": "this machine could not keep up with the emulation",
    "unknown": "the trace does not show why",
}
"""The clause for each cause. `{}` stands for its places."""


SPOOL_KEYS = ("gateway.spool_bytes", "gateway.spool_observations")


class Finding(NamedTuple):
    """Why one pair was not on time."""

    cause: str
    place: str = ""
    faults: tuple[Outage, ...] = ()
    """A lost disk is an outage of no length."""
    keys: tuple[str, ...] = ()
    behind: Finding | None = None
    """For a loss: why the observation was still waiting there."""
    devices: tuple[str, ...] = ()
    """The devices of a place that is not a single device, such as a hop."""
    recorded: bool = False
    """Whether the trace records the cause. Otherwise it is inferred."""


UNKNOWN = Finding("unknown")


def by_fault(*faults: Outage, keys: tuple[str, ...] = (), cause: str = "fault") -> Finding:
    tables = (table for fault in faults for table in fault.tables)
    if faults[0].cause == "disk-worn-out":
        keys = ("device.disk_endurance_bytes", "device.disk")
    return Finding(cause, faults[0].subject, faults, tuple(dict.fromkeys((*tables, *keys))))
