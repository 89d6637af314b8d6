"""Works out what a run is meant to do: its `RunSchedule`, which is saved as `schedule.json`.

A trace shows only what happened. To count and explain what did not happen, the analysis must also know what
was planned. It does not plan the experiment again, because a spec may name files that are gone or that are
code. So the rule is that the schedule holds what the analysis needs from the plan, as plain data. Nothing in
it depends on how the run went.

For example, `cam1` reads a temperature every 10 s, and the spec's only fault crashes it from 10 to 15 s:

    due           {"cam1": [(2.4, "temperature"), (12.4, "temperature"), (22.4, "temperature")]}
    fault_tables  {1: "fault[0]"}

The trace has the observations `cam1:0` and `cam1:2`. Only `due` shows that `cam1:1` was expected at 12.4 s,
so it counts as not generated. `fault_tables` leads from fault number 1 to its table in the spec.

`schedule_of` fills in the fields, most of them with one helper each, and `topologies.schedule` describes
them. `rebuilt_schedule` recovers a part of them for a run from before `schedule.json` existed.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from math import ceil
from pathlib import Path
from typing import cast

import msgspec

from edge.sensors.sensor import SensorConfig, Sensors
from gateway.delivery.routing.names import STORE
from topologies.faults.timeline.schedule import Schedule, Span
from topologies.formats import run_time
from topologies.manifest import Manifest
from topologies.network.further_sinks import link_tables
from topologies.network.motion.reach import unheard_replies
from topologies.network.roles import Roles
from topologies.network.topology import Topology
from topologies.planning.airtime import observation_bytes
from topologies.planning.experiment import Experiment
from topologies.planning.flows.placement import flows_of
from topologies.planning.load.load_spans import load_spans_s
from topologies.planning.load.one_offs import one_off_tables
from topologies.planning.sensing.sensors import sensors_of
from topologies.planning.site import ground_of, relief_of, site_places
from topologies.protocols.source import ProtocolSource
from topologies.schedule import (
    STATED_BATTERIES,
    PlacedSensor,
    RateLimit,
    RunSchedule,
    Sleeper,
    SpecFault,
    StorageDisk,
)
from topologies.spec.layout import Role
from topologies.spec.model import Spec
from topologies.spec.profiles import device_profile, disk_profile
from topologies.spec.reader import load_spec
from topologies.spec.shapes import Geometric, Grid, Line, Ring
from topologies.spec.tables.faults import Cascade, FaultSettings, RandomFault
from topologies.spec.tables.route_repair import repair_s
from topologies.spec.validation.changes import changes_of
from topologies.spec.validation.fault_rules import causes_of, fault_tables
from topologies.spec.variants import options_of
from underlay.clock import DeviceClock
from underlay.errors import InputError
from underlay.faults import inverse_of
from underlay.support.intervals import Period, union

_RELIEF_STEPS = 50


def schedule_of(experiment: Experiment) -> RunSchedule:
    spec = experiment.spec
    topology = experiment.topology
    clocks = {device.name: device.clock for device in topology.network.devices}
    faults = list(Schedule(spec, topology).planned())
    if spec.is_plain:
        return RunSchedule(
            architecture=experiment.architecture,
            route_convergence_s=None,
            fault_tables=_fault_tables(faults),
            spec_faults=_spec_faults(spec, faults),
        )
    flows = flows_of(spec, topology, spec.duration_s)
    site = site_places([experiment])
    due = _due(experiment.sources, clocks)
    contacts = list(_contacts(experiment))
    class_a: dict[str, str] = {}
    for channel in topology.network.channels:
        if channel.access:
            class_a |= dict.fromkeys(channel.access.class_a, channel.name)
    election_timeout_s = None
    storage_stretch = 1.0
    if experiment.tier:
        election_timeout_s = experiment.timing.election_timeout_s
        storage_stretch = experiment.timing.recovery_stretch(*topology.sinks)
    requests = {
        device: [(request.due_s, request.series) for request in planned]
        for device, planned in experiment.requests.items()
    }
    silence_s = 0.0
    if spec.client:
        silence_s = experiment.timing.silence_s(*(group.device for group in experiment.clients))
    settings = _settings(spec, experiment.name)
    if experiment.brokers and experiment.brokers[0] != topology.hub and settings.options["broker"] == "hub":
        settings.options["broker"] = "sink"  # The hub is behind NAT.
    return msgspec.structs.replace(
        settings,
        due=due,
        sensors=tuple(_placed_sensors(experiment, due, clocks)),
        unmeasured_faults=_unmeasured_faults(spec, faults),
        load_spans_s=load_spans_s(experiment, due),
        fault_tables=_fault_tables(faults),
        spec_faults=_spec_faults(spec, faults),
        link_tables=_link_tables(experiment),
        pair_tables=_pair_tables(experiment),
        traffic=[(flow.source, flow.target) for flow in flows],
        flows=[] if experiment.unending else flows,
        streams=experiment.protocol is not None and _has_streams(experiment.protocol),
        contacts=contacts,
        parted=_parted_pairs(experiment, contacts),
        class_a=class_a,
        election_timeout_s=election_timeout_s,
        storage_stretch=storage_stretch,
        sleepers={name: Sleeper.of(config) for name, config in experiment.sleep.items()},
        clients=experiment.clients,
        requests=requests if spec.viewer else None,
        viewers_unserved=experiment.options.viewers_unserved(),
        brokers=experiment.brokers,
        work_routes={name: (worker, end) for name, (worker, end) in experiment.work_routes.items()},
        silence_s=silence_s,
        changes=changes_of(spec),
        replicas=experiment.tier.names() if experiment.tier else {},
        disks=disks_of(topology),
        site=site,
        ground=ground_of(topology),
        centre_deg=topology.placement.centre_deg,
        relief=relief_of(topology, site, _RELIEF_STEPS),
        behind_terrain=topology.behind_terrain,
        rate_limits=tuple(_rate_limits(spec)),
    )


def rebuilt_schedule(folder: Path, manifest: Manifest) -> RunSchedule:
    """Rebuild the schedule of a run that stored none.

    The result has only what `spec.toml` itself states. Files that the spec names are not read, because they
    may be code. `due` assumes correct clocks, and is empty if the sensors cannot be placed.
    """
    try:
        spec = load_spec(folder / "spec.toml")
        schedule = _settings(spec, manifest.architecture)
    except InputError:
        return RunSchedule()
    if any(sensor.file for sensor in spec.sensor):
        return schedule
    roles = {device.name: cast("Role", device.role) for device in manifest.devices}
    labels = {device.name: device.label for device in manifest.devices if device.label}
    names = Roles(roles, labels, {label: name for name, label in labels.items()})
    try:
        sources = sensors_of(spec, names, replays={}, offsets_s={})
        return msgspec.structs.replace(schedule, due=_due(sources, clocks={}))
    except InputError:
        return schedule


def _settings(spec: Spec, variant: str) -> RunSchedule:
    """A schedule with only the fields that need no network, so that an older run can have them too."""
    architecture, options = options_of(spec, variant)
    drain_tables = [f"cascade[{n}]" for n, cascade in enumerate(spec.cascade) if cascade.charge_ratio]
    return RunSchedule(
        architecture=architecture,
        options=msgspec.to_builtins(options.with_base_values()),
        route_convergence_s=repair_s(spec.route_convergence_s),
        one_off_tables=one_off_tables(spec),
        has_logs=any(sensor.is_log for sensor in spec.sensor),
        is_mesh=isinstance(spec.network, Line | Ring | Grid | Geometric),
        drain_tables=(*drain_tables, STATED_BATTERIES),
    )


def disks_of(topology: Topology) -> dict[str, StorageDisk]:
    """The medium of each storage host. Without a `disk`, it is that of the device's profile."""
    disks = {}
    for host in topology.storage:
        device = topology.network.device(host)
        medium = device.drive.medium if device.drive else device_profile(device.profile).disk
        disks[host] = StorageDisk(medium, disk_profile(medium).usd_per_gb, assumed=device.drive is None)
    return disks


