"""Estimates before a run whether the links can carry the workload: airtime, duty cycle and load.

The findings are only warnings, because an overloaded link is a valid experiment.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain
from math import exp

import msgspec

from edge.sensor import SensorConfig
from edge.unconfirmed import OBSERVATION_BYTES_MAX
from gateway.delivery.routing.targets import OnDisk
from topologies.checks.defaults import default_warnings
from topologies.checks.gossip_load import gossip_warnings
from topologies.checks.radio import radio_warnings
from topologies.faults.timeline import timeline_warnings
from topologies.planning.airtime import (
    HEADER_BYTES,
    PACKET_BYTES,
    TYPICAL_DEVICE,
    airtime_s,
    shown_s,
    typical_bytes,
)
from topologies.planning.architectures.gossip import (
    PART_HEADER_BYTES,
    part_sizes,
)
from topologies.planning.commands import command_warnings
from topologies.planning.experiment import Experiment
from topologies.planning.replays import unit_warnings
from topologies.planning.sensors import switched_on_s
from topologies.spec.architectures.gossip import GossipOptions
from topologies.spec.graph import hops_from
from topologies.spec.model import StorageSettings
from underlay.link import LinkSpec
from underlay.network import Channel, Link
from underlay.routes import Router
from underlay.simulation.forwarding import TTL
from underlay.wording import abridged_list

PUBLISH_BYTES = 154 + 56
"""A PUBLISH of 32 bytes at QoS 1, with its PUBACK and TCP's acknowledgements in both directions."""
MESSAGE_BYTES = 2
"""What the leanest architecture adds to an observation."""
TCP_RTO_S = 1.0
"""TCP's initial retransmission timeout (RFC 6298 §2)."""
TCP_REPEATS_RATIO = 10
"""A packet that waits for this many timeouts is repeated three times meanwhile."""
LOAD_WARNING_RATIO = 0.8
COLLISION_WARNING_RATIO = 0.1
LINKS_NAMED_MAX = 10


class FirstHop(msgspec.Struct, frozen=True):
    """The link on which a source sends."""

    name: str
    profile: str
    spec: LinkSpec


def warnings_of(experiment: Experiment) -> list[str]:
    """One sentence for each problem. Devices with the same problem share a sentence."""
    affected: dict[str, list[str]] = {}
    hops = _first_hops(experiment)
    packet_bytes = _packet_bytes(experiment)
    for device, sensors in experiment.sources.items():
        hop = hops[device]
        for sensor in sensors:
            for warning in _airtime_warnings(hop, sensor, experiment.spec.deadline_s, packet_bytes):
                affected.setdefault(warning, []).append(device)
            for warning in _fragment_warnings(hop, sensor, device):
                affected.setdefault(warning, []).append(device)
        if experiment.architecture == "star":
            for warning in _tcp_warnings(hop):
                affected.setdefault(warning, []).append(device)
    found = [f"{warning} ({abridged_list(devices, 1)})" for warning, devices in affected.items()]
    if isinstance(experiment.options, GossipOptions):
        found += gossip_warnings(experiment, experiment.options)
    if experiment.architecture == "star":
        found += _ttl_warnings(experiment)
    found += default_warnings(experiment) if experiment.sources else ()
    found += command_warnings(experiment.spec, experiment.options, experiment.folder)
    if experiment.architecture == "unconfirmed":
        found += _datagram_warnings(experiment)
    found += timeline_warnings(experiment.spec, experiment.topology)
    found += _load_warnings(experiment)
    found += _access_warnings(experiment, hops)
    found += radio_warnings(experiment)
    found += _idle_host_warnings(experiment)
    found += _repeated_links(experiment)
    if experiment.sources and not any(expected_observations(experiment).values()):
        found.append(
            "hardly any observation falls into the counted time; raise duration_s, or lower period_s"
        )
    found += [
        f"sensor[{n}].payload_bytes sends random bytes, in which jobs and routes find no value"
        for n, sensor in enumerate(experiment.spec.sensor)
        if sensor.payload_bytes and experiment.spec.storage.kind != "sink"
    ]
    found += [
        f"change[{n}] starts only sensors and clients; its devices listen and forward from the start"
        for n, change in enumerate(experiment.spec.change)
        if change.kind == "switch-on"
    ]
    found += [warning for replay in experiment.replays.values() for warning in replay.warnings]
    found += unit_warnings(experiment.spec.sensor, experiment.replays)
    found += _not_replayed(experiment)
    found += _drifting(experiment)
    found += [
        f"opportunities_file has no effect on the shared channel {channel.name}: its rate_kbps applies"
        for channel in experiment.topology.network.channels
        if channel.spec.opportunities_ms
    ]
    if any(link.forward.opportunities_ms for link in experiment.topology.network.links):
        found.append(
            "each opportunity of an opportunities_file carries one packet, however small; Mahimahi would "
            "fill it with 1,500 bytes, so small packets get less of the trace's rate here"
        )
    found += _without_sensors(experiment)
    found += _unused_link_keys(experiment)
    classes = (each for each in msgspec.structs.astuple(experiment.spec.links) if each.shared)
    if any(each.down_rate_kbps is not None for each in (*classes, *experiment.spec.channel)):
        found.append("down_rate_kbps has no effect on a shared channel, which has one rate")
    return [*experiment.topology.provenance.warnings, *found]


