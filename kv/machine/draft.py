"""Buffers the writes of several commands, so that they take effect together or not at all."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import cast

from kv.machine.commands import COMMANDS
from kv.machine.keyspace import Keyspace
from kv.machine.progress import Write
from kv.machine.slot import Reference, Slot, Value, Version
from kv.machine.values import size_of
from kv.operations import Command, Outcome
from kv.steps import WORK_BYTES, Steps


class Draft:
    """Stands in for both the keyspace and the slot, as far as commands on current values use them.

    Args:
        contents: large objects by digest. Commands see these bytes in place of the references.
    """

    def __init__(self, space: Keyspace, slot: Slot, contents: Mapping[bytes, bytes] | None = None) -> None:
        self.now_ms = space.now_ms
        self.revision = space.revision
        self.records = space.records
        """Only for counting work."""
        self.size_bytes = 0
        """Total size of the values that `commit` would write."""
        self._space = space
        self._slot = slot
        self._contents = contents or {}
        self._written: dict[bytes, Version] = {}

    def execute(self, command: Command) -> Steps[Outcome]:
        """Execute a well-formed command. Raises `Refused` as the command does."""
        result = COMMANDS[command[0]].execute(cast("Keyspace", self), cast("Slot", self), command)
        outcome = result if isinstance(result, Outcome) else (yield from result)
        yield 4 + len(command) // 2
        return outcome

    def commit(self) -> None:
        """Write each changed key once. A key that came and went leaves a tombstone, which WATCH sees."""
        writes = [(key, version.value, version.expires_ms) for key, version in self._written.items()]
        self._space.put_all(self._slot, writes)

    def get(self, key: bytes) -> Version | None:
        version = self._written.get(key) or self._slot.get(key)
        if version is None or version.value is None:
            return None
        self.records.work += size_of(version.value) // WORK_BYTES
        if isinstance(version.value, Reference) and version.value.digest in self._contents:
            return Version(version.revision, version.expires_ms, self._contents[version.value.digest])
        return version

    def changed_since(self, _slot: Slot, key: bytes, revision: int) -> bool:
        return self._space.changed_since(self._slot, key, revision)

    def put(self, _slot: Slot, key: bytes, value: Value | None, expires_ms: int = 0) -> None:
        self.revision = self._space.revision + 1
        replaced = self._written.get(key)
        if replaced is not None and isinstance(replaced.value, bytes):
            self.size_bytes -= len(replaced.value)
        if isinstance(value, bytes):
            self.size_bytes += len(value)
            self.records.work += len(value) // WORK_BYTES
        self._written[key] = Version(self.revision, expires_ms, value)

    def put_all(self, slot: Slot, writes: Sequence[Write]) -> None:
        for write in writes:
            self.put(slot, *write)

    def remove(self, slot: Slot, key: bytes) -> bool:
        if self.get(key) is None:
            return False
        self.put(slot, key, None)
        return True
