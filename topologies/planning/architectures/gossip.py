"""Gossip: every awake device, the hub included, is a peer of its awake neighbours.

This module decides who gossips with whom. `gossip_media` fits the sizes and intervals to the links.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import partial
from math import inf
from typing import Any

import msgspec
from msgspec.structs import replace

from edge.gossip.config import (
    CONTROL_BYTES,
    GossipConfig,
)
from edge.gossip.frames import carries_payload
from edge.gossip.plumtree import Plumtree
from edge.gossip.sleeper import GossipSleeper, SleeperConfig, Uplink
from edge.viewers.gossip import GossipViewers
from edge.viewers.node import NAME as VIEWERS
from edge.viewers.node import Series
from topologies.network.topology import Topology
from topologies.planning.airtime import airtime_s, peak_bytes
from topologies.planning.architectures import Deployment
from topologies.planning.architectures.gossip_media import (
    NO_MEDIUM,
    PART_HEADER_BYTES,
    PART_SIZES,
    SPEED_RATIO_MAX,
    broadcast_askers_min,
    channel_knobs,
    channel_turn_s,
    media_of,
    part_sizes,
    speeds_of,
    uplink_to,
)
from topologies.planning.experiment import PORTS, Experiment
from topologies.planning.gossip_checks import quiet_settings
from topologies.planning.roaming import cells_of
from topologies.planning.timing.detours import BACKUP_RATIO, packet_s
from topologies.planning.timing.pace import receive_waits_s
from topologies.planning.urgent import check_one_part
from topologies.spec.architectures.gossip import GossipOptions
from topologies.spec.graph import hops_from
from underlay.faults.verb import Pair
from underlay.links.link import LinkSpec
from underlay.network import Channel, Link, Network
from underlay.paths.hops import hops_of, narrowed
from underlay.paths.routes import Router, routers_of
from underlay.plan import DevicePlan, NodePlan

RESCUE_S_MIN = 30.0
RESCUE_PICTURES = 4
"""Assumed: the sink is out of reach if it stores nothing in 30 s, nor in the time of four pictures."""


def deploy(experiment: Experiment) -> Deployment:
    """Place a gossip node on every device."""
    assert isinstance(experiment.options, GossipOptions)
    overlay = _Overlay(experiment, experiment.options)
    direct = direct_neighbours(experiment)
    devices = {}
    for device in overlay.neighbours:
        if device in overlay.uplinks:
            node = experiment.sleeping_node(device, partial(GossipSleeper, overlay.sleeper_config(device)))
        else:
            node = experiment.node(partial(Plumtree, overlay.peer_config(device)))
        node = replace(node, neighbours=direct[device])
        devices[device] = DevicePlan(nodes=(node, *overlay.viewers_nodes(device)))
    return Deployment(devices, partial(carries_payload, port=PORTS[experiment.architecture]))


class _Overlay:
    """Works out who gossips with whom, and derives each node's configuration from that."""

    def __init__(self, experiment: Experiment, options: GossipOptions) -> None:
        self._experiment = experiment
        self._options = options
        network = overlay_of(experiment)
        self._part_sizes = part_sizes(options, experiment)
        self._largest_part_bytes = max(self._part_sizes.values(), default=PART_SIZES[0])
        self._media = media_of(network)

        self.neighbours, self._heard = peers_of(experiment)
        self._leaves = network.leaves.difference(experiment.sleep)
        for leaf in sorted(self._leaves):  # Its only eager edge must not lead to another leaf.
            excluded = self._leaves.difference(self._heard[leaf])
            self.neighbours[leaf] = tuple(peer for peer in self.neighbours[leaf] if peer not in excluded)
        self._reach = reach_of(self.neighbours, self._heard)

        self._slowest_channels: dict[str, Channel] = {}
        # Slower channels come later, and overwrite the faster ones.
        for channel in sorted(network.channels, key=channel_turn_s):
            self._slowest_channels |= dict.fromkeys(channel.members, channel)
        self._speeds = {
            name: speeds_of(options, self._media[name] or [NO_MEDIUM]) for name in self.neighbours
        }
        all_speeds = [speed for speeds in self._speeds.values() for speed in speeds]
        self._quiet = quiet_settings(experiment, options, all_speeds)
        self.uplinks = _uplinks(experiment, options, self._part_sizes)
        self._memory_bytes = options.memory_bytes or _memory_bytes(experiment)
        self._quotas_bytes = {} if options.memory_bytes else _quotas_bytes(experiment)
        self._viewed_at = set(experiment.requests)
        self._on_demand = on_demand_series(experiment, options)
        if experiment.requests and self._on_demand:
            self._viewed_at.add(experiment.topology.sink)
        kinds = [series.kind for series in self._on_demand]
        self._pictures_deadline_s = min(map(experiment.spec.deadlines.of, kinds), default=0.0)
        self._rescue_after_s = _rescue_after_s(experiment, self._on_demand) if self._on_demand else inf
        self._has_carriers = any(
            each.forwards and each.track and each.track.moves for each in network.devices
        )

    def viewers_nodes(self, device: str) -> list[NodePlan]:
        experiment = self._experiment
        if device not in self._viewed_at:
            return []
        fetched: frozenset[Series] = frozenset()
        if not experiment.subscribes(device):
            fetched = frozenset(series for series in self._on_demand if series.source != device)
        return [experiment.viewers_node(device, GossipViewers, fetched, experiment.topology.sink)]

    def sleeper_config(self, device: str) -> SleeperConfig:
        queue_bytes = self._experiment.queue_bytes(device)
        part_bytes = self._part_bytes(device)
        check_one_part(self._experiment, device, part_bytes)
        return SleeperConfig(self.uplinks[device], part_bytes, queue_bytes, self._experiment.urgent_kinds)

    def peer_config(self, device: str) -> GossipConfig:
        experiment = self._experiment
        queue_bytes = None if self._options.memory_bytes else experiment.queue_bytes(device)
        sleepers: list[str] = []
        for sleeper, uplinks in self.uplinks.items():
            for uplink in uplinks:
                if uplink.peer == device:
                    sleepers.append(sleeper)
                    break
        only_copies = experiment.topology.roles[device] == "birdhouse" and not experiment.deliver_to(device)
        quotas_bytes = self._quotas_bytes if only_copies else {}
        reach: dict[str, frozenset[str]] = {}
        if device in self._reach:
            reach = {peer: self._reach[peer] for peer in self.neighbours[device] if peer in self._reach}
        _, *other_speeds = self._speeds[device]
        return GossipConfig(
            leaves=self._leaves,
            sleepers=frozenset(sleepers),
            queue_bytes=queue_bytes,
            quotas_bytes=quotas_bytes,
            urgent_kinds=experiment.urgent_kinds,
            copy_after_s=self._copy_after_s(device),
            rescue_after_s=inf if device in self._leaves else self._rescue_after_s,
            quiet=self._quiet.get(device),
            on_channel=self._heard[device],
            reach=reach,
            exchanges_s={medium.peer: medium.exchange_s for medium in self._media[device] if medium.peer},
            other_speeds=tuple(other_speeds),
            subscriber=experiment.subscribes(device),
            deliver_to=experiment.deliver_to(device),
            show_to=VIEWERS if device in self._viewed_at else None,
            **self._knobs(device),
        )

    def _copy_after_s(self, device: str) -> float | None:
        """Half of the pictures' deadline is left for copying them.

        If a device that forwards moves, the sink's request may never reach a camera. Forwarders then copy at
        once.
        """
        if not self._on_demand:
            return None
        if self._has_carriers and device not in self._leaves:
            return 0.0
        return self._pictures_deadline_s / 2

    def _knobs(self, device: str) -> dict[str, Any]:
        """The spec's options, completed with the values that suit the device's media."""
        options = self._options
        peers = self.neighbours[device]
        knobs = msgspec.structs.asdict(options.with_base_values())
        del knobs["pictures"]
        knobs |= msgspec.structs.asdict(self._speeds[device][0])
        knobs["neighbours"] = peers
        knobs["part_bytes"] = self._part_bytes(device)
        knobs["memory_bytes"] = self._memory_bytes
        if device in self._leaves:
            knobs["eager_max"] = 1
        else:
            knobs["eager_max"] = options.eager_max or _eager_max(peers, self.neighbours)
        knobs["broadcasters"] = frozenset(peer for peer in peers if self._heard[peer])
        channel = self._slowest_channels.get(device)
        if channel is not None:
            knobs |= channel_knobs(options, channel, len(self._heard[device]))
            knobs["broadcast_askers_min"] = broadcast_askers_min(channel.spec, knobs["part_bytes"])
            if channel.access and channel.access.csma:
                knobs["link_retries"] = True
                # Beside a part of many frames, a request costs little.
                knobs["batches_requests"] = channel.spec.fragments(PART_SIZES[0] + PART_HEADER_BYTES) == 1
        return {key: value for key, value in knobs.items() if value is not None}

    def _part_bytes(self, device: str) -> int:
        return self._part_sizes.get(device, self._largest_part_bytes)


