"""The store's state machine: looks up a command and its slot, deduplicates it, and executes it.

A write with a session executes only if its sequence number is above the session's last in that slot. A retry
of the last write gets the stored outcome, and an older one gets STALE. Sessions migrate with their slot.
Reads are not deduplicated.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator

from kv.machine import keys, moving, reading, strings
from kv.machine.commands import COMMANDS, Refused, malformed, slot_of_keys
from kv.machine.indexes import References
from kv.machine.keyspace import HISTORY, Keyspace
from kv.machine.slot import Value
from kv.operations import OK, Command, Operation, Outcome
from kv.slots import SLOTS
from kv.state.records import Records

IMPLEMENTED_IN = (strings, keys, reading)
"""Importing these modules registers their commands."""


class KeyValueMachine:
    """Implements `Machine` and `kv.sharding.machine.Slotted`. The last `history` revisions stay readable.

    >>> machine = KeyValueMachine()
    >>> machine.execute(Operation((b"SET", b"a", b"1")), time_s=1.0), machine.query((b"GET", b"a")).value
    (Outcome(value='OK', failure=''), b'1')
    """

    def __init__(self, history: int = HISTORY) -> None:
        self._space = Keyspace(Records(), history)

    def open(self, records: Records) -> None:
        serves, drops = self._space.serves, self._space.drops
        self._space = Keyspace(records, self._space.history)
        self._space.serves, self._space.drops = serves, drops

    def save(self) -> None:
        self._space.save()

    @property
    def records(self) -> Records:
        return self._space.records

    @property
    def references(self) -> References:
        return self._space.references

    @property
    def upgrading(self) -> bool:
        return bool(self._space.upgrade_from)

    def upgrade(self) -> None:
        moving.upgrade(self._space)

    @property
    def revision(self) -> int:
        return self._space.revision

    def execute(self, operation: Operation, time_s: float) -> Outcome:
        space = self._space
        space.begin(time_s)
        command = operation.command
        spec = COMMANDS.get(command[0]) if command else None
        if spec is None or not spec.writes:
            return OK if command == TICK else self.query(command)
        if (failed := malformed(command)) is not None:
            return failed
        try:
            number = slot_of_keys(command)
            slot = space.slot(NO_SLOT if number is None else number)
            if operation.session and (known := space.repeated(slot, operation)) is not None:
                return known
        except Refused as refused:
            return Outcome(failure=str(refused))
        try:
            outcome = spec.execute(space, slot, command)
        except Refused as refused:
            outcome = Outcome(failure=str(refused))
        if operation.session and outcome.executed:
            space.remember(slot, operation, outcome)
        return outcome

    def is_read(self, command: Command) -> bool:
        """Whether the command is a read or malformed. `query` answers both."""
        spec = COMMANDS.get(command[0]) if command else None
        return spec is None or not spec.writes or malformed(command) is not None

    def query(self, command: Command) -> Outcome:
        if (failed := malformed(command)) is not None:
            return failed
        if self._space.upgrade_from:
            return Outcome(failure="LOADING the stored records are being upgraded")
        spec = COMMANDS[command[0]]
        if spec.writes:
            return Outcome(failure=f"ERR '{spec.name.lower()}' is a write command but was sent as a read")
        try:
            number = slot_of_keys(command)
            slot = self._space.slot(NO_SLOT if number is None else number)
            return spec.execute(self._space, slot, command)
        except Refused as refused:
            return Outcome(failure=str(refused))

    @property
    def wakes_at_s(self) -> float | None:
        return self._space.expires_next_s

    def export(self) -> Iterator[tuple[int, bytes, Value, int]]:
        """Slot, key, value and deadline in ms of all keys as of this call, by slot. It reads lazily."""
        self.save()
        frozen = Keyspace(self.records.frozen())
        return (
            (number, key, version.value, version.expires_ms)
            for number, key, version in frozen.walk(0, b"", SLOTS - 1)
            if version.value is not None
        )

    def skip_to(self, revision: int) -> None:
        """In a stopped store, continue at a much later revision. Earlier ones become unreadable."""
        self._space.skip_to(revision)

    def slot_of(self, command: Command) -> int | None:
        """The command's slot; None if it has no keys or is invalid."""
        try:
            return None if malformed(command) else slot_of_keys(command)
        except Refused:
            return None

    def set_slot_filter(self, serves: Callable[[int], bool]) -> None:
        """Restrict SCAN, KEYS and DBSIZE to these slots. `serves` must depend only on replicated state."""
        self._space.serves = serves

    def set_drop_filter(self, drops: Callable[[int], bool]) -> None:
        self._space.drops = drops

    def slot_records(self, slot: int, after: bytes = b"") -> Iterator[tuple[bytes, bytes]]:
        """The iterator is valid only until the next operation."""
        return moving.slot_records(self._space, slot, after)

    def install(self, source: Iterable[tuple[bytes, bytes]], revision: int) -> None:
        moving.install(self._space, source, revision)

    def drop(self, slot: int, records_max: int) -> int:
        return moving.drop(self._space, slot, records_max)


TICK = (b"@tick",)
"""A no-op that advances the log time, so that keys expire."""

NO_SLOT = SLOTS
"""The slot passed to commands without keys. It holds only sessions and never moves."""
