"""The faults of each stage. A stage begins with a working store, which must work again after the faults.

Clients write only to a few *hot* keys. A *retired* key is only read from then on, so no later write can hide
that one was lost (see `clients`).
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from random import Random

from topologies.store_testing import machine
from topologies.store_testing.cluster import DELAY_S_MAX, DELAYED_RATIO, DUPLICATED_RATIO, LOST_RATIO, Cluster
from topologies.store_testing.judging import stop_at_violation
from topologies.store_testing.nemesis import Nemesis, rounds
from topologies.store_testing.progress import await_audit, await_failover, await_progress
from topologies.store_testing.results import FAILOVER_NODES_MIN, FaultSpan
from underlay.faults import Crash, Partition

Stage = Callable[[Cluster], None]

_POWER_CUTS = 3
_PARTITIONS_DURATIONS = 12
_SIDE_BY_SIDE_S_MIN = 20.0
"""For a shorter time, more clusters are not worth starting."""
_IDLE_CORES_MIN = 0.1
"""An extra cluster ends after a round in which the machine had less to spare."""


def calm(cluster: Cluster) -> None:
    cluster.run_for(cluster.settings.duration_s / 2)
    _recover(cluster)


def lossy(cluster: Cluster) -> None:
    description = (
        f"{LOST_RATIO * 100:g} % of the messages between nodes were lost, "
        f"and {DELAYED_RATIO * 100:g} % delayed by up to {DELAY_S_MAX:g} s"
    )
    if cluster.settings.duplicates:
        description += f"; {DUPLICATED_RATIO * 100:g} % were duplicated"
    with cluster.suffering(FaultSpan(kind="loss", nodes=cluster.settings.nodes, description=description)):
        cluster.run_for(1.5 * cluster.settings.duration_s)
    _recover(cluster)


def partitions(cluster: Cluster, start_cluster: Callable[[Stage], None] = lambda _: None) -> None:
    """Measure failover with one clean cut for each node. Then cut at random, in as many clusters as fit."""
    settings = cluster.settings
    end_s = cluster.now + _PARTITIONS_DURATIONS * settings.duration_s
    usage = machine.measure(cluster)
    for node in _in_turn(cluster):
        with _isolation(cluster, node):
            if settings.node_count >= FAILOVER_NODES_MIN:
                await_failover(cluster, node)
            else:
                _run_until_write(cluster, (node,), settings.duration_s)
            # A deposed leader's reads are stale from now on.
            cluster.run_for(min(1.0, settings.duration_s / 2))
        _recover(cluster)
        if 0 < len(cluster.failovers) < settings.node_count and cluster.failovers[-1].accepted:
            end_s += _let_catch_up(cluster)
    waits_s = [failover.waited_s for failover in cluster.failovers if failover.accepted]
    election_s = min(settings.duration_s, max([min(1.0, settings.duration_s / 2), *waits_s]))
    length_s = max(end_s - cluster.now, _PARTITIONS_DURATIONS * settings.duration_s / 2)
    usage_now = machine.measure(cluster)
    if length_s < _SIDE_BY_SIDE_S_MIN:
        cluster.cluster_limit = "duration"
    elif usage is None or usage_now is None or not machine.is_self_contained(usage, usage_now):
        cluster.cluster_limit = "clash"
    else:
        cluster.cluster_limit = "machine"
        for _ in range(machine.spare_clusters(usage, usage_now, settings.node_count)):
            start_cluster(lambda other: _cut_at_random(other, election_s, length_s))
    _cut_at_random(cluster, election_s, cluster.now + length_s)


def crashes(cluster: Cluster) -> None:
    for node in _in_turn(cluster):
        cluster.workload.retire_keys(cluster.workload.hot_keys)
        span = FaultSpan(kind="crash", nodes=(node,), description=f"{node} was down", faults=(Crash(node),))
        with cluster.suffering(span):
            _allow_failover(cluster, (node,))
        _recover(cluster)


def power_cut(cluster: Cluster) -> None:
    nodes = cluster.settings.nodes
    faults = tuple(Crash(node) for node in nodes)
    for _ in range(_POWER_CUTS):
        cluster.run_for(cluster.settings.duration_s / 4)
        # Cut right after an acknowledgement, when a store that saves late has not saved yet.
        _run_until_write(cluster, absent=(), limit_s=cluster.settings.duration_s)
        cluster.workload.retire_keys(cluster.workload.hot_keys)
        span = FaultSpan(kind="power-cut", nodes=nodes, description="all nodes were down", faults=faults)
        with cluster.suffering(span):
            cluster.run_for(cluster.settings.duration_s / 8)
        _recover(cluster)


STAGES: dict[str, Stage] = {
    "calm": calm,
    "lossy": lossy,
    "partitions": partitions,
    "crashes": crashes,
    "power-cut": power_cut,
}
DEFAULT_STAGES = ("calm", "lossy", "partitions")


def _recover(cluster: Cluster) -> None:
    await_progress(cluster)
    stop_at_violation(cluster.workload.calls.values())


def _let_catch_up(cluster: Cluster) -> float:
    """Give the node that was cut off time to fetch the writes that it missed. Return that time.

    The next majority may need that node, so its backlog would count as failover time. No reply shows that
    it has caught up, because a node may just forward its calls. So the time is an assumption. The clients
    go on, because an idle leader may repair a log by only one entry for each heartbeat.
    """
    rest_s = 2 * min(cluster.now - cluster.faults[-1].from_s, cluster.settings.duration_s)
    cluster.run_for(rest_s)
    return rest_s


def _isolation(cluster: Cluster, node: str) -> AbstractContextManager[None]:
    clients = [client for client, asked in cluster.workload.node_of.items() if asked == node]
    description = f"{node} and the clients {', '.join(clients)} were cut off from the others"
    faults = (Partition(((node, *clients),)),)
    # The retired keys show lost writes. The one that stays hot shows stale values.
    cluster.workload.retire_keys(cluster.workload.hot_keys - 1)
    return cluster.suffering(FaultSpan(kind="isolate", nodes=(node,), description=description, faults=faults))


def _cut_at_random(cluster: Cluster, election_s: float, end_s: float) -> None:
    seed, workload = cluster.settings.seed, cluster.workload
    nemesis = Nemesis(cluster, Random(f"nemesis {seed}"), election_s, end_s)
    schedule = rounds(Random(f"rounds {seed}"))
    is_extra = cluster.number > 0
    previous_key = 0
    while cluster.now < end_s:
        first_key, since_s = workload.first_hot_key, cluster.now
        idle_before_s = machine.idle_s() if is_extra else 0.0
        nemesis.play(*next(schedule))
        await_progress(cluster)
        await_audit(cluster, first_key)
        # Older keys are checked at the end of the stage. Otherwise each round would take ever longer.
        stop_at_violation(call for call in workload.calls.values() if call.key >= previous_key)
        previous_key = first_key
        if is_extra and machine.idle_s() - idle_before_s < _IDLE_CORES_MIN * (cluster.now - since_s):
            return


def _allow_failover(cluster: Cluster, absent: tuple[str, ...]) -> None:
    """Run for the duration of a fault, or up to twice as long while the other nodes accept no write.

    A deposed leader's reads become stale only when its successor has written. A fault that ended before a
    slow election did would not test that.
    """
    duration_s = cluster.settings.duration_s
    cluster.run_for(duration_s * 3 / 4)
    _run_until_write(cluster, absent, duration_s)
    cluster.run_for(duration_s / 4)


def _run_until_write(cluster: Cluster, absent: tuple[str, ...], limit_s: float) -> None:
    """Run until a node that is not `absent` acknowledges a write or cas, but at most for `limit_s`."""
    answered = cluster.workload.answered
    first = len(answered)

    def written() -> bool:
        return any(
            call.kind != "read" and call.result == "ok" and call.node not in absent
            for call in answered[first:]
        )

    cluster.run_until(written, limit_s)


def _in_turn(cluster: Cluster) -> Iterator[str]:
    """Yield each node once, the busiest first, right after a write.

    The nodes are ranked again each time, because a fixed order could miss a leader that changes.
    """
    waiting = list(cluster.settings.nodes)
    while waiting:
        node = next(node for node in _busiest_first(cluster) if node in waiting)
        waiting.remove(node)
        _run_until_write(cluster, absent=(), limit_s=cluster.settings.duration_s / 8)
        yield node


def _busiest_first(cluster: Cluster) -> list[str]:
    """Run briefly, and rank the nodes by their traffic with peers. A leader usually has the most."""
    before = {node: server.peer_messages for node, server in cluster.servers.items()}
    cluster.run_for(min(0.5, cluster.settings.duration_s / 8))
    traffic = {node: cluster.servers[node].peer_messages - before[node] for node in cluster.settings.nodes}
    return sorted(cluster.settings.nodes, key=lambda node: traffic[node], reverse=True)
