"""Buffers the writes of several commands, so that they take effect together or not at all.

A bare number after `yield` is an amount of work. Other handlers may run at that point (`kv.steps`).
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from kv.machine.commands import COMMANDS
from kv.machine.progress import Write
from kv.machine.records import Reference, Value, Version
from kv.machine.slot import Slot
from kv.machine.values import size_of
from kv.operations import Command, Outcome
from kv.steps import WORK_BYTES, Steps


class Draft(Slot):
    """A slot whose writes reach `base` only at `commit`. Its own reads see them at once.

    `base` may be a draft too, as for a lock command in a transaction.

    Args:
        contents: large objects by digest. Commands see these bytes in place of the references.
    """

    def __init__(self, base: Slot, contents: Mapping[bytes, bytes] | None = None) -> None:
        super().__init__(base.space, base.number)
        self.size_bytes = 0
        """Total size of the values that `commit` would write."""
        self._base = base
        self._contents = contents or {}
        self._forgotten: list[bytes] = []
        self._written: dict[bytes, Version] = {}

    @property
    def revision(self) -> int:
        if self._written:
            return self._base.revision + 1
        return self._base.revision

    def execute(self, command: Command) -> Steps[Outcome]:
        """Execute a well-formed command. Raises `Refused` as the command does."""
        result = COMMANDS[command[0]].execute(self, command)
        if isinstance(result, Outcome):
            outcome = result
        else:
            outcome = yield from result
        yield 4 + len(command) // 2
        return outcome

    def commit(self) -> None:
        """Write each changed key once. A key that was created and deleted leaves a tombstone for WATCH."""
        writes = [(key, version.value, version.expires_ms) for key, version in self._written.items()]
        self._base.put_all(writes)
        for key in self._forgotten:
            self._base.forget(key)

    def forget(self, key: bytes) -> None:
        self._forgotten.append(key)

    def get(self, key: bytes) -> Version | None:
        version = self._written.get(key) or self._base.get(key)
        if version is None or version.value is None:
            return None
        self.space.records.work += size_of(version.value) // WORK_BYTES
        if isinstance(version.value, Reference) and version.value.digest in self._contents:
            return Version(version.revision, version.expires_ms, self._contents[version.value.digest])
        return version

    def put(self, key: bytes, value: Value | None, expires_ms: int = 0) -> None:
        replaced = self._written.get(key)
        if replaced is not None and isinstance(replaced.value, bytes):
            self.size_bytes -= len(replaced.value)
        if isinstance(value, bytes):
            self.size_bytes += len(value)
            self.space.records.work += len(value) // WORK_BYTES
        self._written[key] = Version(self._base.revision + 1, expires_ms, value)

    def put_all(self, writes: Sequence[Write]) -> None:
        for write in writes:
            self.put(*write)
