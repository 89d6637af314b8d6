"""Which messages and fields a reader needs to follow a built-in protocol. `terminal` prints only these.

A message that is not listed here, such as one of a user's protocol, is shown with all its fields.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from functools import cache

from edge.coap import packets as coap
from edge.gossip import messages as gossip
from edge.mqtt import packets as mqtt
from gateway.ingest.share import Beat
from gateway.mapreduce.engine import messages as mapreduce
from kv import messages as store
from kv.paxos import messages as paxos
from kv.primary_backup import messages as primary_backup
from kv.sharding import messages as sharding
from topologies.replay.model import Step, Transmission
from underlay.messages import Message
from underlay.node import Address

HEARTBEATS: tuple[type[Message], ...] = (
    mqtt.PingreqPacket,
    mqtt.PingrespPacket,
    paxos.Heartbeat,
    paxos.Heard,
    mapreduce.Here,
    Beat,
)
REPORTS: tuple[type[Message], ...] = (gossip.IHave, primary_backup.Ping, primary_backup.Viewed)
"""Periodic messages that drive their protocol. One that repeats the previous one is only a heartbeat."""

MAIN_FIELDS: dict[type[Message], tuple[str, ...]] = {
    mqtt.ConnectPacket: ("clean_start",),
    mqtt.ConnackPacket: ("session_present", "reason_code"),
    mqtt.SubscribePacket: ("filter", "qos"),
    mqtt.SubackPacket: ("reason_code",),
    mqtt.PublishPacket: ("topic", "duplicate"),
    mqtt.PubackPacket: ("reason_code",),
    coap.RequestPacket: ("path", "observe", "block"),
    coap.ResponsePacket: ("code", "payload", "max_age_s"),
    coap.ContentPacket: ("mtype", "max_age_s", "block"),
    gossip.Gossip: ("hops",),
    gossip.IHave: ("stream", "bounds", "answer"),
    gossip.Graft: ("eager",),
    store.Submit: ("operations",),
    store.Answered: ("outcomes",),
    store.NotHere: ("leader", "reason"),
    store.AskStatus: (),
    store.Status: ("group", "role", "leader"),
    paxos.PreVoteGranted: ("ballot",),
    paxos.Promise: ("ballot", "votes"),
    paxos.Accepted: ("ballot", "through", "gap"),
    primary_backup.Ping: ("known", "acknowledged", "synced"),
    primary_backup.Viewed: ("view", "primary", "backup"),
    primary_backup.Chunk: ("view", "number"),
    sharding.Pull: ("configuration", "slots"),
    sharding.Chunk: ("configuration", "more"),
    mapreduce.JobIs: ("job", "name"),
    mapreduce.DoMap: ("task", "group", "revision", "keys"),
    mapreduce.DoReduce: ("task",),
    mapreduce.MapDone: ("task", "sizes", "records", "read_from"),
    mapreduce.ReduceDone: ("task", "rows", "fetched_bytes"),
    mapreduce.Noted: ("kind", "task"),
    mapreduce.Places: ("worker", "size_bytes"),
    mapreduce.Watermark: ("maps", "watermark_s"),
    mapreduce.AskPiece: ("task", "part"),
    mapreduce.Piece: ("data",),
}
"""A name may be that of a nested field. It is then taken only from the first field that contains it."""

_FIELD = re.compile(r"\b(\w+)=(?=(?:\(\w+=)?(\[[^\]]*\]|<[^>]*>|[^ )]*))")
"""Matches a name at any depth, and looks ahead for its value. A structure's value is its first field."""


def without_heartbeats(entries: Iterable[Transmission | Step]) -> Iterator[Transmission | Step]:
    previous: dict[tuple[Address, Address, str], tuple[dict[str, str], bool]] = {}
    for entry in entries:
        if isinstance(entry, Step):
            yield entry
            continue
        kind = _listed_class(entry.message, tuple(entry.fields))
        if kind in REPORTS:
            key = (entry.sender, entry.to, entry.message)
            # The first report that is lost is shown, and so is the first that arrives again.
            report = (entry.fields, bool(entry.arrivals))
            if previous.get(key) != report:
                yield entry
            previous[key] = report
        elif kind not in HEARTBEATS:
            yield entry


def main_fields(message: Transmission) -> list[tuple[str, str]]:
    """Names and values, in the message's order. A name within a list occurs once for each item."""
    kind = _listed_class(message.message, tuple(message.fields))
    if kind is None or kind not in MAIN_FIELDS:
        return list(message.fields.items())
    wanted = MAIN_FIELDS[kind]
    fields: list[tuple[str, str]] = []
    for name, value in message.fields.items():
        if name in wanted and not value.startswith("("):
            fields.append((name, value))
        else:
            earlier = dict(fields)
            nested = _FIELD.findall(f"{name}={value}")
            fields += [(key, text) for key, text in nested if key not in earlier]
    return [(name, value) for name, value in fields if name in wanted and value != "None"]


@cache
def _listed_class(name: str, fields: tuple[str, ...]) -> type[Message] | None:
    """The log has only the name of a class, which protocols may share. Their fields tell them apart."""
    for kind in (*HEARTBEATS, *REPORTS, *MAIN_FIELDS):
        # Mininet records the packets of real libraries without fields.
        is_real_packet = not fields and issubclass(kind, mqtt.Packet)
        if kind.__name__ == name and (fields == kind.__struct_fields__ or is_real_packet):
            return kind
    return None
