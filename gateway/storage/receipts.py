"""Records in the store which pictures `birdhouse send` has delivered, by a hash of their content.

A sender offers a picture, publishes it unless its receipt says `sent`, and then offers it again as `sent`.
The first offer records the picture's time, so a copy of the file with another date gets the same key.

A record on the sender would be wrong for another service, or after a restore. The pictures themselves cannot
be the record either: what retention deletes would be sent again at each start. A receipt outlives retention,
but is restored with its picture, and `birdhouse delete` removes it.
"""

from __future__ import annotations

from struct import Struct
from typing import Annotated

import msgspec

from gateway.storage.script import ROUTE_BY_KEY, Script, read_existing, read_range
from kv.operations import Command
from kv.transactions import Transaction
from underlay.messages import Message

ROUTE = "/api/v1/devices/{device}/offers"
OFFERS_MAX = 100
_RECORD = Struct(">d?")
"""A stored receipt: its `t_event` and `sent`."""


class Offer(msgspec.Struct, frozen=True, omit_defaults=True):
    """Describes an observation without its payload."""

    kind: str
    t_event: float
    payload_bytes: Annotated[int, msgspec.Meta(ge=0)]
    digest: Annotated[str, msgspec.Meta(pattern="^[0-9a-f]*$", max_length=32)] = ""
    """A hash of the payload. Without it, the offer is only validated."""
    sent: bool = False
    """The service has acknowledged this observation."""


Offers = Annotated[list[Offer], msgspec.Meta(max_length=OFFERS_MAX)]


class Receipt(msgspec.Struct, frozen=True, omit_defaults=True):
    """The answer to an offer."""

    t_event: float
    """The time under which this content was sent, or else first offered."""
    sent: bool = False
    problem: str = ""
    """Why the service would refuse it."""


class Receipts(msgspec.Struct, frozen=True):
    """A receipt for each offer, and the port to publish to, if the service has one."""

    receipts: list[Receipt]
    mqtt_port: int | None


class ReceiptRequest(Message, frozen=True, array_like=True, tag=46):
    """Asks the gateway node to `record_offers`."""

    transport = "local"
    token: int
    device: str
    offers: list[Offer]


def record_offers(device: str, offers: list[Offer]) -> Script[dict[Offer, Receipt]]:
    """Record valid offers that have a digest, and return their receipts."""
    keys = [_receipt_key(device, offer.kind, offer.digest) for offer in offers]
    records = yield from read_existing(keys)
    commands: list[Command] = []
    receipts = {}
    for key, offer in zip(keys, offers, strict=True):
        if offer.sent or len(records.get(key, b"")) != _RECORD.size:
            records[key] = _RECORD.pack(offer.t_event, offer.sent)
            commands.append((b"SET", key, records[key]))
        if offer.sent:
            index_key = _index_prefix(device, offer.kind, offer.t_event) + offer.digest.encode()
            commands.append((b"SET", index_key, b""))
        receipts[offer] = Receipt(*_RECORD.unpack(records[key]))
    if commands:
        yield Transaction(tuple(commands)).command(keys[0]), ROUTE_BY_KEY
    return receipts


def forget_receipts(device: str, kind: str, first_ms: int, last_ms: int) -> Script[None]:
    """Delete the receipts of deleted pictures, so that they can be sent again."""
    start = _index_prefix(device, kind, first_ms / 1000)
    end = _index_prefix(device, kind, last_ms / 1000) + b"\xff"
    index_keys = list((yield from read_range(start, end)))
    for first in range(0, len(index_keys), OFFERS_MAX):
        batch = index_keys[first : first + OFFERS_MAX]
        keys = [_receipt_key(device, kind, key[len(start) :].decode(errors="replace")) for key in batch]
        yield (b"DEL", *batch, *keys), ROUTE_BY_KEY


def _receipt_key(device: str, kind: str, digest: str) -> bytes:
    return f"receipt:{{{device}}}:{kind}:{digest}".encode()


def _index_prefix(device: str, kind: str, t_event: float) -> bytes:
    """A digest follows. These empty keys let a deletion find its receipts without reading all of them."""
    return f"receipt:{{{device}}}:{kind}:time:{t_event:017.3f}:".encode()
