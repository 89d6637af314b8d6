"""Paxos messages and log entries. Names follow Lamport (2001) and, for `PreVote`, Ongaro (2014, section 9.6).

Control messages are datagrams, so that they wait neither behind data nor for TCP backoff. Entries use
streams. Votes carry the sender's disk id, because a promise binds a disk and not an address.
"""

from __future__ import annotations

import msgspec

from kv.operations import Operation
from underlay.messages import Message
from underlay.node import Address


class Ballot(msgspec.Struct, frozen=True, array_like=True, order=True):
    """A ballot number. A disk never prepares the same round twice, and no acceptor promises it twice."""

    round: int
    disk: int

    def __str__(self) -> str:
        if not self.round:
            return ""
        return f"{self.round}.{self.disk & 0xFFFF:04x}"


NO_BALLOT = Ballot(0, 0)


class Member(msgspec.Struct, frozen=True, array_like=True, order=True, forbid_unknown_fields=True):
    """A voter: an address and a random disk id. A replica that loses its disk gets a new identity."""

    address: Address
    disk: int


Members = tuple[Member, ...]


class PaxosEntry(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The value at one log position. Without operations and members it is a no-op."""

    time_s: float
    """The log time (`kv.log_clock`)."""
    operations: tuple[Operation, ...] = ()
    members: Members = ()
    """If not empty, the voters for all later positions."""


class Vote(msgspec.Struct, frozen=True, array_like=True):
    """An acceptor accepted this (encoded) entry at this position in this ballot."""

    position: int
    ballot: Ballot
    entry: bytes


class PreVote(Message, frozen=True, array_like=True, tag=20):
    """Asks whether the receiver would promise this ballot, without changing its state."""

    ballot: Ballot
    chosen: int


class PreVoteGranted(Message, frozen=True, array_like=True, tag=21):
    """The sender would promise this ballot."""

    ballot: Ballot
    disk: int


class Prepare(Message, frozen=True, array_like=True, tag=22):
    """Phase 1a for all positions above `chosen`."""

    ballot: Ballot
    chosen: int


class Promise(Message, frozen=True, array_like=True, tag=23):
    """Phase 1b, with the votes above the candidate's `chosen`. A large one has parts, numbered from 0."""

    transport = "stream"
    ballot: Ballot
    disk: int
    chosen: int
    """The sender's chosen position."""
    votes: tuple[Vote, ...]
    part: int
    last: bool


class Refused(Message, frozen=True, array_like=True, tag=24):
    """The sender promised a higher ballot, or has truncated votes that the candidate needs."""

    ballot: Ballot
    promised: Ballot


class Accept(Message, frozen=True, array_like=True, tag=25):
    """Phase 2a for consecutive positions."""

    transport = "stream"
    carries_payload = True
    ballot: Ballot
    first: int
    """Position of the first entry."""
    entries: tuple[bytes, ...]
    chosen: int
    """Everything through this position is chosen."""


class Accepted(Message, frozen=True, array_like=True, tag=26):
    """Phase 2b: all entries up to `through` are accepted in this ballot or known to be chosen."""

    ballot: Ballot
    disk: int
    through: int
    gap: bool = False
    """The entries were discarded because earlier ones are missing."""


class Heartbeat(Message, frozen=True, array_like=True, tag=27):
    """Asserts leadership and renews the lease."""

    ballot: Ballot
    round: int
    chosen: int


class Heard(Message, frozen=True, array_like=True, tag=28):
    """Acknowledges a heartbeat round, and entries like `Accepted`."""

    ballot: Ballot
    disk: int
    round: int
    through: int


class Chunk(Message, frozen=True, array_like=True, tag=29):
    """A `kv.state.transfer.StatePart` of a snapshot. `snapshot` counts the leader's snapshots."""

    transport = "stream"
    carries_payload = True
    ballot: Ballot
    snapshot: int
    number: int
    records: tuple[tuple[bytes, bytes | None], ...]
    state: bytes = b""


class ChunkStored(Message, frozen=True, array_like=True, tag=30):
    """Acknowledges all chunks before `next`. 0 restarts the transfer."""

    ballot: Ballot
    disk: int
    snapshot: int
    next: int


Progress = Accepted | Heard | ChunkStored
"""The replies of a follower to its leader."""


class Greet(Message, frozen=True, array_like=True, tag=31):
    """A non-voter asks to create or join the group."""

    disk: int
    replaces: Address
    """The member to replace; empty for the one at the sender's own address."""
    empty: bool
    """Whether the sender has no state. Otherwise it is catching up."""


class Empty(Message, frozen=True, array_like=True, tag=32):
    """Reply to `Greet`: the sender has no group, and `founder` may include `disk` in a new one."""

    disk: int
    founder: int


class Founded(Message, frozen=True, array_like=True, tag=33):
    """Announces the group to one of its initial members."""

    members: Members


class Resigned(Message, frozen=True, array_like=True, tag=45):
    """The leader of `ballot` was replaced, and has stepped down. It answers no more reads."""

    transport = "stream"
    ballot: Ballot
    chosen: int


PEER_MESSAGES: tuple[type[Message], ...] = (
    PreVote,
    PreVoteGranted,
    Prepare,
    Promise,
    Refused,
    Accept,
    Accepted,
    Heartbeat,
    Heard,
    Chunk,
    ChunkStored,
    Greet,
    Empty,
    Founded,
    Resigned,
)


class Flush(Message, frozen=True, array_like=True, tag=40):
    """Local: batch the queued proposals into entries."""

    transport = "local"


class Synced(Message, frozen=True, array_like=True, tag=41):
    """Local: the leader's log is durable up to `through`."""

    transport = "local"
    ballot: Ballot
    through: int
