"""The route of a pair: the processes that must run, and the hops between them.

A *pair* is one observation and one subscriber.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from functools import cached_property
from itertools import pairwise
from math import inf
from typing import NamedTuple

from topologies.manifest import LinkInfo
from topologies.metrics.failures.outages import Outage
from topologies.metrics.ledger.outage_index import CUTTING_FAULTS, OutageIndex, Timeline, stops
from topologies.metrics.ledger.reachability import DevicePath, Reachability, spec_of
from topologies.metrics.ledger.resources import Resource, Resources
from underlay.faults.verb import Pair
from underlay.network import CABLE_PROFILES
from underlay.support.intervals import Period
from underlay.tracing.trace import NODES

_SMALL_PACKET_BYTES = 100


class Host(NamedTuple):
    """A process that handles the observation."""

    device: str
    process: str = NODES
    replaceable: bool = False
    """Whether another can take over, as among several gateways."""


class Leg(NamedTuple):
    """A part of the journey, from one process to the next."""

    start: Host
    end: Host
    relayed: bool = False
    """Whether the devices in between handle the observation too, and do not just forward packets."""
    answered: bool = True
    """Whether anything has to travel back."""


class Route:
    """The hosts and hops of some legs, along the paths that the routers used."""

    def __init__(self, legs: Iterable[tuple[Leg, DevicePath]], routes: Routes) -> None:
        self._routes = routes
        self.hosts: dict[str, Host] = {}
        self.forward: dict[Pair, LinkInfo] = {}
        self.hops: dict[Pair, LinkInfo] = {}
        """`forward`, and the hops back where answers matter."""
        self._legs = list(legs)
        self.legs = tuple(leg for leg, _ in self._legs)
        self.paths = tuple(path for _, path in self._legs)
        media = routes.reachability.media
        for leg, path in self._legs:
            self.hosts |= {host.device: host for host in (leg.start, leg.end)}
            if leg.relayed:
                for device in path[1:-1]:
                    self.hosts.setdefault(device, Host(device, replaceable=True))
            for a, b in pairwise(path):
                self.forward[a, b] = self.hops[a, b] = media[a, b]
                if leg.answered:
                    self.hops[b, a] = media[b, a]

    def host_hit_by(self, outage: Outage) -> Host | None:
        """The process on an outage's device. Of a broker and a client there, it is the one that stops."""
        ends = [host for leg in self.legs for host in (leg.start, leg.end) if host.device == outage.subject]
        stopped = [host for host in ends if stops(outage, host.process)]
        return min(stopped, key=lambda host: host.replaceable, default=self.hosts.get(outage.subject))

    def outages(self, start_s: float, end_s: float) -> Iterator[Outage]:
        return (outage for timeline in self.timelines for outage in timeline.during(start_s, end_s))

    @cached_property
    def timelines(self) -> list[Timeline]:
        """The outages of each device and hop that ever had any."""
        devices = dict.fromkeys(self.hosts)
        for hop in self.hops:
            devices |= dict.fromkeys(hop)
        places: list[str | Pair] = [*devices, *self.hops]
        return [timeline for timeline in map(self._routes.outage_index.at, places) if timeline.outages]

    @cached_property
    def limits(self) -> dict[Resource, list[Period]]:
        """The resources on the route that were ever saturated, with those periods."""
        resources = self._routes.resources
        needed = [
            resource for hop, medium in self.hops.items() for resource in resources.of_hop(medium, *hop)
        ]
        needed += [Resource(kind, device) for device in self.hosts for kind in ("processor", "disk")]
        return {
            resource: resources.at_limit[resource] for resource in needed if resource in resources.at_limit
        }

    @cached_property
    def round_trip_s(self) -> float:
        """The round-trip time of a small packet on the first leg."""
        media = self._routes.reachability.media
        _, path = self._legs[0]
        return sum(
            _hop_s(media[a, b], _SMALL_PACKET_BYTES) + _hop_s(media[b, a], _SMALL_PACKET_BYTES)
            for a, b in pairwise(path)
        )

    @cached_property
    def slowest_hop(self) -> Pair | None:
        """The hop that takes longest for a small packet."""
        return max(self.hops, key=lambda hop: _hop_s(self.hops[hop], _SMALL_PACKET_BYTES), default=None)

    def transit(self, size_bytes: int) -> tuple[float, Pair | None]:
        """The time that an observation needs on the first leg's idle route, and the slowest hop."""
        _, path = self._legs[0]
        hops = {hop: self.forward[hop] for hop in pairwise(path)}
        if not hops:
            return 0.0, None
        delay_s = sum(medium.delay_ms for medium in hops.values()) / 1000
        # Packets cross the hops in a pipeline, so only the longest sending time counts.
        sending_s = max(spec_of(medium).airtime_s(size_bytes) for medium in hops.values())
        return delay_s + sending_s, max(hops, key=lambda hop: _hop_s(hops[hop], size_bytes))


