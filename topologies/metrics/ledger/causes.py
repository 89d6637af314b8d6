"""The causes that the ledger can name, and how each is put into words.

A *pair* is one observation and one subscriber. Each pair that is not on time gets one `Finding`.
"""

from __future__ import annotations

from typing import NamedTuple

from topologies.metrics.failures.outages import Outage
from topologies.metrics.ledger.mechanisms import Mechanism


class Wording(NamedTuple):
    text: str
    """A clause that names the mechanism."""
    brief: str
    """A noun phrase for headlines."""


CAUSES: dict[str, Wording] = {
    "fault": Wording("{}", "{}"),
    "convergence": Wording("{}, and routes had not yet converged on a detour", "slow route convergence"),
    "not-back": Wording("delivery did not resume after {}", "no recovery from {}"),
    "aftermath": Wording("it was still waiting after {}", "{}"),
    "no-route": Wording("{} had no route to the destination", "no route from {}"),
    "out-of-range": Wording("{} was out of range", "{} out of range"),
    "terrain": Wording("the terrain blocked the signal of {}", "{} behind terrain"),
    "nat": Wording("the NAT on the link {} dropped packets of unknown or expired flows", "NAT on {}"),
    "stale-route": Wording("routes had not yet adapted to the movement of {}", "slow route convergence"),
    "handover": Wording("{} was between access points", "handover of {}"),
    "link": Wording("the link {} was saturated", "saturated link {}"),
    "channel": Wording("the radio channel at {} was saturated", "saturated radio channel"),
    "cross-traffic": Wording("other traffic filled the link {}", "other traffic on {}"),
    "channel-traffic": Wording(
        "other traffic filled the radio channel at {}", "other traffic on the channel"
    ),
    "duty-cycle": Wording("{} had used up the duty cycle's airtime", "duty cycle limit"),
    "processor": Wording("the processor of {} was saturated", "overloaded processor on {}"),
    "worker": Wording("the worker on {} was overloaded", "overloaded worker on {}"),
    "work": Wording("the work on {} took too long for the deadline", "slow work on {}"),
    "disk": Wording("the disk of {} was saturated", "overloaded disk on {}"),
    "air": Wording("frames were lost on the link {}", "loss on {}"),
    "no-gateway": Wording("no gateway received the frames from {}", "frames missed by all gateways"),
    "collisions": Wording("frames from {} collided with others", "radio collisions"),
    "busy-channel": Wording("{} found the radio channel busy and dropped frames", "busy radio channel"),
    "hidden-terminals": Wording(
        "senders that cannot hear each other (hidden terminals) collided at {}", "hidden terminals"
    ),
    "class-a": Wording(
        "{} slept, and could receive only one frame after each of its own", "sleeping class A radio"
    ),
    "window-barred": Wording(
        "the duty cycle of {} allowed no downlink in the receive windows (duty_cycle_ratio)",
        "downlink duty cycle of {}",
    ),
    "listen-window": Wording("frames had to wait for the next listen window of {}", "listen windows"),
    "paging": Wording("frames waited for the idle modem of {} to be paged [listen_ratio]", "paging of {}"),
    "sleep-batch": Wording("{} slept until a batch was full", "batching during sleep"),
    "sleep-schedule": Wording("{} slept until the next scheduled connection", "sleep schedule"),
    "waking": Wording("{} had to wake up and connect first", "wake-up time"),
    "backoff": Wording("{} gave up a connection that made no progress, and slept", "connection backoff"),
    "link-queue": Wording("the send queue of {} was full", "full send queue on {}"),
    "behind-pictures": Wording("readings waited behind pictures on the link {}", "waiting behind pictures"),
    "receive-buffer": Wording("the receive buffer of {} was full", "full receive buffer"),
    "delay": Wording("the route's delay was too long for the deadline, mainly on the link {}", "delay on {}"),
    "slow-answers": Wording("answers were delayed by round trips on the link {}", "delay on {}"),
    "round-trips": Wording(
        "large observations from {} need a round trip for each block", "a round trip per block"
    ),
    "windows": Wording(
        "large observations from {} need a round trip for each window of parts", "small transfer window"
    ),
    "short-timeout": Wording(
        "a round trip on the link {} takes longer than the ACK timeout", "ACK timeout too short"
    ),
    "slow-start": Wording(
        "large observations from {} need several round trips in TCP slow start", "TCP slow start"
    ),
    "tcp-window": Wording("large observations from {} waited for TCP's window", "small TCP window"),
    "tcp-handshake": Wording(
        "TCP repeated the handshake of {} faster than the radio could send it", "repeated TCP handshakes"
    ),
    "polling": Wording("{} had to wait for Max-Age before the next poll", "polling interval"),
    "spread": Wording("{} had to wait a random time before sending", "random send delay"),
    "no-connection": Wording("{} had no connection to the broker", "no broker connection"),
    "window": Wording("MQTT's window of unacknowledged messages to or from {} was full", "full MQTT window"),
    "spool": Wording("the spool of {} was full", "full gateway spool"),
    "rate-limit": Wording("a gateway route on {} had reached its rate limit", "gateway rate limit"),
    "queue-full": Wording("the queue of {} overflowed", "queue overflow on {}"),
    "broker-queue": Wording("the queue of the broker on {} overflowed", "broker queue overflow"),
    "no-session": Wording("the broker on {} had no session for the subscriber", "no broker session"),
    "connection-lost": Wording(
        "the connection of {} broke, and nothing sent the data again", "broken connection"
    ),
    "stale-connection": Wording(
        "{} sent into a dead connection before the next ping was due (star.keepalive_s)",
        "dead connection, long star.keepalive_s",
    ),
    "asleep": Wording("the radio of {} was asleep", "sleeping receiver"),
    "paced": Wording("{} had more to broadcast than its share of the channel", "broadcast rate limit"),
    "not-sent-on": Wording(
        "the protocol on {} did not forward it towards the subscriber", "not forwarded by {}"
    ),
    "not-delivered": Wording(
        "the protocol on {} received it and did not deliver it", "received but not delivered"
    ),
    "held": Wording("the protocol waited before sending it on from {}", "waiting in the protocol"),
    "discarded": Wording("the protocol discarded it as {}", "discarded by the protocol"),
    "evicted": Wording("the memory of {} was full", "full memory on {}"),
    "too-large": Wording("the observation was too large for the protocol on {}", "oversized observations"),
    "refused": Wording("the broker refused the observation of {}", "refused by the broker"),
    "memory": Wording("the memory of {} was lost", "memory lost on {}"),
    "disk-lost": Wording("the disk of {} was lost", "disk lost on {}"),
    "dead-letter": Wording("the gateway rejected it as a dead letter: {}", "rejected by the gateway"),
    "dropped-oldest": Wording("a drop-oldest route of {} was full", "full gateway route"),
    "election": Wording("the store was electing a leader", "leader election"),
    "write-window": Wording(
        "the gateway on {} wrote fewer observations in a round trip than arrived", "small write window"
    ),
    "missing": Wording("{} acknowledged it and no longer has it", "acknowledged data lost"),
    "not-read": Wording("the source program on {} did not read its input", "unread program input"),
    "not-printed": Wording(
        "the sink program never printed it, and the network shows no reason", "never printed"
    ),
    "in-program": Wording(
        "the sink program printed observations of {} late, and the network shows no reason",
        "printed late",
    ),
    "altered": Wording("the program on {} printed it with a changed payload", "changed payload"),
    "machine": Wording("this machine could not keep up with the emulation", "overloaded emulation"),
    "unknown": Wording("the trace does not show why", "unknown cause"),
}
"""`{}` stands for the places of a cause, or for the faults of one in `FAULT_CAUSES`."""
_WITH_FIXED_ROUTES = {
    "convergence": Wording("{}, and route repair was turned off", "no route repair"),
    "stale-route": Wording("{} moved, and route repair was turned off", "no route repair"),
}
FAULT_CAUSES = ("fault", "convergence", "not-back", "aftermath")
FRAME_LOSSES = ("air", "no-gateway", "collisions", "busy-channel", "hidden-terminals")
ERASURES = ("memory", "disk-lost")
SPOOL_KEYS = ("gateway.spool_bytes", "gateway.spool_observations")


