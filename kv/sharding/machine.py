"""A group's state machine: wraps a key-value machine and tracks the ownership of every slot.

Ownership is checked at execution, so all replicas agree. An operation that follows its slot's release in the
log is redirected, even if it was proposed earlier.

```
         @config              @install, last part          @config
absent ----------> arriving ----------------------> owned ---------> leaving
  ^  |                                                ^                 |
  |  `---------- @config, no previous owner ----------'                 | @release
  |                                                                     v
  `---------------------- dropping <--------------------------------- frozen
     @drop, nothing left                         @drop
```

`owned` and `leaving` slots are served. Each command names its configuration, so late or repeated commands are
harmless.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from enum import IntEnum
from itertools import chain, compress
from typing import Any

import msgspec

from kv.machine import KeyValueMachine
from kv.operations import OK, Command, Operation, Outcome, log_decoder
from kv.replication import Referenced
from kv.sharding.config import (
    UNASSIGNED,
    Configuration,
    Range,
    compact,
    decode_logged_configuration,
    expand,
    reassigned,
)
from kv.sharding.messages import SlotPart
from kv.slots import SLOTS
from kv.state.machine import Fact, StepwiseMachine
from kv.state.records import Records
from kv.steps import Steps
from underlay.store import prefix_end

DROPPED_RECORDS_MAX = 400
"""Limit of the records that one operation deletes, which keeps handlers short."""
_SLOT_RECORDS = 8
"""Finding the records of a slot costs as much as deleting this many."""

_OWN = b"\x00"
"""Prefix of the wrapper's records. It sorts before all records of the inner machine."""
_CONFIGURATION = _OWN + b"n"
_PREVIOUS_CONFIGURATION = _OWN + b"b"
_STATES = _OWN + b"s"
_CURSOR = _OWN + b"t"


class SlotState(IntEnum):
    """The state of a slot in one group."""

    ABSENT = 0
    OWNED = 1
    LEAVING = 2
    """Assigned to another group that has not pulled it yet. Still served."""
    FROZEN = 3
    """Being copied to the new owner. Neither served nor changed."""
    DROPPING = 4
    """The new owner has it, and the local records are being deleted."""
    ARRIVING = 5
    """Assigned to this group but not completely received."""


_STATES_BY_NUMBER = tuple(SlotState)

SERVED = (SlotState.OWNED, SlotState.LEAVING)


