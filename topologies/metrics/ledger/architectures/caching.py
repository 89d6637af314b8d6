"""Explains the delays of `caching`: CoAP's timeouts, polling, and block-wise transfers."""

from __future__ import annotations

from collections.abc import Iterator
from math import ceil, inf

from topologies.metrics.ledger.architectures.base import Architecture, Wait
from topologies.metrics.ledger.causes import DelayClaim, Finding, on_hop
from topologies.metrics.ledger.flows import Case
from topologies.metrics.ledger.resources import Resource
from topologies.metrics.ledger.routes import Routes
from topologies.metrics.records.trace_data import TraceData

_COAP_BLOCK_BYTES = 1024


class Caching(Architecture):
    """CoAP through caches. A large observation is fetched in blocks, which costs round trips."""

    retries = True

    def __init__(self, trace: TraceData, routes: Routes) -> None:
        super().__init__(trace, routes)
        # A request to a dead parent fails after about 22 timeouts, and the child may then try another.
        self.patience_s = max(self.patience_s, 45 * trace.sightings.coap_timeout_s)
        self._served_max_age_s = max((answer.max_age_s for answer in trace.answers), default=inf)

    def claims(self, wait: Wait) -> Iterator[DelayClaim]:
        case, route, _ = wait
        sightings = self.trace.sightings
        round_trips_s = {hop: 2e-3 * link.delay_ms for hop, link in route.forward.items()}
        timeout_s = sightings.coap_timeout_s
        if case.source in self.trace.schedule.sleepers:  # The trace has only the timeouts of awake devices.
            timeout_s = self.options.get("ack_timeout_s") or 0.0
        for hop, round_trip_s in round_trips_s.items():
            if 0 < timeout_s < round_trip_s:
                yield DelayClaim(wait.seconds, on_hop("short-timeout", hop))
        if not self.options.get("observe", True):
            max_age_s = self.options.get("max_age_s") or min(self._served_max_age_s, wait.seconds / 2)
            yield DelayClaim(max_age_s, Finding("polling", case.receiver))
        yield from self._block_transfer_claims(wait)

    def _block_transfer_claims(self, wait: Wait) -> Iterator[DelayClaim]:
        """Claim the round trips of a block-wise transfer, if they take longer than the data's transit."""
        case, route, _ = wait
        window = self._window(case)
        block_count = case.size_bytes // _COAP_BLOCK_BYTES
        # A window applies to each hop, so the slowest sets the pace. `fetches_max` applies end to end.
        fetches = self._fetches_max(case)
        hop_s = max((2e-3 * link.delay_ms for link in route.forward.values()), default=0.0)
        paced_by_window_s = ceil(block_count / window) * hop_s
        paced_by_fetches_s = ceil(block_count / fetches) * route.round_trip_s
        paced_s = max(paced_by_window_s, paced_by_fetches_s)
        transit_s, slowest = route.transit(case.size_bytes)
        if slowest and paced_s > transit_s:
            if block_count <= min(window, fetches) or transit_s + route.round_trip_s > wait.seconds:
                # Blame the link's delay: the round trip after the first block is needed with any window size.
                table = self.routes.resources.spec_keys.table_of(route.hops[slowest])
                finding = on_hop("delay", slowest, f"{table}.delay_ms")
            elif window == 1:
                finding = Finding("round-trips", case.source)
            else:
                finding = Finding("windows", case.source)
            yield DelayClaim(route.round_trip_s + paced_s, finding)

    def round_trips(self, wait: Wait) -> int:
        """The end-to-end round trips of a block-wise transfer. The second block always needs one."""
        block_count = wait.case.size_bytes // _COAP_BLOCK_BYTES
        return max(min(block_count, 1), ceil(block_count / self._fetches_max(wait.case)))

    def hop_round_trips(self, wait: Wait) -> int:
        windows = ceil(wait.case.size_bytes // _COAP_BLOCK_BYTES / self._window(wait.case))
        return max(0, windows - self.round_trips(wait))

    def waits_for(self, resource: Resource) -> bool:
        durable = self.options.get("durable_log") or self.trace.schedule.sleepers
        return resource.kind != "disk" or resource.device in self._sinks or bool(durable)

    def _fetches_max(self, case: Case) -> float:
        if self._window(case) == 1:
            return 1
        return self.options.get("fetches_max") or inf

    def _window(self, case: Case) -> int:
        windows = self.trace.sightings.coap_windows
        return windows.get((case.receiver, case.source)) or windows.get((case.receiver, ""), 1)
