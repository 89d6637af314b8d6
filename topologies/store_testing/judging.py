"""Gives a stage's calls to the linearizability checker."""

from __future__ import annotations

from collections.abc import Iterable

from kv.checking.api import check_history
from kv.checking.operation import Operation, Status
from topologies.store_testing.results import CallResult, Problem, StageFailed, StageResult, StoreCall

_STATUSES: dict[CallResult, Status] = {
    "ok": "ok",
    "missing": "key-does-not-exist",
    "mismatch": "precondition-failed",
    "refused": "failed",
    "unknown": "unknown",
}


def stop_at_violation(calls: Iterable[StoreCall]) -> None:
    """Raises StageFailed if the calls so far are not linearizable. No later reply could change that."""
    example = check_history(map(_operation, calls)).counterexample
    if example is not None:
        raise StageFailed(_violation(example.key), "violation")


def judge_safety(stage: StageResult) -> None:
    """Set the stage's verdict and proof, unless its calls are linearizable."""
    calls = {_operation(call): call for call in stage.calls}
    check = check_history(calls)
    example = check.counterexample
    if example is not None:
        stage.verdict = "violation"
        stage.problem = _violation(example.key)
        stage.reason = example.reason
        stage.proof = [calls[operation] for operation in example.operations]
        stage.culprit = calls[example.culprit].number
        if example.source is not None:
            stage.source = calls[example.source].number
        if example.conflicting is not None:
            stage.conflicting = calls[example.conflicting].number
    elif check.verdict == "undecided":
        message = f"the checker gave up on key {check.undecided_keys[0]}, because too many calls overlap"
        stage.verdict = "undecided"
        stage.problem = Problem(
            "search-limit", message, "repeat the test with fewer --hosts or another --seed"
        )


def _violation(key: int) -> Problem:
    return Problem("not-linearizable", f"no order of the calls on key {key} explains their replies")


def _operation(call: StoreCall) -> Operation:
    """Convert a call for the checker.

    Values are compared as JSON text, because a read may return anything.
    """
    return Operation(
        client=call.client,
        kind=call.kind,
        key=call.key,
        invoked_s=call.invoked_s,
        returned_s=call.returned_s,
        value=call.read_json if call.kind == "read" else str(call.value),
        expected=str(call.expected) if call.kind == "cas" else None,
        status=_STATUSES[call.result],
    )
