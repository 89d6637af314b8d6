"""The interface of a replicated state machine."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Protocol

from kv.operations import Command, Operation, Outcome
from kv.state.records import Records


class Referenced(Protocol):
    """A set of digests of large objects, which may be too large for memory."""

    def __contains__(self, digest: bytes) -> bool:
        """Whether any record refers to the object."""

    def after(self, digest: bytes = b"") -> Iterator[bytes]:
        """The digests above this one, in order. The iterator is valid until the next operation."""

    def take_added(self) -> list[bytes] | None:
        """The digests added since the last call, or None if any of them may be new."""


class Machine(Protocol):
    """A deterministic state machine whose state is a map of byte records.

    The same operations at the same log times give the same state and outcomes in every process. Checkpoints,
    snapshots and slot migrations all transfer records.
    """

    @property
    def revision(self) -> int:
        """A counter that grows with every operation that changes the state."""

    def execute(self, operation: Operation, time_s: float) -> Outcome:
        """Execute a logged operation at log time `time_s`, which never decreases. Bad input never raises."""

    def is_read(self, command: Command) -> bool:
        """Whether `query` can answer the command."""

    def query(self, command: Command) -> Outcome:
        """Answer a read from the present state."""

    @property
    def wakes_at_s(self) -> float | None:
        """Log time at which the leader should propose `(b"@tick",)`. Nothing expires earlier."""

    @property
    def references(self) -> Referenced:
        """The large objects that values, old versions and session outcomes refer to."""

    def open(self, records: Records) -> None:
        """Forget the present state, and read and write these records from now on."""

    def save(self) -> None:
        """Put the state that is held in memory, such as counters, into the records."""

    @property
    def upgrading(self) -> bool:
        """Whether the records have an earlier layout. No operation may execute until it is converted."""

    def upgrade(self) -> None:
        """Convert some more records. The progress is part of the records."""