def on_demand_series(experiment: Experiment, options: GossipOptions) -> list[Series]:
    """The series that travel only towards a sink: all that need several parts, or none."""
    if options.pictures == "everywhere" or experiment.spec.subscribers == "all":
        return []
    part_bytes = part_sizes(options, experiment)
    large = [
        Series(source, sensor.kind)
        for source, sensors in experiment.sources.items()
        for sensor in sensors
        if peak_bytes(sensor) > part_bytes[source]
    ]
    viewed = {
        request.series
        for device, requests in experiment.requests.items()
        if not experiment.subscribes(device)
        for request in requests
    }
    return large if options.pictures == "on-demand" or viewed.isdisjoint(large) else []


def _rescue_after_s(experiment: Experiment, on_demand: Iterable[Series]) -> float:
    """How long the sink must make no progress before a camera's neighbours copy its pictures."""
    hops = hops_of(experiment.topology.network)
    router = Router(experiment.topology.network)
    times_s = (
        airtime_s(hops[pair].spec, max(map(peak_bytes, experiment.sources[source])))
        / hops[pair].spec.pacing_ratio
        for source, _ in on_demand
        for pair in router.pairs(source, experiment.topology.sink)
    )
    return max(RESCUE_S_MIN, RESCUE_PICTURES * max(times_s, default=0.0))


