"""A server's log, state machine and checkpoints.

An entry executes only once it is chosen, that is, durable on all required disks. Entries have the record
prefix `l`.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

import msgspec

from kv.operations import Operation, Outcome, log_decoder
from kv.primary_backup.messages import PrimaryEntry
from kv.replication import Machine
from kv.state.stored import STATE, StoredMachine
from kv.window import first_that_fit
from underlay.store import Store, delete_range, prefix_end

_ENTRIES = b"l"

_encode = encode_entry = msgspec.msgpack.Encoder().encode
_decode_entry = log_decoder(PrimaryEntry)


class State(msgspec.Struct, frozen=True, array_like=True):
    """Metadata of a checkpoint or state transfer."""

    applied: int = 0
    """Last log position that the records reflect."""
    time_s: float = 0.0
    generation: int = 0
    offset: int = 0
    """Number of operations of the next entry that the records reflect."""


class Journal(StoredMachine):
    """A log with positions from 1, and the machine that executes it."""

    def __init__(self, machine: Machine, checkpoint_operations: int) -> None:
        super().__init__(machine)
        self.last = 0
        """The last position logged."""
        self.size_bytes = 0
        """Total size of the entries in memory."""
        self._first = 1
        """The first position in memory."""
        self._entries: dict[int, bytes] = {}
        self._checkpoint_operations = checkpoint_operations

    def load(self, store: Store) -> None:
        """Recover the last checkpoint, and what was logged since."""
        data = store.get(STATE)
        state = State() if data is None else msgspec.msgpack.decode(data, type=State)
        self._adopt(store, state)
        for key, entry in store.scan(_key(self.applied + 1), prefix_end(_ENTRIES)):
            # The recovered log ends at the first gap.
            if key != _key(self.last + 1):
                break
            self.add([entry])

    def add(self, entries: Sequence[bytes]) -> None:
        """Append in memory; `write` makes it durable."""
        for entry in entries:
            self.last += 1
            self._entries[self.last] = entry
            self.size_bytes += len(entry)

    def write(self, store: Store, first: int) -> None:
        """Log everything from `first` on."""
        for position in range(first, self.last + 1):
            store.put(_key(position), self._entries[position])

    def entries(self, first: int, size_bytes_max: int) -> tuple[bytes, ...]:
        """The entries for one message, from `first` on."""
        unsent = map(self._entries.__getitem__, range(first, self.last + 1))
        return first_that_fit(unsent, size_bytes_max, overhead_bytes=5)

    def forget(self, through: int) -> None:
        """Drop executed entries up to `through` from memory."""
        for position in range(self._first, min(through, self.applied) + 1):
            self.size_bytes -= len(self._entries.pop(position))
            self._first = position + 1

    def execute(self, last: int) -> Iterator[list[Outcome]]:
        """Execute some of the entries up to `last`. If too many changes are unsaved, checkpoint instead."""
        if self.full:
            self.checkpoint()
            return iter(())
        return self.step(last, self._entries.__getitem__)

    @property
    def checkpoint_is_due(self) -> bool:
        return self.full or self.operations >= self._checkpoint_operations

    def checkpoint(self) -> None:
        """Write the records that changed, and delete the entries that made the changes."""
        for position in range(self.checkpointed + 1, self.applied + 1):
            self.store.delete(_key(position))
        super().checkpoint()

    def install(self, state: State) -> None:
        """Replace the machine's records with those that the primary has transferred, and empty the log."""
        delete_range(self.store, _ENTRIES, prefix_end(_ENTRIES))
        self._adopt(self.store, msgspec.structs.replace(state, generation=self.generation + 1))
        self.store.put(STATE, self.encoded_state())

    def encoded_state(self) -> bytes:
        return _encode(State(self.applied, self.time_s, self.generation, self.offset))

    def _begin_entry(self, data: bytes) -> tuple[float, Sequence[Operation]]:
        entry = _decode_entry(data)
        return entry.time_s, entry.operations

    def _operations_in(self, data: bytes) -> Sequence[Operation]:
        return _decode_entry(data).operations

    def _adopt(self, store: Store, state: State) -> None:
        self.last = self.applied = state.applied
        self.offset = state.offset
        self.time_s = state.time_s
        self._first = state.applied + 1
        self._entries.clear()
        self.size_bytes = 0
        self.open(store, state.generation)


def _key(position: int) -> bytes:
    return _ENTRIES + position.to_bytes(8, "big")
