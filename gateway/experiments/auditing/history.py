"""A storage client that traces its calls on observations, for the linearizability check."""

from __future__ import annotations

from typing import Any

from gateway.events import StoreCalled, StoreReturned
from gateway.storage.large_observations import stored_fingerprint
from gateway.storage.retention.pages import PREFIX
from kv.client import Client, Reply
from kv.client.client import Done
from kv.operations import Command, Outcome
from kv.transactions import Transaction, split
from underlay.node import Context


class RecordingClient(Client[Context]):
    """Traces each call and its result, with digests in place of values.

    The trace's clock orders the calls of all gateways.
    """

    _recorded = 0

    def call(self, ctx: Context, command: Command, done: Done[Context], **options: Any) -> None:
        # Retention deletes observations in the first command of a transaction.
        transaction = Transaction.of(command)
        traced = transaction.commands[0] if transaction else command
        keys, values = _keys_and_values(traced)
        is_about_observations = bool(keys) and keys[0].startswith(b"obs:")
        if not is_about_observations or options.get("stale"):
            super().call(ctx, command, done, **options)
            return
        self._recorded += 1
        number = self._recorded

        def on_reply(ctx: Context, reply: Reply) -> None:
            outcome = reply.outcome
            if outcome is not None:
                if transaction:
                    outcome = _outcome_of_first_command(outcome)
                if isinstance(outcome.value, bytes):
                    value = _digest(outcome.value)
                else:
                    value = outcome.value
                ctx.emit(StoreReturned(number, value, outcome.failure))
            done(ctx, reply)

        key_texts = tuple(key.decode(errors="backslashreplace") for key in keys)
        digests = tuple(map(_digest, values))
        ctx.emit(StoreCalled(number, _traced_name(traced), key_texts, digests))
        super().call(ctx, command, on_reply, **options)


def _outcome_of_first_command(transaction_outcome: Outcome) -> Outcome:
    if transaction_outcome.failure:
        return transaction_outcome
    if not transaction_outcome.value:
        return Outcome(failure="a watched key has changed")
    return split(transaction_outcome)[0]


def _traced_name(command: Command) -> str:
    name = command[0]
    options = command[3:]  # after the key and the value
    if name == b"SET" and b"NX" in options:
        return "SETNX"
    return name.decode()


def _keys_and_values(command: Command) -> tuple[Command, Command]:
    match command[0]:
        case b"GET" | b"DEL":
            return command[1:], ()
        case b"SET":
            return command[1:2], command[2:3]
        case b"MSETNX":
            # Keys and values alternate after the command's name.
            all_keys = command[1::2]
            all_values = command[2::2]
            # Leave out the pages of the retention index, which come last.
            keys = tuple(key for key in all_keys if not key.startswith(PREFIX))
            return keys, all_values[: len(keys)]
    return (), ()


def _digest(value: bytes) -> str:
    return stored_fingerprint(value).hex() or "unreadable"