def overlay_of(experiment: Experiment) -> Network:
    """The hops between awake devices: as channels where gossip broadcasts, and otherwise as links."""
    network = _without_sleepers(_without_peers_left_behind(experiment.topology))
    if experiment.slowed:
        network = _at_the_pace_of_degrades(network, experiment.slowed)
    if experiment.detours:
        network = _at_the_pace_of_detours(network, experiment)
    if network.channels:
        return _sparing_slow_media(network)
    return network


def _at_the_pace_of_degrades(overlay: Network, slowed: Mapping[Pair, LinkSpec]) -> Network:
    """Give each link its degraded specs. A channel gets its slowest pair's, because broadcasts reach all."""
    links = tuple(
        replace(link, forward=slowed[link.a, link.b], backward=slowed[link.b, link.a])
        if (link.a, link.b) in slowed
        else link
        for link in overlay.links
    )
    channels = tuple(
        replace(channel, spec=max((slowed.get(pair, channel.spec) for pair in channel.pairs), key=packet_s))
        for channel in overlay.channels
    )
    return replace(overlay, links=links, channels=channels)


def _at_the_pace_of_detours(overlay: Network, experiment: Experiment) -> Network:
    """Join two peers by a link like the backup link over which a failure can route their messages.

    At the pace of their own hop, they would fill that backup link with repetitions.
    """
    network = experiment.topology.network
    hops = hops_of(network)
    _, *routers = routers_of(network, experiment.detours)
    slowed: dict[frozenset[str], Link] = {}
    for a, b in overlay.edges():
        crossed = [hops[pair] for router in routers for pair in router.pairs(a, b)]
        medium, spec = max(crossed, key=lambda hop: packet_s(hop.spec), default=hops[a, b])
        if packet_s(spec) > BACKUP_RATIO * packet_s(hops[a, b].spec):
            if isinstance(medium, Channel):
                spec = replace(spec, duty_cycle_ratio=medium.duty_cycle_ratio)
            slowed[frozenset((a, b))] = Link(a=a, b=b, forward=spec, backward=spec)
    links = {frozenset((link.a, link.b)): link for link in overlay.links} | slowed
    channels = narrowed(overlay.channels, lambda _, pair: frozenset(pair) not in slowed)
    return replace(overlay, links=tuple(links.values()), channels=channels, fallbacks=())


