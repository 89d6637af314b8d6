"""The command registry, and the checks that do not depend on stored data.

Names, arities, key positions and error texts follow the Redis 7 documentation. Names that start with `BH.`
are Birdhouse extensions. Those that start with `@` are internal.
"""

from __future__ import annotations

from collections.abc import Callable
from inspect import isgeneratorfunction
from itertools import chain
from typing import NamedTuple, TypeVar

from kv.limits import (
    ARGUMENTS_MAX,
    COMMAND_BYTES_MAX,
    ENCODED_BYTES_MAX,
    KEY_BYTES_MAX,
    VALUE_BYTES_MAX,
    oversized,
    too_large,
)
from kv.machine.slot import Slot
from kv.operations import Command, Outcome, UnknownFormat
from kv.slots import slot_if_common, slot_of
from kv.steps import Steps
from kv.transactions import Transaction

Execute = Callable[[Slot, Command], Outcome | Steps[Outcome]]
"""Gets the slot of the command's keys, or an empty one. Raises `Refused` before it changes anything.

A command that may take long is *stepwise*: a generator, at whose yields other handlers may run (`kv.steps`).
Otherwise a DEL of 5000 keys would hold up the heartbeats. It yields the work that its records do not count.

A stepwise command writes only after its last yield. A checkpoint may be taken at any yield, and a replica
that restarts from it executes the command again from its beginning, so an earlier write would happen twice.
For example, DEL first finds the keys that exist, with a yield for each, and then passes them all to
`Slot.put_all`. A command also keeps no scan open across a yield, because a checkpoint invalidates it.
"""
_E = TypeVar("_E", bound=Execute)


class CommandSpec(NamedTuple):
    """A registered command."""

    name: str
    arity: int
    """Number of arguments including the name; -n means at least n."""
    writes: bool
    first_key: int
    """Position of the first key; 0 without keys. A `last_key` of -1 means the last argument."""
    last_key: int
    key_step: int
    execute: Execute
    stepwise: bool

    @property
    def flags(self) -> tuple[str, ...]:
        """The flags that COMMAND reports."""
        return ("write", "denyoom") if self.writes else ("readonly",)


COMMANDS: dict[bytes, CommandSpec] = {}
"""By name, in upper case; filled by the modules that implement them."""


class Refused(Exception):
    """The command is invalid. The message is the error reply."""


SYNTAX = "ERR syntax error"
NOT_AN_INTEGER = "ERR value is not an integer or out of range"
CROSSSLOT = "CROSSSLOT Keys in request don't hash to the same slot"

# How much of an unknown command its error quotes.
_QUOTED_WORDS_MAX = 20
_QUOTED_LENGTH_MAX = 128


def command(
    name: str, arity: int, *, writes: bool = False, keys: tuple[int, int, int] = (1, 1, 1)
) -> Callable[[_E], _E]:
    """Register a command. `keys` holds the first position, the last position and the step."""

    def enter(execute: _E) -> _E:
        COMMANDS[name.encode()] = CommandSpec(
            name, arity, writes, *keys, execute, isgeneratorfunction(execute)
        )
        return execute

    return enter


def malformed(command: Command) -> Outcome | None:
    """The failure for an unknown command or a wrong number of arguments, or None.

    >>> malformed((b"NOSUCH", b"x"))
    Outcome(value=None, failure="ERR unknown command 'NOSUCH', with args beginning with: 'x' ")
    """
    spec = COMMANDS.get(command[0]) if command else None
    if spec is None:
        return _unknown_command(command or (b"",))
    if len(command) == spec.arity:
        return None
    arity_is_minimum = spec.arity <= 0
    if arity_is_minimum and len(command) >= -spec.arity:
        return None
    return Outcome(failure=f"ERR wrong number of arguments for '{spec.name.lower()}' command")


def stop_if_internal(command: Command) -> None:
    """Raise `UnknownFormat` if an unknown command of the log is internal, and so is no client's mistake."""
    if command and command[0].startswith(b"@"):
        raise UnknownFormat(f"the command {command[0].decode(errors='replace')}")


def _unknown_command(command: Command) -> Outcome:
    words = [word[:_QUOTED_LENGTH_MAX] for word in command[:_QUOTED_WORDS_MAX]]
    name, *arguments = [word.decode("utf-8", "replace") for word in words]
    shown = "".join(f"'{argument}' " for argument in arguments)[:_QUOTED_LENGTH_MAX]
    return Outcome(failure=f"ERR unknown command '{name}', with args beginning with: {shown}")


def beyond_limits(command: Command) -> str:
    """The error for a client's command that exceeds one of `kv.limits`; empty otherwise."""
    # Most commands are smaller than the lowest limit, and need no further check.
    if len(command) <= ARGUMENTS_MAX and sum(map(len, command)) <= KEY_BYTES_MAX:
        return ""
    transaction = Transaction.of(command)
    what = "command"
    parts = [command]
    watched = []
    if transaction is not None:
        what = "transaction"
        parts = list(transaction.commands)
        watched = [key for key, _ in transaction.watched]
    sizes = list(map(len, chain(*parts, watched)))
    # Only writes have a limit on keys, and only a long command can exceed it.
    limited_keys = list(watched)
    for part in (command, *parts):
        if sum(map(len, part)) > KEY_BYTES_MAX and _writes(part):
            limited_keys += keys_of(part)
    key_bytes = max(map(len, limited_keys), default=0)
    if key_bytes > KEY_BYTES_MAX:
        return too_large("key", key_bytes, KEY_BYTES_MAX)
    value_bytes = max(sizes, default=0)
    if value_bytes > VALUE_BYTES_MAX:
        return too_large("value", value_bytes, VALUE_BYTES_MAX)
    encoded_bytes = sum(map(len, command))
    if encoded_bytes > ENCODED_BYTES_MAX and sum(sizes) <= COMMAND_BYTES_MAX:
        return too_large("transaction", encoded_bytes, COMMAND_BYTES_MAX)  # a body with padding
    return oversized(what, len(sizes), sum(sizes))


def _writes(command: Command) -> bool:
    return malformed(command) is None and COMMANDS[command[0]].writes


def keys_of(command: Command) -> tuple[bytes, ...]:
    """The keys that a well-formed command names.

    >>> keys_of((b"MSET", b"a", b"1", b"b", b"2"))
    (b'a', b'b')
    """
    spec = COMMANDS[command[0]]
    last = spec.last_key if spec.last_key > 0 else len(command) + spec.last_key
    if not spec.first_key:
        return ()
    return command[spec.first_key : last + 1 : spec.key_step]


def slot_of_keys(command: Command) -> int | None:
    """The slot of a well-formed command's keys, or None. Raises `Refused` if they span several slots."""
    if COMMANDS[command[0]].last_key == 1:
        return slot_of(command[1])
    keys = keys_of(command)
    if not keys:
        return None
    slot = slot_if_common(keys)
    if slot is None:
        raise Refused(CROSSSLOT)
    return slot


def integer(argument: bytes, error: str = NOT_AN_INTEGER) -> int:
    """A signed 64-bit number as Redis reads it: no blanks, no plus sign, no leading zeros.

    >>> integer(b"-12")
    -12
    """
    try:
        number = int(argument)
    except ValueError:
        raise Refused(error) from None
    # Printing the number again rejects the spellings that only Python accepts, such as `+1`.
    if b"%d" % number != argument or not -(1 << 63) <= number < 1 << 63:
        raise Refused(error)
    return number
