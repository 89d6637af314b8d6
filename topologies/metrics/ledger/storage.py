"""Explains stalls of storage, and the observations that reached the sink but were not stored in time.

A *stall* is a period in which storage was unavailable (`stalls`). A `Finding` names a cause and its place
(`causes`).
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Collection, Iterator
from functools import cache, partial
from itertools import product
from math import inf
from operator import itemgetter

from topologies.metrics.failures.losses import lost_observations
from topologies.metrics.failures.outages import Outage
from topologies.metrics.ledger.accounts import Accounts, Miss
from topologies.metrics.ledger.causes import SPOOL_KEYS, Finding, by_fault
from topologies.metrics.ledger.journeys import SHARE_MIN
from topologies.metrics.ledger.machine import unless_paused
from topologies.metrics.ledger.replication import Replication
from topologies.metrics.ledger.slow_store import SLOWING, SlowStore
from topologies.metrics.ledger.stalls import Stalls
from topologies.metrics.records.observations import GeneratedObservation
from underlay.support.intervals import length, within


class StorageCauses:
    """Finds the cause of each stall, and of each observation that was not stored in time."""

    def __init__(self, accounts: Accounts, stalls: Stalls) -> None:
        self._accounts = accounts
        self._stalls = stalls
        manifest = accounts.trace.manifest
        self.replication = Replication(accounts.trace, accounts.routes)
        self._hosts = {device.name for device in manifest.devices if device.role == "storage"}
        self._sinks = manifest.sinks
        self._slow_store = cache(partial(SlowStore, accounts, stalls))
        self.of_stall = cache(self._of_stall)

    def misses(self) -> Iterator[Miss]:
        """The counted observations that arrived, and were lost afterwards or waited for over a deadline."""
        trace = self._accounts.trace
        manifest = trace.manifest
        lost_s = lost_observations(trace) or {}
        deadlines = manifest.deadlines
        for id_, made in trace.counted.made.items():
            due_s, source, kind, _ = made
            given_s = self._stalls.given_s.get(id_)
            if given_s is None:
                continue
            stored_s = trace.stored.get(id_, inf)
            if id_ in lost_s:
                fate = "lost_in_storage"
                finding = self._of_loss(id_, lost_s[id_])
            elif min(stored_s, manifest.duration_s) - given_s > deadlines.of(kind):
                fate = "stored_late" if stored_s < inf else "not_stored"
                finding = self.of_wait(made, given_s, stored_s)
                full_s = trace.sightings.spool_full_s
                # A spool was full at some time during the wait.
                if bisect_right(full_s, stored_s) > bisect_right(full_s, given_s):
                    finding = finding._replace(keys=(*finding.keys, *SPOOL_KEYS))
            else:
                continue
            yield Miss(id_, source, kind, due_s, manifest.sink, fate, finding, manifest.sink, stored_s)

    def stalled_s(self) -> dict[Finding, float]:
        """The seconds of the measurement window for which each cause made storage unavailable."""
        manifest = self._accounts.trace.manifest
        stalled_s: defaultdict[Finding, float] = defaultdict(float)
        for period in self._stalls.periods:
            counted_s = length(within([period], manifest.warmup_s, manifest.stop_s))
            if counted_s:
                stalled_s[self.of_stall(*period)] += counted_s
        return stalled_s

    def of_lost_office(self, leader: str, members: Collection[str], lost_s: float) -> tuple[Outage, ...]:
        """The faults that made `leader` lose its leadership at `lost_s`. `members` are the voting hosts.

        These are the first faults that stopped it or took its majority. Without such faults, they are those
        that slowed its group in a stall at that time.
        """
        outages = self.replication.unseated_by(leader, members, lost_s)
        if outages:
            return outages
        faults = list(self._accounts.outage_index.disk_losses.during(lost_s, lost_s))
        for start_s, end_s in self._stalls.periods:
            if start_s <= lost_s <= end_s:
                faults += (
                    outage for outage in self.of_stall(start_s, end_s).faults if outage.kind in SLOWING
                )
        hosts = {leader, *members}
        return tuple(
            outage for outage in faults if outage.start_s <= lost_s and not hosts.isdisjoint(outage.devices)
        )

    def of_calls(self, start_s: float, end_s: float, client: str, group: str, answered_s: float) -> Finding:
        """The cause of a client's stall. The client last heard from the group's leader at `answered_s`."""
        finding = self.of_stall(start_s, end_s, client, group)
        if not self._may_be_search(finding, end_s - start_s):
            return finding
        return self.replication.search(client, group, start_s, answered_s) or finding

    def of_wait(self, made: GeneratedObservation, given_s: float, stored_s: float) -> Finding:
        """Why an observation that reached the sink at `given_s` had to wait for storage."""
        manifest = self._accounts.trace.manifest
        expired_s = min(stored_s, given_s + manifest.deadlines.of(made.kind))
        rate_limit = self._stalls.rate_limits.cause(given_s, expired_s, made.source)
        if rate_limit:
            return rate_limit
        # Find the last stall that began by the deadline. It counts if it ended after the arrival.
        count = bisect_right(self._stalls.periods, expired_s, key=itemgetter(0))
        if count:
            start_s, end_s = self._stalls.periods[count - 1]
            if end_s > given_s:
                return self.of_stall(start_s, end_s)
        return self.of_stall(given_s, min(stored_s, manifest.duration_s))

    def _of_stall(self, start_s: float, end_s: float, caller: str = "", group: str = "") -> Finding:
        finding = self._within_store(start_s, end_s, caller, group)
        return unless_paused(finding, (start_s, end_s), self._accounts.trace.manifest.verdict.pauses)

    def _within_store(self, start_s: float, end_s: float, caller: str, group: str) -> Finding:
        """The mechanism that blocked the store for longest. Otherwise, what made it slow."""
        replication = self.replication
        claims = list(replication.claims(start_s, end_s, caller, group))
        slow = self._slow_store(caller).cause(start_s, end_s)
        if not claims and not slow.faults:  # Retries can outlast the fault that caused them.
            since_s = max(self._stalls.last_success_s(start_s), start_s - replication.settling_s)
            claims = [c for c in replication.claims(since_s, start_s, caller, group) if c.finding.faults]
        blocked_s: defaultdict[Finding, float] = defaultdict(float)
        for seconds, finding in claims:
            blocked_s[finding] += seconds
        if not blocked_s:
            if not caller and self._may_be_search(slow, end_s - start_s):
                return self._gateway_search(start_s) or slow
            return slow
        ranked = sorted(blocked_s, key=lambda finding: -blocked_s[finding])
        overdue = [
            finding for finding in ranked if replication.is_overdue_election(finding, blocked_s[finding])
        ]
        # Prefer the longest finding that names a fault, a mechanism or an overdue election.
        specific = [
            finding for finding in ranked if finding.faults or finding.mechanism or finding in overdue
        ]
        main = specific[0] if specific else ranked[0]
        is_minor = sum(blocked_s.values()) < SHARE_MIN * (end_s - start_s)
        if not main.faults:
            is_weak = is_minor and not main.mechanism
            if slow.faults or is_weak:
                return slow
            return main
        if is_minor and slow.faults:
            return slow
        # Faults that follow each other prolong one stall. Another group's faults are not part of it.
        same_group = (finding for finding in ranked if _group(finding) in ("", _group(main)))
        faults = dict.fromkeys(fault for finding in same_group for fault in finding.faults)
        mechanism = main.mechanism
        if mechanism:
            if main in overdue:  # The election failed with working routes, so their repair is not to blame.
                mechanism = mechanism._replace(name="no-leader")
            elif any("route_convergence_s" in finding.keys for finding in ranked):
                mechanism = mechanism._replace(awaited_routes=True)
            others_served = not slow.faults and replication.is_partial(start_s, end_s)
            mechanism = mechanism._replace(others_served=others_served)
        return by_fault(*faults, keys=main.keys)._replace(mechanism=mechanism)

    def _may_be_search(self, finding: Finding, length_s: float) -> bool:
        """Whether a stall has no better explanation than a search for a replica, and is short enough."""
        outlasts_search = SHARE_MIN * length_s > self.replication.settling_s
        return not (finding.faults or finding.mechanism or outlasts_search)

    def _gateway_search(self, start_s: float) -> Finding | None:
        """Like any client, a gateway first writes to the leader that it knows, even after a failover."""
        answered_s = self._stalls.answered_s.get(start_s)
        if answered_s is None:
            return None
        for sink, group in product(sorted(self._sinks), sorted(self._accounts.trace.groups)):
            finding = self.replication.search(sink, group, start_s, answered_s)
            if finding:
                return finding
        return None

    def _of_loss(self, id_: str, lost_s: float) -> Finding:
        trace = self._accounts.trace
        if id_ in trace.evicted:
            return Finding("dropped-oldest", trace.manifest.sink, keys=("gateway.route.overflow",))
        owners = self._hosts if self._hosts and id_ in trace.stored else self._sinks
        losses = [
            loss
            for loss in self._accounts.outage_index.disk_losses.during(0.0, lost_s)
            if loss.subject in owners
        ]
        if not losses:
            return Finding("missing", "storage")
        return by_fault(*losses, keys=("storage.kind",), cause="disk-lost")


def _group(finding: Finding) -> str:
    return finding.mechanism.group if finding.mechanism else ""
