"""One replica's log: its votes by position, in memory and under the record prefix `l`."""

from __future__ import annotations

import msgspec

from kv.operations import log_decoder
from kv.paxos.messages import Ballot, PaxosEntry
from underlay.store import Store, prefix_end

_PREFIX = b"l"
_encode = encode_entry = msgspec.msgpack.Encoder().encode
decode_entry = log_decoder(PaxosEntry)


class LoggedVote(msgspec.Struct, frozen=True, array_like=True):
    """A vote for an encoded entry. It includes the chosen position, which saves a separate write."""

    ballot: Ballot
    entry: bytes
    chosen: int


_decode_vote = msgspec.msgpack.Decoder(LoggedVote).decode


class Log:
    """Positions from `first` to `last`; there may be holes."""

    def __init__(self) -> None:
        self.first = 1
        self.last = 0
        self.size_bytes = 0
        self._votes: dict[int, LoggedVote] = {}

    def __len__(self) -> int:
        return len(self._votes)

    def load(self, store: Store, first: int) -> int:
        """Fill an empty log from position `first` on, and return the highest recorded chosen position."""
        self.first = first
        self.last = first - 1
        chosen = first - 1
        for key, value in store.scan(_key(first), prefix_end(_PREFIX)):
            vote = _decode_vote(value)
            self.add(int.from_bytes(key[1:], "big"), vote)
            chosen = max(chosen, vote.chosen)
        return chosen

    def get(self, position: int) -> LoggedVote | None:
        """The vote given at `position`, if any."""
        return self._votes.get(position)

    def entry(self, position: int) -> bytes:
        """The encoded entry at a position that is known to have one."""
        return self._votes[position].entry

    def add(self, position: int, vote: LoggedVote) -> None:
        """Record a vote in memory. `write` stores it."""
        replaced_vote = self._votes.get(position)
        if replaced_vote is not None:
            self.size_bytes -= len(replaced_vote.entry)
        self.size_bytes += len(vote.entry)
        self._votes[position] = vote
        self.last = max(self.last, position)

    def write(self, store: Store, position: int) -> None:
        """Put the vote into the store."""
        store.put(_key(position), _encode(self._votes[position]))

    def first_to_retain(self, applied: int, entries: int, size_bytes: int) -> int:
        """The first position to keep under these limits. Unexecuted entries are always kept."""
        first = max(self.first, applied + 1 - entries)
        excess_bytes = self.size_bytes - size_bytes
        # Drop the oldest entries until both the count limit and the size limit are met.
        for position in range(self.first, applied + 1):
            if position >= first and excess_bytes <= 0:
                return position
            vote = self._votes.get(position)
            if vote is not None:
                excess_bytes -= len(vote.entry)
        return applied + 1

    def truncate(self, store: Store, first: int) -> None:
        """Delete all entries before `first`."""
        for position in range(self.first, min(first, self.last + 1)):
            vote = self._votes.pop(position, None)
            if vote is not None:
                self.size_bytes -= len(vote.entry)
                store.delete(_key(position))
        self.first = max(self.first, first)
        self.last = max(self.last, self.first - 1)


def _key(position: int) -> bytes:
    return _PREFIX + position.to_bytes(8, "big")
