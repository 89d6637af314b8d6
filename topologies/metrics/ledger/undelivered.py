"""Gives a pair that never arrived its fate and reason: lost, cut off for good, or still under way.

`loss_location` says who holds it, or which drop removed its last copy. This module explains that drop.

A *pair* is one observation and one subscriber. A `Case` is a pair that was generated and is not on time
(`flows`). A `Finding` names a cause and its place (`causes`).
"""

from __future__ import annotations

from bisect import bisect
from functools import cache
from math import inf
from operator import attrgetter
from typing import NamedTuple

from edge.mqtt.packets import BROKER
from edge.program.events import ALTERED, NOT_RUNNING
from topologies.metrics.failures.outages import Outage
from topologies.metrics.ledger.blockages import blocks
from topologies.metrics.ledger.causes import FRAME_LOSSES, SPOOL_KEYS, UNKNOWN, Finding, by_fault
from topologies.metrics.ledger.flows import Case
from topologies.metrics.ledger.gateway_outages import RECORD_LAG_S
from topologies.metrics.ledger.journeys import SHARE_MIN, Journeys
from topologies.metrics.ledger.loss_location import Locator
from topologies.metrics.ledger.outage_index import CUTS
from topologies.metrics.ledger.routes import Host, Leg
from topologies.metrics.ledger.totals import Fate
from topologies.metrics.records.copies import Drop

_START = attrgetter("start_s")
_FLIGHT_S = 0.25
"""An observation that is dropped this soon is assumed to have been sent at once, and not in a later batch."""
_AFTER_WAITING = {
    "buffer-full": "queue-full",
    "receive-buffer": "receive-buffer",
    "evicted": "evicted",
    "expired": "no-session",
}
"""Maps the reason of a drop to its cause in the ledger, for drops that usually follow a wait."""
_ERASING = ("crash", "stop-service", "process-ended", "fail-disk")
_STOPPING = (*_ERASING, "handover", *CUTS)


class Place(NamedTuple):
    """Where an observation that never arrived is, or where and why it was lost."""

    device: str
    lost_s: float = inf
    loss: Finding | None = None


