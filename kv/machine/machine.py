"""The store's state machine: looks up a command and its slot, deduplicates it, and executes it.

Writes are deduplicated by `kv.machine.sessions`. Reads need not be.

A long write takes several handlers (`kv.machine.progress`), and a read may run between them. It must not see
half of an MSET. So reads use `_visible`, which is normally the keyspace itself, but is a frozen copy of the
state before the write until its last key is written. In the same way, a write may run between the steps of a
long read, so such a read freezes a copy of its own. Reads and writes thus never wait for each other.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from copy import copy

from kv.limits import KEY_BYTES_MAX
from kv.machine import contents, moving, refunds
from kv.machine.commands import COMMANDS, CommandSpec, Refused, malformed, slot_of_keys, stop_if_internal
from kv.machine.indexes import References
from kv.machine.keyspace import HISTORY, Keyspace, ServedRanges
from kv.machine.records import Value, newest_key
from kv.machine.slot import Slot
from kv.operations import OK, Command, Operation, Outcome
from kv.slots import SLOTS, slot_of
from kv.state.machine import Fact, StepwiseMachine
from kv.state.records import Records
from kv.steps import Steps

_UNFROZEN_WORK = 200
"""A read that needs less work than this runs in one step, and so needs no frozen copy."""


class KeyValueMachine(StepwiseMachine):
    """The keys of all slots. The last `history` revisions stay readable.

    >>> machine = KeyValueMachine()
    >>> machine.execute(Operation((b"SET", b"a", b"1")), time_s=1.0), machine.query((b"GET", b"a")).value
    (Outcome(value='OK', failure=''), b'1')
    """

    def __init__(self, history: int = HISTORY) -> None:
        self._space = Keyspace(Records(), history)
        self._visible: Keyspace | None = self._space
        """The state that reads see. None if the records were opened in the middle of a change."""

    def open(self, records: Records) -> None:
        previous = self._space
        self._space = Keyspace(records, previous.history)
        self.set_slot_filters(previous.serves, previous.drops, previous.served_ranges)
        self._publish()

    def save(self) -> None:
        self._space.save()

    @property
    def records(self) -> Records:
        return self._space.records

    @property
    def lead_ms(self) -> int:
        return self._space.lead_ms

    @property
    def may_refund(self) -> bool:
        return self._space.dates is not None and not self._space.dates.is_final

    @property
    def steps_back_ms(self) -> tuple[int, ...]:
        return self._space.dates.open_steps_ms if self._space.dates else ()

    @property
    def references(self) -> References:
        return self._space.references

    @property
    def loading(self) -> bool:
        if self._visible is not None:
            return False
        return self.unfinished or bool(self._space.upgrade_from)

    @property
    def unfinished(self) -> bool:
        return bool(self._space.progress.writes)

    def proceed(self) -> None:
        space = self._space
        if space.upgrade_from:
            moving.upgrade(space)
        else:
            space.put_next()
        if not space.progress.writes:
            self._publish()

    @property
    def revision(self) -> int:
        return (self._visible or self._space).revision

    @property
    def newest_revision(self) -> int:
        """The highest revision in the records, even if reads cannot see it yet."""
        return self._space.revision

    @property
    def oldest_revision(self) -> int:
        return self._space.oldest

    def execute_steps(self, operation: Operation, time_s: float) -> Steps[Outcome]:
        """Advance to the log time, expire the keys that are due, and execute the operation."""
        space = self._space
        command = operation.command
        if space.begin(time_s):
            # Reads see a frozen copy while keys expire.
            if self._visible is not None:
                self._visible = _frozen(space)
            yield from space.expire()
            self._publish()
            yield 1
        match command:
            case (b"SET", key, value) if not operation.session and len(key) <= KEY_BYTES_MAX:
                space.put(slot_of(key), key, value)  # a shortcut for most writes
                space.end()
                return OK
        spec = COMMANDS.get(command[0]) if command else None
        if command == TICK:
            refunds.on_tick(space)
            space.tidy()
            outcome = OK
        elif spec is None or not spec.writes:
            if spec is None:
                stop_if_internal(command)
            outcome = yield from self.query_steps(command)
        else:
            outcome = malformed(command) or (yield from self._write(spec, operation))
        space.end()
        if space.progress.writes:
            self._visible = _frozen(space)
        return outcome

    def _write(self, spec: CommandSpec, operation: Operation) -> Steps[Outcome]:
        space = self._space
        command = operation.command
        try:
            number = slot_of_keys(command)
        except Refused as refused:
            return Outcome(failure=str(refused))
        if number is None:
            number = NO_SLOT
        slot = Slot(space, number)
        # A retry gets its recorded outcome, and is not executed again.
        if operation.session:
            recorded_outcome = space.sessions.repeated(slot.number, operation)
            if recorded_outcome is not None:
                return recorded_outcome
        space.records.work += len(command) // 4
        try:
            result = spec.execute(slot, command)
            if isinstance(result, Outcome):
                outcome = result
            else:
                outcome = yield from result
        except Refused as refused:
            outcome = Outcome(failure=str(refused))
        if operation.session and outcome.executed:
            space.remember(slot.number, operation, outcome)
        return outcome

    def first_record(self, command: Command) -> bytes | None:
        spec = COMMANDS.get(command[0]) if len(command) > 1 else None
        if spec is None or spec.first_key != 1:
            return None
        key = command[1]
        record = newest_key(slot_of(key), key)
        # A blind write does not read its record (`overwrites`).
        blind = len(command) == 3 and command[0] == b"SET" and record in self._space.plain
        return None if blind else record

    def is_read(self, command: Command) -> bool:
        """Whether the command is a read or malformed. `query` answers both."""
        spec = COMMANDS.get(command[0]) if command else None
        return spec is None or not spec.writes or malformed(command) is not None

    def query_steps(self, command: Command) -> Steps[Outcome]:
        """Execute a read on the visible state. It changes nothing, and yields the work that it does."""
        # A shortcut for most reads.
        if len(command) == 2 and command[0] == b"GET" and self._visible is not None:
            _, key = command
            space = self._visible
            work_before = space.records.work
            version = space.present(slot_of(key), key)
            if version is not None and version.is_live(space.now_ms):
                outcome = Outcome(version.value)
            else:
                outcome = Outcome(None)
            yield space.records.work - work_before
            return outcome
        failed = malformed(command)
        if failed is not None:
            return failed
        if self._visible is None:
            return Outcome(failure="LOADING the stored records are being upgraded or recovered")
        spec = COMMANDS[command[0]]
        if spec.writes:
            return Outcome(failure=f"ERR '{spec.name.lower()}' is a write command but was sent as a read")
        space = copy(self._visible) if spec.stepwise else self._visible
        work_before = space.records.work
        try:
            number = slot_of_keys(command)
            if number is None:
                number = NO_SLOT
            result = spec.execute(Slot(space, number), command)
        except Refused as refused:
            result = Outcome(failure=str(refused))
        if not isinstance(result, Outcome):
            return (yield from _isolated(space, result))
        yield 1 + space.records.work - work_before
        return result

    @property
    def wakes_at_s(self) -> float | None:
        due = (self._space.expires_next_s, self._space.tidies_next_s, refunds.next_tick_s(self._space))
        return min((at_s for at_s in due if at_s is not None), default=None)

    def export(self) -> Iterator[tuple[int, bytes, Value, int]]:
        """Slot, key, value and deadline in Unix ms of all keys as of this call, by slot. It reads lazily."""
        assert self._visible is not None, "a leader has no interrupted operation"
        frozen = _frozen(self._visible)
        return (
            (number, key, version.value, frozen.date_ms(version.expires_ms))
            for number, key, version in frozen.walk(0, b"", SLOTS - 1)
            if version.value is not None
        )

    def contents(self, includes: Callable[[int], bool] = lambda slot: True) -> Iterator[Fact]:
        """See `Machine.contents`. `includes` selects the slots, and must not change later."""
        return contents.facts(_frozen(self._space), includes)

    def skip_to(self, revision: int) -> None:
        """In a stopped store, continue at a much later revision. Earlier ones become unreadable."""
        self._space.skip_to(revision)

    def give_up_operation(self) -> None:
        """End an interrupted operation in a stopped store: it began to expire keys, but is not in the log."""
        self._space.end()
        self._publish()

    def slot_of(self, command: Command) -> int | None:
        """The command's slot; None if it has no keys or is invalid."""
        try:
            return None if malformed(command) else slot_of_keys(command)
        except Refused:
            return None

    def set_slot_filters(
        self, serves: Callable[[int], bool], drops: Callable[[int], bool], served_ranges: ServedRanges
    ) -> None:
        """Set these attributes of the `Keyspace`. They must depend only on replicated state."""
        self._space.serves = serves
        self._space.drops = drops
        self._space.served_ranges = served_ranges

    def release(self, slot: int) -> None:
        """Note that a leaving slot is no longer served."""
        if self._space.used.values[slot]:
            refunds.on_release(self._space, slot)

    def slot_records(self, slot: int, after: bytes = b"") -> Iterator[tuple[bytes, bytes]]:
        """A slot's records above `after`. The iterator is valid only until the next operation."""
        return moving.slot_records(self._space, slot, after)

    def install(self, source: Iterable[tuple[bytes, bytes]], revision: int, oldest: int = 0) -> None:
        moving.install(self._space, source, revision, oldest)

    def drop(self, slot: int, records_max: int) -> int:
        return moving.drop(self._space, slot, records_max)

    def _publish(self) -> None:
        """Let reads see the present state, if it is complete."""
        space = self._space
        incomplete = space.upgrade_from or space.progress.writes or space.progress.changing
        self._visible = None if incomplete else space


def _frozen(space: Keyspace) -> Keyspace:
    view = copy(space)
    view.freeze()
    return view


def _isolated(view: Keyspace, read: Steps[Outcome]) -> Steps[Outcome]:
    """Run a read on a shallow copy of a keyspace, which is frozen before other handlers can run."""
    outcome: Outcome | None = None
    while outcome is None:
        records = view.records
        work_before = records.work
        try:
            while records.work < work_before + _UNFROZEN_WORK:
                work = next(read)
                records.work += work
            view.freeze()
        except StopIteration as stop:
            outcome = stop.value
        except Refused as refused:
            outcome = Outcome(failure=str(refused))
        yield 5 + records.work - work_before
    return outcome


TICK = (b"@tick",)
"""Advances the log time, so that keys expire, and deletes obsolete versions."""

NO_SLOT = SLOTS
"""The slot passed to commands without keys. It holds only sessions and never moves."""