def _fault_tables(faults: Sequence[Span]) -> dict[int, str]:
    """Each fault's table by its number. Of a table's consecutive faults, only the first is listed."""
    tables: dict[int, str] = {}
    previous_key: str | None = None
    for number, fault in enumerate(faults, 1):
        if fault.key != previous_key:
            tables[number] = fault.key
        previous_key = fault.key
    return tables


def _spec_faults(spec: Spec, faults: Sequence[Span]) -> dict[str, SpecFault]:
    tables = fault_tables(spec)
    causes = causes_of(tables)
    planned = Counter(fault.key for fault in faults)
    spec_faults = {}
    for key, table in tables.items():
        if causes[key]:
            if_absent = f"it did not follow {causes[key]} within the run"
        elif isinstance(table, RandomFault):
            if_absent = "no failure was drawn for the time of the run"
        elif isinstance(table, Cascade):
            if_absent = "no device reached its limit"
        elif isinstance(table, FaultSettings) and table.when is not None:
            if_absent = "its condition was never met"
        else:
            if_absent = "it would have begun after the run"
        spec_faults[key] = SpecFault(table.kind, planned[key], if_absent)
    return spec_faults


def _unmeasured_faults(spec: Spec, faults: Sequence[Span]) -> tuple[str, ...]:
    """A phrase, such as "fault[0] at 90 s", for each table whose faults all miss the measurement window."""
    start_s, stop_s = spec.counted_s
    starts_s: dict[str, float | None] = {
        f"fault[{n}]": table.at_s
        for n, table in enumerate(spec.fault)
        if (table.at_s or 0) >= spec.duration_s
    }
    starts_s |= {f"random_fault[{n}]": None for n in range(len(spec.random_fault))}
    measured: set[str] = set()
    for span in faults:
        starts_s.setdefault(span.key, span.start_s)
        if inverse_of(span.fault):
            is_measured = span.start_s < stop_s and span.end_s > start_s
        else:  # The read-back measures a fault such as the loss of a disk, even in the cool-down.
            is_measured = span.start_s < spec.duration_s
        if is_measured:
            measured.add(span.key)
    omitted = {key: at_s for key, at_s in starts_s.items() if key not in measured}
    phrases = []
    for key, at_s in omitted.items():
        if at_s is None:
            phrases.append(key)
        elif stop_s <= at_s < spec.duration_s:
            # A fault in the cool-down can still hit earlier observations, and those are measured.
            phrases.append(f"data generated after {key} at {run_time(at_s)}")
        else:
            phrases.append(f"{key} at {run_time(at_s)}")
    return tuple(phrases)


