"""Finds the outage that blocked a pair, and for how long. `obstacles` explains the terms.

An outage delays observations even after it has ended, because routes must converge and the protocol must
notice the repair. This period is its *aftermath*, and lasts at most `Blockages.aftermath_s`.

An outage can also stop blocking before it ends. If there is a *detour* around it, the observations flow again
as soon as the routers and the protocol use that detour.
"""

from __future__ import annotations

from functools import cache
from math import inf, isclose
from typing import NamedTuple

from topologies.metrics.failures.outages import Outage
from topologies.metrics.ledger.causes import DelayClaim, Finding, by_fault
from topologies.metrics.ledger.flows import Case
from topologies.metrics.ledger.frame_loss import signal_keys
from topologies.metrics.ledger.outage_index import CUTS, NOT_FAULTS, stops
from topologies.metrics.ledger.routes import Route, Routes
from topologies.metrics.records.trace_data import TraceData
from topologies.spec.architectures.program import PROGRAM
from underlay.faults.verb import Pair
from underlay.support.intervals import Period, length, union

BRIEF_S = 1.0
"""A cut shorter than this causes a retransmission or two, but does not break a connection."""


class Blockage(NamedTuple):
    """How long an outage blocked a pair. The greatest is blamed, and the later fields break ties in order."""

    seconds: float
    is_handover: bool = False
    was_active_during_wait: bool = False
    has_no_detour: bool = False
    active_s: float = 0.0
    earliness_s: float = 0.0
    """The negated start time, so that the earliest outage wins."""


