"""Reports the default time of route repair as an assumption, in the runs whose results depend on it."""

from __future__ import annotations

from collections.abc import Iterator
from math import inf

from topologies.metrics.ledger.books import Books
from topologies.rules.runs import ROUTE_REPAIR
from topologies.spec.route_repair import DEFAULT_REPAIR_S, repair_s
from underlay.diagnostics import Diagnostic


def assumed_repair(books: Books) -> Iterator[Diagnostic]:
    if books.trace.schedule.route_convergence_s == DEFAULT_REPAIR_S and _waits_for_routes(books):
        yield ROUTE_REPAIR(
            f"routes adapt in the default {DEFAULT_REPAIR_S:g} s, but Babel takes {repair_s('babel'):g} s",
            'Set it to "babel", "olsr", "rpl" or your own measurement.',
            key="route_convergence_s",
        )


def _waits_for_routes(books: Books) -> bool:
    """Whether an outage moved a route in use to a detour, or removed one that then had to return."""
    schedule, sink = books.trace.schedule, books.trace.manifest.sink
    ends = [*((source, sink) for source in schedule.due), *schedule.traffic]
    ends += [(clients.device, host) for clients in schedule.clients for host in schedule.replicas]
    route = books.accounts.ways.reachability.route
    through: dict[str, list[tuple[str, str]]] = {}
    for pair in ends if books.outages else ():
        for device in route(*pair, -inf) or pair:
            through.setdefault(device, []).append(pair)
    for outage in books.outages:
        if outage.kind == "handover":  # roaming installs its routes at once
            continue
        returns = DEFAULT_REPAIR_S < outage.until(inf) - outage.start_s < inf
        for source, target in dict.fromkeys(
            pair for each in outage.devices for pair in through.get(each, ())
        ):
            during = route(source, target, outage.start_s + 1e-6)
            if (during or returns) and during != route(source, target, outage.start_s - 1e-6):
                return True
    return False