class ShardMachine(StepwiseMachine):
    """The machine of `group`. `inner` executes the operations on served slots."""

    def __init__(self, group: str, inner: KeyValueMachine) -> None:
        self.group = group
        self.inner = inner
        self.configuration = Configuration()
        self.before = Configuration()
        """The previous configuration, which names the sources of arriving slots."""
        self._states = bytearray(SLOTS)
        self._owners: list[str] = [UNASSIGNED] * SLOTS
        self._sources: list[str] = [UNASSIGNED] * SLOTS
        self._cursors: dict[int, bytes] = {}
        """The last installed record key of each partly received slot."""
        self._unsettled = 0
        """The number of slots that are neither absent nor owned."""
        self._states_changed = False
        self._served_ranges: tuple[Range, ...] | None = None
        """Caches `served_ranges`, which gateways poll."""
        inner.set_slot_filters(
            serves=lambda slot: self._states[slot] in SERVED,
            drops=lambda slot: self._states[slot] == SlotState.DROPPING,
            served_ranges=self.served_ranges,
        )

    @property
    def revision(self) -> int:
        return self.inner.revision

    def execute_steps(self, operation: Operation, time_s: float) -> Steps[Outcome]:
        command = operation.command
        migration_handler = _COMMANDS.get(command[0]) if command else None
        if migration_handler is not None:
            return migration_handler(self, *command[1:])
        if self._unsettled and command:
            is_flush = command[0] in (b"FLUSHDB", b"FLUSHALL")
            if is_flush and self._in_transit():
                return Outcome(failure="TRYAGAIN slots are moving")  # keys in transit would survive
        redirect = self.redirect_for(command)
        if redirect is not None:
            return redirect
        yield len(command) // 4
        return (yield from self.inner.execute_steps(operation, time_s))

    def first_record(self, command: Command) -> bytes | None:
        return self.inner.first_record(command)

    def is_read(self, command: Command) -> bool:
        return self.inner.is_read(command)

    def query_steps(self, command: Command) -> Steps[Outcome]:
        redirect = self.redirect_for(command)
        if redirect is not None:
            return redirect
        return (yield from self.inner.query_steps(command))

    @property
    def wakes_at_s(self) -> float | None:
        return self.inner.wakes_at_s

    @property
    def lead_ms(self) -> int:
        return self.inner.lead_ms

    @property
    def may_refund(self) -> bool:
        return self.inner.may_refund

    @property
    def steps_back_ms(self) -> tuple[int, ...]:
        return self.inner.steps_back_ms

    @property
    def references(self) -> Referenced:
        return self.inner.references

    @property
    def records(self) -> Records:
        return self.inner.records

    @property
    def loading(self) -> bool:
        return self.inner.loading

    @property
    def unfinished(self) -> bool:
        return self.inner.unfinished

    def proceed(self) -> None:
        self.inner.proceed()

    def contents(self) -> Iterator[Fact]:
        # Replicas differ in how much of a dropping slot is left (see `_configure`), so it counts as absent.
        states = bytes(self._states).replace(bytes([SlotState.DROPPING]), bytes([SlotState.ABSENT]))
        own: Fact = (self.configuration.encode(), states, sorted(self._cursors.items()))
        return chain([own], self.inner.contents(lambda slot: states[slot] != SlotState.ABSENT))

    def save(self) -> None:
        if self._states_changed:
            self._states_changed = False
            self.records.put(_STATES, self._encoded_states())
        self.inner.save()

    def open(self, records: Records) -> None:
        self.configuration = self.before = Configuration()
        self._states = bytearray(SLOTS)
        self._cursors = {}
        self._states_changed = False
        self._served_ranges = None
        self.inner.open(records)
        self._load_own()
        self._owners = self.configuration.table()
        self._sources = self.before.table()
        self._count_unsettled()

    @property
    def settled(self) -> bool:
        """Whether all migrations of the current configuration are finished."""
        return not self._unsettled

    def state(self, slot: int) -> SlotState:
        return _STATES_BY_NUMBER[self._states[slot]]

    def slots_in(self, *states: SlotState) -> list[int]:
        """The slots in any of these states, ascending."""
        # A translation table turns each slot's state into 1 or 0, without a Python loop over the slots.
        chosen = bytearray(256)
        for state in states:
            chosen[state] = 1
        return list(compress(range(SLOTS), self._states.translate(chosen)))

    def count(self, state: SlotState) -> int:
        return self._states.count(state)

    def served_ranges(self) -> tuple[Range, ...]:
        if self._served_ranges is None:
            runs = _SERVED_RUN.finditer(self._states)
            self._served_ranges = tuple((run.start(), run.end() - 1) for run in runs)
        return self._served_ranges

    def owner_of(self, slot: int) -> str:
        """The slot's owner in the current configuration."""
        return self._owners[slot]

    def source_of(self, slot: int) -> str:
        """The slot's owner in the previous configuration."""
        return self._sources[slot]

    def cursor(self, slot: int) -> bytes:
        """The last installed record key of an arriving slot."""
        return self._cursors.get(slot, b"")

    def redirect_for(self, command: Command) -> Outcome | None:
        """A redirect such as `"MOVED 3999 store2/g2"`, or None if the command's slot is served here."""
        slot = self.inner.slot_of(command)
        if slot is None or self._states[slot] in SERVED:
            return None
        state = self._states[slot]
        # An arriving slot may still be served by its source, so redirect there.
        group = self._sources[slot] if state == SlotState.ARRIVING else self._owners[slot]
        replicas = self.replicas_of(group)
        if not replicas:
            return Outcome(failure="CLUSTERDOWN Hash slot not served")
        code = "ASK" if state == SlotState.FROZEN else "MOVED"
        return Outcome(failure=f"{code} {slot} {replicas[0]}")

    def replicas_of(self, group: str) -> tuple[str, ...]:
        """Addresses of a group of this configuration, or the one before."""
        return self.configuration.groups.get(group) or self.before.groups.get(group, ())

    def _configure(self, data: bytes) -> Outcome:
        """Adopt the next configuration unless slots are in transit. The outcome is the current number."""
        following = decode_logged_configuration(data)
        if self._in_transit() or not self._follows(following):
            return Outcome(self.configuration.number)
        # Delete what remains of dropped slots. The leader has finished, but this replica may have a few more
        # records: each replica upgrades an earlier layout at its own checkpoint, and so discards old versions
        # at different times.
        if self._unsettled:
            for slot in self.slots_in(SlotState.DROPPING):
                while self.inner.drop(slot, DROPPED_RECORDS_MAX):
                    pass
                self._states[slot] = SlotState.ABSENT
        self.before = self.configuration
        self.configuration = following
        self._sources = self._owners
        self._owners = following.table()
        for slots, source, owner in reassigned(self.before, following):
            if source == self.group:
                self._set_states(slots, SlotState.LEAVING)
            elif owner == self.group:
                state = SlotState.OWNED if source == UNASSIGNED else SlotState.ARRIVING
                self._set_states(slots, state)
        self.records.put(_PREVIOUS_CONFIGURATION, self.before.encode())
        self.records.put(_CONFIGURATION, following.encode())
        self._slots_changed()
        return Outcome(following.number)

    def _set_states(self, slots: range, state: SlotState) -> None:
        self._states[slots.start : slots.stop] = bytes([state]) * len(slots)

    def _in_transit(self) -> bool:
        """Whether a slot has yet to reach its new owner. Unlike `settled`, all replicas agree on this."""
        return self._unsettled > self._states.count(SlotState.DROPPING)

    def _follows(self, following: Configuration) -> bool:
        """Whether it is the next configuration. A group that is in neither of the two may skip ahead."""
        number = self.configuration.number
        idle = self.group not in self.configuration.groups and self.group not in following.groups
        if idle:
            return following.number > number
        return following.number == number + 1

    def _release(self, number: bytes, ranges: bytes) -> Outcome:
        for slot in self._listed_slots_in(number, ranges, SlotState.LEAVING):
            self._states[slot] = SlotState.FROZEN
            self.inner.release(slot)
        self._slots_changed()
        return OK

    def _install(self, number: bytes, revision: bytes, parts: bytes, oldest: bytes = b"0") -> Outcome:
        """Install the received parts of arriving slots.

        A part is skipped unless it continues at its slot's cursor, because a leader change may have lost the
        part before it.
        """
        if int(number) == self.configuration.number:
            records: list[tuple[bytes, bytes]] = []
            for part in _decode_parts(parts):
                if self._states[part.slot] == SlotState.ARRIVING and part.after == self.cursor(part.slot):
                    records += part.records
                    self._take_part(part)
            self.inner.install(records, int(revision), int(oldest))
            self._slots_changed()
        return OK

    def _take_part(self, part: SlotPart) -> None:
        key = _CURSOR + part.slot.to_bytes(2)
        if part.last:
            self._states[part.slot] = SlotState.OWNED
            if self._cursors.pop(part.slot, None) is not None:
                self.records.delete(key)
        else:
            self._cursors[part.slot] = part.through
            self.records.put(key, part.through)

    def _drop(self, number: bytes, ranges: bytes) -> Outcome:
        budget = DROPPED_RECORDS_MAX
        for slot in self._listed_slots_in(number, ranges, SlotState.FROZEN, SlotState.DROPPING):
            self._states[slot] = SlotState.DROPPING
            if budget > 0:
                dropped = self.inner.drop(slot, budget)
                # The budget was not used up, so the slot has no records left.
                if dropped < budget:
                    self._states[slot] = SlotState.ABSENT
                if dropped:
                    budget -= dropped + _SLOT_RECORDS
        self._slots_changed()
        return OK

    def _listed_slots_in(self, number: bytes, ranges: bytes, *states: SlotState) -> list[int]:
        if int(number) != self.configuration.number:
            return []
        return [slot for slot in expand(_RANGES.decode(ranges)) if self._states[slot] in states]

    def _slots_changed(self) -> None:
        self._states_changed = True
        self._served_ranges = None
        self._count_unsettled()

    def _count_unsettled(self) -> None:
        settled = self._states.count(SlotState.ABSENT) + self._states.count(SlotState.OWNED)
        self._unsettled = SLOTS - settled

    def _encoded_states(self) -> bytes:
        # Run-length encoding: (state, number of slots) for each run of equal states.
        runs: list[tuple[int, int]] = []
        for run in _RUN.finditer(self._states):
            start, end = run.span()
            runs.append((self._states[start], end - start))
        return _encode(runs)

    def _load_own(self) -> None:
        for key, value in self.records.scan(_OWN, prefix_end(_OWN)):
            if key == _CONFIGURATION:
                self.configuration = Configuration.decode(value)
            elif key == _PREVIOUS_CONFIGURATION:
                self.before = Configuration.decode(value)
            elif key == _STATES:
                runs = msgspec.msgpack.decode(value, type=list[tuple[int, int]])
                self._states = bytearray(b"".join(bytes([state]) * length for state, length in runs))
            elif key.startswith(_CURSOR):
                self._cursors[int.from_bytes(key[len(_CURSOR) :])] = value


