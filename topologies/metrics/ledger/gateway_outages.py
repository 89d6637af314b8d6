"""Finds the outages that left a frame with fewer gateways to receive it.

Every LoRaWAN gateway in range receives an uplink, so the uplink is lost only if all of them miss it. If one
was down and the others missed the frame, the outage is a cause of the loss, although no route needed that
gateway. The fabrics record a drop for each gateway. For such a frame, they record `down` or `cut` only if
that gateway had a chance to receive it (`underlay.access.gateways`).

For example, gw1 is down from 20 to 30 s. A frame at 25 s has the drops `down` at gw1 and `loss` at gw2. Its
loss is then charged to the crash of gw1.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Iterable
from functools import cached_property
from operator import attrgetter

from topologies.metrics.failures.outages import Outage
from topologies.metrics.ledger.outage_index import CUTTING_FAULTS
from topologies.metrics.ledger.routes import Routes
from topologies.metrics.records.copies import Drop
from topologies.metrics.records.trace_data import TraceData

RECORD_LAG_S = 0.25
"""On Mininet, a fault and its first effect are recorded by different processes."""
_TIME = attrgetter("t_s")


class GatewayOutages:
    """Looks up the outages behind the recorded drops of uplinks."""

    def __init__(self, trace: TraceData, routes: Routes) -> None:
        self._trace = trace
        self._outage_index = routes.outage_index

    def behind(self, drops: Iterable[Drop]) -> tuple[Outage, ...]:
        """The outages that kept gateways from receiving these copies."""
        return tuple(dict.fromkeys(outage for drop in drops for outage in self._outages_behind(drop)))

    def during(self, sender: str, start_s: float, end_s: float) -> tuple[Outage, ...]:
        """The outages of gateways while the other gateways missed a sender's observations, in a period."""
        drops = self._blocked_by_sender.get(sender, [])
        first = bisect_left(drops, start_s, key=_TIME)
        return self.behind(drops[first : bisect_right(drops, end_s, key=_TIME)])

    def is_uplink(self, drop: Drop) -> bool:
        """Whether a copy was dropped on the air between an end device and a gateway."""
        gateways = self._trace.reception.gateways.get(drop.link, ())
        return drop.peer in gateways and drop.device not in gateways

    def _outages_behind(self, drop: Drop) -> list[Outage]:
        """The crashes and cuts that kept one gateway from receiving an uplink. Empty for any other drop."""
        if drop.reason not in ("down", "cut") or not self.is_uplink(drop):
            return []
        if drop.device in self._outage_index.stations:
            return []  # A roaming station uses only its access point, whether the others are up or not.
        at_hop = self._outage_index.at((drop.device, drop.peer))
        if any(outage.kind == "out-of-range" for outage in at_hop.during(drop.t_s, drop.t_s)):
            # A gateway that is out of range would have missed the frame anyway. The drop may still say
            # `down`, if an earlier release recorded it or the frame was never sent.
            return []
        period = drop.t_s - RECORD_LAG_S, drop.t_s + RECORD_LAG_S
        outages = (*self._outage_index.at(drop.peer).during(*period), *at_hop.during(*period))
        return [outage for outage in outages if outage.kind in ("crash", *CUTTING_FAULTS)]

    @cached_property
    def _blocked_by_sender(self) -> dict[str, list[Drop]]:
        """By sender and in order of time, the drops at gateways that were down or cut off.

        A drop counts only if a working gateway lost the same observation on the air.
        """
        blocked: defaultdict[str, list[Drop]] = defaultdict(list)
        for drops in self._trace.copies.drops.values():
            senders = {drop.device for drop in drops if drop.reason == "loss" and self.is_uplink(drop)}
            for drop in drops:
                if drop.device in senders and self._outages_behind(drop):
                    blocked[drop.device].append(drop)
        return {sender: sorted(drops, key=_TIME) for sender, drops in blocked.items()}
