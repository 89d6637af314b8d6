"""Messages between clients and replicas, for every replication protocol.

The client chooses the request `number` and the reply echoes it. A retry may use any replica and any number.

Tags are unique within `kv`, so one node can handle all messages: 1-19 here, 20-49 `kv.paxos`, 50-69
`kv.primary_backup`, 70-89 `kv.sharding`, 90-99 `kv.objects`, 100-119 `kv.redis`,
120-129 `kv.maintenance`, 130-139 `kv.integrity`.
"""

from __future__ import annotations

from typing import Any

import msgspec

from kv.operations import Operation, Outcome
from underlay.messages import FRAME_BYTES_MAX, Message
from underlay.node import Address


class Submit(Message, frozen=True, array_like=True, tag=1):
    """Request to execute operations in order, but not atomically. The reply is `Answered` or `NotHere`."""

    transport = "stream"
    carries_payload = True
    bytes_max = FRAME_BYTES_MAX
    number: int
    operations: tuple[Operation, ...]
    stale: bool = False
    """Lets any replica answer reads from its local state."""
    asking: bool = False
    """The client follows an ASK redirect, so the replica waits for a slot that is still arriving."""


class Answered(Message, frozen=True, array_like=True, tag=2):
    """One outcome for each operation, in order."""

    transport = "stream"
    carries_payload = True
    bytes_max = FRAME_BYTES_MAX
    number: int
    outcomes: tuple[Outcome, ...]
    revision: int = 0
    """The replica's revision after the last write, or before the first read of a request without writes."""


class NotHere(Message, frozen=True, array_like=True, tag=3):
    """Rejection of a request. An operation proposed before the leader stepped down may still execute."""

    transport = "stream"
    number: int
    leader: str = ""
    """Address of the leader, if known."""
    reason: str = "not leading"


NOT_PROPOSED = ("not leading", "busy")
"""`NotHere` reasons which guarantee that the request was not proposed."""


class AskStatus(Message, frozen=True, array_like=True, tag=4):
    """Request for a `Status`."""

    transport = "stream"
    number: int


class Status(Message, frozen=True, array_like=True, tag=5):
    """A replica's role and progress."""

    transport = "stream"
    number: int
    group: str
    role: str
    """"leader", "follower", "candidate", "joining", "primary", "backup", "idle"."""
    leader: str
    """Address of the leader; empty if unknown."""
    ballot: str
    """Ballot, or view, as text."""
    members: tuple[str, ...]
    chosen: int
    """Log position up to which all entries are known to be chosen."""
    applied: int
    """Last executed log position."""
    stored_from: int
    """First position still in the log."""
    revision: int
    keys: int
    slots: tuple[tuple[int, int], ...]
    """Inclusive ranges of the served slots."""
    details: dict[str, Any] = msgspec.field(default_factory=dict)


LEADS = ("leader", "primary")
"""The roles of a replica that serves its group."""

CLIENT_MESSAGES = (Submit, Answered, NotHere, AskStatus, Status)


def absent_status(number: int, group: str, role: str) -> Status:
    """The status of a replica that takes no part in its group."""
    return Status(
        number=number,
        group=group,
        role=role,
        leader="",
        ballot="",
        members=(),
        chosen=0,
        applied=0,
        stored_from=0,
        revision=0,
        keys=0,
        slots=(),
    )


def group_of(replica: Address) -> str:
    """The group in a replica's address; empty for an external client.

    >>> group_of("store2/g1")
    'g1'
    """
    _, _, group = replica.partition("/")
    return group