class Routes:
    """Finds the route of some legs at a given time. Equal routes share one object and its cached results."""

    def __init__(
        self,
        reachability: Reachability,
        outage_index: OutageIndex,
        resources: Resources,
        convergence_s: float | None,
    ) -> None:
        self.reachability = reachability
        self.outage_index = outage_index
        self.resources = resources
        self.convergence_s = inf if convergence_s is None else convergence_s
        self._known: dict[tuple[tuple[Leg, DevicePath], ...], Route] = {}
        self._by_epochs: dict[tuple[tuple[Leg, ...], tuple[int, ...]], Route] = {}

    def at(self, legs: tuple[Leg, ...], *times_s: float) -> Route:
        """The routes that the routers used at these times, which lag behind the faults."""
        epoch = self.reachability.epoch
        return self._in_epochs(legs, tuple([epoch(t_s - self.convergence_s) for t_s in times_s]))

    def before(self, legs: tuple[Leg, ...], t_s: float) -> Route:
        """The route that had adapted to all changes of the network but the last one up to `t_s`."""
        return self._in_epochs(legs, (max(0, self.reachability.epoch(t_s) - 1),))

    def after(self, legs: tuple[Leg, ...], t_s: float) -> Route:
        """The route once it has adapted to the faults up to `t_s`."""
        return self._in_epochs(legs, (self.reachability.epoch(t_s),))

    def _in_epochs(self, legs: tuple[Leg, ...], epochs: tuple[int, ...]) -> Route:
        reachability = self.reachability
        route = self._by_epochs.get((legs, epochs))
        if route:
            return route
        paths = (
            (leg, reachability.last_route(leg.start.device, leg.end.device, epoch))
            for epoch in epochs
            for leg in legs
        )
        key = tuple(dict.fromkeys(paths))
        if key not in self._known:
            self._known[key] = Route(key, self)
        return self._by_epochs.setdefault((legs, epochs), self._known[key])

    def is_cabled(self, a: str, b: str) -> bool:
        """Whether a cable joins two devices. It needs no route repair when it returns."""
        medium = self.reachability.media.get((a, b))
        return medium is not None and not medium.channel and medium.profile in CABLE_PROFILES

    def hops_at(self, device: str) -> list[Pair]:
        """The hops from and to a device."""
        peers = self.reachability.neighbours[device]
        return [hop for peer in peers for hop in ((device, peer), (peer, device))]

    def cuts(self, route: Route, t_s: float) -> list[Outage]:
        """The outages that together blocked every detour of a route at `t_s`."""
        ends = dict.fromkeys((leg.start.device, leg.end.device) for leg in route.legs)
        places = (place for a, b in ends for place in self.reachability.breaks(a, b, t_s))
        outages = (outage for place in places for outage in self.outage_index.at(place).during(t_s, t_s))
        return [outage for outage in outages if outage.kind in ("crash", *CUTTING_FAULTS)]

    def connected(self, legs: tuple[Leg, ...], t_s: float) -> bool:
        """Whether each stage of the journey had a path. Legs between the same processes are one stage."""
        path = self.reachability.route
        stages = dict[tuple[str, str], bool]()
        for start, end, _, answered in legs:
            stage = (start.process, end.process)
            if stages.get(stage):
                continue
            has_path = bool(path(start.device, end.device, t_s))
            if has_path and answered:
                has_path = bool(path(end.device, start.device, t_s))
            stages[stage] = has_path
        return all(stages.values())

    def is_blocked_by(self, legs: tuple[Leg, ...], outage: Outage) -> bool:
        """Whether an outage leaves a journey no way, in a network without other faults."""
        fault = self.outage_index.verb(outage)
        cut = frozenset(fault.hops(self.reachability.network) if fault and fault.cuts else ())
        alternatives: defaultdict[tuple[str, str], list[bool]] = defaultdict(list)
        for leg in legs:
            is_open = self._is_open(leg, outage, cut)
            if leg.start.replaceable or leg.end.replaceable:
                alternatives[leg.start.process, leg.end.process].append(is_open)
            elif not is_open:
                return True
        return not all(map(any, alternatives.values()))

    def _is_open(self, leg: Leg, outage: Outage, cut: frozenset[Pair]) -> bool:
        if any(
            host.device == outage.subject and stops(outage, host.process) for host in (leg.start, leg.end)
        ):
            return False
        is_down = outage.kind == "crash" or (leg.relayed and stops(outage, NODES))
        down = frozenset([outage.subject] if is_down else ())
        has_route = self.reachability.has_route_without
        start, end = leg.start.device, leg.end.device
        return has_route(start, end, down, cut) and (not leg.answered or has_route(end, start, down, cut))


def _hop_s(medium: LinkInfo, size_bytes: int) -> float:
    return medium.delay_ms / 1000 + spec_of(medium).airtime_s(size_bytes)
