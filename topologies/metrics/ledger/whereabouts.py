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
from topologies.metrics.ledger.ways import Ways
from topologies.metrics.records.copies import Drop, Held, HeldState
from topologies.metrics.trace_data import TraceData
from topologies.spec.graph import hops_from
from underlay.trace import NODES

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


class Whereabouts:
    """Locates the undelivered observations of one run."""

    def __init__(self, trace: TraceData, ways: Ways) -> None:
        self._trace = trace
        self._suspects = ways.suspects
        manifest = trace.manifest
        edges = [(link.a, link.b) for link in manifest.links]
        self._hops_to = cache(lambda target: hops_from(edges, target, ways.reachability.leaves))
        self._complete = trace.copies.complete and not trace.sightings.opaque
        forwards = trace.schedule.architecture not in ("star", "unconfirmed")
        self._dead_ends = set() if forwards else {*manifest.sinks, *manifest.birdhouses}
        """The devices that pass nothing on, so that a copy for them helps no other subscriber."""
        self._dead_ends -= {to for copies in trace.sightings.copies.values() for _, to in copies}

    def of(self, case: Case, targets: Targets) -> Location:
        """For an observation that has not reached the subscriber."""
        trace = self._trace
        if case.id not in trace.made:  # its device is still paused
            return Location(case.source, waiting_for="processor")
        if case.id in trace.dead_letters and case.receiver == trace.manifest.sink:
            device, t_s = trace.last_arrival.get(case.id, (case.receiver, case.made_s))
            return Location(device, Drop(t_s, device, "rejected", detail=trace.dead_letters[case.id]))
        drops = [each for each in self.drops(case.id, targets) if not each.resent]
        refusals = {each.device: each for each in drops if each.reason == "buffer-full" and not each.to}
        if all(target in refusals for target in targets):  # A subscriber does not ask for it again.
            return Location(targets[0], refusals[targets[0]])
        if not self._complete:
            return self._inferred(case, targets, drops)
        if held := [each for each in trace.copies.held.get(case.id, ()) if self._can_reach(each, targets)]:
            best = min(held, key=lambda each: (self._distance(each.device, targets), not each.link))
            return Location(best.device, None, True, best.waiting_for, best.peer, best.link)
        if case.id in trace.sightings.tracks:
            return self._furthest_loss(case, targets, drops)
        return Location(drops[-1].device, drops[-1]) if drops else self._inferred(case, targets, drops)

    def drops(self, id_: str, targets: Targets) -> list[Drop]:
        """The drops of the copies that could have reached the subscriber, in order of time."""
        drops = (each for each in self._trace.copies.drops.get(id_, ()) if self._serves(each.to, targets))
        return sorted(drops, key=lambda each: (each.t_s, bool(each.node)))

    def _furthest_loss(self, case: Case, targets: Targets, drops: list[Drop]) -> Location:
        """For a user's protocol, which may flood, and may forget an observation without saying so.

        The copy that got nearest to the subscriber counts. If no drop of it is recorded, it was not sent on.
        """
        reached_s = self._trace.sightings.tracks[case.id].reached_s
        addressed = [each for each in drops if each.to in targets and each.to not in reached_s]
        since_s, holder = self._nearest(case, targets)
        hops = self._distance(holder, targets)
        onward = [
            each
            for each in drops
            if each.t_s >= since_s
            and (self._distance(each.to, targets) < hops if each.to else each.device == holder)
        ]
        vain = [each for each in drops if (each.to or each.device) not in reached_s]
        sent_on = holder in self._trace.sightings.tracks[case.id].held_s
        if found := onward or addressed or (vain if sent_on else []):
            return Location(found[-1].device, found[-1])
        return Location(holder, Drop(since_s, holder, "not-sent-on"), recorded=False)

    def _inferred(self, case: Case, targets: Targets, drops: list[Drop]) -> Location:
        """It is at the nearest device that is known to have had it.

        It is lost if that device dropped it, or crashed without a durable copy, or if a later observation of
        its source arrived more than a deadline before the run ended.
        """
        trace, architecture = self._trace, self._trace.schedule.architecture
        since_s, holder = self._nearest(case, targets)
        sent_once = architecture == "unconfirmed"
        if final := [each for each in drops if sent_once or (each.node and each.device == holder)]:
            return Location(final[-1].device, final[-1])
        overtaken_s = case.flow.overtaken_s(case.made_s)
        overtaken = overtaken_s + trace.manifest.deadline_s < trace.manifest.duration_s
        process = BROKER if architecture == "star" and holder != case.source else NODES
        crash = self._suspects.memory_losses(holder, process).first_after(since_s)
        if (
            crash
            and crash.start_s < overtaken_s
            and not sent_once
            and (overtaken or not self._durable(case, holder))
        ):
            return Location(holder, Drop(crash.start_s, holder, "crash", node=process), recorded=False)
        return Location(holder, Drop(since_s, holder, "unknown") if overtaken else None, recorded=False)

    def _durable(self, case: Case, holder: str) -> bool:
        options = self._trace.schedule.options
        if holder == case.source:
            return case.id in self._trace.sightings.logged or bool(options.get("durable_queue"))
        return bool(options.get("durable_broker", case.source in self._trace.schedule.sleepers))

    def _nearest(self, case: Case, targets: Targets) -> tuple[float, str]:
        """The device nearest to the subscriber that the observation reached, after the time when it did."""
        sightings = self._trace.sightings
        reached = sightings.copies.get(case.id) or [(case.made_s, case.source)]
        if track := sightings.tracks.get(case.id):
            reached = [(t_s, device) for device, t_s in track.reached_s.items()]
        return min(reached, key=lambda each: (self._distance(each[1], targets), -each[0]))

    def _can_reach(self, held: Held, targets: Targets) -> bool:
        return self._serves(held.to, targets) and not any(each in held.not_to for each in targets)

    def _serves(self, addressee: str, targets: Targets) -> bool:
        return addressee in targets or addressee not in self._dead_ends

    def _distance(self, device: str, targets: Targets) -> float:
        return min(self._hops_to(target).get(device, inf) for target in targets)
