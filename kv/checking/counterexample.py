"""Explains why a history is not linearizable, with a few operations and a name for the violation.

A history has thousands of operations, and the verdict "no valid order exists" does not help to find the bug.
So this module reduces it to the operations that contradict each other, and gives each its role:

- The *proof* is a small set of calls that no order can explain. `shrinking` finds it.
- The *culprit* is the call of the proof that returned last. Its answer completes the contradiction.
- The *source* is the write of the value that the culprit saw.
- If the proof has only one other call, that is the *conflicting* one. The pair gives the violation its name.

For example, Ann writes 1 and then 2. After both writes have returned, Bob reads 1. The proof is the second
write and the read. The first write is shown too, because it is the source of Bob's value:

>>> history = [
...     Operation("ann", "write", "x", invoked_s=0, returned_s=1, value=1),
...     Operation("ann", "write", "x", invoked_s=2, returned_s=3, value=2),
...     Operation("bob", "read", "x", invoked_s=4, returned_s=5, value=1),
... ]
>>> counterexample = find_counterexample(history, configurations_max=1000)
>>> print(counterexample)
stale-read:
  [0.000 .. 1.000] ann: write "x" 1 -> ok
  [2.000 .. 3.000] ann: write "x" 2 -> ok
  [4.000 .. 5.000] bob: read "x" -> 1
>>> counterexample.culprit.client, counterexample.source.value, counterexample.conflicting.value
('bob', 1, 2)

An `Operation` is what the user has recorded. A `Call` is the same operation, encoded for the checker.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Literal

import msgspec

from kv.checking.history import Call
from kv.checking.json_register import ABSENT, REFUSED, JsonRegister, call_of, may_write, seen_by
from kv.checking.linearizability import START
from kv.checking.operation import Operation, encode
from kv.checking.shrinking import Shrinker, find_proof
from kv.operations import OK

Reason = Literal[
    "stale-read",
    "lost-write",
    "value-never-written",
    "failed-write-visible",
    "two-cas-won",
    "cas-wrongly-refused",
    "no-order",
]


class Counterexample(msgspec.Struct, frozen=True):
    """A few operations on one key that no order explains, whichever of the other writes took effect."""

    key: Any
    """The key of all these operations."""
    reason: Reason
    """The kind of violation. `no-order` is any that has no simpler description."""
    operations: tuple[Operation, ...]
    """The contradicting operations and the writes of the values that they saw, oldest first."""
    culprit: Operation
    """The read or compare-and-set whose answer completes the contradiction."""
    source: Operation | None = None
    """The write of the value that the culprit saw. For `failed-write-visible`, it is the failed call."""
    conflicting: Operation | None = None
    """The earlier write or read that the culprit contradicts, or the other compare-and-set that won."""

    def __str__(self) -> str:
        return "\n  ".join([f"{self.reason}:", *map(str, self.operations)])


def find_counterexample(operations: Sequence[Operation], configurations_max: int) -> Counterexample | None:
    """Explain why one key's history is not linearizable, or return None. Raises `Undecided` at the limit."""
    calls = [call_of(operation) for operation in operations]
    proof = find_proof(calls, configurations_max)
    if proof is None:
        return None
    return _Explainer(operations, calls).explain(proof)


