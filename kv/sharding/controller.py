"""The shard controller's state machine (the course's "shard master"), which keeps numbered configurations.

- `BH.JOIN group address...`, `BH.LEAVE group`, `BH.MOVE ranges group` return the new configuration number.
- `BH.QUERY [number]` returns an encoded configuration, by default the latest.
- `BH.SETTLED group number` reports that a group has finished the migrations of a configuration.
- `BH.NEXT group number` returns the configuration that the group applies after `number`.
- `@found configuration` sets the first configuration unless one exists.

A group with slots applies configurations one at a time, so the history reaches back to the slowest group. At
`HISTORY_MAX` configurations, changes are refused: dropping history would strand that group's slots.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator

import msgspec

from kv.machine import COMMANDS
from kv.machine.commands import stop_if_internal
from kv.machine.indexes import References
from kv.operations import OK, Command, Operation, Outcome
from kv.sharding.config import Configuration, decode_logged_configuration, join, leave, move, read_ranges
from kv.state.machine import Fact, Machine
from kv.state.records import Records
from underlay.errors import InputError

HISTORY_MAX = 256

SESSION_S = 86_400.0
"""Idle time after which a session expires. A client's deadline is at most an hour."""

# The prefixes of the records.
_CONFIGURATION = b"c"
_SETTLED = b"g"
_SESSION = b"s"
_REVISION = b"r"


class _Session(msgspec.Struct, frozen=True, array_like=True):
    sequence: int
    outcome: Outcome
    used_s: float


