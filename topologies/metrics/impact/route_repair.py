"""Detects results that depend on the default route repair time, or on a repair that ended too late."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from math import inf

from topologies.metrics.failures.outages import Outage
from topologies.metrics.ledger.analysis import DeliveryAnalysis
from topologies.rules.runs import ROUTE_REPAIR
from topologies.spec.tables.route_repair import DEFAULT_REPAIR_S, repair_s
from underlay.diagnostics import Diagnostic

_INSTANT_S = 1e-6


def assumed_repair(analysis: DeliveryAnalysis) -> Iterator[Diagnostic]:
    if analysis.trace.schedule.route_convergence_s == DEFAULT_REPAIR_S and _waits_for_routes(analysis):
        yield ROUTE_REPAIR(
            f"routes adapt in the default {DEFAULT_REPAIR_S:g} s, but Babel takes {repair_s('babel'):g} s",
            'Set it to "babel", "olsr", "rpl" or your own measurement.',
            key="route_convergence_s",
        )


def pending_until_s(analysis: DeliveryAnalysis) -> float | None:
    """When routes recover from the recorded outages, if they are still broken as the measurement ends.

    Random faults never stop, so a run of any length may end during a repair. They count only if no repair
    could have finished at all.
    """
    delay_s = analysis.trace.schedule.route_convergence_s
    stop_s = analysis.trace.manifest.stop_s
    if delay_s is None:
        return None

    def is_pending(change_s: float) -> bool:
        return change_s < stop_s <= change_s + delay_s

    recent = []
    for outage in analysis.outages:
        if delay_s < stop_s and any(table.startswith("random_fault") for table in outage.tables):
            continue
        # Routes change only for an outage that outlasts the convergence time.
        is_noticed = outage.until(inf) - outage.start_s > delay_s
        if is_noticed and (is_pending(outage.start_s) or is_pending(outage.until(inf))):
            recent.append(outage)
    # A detour is found after the outage begins. Without one, the route returns after the outage ends.
    recoveries_s: list[float] = []
    for outage, has_detour in _broken_routes(analysis, recent):
        change_s = outage.start_s if has_detour else outage.until(inf)
        if is_pending(change_s):
            recoveries_s.append(change_s + delay_s)
    return max(recoveries_s, default=None)


def _waits_for_routes(analysis: DeliveryAnalysis) -> bool:
    """Whether an outage moved a route in use to a detour, or removed one that then had to return."""
    return any(
        has_detour or DEFAULT_REPAIR_S < outage.until(inf) - outage.start_s < inf
        for outage, has_detour in _broken_routes(analysis, analysis.outages)
    )


def _broken_routes(analysis: DeliveryAnalysis, outages: Sequence[Outage]) -> Iterator[tuple[Outage, bool]]:
    """For each route in use that one of these outages broke: the outage, and whether there was a detour."""
    if not outages:
        return
    schedule = analysis.trace.schedule
    sink = analysis.trace.manifest.sink
    ends = [*((source, sink) for source in schedule.due), *schedule.traffic]
    ends += [(clients.device, host) for clients in schedule.clients for host in schedule.replicas]
    route = analysis.accounts.routes.reachability.route
    # Index the pairs of ends by each device on their route in the healthy network.
    through: dict[str, list[tuple[str, str]]] = {}
    for pair in ends:
        for device in route(*pair, -inf) or pair:
            through.setdefault(device, []).append(pair)
    for outage in outages:
        if outage.kind == "handover":  # roaming installs its routes at once
            continue
        affected_ends = dict.fromkeys(pair for device in outage.devices for pair in through.get(device, ()))
        for source, target in affected_ends:
            during = route(source, target, outage.start_s + _INSTANT_S)
            before = route(source, target, outage.start_s - _INSTANT_S)
            if during != before and (during or not analysis.accounts.routes.is_cabled(source, target)):
                yield outage, bool(during)
