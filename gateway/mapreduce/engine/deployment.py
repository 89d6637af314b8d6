"""Where the engine runs: coordinators on gateways' devices, a worker on every storage host."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import partial

import msgspec

from gateway.mapreduce.compute.scratch import scratch_binding
from gateway.mapreduce.engine.coordinator import Coordinator, CoordinatorConfig
from gateway.mapreduce.engine.messages import JOBS, PORTS, WORKER
from gateway.mapreduce.engine.rpc import STUB, STUB_PORT, PeerCoordinator, ServerStub
from gateway.mapreduce.engine.worker import Worker, WorkerConfig
from kv.client import Client
from underlay.node import Context, address
from underlay.plan import DevicePlan, NodePlan

Connect = Callable[[int], Client[Context]]
"""Creates a storage client with the given number of lanes."""


def jobs_plan(
    coordinator: str,
    workers: Sequence[str],
    connect: Connect | None,
    *,
    other_coordinators: Sequence[str] = (),
    hops: Mapping[str, Mapping[str, int]] | None = None,
    config: CoordinatorConfig | None = None,
    worker: WorkerConfig | None = None,
) -> dict[str, DevicePlan]:
    """Return the engine's nodes and bindings for each device.

    Args:
        coordinator, workers: device names. One device may have both roles.
        connect: None without a storage tier. Jobs can then read files, but cannot store results.
        other_coordinators: devices that also run jobs on these workers. See `rpc`.
        hops: hop counts between devices, for locality.
        config, worker: settings. This function fills in their addresses and hop counts.
    """
    hops = hops or {}
    peers = tuple(address(device, WORKER) for device in workers)
    coordinator_config = msgspec.structs.replace(
        config or CoordinatorConfig(workers=()), workers=peers, hops=hops
    )
    plans: dict[str, DevicePlan] = {}
    coordinators = (coordinator, *other_coordinators)
    for device in dict.fromkeys([*coordinators, *workers]):
        nodes: list[NodePlan] = []
        if device in coordinators:
            nodes += _coordinator_nodes(partial(Coordinator, connect, coordinator_config), coordinators)
        if device in workers:
            worker_config = msgspec.structs.replace(
                worker or WorkerConfig(""),
                coordinator=address(coordinator, JOBS),
                other_coordinators=tuple(address(other, JOBS) for other in other_coordinators),
                peers=peers,
                on_demand=coordinator_config.workers_on_demand,
                near=hops.get(device, {}),
            )
            make = partial(Worker, connect, worker_config)
            nodes.append(NodePlan(WORKER, make, PORTS[WORKER], stops_alone=True))
        plans[device] = DevicePlan(tuple(nodes), (scratch_binding(),))
    return plans


def _coordinator_nodes(make: Callable[[], Coordinator], coordinators: Sequence[str]) -> list[NodePlan]:
    if len(coordinators) == 1:
        return [NodePlan(JOBS, make, PORTS[JOBS])]
    return [
        NodePlan(JOBS, partial(PeerCoordinator, make, coordinators), PORTS[JOBS]),
        NodePlan(STUB, partial(ServerStub, coordinators), STUB_PORT),
    ]