class Blockages:
    """Works out how much of a wait the outages on a route account for."""

    def __init__(self, trace: TraceData, routes: Routes, patience_s: float, hop_by_hop: bool = False) -> None:
        """`patience_s` and `hop_by_hop` are those of the `Architecture`."""
        self._trace = trace
        self._routes = routes
        self._hop_by_hop = hop_by_hop
        self._lag_s = 0.0 if routes.convergence_s == inf else routes.convergence_s
        self.aftermath_s = patience_s + self._lag_s
        self._can_avoid = cache(self._find_can_avoid)
        self._one_way_hops = cache(self._find_one_way_hops)

    def outage(self, case: Case, route: Route, until_s: float) -> DelayClaim | None:
        """The outage on the route that blocked the pair longest."""
        during = route.outages(case.made_s - self.aftermath_s, until_s)
        blocked = {
            outage: self.measure(outage, case, route, until_s) for outage in during if blocks(outage, route)
        }
        worst = max(blocked, key=blocked.__getitem__, default=None)
        if worst is None or blocked[worst].seconds <= 0:
            return None
        # A source that was already missing its deadlines has another problem too.
        first_start_s = min(outage.start_s for outage in blocked)
        share = 1.0 if case.flow.was_healthy(first_start_s) else 0.5
        seconds = share * blocked[worst].seconds
        # A moving relay is out of range of one end and then of the other. Each period alone may be short.
        apart = [
            outage for outage in blocked if outage.kind == "out-of-range" and blocked[outage].has_no_detour
        ]
        apart_s = length(union(_period(outage, blocked[outage], case) for outage in apart))
        if apart and _never_had_path(case, route, until_s, apart_s):
            # Nothing else mattered then, not even a longer outage of another kind.
            worst, seconds = max(apart, key=blocked.__getitem__), apart_s
        elif worst in apart:
            seconds = share * apart_s
        return DelayClaim(seconds, self.blamed(worst, route, case.made_s))

    def measure(self, outage: Outage, case: Case, route: Route, until_s: float) -> Blockage:
        """Measure how long an outage blocked a pair.

        An outage blocks a flow from its start until something that was generated since then arrives. This
        needs no model of the protocol's recovery. But a flow can be silent for other reasons, so the recovery
        ends when the protocol's timers must have fired. After a brief outage, or in a flow that was failing
        anyway, it lasts at most twice as long as the outage.
        """
        start_s = outage.start_s
        end_s = outage.until(inf)
        lasted_s = end_s - start_s
        host = route.host_hit_by(outage)
        has_detour = not self._has_no_detour(outage, route, case.made_s)
        if outage.kind == "out-of-range" and start_s == 0 and has_detour:  # No route ever used this hop.
            return Blockage(seconds=0.0)
        # Some arrivals during an outage do not mean that the flow has recovered. After a one-way cut, a
        # sender continues until its window is full. A device that moves out of range still gets some frames
        # through at first.
        is_gradual = self._one_way_hops(outage) or (outage.kind == "out-of-range" and start_s > 0)
        if is_gradual and not has_detour:
            resumed_s = case.flow.resumed_s(end_s)
        else:
            resumed_s = case.flow.resumed_s(start_s)
        if has_detour:
            # With a detour, the outage stops blocking once routes converge. Replacing a host takes the
            # protocol longer.
            replacement_s = self.aftermath_s if host else 0.0
            end_s = min(end_s, start_s + self._routes.convergence_s + replacement_s)
        recovery_s = self.aftermath_s
        is_cut = host is None or outage.kind in CUTS
        is_brief_cut = is_cut and lasted_s < BRIEF_S
        if outage.kind == "pause" or is_brief_cut or not case.flow.was_healthy(start_s):
            rerouting_s = self._lag_s if lasted_s > self._lag_s else 0.0
            recovery_s = min(recovery_s, 2 * lasted_s + rerouting_s)
        since_s = max(start_s, case.made_s)
        seconds = min(end_s + recovery_s, resumed_s, until_s) - since_s
        in_force_s = min(end_s, until_s) - since_s
        return Blockage(
            seconds=round(seconds, 3),
            is_handover=outage.kind == "handover",
            was_active_during_wait=in_force_s > 0,
            # A pair that arrived while the outage lasted has found a way around it.
            has_no_detour=not has_detour and case.arrived_s >= outage.until(inf),
            active_s=round(in_force_s, 3),
            earliness_s=-start_s,
        )

    def _has_no_detour(self, outage: Outage, route: Route, t_s: float) -> bool:
        """Whether the pair could not get around an outage, at the moment of it nearest to `t_s`."""
        # A user's programs may need the failed link or device itself, for a quorum for example.
        if self._trace.schedule.architecture == PROGRAM and outage.kind not in NOT_FAULTS:
            return True
        host = route.host_hit_by(outage)
        if host and not host.replaceable:
            return True
        # A stopped process relays nothing, although its device stays connected.
        if host and stops(outage, host.process) and not self._can_avoid(route, host.device):
            return True
        t_s = _nearest(outage, t_s)
        one_way_hops = self._one_way_hops(outage)
        if one_way_hops and one_way_hops.isdisjoint(route.forward):
            # This cut stops only answers. If the data has no path either, another outage is responsible.
            forward = tuple(leg._replace(answered=False) for leg in route.legs)
            if not self._routes.connected(forward, t_s):
                t_s = outage.start_s
        return not self._routes.connected(route.legs, t_s)

    def _find_one_way_hops(self, outage: Outage) -> frozenset[Pair]:
        """The hops that an outage closes while it leaves the opposite direction open."""
        fault = self._routes.outage_index.verb(outage)
        if fault is None or not fault.cuts:
            return frozenset()
        hops = fault.hops(self._routes.reachability.network)
        return frozenset(hops).difference((b, a) for a, b in hops)

    def _find_can_avoid(self, route: Route, device: str) -> bool:
        """Whether any leg can do without the process on a device, in a network without other faults."""
        if not all(leg.relayed for leg in route.legs):
            return True
        ends = {leg.end.device for leg in route.legs}
        seen = {device}
        stack = [leg.start.device for leg in route.legs]
        while stack:
            reached = stack.pop()
            if reached in seen:
                continue
            if reached in ends:
                return True
            seen.add(reached)
            stack += self._routes.reachability.neighbours.get(reached, ())
        return False

    def blamed(self, outage: Outage, route: Route, t_s: float) -> Finding:
        """Build the finding for an outage. It includes other outages that blocked the detours at `t_s`."""
        if outage.kind == "handover":
            # The handover may be only a symptom: the station's one access point may be down or out of reach.
            middle_s = (outage.start_s + outage.until(inf)) / 2
            absences = [
                outage for outage in route.outages(middle_s, middle_s) if outage.kind in ("crash", *CUTS)
            ]
            if absences and not self._routes.connected(route.legs, middle_s):
                return self.blamed(absences[0], route, middle_s)
            return Finding("handover", outage.subject, keys=("roaming.controller",))
        if outage.kind == "out-of-range":
            return self._out_of_range(outage, route, t_s)
        host = route.host_hit_by(outage)
        others = []
        if host is None or host.replaceable:
            # A detour was possible in principle, so find the outages that blocked it.
            others = self._routes.cuts(route, _nearest(outage, t_s))
            if not others:
                others = self._routes.cuts(route, outage.start_s)
        convergence_s = self._routes.convergence_s
        is_converging = convergence_s > 0 and t_s <= outage.start_s + convergence_s + self.aftermath_s
        is_only_cut = not host and not others
        # A detour existed, but the routers did not use it yet.
        if is_converging and is_only_cut and not self._has_no_detour(outage, route, t_s):
            finding = by_fault(outage, keys=("route_convergence_s",), cause="convergence")
            return finding._replace(fixed_routes=convergence_s == inf)
        finding = by_fault(*dict.fromkeys((outage, *others)))
        lasted_s = outage.until(inf) - outage.start_s
        if outage.kind in ("crash", *CUTS) and 0 < self._lag_s < lasted_s < inf:
            return self._with_route_repair(finding, route)
        return finding

    def _with_route_repair(self, finding: Finding, route: Route) -> Finding:
        """Add the key of route repair if the protocol needs routes to return after an outage.

        Neighbours reach each other without a route, unless one of them roams.
        """
        stations = self._routes.outage_index.stations
        if self._hop_by_hop and not any(device in stations for device in route.hosts):
            return finding
        return finding.with_keys("route_convergence_s")

    def _out_of_range(self, outage: Outage, route: Route, t_s: float) -> Finding:
        """The finding for a hop that was out of range.

        If a moving device had a path through another neighbour, the cause is a handover or a stale route.
        """
        moving = (track.device for track in self._trace.manifest.ways if len(track.points) > 1)
        mover = next((device for device in moving if device in outage.devices), None)
        if mover and not self._has_no_detour(outage, route, t_s):
            if mover in self._routes.outage_index.stations:
                return Finding("handover", mover, keys=("roaming.controller",))
            fixed_routes = self._routes.convergence_s == inf
            return Finding("stale-route", mover, keys=("route_convergence_s",), fixed_routes=fixed_routes)
        if mover:
            faults = self._routes.cuts(route, _nearest(outage, t_s))
            if faults:
                return by_fault(*dict.fromkeys(faults))
        medium = self._routes.reachability.media[outage.devices[0], outage.devices[1]]
        position_key = "device.track" if mover else "device.position_m"
        keys = (*signal_keys(self._routes, medium), position_key)
        finding = self.unheard(mover or route.legs[0].start.device, keys)
        if outage.until(inf) < t_s:  # The device was back in range.
            return self._with_route_repair(finding, route)
        return finding

    def unheard(self, device: str, keys: tuple[str, ...] = ()) -> Finding:
        """The finding for a device that is out of range, because of either terrain or distance."""
        if device in self._trace.schedule.behind_terrain:
            return Finding("terrain", device, keys=("device.height_m", *keys))
        return Finding("out-of-range", device, keys=keys)


def blocks(outage: Outage, route: Route) -> bool:
    """Whether an outage on a route blocks it entirely. For example, a paused router still forwards."""
    if outage.kind in ("crash", "handover", *CUTS):
        return True
    host = route.host_hit_by(outage)
    return host is not None and stops(outage, host.process)


def _period(outage: Outage, blockage: Blockage, case: Case) -> Period:
    """When an outage blocked a pair."""
    since_s = max(outage.start_s, case.made_s)
    return since_s, since_s + blockage.seconds


def _never_had_path(case: Case, route: Route, until_s: float, apart_s: float) -> bool:
    """Whether range alone stopped a flow, because some hop was out of range for `apart_s`: all of the wait.

    That does not stop a protocol whose relays keep observations, and carry them to the next hop.
    """
    if case.flow.ever_on_time or any(leg.relayed for leg in route.legs):
        return False
    return isclose(apart_s, until_s - case.made_s, abs_tol=0.01)


def _nearest(outage: Outage, t_s: float) -> float:
    """The moment of an outage that is nearest to a time."""
    return max(outage.start_s, min(t_s, outage.until(inf) - 1e-6))
