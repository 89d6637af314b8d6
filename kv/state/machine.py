"""The interface of a replicated state machine."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Protocol

from kv.operations import Command, Operation, Outcome
from kv.state.records import Records
from kv.steps import Steps, finish

Fact = tuple[object, ...]
"""A part of a machine's state, in values that MessagePack encodes. A large object's reference comes last.

An empty one stands for a record that was read and left out, so that the reader can count its work.
"""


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
    snapshots and slot migrations all transfer records. A machine whose commands are all short can inherit the
    methods that work in steps. Any other inherits from `StepwiseMachine`.
    """

    @property
    def revision(self) -> int:
        """A counter that grows with every operation that changes the state."""

    def execute(self, operation: Operation, time_s: float) -> Outcome:
        """Execute a logged operation at log time `time_s`, which never decreases. Bad input never raises."""

    def execute_steps(self, operation: Operation, time_s: float) -> Steps[Outcome]:
        """Like `execute`, but in steps. It may leave writes `unfinished`, which `proceed` completes.

        The records may be saved at any yield. A machine that opens them must execute the operation again.
        """
        yield 1
        return self.execute(operation, time_s)

    @property
    def unfinished(self) -> bool:
        """Whether the last operation still has records to write.

        Until they are written, reads see the state before the operation, so its reply must wait.
        """
        return False

    def proceed(self) -> None:
        """Do a small part of what is `unfinished` or `loading`. The progress is part of the records."""
        return

    def first_record(self, command: Command) -> bytes | None:
        """The key of a record that executing the command will probably read."""
        return None

    def is_read(self, command: Command) -> bool:
        """Whether `query` can answer the command."""

    def query(self, command: Command) -> Outcome:
        """Answer a read from the present state."""

    def query_steps(self, command: Command) -> Steps[Outcome]:
        """Like `query`, but in steps.

        The outcome reflects one state, even if operations execute in between.
        """
        yield 1
        return self.query(command)

    @property
    def wakes_at_s(self) -> float | None:
        """Log time at which the leader should propose `(b"@tick",)`. Nothing expires earlier."""

    @property
    def lead_ms(self) -> int:
        """How far log time is ahead of Unix time (`kv.log_clock`). 0 in a machine that has no dates."""
        return 0

    @property
    def may_refund(self) -> bool:
        """Whether it keeps dates as release 0.6.0 did, and so needs `@FINAL`."""
        return False

    @property
    def steps_back_ms(self) -> tuple[int, ...]:
        """The steps by which the date was set back and not forward again, oldest first."""
        return ()

    @property
    def references(self) -> Referenced:
        """The large objects that values, old versions and session outcomes refer to."""

    def contents(self) -> Iterator[Fact]:
        """The state as of this call, which must be between two operations. It reads the records lazily.

        Replicas that have executed the same log yield the same facts, apart from empty ones. That must hold
        whenever they wrote checkpoints, and whichever release wrote their records (`kv.integrity`).
        """
        return iter([(self.revision,)])

    def open(self, records: Records) -> None:
        """Forget the present state, and read and write these records from now on."""

    def save(self) -> None:
        """Put the state that is held in memory, such as counters, into the records."""

    @property
    def loading(self) -> bool:
        """Whether `proceed` must prepare the records before any operation may execute.

        This happens if they were saved during an `unfinished` operation, or have an earlier layout.
        """
        return False


class StepwiseMachine(Machine, Protocol):
    """A machine that implements `execute_steps` and `query_steps`. The plain forms run all their steps."""

    def execute(self, operation: Operation, time_s: float) -> Outcome:
        outcome = finish(self.execute_steps(operation, time_s))
        while self.unfinished:
            self.proceed()
        return outcome

    def query(self, command: Command) -> Outcome:
        return finish(self.query_steps(command))
