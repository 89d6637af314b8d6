"""Messages of the primary/backup service.

Every message between servers names a view, and so one incarnation of each server. This rules out messages
from before a restart. Pings and lease rounds are datagrams, so that they do not queue behind data.
"""

from __future__ import annotations

import msgspec

from kv.operations import Operation
from underlay.messages import Message
from underlay.node import Address


class Member(msgspec.Struct, frozen=True, array_like=True):
    """One incarnation of a server."""

    address: Address
    disk: int
    """Random disk id. A server that loses its disk gets a new identity."""
    start: int
    """Number of starts with this disk, from 1."""

    def same_or_later(self, other: Member) -> bool:
        """Whether this is the same or a later incarnation of `other`, with the same disk."""
        return (self.address, self.disk) == (other.address, other.disk) and self.start >= other.start


class View(msgspec.Struct, frozen=True, array_like=True):
    """An assignment of primary and backup."""

    number: int = 0
    """Counts the views; 0 is before the first."""
    primary: Member | None = None
    backup: Member | None = None

    def __str__(self) -> str:
        names = [member.address for member in (self.primary, self.backup) if member is not None]
        return f"{self.number} ({', '.join(names) or 'nobody'})"


class PrimaryEntry(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The operations at one log position."""

    time_s: float
    """The log time (`kv.log_clock`)."""
    operations: tuple[Operation, ...]


class Ping(Message, frozen=True, array_like=True, tag=50):
    """A server's heartbeat. The view service replies with `Viewed`."""

    disk: int
    start: int
    known: int
    """The highest view number stored on this disk."""
    acknowledged: int = 0
    """The view in which the sender acts as primary, or 0."""
    synced: bool = False
    """The backup has the whole state, and every write now waits for it."""
    silent: bool = False
    """The backup of that view does not answer."""


class Viewed(Message, frozen=True, array_like=True, tag=51):
    """The current view."""

    view: View


class Forward(Message, frozen=True, array_like=True, tag=54):
    """The primary's entries for consecutive positions."""

    transport = "stream"
    carries_payload = True
    view: int
    first: int
    """Position of the first entry."""
    entries: tuple[bytes, ...]
    chosen: int
    """Everything through this position is on both disks: it may be executed."""


class Forwarded(Message, frozen=True, array_like=True, tag=55):
    """The backup has logged everything through that position."""

    transport = "stream"
    view: int
    through: int
    gap: bool = False
    """The entries were discarded because earlier ones are missing."""
    complete: bool = False
    """The backup also has the large objects of the transferred state."""


class Chunk(Message, frozen=True, array_like=True, tag=56):
    """A `kv.state.transfer.StatePart` of the primary's state."""

    transport = "stream"
    carries_payload = True
    view: int
    number: int
    records: tuple[tuple[bytes, bytes | None], ...]
    state: bytes = b""


class ChunkStored(Message, frozen=True, array_like=True, tag=57):
    """Acknowledges all chunks before `next`."""

    transport = "stream"
    view: int
    next: int
    complete: bool = False
    """As in `Forwarded`."""


class Confirm(Message, frozen=True, array_like=True, tag=58):
    """The primary requests a read lease."""

    view: int
    round: int


class Confirmed(Message, frozen=True, array_like=True, tag=59):
    """The backup grants the lease and will not take over for `Settings.takeover_delay_s`."""

    view: int
    round: int


VIEW_MESSAGES: tuple[type[Message], ...] = (Ping, Viewed)
PEER_MESSAGES: tuple[type[Message], ...] = (
    Ping,
    Viewed,
    Forward,
    Forwarded,
    Chunk,
    ChunkStored,
    Confirm,
    Confirmed,
)


class Flush(Message, frozen=True, array_like=True, tag=60):
    """Local: batch the queued proposals into entries."""

    transport = "local"


class Logged(Message, frozen=True, array_like=True, tag=61):
    """Local: the primary's log is durable up to `through`."""

    transport = "local"
    office: int
    """The view in which the server became primary."""
    through: int
