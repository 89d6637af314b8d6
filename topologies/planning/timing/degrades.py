"""Finds the hops that a `degrade` slows down for longer than a deadline. Timers must suit them.

Timers for a fast link fill a slow one with repetitions, and nothing arrives. After a shorter fault the
retries still meet the deadline, so the timers stay fast. As with `detours`, a link counts only if it can
carry the data.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from math import inf

from edge.sensors.sensor import SensorConfig
from topologies.faults.timeline.schedule import Schedule
from topologies.network.topology import Topology
from topologies.planning.timing.detours import packet_s
from topologies.planning.timing.media import can_carry
from topologies.spec.model import Spec
from underlay.faults import Degrade, TimedFault
from underlay.faults.state import NetworkState
from underlay.faults.verb import Pair
from underlay.links.spec import LinkSpec
from underlay.paths.hops import Hop, hops_of
from underlay.paths.routes import Router


def slowed_hops(
    spec: Spec,
    topology: Topology,
    faults: Sequence[TimedFault],
    sources: Mapping[str, Sequence[SensorConfig]],
) -> dict[Pair, LinkSpec]:
    """The slowest spec of both directions of each such hop."""
    degrades = list(_lasting(spec, topology, faults))
    if not degrades:
        return {}
    hops = hops_of(topology.network)
    router = Router(topology.network)
    routes = {name: router.pairs(name, topology.sink) for name in sources}
    slowed: dict[Pair, LinkSpec] = {}
    for fault in degrades:
        state = NetworkState(topology.network)
        state.apply(fault)
        specs = {pair: state.degraded(*pair, hops[pair].spec) for pair in fault.hops(topology.network)}
        is_slower = any(packet_s(specs[pair]) > packet_s(slowed.get(pair, hops[pair].spec)) for pair in specs)
        carries = all(
            can_carry(Hop(hops[pair].medium, specs[pair]), sources[name], spec.deadlines)
            for name, route in routes.items()
            for pair in specs
            if pair in route
        )
        if is_slower and carries:
            slowed |= specs
    return slowed


def _lasting(spec: Spec, topology: Topology, faults: Sequence[TimedFault]) -> Iterator[Degrade]:
    """The `degrade` faults that last longer than a deadline, or may do so once they are triggered."""
    state = NetworkState(topology.network, faults)
    starts_s: dict[int | None, float] = {}
    for timed in faults:
        change = state.apply(timed.fault, timed.number, timed.ends)
        starts_s[change.number] = timed.at_s
        for number, fault in change.ended.items():
            if isinstance(fault, Degrade) and timed.at_s - starts_s[number] > spec.deadlines.shortest_s:
                yield fault
    yield from (fault for fault in state.holds.values() if isinstance(fault, Degrade))
    if spec.has_triggers:
        for source in Schedule(spec, topology).sources.values():
            if (source.table.for_s or inf) > spec.deadlines.shortest_s:
                verbs = (verb for target in source.targets for verb in target.verbs)
                yield from (verb for verb in verbs if isinstance(verb, Degrade))
