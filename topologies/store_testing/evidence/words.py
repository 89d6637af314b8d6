"""Describes a result in plain words. Callers must escape the text, because it quotes the user's program.

A *proof* is a few calls on one key that no order explains. Its *culprit* is the call whose reply is
impossible (see `store_testing.results`).
"""

from __future__ import annotations

from string import ascii_uppercase

from topologies.store_testing.results import ClusterLimit, StageResult, StoreCall, StoreResult
from underlay.wording import counted

NOT_REPEATABLE = "Real processes do not repeat exactly: the same seed can give another result."
STAGE_HEADINGS = ("stage", "result", "calls", "answered", "refused", "unknown", "faults", "time")
_QUOTE_MAX = 40
_WHY_ONE_CLUSTER: dict[ClusterLimit, str] = {
    "duration": "the test was too short for more",
    "clash": "Birdhouse could not rule out that two would share a file or port",
    "machine": "the machine had no room for more",
}

Proof = dict[str, StoreCall]
"""Calls by their labels, in the order in which they began."""


def headline(result: StoreResult) -> str:
    stage = result.stages[-1]
    if stage.verdict == "violation":
        return f"Failed in stage {stage.name}: the store is not linearizable."
    if stage.verdict == "passed":
        return _passed(result)
    assert stage.problem is not None
    if stage.verdict == "undecided":
        return f"Undecided in stage {stage.name}, which is not a pass: {stage.problem.message}"
    return f"Failed in stage {stage.name}: {stage.problem.message}"


def stage_rows(result: StoreResult) -> list[tuple[str, ...]]:
    """The cells below `STAGE_HEADINGS`."""
    rows: list[tuple[str, ...]] = []
    for stage in result.stages:
        cells = [f"{number:,}" for number in (*outcome_counts(stage).values(), len(stage.faults))]
        rows.append((stage.name, stage.verdict.replace("-", " "), *cells, f"{stage.duration_s:.1f} s"))
        for number, other in enumerate(stage.other_clusters, 2):
            calls, answered, faults = f"{other.calls:,}", f"{other.answered:,}", f"{other.faults:,}"
            rows.append((f"+ cluster {number}", "", calls, answered, "", "", faults, ""))
    blanks = [""] * (len(STAGE_HEADINGS) - 2)
    return rows + [(name, "not run", *blanks) for name in result.skipped]


def coverage(result: StoreResult) -> list[str]:
    """Lines that say how many clusters ran, and what a pass leaves open."""
    lines = []
    for stage in result.stages:
        if stage.other_clusters:
            count = 1 + len(stage.other_clusters)
            lines.append(
                f"Random cuts ran in {count} clusters side by side, each with its own schedule and row."
            )
        elif stage.cluster_limit is not None:
            lines.append(f"Random cuts ran in 1 cluster: {_WHY_ONE_CLUSTER[stage.cluster_limit]}.")
    crashed = any(span.kind in ("crash", "power-cut") for stage in result.stages for span in stage.faults)
    if result.verdict == "passed" and not crashed:
        lines.append("Crashes were not tried: add --stage all.")
    return lines


def outcome_counts(stage: StageResult) -> dict[str, int]:
    counts = {"total": len(stage.calls), "answered": 0, "refused": 0, "unknown": 0}
    for call in stage.calls:
        counts[outcome(call)] += 1
    return counts


def outcome(call: StoreCall) -> str:
    """Classify a call.

    `answered`, `refused` or `unknown`. "No such key" and a failed comparison are answers.
    """
    if call.result in ("refused", "unknown"):
        return call.result
    return "answered"


def labelled_proof(stage: StageResult) -> Proof:
    proof = {}
    for index, call in enumerate(sorted(stage.proof, key=lambda call: (call.invoked_s, call.number))):
        # The labels are A to Z, then A1 to Z1, and so on.
        lap, letter = divmod(index, len(ascii_uppercase))
        label = ascii_uppercase[letter]
        if lap > 0:
            label += str(lap)
        proof[label] = call
    return proof


def moment_s(stage: StageResult) -> float:
    """When the failure showed: at the impossible reply, or else at the end of the stage."""
    for call in stage.proof:
        if call.number == stage.culprit and call.returned_s is not None:
            return call.returned_s
    return stage.duration_s


def call_sentence(call: StoreCall) -> str:
    requests = {
        "read": f"read key {call.key}",
        "write": f"write {call.value} to key {call.key}",
        "cas": f"change key {call.key} from {call.expected} to {call.value}",
    }
    client = call.client
    if call.sender not in ("", call.client):  # The nodes' logs have this name.
        client += f" (as {call.sender})"
    sentence = f"{client} asked {call.node} to {requests[call.kind]}: {_reply(call)}"
    if call.replied_by not in ("", call.node):
        sentence += f" ({call.replied_by} replied)"
    return sentence


