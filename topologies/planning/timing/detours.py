"""Finds the failures of a run that move traffic to a slower backup link. Timers must suit those routes too.

Timers for a slow route repair a loss late on a fast one. So a backup link counts only if the run can come to
use it, and only if it can carry the data (`media`). A detour over the same kind of links does not count,
because the timers' margins cover a few more hops.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from edge.sensors.sensor import SensorConfig
from topologies.faults.timeline.schedule import Schedule
from topologies.network.topology import Topology
from topologies.planning.timing.media import can_carry
from topologies.planning.timing.pace import PACKET_BYTES
from topologies.spec.model import Spec
from topologies.spec.tables.route_repair import repair_s
from underlay.faults import TimedFault
from underlay.faults.state import NetworkState
from underlay.faults.verb import Pair
from underlay.links.spec import LinkSpec
from underlay.network import Detour
from underlay.paths.hops import hops_of
from underlay.paths.routes import Router

BACKUP_RATIO = 2
"""A backup link is more than this much slower than any hop of its device's usual route."""


def detours_of(
    spec: Spec,
    topology: Topology,
    faults: Sequence[TimedFault],
    sources: Mapping[str, Sequence[SensorConfig]],
    *,
    unending: bool,
) -> tuple[Detour, ...]:
    """For each device and backup link on its way to the sink, the first failure that leads to that link."""
    failures = dict.fromkeys(filter(any, _failures(spec, topology, faults, unending=unending)))
    if not failures or repair_s(spec.route_convergence_s) is None:
        return ()
    hops = hops_of(topology.network)
    times_s = {pair: packet_s(hop.spec) for pair, hop in hops.items()}

    sink = topology.sink
    healthy = Router(topology.network)
    slowest = max(times_s.values(), default=0.0)
    limits = {}
    for device in topology.roles:
        limit = BACKUP_RATIO * max((times_s[pair] for pair in healthy.pairs(device, sink)), default=slowest)
        if limit < slowest:  # This spares a large mesh the search for all routes after each failure.
            limits[device] = limit
    backups: dict[tuple[str, Pair], Detour] = {}
    for failure in failures if limits else ():
        router = healthy.without(*failure)
        for device, limit in limits.items():
            pair = max(router.pairs(device, sink), key=times_s.__getitem__, default=None)
            if pair is None or times_s[pair] <= limit or (device, pair) in backups:
                continue
            carried = (sensors for name, sensors in sources.items() if pair in router.pairs(name, sink))
            if all(can_carry(hops[pair], sensors, spec.deadlines) for sensors in carried):
                backups[device, pair] = failure
    return tuple(dict.fromkeys(backups.values()))


def packet_s(spec: LinkSpec) -> float:
    """How long a small packet takes on a hop. Longer timers do not help against loss, so it is left out."""
    return 1e-3 * spec.delay_ms + spec.airtime_s(PACKET_BYTES)


def _failures(
    spec: Spec, topology: Topology, faults: Sequence[TimedFault], *, unending: bool
) -> Iterator[Detour]:
    """The states of the fault timeline, and each single failure that only the run can bring about."""
    network = topology.network
    state = NetworkState(network, faults)
    for timed in faults:
        if state.apply(timed.fault, timed.number, timed.ends).affects_routes:
            yield frozenset(state.down), frozenset(state.cut)
    if spec.has_triggers:
        for source in Schedule(spec, topology).sources.values():
            for target in source.targets:
                state = NetworkState(network)
                for verb in target.verbs:
                    state.apply(verb)
                yield frozenset(state.down), frozenset(state.cut)
    for device in network.devices:
        if device.forwards and (unending or (device.power and device.power.drains_battery)):
            yield frozenset([device.name]), frozenset()
    if unending:  # `birdhouse fault` may cut any link.
        router = Router(network)
        for name in topology.roles:
            if peer := router.next_hop(name, topology.sink):
                yield frozenset(), frozenset([(name, peer), (peer, name)])
