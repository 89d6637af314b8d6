"""Slot migration messages.

The receiver drives the transfer and the source answers from replicated state alone. Messages may therefore be
lost, duplicated or late, and either group may change its leader.
"""

from __future__ import annotations

import msgspec

from kv.sharding.config import Range, SlotNumber
from underlay.messages import Message

Records = tuple[tuple[bytes, bytes], ...]


class SlotPart(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """Some records of one slot, in key order."""

    slot: SlotNumber
    after: bytes
    """The key of the preceding record; empty for the first part."""
    records: Records
    last: bool
    """Whether this part completes the slot."""

    @property
    def through(self) -> bytes:
        """The last record key transferred so far."""
        if not self.records:
            return self.after
        last_key, _ = self.records[-1]
        return last_key


class Pull(Message, frozen=True, array_like=True, tag=70):
    """Receiver to source: freeze and send as many of these slots as fit a `Chunk`.

    The reply is `Chunk` or `NotHere`. A source that has not reached the configuration does not reply.
    """

    transport = "stream"
    number: int
    configuration: int
    """The configuration that assigns the slots to the receiver."""
    slots: tuple[Range, ...]
    after: dict[SlotNumber, bytes] = msgspec.field(default_factory=dict)
    """The record key after which each partly received slot resumes."""


class Chunk(Message, frozen=True, array_like=True, tag=71):
    """Source to receiver: the first records of the requested slots."""

    transport = "stream"
    carries_payload = True
    number: int
    configuration: int
    revision: int
    """The source's revision, which is at least that of every record."""
    parts: tuple[SlotPart, ...]
    more: bool = False
    """Whether another chunk follows for the same request."""
    oldest: int = 0
    """The oldest revision that the source can read. The records may lack the versions of earlier ones."""


class TimedChunk(Chunk, frozen=True, array_like=True, tag=74):
    """The chunk of a group whose log time is independent of the date, and thus of the receiver's."""

    time_s: float = 0.0
    """The source's log time."""


class Taken(Message, frozen=True, array_like=True, tag=72):
    """Receiver to source: these slots are installed, so the source may delete them."""

    transport = "stream"
    configuration: int
    slots: tuple[Range, ...]


class AskTaken(Message, frozen=True, array_like=True, tag=73):
    """Source to receiver: requests `Taken` for those of these slots that are installed."""

    transport = "stream"
    configuration: int
    slots: tuple[Range, ...]


MOVING_MESSAGES = (Pull, Chunk, TimedChunk, Taken, AskTaken)
