"""Executes transactions. As in Redis, a command that fails on the data does not stop the others.

Each `yield` reports an amount of work, so that a long transaction can be spread over handlers (`kv.steps`).
"""

from __future__ import annotations

from typing import Any

from kv.limits import COMMAND_BYTES_MAX, too_large
from kv.machine.commands import COMMANDS, CROSSSLOT, SYNTAX, Refused, command, keys_of, malformed
from kv.machine.draft import Draft
from kv.machine.records import Reference
from kv.machine.slot import Slot
from kv.operations import Command, Outcome, UnknownFormat
from kv.slots import slot_if_common, slot_of
from kv.steps import WORK_BYTES, Steps
from kv.transactions import EXEC, Transaction, has_unknown_fields, joined

NOT_ALLOWED = "ERR Command not allowed inside a transaction"


def is_allowed(name: bytes) -> bool:
    """Whether a transaction may hold this command: it must use only the current values of its keys."""
    spec = COMMANDS.get(name)
    excluded = name in (EXEC, b"BH.RANGE", b"BH.GETAT") or name.startswith(b"@")
    return spec is not None and spec.first_key > 0 and not excluded


@command("BH.REVISION", 2)
def revision(slot: Slot, command: Command) -> Outcome:
    """`BH.REVISION key`: the revision of the key's group, from which a transaction can watch its keys."""
    return Outcome(slot.revision)


@command("BH.EXEC", 3, writes=True)
def exec_(slot: Slot, command: Command) -> Steps[Outcome]:
    transaction = yield from _validated(command)
    # If anything watched has changed, nothing executes and the reply is nil.
    for key, since in transaction.watched:
        yield 1
        if slot.space.changed_since(slot.number, key, since):
            return Outcome()
    for start, end, since in transaction.watched_ranges:
        changed = yield from slot.space.range_changed_since(slot.number, start, end, since)
        if changed:
            return Outcome()
    draft = Draft(slot)
    outcomes = []
    read_bytes = 0
    for queued in transaction.commands:
        yield 2
        try:
            outcome = yield from draft.execute(queued)
        except Refused as refused:
            outcome = Outcome(failure=str(refused))
            # A failure that can be retried, such as TRYAGAIN, refuses the whole transaction.
            if not outcome.executed:
                raise
        outcomes.append(outcome)
        read_bytes += _size_bytes(outcome.value) + len(outcome.failure.encode())
        size_bytes = max(read_bytes, draft.size_bytes)
        if size_bytes > COMMAND_BYTES_MAX:
            raise Refused(too_large("transaction", size_bytes, COMMAND_BYTES_MAX))
    outcome = joined(outcomes)
    yield len(outcomes)  # the work of the last step
    draft.commit()
    return outcome


def _validated(command: Command) -> Steps[Transaction]:
    transaction = Transaction.of(command)
    if transaction is None:
        if has_unknown_fields(command):  # A leader of this release refuses it, so a later one has logged it.
            raise UnknownFormat("a transaction with a new field")
        raise Refused(SYNTAX)
    yield len(transaction.commands) // 2
    keys = [key for key, _ in transaction.watched]
    for queued in transaction.commands:
        yield 2
        error = malformed(queued)
        if error is not None:
            raise Refused(error.failure)
        if not is_allowed(queued[0]):
            raise Refused(NOT_ALLOWED)
        keys += keys_of(queued)
    routing_key = command[1]
    slot_number = slot_of(routing_key)
    is_one_slot = slot_if_common([routing_key, *keys]) is not None
    for key in keys:
        yield 1 + len(key) // WORK_BYTES
        if not is_one_slot and slot_of(key) != slot_number:
            raise Refused(CROSSSLOT)
    return transaction


def _size_bytes(value: Any) -> int:
    if isinstance(value, bytes):
        return len(value)
    if isinstance(value, list):
        return sum(map(_size_bytes, value))
    return value.size_bytes if isinstance(value, Reference) else 0