class ControllerMachine(Machine):
    """The history of configurations and each group's progress. It is small, so it is also kept in memory."""

    def __init__(self) -> None:
        self._references = References(Records())
        self.open(Records())

    @property
    def revision(self) -> int:
        return self._revision

    @property
    def references(self) -> References:
        return self._references

    @property
    def latest(self) -> Configuration:
        return self._history[max(self._history)]

    @property
    def oldest(self) -> int:
        """Number of the oldest retained configuration."""
        return min(self._history)

    def execute(self, operation: Operation, time_s: float) -> Outcome:
        session_id = operation.session % 2**64  # a client may send the id as a signed integer
        session = self._sessions.get(session_id)
        if session is not None and operation.sequence <= session.sequence:
            if operation.sequence == session.sequence:
                return session.outcome
            return Outcome(failure="ERR this operation is older than the session's last")
        outcome = self._guarded(self._execute, operation.command, time_s)
        if session_id:
            session = _Session(operation.sequence, outcome, time_s)
            self._sessions[session_id] = session
            self._put(_SESSION + session_id.to_bytes(8), session)
        return outcome

    def is_read(self, command: Command) -> bool:
        return command[:1] in ((b"BH.QUERY",), (b"BH.NEXT",), (b"PING",))

    def query(self, command: Command) -> Outcome:
        match command:
            case (b"BH.QUERY",):
                return Outcome(self.latest.encode())
            case (b"BH.QUERY", number):
                return self._guarded(self._numbered, number)
            case (b"BH.NEXT", group, number):
                return self._guarded(self._next, group, number)
            case (b"PING",):
                return Outcome("PONG")
        return _unknown(command)

    @property
    def wakes_at_s(self) -> float | None:
        oldest = min((session.used_s for session in self._sessions.values()), default=None)
        return None if oldest is None else oldest + SESSION_S

    def contents(self) -> Iterator[Fact]:
        return _facts(self.records.frozen())

    def save(self) -> None:
        """Do nothing: every change is already in the records."""

    def open(self, records: Records) -> None:
        self._history: dict[int, Configuration] = {}
        self._settled: dict[str, int] = {}
        """The last configuration that each group reported as settled."""
        self._sessions: dict[int, _Session] = {}
        self._revision = 0
        self.records = records
        for key, value in records.scan():
            prefix = key[:1]
            name = key[1:]
            if prefix == _CONFIGURATION:
                self._history[int.from_bytes(name)] = Configuration.decode(value)
            elif prefix == _SETTLED:
                self._settled[name.decode()] = msgspec.msgpack.decode(value, type=int)
            elif prefix == _SESSION:
                self._sessions[int.from_bytes(name)] = msgspec.msgpack.decode(value, type=_Session)
            elif prefix == _REVISION:
                self._revision = msgspec.msgpack.decode(value, type=int)
        # Configuration 0 has no record. It is needed until all groups of configuration 1 have reported.
        founders = self._history[1].groups if 1 in self._history else {}
        if not self._history or any(group not in self._settled for group in founders):
            self._history[0] = Configuration()

    def replace_history(self, configurations: Iterable[Configuration]) -> None:
        """Adopt these consecutive configurations, outside the log. The groups then report again."""
        self.records.truncate(_CONFIGURATION)
        for configuration in configurations:
            self._put(_CONFIGURATION + configuration.number.to_bytes(8), configuration)
        self._bump_revision()
        self.open(self.records)

    def _execute(self, command: Command, time_s: float) -> Outcome:
        match command:
            case (b"BH.JOIN", group, *replicas):
                return self._join(group, *replicas)
            case (b"BH.LEAVE", group):
                return self._append(leave(self.latest, group.decode()))
            case (b"BH.MOVE", ranges, group):
                return self._append(move(self.latest, read_ranges(ranges.decode()), group.decode()))
            case (b"BH.SETTLED", group, number):
                return self._settle(group, number)
            case (b"@found", configuration):
                if self.latest.number == 0:
                    self._append(decode_logged_configuration(configuration))
                return Outcome(self.latest.number)
            case (b"@tick",):
                return self._forget_sessions(time_s)
        # Every server may log the keyspace's internal commands, such as `@COMPACT` on a full disk.
        if command and command[0] not in COMMANDS:
            stop_if_internal(command)
        return self.query(command)

    def _guarded(self, call: Callable[..., Outcome], *args: object) -> Outcome:
        """Turn bad input into a failure. An exception would crash every replica."""
        try:
            return call(*args)
        except (InputError, ValueError) as error:
            return Outcome(failure=f"ERR {error}")

    def _join(self, group: bytes, *replicas: bytes) -> Outcome:
        name = group.decode()
        addresses = tuple(replica.decode() for replica in replicas)
        if self.latest.groups.get(name) == addresses:
            return Outcome(self.latest.number)
        return self._append(join(self.latest, name, addresses))

    def _append(self, configuration: Configuration) -> Outcome:
        if len(self._history) >= HISTORY_MAX:
            return Outcome(
                failure=f"ERR {HISTORY_MAX} configurations are not settled yet; {self._slowest()} lags most"
            )
        self._history[configuration.number] = configuration
        self._put(_CONFIGURATION + configuration.number.to_bytes(8), configuration)
        self._bump_revision()
        self._trim()
        return Outcome(configuration.number)

    def _settle(self, group: bytes, number: bytes) -> Outcome:
        name = group.decode()
        settled = min(int(number), self.latest.number)
        known = any(name in configuration.groups for configuration in self._history.values())
        if known and settled > self._settled.get(name, 0):
            self._settled[name] = settled
            self._put(_SETTLED + group, settled)
            self._bump_revision()
            self._trim()
        return OK

    def _trim(self) -> None:
        """Drop configurations that no group needs, and groups that no retained configuration names."""
        first_needed = min(map(self._first_needed_by, self._groups_in_history()), default=0)
        # Keep the predecessor of the first needed configuration too, because it names the slots' sources.
        first_kept = min(first_needed - 1, self.latest.number)
        obsolete = [number for number in self._history if number < first_kept]
        for number in obsolete:
            del self._history[number]
            self.records.delete(_CONFIGURATION + number.to_bytes(8))
        named = self._groups_in_history()
        for group in [group for group in self._settled if group not in named]:
            del self._settled[group]
            self.records.delete(_SETTLED + group.encode())

    def _groups_in_history(self) -> list[str]:
        return sorted({group for configuration in self._history.values() for group in configuration.groups})

    def _slowest(self) -> str:
        return min(self._groups_in_history(), key=self._first_needed_by)

    def _first_needed_by(self, group: str) -> int:
        return self._step(group, settled=self._settled.get(group, 0))

    def _step(self, group: str, settled: int) -> int:
        """The first configuration after `settled` that includes or removes the group; else latest + 1."""
        for number in range(max(settled + 1, self.oldest + 1), self.latest.number + 1):
            if group in self._history[number].groups or group in self._history[number - 1].groups:
                return number
        return self.latest.number + 1

    def _next(self, group: bytes, number: bytes) -> Outcome:
        """Return the next configuration that the group must apply, or None.

        A joining group first gets the configuration before its join, which tells it where to pull its slots
        from.
        """
        settled = int(number)
        step = self._step(group.decode(), settled)
        if step > self.latest.number:
            return Outcome(None)
        has_predecessor = settled >= step - 1
        next_number = step if has_predecessor else step - 1
        return Outcome(self._history[next_number].encode())

    def _numbered(self, number: bytes) -> Outcome:
        wanted = int(number)
        if not 0 <= wanted <= self.latest.number:
            return Outcome(self.latest.encode())
        configuration = self._history.get(wanted)
        if configuration is None:
            return Outcome(
                failure=f"COMPACTED configuration {wanted} was discarded; the oldest is {self.oldest}"
            )
        return Outcome(configuration.encode())

    def _forget_sessions(self, time_s: float) -> Outcome:
        for key in [key for key, session in self._sessions.items() if session.used_s + SESSION_S <= time_s]:
            del self._sessions[key]
            self.records.delete(_SESSION + key.to_bytes(8))
        return OK

    def _put(self, key: bytes, value: object) -> None:
        self.records.put(key, msgspec.msgpack.encode(value))

    def _bump_revision(self) -> None:
        self._revision += 1
        self._put(_REVISION, self._revision)


def _facts(records: Records) -> Iterator[Fact]:
    for key, value in records.scan():
        prefix = key[:1]
        if prefix == _CONFIGURATION:
            yield key, Configuration.decode(value).encode()
        elif prefix == _SESSION:  # Its outcome may be an error in the words of another release.
            yield key, msgspec.msgpack.decode(value, type=_Session).sequence
        else:
            yield key, value


def _unknown(command: Command) -> Outcome:
    name = command[0].decode(errors="replace") if command else ""
    return Outcome(failure=f"ERR the shard controller does not know {name!r}")
