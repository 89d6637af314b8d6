"""Builds an `Experiment` from a spec, and refuses one that cannot run.

Building reads the files that the spec names: jobs, recorded readings and a user's protocol. It then looks
for mistakes that show only once the network is known, such as a sensor on a sink, before anything starts.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import chain
from pathlib import Path
from typing import TYPE_CHECKING

from msgspec.structs import replace

from edge.queues.device_queue import READING_BYTES_MAX
from edge.sensors.datasets import photographs
from edge.sensors.sensor import SensorConfig
from topologies.faults.timeline import timeline
from topologies.network.topology import Topology, build_topology
from topologies.network.uplink_headers import without_uplink_headers
from topologies.planning.airtime import observation_bytes
from topologies.planning.commands import check_commands
from topologies.planning.common_nodes import workload
from topologies.planning.experiment import Experiment
from topologies.planning.flows.placement import traffic_nodes
from topologies.planning.plain import plain_experiment
from topologies.planning.roaming import cells_of
from topologies.planning.sensing.replays import load_replay
from topologies.planning.sensing.sensor_faults import check_sensor_faults
from topologies.planning.sensing.sensor_units import with_common_units
from topologies.planning.shared_frames import with_room_for_wakeups
from topologies.planning.sleep_state import wants_connections_kept
from topologies.planning.timing.media import with_feasible_fallbacks, with_spare_radios
from topologies.planning.timing.modems import with_modem_modes
from topologies.protocols.source import ProtocolSource, read_source
from topologies.spec.architectures import Options
from topologies.spec.architectures.program import PROGRAM
from topologies.spec.model import Spec
from topologies.spec.options import OFFLOAD
from topologies.spec.sensor_logs import load_logs
from topologies.spec.tables.protocols import PROTOCOL, ProtocolOptions
from topologies.spec.urgent import sent_kind
from topologies.spec.validation.timing import with_job_overtime
from topologies.spec.variants import options_of
from underlay.errors import InputError
from underlay.paths.transmissions import weighed
from underlay.wording import abridged_list

if TYPE_CHECKING:
    from gateway.mapreduce.model.job import JobSource


def build_experiment(
    spec: Spec, name: str, folder: Path = Path(), topology: Topology | None = None, title: str = ""
) -> Experiment:
    """Build the variant `name`. Raises InputError if the spec does not fit its network.

    File names are relative to `folder`. Pass `topology` to reuse a network that is already built.
    """
    if spec.is_plain:
        return plain_experiment(spec, folder, name, topology=topology, unending=False, title=title)
    stated = spec
    spec = with_job_overtime(stated)
    topology = topology or build_topology(spec, folder)
    architecture, options = options_of(spec, name)
    if architecture == "unconfirmed":
        topology = replace(topology, network=without_uplink_headers(topology.network))
    has_signal = any(channel.signal for channel in topology.network.channels)
    if spec.route_metric == "signal" and (has_signal or topology.network.measured):
        topology = replace(topology, network=weighed(topology.network, spec.seed))
    protocol = None
    if architecture == PROTOCOL:
        protocol, options = _loaded_protocol(spec, name, folder)
    faults = timeline(spec, topology)
    replays = {
        n: load_replay(sensor, f"sensor[{n}]", folder)
        for n, sensor in enumerate(spec.sensor)
        if sensor.file and not sensor.is_log
    }
    replays = with_common_units(spec, replays)
    jobs: tuple[tuple[float, JobSource], ...] = ()
    if spec.job:
        from topologies.planning.jobs import load_jobs  # imports the job engine and numpy

        kinds = {sensor.kind for sensor in spec.sensor if sensor.is_log or not sensor.file}
        kinds.update(kind for replay in replays.values() for kind in replay.series)
        labels = {device: topology.labels.get(device, "") for device in topology.roles}
        jobs = load_jobs(spec, folder, labels, kinds)
    experiment = Experiment(
        spec=spec,
        name=name,
        architecture=architecture,
        options=options,
        topology=topology,
        faults=faults,
        jobs=jobs,
        replays=replays,
        logs=load_logs(spec, folder),
        protocol=protocol,
        folder=folder.absolute(),
        title=title,
        stated_duration_s=None if spec is stated else stated.duration_s,
    )
    _validate(experiment)
    planned = with_room_for_wakeups(experiment, topology)
    planned = with_spare_radios(with_feasible_fallbacks(planned, experiment.sources, spec.deadlines))
    with_modems = with_modem_modes(
        planned,
        experiment.sources,
        spec.deadlines,
        stay_attached=wants_connections_kept(experiment),
        may_withhold=architecture in (PROTOCOL, OFFLOAD),
    )
    if with_modems is topology:  # A copy would compute its cached properties again.
        return experiment
    return replace(experiment, topology=with_modems)


def _loaded_protocol(spec: Spec, name: str, folder: Path) -> tuple[ProtocolSource, Options]:
    """Read and execute the protocol behind a variant, and check its options."""
    from topologies.protocols.loading import load

    variant = spec.variant.get(name)
    protocol_name = name if variant is None else variant.of
    settings = spec.protocol[protocol_name]
    source = read_source(protocol_name, settings, folder)
    option_tables = [(protocol_name, settings.options)]
    if variant is not None:
        option_tables.append((f"variant.{name}.options", variant.options))
    return source, ProtocolOptions(values=load(source).options(*option_tables))


def _validate(experiment: Experiment) -> None:
    check_commands(experiment.name, experiment.options, experiment.folder)
    if experiment.spec.sensor and not experiment.sources:
        raise InputError("no device has a sensor", key="sensor")
    for sink in experiment.topology.sinks:
        if sink in experiment.sources:
            raise InputError(
                f"{sink} is a sink and cannot have a sensor",
                key="sensor",
                hint="put it on another device, such as the hub",
            )
    workload(experiment)  # Rejects invalid traffic and programs before anything starts.
    cells_of(experiment.spec, experiment.topology)  # Likewise for roaming.
    _check_urgent(experiment)
    _check_sleepers(experiment)  # This also rejects a broker that has no device.
    _check_queues(experiment)
    check_sensor_faults(experiment.spec, experiment.topology, experiment.sources)
    for device in experiment.requests:
        if device in experiment.topology.storage:
            raise InputError(f"{device} is a storage host and cannot have viewers", key="viewer.devices")


def _check_queues(experiment: Experiment) -> None:
    """Raise InputError if a device cannot hold one of its own observations."""
    for device in experiment.topology.network.devices:
        if device.queue_bytes is None:
            continue
        for sensor in experiment.sources.get(device.name, ()):
            size_bytes = _largest_payload_bytes(sensor)
            if size_bytes > device.queue_bytes:
                raise InputError(
                    f"the queue of {device.name} is smaller than one {sensor.kind} observation",
                    key="device.queue_bytes",
                    hint=f"use at least {size_bytes}",
                )


def _check_urgent(experiment: Experiment) -> None:
    """Raise InputError for an urgent kind that cannot overtake. Topics and queues know only the kind."""
    for n, settings in enumerate(experiment.spec.sensor):
        kind = sent_kind(settings)
        if kind not in experiment.urgent_kinds:
            continue
        key = f"sensor[{n}].urgent"
        sensors = chain.from_iterable(experiment.sources.values())
        sizes = [_largest_payload_bytes(sensor) for sensor in sensors if sensor.kind == kind]
        if not sizes:
            raise InputError(
                "needs the name of a kind that is sent", key=key, hint="set `kind` to one of the file's kinds"
            )
        if not settings.urgent:
            problem = f"{kind} is urgent in another [[sensor]], but not here"
            raise InputError(problem, key=key, hint="set urgent = true in both, or use two kinds")
        if max(sizes) > READING_BYTES_MAX:
            problem = f"{kind} has up to {max(sizes):,} bytes, which is too large to overtake"
            hint = f"remove the key, or add an urgent kind of at most {READING_BYTES_MAX:,} bytes"
            raise InputError(problem, key=key, hint=hint)


def _largest_payload_bytes(sensor: SensorConfig) -> int:
    if sensor.payload_bytes is not None:
        return sensor.payload_bytes
    if sensor.kind == "photograph":
        return max(len(photograph.data) for photograph in photographs(sensor.pictures))
    return observation_bytes(sensor)


def _check_sleepers(experiment: Experiment) -> None:
    """Raise InputError if a sleeping device has a task that needs it to be reachable at any time."""
    if not experiment.sleep:
        return
    for task, devices in _waking_tasks(experiment):
        asleep = [name for name in devices if name in experiment.sleep]
        if asleep:
            raise InputError(
                f"{abridged_list(asleep, 5)} cannot sleep, because {task} needs the network at any time",
                key="device.sleep",
                hint="remove that, or keep these devices awake: no `sleep`, and no listen_ratio = 0",
            )


def _waking_tasks(experiment: Experiment) -> Iterator[tuple[str, Iterable[str]]]:
    """Yield each task that needs the network at any time, with the devices that have it."""
    spec = experiment.spec
    topology = experiment.topology
    yield 'subscribers = "all"', experiment.subscribers
    yield "star.broker", experiment.brokers[:1]
    routes = experiment.work_routes
    yield "offload.at", {worker: None for name, (worker, _) in routes.items() if worker != name}
    yield "offload.result_to", {end: None for name, (_, end) in routes.items() if end != name}
    yield "a gateway", experiment.gateways
    yield "a [[client]]", [group.device for group in experiment.clients]
    yield "a [[viewer]]", experiment.requests
    yield "[[traffic]]", dict(traffic_nodes(spec, topology, name="", udp_port=0, unending=False))
    for program in spec.program:
        yield f"the program {program.name}", topology.devices(program.devices, "program")
    if experiment.architecture == PROGRAM:
        yield f"the program of {experiment.name}", experiment.sleep
    for n, job in enumerate(spec.job):
        if job.on_the_way:
            yield f"job[{n}].on_the_way", topology.birdhouses
    cells = cells_of(spec, topology)
    if cells:
        roaming_devices = list(chain.from_iterable(cells.coverages))
        if cells.controller:
            roaming_devices.append(cells.controller)
        yield "[roaming]", dict.fromkeys(roaming_devices)
