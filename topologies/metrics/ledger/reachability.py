"""Replays a run's faults and motion, to tell which route two devices had at any time."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping
from functools import cached_property, lru_cache
from itertools import groupby, pairwise
from math import inf
from operator import attrgetter
from typing import NamedTuple

from msgspec.structs import replace

from topologies.manifest import LinkInfo, Manifest
from topologies.metrics.records.faults import AppliedFault
from topologies.metrics.records.trace_data import TraceData
from underlay.faults import Crash
from underlay.faults.state import NetworkState
from underlay.faults.verb import Pair
from underlay.links.link import LinkSpec
from underlay.network import Device, Link, Network
from underlay.paths.routes import Router, Transmissions, hop_weight
from underlay.radio.sensing import within_hops
from underlay.support.intervals import gaps

DevicePath = tuple[str, ...]
"""The devices from one end to the other. Empty if there is no path."""
_ROUTERS_KEPT = 64
_ISLAND_MAX = 32


class _Epoch(NamedTuple):
    """The state of the network from `start_s` until the next epoch."""

    start_s: float
    down: frozenset[str]
    """The devices without power."""
    cut: frozenset[Pair]
    """The hops that pass nothing."""
    transmissions: Transmissions
    """The transmission counts of moving hops."""


class _RangeChange(NamedTuple):
    t_s: float
    hop: Pair
    in_range: bool


class _SignalChange(NamedTuple):
    t_s: float
    counts: Transmissions


class Reachability:
    """Finds the route between two devices at any time of the run.

    Time is divided into *epochs*, in which no hop opens, closes or changes weight. Routes are computed on
    demand and cached for each epoch.
    """

    def __init__(self, trace: TraceData) -> None:
        self._trace = trace
        self._routes: dict[tuple[int, str, str], DevicePath] = {}
        self._last_routes: dict[tuple[int, str, str], DevicePath] = {}
        self._breaks: dict[tuple[int, str, str], list[str | Pair]] = {}
        self._cut_off_s: dict[tuple[str, tuple[str, ...]], float] = {}
        self._epoch_router = lru_cache(_ROUTERS_KEPT)(self._new_epoch_router)
        self._router_without = lru_cache(_ROUTERS_KEPT)(self._new_router_without)
        self._permanent_router = lru_cache(_ROUTERS_KEPT)(self._new_permanent_router)

    @cached_property
    def network(self) -> Network:
        fixed = self._trace.sightings.transmissions.get(None, {})
        counts = tuple((a, b, count) for (a, b), count in fixed.items())
        return replace(network_of(self._trace.manifest), transmissions=counts)

    @cached_property
    def media(self) -> dict[Pair, LinkInfo]:
        """The link or channel of each hop, with the values of that direction."""
        return media_of(self._trace.manifest, self._trace.sightings.media)

    @cached_property
    def neighbours(self) -> dict[str, tuple[str, ...]]:
        return self.network.neighbours()

    @cached_property
    def leaves(self) -> frozenset[str]:
        return self.network.leaves

    def senses(self, device: str, sender: str, channel: LinkInfo) -> bool:
        """Whether a device senses a sender's frames on a channel, in the healthy network."""
        return within_hops(device, sender, channel.sensing_hops, self._hearers[channel.name].__getitem__)

    def sensed_by(self, device: str, channel: LinkInfo) -> set[str]:
        """The members of a channel within a device's sensing range, itself included."""
        hearers = self._hearers[channel.name]
        sensed = {device}
        for _ in range(channel.sensing_hops):
            sensed = sensed.union(*(hearers[member] for member in sorted(sensed)))
        return sensed

    @cached_property
    def _hearers(self) -> defaultdict[str, defaultdict[str, set[str]]]:
        """By channel and member: its neighbours and bystanders on that channel."""
        hearers: defaultdict[str, defaultdict[str, set[str]]] = defaultdict(lambda: defaultdict(set))
        for pair in self._trace.manifest.links:
            if pair.channel:
                hearers[pair.name][pair.a].add(pair.b)
                hearers[pair.name][pair.b].add(pair.a)
        for name, pairs in self._trace.manifest.bystanders.items():
            for a, b in pairs:
                hearers[name][a].add(b)
                hearers[name][b].add(a)
        return hearers

    def epoch(self, t_s: float) -> int:
        """Epoch 0, before the start of the run, is the healthy network."""
        return bisect_right(self._epoch_starts_s, t_s) - 1

    def route(self, source: str, target: str, t_s: float) -> DevicePath:
        """The shortest route at a time."""
        return self._route(self.epoch(t_s), source, target)

    def has_route_without(self, source: str, target: str, down: frozenset[str], cut: frozenset[Pair]) -> bool:
        """Whether the healthy network has a route that avoids some devices and hops."""
        healthy = self._route(0, source, target)
        if down.isdisjoint(healthy) and cut.isdisjoint(pairwise(healthy)):
            return bool(healthy)
        if source in down or target in down:
            return False
        return bool(self._router_without(down, cut).path(source, target))

    def last_route(self, source: str, target: str, epoch: int) -> DevicePath:
        """The route in an epoch, or else the last one before."""
        earlier = epoch
        while True:
            route = self._last_routes.get((earlier, source, target)) or self._route(earlier, source, target)
            if route or earlier == 0:
                break
            earlier -= 1
        self._last_routes[epoch, source, target] = route
        return route

    def breaks(self, source: str, target: str, t_s: float) -> list[str | Pair]:
        """The failed devices and hops that separate `source` from `target`.

        Repairing any one restores a path.
        """
        epoch = self.epoch(t_s)
        if source in self._epochs[epoch].down or self._route(epoch, source, target):
            return []
        if (epoch, source, target) not in self._breaks:
            reached, broken = self._explore(source, target, self._epochs[epoch])
            breaks = [place for place in broken if self._leads_on(epoch, place, target)]
            # Cache the answer for every device that was reached. A leaf's answer applies only to itself.
            alike = [source] if source in self.leaves else reached
            self._breaks |= {(epoch, device, target): breaks for device in alike}
        return self._breaks[epoch, source, target]

    def _explore(self, source: str, target: str, state: _Epoch) -> tuple[list[str], list[str | Pair]]:
        """Search breadth-first from the source.

        Returns the devices that it reaches, and each place where a single failure stops the search.
        """
        reached = [source]
        seen = {source}
        broken: dict[str | Pair, None] = {}
        for device in reached:
            for peer in self.neighbours[device]:
                is_dead_end = peer in self.leaves and peer != target
                if peer in seen or is_dead_end:
                    continue
                is_peer_up = peer not in state.down
                is_hop_open = (device, peer) not in state.cut
                if is_peer_up and is_hop_open:
                    seen.add(peer)
                    reached.append(peer)
                elif is_peer_up:
                    broken[device, peer] = None
                elif is_hop_open:
                    broken[peer] = None
        return reached, list(broken)

    def _leads_on(self, epoch: int, gap: str | Pair, target: str) -> bool:
        """Whether the target can be reached from the far side of a failed device or hop."""
        cut = self._epochs[epoch].cut
        if isinstance(gap, tuple):
            _, receiver = gap
            beyond = [receiver]
        else:
            beyond = [b for b in self.neighbours[gap] if (gap, b) not in cut]
        return any(
            self._route(epoch, device, target)
            for device in beyond
            if device == target or device not in self.leaves
        )

    def cut_off_s(self, source: str, targets: tuple[str, ...]) -> float:
        """The time from which permanent faults cut `source` off from all targets; inf if they never do."""
        if (source, targets) not in self._cut_off_s:
            times_s = self._permanent_times_s

            def separated(t_s: float) -> bool:
                router = self._permanent_router(t_s)
                return not any(router.route(source, target) for target in targets)

            # Permanent faults only accumulate, so a binary search finds the first time without a route.
            index = bisect_left(times_s, True, key=separated)
            self._cut_off_s[source, targets] = times_s[index] if index < len(times_s) else inf
        return self._cut_off_s[source, targets]

    def _route(self, epoch: int, source: str, target: str) -> DevicePath:
        key = epoch, source, target
        if key not in self._routes:
            self._routes[key] = self._search(epoch, source, target)
        return self._routes[key]

    def _search(self, epoch: int, source: str, target: str) -> DevicePath:
        """Find the route in an epoch.

        A full search is slow in a large network, so two shortcuts come first: the healthy route is intact, or
        the ends are obviously disconnected.
        """
        if epoch:
            state = self._epochs[epoch]
            healthy = self._route(0, source, target)
            is_intact = state.down.isdisjoint(healthy) and state.cut.isdisjoint(pairwise(healthy))
            if is_intact and not state.transmissions:
                return healthy
            if source in state.down or target in state.down or self._on_island(source, target, state):
                return ()
        return tuple(self._epoch_router(epoch).path(source, target) or ())

    def _on_island(self, source: str, target: str, state: _Epoch) -> bool:
        """Whether the source reaches only a few devices, and the target is not among them."""
        reached = [source]
        for device in reached:
            for peer in self.neighbours[device]:
                if peer not in state.down and (device, peer) not in state.cut and peer not in reached:
                    if peer == target or len(reached) == _ISLAND_MAX:
                        return False
                    reached.append(peer)
        return True

    @cached_property
    def _healthy(self) -> Router:
        return Router(self.network)

    def _new_epoch_router(self, epoch: int) -> Router:
        state = self._epochs[epoch]
        return self._healthy.without(state.down, state.cut, state.transmissions)

    def _new_router_without(self, down: frozenset[str], cut: frozenset[Pair]) -> Router:
        return self._healthy.without(down, cut | self._epochs[0].cut)

    def _new_permanent_router(self, t_s: float) -> Router:
        down_since_s, cut_since_s = self._permanent
        down = [device for device, since_s in down_since_s.items() if since_s <= t_s]
        cut = [hop for hop, since_s in cut_since_s.items() if since_s <= t_s]
        return self._healthy.without(down, cut)

    @cached_property
    def _permanent_times_s(self) -> list[float]:
        down_since_s, cut_since_s = self._permanent
        return sorted({*down_since_s.values(), *cut_since_s.values()})

    @cached_property
    def _permanent(self) -> tuple[dict[str, float], dict[Pair, float]]:
        """The permanently failed devices and the permanently cut hops, each with the time of its failure."""
        faults = self._trace.faults
        state = NetworkState(self.network)
        numbers = [state.apply(applied.fault, applied.number, applied.ends).number for applied in faults]
        down: dict[str, float] = {}
        cut: dict[Pair, float] = {}
        for a, b, periods_in_range in self._trace.schedule.contacts:
            if not periods_in_range:
                cut[a, b] = cut[b, a] = 0.0
        finally_cut = set(state.cut)
        lasting = NetworkState(self.network)
        # Replay only the faults that never end. In each merge the right side wins, which keeps the earliest
        # time.
        for applied, number in zip(faults, numbers, strict=True):
            separates = isinstance(applied.fault, Crash) or applied.fault.cuts
            never_ends = applied.until_s is None and number in state.holds
            if never_ends and separates:
                lasting.apply(applied.fault)
                down = dict.fromkeys(lasting.down, applied.t_s) | down
                cut = {hop: applied.t_s for hop in lasting.cut if hop in finally_cut} | cut
        return down, cut

    @cached_property
    def _epoch_starts_s(self) -> list[float]:
        return [epoch.start_s for epoch in self._epochs]

    @cached_property
    def _epochs(self) -> list[_Epoch]:
        """All epochs in order of time. Epoch 0 is the healthy network."""
        unused = frozenset(self._unused_hops())
        counts: Transmissions = {}
        epochs = [_Epoch(start_s=-inf, down=frozenset(), cut=unused, transmissions=counts)]
        state = NetworkState(self.network)
        out_of_range: dict[Pair, None] = {}
        measured = self._trace.sightings.transmissions
        changes: list[AppliedFault | _RangeChange | _SignalChange] = [
            *self._trace.faults,
            *self._range_changes(),
        ]
        changes += (_SignalChange(t_s, by_hop) for t_s, by_hop in measured.items() if t_s is not None)
        for t_s, simultaneous in groupby(sorted(changes, key=attrgetter("t_s")), attrgetter("t_s")):
            for change in simultaneous:
                if isinstance(change, AppliedFault):
                    state.apply(change.fault, change.number, change.ends)
                elif isinstance(change, _SignalChange):
                    counts = {**counts, **change.counts}
                elif change.in_range:
                    del out_of_range[change.hop]
                else:
                    out_of_range[change.hop] = None
            down = frozenset(state.down)
            cut = frozenset((*state.cut, *out_of_range)) | unused
            latest = epochs[-1]
            if down != latest.down or cut != latest.cut or counts is not latest.transmissions:
                epochs.append(_Epoch(t_s, down, cut, counts))
        return epochs

    def _unused_hops(self) -> Iterator[Pair]:
        """The hops that roaming never uses.

        A station hears all its neighbours, but has routes only through the access points that it joins.
        """
        for station, records in self._trace.associations.items():
            joined = {record.get("access_point") for record in records}
            for peer in self.neighbours[station]:
                if peer not in joined:
                    yield from ((station, peer), (peer, station))

    def _range_changes(self) -> Iterator[_RangeChange]:
        duration_s = self._trace.manifest.duration_s
        for a, b, near in self._trace.schedule.contacts:
            for start_s, end_s in gaps(near, 0.0, duration_s):
                for hop in ((a, b), (b, a)):
                    yield _RangeChange(start_s, hop, in_range=False)
                    if end_s < duration_s:
                        yield _RangeChange(end_s, hop, in_range=True)


