"""The sequential specification of one key, for GET, SET (NX, XX, GET), APPEND, DEL, EXISTS, STRLEN, INCRBY.

It follows the Redis documentation and shares no code with `kv.machine`, which it checks.

Checking is fast if the workload writes *atoms*: unique values `<text>` whose text has no `<`, `>` or dot.
Reading an atom proves that its write took effect before the read returned.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from math import inf

import msgspec

from kv.checking.history import Call
from kv.operations import OK, Command, Outcome

State = bytes | None
"""The key's value, or None if it does not exist."""

_ATOM = re.compile(rb"<[^<>.]*>")
_BLANK = re.compile(rb"<\.*>")
"""Replaces an atom that was never read."""
_INTEGER = re.compile(rb"0|-?[1-9][0-9]*")
_START_OF_INTEGER = re.compile(rb"-?[0-9]*")
_NOT_AN_INTEGER = Outcome(failure="ERR value is not an integer or out of range")
_NONE = Outcome(None)


class RedisRegister:
    """A `kv.checking.linearizability.Model` of one key. Each option weakens the pruning.

    Args:
        counts_down: some INCRBY is negative.
        replaces: some SET XX has an unknown outcome, so it may follow any value.
        mixes: there are both INCRBY and APPEND, so a number may become almost any value.
    """

    initial: State = None

    def __init__(self, *, counts_down: bool = False, replaces: bool = False, mixes: bool = False) -> None:
        self._counts_down = counts_down
        self._replaces = replaces
        self._mixes = mixes

    @classmethod
    def of(cls, calls: Iterable[Call]) -> RedisRegister:
        """Create a model with the options that these calls need."""
        calls = list(calls)
        return cls(
            counts_down=any(call.command[0] == b"INCRBY" and int(call.command[2]) < 0 for call in calls),
            replaces=any(call.outcome is None and b"XX" in call.command[3:] for call in calls),
            mixes={b"INCRBY", b"APPEND"} <= {call.command[0] for call in calls},
        )

    def step(self, state: State, command: Command) -> tuple[State, Outcome]:
        """The state after `command`, and its outcome; raises ValueError for a command it does not know."""
        match command:
            case (b"GET", _):
                return state, Outcome(state)
            case (b"EXISTS", _):
                return state, Outcome(int(state is not None))
            case (b"STRLEN", _):
                return state, Outcome(len(state or b""))
            case (b"SET", _, value, *options):
                return _set(state, value, options)
            case (b"APPEND", _, value):
                longer = (state or b"") + value
                return longer, Outcome(len(longer))
            case (b"DEL", _):
                return None, Outcome(int(state is not None))
            case (b"INCRBY", _, amount):
                if state is not None and not _INTEGER.fullmatch(state):
                    return state, _NOT_AN_INTEGER
                total = int(state or b"0") + int(amount)
                return b"%d" % total, Outcome(total)
        raise ValueError(f"the model does not know {command!r}")

    def is_idle(self, command: Command, outcome: Outcome | None) -> bool:
        match command:
            case (b"GET" | b"EXISTS" | b"STRLEN", _):
                return True
            case (b"SET", _, _, *options) if outcome is not None and b"GET" not in options:
                return outcome.value is None
            case (b"DEL", _):
                return outcome is not None and outcome.value == 0
        return outcome is not None and bool(outcome.failure)

    def is_within_reach(self, state: State, command: Command, outcome: Outcome) -> bool:
        """Whether APPEND, INCRBY or (with `replaces`) SET XX can lead from `state` to this outcome."""
        if state is None or self._replaces or outcome.failure:  # APPEND can make any INCRBY fail
            return True
        if self._mixes and _START_OF_INTEGER.fullmatch(state):
            return True
        value = outcome.value
        match command:
            case (b"GET", _):
                return self._extends(state, value)
            case (b"SET", _, _, *options):
                if b"GET" in options:
                    return self._extends(state, value)
                return value is None or b"XX" in options
            case (b"DEL" | b"EXISTS", _):
                return bool(value != 0)
            case (b"STRLEN", _):
                return _INTEGER.fullmatch(state) is not None or len(state) <= int(value)
            case (b"APPEND", _, more):
                return isinstance(value, int) and len(state) + len(more) <= value
            case (b"INCRBY", _, amount):
                return isinstance(value, int) and self._extends(state, b"%d" % (value - int(amount)))
        return True

    def _extends(self, state: bytes, value: object) -> bool:
        if not isinstance(value, bytes):
            return False
        if value.startswith(state):
            return True
        if _INTEGER.fullmatch(state) and _INTEGER.fullmatch(value):
            return self._counts_down or int(state) <= int(value)
        return False

    def simplified(self, calls: Sequence[Call]) -> list[Call]:
        """End unfinished writes when their atom is first read, and blank unread atoms. Needs unique atoms."""
        if not _writes_atoms(calls):
            return list(calls)
        seen_s: dict[bytes, float] = {}
        for call in calls:
            value = call.outcome.value if call.outcome is not None else None
            if isinstance(value, bytes) and call.returned_s is not None:
                for atom in _ATOM.findall(value):
                    seen_s[atom] = min(seen_s.get(atom, inf), call.returned_s)
        return [_simplified(call, seen_s) for call in calls]

    def beginnings(self, calls: Sequence[Call]) -> dict[int, int]:
        """Identify the writer by the first atom of the value read."""
        if not _writes_atoms(calls):
            return {}
        writers = {_written(call.command): index for index, call in enumerate(calls)}
        beginnings = {}
        for index, call in enumerate(calls):
            value = call.outcome.value if call.outcome is not None else None
            atom = _ATOM.match(value) if isinstance(value, bytes) else None
            if atom is not None and atom.group() in writers:
                beginnings[index] = writers[atom.group()]
        return beginnings


def _set(state: State, value: bytes, options: Sequence[bytes]) -> tuple[State, Outcome]:
    blocking_option = b"XX" if state is None else b"NX"
    allowed = blocking_option not in options
    if b"GET" in options:
        answer = Outcome(state)
    elif allowed:
        answer = OK
    else:
        answer = _NONE
    if allowed:
        return value, answer
    return state, answer


def _written(command: Command) -> bytes | None:
    """The value argument of a SET or APPEND; None for other commands."""
    return command[2] if command[0] in (b"SET", b"APPEND") else None


def _writes_atoms(calls: Sequence[Call]) -> bool:
    """Whether all written values, except blanks, are distinct atoms."""
    written = [_written(call.command) for call in calls]
    atoms = [value for value in written if value is not None and not _BLANK.fullmatch(value)]
    distinct = len(set(atoms)) == len(atoms)
    return distinct and all(_ATOM.fullmatch(value) for value in atoms)


def _simplified(call: Call, seen_s: dict[bytes, float]) -> Call:
    value = _written(call.command)
    if value is None:
        return call
    if value not in seen_s:
        blank = b"<" + b"." * (len(value) - 2) + b">"
        name, key, _, *options = call.command
        return msgspec.structs.replace(call, command=(name, key, blank, *options))
    if call.returned_s is None:
        # A value read before its write was invoked is a violation, which must stay visible.
        return msgspec.structs.replace(call, returned_s=max(seen_s[value], call.invoked_s))
    return call