def _without_peers_left_behind(topology: Topology) -> Network:
    """A moving device that is planned for its fallback gossips only with its neighbours on that.

    Once it has left the mesh, its messages to all other peers would be routed over that fallback, and use up
    its duty cycle. A peer that has no other way to the sink stays a peer.
    """
    network = topology.planned
    movers = {device.name for device in network.devices if device.track and device.track.moves}
    leaving = movers & {hop.sender for hop in network.fallbacks if hop.slowdown_ratio > 1}
    if not leaving:
        return network
    with_fallback = {(hop.sender, hop.target) for hop in network.fallbacks}
    lost = {
        pair
        for channel in network.channels
        if channel.signal
        for pair in channel.pairs
        if not leaving.isdisjoint(pair) and pair not in with_fallback
    }
    reached = hops_from([pair for pair in network.edges() if pair not in lost], topology.sink, network.leaves)
    dropped = {(a, b) for a, b in lost if a in reached and b in reached}
    return replace(network, channels=narrowed(network.channels, lambda _, pair: pair not in dropped))


def _sparing_slow_media(network: Network) -> Network:
    """Treat a device's hops on a channel as links if it also has a much slower medium.

    A broadcast leaves on all media that a device uses. A hub with neighbours on Wi-Fi and on LoRa would
    either flood LoRa or slow Wi-Fi down to its pace. So it uses unicast on Wi-Fi, where a copy for each
    member takes far less time.
    """
    slowest_s = {device.name: 0.0 for device in network.devices}
    for channel in network.channels:
        control_s = channel.spec.airtime_s(CONTROL_BYTES) / channel.pacing_ratio
        for device in channel.members:
            slowest_s[device] = max(slowest_s[device], control_s)
    for link in network.links:
        for device, spec in ((link.a, link.forward), (link.b, link.backward)):
            slowest_s[device] = max(slowest_s[device], spec.airtime_s(CONTROL_BYTES) / spec.pacing_ratio)
    links = {frozenset((link.a, link.b)): link for link in network.links}
    hops = hops_of(network)
    channels: list[Channel] = []
    for channel in network.channels:
        limit_s = SPEED_RATIO_MAX * channel_turn_s(channel)
        spec = replace(channel.spec, duty_cycle_ratio=channel.duty_cycle_ratio)
        pairs = []
        for a, b in channel.pairs:
            if max(slowest_s[a], slowest_s[b]) <= limit_s:
                pairs.append((a, b))
            elif frozenset((a, b)) not in links or hops[a, b].medium.name == channel.name:
                # A pair has one link at most, which is like the medium that its unicasts use.
                links[frozenset((a, b))] = Link(a=a, b=b, forward=spec, backward=spec)
        if pairs:
            channels.append(replace(channel, pairs=tuple(pairs)))
    return replace(network, links=tuple(links.values()), channels=tuple(channels), fallbacks=())


def _without_sleepers(network: Network) -> Network:
    asleep = frozenset(network.sleepers)
    if not asleep:
        return network
    links = tuple(link for link in network.links if asleep.isdisjoint((link.a, link.b)))
    channels = narrowed(network.channels, lambda _, pair: asleep.isdisjoint(pair))
    return replace(network, links=links, channels=channels)


def _memory_bytes(experiment: Experiment) -> int:
    """The default memory for copies: large enough for the full queues of all sources.

    A node never fetches an item twice. If it evicted one that its origin still holds, the item could no
    longer pass through it.
    """
    return max(experiment.default_capacity(GossipConfig(()).memory_bytes), experiment.all_queues_bytes)


def _quotas_bytes(experiment: Experiment) -> dict[str, int]:
    """How many bytes a birdhouse keeps for each source.

    The quota is the size of the source's own queue, so copies do not extend that queue. Sleepers have no
    quota, because they hand their observations over.
    """
    return {name: experiment.queue_bytes(name) for name in experiment.sources if name not in experiment.sleep}


