"""Plans what runs on the devices whatever the architecture is.

This *workload* is the sensors, the sink or gateways, the store's clients, background traffic and programs.
All architectures get the same one, so that a comparison is fair. `plan` adds the architecture's own nodes.
The gateway and the store are imported only for a spec that has them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from functools import partial
from itertools import chain
from typing import TYPE_CHECKING, Any

from msgspec.structs import replace

from edge.sensors.sensor import Sensors
from edge.sink import Sink
from gateway.delivery.routing.names import STORE
from gateway.messages import NODE as GATEWAY
from gateway.observations.validation import PAYLOAD_LIMIT_DEFAULT, Limits
from kv.node_names import CLIENTS, OPERATOR
from topologies.planning.airtime import observation_bytes
from topologies.planning.commands import located, on_host
from topologies.planning.experiment import PORTS, SENSORS, SINK, TRAFFIC, Experiment
from topologies.planning.flows.placement import traffic_nodes
from topologies.planning.gateways import forwards_to, retention_of
from topologies.spec.model import Spec
from topologies.spec.tables.programs import published_ports
from underlay.node import Context, Node
from underlay.plan import BindingPlan, DevicePlan, NodePlan, ProgramPlan
from underlay.program_service import Readiness

if TYPE_CHECKING:
    from gateway.node import GatewayConfig
    from kv.client import Client, RetryPolicy
    from kv.tiers import Tier

READ_BACK_S = 2.0
"""How long before the end of a run sinks and gateways read back what is stored, on a LAN."""
_READ_BACK_SHARE_MAX = 0.04
"""The read-back starts at most this share of the run before its end, or `READ_BACK_S` if that is more.

An earlier audit would not count as final (`topologies.metrics.records.custody`).
"""


def workload(experiment: Experiment) -> Mapping[str, DevicePlan]:
    """The part of each device's plan that does not depend on the architecture."""
    nodes: dict[str, list[NodePlan]] = {name: [] for name in experiment.topology.roles}
    traffic = traffic_nodes(
        experiment.spec, experiment.topology, TRAFFIC, PORTS[TRAFFIC], unending=experiment.unending
    )
    for device, node in chain(_sensor_nodes(experiment), _storage_nodes(experiment), traffic):
        nodes[device].append(node)
    programs = spec_programs(experiment)
    bindings = _destination_bindings(experiment)
    return {
        device: DevicePlan(tuple(nodes[device]), bindings.get(device, ()), programs.get(device, ()))
        for device in nodes
    }


def _destination_bindings(experiment: Experiment) -> dict[str, tuple[BindingPlan, ...]]:
    if not experiment.gateways:
        return {}
    from gateway.delivery.destinations.dispatch import bindings

    return {name: bindings(routing.destination) for name, routing in experiment.gateways.items()}


def _node(name: str, make: Callable[..., Node], *args: Any) -> NodePlan:
    return NodePlan(name, partial(make, *args), PORTS[name])


def _sensor_nodes(experiment: Experiment) -> Iterator[tuple[str, NodePlan]]:
    """The sensors, and the nodes that aggregate their readings for jobs."""
    combining: dict[str, NodePlan] = {}
    if experiment.jobs:
        from topologies.planning.jobs import combining_nodes

        combining = combining_nodes(experiment.spec, experiment.topology, experiment.jobs)
    yield from combining.items()
    for device, sensors in experiment.sources.items():
        receivers = [experiment.architecture]
        if device in combining:
            receivers.append(combining[device].name)
        yield device, _node(SENSORS, Sensors, sensors, *receivers)


def _storage_nodes(experiment: Experiment) -> Iterator[tuple[str, NodePlan]]:
    """A plain sink, or the users of the storage tier: gateways, clients and the operator."""
    tier = experiment.tier
    topology = experiment.topology
    if tier is None:
        yield topology.sink, _sink_node(experiment)
        return
    from gateway.node import Gateway
    from topologies.planning.store import client_nodes

    client = client_of if experiment.unending else _recording_client_of
    for device in experiment.gateways:
        connect = partial(client, tier, experiment.timing.retries(device))
        yield device, _node(GATEWAY, Gateway, connect, _gateway_config(experiment, device))
    for device, make in client_nodes(tier, experiment.spec, topology, experiment.timing, experiment.clients):
        yield device, _node(CLIENTS, make)
    if tier.orders:
        from topologies.planning.store import operator_node

        yield topology.sink, _node(OPERATOR, operator_node(tier, topology, experiment.timing))


def _sink_node(experiment: Experiment) -> NodePlan:
    make: Callable[[], Node]
    if experiment.unending:
        from gateway.ingest.intake.plain_sink import ValidatingSink

        make = partial(ValidatingSink, _limits(experiment.sized_spec))
    else:
        audit_s = _read_back_at_s(experiment, experiment.topology.sink)
        make = partial(Sink, audit_s, whole_pictures=bool(experiment.jobs))
    if not experiment.jobs:
        return _node(SINK, make)
    from gateway.mapreduce.engine.sink_store import SinkStore  # imports the job engine

    return _node(SINK, SinkStore, make)