def _placed_sensors(
    experiment: Experiment, due: Mapping[str, list[tuple[float, str]]], clocks: Mapping[str, DeviceClock]
) -> Iterator[PlacedSensor]:
    start_s, stop_s = experiment.spec.counted_s
    for device, sensors in experiment.sources.items():
        kinds = [sensor.kind for sensor in sensors]
        for sensor in sensors:
            observations = due[device]
            if kinds.count(sensor.kind) > 1:  # `due` does not tell sensors of one kind apart
                observations = _due({device: (sensor,)}, clocks)[device]
            times_s = [t_s for t_s, kind in observations if kind == sensor.kind]
            measured = any(start_s <= t_s < stop_s for t_s in times_s)
            yield PlacedSensor(
                device=device,
                kind=sensor.kind,
                period_s=sensor.period_s,
                size_bytes=observation_bytes(sensor),
                due=len(times_s),
                measured=measured,
                regular=sensor.is_regular,
            )


def _rate_limits(spec: Spec) -> Iterator[RateLimit]:
    """The rate limits of the gateway's routes that can delay a write to the store."""
    for number, route in enumerate(spec.gateway.route):
        on_arrival = route.overflow == "block"
        delays_storage = on_arrival or route.to == STORE
        if route.rate_limit_per_s and delays_storage:
            yield RateLimit(
                table=f"gateway.route[{number}]",
                per_s=route.rate_limit_per_s,
                burst=route.rate_burst or ceil(route.rate_limit_per_s),
                on_arrival=on_arrival,
            )


def _has_streams(source: ProtocolSource) -> bool:
    from topologies.protocols.loading import load

    return any(
        message_type.carries_payload and message_type.transport == "stream"
        for message_type in load(source).wire.protocol.types
    )


def _due(
    sources: Mapping[str, tuple[SensorConfig, ...]], clocks: Mapping[str, DeviceClock]
) -> dict[str, list[tuple[float, str]]]:
    """By device, the time and kind of each observation. Times go from the device's clock to the trace's."""
    due = {}
    for device, sensors in sources.items():
        global_s = clocks.get(device, DeviceClock()).global_s
        due[device] = [(round(global_s(t_s), 6), kind) for t_s, kind in Sensors(sensors).schedule(device)]
    return due


