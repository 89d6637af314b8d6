"""Decides whether an undelivered observation is still held or was lost, and where.

A simulation records every dropped copy, and every copy that is left at its end. If a copy is left, the
observation is held. Otherwise the last drop lost it. Mininet and earlier releases record only some drops
and no holders, so for them the answer is inferred, and labelled as such.
"""

from __future__ import annotations

from functools import cache
from math import inf
from typing import NamedTuple

from edge.mqtt.packets import BROKER
from topologies.metrics.ledger.flows import Case
from topologies.metrics.ledger.routes import Host, Leg, Routes
from topologies.metrics.records.copies import Drop, Held, HeldState
from topologies.metrics.records.trace_data import TraceData
from topologies.spec.graph import hops_from
from underlay.tracing.trace import NODES

Targets = tuple[str, ...]
"""The devices that stand for one subscriber: a birdhouse, or all sinks."""


class Location(NamedTuple):
    """Where an observation is, or where its last copy was lost."""

    device: str
    loss: Drop | None = None
    """None if the device still holds it."""
    recorded: bool = True
    """False if this is inferred."""
    waiting_for: HeldState = "memory"
    peer: str = ""
    link: str = ""
    """The hop that a held observation waits for, if any."""


class Locator:
    """Locates the undelivered observations of one run."""

    def __init__(self, trace: TraceData, routes: Routes) -> None:
        self._trace = trace
        self._routes = routes
        manifest = trace.manifest
        edges = _usable_edges(trace)
        self._hops_to = cache(
            lambda target, closed=frozenset(): hops_from(edges, target, routes.reachability.leaves | closed)
        )
        self._complete = trace.copies.complete and not trace.sightings.opaque
        forwards = trace.schedule.architecture not in ("star", "unconfirmed")
        self._dead_ends = set() if forwards else {*manifest.sinks, *manifest.birdhouses}
        """The devices that forward nothing.

        A copy addressed to one of them cannot reach another subscriber.
        """
        # A device to which sources handed observations over, such as a broker, is not a dead end.
        self._dead_ends -= {to for copies in trace.sightings.copies.values() for _, to in copies}
        self._storage_hosts = {device.name for device in manifest.devices if device.role == "storage"}
        self._dead_ends.difference_update(trace.schedule.brokers)
        self._storage_hosts.difference_update(trace.schedule.brokers)

    def of(self, case: Case, targets: Targets, *, retained: bool = True) -> Location:
        """Locate an observation that has not reached the subscriber.

        `retained` counts a broker's retained message, which only a new subscription would get.
        """
        trace = self._trace
        if case.id not in trace.made:  # its device is still paused
            return Location(case.source, waiting_for="processor")
        drops = [drop for drop in self.drops(case.id, targets) if not drop.resent]
        refusals = {drop.device: drop for drop in drops if drop.detail == "queue-full"}
        if case.id not in trace.sightings.tracks and all(target in refusals for target in targets):
            return Location(targets[0], refusals[targets[0]])  # No built-in subscriber asks for it again.
        if not self._complete:
            return self._inferred(case, targets, drops)
        evictions = self._remembered_evictions(drops)
        closed = frozenset(drop.device for drop in evictions)
        held = self._held(case, targets, closed, retained=retained)
        if case.id in trace.sightings.tracks:
            return self._in_own_protocol(case, targets, drops, held)
        if held:
            return held
        # The remaining copies would have to pass a device that evicted the item and will not fetch it again.
        if evictions:
            last_drop = drops[-1]
            if case.id in trace.copies.held:
                drops = evictions
            elif last_drop.reason == "crash" and not self._avoids(last_drop.device, targets, closed):
                drops = evictions  # The copy that the crash erased was already stuck behind such a device.
        if drops:
            return Location(drops[-1].device, drops[-1])
        return self._inferred(case, targets, drops)

    def drops(self, id_: str, targets: Targets) -> list[Drop]:
        """The drops of the copies that could have reached the subscriber, in order of time."""
        drops = (drop for drop in self._trace.copies.drops.get(id_, ()) if self._serves(drop, targets))
        # At equal times, a node's drop comes after the network's. Of the hearers that missed one frame, those
        # in range come last, because only they could have received it.
        return sorted(drops, key=lambda drop: (drop.t_s, bool(drop.node), drop.reason != "out-of-range"))

    def _remembered_evictions(self, drops: list[Drop]) -> list[Drop]:
        """The evictions after which a gossip node never fetches the item again, as it did not restart."""
        if self._trace.schedule.architecture != "gossip":
            return []
        remembered = []
        for eviction in (drop for drop in drops if drop.reason == "evicted"):
            crash = self._routes.outage_index.memory_losses(eviction.device).first_after(eviction.t_s)
            if crash is None or crash.permanent:
                remembered.append(eviction)
        return remembered

    def _held(
        self, case: Case, targets: Targets, closed: frozenset[str], *, retained: bool
    ) -> Location | None:
        """Locate the held copy nearest to the subscriber. Copies behind a `closed` device are ignored."""
        copies: list[Held] = []
        for copy in self._trace.copies.held.get(case.id, ()):
            if not self._serves(copy, targets) or any(target in copy.not_to for target in targets):
                continue
            if copy.not_to and not retained:
                continue
            if not self._passes_on(copy.device, case, targets):
                continue
            if not closed or self._avoids(copy.device, targets, closed):
                copies.append(copy)
        if not copies:
            return None
        if self._trace.schedule.architecture in ("caching", "gossip"):
            # Any holder can supply it, so a copy that is cut off does not count while another has a path.
            last_s = max(self._cut_off_s(copy.device, targets) for copy in copies)
            copies = [copy for copy in copies if self._cut_off_s(copy.device, targets) == last_s]
        # Among equally near copies, prefer one that already waits for a link.
        best = min(copies, key=lambda copy: (self._distance(copy.device, targets), not copy.link))
        return Location(best.device, waiting_for=best.waiting_for, peer=best.peer, link=best.link)

    def _cut_off_s(self, device: str, targets: Targets) -> float:
        if device in targets:
            return inf
        return self._routes.reachability.cut_off_s(device, targets)

    def _avoids(self, device: str, targets: Targets, closed: frozenset[str]) -> bool:
        """Whether the device has a path to the subscriber that does not pass through a `closed` device."""
        return any(device in self._hops_to(target, closed) for target in targets)

    def _in_own_protocol(
        self, case: Case, targets: Targets, drops: list[Drop], held: Location | None
    ) -> Location:
        """Locate an observation that a user's protocol carries.

        Such a protocol may flood, forget silently, or keep copies that it never sends again. So the copy that
        got nearest to the subscriber decides. If that copy is gone, a copy further back counts only until
        later observations have overtaken it.
        """
        since_s, holder = self._nearest(case, targets)
        loss = self._onward_drop(case, targets, drops) or Drop(since_s, holder, "not-sent-on")
        if held:
            is_behind = self._distance(held.device, targets) > self._distance(holder, targets)
            is_idle = held.waiting_for in ("memory", "stored")
            is_abandoned = is_behind and is_idle and self._overtaken(case, loss.t_s)
            if not is_abandoned:
                return held
        return Location(loss.device, loss, recorded=not held and loss.reason != "not-sent-on")

    def _onward_drop(self, case: Case, targets: Targets, drops: list[Drop]) -> Drop | None:
        """The last drop at or after the holder nearest to the subscriber, or else on a detour from there."""
        since_s, holder = self._nearest(case, targets)
        hops = self._distance(holder, targets)

        def is_onward(drop: Drop) -> bool:
            if drop.to:
                return self._distance(drop.to, targets) < hops
            return drop.device == holder

        onward = [drop for drop in drops if is_onward(drop)]
        if not onward and holder in self._trace.sightings.tracks[case.id].held_s and holder not in targets:
            onward = [drop for drop in drops if drop.t_s >= since_s]
        deadline_s = case.made_s + case.deadline_s
        if drops and drops[-1].reason == "down" and drops[-1].t_s > deadline_s:
            return drops[-1]  # Until that crash, the copy waited in a send queue and counted as held.
        return onward[-1] if onward else None

    def _inferred(self, case: Case, targets: Targets, drops: list[Drop]) -> Location:
        """Place an observation at the nearest device that is known to have had it.

        It is lost if that device or the subscriber dropped it, if a crash erased it, or if it is overdue.
        """
        architecture = self._trace.schedule.architecture
        since_s, holder = self._nearest(case, targets)
        sent_once = architecture == "unconfirmed"
        final_drops = drops
        if not sent_once:
            final_drops = [drop for drop in drops if drop.node and drop.device in (holder, *targets)]
        if final_drops:
            return Location(final_drops[-1].device, final_drops[-1])
        overdue = self._overdue(case, targets)
        is_at_broker = architecture == "star" and holder != case.source
        process = BROKER if is_at_broker else NODES
        crash = None
        if not sent_once:
            crash = self._routes.outage_index.memory_losses(holder, process).first_after(since_s)
        if crash:
            if overdue:
                was_erased = crash.start_s < case.flow.overtaken_s(case.made_s)
            else:
                was_erased = not self._durable(case, holder)
            if was_erased:
                return Location(holder, Drop(crash.start_s, holder, "crash", node=process), recorded=False)
        if overdue:
            return Location(holder, Drop(since_s, holder, "unknown"), recorded=False)
        return Location(holder, recorded=False)

    def _overdue(self, case: Case, targets: Targets) -> bool:
        """Whether the observation would have arrived by now if it still existed.

        Usually that is so once later observations have overtaken it. It is never so with caching and gossip,
        which fill gaps at any time. An unconfirmed datagram is overdue at once, unless its source sleeps or
        its route has a saturated resource.
        """
        schedule = self._trace.schedule
        if schedule.architecture == "unconfirmed" and case.source not in schedule.sleepers:
            legs = tuple(Leg(Host(case.source), Host(target), answered=False) for target in targets)
            if not self._routes.at(legs, case.made_s).limits:
                return True
        return schedule.architecture not in ("caching", "gossip") and self._overtaken(case, case.made_s)

    def _overtaken(self, case: Case, t_s: float) -> bool:
        """Whether an observation from after that time arrived more than a deadline before the end."""
        return case.flow.overtaken_s(t_s) + case.deadline_s < self._trace.manifest.duration_s

    def _durable(self, case: Case, holder: str) -> bool:
        options = self._trace.schedule.options
        if holder == case.source:
            return case.id in self._trace.sightings.logged or bool(options.get("durable_queue"))
        return bool(options.get("durable_broker", case.source in self._trace.schedule.sleepers))

    def _nearest(self, case: Case, targets: Targets) -> tuple[float, str]:
        """When the observation came nearest to the subscriber, and on which device."""
        sightings = self._trace.sightings
        reached = sightings.copies.get(case.id) or [(case.made_s, case.source)]
        track = sightings.tracks.get(case.id)
        if track:
            tracked_arrivals = [
                (t_s, device)
                for device, t_s in track.reached_s.items()
                if self._passes_on(device, case, targets)
            ]
            reached = tracked_arrivals or reached

        def nearest_then_latest(arrival: tuple[float, str]) -> tuple[float, float]:
            t_s, device = arrival
            return self._distance(device, targets), -t_s

        return min(reached, key=nearest_then_latest)

    def _passes_on(self, device: str, case: Case, targets: Targets) -> bool:
        """Whether a copy on this device can still reach the subscriber.

        A user's protocol also runs on leaves, but they do not forward other devices' observations.
        """
        is_leaf = device in self._routes.reachability.leaves and case.id in self._trace.sightings.tracks
        return not is_leaf or device == case.source or device in targets

    def _serves(self, copy: Drop | Held, targets: Targets) -> bool:
        """Whether the copy is addressed to the subscriber, or could be forwarded to it."""
        if copy.to in targets:
            return True
        if copy.device in self._storage_hosts or copy.to in self._storage_hosts:
            return False  # The store passes nothing on to subscribers.
        return copy.to not in self._dead_ends

    def _distance(self, device: str, targets: Targets) -> float:
        return min(self._hops_to(target).get(device, inf) for target in targets)


def _usable_edges(trace: TraceData) -> list[tuple[str, str]]:
    """The pairs of devices that can exchange data.

    A roaming station hears all its neighbours, but exchanges data only with its access points.
    """
    joined = {
        (station, record.get("access_point"))
        for station, records in trace.associations.items()
        for record in records
    }
    edges = []
    for link in trace.manifest.links:
        has_station = link.a in trace.associations or link.b in trace.associations
        if not has_station or (link.a, link.b) in joined or (link.b, link.a) in joined:
            edges.append((link.a, link.b))
    return edges