def _limits(spec: Spec) -> Limits:
    sizes = [sensor.payload_bytes for sensor in spec.sensor if sensor.payload_bytes]
    return Limits.for_payloads(max([PAYLOAD_LIMIT_DEFAULT, *sizes]))


def _gateway_config(experiment: Experiment, device: str) -> GatewayConfig:
    from gateway.node import GatewayConfig

    spec = experiment.spec
    sinks = experiment.topology.sinks
    routing = experiment.gateways[device]
    config = GatewayConfig(
        limits=_limits(experiment.sized_spec),
        routing=routing,
        retention=retention_of(spec, experiment.gateways, device),
        upstream_timeout_s=experiment.timing.upstream_timeout_s(device, forwards_to(routing)),
        slack_s=experiment.timing.slack_s,
        sweep_interval_s=experiment.sweep_interval_s,
        keep_dead_letters=experiment.unending,
        durable_registry=experiment.unending,
        takes_imports=experiment.unending,
    )
    # Only a live network can start with stored data.
    if experiment.unending and routing.table.leading_to(STORE):
        from gateway.storage.retention.holds import LimitStatus

        config = replace(config, limit_status=LimitStatus(config.retention))
    if device not in sinks:
        return config
    needed_s = _read_back_s(experiment, device)
    audit_s = _read_back_at_s(experiment, device, needed_s)
    if audit_s is not None:
        available_s = min(_read_back_s_max(spec), spec.effective_cooldown_s)
        config = replace(config, read_back_by_digest=_listing_s(experiment, device) > available_s)
    if spec.client and not spec.sensor:  # it would find nothing, and disturb the clients
        audit_s = None
    return replace(config, peers=tuple(sink for sink in sinks if sink != device), read_back_at_s=audit_s)


def _read_back_s(experiment: Experiment, device: str) -> float:
    """How long a gateway may need to read back the storage tier."""
    spec = experiment.spec
    needed_s = READ_BACK_S * experiment.timing.retries(device).stretch
    if experiment.unending:
        return needed_s
    # The listing must not load the links in the measurement window.
    return max(needed_s, min(_listing_s(experiment, device), spec.effective_cooldown_s))


def _listing_s(experiment: Experiment, device: str) -> float:
    """How long a gateway may need to read all observations in full."""
    _, stop_s = experiment.spec.counted_s
    sensors = chain.from_iterable(experiment.sources.values())
    stored_bytes = sum(observation_bytes(sensor) * stop_s / sensor.period_s for sensor in sensors)
    # Twice the transfer leaves time for the requests.
    return 2 * experiment.timing.transfer_s(device, stored_bytes)


def _read_back_s_max(spec: Spec) -> float:
    return max(READ_BACK_S, _READ_BACK_SHARE_MAX * spec.duration_s)


def _read_back_at_s(experiment: Experiment, device: str, needed_s: float = READ_BACK_S) -> float | None:
    """When the device audits the stored data, on its own clock. None if the run never ends."""
    if experiment.unending:
        return None
    clock = experiment.topology.network.device(device).clock
    duration_s = experiment.spec.duration_s
    before_s = max(READ_BACK_S, min(needed_s, _read_back_s_max(experiment.spec)))
    return clock.read(duration_s - before_s)


def _recording_client_of(storage: Tier, retries: RetryPolicy, lanes: int) -> Client[Context]:
    from gateway.experiments.auditing.history import RecordingClient

    return RecordingClient(storage.directory(), retries, lanes=lanes)


def spec_programs(experiment: Experiment) -> dict[str, tuple[ProgramPlan, ...]]:
    """The plans of the spec's `[[program]]` tables, by device."""
    by_device: dict[str, tuple[ProgramPlan, ...]] = {}
    for n, settings in enumerate(experiment.spec.program):
        ready = settings.ready
        readiness = Readiness(ready.port, ready.log, ready.command, ready.timeout_s) if ready else None
        start_s = settings.start_s
        if start_s is None and ready is None:
            start_s = 0.0  # Only servers start before the clock.
        program = ProgramPlan(
            name=settings.name,
            argv=settings.argv,
            environment=settings.environment,
            expected_to_end=settings.expected_to_end,
            ports=published_ports(settings, f"program[{n}]"),
            ready=readiness,
            start_s=start_s,
            restart=settings.restart,
            restart_delay_s=settings.restart_delay_s,
            lose_unsynced_writes=settings.lose_unsynced_writes,
            faketime=settings.faketime,
            timed_log=True,
        )
        for device in experiment.topology.devices(settings.devices, f"program[{n}].devices"):
            placed = on_host(program, device) if experiment.spec.is_plain else program
            by_device[device] = (*by_device.get(device, ()), located(placed, experiment.folder))
    return by_device


def client_of(storage: Tier, retries: RetryPolicy, lanes: int) -> Client[Context]:
    from kv.client import Client

    return Client(storage.directory(), retries, lanes=lanes)