def media_of(manifest: Manifest, used: Mapping[Pair, Collection[str]] | None = None) -> dict[Pair, LinkInfo]:
    """The medium of each hop. Of several, it is the slowest that the hop has `used`, or else the fastest."""
    used = used or {}
    media: dict[Pair, LinkInfo] = {}
    for link in manifest.links:
        back = link
        if link.back is not None:
            rate_kbps, delay_ms, loss_ratio = link.back
            back = replace(link, rate_kbps=rate_kbps, delay_ms=delay_ms, loss_ratio=loss_ratio)
        if link.measured_loss is not None:
            back = replace(back, measured_loss=link.measured_loss[::-1])
        for hop, medium in (((link.a, link.b), link), ((link.b, link.a), back)):
            if hop in used and medium.name not in used[hop]:
                continue
            choose = max if hop in used else min
            media[hop] = choose(media[hop], medium, key=_weight) if hop in media else medium
    return media


def _weight(medium: LinkInfo) -> float:
    return hop_weight(spec_of(medium))


def network_of(manifest: Manifest) -> Network:
    """The graph of a run. Each pair of a channel becomes a link."""
    media = media_of(manifest)
    devices = tuple(
        Device(
            device.name, avoid_transit=device.avoid_transit, forwards=device.forwards, uplinks=device.uplinks
        )
        for device in manifest.devices
    )
    links = (Link(a, b, spec_of(media[a, b]), spec_of(media[b, a])) for a, b in media if a < b)
    return Network(devices, tuple(links))