class Finding(NamedTuple):
    """Why one pair was not on time."""

    cause: str
    place: str = ""
    faults: tuple[Outage, ...] = ()
    """The outages to blame. A lost disk appears as an outage of zero length."""
    keys: tuple[str, ...] = ()
    behind: Finding | None = None
    """For a loss: why the observation was still waiting there."""
    devices: tuple[str, ...] = ()
    """The devices of a place that is not a single device, such as a hop."""
    recorded: bool = False
    """Whether the trace records the cause. Otherwise it is inferred."""
    mechanism: Mechanism | None = None
    """For a stall of the store: the rule of its protocol that was not met."""
    afterwards: Finding | None = None
    """What lost the observation or cut it off, when it had already missed its deadline."""
    fixed_routes: bool = False
    """For an outdated route: whether routes never change in this run."""
    rerouted_by: tuple[Outage, ...] = ()
    """For a cause on a detour: the outages that made the detour necessary."""
    kinds: tuple[str, ...] = ()
    """For an overloaded worker: the kinds of observation that take its time."""

    @property
    def wording(self) -> Wording:
        if self.fixed_routes:
            return _WITH_FIXED_ROUTES[self.cause]
        wording = CAUSES[self.cause]
        if self.kinds:
            data = f"{' and '.join(self.kinds)} data"
            return Wording(f"{wording.text} with {data}", f"{wording.brief}, with {data}")
        return wording

    def followed_by(self, loss: Finding) -> Finding:
        return self._replace(afterwards=loss._replace(behind=None))

    def with_keys(self, *keys: str) -> Finding:
        if keys:
            return self._replace(keys=tuple(dict.fromkeys((*self.keys, *keys))))
        return self


UNKNOWN = Finding("unknown")


class DelayClaim(NamedTuple):
    """The seconds of a wait that one cause accounts for."""

    seconds: float
    finding: Finding


def on_hop(cause: str, hop: tuple[str, str], *keys: str) -> Finding:
    return Finding(cause, " → ".join(hop), keys=keys, devices=hop)


def by_fault(*faults: Outage, keys: tuple[str, ...] = (), cause: str = "fault") -> Finding:
    tables = (table for fault in faults for table in fault.tables)
    if faults[0].cause == "disk-worn-out":
        keys = ("device.disk_endurance_bytes", "device.disk")
    return Finding(cause, faults[0].subject, faults, tuple(dict.fromkeys((*tables, *keys))))