def remarks_on(experiment: Experiment) -> list[str]:
    """What a run says before it starts. Remarks on the network are the same for every architecture."""
    provenance = experiment.topology.provenance
    own = (each for each in warnings_of(experiment) if each not in provenance.warnings)
    return [*provenance.remarks, *(f"{experiment.name}: {each}" for each in own)]


def unwritten_files(experiment: Experiment) -> list[str]:
    """What a simulated run says about the destinations that would write files."""
    names = dict.fromkeys(
        name
        for routing in experiment.gateways.values()
        for name, destination in routing.destination.items()
        if isinstance(destination, OnDisk)
    )
    return [
        f"the destination {name} writes no files in the simulation; for its files, use --fabric mininet"
        for name in names
    ]


def expected_observations(experiment: Experiment) -> dict[str, int]:
    """The approximate number of counted observations by kind, if no source fails."""
    first_s, last_s = experiment.spec.counted_s
    found: dict[str, float] = {}
    on_s = switched_on_s(experiment.spec, experiment.topology)
    for device, sensors in experiment.sources.items():
        counted_s = max(0.0, last_s - max(first_s, on_s.get(device, 0.0)))
        for sensor in sensors:
            found[sensor.kind] = found.get(sensor.kind, 0.0) + counted_s / sensor.period_s
    return {kind: round(count) for kind, count in found.items()}


def _packet_bytes(experiment: Experiment) -> int:
    """The packet size for large observations."""
    if isinstance(experiment.options, GossipOptions) and experiment.sources:
        return max(part_sizes(experiment.options, experiment).values()) + PART_HEADER_BYTES
    return PACKET_BYTES


def _airtime_warnings(
    hop: FirstHop, sensor: SensorConfig, deadline_s: float, packet_bytes: int
) -> Iterator[str]:
    kind, period_s = sensor.kind, sensor.period_s
    size = typical_bytes(kind, sensor.pictures, sensor.payload_bytes)
    taken_s = airtime_s(hop.spec, size)
    if taken_s == 0:
        return
    what = f"a {kind} of {size:,} bytes takes {shown_s(taken_s)} of airtime on {hop.profile}"
    an_hour = 3600 * hop.spec.duty_cycle_ratio / taken_s
    asked = 3600 / period_s
    if hop.spec.duty_cycle_ratio < 1 and asked > an_hour:
        yield (
            f"{what}: a duty cycle of {hop.spec.duty_cycle_ratio:.1%} allows {an_hour:.3g} an hour, "
            f"but the sensor makes {asked:.3g}"
        )
    elif asked > an_hour:
        yield f"{what}, but the sensor makes one every {shown_s(period_s)}"
    elif taken_s > deadline_s:
        yield f"{what}, longer than deadline_s = {deadline_s:g}"
    elif taken_s + (silence_s := hop.spec.silence_s(size + HEADER_BYTES)) > deadline_s:
        yield (
            f"{what}, and the duty cycle adds {shown_s(silence_s)} between its fragments: "
            f"longer than deadline_s = {deadline_s:g}"
        )
    packet_bytes = min(size + HEADER_BYTES, packet_bytes)
    fragments, arrive = hop.spec.fragments(packet_bytes), hop.spec.arrival_ratio(packet_bytes)
    if fragments > 1 and arrive < 0.5:
        yield (
            f"a packet of a {kind} is {fragments} fragments on {hop.profile}: "
            f"at {hop.spec.loss_ratio:.0%} loss only {arrive:.0%} of such packets arrive"
        )


def _fragment_warnings(hop: FirstHop, sensor: SensorConfig, device: str) -> Iterator[str]:
    """One byte more can cost minutes, and an observation carries the name of its device."""
    size = typical_bytes(sensor.kind, sensor.pictures, sensor.payload_bytes)
    size += len(device) - len(TYPICAL_DEVICE) + MESSAGE_BYTES + HEADER_BYTES
    if size <= PACKET_BYTES and (silence_s := hop.spec.silence_s(size)):
        yield (
            f"with its headers and its device's name, a {sensor.kind} takes several frames on {hop.profile}, "
            f"and the duty cycle puts {shown_s(silence_s)} between them; a shorter name or payload, or more "
            "elided_bytes, can save frames"
        )