def mean_loss_ratio(medium: LinkInfo) -> float:
    """The loss of a hop of `media_of`, whether it was set or measured."""
    if medium.measured_loss:
        return max(medium.loss_ratio, medium.measured_loss[0])
    return medium.loss_ratio


def spec_of(medium: LinkInfo) -> LinkSpec:
    elided_bytes = int(dict(medium.other_keys).get("elided_bytes", 0))
    framing = medium.mtu_bytes, medium.overhead_bytes, elided_bytes
    duty = medium.duty_cycle_ratio or 1.0, medium.duty_cycle_period_s or 0.0
    return _spec(medium.rate_kbps, medium.delay_ms, medium.loss_ratio, duty, framing)


@lru_cache(maxsize=1024)
def _spec(
    rate_kbps: float | None,
    delay_ms: float,
    loss: float,
    duty: tuple[float, float],
    framing: tuple[int, int, int],
) -> LinkSpec:
    mtu_bytes, overhead, elided = framing
    duty_cycle_ratio, duty_cycle_period_s = duty
    return LinkSpec(
        rate_kbps or inf,
        delay_ms,
        loss_ratio=loss,
        mtu_bytes=mtu_bytes,
        overhead_bytes=overhead,
        duty_cycle_ratio=duty_cycle_ratio,
        duty_cycle_period_s=duty_cycle_period_s,
        elided_bytes=elided,
    )
