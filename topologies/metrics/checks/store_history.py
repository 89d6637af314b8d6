"""Checks the gateways' recorded calls and the final listings of the storage tier for linearizability."""

from __future__ import annotations

from collections.abc import Iterator

from kv.checking.history import Call, by_key, describe
from kv.checking.linearizability import Undecided, Violation, find_violation
from kv.checking.register import Register
from kv.operations import OK, Outcome
from topologies.metrics.checks.blame import Blame
from topologies.metrics.checks.stored_data import NOT_READ_BACK
from topologies.metrics.records.custody import Custody, StoreCall
from topologies.metrics.records.trace_data import TraceData
from topologies.metrics.verdict import EVIDENCE_MAX, Check, Evidence

OPERATIONS_MAX = 500_000
CONFIGURATIONS_MAX = 10_000
"""The limit of search states per key. Unlike a time limit, it gives the same verdict on every machine."""


def not_linearizable(trace: TraceData, blame: Blame) -> Check:
    """Counts the keys whose history has no valid order."""
    if trace.manifest.storage == "sink":
        return Check("not applicable", "The run has no replicated store.")
    if not trace.custody.history and trace.is_finishing and not trace.last_arrival:
        return Check("not applicable", "No observation was delivered for storing.")
    if not trace.custody.history:
        return Check("unknown", "The trace records no calls to the store.")
    histories = _histories(trace.custody)
    violations: list[Violation] = []
    operations = undecided = 0
    for calls in histories.values():
        operations += len(calls)
        if operations > OPERATIONS_MAX:
            undecided += 1
            continue
        try:
            violation = find_violation(calls, Register(), CONFIGURATIONS_MAX)
        except Undecided:
            undecided += 1
            continue
        if violation:
            violations.append(violation)
    if violations:
        excuse = blame.too_many_disks() or blame.too_much_drift()
        sentence = f"The store was not linearizable on {len(violations)} of {len(histories)} keys"
        evidence = tuple(_evidence(violation, blame, excuse) for violation in violations[:EVIDENCE_MAX])
        if excuse:
            return Check(
                "degraded", f"{sentence}, after faults beyond its limits.", len(violations), evidence
            )
        return Check("broken", f"{sentence}.", len(violations), evidence)
    if undecided:
        budget = f"{OPERATIONS_MAX:,} operations, and {CONFIGURATIONS_MAX:,} search states per key"
        return Check("unknown", f"The linearizability of {undecided} keys is undecided within {budget}.")
    if not trace.custody.listings:
        return Check("unknown", f"{NOT_READ_BACK}. The {operations} operations until then are linearizable.")
    return Check("passed", f"All {operations} operations on {len(histories)} keys are linearizable.", 0)


def _histories(custody: Custody) -> dict[bytes, list[Call]]:
    """Group the calls by key. A listing counts as one read of every key that a gateway has used."""
    histories = by_key(call for recorded in custody.history for call in _single_key_calls(recorded))
    for device, start_s, end_s, _, stored in custody.listings:
        digests = {copy.key.encode(): copy.digest.encode() for copy in stored}
        for key, calls in histories.items():
            calls.append(Call(device, (b"GET", key), start_s, end_s, Outcome(digests.get(key))))
    return histories


def _single_key_calls(recorded: StoreCall) -> Iterator[Call]:
    """Split a call by key. A result that does not tell what happened to each key becomes unknown."""
    called, returned = recorded
    name = called["command"]
    keys = called["keys"]
    outcome = None
    returned_s = None
    if returned is not None:
        value = returned["value"]
        was_refused = name == "MSETNX" and not value
        if returned["failure"] or was_refused:  # nothing has changed
            return
        if name == "GET":
            outcome = Outcome(value and value.encode())
        elif name != "DEL":
            outcome = OK if value else Outcome(None)
        elif value in (0, len(keys)):  # a DEL that found none of its keys, or all of them
            outcome = Outcome(min(value, 1))
        if outcome is not None:
            returned_s = returned["t"]
    for n, key in enumerate(keys):
        command: tuple[bytes, ...] = (name.encode(), key.encode())
        # A write becomes a SET of its value's digest. Every write but a plain SET is conditional.
        if called["digests"]:
            command = (b"SET", key.encode(), called["digests"][n].encode())
            if name != "SET":
                command += (b"NX",)
        if key.startswith("obs:"):  # a DEL also names chunks
            yield Call(called["device"], command, called["t"], returned_s, outcome)


def _evidence(violation: Violation, blame: Blame, excuse: tuple[str, ...]) -> Evidence:
    culprit = violation.culprit
    first_s = min(call.invoked_s for call in violation.calls)
    start_s = round(first_s, 6)
    end_s = round(culprit.returned_s or culprit.invoked_s, 6)
    detail = (
        f"{culprit.command[0].decode()} by {culprit.client} returned {describe(culprit.outcome)}, "
        f"but the calls before it require {describe(violation.expected)}"
    )
    faults = excuse or blame.in_storage(start_s, end_s)
    return Evidence(violation.key.decode(), start_s, end_s, detail, faults)
