"""Gossip: every device that has heard an observation keeps it in memory, and passes it on when it can."""

from __future__ import annotations

from math import inf

from topologies.metrics.ledger.causes import Finding
from topologies.metrics.ledger.flows import Case
from topologies.metrics.ledger.journeys import Journeys, Place


class GossipJourneys(Journeys):
    def kept_at(self, case: Case) -> Place:
        """The trace names the neighbours and subscribers that got it. Others may have it too."""
        own, evicted_s = self.in_memory(case), self.trace.sightings.evicted_s.get(case.id, inf)
        holders = [
            *self.trace.sightings.copies.get(case.id, ()),
            *((t_s, device) for device, t_s in self.trace.arrived.get(case.id, {}).items()),
        ]
        if evicted_s < own.lost_s:
            # All have the same memory. Once newer items have come through, the others have forgotten it too.
            way = self.ways.at(self.legs(case), evicted_s)
            if case.flow.resumed_s(evicted_s) == inf and (holders or way.limits):
                return Place(holders[-1][1] if holders else case.source)
            finding = Finding("evicted", case.source, (), ("gossip.memory_bytes",), self.held_back(case))
            return Place(case.source, evicted_s, finding)
        if own.lost_s == inf:
            return own
        if not holders:
            return own
        memory_losses = self.ways.suspects.memory_losses
        crashes = {device: memory_losses(device).first_after(t_s) for t_s, device in holders}
        if survivor := next((device for device, crash in crashes.items() if crash is None), None):
            return Place(survivor)
        if further := self._further_holder(case, {device: t_s for t_s, device in holders}):
            return Place(further)
        last = max(filter(None, crashes.values()), key=lambda crash: crash.start_s)
        return self.forgotten(case, last) if last.start_s > own.lost_s else own

    def _further_holder(self, case: Case, holders: dict[str, float]) -> str | None:
        """A device that a holder could pass it to, that never restarted since, and that is still cut off."""
        reachability, end_s = self.ways.reachability, self.trace.manifest.duration_s
        targets = self.targets(case.receiver)
        for holder, t_s in holders.items():
            for peer in reachability.neighbours[holder]:
                if (
                    reachability.route(holder, peer, t_s)
                    and self.ways.suspects.memory_losses(peer).first_after(t_s) is None
                    and not any(reachability.route(peer, target, end_s) for target in targets)
                    and peer not in targets
                ):
                    return peer
        return None