def _tcp_warnings(hop: FirstHop) -> Iterator[str]:
    taken_s, limited = hop.spec.airtime_s(PUBLISH_BYTES), hop.spec.duty_cycle_ratio < 1
    if taken_s > TCP_RTO_S:
        yield (
            f"MQTT runs over TCP, which retransmits after {TCP_RTO_S:g} s at first: one small PUBLISH with "
            f"its acknowledgements takes {shown_s(taken_s)} of airtime on {hop.profile}"
            + ("; the repeats can use up the duty cycle, and then nothing arrives" if limited else "")
        )
    elif (paced_s := taken_s / hop.spec.duty_cycle_ratio) > TCP_REPEATS_RATIO * TCP_RTO_S:
        yield (
            f"MQTT runs over TCP, which retransmits after {TCP_RTO_S:g} s at first, but the duty cycle of "
            f"{hop.profile} allows one small PUBLISH in {shown_s(paced_s)}: the repeats can use it up "
            "however rarely sensors report, and then nothing arrives"
        )


def _ttl_warnings(experiment: Experiment) -> Iterator[str]:
    hops = hops_from(experiment.topology.network.edges(), experiment.topology.hub)
    if far := [device for device in experiment.sources if hops[device] > TTL]:
        named = abridged_list(far, 1)
        yield f"the star's broker is more than {TTL} hops away, so IP packets expire ({named})"


def _idle_host_warnings(experiment: Experiment) -> list[str]:
    """More hosts than the default mean no more copies, unless `replicas` is raised too."""
    storage, default = experiment.spec.storage, StorageSettings()
    one_group = storage.kind == "paxos" and not experiment.spec.change
    if not one_group or storage.hosts <= default.hosts or storage.replicas != default.replicas:
        return []
    return [
        f"only {storage.replicas} of the {storage.hosts} storage hosts hold the data, because "
        f'storage.replicas is {storage.replicas}; raise it, or use storage.kind = "sharded"'
    ]


def _repeated_links(experiment: Experiment) -> Iterator[str]:
    """Two tables with the ends swapped look like two directions, but each sets both."""
    first: dict[tuple[frozenset[str], str], int] = {}
    for n, link in enumerate(experiment.spec.link):
        for key in link.given():
            if (earlier := first.setdefault((frozenset(link.between), key), n)) != n:
                yield f"link[{n}].{key} replaces that of link[{earlier}]: each sets both directions"


def _load_warnings(experiment: Experiment) -> Iterator[str]:
    """Warn of links that would be full if each observation took the shortest path to the sink once."""
    topology = experiment.topology
    router = Router(topology.network)
    following = {name: hop for name in topology.roles if (hop := router.next_hop(name, topology.sink))}
    kbps = dict.fromkeys(topology.roles, 0.0)
    for device, sensors in experiment.sources.items():
        kbps[device] = sum(
            (typical_bytes(s.kind, s.pictures, s.payload_bytes) + HEADER_BYTES) * 8e-3 / s.period_s
            for s in sensors
        )
    for device in reversed(hops_from(following.items(), topology.sink)):  # the furthest first
        if device in following:
            kbps[following[device]] += kbps[device]
    full = [
        f"the link {link.name} ({link.profile}) would carry {kbps[a]:.{0 if rate >= 10 else 3}f} of its "
        f"{rate:g} kbit/s with observations alone, each sent once"
        for link in topology.network.links
        for a, b, spec in ((link.a, link.b, link.forward), (link.b, link.a, link.backward))
        if following.get(a) == b
        and kbps[a] > LOAD_WARNING_RATIO * (rate := spec.rate_kbps * spec.duty_cycle_ratio)
    ]
    yield from full[:LINKS_NAMED_MAX]
    if len(full) > LINKS_NAMED_MAX:
        yield f"{len(full) - LINKS_NAMED_MAX} more links would be full with observations alone"


def _datagram_warnings(experiment: Experiment) -> Iterator[str]:
    for sensor in experiment.spec.sensor:
        if (
            size := typical_bytes(sensor.kind, sensor.pictures, sensor.payload_bytes)
        ) > OBSERVATION_BYTES_MAX:
            yield f"a {sensor.kind} of {size:,} bytes does not fit one datagram, so it is discarded"


