"""Executes log entries in short steps, writes checkpoints, and installs transferred states.

The records have the prefix `m` and a generation number, and their metadata the key `ps`. A transferred state
is staged as the next generation, which then replaces the current one atomically.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import islice

from kv.operations import Operation, Outcome
from kv.state.machine import Machine
from kv.state.records import Change, Records, apply
from kv.steps import STEP_WORK, WORK_BYTES, Steps
from underlay.store import OrderedMap, Store, delete_range, prefetch, prefix_end

CHECKPOINT_RECORDS = 1000
CHECKPOINT_BYTES = 1024 * 1024
"""Execution waits for a checkpoint when this many records or bytes have changed."""
SHARED_CHECKPOINT_RECORDS = 32
"""Once this many records have changed, a checkpoint is written together with the next log entry.

Larger, rarer checkpoints would raise the tail latency.
"""

STATE = b"ps"
_RECORDS = b"m"
_OPERATION_WORK = 2
_PREFETCHED_ENTRIES = 2
_PREFETCHED_BYTES_MAX = 64 * 1024
"""A larger entry is a single command, and slow to decode."""


class StoredMachine(ABC):
    """A machine and its position in the log. A protocol's subclass encodes the entries and the metadata."""

    def __init__(self, machine: Machine) -> None:
        self.machine = machine
        self.store: Store = OrderedMap()
        self.records = Records()
        self.generation = 0
        self.applied = 0
        """The last position that is completely executed."""
        self.offset = 0
        """Number of executed operations of the next entry."""
        self.time_s = 0.0
        self.checkpointed = 0
        self.operations = 0
        """Number of operations since the last checkpoint."""
        self.observers: list[Callable[[Iterable[Change]], None]] = []
        """Called with the changes of each checkpoint."""
        self._entry: Steps[None] | None = None
        self._outcomes: list[Outcome] = []
        self._prefetched = 0
        self._awaited: tuple[int, Callable[[], None]] | None = None

    @property
    def prefix(self) -> bytes:
        """The prefix of the machine's records in the store."""
        return _prefix(self.generation)

    @property
    def full(self) -> bool:
        """Whether execution waits for a checkpoint."""
        records = self.records
        return len(records.changes) >= CHECKPOINT_RECORDS or records.changed_bytes >= CHECKPOINT_BYTES

    @property
    def worth_writing(self) -> bool:
        """Whether a handler that writes the log should add a checkpoint, which then shares its sync."""
        return len(self.records.changes) >= SHARED_CHECKPOINT_RECORDS and not self.full

    def open(self, store: Store, generation: int) -> None:
        """Run the machine on the records of that generation, and delete all other generations."""
        self.store = store
        self.generation = generation
        self._delete(_RECORDS, self.prefix)
        self.discard_staged()
        self.records = Records(store, self.prefix)
        self.checkpointed = self.applied
        self.operations = 0
        self._entry = None
        self._outcomes = []
        self.machine.open(self.records)

    def behind(self, position: int) -> bool:
        """Whether `step` has work left up to that position."""
        return self.applied < position or self.machine.loading

    def when_applied(self, position: int, then: Callable[[], None]) -> None:
        """Implements `Replication.when_applied`."""
        self._awaited = (position, then)

    def prefetch(self, last: int, entry_at: Callable[[int], bytes]) -> None:
        """Tell the store what the next entries up to `last` will read. They need not be chosen yet."""
        last = min(last, self.applied + _PREFETCHED_ENTRIES)
        for position in range(max(self.applied, self._prefetched) + 1, last + 1):
            self._prefetched = position
            entry = entry_at(position)
            if len(entry) <= _PREFETCHED_BYTES_MAX:
                prefetch(self.store, self._first_records(entry))

    def step(self, last: int, entry_at: Callable[[int], bytes]) -> Iterator[list[Outcome]]:
        """Execute entries up to `last`, until this handler's work budget is used or a checkpoint is due.

        Yields the outcomes of each finished entry.
        """
        records = self.records
        limit = records.work + STEP_WORK
        if self.machine.loading:
            while records.work < limit and self.machine.loading:
                self.machine.proceed()
            self.checkpoint()
            return
        while self.applied < last:
            if self._entry is None:
                self.prefetch(last, entry_at)
                self._entry = self._execute(entry_at(self.applied + 1))
            for work in self._entry:
                records.work += work
                if records.work >= limit or self.full:
                    return
            outcomes, self._outcomes = self._outcomes, []
            self.applied += 1
            self.offset = 0
            self._entry = None
            if self._awaited is not None and self._awaited[0] == self.applied:
                _, then = self._awaited
                self._awaited = None
                then()
            yield outcomes

    def checkpoint(self) -> None:
        """Write the changed records and the metadata."""
        self.machine.save()
        changes = self.records.take_changes().items()
        apply(self.store, self.prefix, changes)
        for observer in self.observers:
            observer(changes)
        self.checkpointed = self.applied
        self.operations = 0
        self.store.put(STATE, self.encoded_state())

    def stage(self, changes: Iterable[Change]) -> None:
        """Write transferred records into the next generation."""
        apply(self.store, _prefix(self.generation + 1), changes)

    def discard_staged(self) -> None:
        self._delete(_prefix(self.generation + 1), prefix_end(_RECORDS))

    @abstractmethod
    def encoded_state(self) -> bytes:
        """The metadata of the present state."""

    @abstractmethod
    def _begin_entry(self, data: bytes) -> tuple[float, Sequence[Operation]]:
        """Decode the next entry into its log time and operations."""

    @abstractmethod
    def _operations_in(self, data: bytes) -> Sequence[Operation]:
        """Decode any entry, without an effect on the state."""

    def _first_records(self, entry: bytes) -> Iterator[bytes]:
        prefix = self.prefix
        first_record = self.machine.first_record
        for operation in self._operations_in(entry):
            key = first_record(operation.command)
            if key is not None:
                yield prefix + key

    def _execute(self, entry: bytes) -> Steps[None]:
        machine = self.machine
        time_s, operations = self._begin_entry(entry)
        self.time_s = max(self.time_s, time_s)
        self.records.work += len(entry) // WORK_BYTES
        # A checkpoint may lie within an entry. Skip the operations that it already includes.
        for operation in islice(operations, self.offset, None):
            yield _OPERATION_WORK + len(operation.command) // 4
            self._outcomes.append((yield from machine.execute_steps(operation, self.time_s)))
            self.offset += 1
            self.operations += 1
            while machine.unfinished:
                yield 1
                machine.proceed()

    def _delete(self, start: bytes, end: bytes | None) -> None:
        first_record = next(self.store.scan(start, end), None)
        if first_record is not None:
            delete_range(self.store, start, end)


def _prefix(generation: int) -> bytes:
    return _RECORDS + generation.to_bytes(4, "big")
