"""The sequential specification of one key, for the commands that store observations: GET, SET (NX) and DEL.

It follows the Redis documentation and shares no code with `kv.machine`, which it checks.
"""

from __future__ import annotations

from collections.abc import Sequence

from kv.checking.history import Call
from kv.operations import OK, Command, Outcome

State = bytes | None
"""The key's value, or None if it does not exist."""

_REFUSED = Outcome(None)


class Register:
    """A `kv.checking.linearizability.Model` of one key."""

    initial: State = None

    def step(self, state: State, command: Command) -> tuple[State, Outcome]:
        """The state after `command`, and its outcome; raises ValueError for a command it does not know."""
        match command:
            case (b"GET", _):
                return state, Outcome(state)
            case (b"SET", _, _, b"NX") if state is not None:
                return state, _REFUSED
            case (b"SET", _, value) | (b"SET", _, value, b"NX"):
                return value, OK
            case (b"DEL", _):
                return None, Outcome(int(state is not None))
        raise ValueError(f"the model does not know {command!r}")

    def is_idle(self, command: Command, outcome: Outcome | None) -> bool:
        return command[0] == b"GET" or outcome in (_REFUSED, Outcome(0))

    def is_within_reach(self, state: State, command: Command, outcome: Outcome) -> bool:
        """No command extends a value, so a value matters only to a call that sees it or its existence."""
        if state is None:
            return True
        if command[0] == b"GET":
            return bool(outcome.value == state)
        return outcome in (_REFUSED, Outcome(1))

    def simplified(self, calls: Sequence[Call]) -> list[Call]:
        return list(calls)

    def beginnings(self, calls: Sequence[Call]) -> dict[int, int]:
        return {}
