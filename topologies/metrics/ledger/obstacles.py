"""Measures how the network delayed a pair.

This module covers saturated resources, full queues, faults that add delay, NATs, and radios that listen only
at intervals. It leaves outages to `blockages`, and lost frames to `frame_loss`.

A *pair* is one observation and one subscriber. A `Case` is a pair that was generated and is not on time
(`flows`). Its *flow* is all observations from the same source to the same subscriber. A `DelayClaim` is the
seconds of a wait that one cause accounts for, and its `Finding` names that cause (`causes`).
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable, Mapping
from functools import cache, cached_property
from itertools import product
from math import ceil, floor, inf

from topologies.metrics.failures.outages import Outage
from topologies.metrics.ledger.blockages import Blockages
from topologies.metrics.ledger.causes import DelayClaim, Finding, by_fault, on_hop
from topologies.metrics.ledger.flows import Case
from topologies.metrics.ledger.frame_loss import FrameLoss, channel_keys, takes_capacity
from topologies.metrics.ledger.outage_index import CUTTING_FAULTS, Timeline
from topologies.metrics.ledger.resources import Resource
from topologies.metrics.ledger.routes import Route, Routes
from topologies.metrics.records.trace_data import TraceData
from underlay.access.transceiver import wait_max_s
from underlay.faults import CorruptFrames, Degrade, ReorderFrames
from underlay.faults.verb import Pair
from underlay.network import Device
from underlay.support.intervals import Period, length, within

_SLOWING = {"processor": "slow-device", "disk": "slow-disk"}


class Obstacles:
    """Works out how much of a wait the outages, resources and losses on a route account for."""

    def __init__(self, trace: TraceData, routes: Routes, patience_s: float, hop_by_hop: bool = False) -> None:
        """`patience_s` and `hop_by_hop` are those of the `Architecture`."""
        self._trace = trace
        self._routes = routes
        self.blockages = Blockages(trace, routes, patience_s, hop_by_hop)
        self.frame_loss = FrameLoss(trace, routes)
        self.aftermath_s = self.blockages.aftermath_s
        self._loss_around = cache(self._find_loss_around)
        self._limits_around = cache(self._find_limits_around)
        self._neighbourhood = cache(self._find_neighbourhood)

    def listen_windows(
        self, route: Route, wait_s: float, round_trips: int = 0, hop_round_trips: int = 0, idle_s: float = inf
    ) -> DelayClaim | None:
        """Claim the time that frames waited for radios that listen only at intervals.

        On average, a frame waits for half of its receiver's listen interval. The route back claims at most
        half of `wait_s`, because not every observation waits for an answer. Each of the `round_trips` waits
        in both directions. The `hop_round_trips` wait only at the device with the longest interval.

        A cellular radio stays connected for a while after sending, so answers do not wait for it. Neither
        does the observation, if `idle_s`, the time since the route's last use, is short enough.
        """
        if not self._listeners:
            return None
        waits_s: defaultdict[str, float] = defaultdict(float)
        round_trip_s: defaultdict[str, float] = defaultdict(float)
        back_left_s = wait_s / 2
        for hop, medium in route.hops.items():
            _, receiver = hop
            interval_s, tail_s = self._listeners.get((receiver, medium.name), (0.0, 0.0))
            if idle_s < tail_s:
                continue
            stays_connected = tail_s > 0
            if not stays_connected:
                waits_s[receiver] += round_trips * interval_s / 2
                round_trip_s[receiver] += interval_s / 2
            if hop in route.forward:
                waits_s[receiver] += interval_s / 2
            elif not stays_connected:
                back_s = min(interval_s / 2, back_left_s)
                waits_s[receiver] += back_s
                back_left_s -= back_s
        if round_trip_s:
            slowest = max(round_trip_s, key=round_trip_s.__getitem__)
            waits_s[slowest] += hop_round_trips * round_trip_s[slowest]
        if not any(waits_s.values()):
            return None
        device = max(waits_s, key=waits_s.__getitem__)
        keys = "device.listen_ratio", "device.radio.listen_window_s", "deadline_s"
        cause = "listen-window" if device in round_trip_s else "paging"
        return DelayClaim(sum(waits_s.values()), Finding(cause, device, keys=keys))

    @cached_property
    def _listeners(self) -> dict[tuple[str, str], tuple[float, float]]:
        """By device and medium: the listen interval, and how long the radio stays connected after sending."""
        listeners = {}
        for device in self._trace.manifest.devices:
            if device.power is None or device.name in self._trace.schedule.sleepers:
                continue
            for fitted in device.power.radios:
                interval_s = wait_max_s(Device(device.name), fitted)
                if not interval_s:
                    continue
                for medium in fitted.media:
                    listeners[device.name, medium] = interval_s, fitted.radio.tail_s
        return listeners

    def limit(
        self, limits: Mapping[Resource, list[Period]], start_s: float, end_s: float
    ) -> DelayClaim | None:
        """The resource that was saturated for the longest part of a period."""
        seconds = {resource: length(within(periods, start_s, end_s)) for resource, periods in limits.items()}
        if not any(seconds.values()):
            return None
        # A radio that waits for its duty cycle is not busy, so a tie means that the duty cycle is the cause.
        resource = max(
            seconds, key=lambda resource: (round(seconds[resource], 3), resource.kind == "duty-cycle")
        )
        resources = self._routes.resources
        faults = tuple(self._slowing(resource, start_s, end_s))
        keys = (*(table for fault in faults for table in fault.tables), *resources.relieving_keys(resource))
        cause: str = resource.kind
        if cause in ("link", "channel") and resources.cross_traffic_ratio(resource, start_s, end_s) >= 0.5:
            cause = "cross-traffic" if cause == "link" else "channel-traffic"
        elif cause == "channel" and not faults and self.frame_loss.is_jammed(resource, start_s, end_s):
            cause = "hidden-terminals"
        return DelayClaim(
            seconds[resource], Finding(cause, resource.name, faults, keys, devices=resource.devices)
        )

    def added_delay(self, route: Route, start_s: float, end_s: float) -> DelayClaim | None:
        """The fault that added most delay to a hop. Corruption claims its ratio of the time, as loss does."""
        claims = []
        for outage in route.outages(start_s, end_s):
            match self._routes.outage_index.verb(outage):
                case ReorderFrames(delay_ms=delay_ms) | Degrade(changes={"delay_ms": float(delay_ms)}):
                    claims.append(DelayClaim(delay_ms / 1000, by_fault(outage)))
                case CorruptFrames(ratio=ratio):
                    in_force_s = min(outage.until(inf), end_s) - max(outage.start_s, start_s)
                    claims.append(DelayClaim(ratio * in_force_s, by_fault(outage)))
        return max(claims, key=lambda claim: claim.seconds, default=None)

    def dropped(self, route: Route, start_s: float, end_s: float) -> Finding | None:
        """Find drops in a route's counters.

        A full queue counts only if it dropped more than the links lost.
        """
        lost = sum(self.frame_loss.count("lost", hop, start_s, end_s) for hop in route.hops)
        for hop, medium in route.hops.items():
            # On a channel, a sender has one queue for all receivers, which is counted under `*`.
            sender, _ = hop
            queue = (sender, "*") if medium.channel else hop
            if self.frame_loss.count("queue_dropped", queue, start_s, end_s) > lost:
                return self.full_queue(hop, start_s, end_s)
        for device in route.hosts:
            if self.frame_loss.count("dropped", device, start_s, end_s):
                return Finding("receive-buffer", device, keys=("device.cpu_share",))
        loss = self.frame_loss.loss(route.hops, start_s, end_s)
        if loss:
            return loss
        for outage in route.outages(start_s, end_s):
            if outage.kind == "corrupt-frames":
                return by_fault(outage)
        return None

    def full_queue(self, hop: Pair, start_s: float, end_s: float) -> Finding:
        """The finding for a drop at a full queue, with the saturated resource that filled it, if any."""
        resources = self._routes.resources
        medium = self._routes.reachability.media[hop]
        limits = {
            resource: resources.at_limit.get(resource, []) for resource in resources.of_hop(medium, *hop)
        }
        # A single burst can overflow the queue of an idle link, so saturation counts only before the drop.
        limit = self.limit(limits, floor(start_s) - 1, floor(end_s))
        keys = (f"{resources.spec_keys.table_of(medium)}.queue_bytes",)
        sender, _ = hop
        saturation = limit.finding if limit else None
        return Finding("link-queue", sender, keys=keys, behind=saturation)

    def over_budget(self, hop: Pair, t_s: float) -> Finding:
        """The finding for a drop by a duty cycle.

        A frame that is longer than the whole budget is never sent, so no counter shows any saturation.
        """
        overflow = self.full_queue(hop, t_s, t_s)
        medium = self._routes.reachability.media[hop]
        if overflow.behind or not medium.duty_cycle_period_s or medium.duty_cycle_ratio == 1:
            return overflow
        return overflow._replace(behind=self.duty_cycle("duty-cycle", hop))

    def duty_cycle(self, cause: str, hop: Pair) -> Finding:
        """A finding that names the hop's sender and the keys of its duty cycle."""
        sender, _ = hop
        table = self._routes.resources.spec_keys.table_of(self._routes.reachability.media[hop])
        keys = f"{table}.duty_cycle_ratio", f"{table}.duty_cycle_period_s"
        return Finding(cause, sender, keys=keys, devices=(sender,))

    def nat(self, case: Case, route: Route, until_s: float) -> DelayClaim | None:
        """Claim the wait since a NAT on the route dropped a packet between two of the route's hosts.

        A protocol may retry only after minutes. So an earlier drop counts too, unless the flow has resumed.
        """
        nat_drops_s = self._trace.copies.nat_drops_s
        if not nat_drops_s:
            return None
        for source, target in route.forward:
            for hop in ((source, target), (target, source)):
                for sender, to in product(route.hosts, (*route.hosts, "")):
                    times_s = nat_drops_s.get(hop, {}).get((sender, to), ())
                    earlier = bisect_right(times_s, case.made_s)
                    if earlier and case.flow.resumed_s(times_s[earlier - 1]) > until_s:
                        seconds = until_s - case.made_s
                    elif earlier < len(times_s) and times_s[earlier] < until_s:
                        seconds = until_s - times_s[earlier]
                    else:
                        continue
                    # If the flow was ever on time despite the NAT, an outage must be able to win.
                    return DelayClaim(seconds / 2 if case.flow.ever_on_time else seconds, self.nat_on(hop))
        return None

    def nat_on(self, hop: Pair) -> Finding:
        """The finding for the NAT on a hop."""
        table = next(nat.table for nat in self._trace.manifest.nats if {nat.outside, nat.inside} == set(hop))
        return on_hop("nat", hop, f"{table}.nat")

    def class_a(self, device: str) -> Finding:
        """The finding for a LoRaWAN class A device, which listens only just after it has sent."""
        table = self._trace.schedule.link_tables.get(self._trace.schedule.class_a[device], "links.radio")
        return Finding("class-a", device, keys=channel_keys(table, "class_a"))

    def nearby(self, case: Case, route: Route, until_s: float) -> Finding | None:
        """Look for a cause next to the route: an outage that silenced the flow, saturation, or frame loss."""
        graph = self._routes.reachability
        wait_s = until_s - case.made_s
        for outage in self._routes.outage_index.all.during(case.made_s - self.aftermath_s, until_s):
            if outage.kind not in ("crash", "pause", "stop-service", *CUTTING_FAULTS):
                continue
            forwarders = [device for device in outage.devices if len(graph.neighbours.get(device, ())) > 1]
            # Blame the outage if it hit a forwarder next to the route, and blocked half of the wait or more.
            is_adjacent = any((host, device) in graph.media for host in route.hosts for device in forwarders)
            if is_adjacent and 2 * self.blockages.measure(outage, case, route, until_s).seconds >= wait_s:
                return by_fault(outage)
        limit = self.limit(self._limits_around(route), case.made_s, until_s)
        if limit and 2 * limit.seconds >= wait_s:
            return limit.finding
        for host in route.hosts:
            loss = self._loss_around(host, ceil(case.made_s), ceil(until_s))
            if loss:
                return loss
        return None

    def _find_limits_around(self, route: Route) -> dict[Resource, list[Period]]:
        """The saturated resources of the route's devices and their neighbours.

        Disks are left out, because a detour does not use them.
        """
        # The sets are not merged: copying a hub's neighbours for every route would take quadratic time.
        neighbourhoods = [self._neighbourhood(host) for host in route.hosts]
        limits = {}
        for resource, periods in self._routes.resources.at_limit.items():
            is_near = any(devices.intersection(resource.devices) for devices in neighbourhoods)
            if is_near and resource.kind != "disk":
                limits[resource] = periods
        return limits

    def _find_neighbourhood(self, device: str) -> set[str]:
        """The devices at both ends of a device's hops."""
        return {end for hop in self._routes.hops_at(device) for end in hop}

    def _find_loss_around(self, device: str, start_s: int, end_s: int) -> Finding | None:
        return self.frame_loss.loss(self._routes.hops_at(device), start_s, end_s)

    def _slowing(self, resource: Resource, start_s: float, end_s: float) -> Iterable[Outage]:
        """The faults that took capacity from a resource."""
        outage_index = self._routes.outage_index
        media = self._routes.reachability.media
        if resource.kind == "link":
            source, target = resource.devices
            for outage in outage_index.at((source, target)).during(start_s, end_s):
                verb = outage_index.verb(outage)
                if isinstance(verb, Degrade) and takes_capacity(verb, media[source, target]):
                    yield outage
        elif resource.kind == "channel":
            yield from self.frame_loss.slow_pairs(resource).during(start_s, end_s)
        elif resource.kind == "duty-cycle":
            yield from Timeline(self._routes.resources.tightened_by[resource]).during(start_s, end_s)
        elif resource.kind in _SLOWING:
            for outage in outage_index.at(resource.name).during(start_s, end_s):
                if outage.kind == _SLOWING[resource.kind]:
                    yield outage
