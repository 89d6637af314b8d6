"""What a test of a store finds. Times are seconds from the start of the stage."""

from __future__ import annotations

from typing import Literal

import msgspec

from kv.checking.counterexample import Reason
from underlay.faults import AnyFault

Verdict = Literal["passed", "violation", "no-progress", "program-error", "undecided"]
EXIT_CODES: dict[Verdict, int] = {
    "passed": 0,
    "violation": 3,
    "no-progress": 4,
    "program-error": 5,
    "undecided": 6,
}
"""As for all commands, 1 is a failure of Birdhouse itself, and 2 is invalid input."""

FAILOVER_NODES_MIN = 3
"""With fewer nodes, no majority is left when one is away."""

ClusterLimit = Literal["duration", "clash", "machine"]
"""Why no more clusters ran: a short stage, a clash that could not be ruled out, or the machine's capacity."""

CallKind = Literal["read", "write", "cas"]
CallResult = Literal["ok", "missing", "mismatch", "refused", "unknown"]


class StoreCall(msgspec.Struct, kw_only=True):
    """One request, as its client saw it."""

    number: int
    """Its `msg_id`, which is unique in the stage."""
    client: str
    sender: str = ""
    """The request's `src`. A client takes a new name after a call whose result is unknown."""
    node: str
    """The node that was asked."""
    kind: CallKind
    key: int
    value: int | None = None
    """What a write or cas stores. No two calls store the same value."""
    expected: int | None = None
    """The `from` of a cas."""
    invoked_s: float
    returned_s: float | None = None
    """None if no reply came."""
    result: CallResult = "unknown"
    """`missing` is error 20 or a read of null, `mismatch` error 22, and `refused` another definite error.

    After an indefinite error or no reply it is `unknown`: the call may take effect at any time, or never.
    """
    read_json: str | None = None
    """What a successful read returned, as JSON."""
    error_code: int | None = None
    error_text: str = ""
    replied_by: str = ""


class FaultSpan(msgspec.Struct, kw_only=True):
    """Faults that began and ended together."""

    kind: Literal["loss", "isolate", "bridge", "one-way", "noise", "crash", "power-cut"]
    nodes: tuple[str, ...]
    """The nodes that it affects. For `bridge`, the only node that still reaches all others."""
    description: str
    from_s: float = 0.0
    to_s: float = 0.0
    faults: tuple[AnyFault, ...] = ()
    links: tuple[tuple[str, str], ...] = ()
    """The senders and receivers between which the `switch` stops messages."""


class Failover(msgspec.Struct, kw_only=True):
    """Whether the majority accepted a write while one node was cut off, without any other fault."""

    node: str
    accepted: bool | None
    """None if it accepted none, but the cut was shorter than `--patience` or the machine stalled."""
    waited_s: float
    """The time from the cut to that write's reply, or to the end of the wait."""


class ClusterCounts(msgspec.Struct, kw_only=True):
    """What was tried on a cluster whose files are not kept."""

    calls: int
    answered: int
    faults: int


class Problem(msgspec.Struct, frozen=True):
    """Why a stage did not pass."""

    code: str
    """Stable, such as `not-linearizable`, `no-replies` or `exited`."""
    message: str
    hint: str = ""
    node: str | None = None


class StageFailed(Exception):
    """Ends a stage early. Its calls are still checked, and a violation overrides this verdict."""

    def __init__(self, problem: Problem, verdict: Verdict = "program-error") -> None:
        super().__init__(problem.message)
        self.problem = problem
        self.verdict = verdict


class StageResult(msgspec.Struct, kw_only=True):
    """One stage. Each starts new processes with empty folders."""

    name: str
    """Also the name of its folder."""
    verdict: Verdict
    problem: Problem | None = None
    duration_s: float
    calls: list[StoreCall]
    faults: list[FaultSpan]
    failovers: list[Failover] = []
    other_clusters: list[ClusterCounts] = []
    """The clusters that ran beside the one that `calls` and `faults` describe."""
    cluster_limit: ClusterLimit | None = None
    """None if the stage did not get to random cuts."""
    proof: list[StoreCall] = []
    """For a violation, a few calls on one key that no order explains."""
    culprit: int | None = None
    """The number of the call in `proof` whose reply is impossible."""
    source: int | None = None
    conflicting: int | None = None
    reason: Reason | None = None
    """`source`, `conflicting` and `reason` come from the checker's `Counterexample`.

    Calls are given by number.
    """


class StoreResult(msgspec.Struct, kw_only=True):
    """A whole test. It ends with the first stage that does not pass."""

    command: tuple[str, ...]
    nodes: tuple[str, ...]
    seed: int
    link: str
    verdict: Verdict
    stages: list[StageResult]
    skipped: tuple[str, ...] = ()

    @property
    def failovers(self) -> list[Failover]:
        return [failover for stage in self.stages for failover in stage.failovers]

    @property
    def failover(self) -> Literal["yes", "no", "unknown", "no-majority", "not-tested"]:
        """Whether the majority accepted writes while each node was away."""
        answers = [failover.accepted for failover in self.failovers]
        if len(self.nodes) < FAILOVER_NODES_MIN:
            return "no-majority"
        if False in answers:
            return "no"
        if None in answers:
            return "unknown"
        return "yes" if len(answers) == len(self.nodes) else "not-tested"