def _link_tables(experiment: Experiment) -> dict[str, str]:
    """The spec's table that configures each link and channel, by the link's or channel's name."""
    spec = experiment.spec
    topology = experiment.topology
    by_ends = {frozenset((table.a, table.b)): table.key for table in link_tables(spec, topology)}
    links: dict[str, str] = {}
    for link in topology.network.links:
        ends = frozenset((link.a, link.b))
        if ends in by_ends:
            links[link.name] = by_ends[ends]
    channels = {channel.name: f"channel[{n}]" for n, channel in enumerate(spec.channel)}
    for channel in topology.network.channels:
        if channel.name not in channels and not hasattr(spec.links, channel.name):
            # Links with a profile of their own have formed this channel.
            channels[channel.name] = by_ends.get(frozenset(channel.pairs[0]), "links.radio")
    # Readers of the schedule assume that a birdhouse's links are radio, and all others backhaul. So only the
    # exceptions are listed.
    classes = {}
    for kind in ("radio", "backhaul"):
        for link in topology.links_by_class[kind]:
            has_birdhouse = "birdhouse" in (topology.roles[link.a], topology.roles[link.b])
            assumed_kind = "radio" if has_birdhouse else "backhaul"
            if kind != assumed_kind:
                classes[link.name] = f"links.{kind}"
    return classes | links | channels


def _pair_tables(experiment: Experiment) -> dict[str, dict[str, str]]:
    """By both ends, the `[[link]]` of each pair that is on a channel and has no link of its own."""
    topology = experiment.topology
    tables: dict[str, dict[str, str]] = {}
    for a, b, _, key in link_tables(experiment.spec, topology):
        if topology.network.link(a, b) is None:
            tables.setdefault(a, {})[b] = key
            tables.setdefault(b, {})[a] = key
    return tables


def _parted_pairs(
    experiment: Experiment, contacts: list[tuple[str, str, list[Period]]]
) -> list[tuple[str, str]]:
    """The pairs that lose contact during the run and never regain it."""
    pairs: list[tuple[str, str]] = []
    for a, b, periods in contacts:
        if periods:
            _, left_s = periods[-1]
            if _never_meet_again(experiment, a, b, left_s):
                pairs.append((a, b))
    return pairs


def _never_meet_again(experiment: Experiment, a: str, b: str, left_s: float) -> bool:
    """Whether two devices whose last contact in the run ends at `left_s` never meet again."""
    spec = experiment.spec
    network = experiment.topology.network
    _, window_end_s = spec.counted_s
    if left_s >= window_end_s:
        return False
    tracks = [device.track for device in network.devices if device.name in (a, b) and device.track]
    rest_s = max((track.times_s[-1] for track in tracks if not track.repeat), default=0.0)
    if left_s > rest_s:  # a track that repeats brings them together again
        return False
    # Look ahead until all other tracks have ended and each repeating one has done a further lap.
    until_s = rest_s + sum(track.times_s[-1] - track.times_s[0] for track in tracks if track.repeat)
    if until_s <= spec.duration_s:
        return True
    for channel in network.channels:
        if a in channel.members and b in channel.members:
            coverage = network.coverage(channel, spec.seed)
            if coverage and any(stop_s > spec.duration_s for _, stop_s in coverage.contacts(a, b, until_s)):
                return False
    return True


def _contacts(experiment: Experiment) -> Iterator[tuple[str, str, list[Period]]]:
    """Yield each pair of neighbours that is not always in range, with the periods in which it is."""
    network = experiment.topology.network
    duration_s = experiment.spec.duration_s
    silent = experiment.topology.silent
    if experiment.architecture in ("star", "caching"):  # Both stall without replies.
        one_way = unheard_replies(network, experiment.topology.sink)
        silent = silent.union(one_way, ((b, a) for a, b in one_way))
    if not any(device.track and device.track.moves for device in network.devices):
        yield from ((a, b, []) for a, b in sorted(silent) if a < b)
        return
    whole_run = [(0.0, duration_s)]
    periods_by_pair = {tuple(sorted((link.a, link.b))): list(whole_run) for link in network.links}
    for channel in network.channels:
        coverage = network.coverage(channel, experiment.spec.seed)
        for pair in channel.pairs:
            pair_periods = periods_by_pair.setdefault(tuple(sorted(pair)), [])
            periods = coverage.contacts(*pair, duration_s) if coverage else whole_run
            if pair not in silent:
                pair_periods.extend((round(start_s, 6), round(stop_s, 6)) for start_s, stop_s in periods)
    for (a, b), in_range in periods_by_pair.items():
        merged = union(in_range)
        if merged != whole_run:
            yield a, b, merged