def call_times(call: StoreCall) -> str:
    if call.returned_s is None:
        return f"from {call.invoked_s:.4f} s"
    return f"{call.invoked_s:.4f} to {call.returned_s:.4f} s"


def explanation(stage: StageResult) -> list[str]:
    """Paragraphs that add to the headline of a stage that did not pass."""
    if stage.proof:
        return [_contradiction(stage)]
    paragraphs = []
    errors = [call for call in stage.calls if call.error_text and outcome(call) != "answered"]
    if errors and stage.verdict == "no-progress":
        paragraphs.append(f"At {errors[-1].invoked_s:.2f} s, {call_sentence(errors[-1])}")
    if stage.problem and stage.problem.hint:
        paragraphs.append(f"Hint: {stage.problem.hint}")
    return paragraphs


def shortened(text: str, most: int) -> str:
    if len(text) <= most:
        return text
    return f"{text[: most - 3]}..."


def _passed(result: StoreResult) -> str:
    others = [cluster for stage in result.stages for cluster in stage.other_clusters]
    calls = sum(outcome_counts(stage)["answered"] for stage in result.stages)
    calls += sum(cluster.answered for cluster in others)
    faults = sum(len(stage.faults) for stage in result.stages) + sum(cluster.faults for cluster in others)
    tried = f"{counted(calls, 'answered call')} under {counted(faults, 'fault')} were linearizable"
    if result.failover == "no-majority":
        return f"Passed: {tried}. Failover was not tested: a majority without one node needs three nodes."
    if result.failover == "not-tested":
        return f"Passed: {tried}. Failover was not tested: that needs the stage partitions."
    if result.failover == "yes":
        slowest_s = max(failover.waited_s for failover in result.failovers)
        return (
            f"Passed: {tried}. In {len(result.failovers)} of {len(result.nodes)} failover tests, "
            f"one for each node, the majority accepted writes within {slowest_s:.2f} s."
        )
    missed = [failover for failover in result.failovers if not failover.accepted]
    nodes = " or ".join(failover.node for failover in missed)
    symptom = f"the majority accepted no write for {missed[0].waited_s:.1f} s while {nodes} was cut off"
    if result.failover == "no":
        return f"Linearizable, but no failover: {symptom}. {tried}."
    return f"Linearizable, but failover is unproven: {symptom}. {tried}. Use --require-failover to decide."


def _contradiction(stage: StageResult) -> str:
    """Explain why the calls are not linearizable.

    The sentences assume that each value is written only once.
    """
    proof = labelled_proof(stage)
    labels: dict[int | None, str] = {call.number: label for label, call in proof.items()}
    culprit = labels.get(stage.culprit, "")
    source = labels.get(stage.source, "")
    other = labels.get(stage.conflicting, "")
    call = proof[culprit]
    seen_value = call.read_json if call.kind == "read" else call.expected
    seen = shortened(str(seen_value), _QUOTE_MAX)

    def afterwards() -> str:
        return f"{other} {_effect(proof[other])}. {culprit} began after {other} had ended"

    match stage.reason:
        case "stale-read" if call.kind == "cas":
            return (
                f"Wrong compare-and-set: {afterwards()}, but succeeded with the older value {seen}, which "
                f"{source} wrote. Either it compared a stale copy, or comparing and writing are not one step."
            )
        case "stale-read":
            return f"Stale value: {afterwards()}, but found the older value {seen}, which {source} wrote."
        case "lost-write":
            return f"Missing write: {afterwards()}, but found no such key. No client deletes keys."
        case "cas-wrongly-refused":
            return f"{afterwards()}, but was told that the value is not {seen}. No other write explains that."
        case "value-never-written":
            return (
                f"{culprit} found the value {seen}, but no client had asked to write that to key {call.key}."
            )
        case "failed-write-visible":
            return (
                f"{source} got error {proof[source].error_code}, which promises that the call has no effect. "
                f"But {culprit} found its value, {seen}."
            )
        case "two-cas-won":
            return (
                f"{other} and {culprit} both replaced the value {seen}. "
                "It was written once, so only one may succeed."
            )
    return (
        "Each call must take effect at one instant between its request and its reply. "
        f"No such order explains the reply to {culprit} together with the other replies below."
    )


def _effect(call: StoreCall) -> str:
    if call.kind == "read":
        return f"read {call.read_json}"
    return f"wrote {call.value}"


def _reply(call: StoreCall) -> str:
    if call.result == "ok":
        if call.kind == "read":
            return f"got {shortened(str(call.read_json), _QUOTE_MAX)}"
        return "ok"
    if call.result == "missing":
        return "no such key"
    if call.result == "mismatch":
        return f"the value is not {call.expected}"
    reply = "no reply"
    if call.error_code is not None:
        reply = f"error {call.error_code}"
    if call.error_text:
        reply += f' "{shortened(call.error_text, _QUOTE_MAX)}"'
    if call.result == "unknown" and call.kind != "read":
        reply += ", so it may take effect at any time"
    return reply
