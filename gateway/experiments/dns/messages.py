"""The name service's messages, and the validation of announcements.

Every announcement is complete, so one is enough to recover from a restart or from lost messages.
"""

from __future__ import annotations

import re
from typing import Literal

import msgspec

from underlay.messages import Message

NAMES = "names"
"""The node on a name server's device."""
ANNOUNCER = "announcer"
"""The node on every device that has a name."""

LEASE_S_MAX = 3600.0
NAME_CHARACTERS_MAX = 180
"""Limits a name relative to the zone. A full DNS name has at most 253 characters."""
ALIASES_MAX = 16
SERVICES_MAX = 64
TEXTS_MAX = 16
TEXT_BYTES_MAX = 255
"""RFC 1035, 3.3: a character-string."""
_LABEL = re.compile(r"[A-Za-z0-9_](?:[A-Za-z0-9_-]{0,61}[A-Za-z0-9_])?")


class Service(msgspec.Struct, frozen=True, array_like=True):
    """The data of an SRV record (RFC 2782)."""

    name: str
    """Relative to the zone, such as `_mqtt._tcp`. Several devices may announce the same service."""
    port: int


class Announce(Message, frozen=True, array_like=True, tag=1):
    """A device's records, valid for `lease_s` or until its next announcement."""

    name: str
    """Relative to the zone, such as `cam3`. One device holds a name at a time."""
    lease_s: float
    aliases: tuple[str, ...] = ()
    """Additional names that devices may share, such as `gateway`."""
    services: tuple[Service, ...] = ()
    texts: tuple[str, ...] = ()
    """`key=value` (RFC 6763, 6.3), in the TXT record of its name: `role=birdhouse`."""


class Asked(Message, frozen=True, array_like=True, tag=2):
    """The binding received a DNS message. The reply is `Answered`."""

    transport = "local"
    token: int
    over: Literal["udp", "tcp"]
    wire: bytes


class Answered(Message, frozen=True, array_like=True, tag=3):
    """The response for the client. If it is empty, nothing is sent."""

    transport = "local"
    token: int
    wire: bytes


def labels_of(name: str) -> tuple[bytes, ...]:
    """Split a relative name into lower-case labels. Raises ValueError if it is invalid.

    >>> labels_of("_redis._tcp.KV")
    (b'_redis', b'_tcp', b'kv')
    """
    if len(name) > NAME_CHARACTERS_MAX:
        raise ValueError(f"the name has {len(name)} characters and the limit is {NAME_CHARACTERS_MAX}")
    labels = name.split(".")
    for label in labels:
        if not _LABEL.fullmatch(label):
            raise ValueError(f"{name!r}: invalid label {label!r}: use 1 to 63 letters, digits, - and _")
    return tuple(label.lower().encode() for label in labels)


def check(announced: Announce) -> None:
    """Raise ValueError if the announcement is invalid."""
    if not 0.0 < announced.lease_s <= LEASE_S_MAX:  # false for NaN too
        raise ValueError(f"a lease of {announced.lease_s} s is out of range (above 0, up to {LEASE_S_MAX})")
    for what, items, count_max in (
        ("aliases", announced.aliases, ALIASES_MAX),
        ("services", announced.services, SERVICES_MAX),
        ("texts", announced.texts, TEXTS_MAX),
    ):
        if len(items) > count_max:
            raise ValueError(f"{len(items)} {what} exceed the limit of {count_max}")
    for name in (announced.name, *announced.aliases, *(service.name for service in announced.services)):
        labels_of(name)
    for service in announced.services:
        if not 1 <= service.port <= 0xFFFF:
            raise ValueError(f"{service.name}: ports are 1 to 65535")
    if any(len(text.encode("utf-8", "surrogatepass")) > TEXT_BYTES_MAX for text in announced.texts):
        raise ValueError(f"a TXT string exceeds {TEXT_BYTES_MAX} bytes")
