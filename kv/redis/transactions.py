"""Collects a connection's watched keys and its commands from MULTI to EXEC. Nothing executes before EXEC."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field

from kv.limits import oversized
from kv.machine.commands import Refused, keys_of
from kv.machine.transactions import NOT_ALLOWED, is_allowed
from kv.operations import OK, Command, Outcome
from kv.redis import resp
from kv.redis.commands import KEYED, common_slot
from kv.transactions import Transaction, split

ABORTED = "EXECABORT Transaction discarded because of previous errors."


@dataclass(slots=True)
class PendingTransaction:
    """What a connection has sent towards its next EXEC."""

    begun: bool = False
    """The connection is between MULTI and EXEC."""
    failed: bool = False
    """A command could not be queued, so EXEC executes nothing."""
    queued: list[Command] = field(default_factory=list)
    watched: dict[bytes, int] = field(default_factory=dict)
    """The revision from which each key is watched."""
    size_bytes: int = 0
    _arguments: int = 0
    _dropped: str = ""

    def watch(self, keys: Command, revision: Outcome) -> Outcome:
        """Keys that are already watched keep their revision."""
        new = {key: revision.value for key in keys if key not in self.watched}
        try:
            self._count(tuple(new))
        except Refused as refused:
            return Outcome(failure=str(refused))
        self.watched.update(new)
        return OK

    def queue(self, command: Command, *, local: bool) -> None:
        """Add a well-formed command. A `local` one is answered by the router."""
        if not local:
            if not is_allowed(command[0]):
                raise Refused(NOT_ALLOWED)
            common_slot(keys_of(command))
        self._count(command)
        self.queued.append(command)

    def drop(self, failure: str) -> None:
        """Free the memory. Further commands and EXEC fail."""
        self.queued, self.watched, self.size_bytes = [], {}, 0
        self.failed, self._dropped = True, failure

    def command(self) -> Command | None:
        """The command for the group; None if there are no keys. Raises `Refused` if it must not execute."""
        commands = tuple(command for command in self.queued if command[0] in KEYED)
        keys = (*(key for command in commands for key in keys_of(command)), *self.watched)
        if keys:
            common_slot(keys)
        if self.failed:
            raise Refused(ABORTED)
        return Transaction(commands, tuple(self.watched.items())).command(keys[0]) if keys else None

    def reply(self, version: int, answer_locally: Callable[[Command], bytes], outcome: Outcome) -> Outcome:
        """The reply to EXEC, given the outcome of `command`."""
        if outcome.value is None:
            return Outcome(resp.Encoded(resp.NULL_ARRAY[version]))
        keyed = (
            resp.error(each.failure) if each.failure else resp.encode(each.value, version)
            for each in split(outcome)
        )
        replies = (next(keyed) if each[0] in KEYED else answer_locally(each) for each in self.queued)
        return Outcome(list(map(resp.Encoded, replies)))

    def _count(self, words: Command) -> None:
        arguments, size_bytes = self._arguments + len(words), self.size_bytes + sum(map(len, words))
        if failure := self._dropped or oversized("transaction", arguments, size_bytes):
            raise Refused(failure)
        self._arguments, self.size_bytes = arguments, size_bytes