class Undelivered:
    """Explains the pairs of one run that never arrived."""

    def __init__(self, journeys: Journeys) -> None:
        self._journeys = journeys
        self._trace = journeys.trace
        self._routes = journeys.routes
        self._obstacles = journeys.obstacles
        self._locator = Locator(self._trace, self._routes)
        self._endless_s = {
            applied.number: applied.t_s for applied in self._trace.faults if applied.until_s is None
        }
        """By number, the start of each fault that has no planned end after the run."""
        self._cut_off = cache(self._find_cut_off)
        self._dead_end = cache(self._find_dead_end)

    def outcome(self, case: Case) -> tuple[Fate, Finding, str]:
        journeys = self._journeys
        place = self.place(case)
        since_s, cut = self._no_path(case, place)
        if since_s < inf and place.lost_s == inf:  # No new subscription can fetch a retained message.
            place = self.place(case, retained=False)
            since_s, cut = self._no_path(case, place)
        # Whichever came first decides: the loss or the cut. If both times are inf, neither happened.
        if since_s < place.lost_s:
            return "no_path", cut, place.device
        if place.lost_s < inf:
            return "lost", self._why_lost(case, place), place.device
        return "under_way", journeys.held_back(case), place.device

    def place(self, case: Case, *, retained: bool = True) -> Place:
        if case.id in self._trace.dead_letters and case.receiver == self._trace.manifest.sink:
            return Place(case.receiver, case.made_s, self._dead_letter(case))
        location = self._locator.of(case, self._journeys.architecture.ends(case), retained=retained)
        drop = location.loss
        if drop is None:
            return Place(location.device)
        finding = self._explain(case, drop)
        lost_s = drop.t_s
        track = self._trace.sightings.tracks.get(case.id)
        if track:
            # A copy on a detour may have outlived the nearest one. The observation existed for as long as
            # copies reached further devices or were dropped on links.
            drops = self._trace.copies.drops.get(case.id, ())
            lost_s = max(lost_s, track.last_received_s, *(drop.t_s for drop in drops if drop.link))
        if finding:
            finding = finding._replace(recorded=location.recorded)
        return Place(location.device, lost_s, finding)

    def _why_lost(self, case: Case, place: Place) -> Finding:
        """The cause of a lost pair.

        If a fault had delayed the pair beyond its deadline before its frame was lost, the fault is blamed.
        """
        if place.loss is None:
            return self._journeys.lost(case)
        if place.loss.cause in FRAME_LOSSES and place.lost_s > case.made_s + case.deadline_s:
            waiting = self._journeys.held_back(case)
            if waiting.faults:
                return waiting.followed_by(place.loss)
        return place.loss

    def _no_path(self, case: Case, place: Place) -> tuple[float, Finding]:
        """Since when the observation cannot get any further, and why."""
        dead_end = self._dead_end(self._journeys.architecture.ahead(case, place.device))
        cut_off = self._cut_off(place.device, self._journeys.architecture.ends(case))
        dead_end_s, dead_end_cause = self._once_final(dead_end)
        cut_off_s, cut_off_cause = self._once_final(cut_off)
        if cut_off_s < dead_end_s:
            return cut_off_s, cut_off_cause
        return dead_end_s, dead_end_cause

    def _once_final(self, cut: tuple[float, Finding]) -> tuple[float, Finding]:
        """Move the time of a cut to the moment when its outages became permanent.

        A temporary outage becomes permanent only when a fault without an end joins it.
        """
        since_s, finding = cut
        for outage in finding.faults:
            starts_s = [self._endless_s[number] for number in outage.numbers if number in self._endless_s]
            if outage.joined and starts_s:
                since_s = max(since_s, min(starts_s))
        return since_s, finding

    def _explain(self, case: Case, drop: Drop) -> Finding | None:
        """The cause of the drop that removed an observation's last copy."""
        finding = self._without_range(case, drop) or self._with_fewer_gateways(case, drop)
        return finding or self._on_hop(drop) or self._in_outage(case, drop) or self._in_device(case, drop)

    def _without_range(self, case: Case, drop: Drop) -> Finding | None:
        """Blame range for a lost frame that would have had no path onwards if it had arrived.

        This applies only where the devices on the route forward packets at once, and cannot keep them.
        """
        if drop.reason not in ("loss", "collision") or self._journeys.architecture.relayed or not drop.to:
            return None
        legs = (Leg(Host(drop.device), Host(drop.to), answered=False),)
        route = self._routes.at(legs, drop.t_s)
        for outage in route.outages(drop.t_s, drop.t_s):
            is_further_on = outage.kind == "out-of-range" and drop.device not in outage.devices
            if is_further_on and not self._routes.connected(legs, drop.t_s):
                return self._obstacles.blockages.blamed(outage, route, drop.t_s)
        return None

    def _with_fewer_gateways(self, case: Case, drop: Drop) -> Finding | None:
        """Blame the outage of one gateway for a frame that the other gateways missed."""
        architecture = self._journeys.architecture
        gateway_outages = architecture.gateway_outages
        targets = architecture.targets(case.receiver)
        drops = [other for other in self._locator.drops(case.id, targets) if not other.resent]
        outages: tuple[Outage, ...] = ()
        missed = [drop]
        if gateway_outages.is_uplink(drop):  # All gateways listened to the same frame.
            sent = drop.device, drop.link, drop.to
            hearers = [other for other in drops if (other.device, other.link, other.to) == sent]
            outages = gateway_outages.behind(hearers)
            missed = [other for other in hearers if not gateway_outages.behind([other])]
        if not outages and drop.reason == "loss" and drop.to in targets and not architecture.retries:
            # Each sink was sent a copy of its own.
            others = (other for other in drops if other.to in targets and other.to != drop.to)
            findings = filter(None, (self._in_outage(case, other) for other in others))
            outages = tuple(dict.fromkeys(outage for finding in findings for outage in finding.faults))
        if not outages or not missed:
            return None
        loss = self._on_hop(missed[-1]) or UNKNOWN
        return by_fault(*dict.fromkeys((*outages, *loss.faults)), keys=loss.keys)

    def _on_hop(self, drop: Drop) -> Finding | None:
        hop = (drop.device, drop.peer)
        media = self._routes.reachability.media
        if drop.link and not drop.peer:  # A broadcast. Any hop of its channel has the same queue.
            for candidate in self._routes.hops_at(drop.device):
                if media[candidate].name == drop.link:
                    hop = candidate
                    break
        if hop not in media:
            return None
        match drop.reason:
            case "loss" | "corrupted":
                return self._obstacles.frame_loss.lost_on(hop, drop.t_s, drop.t_s, drop.reason)
            case "collision":
                return self._obstacles.frame_loss.collision(hop, drop.t_s, drop.t_s)
            case "nat":
                return self._obstacles.nat_on(hop)
            case "duty-cycle":
                return self._obstacles.over_budget(hop, drop.t_s)
            case "window-barred":
                return self._obstacles.duty_cycle("window-barred", hop)
            case "queue-full":
                return self._obstacles.full_queue(hop, drop.t_s, drop.t_s)
        return None

    def _in_outage(self, case: Case, drop: Drop) -> Finding | None:
        """The fault behind a drop at a dead device, on a cut hop, or for lack of a route."""
        if drop.reason not in ("down", "cut", "out-of-range", "no-route") and drop.detail != NOT_RUNNING:
            return None
        routes = self._routes
        t_s = drop.t_s
        ends = (drop.to,) if drop.to else self._journeys.architecture.ends(case)
        route = routes.at(tuple(Leg(Host(case.source), Host(end), answered=False) for end in ends), t_s)
        if drop.reason == "no-route":  # Routes still show the faults of a moment ago.
            route = routes.at(tuple(leg._replace(start=Host(drop.device)) for leg in route.legs), t_s)
            outages = [
                outage for outage in route.outages(t_s - routes.convergence_s, t_s) if blocks(outage, route)
            ]
        else:
            at_device = routes.outage_index.at(drop.peer or drop.device)
            at_hop = routes.outage_index.at((drop.device, drop.peer))
            until_s = t_s + RECORD_LAG_S
            outages = [*at_device.during(case.made_s, until_s), *at_hop.during(case.made_s, until_s)]
        outage = min((outage for outage in outages if outage.kind in _STOPPING), key=_START, default=None)
        if outage is None:
            return None
        for other in routes.outage_index.at(drop.device).during(t_s, t_s):
            if other.kind == "handover" and other.start_s > outage.start_s:  # The station had found a detour.
                outage = other
        finding = self._obstacles.blockages.blamed(outage, route, t_s)
        was_in_flight = t_s - _FLIGHT_S < case.made_s < outage.start_s
        if finding.cause == "convergence" and was_in_flight:  # It had its route before the fault began.
            return by_fault(outage)
        return finding

    def _in_device(self, case: Case, drop: Drop) -> Finding | None:
        outage_index = self._routes.outage_index
        device = drop.device
        match drop.reason:
            case "crash":
                return self._in_crash(case, drop)
            case "disk-lost":
                faults = [
                    loss for loss in outage_index.disk_losses.during(0.0, drop.t_s) if loss.subject == device
                ]
                return Finding("disk-lost", device, tuple(faults[:1]))
            case "not-sent-on" if device in self._journeys.architecture.ends(case):
                return Finding("not-delivered", device)
            case "asleep":
                sleeper = drop.peer or device
                if sleeper in self._trace.schedule.class_a:
                    return self._obstacles.class_a(sleeper)
                return Finding("asleep", sleeper)
            case "out-of-range":
                return self._obstacles.blockages.unheard(device)
            case "too-large" | "refused" | "not-sent-on" | "no-route":
                return Finding(drop.reason, device)
            case "discarded" if drop.detail == ALTERED:
                return Finding("altered", device)
            case "discarded" if drop.detail == NOT_RUNNING:
                return Finding("not-read", device)
            case "discarded":
                return Finding(
                    "discarded", f"{drop.detail!r} on {device}", behind=self._behind(case), devices=(device,)
                )
            case "buffer-full" if drop.node == BROKER:
                return Finding("broker-queue", device, behind=self._backlog(case, drop))
            case "no-subscriber":
                return Finding(
                    "no-session", device, behind=self._why_away(case, drop) or self._backlog(case, drop)
                )
            case "stream-reset":
                restart = self._unnoticed_restart(case) if device == case.source else None
                if restart:
                    return Finding("stale-connection", device, behind=by_fault(restart))
                away = self._why_away(case, drop) if device in self._journeys.architecture.brokers else None
                return Finding("connection-lost", device, behind=away or self._behind(case))
            case reason if reason in _AFTER_WAITING:
                return Finding(_AFTER_WAITING[reason], device, behind=self._backlog(case, drop))
        return None

    def _in_crash(self, case: Case, drop: Drop) -> Finding:
        """Blame the latest outage that erased the device's memory, and any long wait before it."""
        finding = Finding("memory", drop.device)
        for outage in self._routes.outage_index.at(drop.device).during(0.0, drop.t_s + 1e-6):
            if outage.kind in _ERASING:
                finding = by_fault(outage, cause="memory")
                break
        waited_s = drop.t_s - case.made_s
        if waited_s > SHARE_MIN * case.deadline_s:
            return finding._replace(behind=self._behind(case, drop.t_s - 1e-3))
        return finding

    def _behind(self, case: Case, until_s: float = inf) -> Finding | None:
        """Why the observation was still waiting when it was dropped. None for an ordinary wait."""
        finding = self._journeys.held_back(case, until_s)
        # The faults had already ended when the observation was dropped.
        if finding.cause == "fault" and all(outage.until(inf) < until_s < inf for outage in finding.faults):
            return finding._replace(cause="aftermath")
        return None if finding.cause in ("held", "delay") else finding

    def _unnoticed_restart(self, case: Case) -> Outage | None:
        """A restart of the broker that ended before the observation, unnoticed by its source."""
        changes = self._trace.sightings.sessions.get(case.source, [])
        index = bisect(changes, (case.made_s,))
        if not index or case.source in self._trace.schedule.sleepers:  # A sleeper never pings.
            return None
        since_s, is_connected, broker = changes[index - 1]
        crash = self._routes.outage_index.memory_losses(broker, BROKER).first_after(since_s)
        return crash if is_connected and crash and crash.until(inf) <= case.made_s else None

    def _why_away(self, case: Case, drop: Drop) -> Finding | None:
        """The outage between the broker and the subscriber that explains a missing session."""
        targets = self._journeys.targets(case.receiver)
        route = self._routes.at(tuple(Leg(Host(drop.device, BROKER), Host(end)) for end in targets), drop.t_s)
        claim = self._obstacles.blockages.outage(case, route, drop.t_s)
        return claim.finding if claim else None

    def _backlog(self, case: Case, drop: Drop) -> Finding | None:
        """Why a backlog built up on a device.

        If the drop happened in an outage, the rush after its end is not the cause. Frame loss is ignored,
        because every radio loses some frames.
        """
        route = self._routes.at(self._journeys.architecture.legs(case), drop.t_s)
        outages = (outage for outage in route.outages(drop.t_s, drop.t_s) if blocks(outage, route))
        finding = self._behind(case, max((outage.until(inf) for outage in outages), default=inf))
        if finding and finding.cause in FRAME_LOSSES:
            return None
        return finding

    def _dead_letter(self, case: Case) -> Finding:
        from gateway.delivery.spool import OVER_SHARE

        devices = (case.source, *self._journeys.targets(case.receiver))
        reason = self._trace.dead_letters[case.id]
        during = self._routes.outage_index.all.during(case.made_s, case.made_s)
        faults = tuple(
            outage for outage in during if outage.kind == "skew-clock" and outage.subject in devices
        )
        keys = tuple(table for fault in faults for table in fault.tables) or ("gateway.route",)
        if reason.endswith(OVER_SHARE):
            keys = SPOOL_KEYS
        return Finding("dead-letter", reason, faults, keys, recorded=True)

    def _find_cut_off(self, device: str, targets: tuple[str, ...]) -> tuple[float, Finding]:
        """The time from which permanent faults cut a device off from its targets, and the faults to blame."""
        routes = self._routes
        since_s = inf if device in targets else routes.reachability.cut_off_s(device, targets)
        if since_s == inf:
            return inf, UNKNOWN
        route = routes.at(tuple(Leg(Host(device), Host(target), answered=False) for target in targets), -inf)
        on_route = [outage for outage in route.outages(since_s, since_s) if blocks(outage, route)]
        # An earlier outage had a detour. It counts only if its repair would open a path.
        latest = [outage for outage in on_route if outage.start_s == since_s] or on_route
        permanent = [outage for outage in (*latest, *routes.cuts(route, since_s)) if outage.permanent]
        if not permanent:  # The cut that began at that moment took the last path.
            cuts = (
                outage for outage in routes.outage_index.all.during(since_s, since_s) if blocks(outage, route)
            )
            permanent = [outage for outage in cuts if outage.permanent and outage.start_s == since_s]
        faults = [outage for outage in dict.fromkeys(permanent) if outage.kind != "out-of-range"]
        if faults:
            return since_s, by_fault(*sorted(faults, key=_START, reverse=True))
        if permanent:
            return since_s, self._obstacles.blockages.blamed(permanent[0], route, since_s)
        return since_s, UNKNOWN

    def _find_dead_end(self, legs: tuple[Leg, ...]) -> tuple[float, Finding]:
        """The time from which all these legs are permanently blocked, and why; inf if any leg is not.

        A leg is blocked if its end process never runs again, or if routes never adapt and lead through a
        permanent fault.
        """
        ends: list[Outage] = []
        for leg in legs:
            route = self._routes.at((leg,), -inf)
            is_route_fixed = self._routes.convergence_s == inf and not leg.relayed
            blocking = [outage for outage in route.outages(0.0, inf) if blocks(outage, route)]
            outages: list[Outage] = []
            for outage in blocking:
                if outage.kind == "out-of-range" or not _is_never_repaired(outage, blocking):
                    continue
                is_on_fixed_route = is_route_fixed and outage.subject != leg.start.device
                if outage.subject == leg.end.device or is_on_fixed_route:
                    outages.append(outage)
            if not outages:
                return inf, UNKNOWN
            ends.append(min(outages, key=_START))
        last = max(ends, key=_START)
        return last.start_s, self._obstacles.blockages.blamed(last, self._routes.at(legs, -inf), last.start_s)


def _is_never_repaired(outage: Outage, others: list[Outage]) -> bool:
    """Whether an outage's subject stays down. A crash ends a pause, but does not bring the device back."""
    if outage.permanent:
        return True
    successors = (
        other for other in others if (other.subject, other.start_s) == (outage.subject, outage.end_s)
    )
    return any(outage.permanent and outage.kind == "crash" for outage in successors)
