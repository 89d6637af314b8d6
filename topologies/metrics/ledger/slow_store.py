"""Explains a wait for a store whose replicas could make progress. `replication` covers those that cannot.

A `Finding` names a cause and its place (`causes`).
"""

from __future__ import annotations

from functools import cached_property
from math import inf
from statistics import median

from topologies.metrics.failures.outages import Outage
from topologies.metrics.ledger.accounts import Accounts
from topologies.metrics.ledger.causes import UNKNOWN, Finding, by_fault, on_hop
from topologies.metrics.ledger.journeys import SHARE_MIN
from topologies.metrics.ledger.outage_index import stops
from topologies.metrics.ledger.resources import Resource
from topologies.metrics.ledger.routes import Host, Leg
from topologies.metrics.ledger.stalls import Stalls
from underlay.support.intervals import Period, length, union, within
from underlay.tracing.trace import NODES

QUEUED_WRITES = 2
"""The number of writes that an observation normally waits for: its device's current write, and its own.

A longer wait indicates a backlog.
"""
SLOWING = ("slow-disk", "slow-device", "degrade", "corrupt-frames", "reorder-frames")


class SlowStore:
    """Looks at the storage hosts, and at the route to them from a `client` device or from the gateways."""

    def __init__(self, accounts: Accounts, stalls: Stalls, client: str) -> None:
        self._accounts = accounts
        self._stalls = stalls
        self._client = client
        self._obstacles = accounts.journeys.obstacles
        manifest = accounts.trace.manifest
        hosts = [device.name for device in manifest.devices if device.role == "storage"]
        callers = [client] if client else sorted(manifest.sinks)
        legs = tuple(Leg(Host(caller), Host(host)) for caller in callers for host in hosts)
        self._route = accounts.routes.at(legs, -inf)
        self._ends = {*hosts, *callers}
        among_ends = (hop for hop in accounts.reachability.media if self._ends.issuperset(hop))
        self._hops = dict.fromkeys((*among_ends, *self._route.hops))
        resources = accounts.resources
        media = accounts.reachability.media
        # A caller's other radios carry none of its calls.
        self._needed = {resource for hop in self._hops for resource in resources.of_hop(media[hop], *hop)}
        self._needed |= {Resource(kind, end) for end in (*hosts, *callers) for kind in ("processor", "disk")}
        self._limits = self._route.limits | {
            resource: periods for resource, periods in resources.at_limit.items() if resource in self._needed
        }

    def cause(self, start_s: float, end_s: float) -> Finding:
        """The first possible cause with evidence. Most are sought only within one deadline of `start_s`."""
        manifest = self._accounts.trace.manifest
        end_s = min(end_s, manifest.duration_s)
        until_s = min(end_s, start_s + manifest.deadline_s)
        return (
            self._slowed(start_s, until_s)
            or self._briefly_busy(start_s, until_s)
            or self._write_window(start_s, end_s)
            or self._listen_windows(until_s - start_s)
            or self._on_links(start_s, end_s, until_s)
            or UNKNOWN
        )

    def _listen_windows(self, wait_s: float) -> Finding | None:
        claim = self._obstacles.listen_windows(self._route, wait_s)
        if claim and claim.seconds >= SHARE_MIN * wait_s:
            return claim.finding
        return None

    def _slowed(self, start_s: float, end_s: float) -> Finding | None:
        """A saturated resource, or the faults that slowed a host or a link."""
        faults: list[Outage] = []
        for fault in self._accounts.outage_index.all.during(start_s, start_s + self._stalls.stall_s):
            if fault.kind not in SLOWING or self._is_idle(fault, start_s, end_s):
                continue
            if self._ends.issuperset(fault.devices) or fault.devices in self._hops:
                faults.append(fault)
        limit = self._obstacles.limit(self._limits, start_s, end_s)
        if limit and limit.seconds >= SHARE_MIN * (end_s - start_s):
            # A majority can proceed without one slow host, so all slowing faults are blamed together.
            together = dict.fromkeys((*limit.finding.faults, *faults))
            if limit.finding.faults and len(together) > 1:
                return by_fault(*together)
            return limit.finding
        return by_fault(*faults) if faults else None

    def _is_idle(self, fault: Outage, start_s: float, end_s: float) -> bool:
        """Whether a slowing fault had no effect in a period, because one of its devices was stopped."""
        start_s = max(start_s, fault.start_s)
        end_s = fault.until(end_s)
        return any(
            stops(outage, NODES) and outage.until(inf) >= end_s
            for device in fault.devices
            for outage in self._accounts.outage_index.at(device).during(start_s, start_s)
        )

    def _briefly_busy(self, start_s: float, end_s: float) -> Finding | None:
        """Look for a resource that was busy only briefly.

        A write can pass several resources in turn, and saturate none of them for a whole second.
        """
        resources = self._accounts.resources
        busiest = resources.most_used(self._needed, start_s, end_s)
        if busiest is None:
            return None
        work_s, resource = busiest
        if work_s < SHARE_MIN * (end_s - start_s):
            return None
        if not within(self._stalls.periods, start_s, end_s):  # While writes succeed, this is the usual load.
            return None
        return Finding(
            resource.kind, resource.name, keys=resources.relieving_keys(resource), devices=resource.devices
        )

    def _write_window(self, start_s: float, end_s: float) -> Finding | None:
        """Blame the gateway's write window for a backlog during which writes had their usual speed."""
        if self._client or self._stalls.slowest is None:
            return None
        queued_s, writing = self._usual_writes
        # The wait must be long enough for a backlog, and normal writes must cover at least half of it.
        wait_s = end_s - start_s
        if wait_s <= queued_s or 2 * length(within(writing, start_s, end_s)) < wait_s:
            return None
        table = self._accounts.resources.spec_keys.table_of(self._stalls.slowest)
        keys = "gateway.batch_observations", "gateway.writes_max", f"{table}.delay_ms"
        return Finding("write-window", self._accounts.trace.manifest.sink, keys=keys)

    @cached_property
    def _usual_writes(self) -> tuple[float, list[Period]]:
        """The longest wait that is not yet a backlog, and the periods in which writes of normal speed ran."""
        writes = [
            (called["t"], returned["t"])
            for called, returned in self._accounts.trace.custody.history
            if called["digests"] and returned and not returned["failure"]
        ]
        if not writes:
            return inf, []
        queued_s = QUEUED_WRITES * median(end_s - start_s for start_s, end_s in writes)
        return queued_s, union((start_s, end_s) for start_s, end_s in writes if end_s - start_s <= queued_s)

    def _on_links(self, start_s: float, end_s: float, until_s: float) -> Finding | None:
        """Blame the links' delay if it explains enough of the wait. Otherwise blame lost frames, if any."""
        loss = self._obstacles.frame_loss.loss(self._hops, start_s, until_s)
        if not self._hops:
            return None
        delay_s = self._stalls.write_s
        if self._client:
            delay_s += self._route.round_trip_s
        # If frames were lost too, the delay must explain half of the wait to be preferred.
        needed_share = 0.5 if loss else SHARE_MIN
        if delay_s < needed_share * (until_s - start_s):
            return loss
        media = self._accounts.reachability.media
        slowest = max(self._hops, key=lambda hop: media[hop].delay_ms)
        key = f"{self._accounts.resources.spec_keys.table_of(media[slowest])}.delay_ms"
        if end_s > until_s:
            return on_hop("delay", slowest, "deadline_s", key)
        return on_hop("slow-answers", slowest, key)