def _uplinks(
    experiment: Experiment, options: GossipOptions, sizes: Mapping[str, int]
) -> dict[str, tuple[Uplink, ...]]:
    """Each sleeper's neighbours that can reach the sink: the next hop of its route, then the nearest."""
    if not experiment.sleep:
        return {}
    network = experiment.topology.network
    sink = experiment.topology.sink
    router = Router(network)
    leaves = network.leaves
    hops = _hop_specs(experiment)
    distance = hops_from(network.edges(), sink, leaves)
    uplinks = {}
    for device in experiment.sleep:
        next_hop = router.next_hop(device, sink)
        part_bytes = sizes.get(device, PART_SIZES[0])
        peers = [peer for peer in hops[device] if peer in distance and peer not in leaves]
        peers.sort(key=lambda peer: (distance[peer], peer))
        if next_hop is not None and next_hop in peers:
            peers.remove(next_hop)
            peers.insert(0, next_hop)
        uplinks[device] = tuple(
            uplink_to(peer, hops[device][peer], hops[peer][device], part_bytes, options) for peer in peers
        )
    return uplinks


def _hop_specs(experiment: Experiment) -> dict[str, dict[str, LinkSpec]]:
    """The spec of each hop, by sender and receiver. Its delay includes the wait for the receiver."""
    network = experiment.topology.network
    waits_s = receive_waits_s(network)
    hop_specs: dict[str, dict[str, LinkSpec]] = {device.name: {} for device in network.devices}
    for (a, b), (medium, spec) in hops_of(network).items():
        planned = experiment.slowed.get((a, b), medium.spec if isinstance(medium, Channel) else spec)
        if isinstance(medium, Channel):
            planned = replace(planned, duty_cycle_ratio=medium.duty_cycle_ratio)
        hop_specs[a][b] = replace(
            planned, delay_ms=planned.delay_ms + 1e3 * waits_s.get((b, medium.name), 0.0)
        )
    return hop_specs


def _eager_max(peers: Iterable[str], neighbours: Mapping[str, tuple[str, ...]]) -> int:
    """The limit on eager peers: the default, plus one for each peer that has few neighbours.

    In a dense network a refused peer joins the tree elsewhere. A hub's leaves cannot, and would get and send
    every item by repair.
    """
    default_max = GossipConfig(neighbours=()).eager_max
    sparse_peers = [peer for peer in peers if len(neighbours[peer]) <= default_max]
    return default_max + len(sparse_peers)


def peers_of(experiment: Experiment) -> tuple[dict[str, tuple[str, ...]], dict[str, frozenset[str]]]:
    """Each device's peers, and those of them that it reaches by broadcast.

    A roaming station's peers are the access points. It uses unicast, which follows its handovers.
    """
    network = overlay_of(experiment)
    cells = cells_of(experiment.spec, experiment.topology)
    neighbours = network.neighbours()
    stations: set[str] = set()
    if cells is not None:
        stations = {station for station, _ in cells.coverages}
        # Drop every pair with a station, unless the other device is one of its access points.
        served = {*cells.coverages, *((b, a) for a, b in cells.coverages)}
        for a, peers in neighbours.items():
            neighbours[a] = tuple(b for b in peers if (a, b) in served or stations.isdisjoint((a, b)))
    heard = {device: set[str]() for device in neighbours}
    for channel in network.channels:
        for a, b in channel.pairs:
            if a not in stations and b not in stations:
                heard[a].add(b)
                heard[b].add(a)
    return neighbours, {device: frozenset(peers) for device, peers in heard.items()}


def direct_neighbours(experiment: Experiment) -> dict[str, frozenset[str]]:
    """The devices that each device reaches without a route.

    Roaming stations are left out, because they may use only the access point that routes lead through.
    """
    cells = cells_of(experiment.spec, experiment.topology)
    stations = {station for station, _ in cells.coverages} if cells else set()
    return {
        device: frozenset() if device in stations else frozenset(peers) - stations
        for device, peers in experiment.topology.network.neighbours().items()
    }


def reach_of(
    neighbours: Mapping[str, Iterable[str]], heard: Mapping[str, frozenset[str]]
) -> dict[str, frozenset[str]]:
    """For each device that broadcasts, the other such devices that receive it, on a channel or a link."""
    reach: dict[str, frozenset[str]] = {}
    for device, peers in neighbours.items():
        if heard[device]:
            reach[device] = frozenset(peer for peer in peers if heard[peer])
    return reach
