"""Waits for a store to work, and says why it does not.

Progress is required only while no fault is in force. A store may stop during a fault in order to stay safe.
Only `--require-failover` asks for more. Each function here raises StageFailed when the patience has run out.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from typing import get_args

from topologies.store_testing.cluster import Cluster
from topologies.store_testing.protocol import quoted
from topologies.store_testing.results import CallKind, Failover, Problem, StageFailed, StoreCall

_STALLED_RATIO_MAX = 0.2
"""If the machine stalled for more than this share of a wait, the store is not blamed."""
_FLUSH_HINT = "flush standard output after each message; if the store is just slow, raise --patience"


def await_init(cluster: Cluster) -> None:
    """Wait until every node has answered `init`."""

    def starting() -> list[str]:
        return [node for node, server in cluster.servers.items() if not server.ready]

    if not _wait(cluster, lambda: not starting()):
        raise _silent(cluster, starting()[0], "no-init", "did not answer init")


def await_progress(cluster: Cluster) -> None:
    """Wait until a new read, write and cas have succeeded at any node, and every node has sent something."""
    await_init(cluster)
    cluster.workload.running = True
    since_s = cluster.now
    missing_kinds: list[CallKind] = list(get_args(CallKind))
    calls_seen = len(cluster.workload.answered)

    def silent() -> list[str]:
        return [node for node, server in cluster.servers.items() if (server.spoke_s or 0.0) <= since_s]

    def works() -> bool:
        nonlocal calls_seen
        for call in cluster.workload.answered[calls_seen:]:
            calls_seen += 1
            is_new_success = call.invoked_s >= since_s and call.result == "ok"
            if is_new_success and call.kind in missing_kinds:
                missing_kinds.remove(call.kind)
        cluster.workload.needs_cas = missing_kinds == ["cas"]
        return not missing_kinds and not silent()

    if _wait(cluster, works):
        return
    # The wait failed. Blame a node that is stuck, if there is one, before the store as a whole.
    for node, server in cluster.servers.items():
        stopped_mid_line = node in silent() and bool(server.process.unfinished_line)
        if _stopped_reading(cluster, node) or stopped_mid_line:
            raise _silent(cluster, node, "silent-node", "did not answer")
    if not missing_kinds:
        raise _silent(cluster, silent()[0], "silent-node", "sent no message")
    # Without a write, neither a read nor a cas can succeed.
    kind: CallKind = "write" if "write" in missing_kinds else missing_kinds[0]
    raise _no_success(cluster, kind, since_s, f"no {kind} succeeded")


def await_audit(cluster: Cluster, first_key: int = 0) -> None:
    """Read every key from `first_key` on once more. The timeout (`--patience`) restarts after each key."""
    cluster.workload.begin_audit(first_key)
    while cluster.workload.unread_keys:
        _await_one_key(cluster)


def await_failover(cluster: Cluster, absent: str) -> None:
    """Record how soon another node accepts a new write. `absent` has just been cut off."""
    settings = cluster.settings
    since_s = cluster.now
    stalled_before_s = cluster.stalled_s
    calls_seen = len(cluster.workload.answered)

    def written() -> bool:
        nonlocal calls_seen
        calls = cluster.workload.answered[calls_seen:]
        calls_seen += len(calls)
        return any(
            call.kind != "read" and call.result == "ok" and call.node != absent and call.invoked_s > since_s
            for call in calls
        )

    limit_s = settings.patience_s
    if settings.require_failover:
        accepted = _wait(cluster, written)
    else:
        limit_s = min(limit_s, 4 * settings.duration_s)
        accepted = cluster.run_until(written, limit_s)
    stalled = cluster.stalled_s - stalled_before_s > _STALLED_RATIO_MAX * limit_s
    failover = Failover(node=absent, accepted=accepted, waited_s=cluster.now - since_s)
    if not accepted and (stalled or limit_s < settings.patience_s):
        failover.accepted = None
    cluster.failovers.append(failover)
    if settings.require_failover and not accepted:
        message = f"the majority accepted no write within {limit_s:g} s while {absent} was cut off"
        hint = (
            "the other nodes must take over, and a node must catch up after an earlier cut; "
            "if the store is just slow, raise --patience"
        )
        raise StageFailed(Problem("no-failover", message, hint, absent), "no-progress")


def _await_one_key(cluster: Cluster) -> None:
    unread = cluster.workload.unread_keys
    count_before = len(unread)
    since_s = cluster.now
    if not _wait(cluster, lambda: len(unread) < count_before):
        raise _no_success(cluster, "read", since_s, f"key {unread[0]} could not be read")


def _wait(cluster: Cluster, condition: Callable[[], bool]) -> bool:
    stalled_before_s = cluster.stalled_s
    if cluster.run_until(condition, cluster.settings.patience_s):
        return True
    # Our other clusters may have slowed this one down. One that has not even started must not displace them.
    if cluster.faults and cluster.fleet.leave_alone(cluster.number):
        return _wait(cluster, condition)
    stalled_s = cluster.stalled_s - stalled_before_s
    if stalled_s > _STALLED_RATIO_MAX * cluster.settings.patience_s:
        message = f"the store made no progress, but this machine stalled for {stalled_s:.1f} s meanwhile"
        hint = "repeat the test when the machine is less busy, or raise --patience"
        raise StageFailed(Problem("overloaded", message, hint), "undecided")
    return False


def _stopped_reading(cluster: Cluster, node: str) -> bool:
    return cluster.now - cluster.servers[node].read_s > cluster.settings.patience_s / 2


def _silent(cluster: Cluster, node: str, code: str, symptom: str) -> StageFailed:
    message = f"{node} {symptom} {_period(cluster)}"
    unfinished = bytes(cluster.servers[node].process.unfinished_line)
    if _stopped_reading(cluster, node):
        message += ", and does not read its standard input"
        hint = "look for a deadlock or an endless loop; if the store is just slow, raise --patience"
        return StageFailed(Problem("not-reading", message, hint, node))
    if unfinished:
        message += f"; its output ends without a newline: {quoted(unfinished)}"
        return StageFailed(Problem("no-newline", message, "end each message with a newline, and flush", node))
    return StageFailed(Problem(code, message, _FLUSH_HINT, node))


def _no_success(cluster: Cluster, kind: CallKind, since_s: float, symptom: str) -> StageFailed:
    calls = [
        call for call in cluster.workload.calls.values() if call.kind == kind and call.invoked_s >= since_s
    ]
    message = f"{symptom} {_period(cluster)}"
    if calls:
        endings = Counter(map(_ending, calls)).most_common(3)
        message += ": " + ", ".join(f"{count} got {ending}" for ending, count in endings)
    code = "no-success"
    hint = "if the store is just slow, raise --patience"
    if all(call.returned_s is None for call in calls):
        code = "no-replies"
        if cluster.faults:
            hint = f"a message that was lost must be sent again; {hint}"
        elif cluster.workload.stray_replies:
            hint = "some replies fit no request: dest must be the request's src, and in_reply_to its msg_id"
        else:
            hint = _FLUSH_HINT
    return StageFailed(Problem(code, message, hint), "no-progress")


def _ending(call: StoreCall) -> str:
    if call.returned_s is None:
        return "no reply"
    if call.error_code is None:
        return call.read_json or "null"
    return f"error {call.error_code}"


def _period(cluster: Cluster) -> str:
    period = f"within {cluster.settings.patience_s:g} s"
    if cluster.faults:
        period += " after the last fault ended"
    return period
