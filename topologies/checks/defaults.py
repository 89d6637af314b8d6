"""Warns where a default that the spec did not ask for can decide which architecture wins."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import pairwise
from math import prod

from edge.gossip.config import GossipConfig
from topologies.planning.airtime import shown_s, typical_bytes
from topologies.planning.experiment import Experiment
from topologies.planning.pace import PACKET_BYTES, paces
from topologies.spec.architectures.star import QUEUE_BYTES
from topologies.spec.graph import hops_from
from underlay.link import LinkSpec
from underlay.routes import Router
from underlay.wording import abridged_list

NOTICEABLE_S = 1.0
"""A shorter set-up is not worth a warning."""
DETOUR_RATIO, DETOUR_S_MIN = 4, 1.0
"""A link is too slow for the timers if it takes this many times the slowest that is in use, and this long."""
_TIMER_KEYS = {"star": "star.connect_timeout_s and star.keepalive_s", "caching": "caching.ack_timeout_s"}
SEGMENT_BYTES = 1500
SEGMENT_LOSS_RATIO = 0.2
"""From about this loss on, TCP spends most of its time in timeouts that double."""
_BUFFER_KEYS = {"star": "queue_bytes", "caching": "log_bytes", "gossip": "memory_bytes"}


def default_warnings(experiment: Experiment) -> Iterator[str]:
    if experiment.architecture == "star":
        yield from _set_up_warnings(experiment)
        yield from _segment_warnings(experiment)
    if experiment.protocol:
        yield from _neighbour_warnings(experiment)
    yield from _buffer_warnings(experiment)
    yield from _detour_warnings(experiment)
    yield from _direction_warnings(experiment)


def _neighbour_warnings(experiment: Experiment) -> Iterator[str]:
    """A protocol that works hop by hop expects its messages to take the link to the neighbour."""
    network = experiment.topology.network
    router = Router(network)
    pairs = ((a, b, router.next_hop(a, b)) for a, peers in network.neighbours().items() for b in peers)
    detours = [f"{a} → {b} through {via}" for a, b, via in pairs if via not in (b, None)]
    if detours:
        yield (
            "ctx.send follows the routes, which avoid some links between neighbours "
            f"({abridged_list(detours, 2)}); ctx.broadcast uses every link"
        )


def _set_up_warnings(experiment: Experiment) -> Iterator[str]:
    """TCP's handshake and MQTT's take a round trip each. The other architectures push or ask at once."""
    topology, warmup_s = experiment.topology, experiment.spec.warmup_s
    found = paces(topology.network, list(experiment.sources), [topology.hub])
    set_up_s = 2 * max(pace.round_trip_s for pace in found.values())
    if set_up_s > max(warmup_s, NOTICEABLE_S):
        yield (
            f"connecting to the broker takes at least {shown_s(set_up_s)}, longer than "
            f"warmup_s = {warmup_s:g}, so the latency of the first observations includes it"
        )


def _segment_warnings(experiment: Experiment) -> Iterator[str]:
    """TCP's segments are as large as on Ethernet. Gossip's parts shrink where fragments are lost."""
    network, hub = experiment.topology.network, experiment.topology.hub
    media = {(link.a, link.b): link.forward for link in network.links}
    media |= {(link.b, link.a): link.backward for link in network.links}
    for channel in network.channels:
        media |= {
            hop: channel.spec for pair in channel.pairs for hop in (pair, pair[::-1]) if hop not in media
        }
    if all(spec.mtu_bytes >= SEGMENT_BYTES for spec in media.values()):
        return
    router, arriving = Router(network), {}
    for source, sensors in experiment.sources.items():
        if any(
            typical_bytes(each.kind, each.pictures, each.payload_bytes) > SEGMENT_BYTES for each in sensors
        ):
            specs = [media[hop] for hop in pairwise(router.path(source, hub) or ())]
            arriving[source] = prod(
                each.arrival_ratio(SEGMENT_BYTES) for each in specs if each.mtu_bytes < SEGMENT_BYTES
            )
    if arriving and arriving[worst := min(arriving, key=arriving.__getitem__)] < 1 - SEGMENT_LOSS_RATIO:
        yield (
            f"TCP sends the large observations of {worst} in packets of {SEGMENT_BYTES} bytes, and "
            f"{1 - arriving[worst]:.0%} of those lose a fragment on the way: it may stall at that loss_ratio"
        )


def _buffer_warnings(experiment: Experiment) -> Iterator[str]:
    """Warn if a fault lasts long enough to fill a buffer whose size the spec leaves to the architecture."""
    key = _BUFFER_KEYS.get(experiment.architecture)
    if key is None or getattr(experiment.options, key) is not None or not experiment.faults:
        return
    rates = [
        sum(typical_bytes(each.kind, each.pictures, each.payload_bytes) / each.period_s for each in sensors)
        for sensors in experiment.sources.values()
    ]
    own_bytes, gossip_bytes = (
        experiment.default_capacity(n) for n in (QUEUE_BYTES, GossipConfig(()).memory_bytes)
    )
    full_s = gossip_bytes / sum(rates) if key == "memory_bytes" else own_bytes / max(rates)
    begun_s = {timed.number: timed.at_s for timed in experiment.faults if timed.ends is None}
    lasting_s = (
        timed.at_s - begun_s[timed.ends]
        for timed in experiment.faults
        if timed.ends and timed.ends in begun_s
    )
    if max(lasting_s, default=0.0) > full_s:
        yield (
            f"the sensors fill {experiment.architecture}.{key} in {shown_s(full_s)}, sooner than a fault "
            f"ends; its default differs: star and caching keep {own_bytes / 1e6:g} MB of a birdhouse's own "
            f"observations, and gossip {gossip_bytes / 1e6:g} MB of everybody's"
        )


def _detour_warnings(experiment: Experiment) -> Iterator[str]:
    """The timers of star and caching follow the healthy routes, but a fault can move traffic elsewhere."""
    topology, keys = experiment.topology, _TIMER_KEYS.get(experiment.architecture)
    slow = [link for link in topology.network.links if _exchange_s(link.forward) > DETOUR_S_MIN]
    if not (keys and slow and experiment.faults):
        return
    router = Router(topology.network)
    routes = (router.path(source, topology.sink) or () for source in experiment.sources)
    used = {frozenset(hop) for route in routes for hop in pairwise(route)}
    specs = [link.forward for link in topology.network.links if frozenset((link.a, link.b)) in used]
    usual_s = max(map(_exchange_s, [*specs, *(each.spec for each in topology.network.channels)]), default=0.0)
    slowest = max(slow, key=lambda link: _exchange_s(link.forward))
    if _exchange_s(slowest.forward) > DETOUR_RATIO * usual_s:
        yield (
            f"the spare link {slowest.name} is much slower than the routes that the timers follow: if a "
            f"fault moves traffic onto it, little may arrive unless the spec sets {keys}"
        )


def _exchange_s(spec: LinkSpec) -> float:
    return 2e-3 * spec.delay_ms + spec.airtime_s(PACKET_BYTES) / spec.duty_cycle_ratio


def _direction_warnings(experiment: Experiment) -> Iterator[str]:
    """An added link takes its direction from the order of its devices, which may not be the one meant."""
    network, named = experiment.topology.network, [each.between for each in experiment.spec.link]
    uneven = [each for each in network.links if each.forward != each.backward and (each.a, each.b) in named]
    hops = hops_from(network.edges(), experiment.topology.sink) if uneven else {}
    for link in uneven:
        if hops[link.a] < hops[link.b]:
            yield (
                f"the link {link.name} has its uplink values from {link.a} to {link.b}, which leads away "
                f'from the sink; between = ["{link.b}", "{link.a}"] turns it round'
            )