_encode: Callable[[Any], bytes] = msgspec.msgpack.Encoder().encode
_RUN = re.compile(b"|".join(b"%c+" % state for state in SlotState))
_SERVED_RUN = re.compile(b"[%b]+" % bytes(SERVED))
_RANGES = msgspec.msgpack.Decoder(tuple[Range, ...])
_decode_parts = log_decoder(tuple[SlotPart, ...])

_COMMANDS: dict[bytes, Callable[..., Outcome]] = {
    b"@config": ShardMachine._configure,
    b"@release": ShardMachine._release,
    b"@install": ShardMachine._install,
    b"@drop": ShardMachine._drop,
}


def config_command(configuration: Configuration) -> Command:
    """Apply this configuration if it is the next and the current one is settled."""
    return b"@config", configuration.encode()


def release_command(number: int, slots: Iterable[int]) -> Command:
    """Freeze those of these slots that are leaving in configuration `number`."""
    return b"@release", b"%d" % number, _encode(compact(slots))


def install_command(number: int, revision: int, parts: Sequence[SlotPart], oldest: int = 0) -> Command:
    """Install parts of slots that arrive in configuration `number`."""
    return b"@install", b"%d" % number, b"%d" % revision, _encode(parts), b"%d" % oldest


def drop_command(number: int, slots: Iterable[int]) -> Command:
    """Delete up to `DROPPED_RECORDS_MAX` records of slots that left in configuration `number`."""
    return b"@drop", b"%d" % number, _encode(compact(slots))