class _Explainer:
    """Builds a `Counterexample`. An operation and its call have the same index in their lists."""

    def __init__(self, operations: Sequence[Operation], calls: Sequence[Call]) -> None:
        self._operations = operations
        self._calls = calls
        self._base_writes = JsonRegister(calls).beginnings(calls)
        """For a read, the write that its value starts with, if only one is possible.

        After a write of "a" and an append of "b", a read sees "ab". Its source is the append, and its base
        is the write. The base is `START` if the value goes back to the absent key.
        """

    def explain(self, proof: list[int]) -> Counterexample:
        """Name the violation, and find the role of each call. `proof` has the indexes of its calls."""
        operations = self._operations
        proof = self._minimise(proof)
        *others, culprit = proof
        shown = self._add_sources(proof)
        sources = self._sources(culprit)
        reason: Reason = "no-order"
        conflicting = None
        saw_a_value = seen_by(self._calls[culprit]) not in (None, ABSENT)
        if saw_a_value and not sources:
            # No call that can have taken effect wrote this value. Blame the last failed write of it, if any.
            sources = self._writers(culprit)[-1:]
            shown += [index for index in sources if index not in shown]
            reason = "failed-write-visible" if sources else "value-never-written"
        elif len(others) == 1:
            reason = _reason_of_pair(self._calls[others[0]], self._calls[culprit])
            conflicting = operations[others[0]]
        shown.sort(key=lambda index: operations[index].invoked_s)
        return Counterexample(
            key=operations[culprit].key,
            reason=reason,
            operations=tuple(operations[index] for index in shown),
            culprit=operations[culprit],
            source=operations[sources[-1]] if sources else None,
            conflicting=conflicting,
        )

    def _minimise(self, proof: list[int]) -> list[int]:
        """Remove the calls that the proof does not need. Sort the rest by return time, culprit last.

        An acknowledged write is plainer evidence than a read of its value. So a second pass adds the writes
        of the values that were read, and lets them replace the reads.
        """
        calls = self._calls
        shrinker = Shrinker(calls)
        proof = shrinker.minimal(proof)
        until_s = max(calls[index].end_s for index in proof)
        candidates = [index for index in self._add_sources(proof) if calls[index].end_s <= until_s]
        # The shrinker tries to remove the first calls first, so the reads go before the writes.
        candidates.sort(key=lambda index: (may_write(calls[index]), calls[index].end_s))
        return sorted(shrinker.minimal(candidates), key=lambda index: calls[index].end_s)

    def _add_sources(self, proof: list[int]) -> list[int]:
        """Return the proof's calls, and the writes of the values that they saw.

        A value may have been written many times. All those writes that overlap the proof are added. If none
        does, only the last one before the proof is added.
        """
        calls = self._calls
        since_s = min(calls[index].invoked_s for index in proof)
        shown = list(proof)
        for reader in proof:
            sources = self._sources(reader)
            overlapping = [index for index in sources if calls[index].end_s >= since_s]
            shown += overlapping or sources[-1:]
            base_write = self._base_writes.get(reader, START)
            if base_write != START:
                shown.append(base_write)
        return list(dict.fromkeys(shown))

    def _sources(self, reader: int) -> list[int]:
        """Return those of the `_writers` that can have taken effect."""
        return [index for index in self._writers(reader) if may_write(self._calls[index])]

    def _writers(self, reader: int) -> list[int]:
        """Return the calls that tried to write the reader's value, even failed ones, by return time."""
        seen = seen_by(self._calls[reader])
        if seen is None:
            return []
        writers = []
        for index, operation in enumerate(self._operations):
            if index == reader or operation.kind == "read" or operation.invoked_s > self._calls[reader].end_s:
                continue
            value = encode(operation.value)
            # An append explains a value that ends with its text. `[1:]` drops the opening quote.
            appended_last = operation.kind == "append" and seen != ABSENT and seen.endswith(value[1:])
            if value == seen or appended_last:
                writers.append(index)
        return sorted(writers, key=lambda index: self._calls[index].end_s)


def _reason_of_pair(earlier: Call, culprit: Call) -> Reason:
    """Name the contradiction between two calls, each of which is possible alone."""
    # A command is (kind, key, value, expected). For a read, `expected` is the value that it saw.
    kind, _, value, _ = earlier.command
    culprit_kind, _, _, expected = culprit.command
    both_are_cas = kind == culprit_kind == b"cas"
    # Both replaced the same value, although the first one to take effect had removed it.
    if both_are_cas and seen_by(earlier) == seen_by(culprit) == expected:
        return "two-cas-won"
    # The remaining reasons need a successful call that ended before the culprit began.
    if earlier.outcome != OK or earlier.end_s >= culprit.invoked_s:
        return "no-order"
    if culprit.outcome == REFUSED:
        # The refusal is wrong if the earlier call had left exactly the expected value.
        return "cas-wrongly-refused" if value == expected else "no-order"
    # A write is lost if the culprit saw no trace of it. A read is stale if it saw another value instead.
    appended_text_is_missing = kind == b"append" and value[1:] not in expected
    if expected == ABSENT or appended_text_is_missing:
        return "lost-write"
    if kind == b"append":
        return "no-order"
    return "stale-read"
