"""Local messages between the Redis binding and the router.

Each connection has one batch in flight, which is answered in order. Replies therefore need no numbers.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

import msgspec

from kv.operations import Command
from underlay.messages import Message
from underlay.security.credentials import Credentials

Advertised = Mapping[str, tuple[str, int]]
"""Redirect targets: the host and port of each storage device, as the client can reach it."""


class Opened(Message, frozen=True, array_like=True, tag=100):
    """A client connected."""

    transport = "local"
    connection: int
    peer: str
    """The client's address, as `ip:port`."""
    here: str
    """The local address."""
    advertised: Advertised
    idle_s: float = 0.0
    """The connection's idle timeout; 0 for none."""
    password: bytes | None = None
    """As in `Listener`."""
    trusted: bool = True
    """Whether the client is served without AUTH."""
    credentials: Credentials | None = None
    """The tokens that AUTH accepts instead of `password`."""
    token_hint: str = ""
    """Ends the errors NOAUTH and WRONGPASS."""


class Closed(Message, frozen=True, array_like=True, tag=101):
    """A client disconnected."""

    transport = "local"
    connection: int


class Asked(Message, frozen=True, array_like=True, tag=102):
    """The next batches of some connections."""

    transport = "local"
    batches: tuple[tuple[int, list[Command], int], ...]
    """Connection, commands, and the bytes of all their arguments."""


class LongReply(msgspec.Struct, frozen=True):
    """Replies that are encoded while they are sent."""

    pieces: Iterator[bytes]
    size_bytes: int
    """The memory that the values occupy until they are sent."""


class Replied(Message, frozen=True, array_like=True, tag=103):
    """The encoded replies to batches."""

    transport = "local"
    batches: tuple[tuple[int, bytes | LongReply], ...]
    ending: tuple[int, ...] = ()
    """Connections to close after these replies."""
    partial: bool = False
    """The batches are not finished. The router goes on with each after `Drained`."""


class Authenticated(Message, frozen=True, array_like=True, tag=105):
    """A client has shown one of `Opened.credentials`."""

    transport = "local"
    connection: int


class Drained(Message, frozen=True, array_like=True, tag=104):
    """A connection has sent its partial replies."""

    transport = "local"
    connection: int
