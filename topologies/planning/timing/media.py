"""Keeps a fallback from costing anything while it is not in use.

Timers, windows and part sizes hold for a whole run. Those for a slow medium also work on a fast one, but they
repair a loss late. Those for a fast medium flood a slow one with repetitions. So a hop is planned for the
slowest of its media that can carry the data. For example, a cart that takes photographs keeps Wi-Fi's timers
although it has LoRa too, because no timer would get a photograph through LoRa in time.

A sleeper starts only the radio with which it usually sends. Its other radios are *spares*.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from msgspec.structs import replace

from edge.sensors.sensor import SensorConfig
from topologies.deadlines import Deadlines
from topologies.network.topology import Topology
from topologies.planning.airtime import HEADER_BYTES, airtime_s, observation_bytes
from underlay.faults.verb import Pair
from underlay.network import Channel
from underlay.paths.fallbacks import planned_for
from underlay.paths.hops import Hop, all_hops, first_media, hops_of
from underlay.paths.routes import Router


def with_feasible_fallbacks(
    topology: Topology, sources: Mapping[str, Sequence[SensorConfig]], deadlines: Deadlines
) -> Topology:
    """Plan each hop for the slowest medium that it uses and that can carry the data, else for the fastest."""
    network = topology.network
    used = {(hop.sender, hop.target): hop.used for hop in network.fallbacks if len(hop.used) > 1}
    if not used:
        return topology
    # A hop carries its sender's own data, and that of the sources whose routes cross it.
    carried = {pair: {pair[0]: None} for pair in used}
    router = Router(network)
    for source in sources:
        for pair in router.pairs(source, topology.sink):
            if pair in carried:
                carried[pair][source] = None
    too_slow: set[tuple[frozenset[str], str]] = set()
    for pair, hop in all_hops(network):
        sensors = [sensor for source in carried.get(pair, ()) for sensor in sources.get(source, ())]
        if not can_carry(hop, sensors, deadlines):
            too_slow.add((frozenset(pair), hop.medium.name))
    media: dict[Pair, str] = {}
    for pair, names in used.items():
        feasible = [name for name in names if (frozenset(pair), name) not in too_slow]
        media[pair] = feasible[-1] if feasible else names[0]
    return replace(topology, network=planned_for(network, media))


def with_spare_radios(topology: Topology) -> Topology:
    """Mark the radios of each sleeper that do not serve the fastest medium of its route's first hop."""
    network = topology.network
    if not network.sleepers:
        return topology
    router = Router(network)
    usual = {pair: hop.medium.name for pair, hop in hops_of(network).items()} | first_media(network)
    changed = {}
    for device in network.devices:
        next_hop = router.next_hop(device.name, topology.sink) if device.sleep else None
        if next_hop is None or device.power is None:
            continue
        medium = usual[device.name, next_hop]
        radios = tuple(replace(fitted, spare=medium not in fitted.media) for fitted in device.power.radios)
        if radios != device.power.radios:
            power = replace(device.power, radios=radios)
            changed[device.name] = replace(device, power=power, connect_s=power.connect_s)
    if not changed:
        return topology
    devices = tuple(changed.get(device.name, device) for device in network.devices)
    return replace(topology, network=replace(network, devices=devices))


def can_carry(hop: Hop, sensors: Iterable[SensorConfig], deadlines: Deadlines) -> bool:
    """Whether each observation arrives within its deadline, and all together fit into the duty cycle."""
    medium, spec = hop
    load_ratio = 0.0
    for sensor in sensors:
        size_bytes = observation_bytes(sensor)
        sending_s = airtime_s(spec, size_bytes)
        latency_s = 1e-3 * spec.delay_ms + sending_s + spec.silence_s(size_bytes + HEADER_BYTES)
        if latency_s > deadlines.of(sensor.kind):
            return False
        load_ratio += sending_s / sensor.period_s
    return load_ratio < (medium.duty_cycle_ratio if isinstance(medium, Channel) else spec.duty_cycle_ratio)
