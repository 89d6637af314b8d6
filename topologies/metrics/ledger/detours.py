"""Finds the route that replaced one which an outage broke.

`rerouting` asks whether a miss happened on that detour, and `impact.detours` who had to forward on it.
"""

from __future__ import annotations

from topologies.metrics.failures.outages import Outage
from topologies.metrics.ledger.blockages import blocks
from topologies.metrics.ledger.outage_index import NOT_FAULTS
from topologies.metrics.ledger.routes import Leg, Route, Routes


def find_detour(routes: Routes, legs: tuple[Leg, ...], broken: Route, outage: Outage) -> Route | None:
    """The route of `legs` once it has adapted to an outage on `broken`.

    For example, a camera sends through relay1, which crashes. The detour leads through relay2. There is none
    if relay2 is down too, or if relay1 is only paused, because a paused router still forwards.
    """
    if outage.kind in NOT_FAULTS or not blocks(outage, broken):
        return None
    if not routes.connected(legs, outage.start_s):
        return None
    return routes.after(legs, outage.start_s)