def _access_warnings(experiment: Experiment, hops: dict[str, FirstHop]) -> Iterator[str]:
    """Warn of a crowded ALOHA channel, and of a rate that the timing of CSMA does not allow."""
    for channel in experiment.topology.network.channels:
        if channel.access is None:
            continue
        spec, csma = channel.spec, channel.access.csma
        if csma is not None:
            rate_kbps = csma.net_rate_kbps(spec.frame_bytes, csma.byte_s(spec))
            if rate_kbps < 0.99 * spec.rate_kbps:
                yield (
                    f"back-off and acknowledgements limit the channel {channel.name} to {rate_kbps:,.0f} of "
                    f'its {spec.rate_kbps:,.0f} kbit/s; access = "queue" has no such limit'
                )
        elif (ratio := 1.0 - exp(-2.0 * _rival_load(experiment, channel, hops))) > COLLISION_WARNING_RATIO:
            yield (
                f"nobody listens before sending on the channel {channel.name}: with observations alone, "
                f"each sent once, up to {ratio:.0%} of the packets overlap at its busiest receiver"
            )


def _rival_load(experiment: Experiment, channel: Channel, hops: dict[str, FirstHop]) -> float:
    """The greatest share of the time for which a receiver hears other sources at a source's rate."""
    loads = {
        device: sum(
            airtime_s(hops[device].spec, typical_bytes(s.kind, s.pictures, s.payload_bytes)) / s.period_s
            for s in sensors
        )
        for device, sensors in experiment.sources.items()
        if hops[device].name == channel.name
    }
    heard: dict[tuple[str, float], list[float]] = {}
    for pair in channel.pairs:
        for source, hearer in (pair, pair[::-1]):
            if source in loads:
                load = min(loads[source], channel.duty_cycle_ratio)
                heard.setdefault((hearer, hops[source].spec.rate_kbps), []).append(load)
    return max((sum(each) - min(each) for each in heard.values()), default=0.0)


def _first_hops(experiment: Experiment) -> dict[str, FirstHop]:
    """The fastest link of each source."""
    network = experiment.topology.network
    found: dict[str, FirstHop] = {}

    def offer(device: str, medium: Link | Channel, spec: LinkSpec) -> None:
        if device in experiment.sources and (
            device not in found or spec.rate_kbps > found[device].spec.rate_kbps
        ):
            found[device] = FirstHop(medium.name, medium.profile, spec)

    for link in network.links:
        offer(link.a, link, link.forward)
        offer(link.b, link, link.backward)
    for channel in network.channels:
        own = {device: each.spec for device, each in channel.access.spreading} if channel.access else {}
        for device in channel.members:
            offer(device, channel, own.get(device, channel.spec))
    return found


def _not_replayed(experiment: Experiment) -> Iterator[str]:
    for n, replay in experiment.replays.items():
        replayed = (each.series for sensors in experiment.sources.values() for each in sensors)
        used = {(each.recording.path, each.device) for each in replayed if each}
        recorded = (each for series in replay.series.values() for each in series)
        if left := {each.device: None for each in recorded if (each.recording.path, each.device) not in used}:
            yield f"sensor[{n}]: no birdhouse is left to replay {abridged_list(list(left), 3)}"
        spec = experiment.spec
        made = (spec.counted_s[1] - spec.warmup_s / 2) / spec.sensor[n].period_s
        fewest, most = replay.readings
        if not experiment.unending and made < most - 1:
            yield f"sensor[{n}]: the run ends after about {made:,.0f} of the {most:,} readings of a series"
        if not experiment.unending and made > fewest:
            yield f"sensor[{n}]: a series of {fewest:,} readings is repeated to give about {made:,.0f}"


def _without_sensors(experiment: Experiment) -> Iterator[str]:
    """The default `cam*` suits a network file only if all its birdhouses, or none, have such names."""
    spec, sources = experiment.spec, experiment.sources
    silent = [name for name in experiment.topology.birdhouses if name not in sources]
    if silent and spec.sensor and all(each.devices == "cam*" for each in spec.sensor):
        yield f'no sensor on {abridged_list(silent, 3)}, because sensor.devices is "cam*"; "*" means all'


def _unused_link_keys(experiment: Experiment) -> Iterator[str]:
    """A channel, or a `[[link]]` with a profile, may have taken the place of all links of a class."""
    network, said = experiment.topology.network, " ".join(experiment.topology.provenance.warnings)
    for name, settings in msgspec.structs.asdict(experiment.spec.links).items():
        for key, value in settings.given().items():
            directions = (each for link in network.links for each in (link.forward, link.backward))
            media = chain((each.spec for each in network.channels), directions)
            if f"links.{name}.{key}" not in said and all(getattr(each, key) != value for each in media):
                yield f"links.{name}.{key} has no effect: no link or channel has that value"


def _drifting(experiment: Experiment) -> Iterator[str]:
    spec, network = experiment.spec, experiment.topology.network
    limit_ppm = 1e6 * spec.deadline_s / spec.duration_s
    if names := [
        name for name in experiment.sources if abs(network.device(name).clock.drift_ppm) > limit_ppm
    ]:
        yield (
            f"the clock of {abridged_list(names, 3)} drifts by more than deadline_s in this run; "
            "the schedule follows it, so only a skew-clock fault makes observations late or early"
        )
