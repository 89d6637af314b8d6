"""The sequential specification of several keys, with transactions and conditional writes.

Like `redis_register`, it shares no code with the machine. A transaction under WATCH is recorded with
the reads that its client made after the WATCH: if it commits, they must still hold. One that was aborted is
left out, so any effect of it is a violation.
"""

from __future__ import annotations

from collections.abc import Sequence

from kv.checking.history import Call
from kv.operations import OK, Command, Outcome
from kv.transactions import Transaction, joined
from tests.kv.checking.redis_register import RedisRegister

State = tuple[tuple[bytes, bytes], ...]
"""The existing keys with their values, sorted."""

EXPECT = b"EXPECT"
"""`EXPECT key [value]` in a transaction records a read made after WATCH. It has no reply."""

_REGISTER = RedisRegister()


def needs_slot_model(command: Command) -> bool:
    """Whether the command is one that `RedisRegister` cannot model."""
    if command[0] == b"SET":
        return b"IFEQ" in command[3:] or b"IFNE" in command[3:]
    return command[0] in (b"BH.EXEC", b"MGET", b"MSET", b"RENAME", b"DELEX", b"DELIFEQ")


class SlotModel:
    """A `kv.checking.linearizability.Model` of one slot. It prunes little, so keep unknown outcomes few."""

    initial: State = ()

    def step(self, state: State, command: Command) -> tuple[State, Outcome]:
        values: dict[bytes, bytes | None] = dict(state)
        transaction = Transaction.of(command)
        if transaction is None:
            outcome = _apply(values, command)
        else:
            if not _watched_reads_hold(values, transaction):
                return state, Outcome()
            outcome = joined(
                _apply(values, command) for command in transaction.commands if command[0] != EXPECT
            )
        existing = [(key, value) for key, value in values.items() if value is not None]
        return tuple(sorted(existing)), outcome

    def is_idle(self, command: Command, outcome: Outcome | None) -> bool:
        if command[0] in (b"DELEX", b"DELIFEQ"):
            return outcome == Outcome(0)
        return command[0] == b"MGET" or _REGISTER.is_idle(command, outcome)

    def is_within_reach(self, state: State, command: Command, outcome: Outcome) -> bool:
        return True

    def simplified(self, calls: Sequence[Call]) -> list[Call]:
        return list(calls)

    def beginnings(self, calls: Sequence[Call]) -> dict[int, int]:
        return {}


def _watched_reads_hold(values: dict[bytes, bytes | None], transaction: Transaction) -> bool:
    """Whether every key still has the value that an EXPECT of the transaction names."""
    for command in transaction.commands:
        if command[0] != EXPECT:
            continue
        _, key, *arguments = command
        # An EXPECT without a value means that the key was absent.
        expected = arguments[0] if arguments else None
        if values.get(key) != expected:
            return False
    return True


def _condition_holds(value: bytes | None, comparison: bytes, other: bytes) -> bool:
    """Evaluate IFEQ or IFNE."""
    if comparison == b"IFEQ":
        return value == other
    return value != other


def _apply(values: dict[bytes, bytes | None], command: Command) -> Outcome:
    key = command[1]
    before = values.get(key)
    match command:
        case (b"MGET", *keys):
            return Outcome([values.get(name) for name in keys])
        case (b"MSET", *pairs):
            values.update(zip(pairs[::2], pairs[1::2], strict=True))
            return OK
        case (b"RENAME", _, target):
            if before is None:
                return Outcome(failure="ERR no such key")
            values[target] = values.pop(key)
            return OK
        case (b"SET", _, value, b"IFEQ" | b"IFNE" as comparison, other, *options):
            if not _condition_holds(before, comparison, other):
                reply = before if b"GET" in options else None
                return Outcome(reply)
            command = (b"SET", key, value, *options)
        case (b"DELEX", _, comparison, other):
            if not _condition_holds(before, comparison, other):
                return Outcome(0)
            command = (b"DEL", key)
        case (b"DELIFEQ", _, other):
            return _apply(values, (b"DELEX", key, b"IFEQ", other))
    values[key], outcome = _REGISTER.step(before, command)
    return outcome
