"""Explains stalls of storage, and the observations that reached the sink but were not stored in time."""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Collection, Iterator
from functools import cache, cached_property
from math import inf
from operator import itemgetter

from topologies.manifest import LinkInfo
from topologies.metrics.ledger.accounts import Accounts, Miss
from topologies.metrics.ledger.causes import SPOOL_KEYS, UNKNOWN, Finding, by_fault
from topologies.metrics.ledger.journeys import SHARE_MIN
from topologies.metrics.ledger.replication import Replication
from topologies.metrics.ledger.stalls import Stalls
from topologies.metrics.ledger.suspects import stops
from topologies.metrics.losses import lost_observations
from topologies.metrics.outages import Outage
from underlay.faults.verb import Pair
from underlay.trace import NODES

QUEUED_WRITES = 2
"""An observation waits for its device's write under way, and then for its own. A longer wait is a backlog."""
_SLOWING = ("slow-disk", "slow-device", "degrade", "corrupt-frames", "reorder-frames")


class StorageCauses:
    def __init__(self, accounts: Accounts, stalls: Stalls) -> None:
        self._accounts = accounts
        self._stalls = stalls
        manifest = accounts.trace.manifest
        self._replication = Replication(accounts.trace, accounts.ways)
        self._hosts = {each.name for each in manifest.devices if each.role == "storage"}
        self._sinks = manifest.sinks
        self._devices = self._hosts | self._sinks
        self._limits = {
            resource: periods
            for resource, periods in accounts.resources.at_limit.items()
            if self._devices.issuperset(resource.devices)
        }
        self.of_stall = cache(self._of_stall)

    def misses(self) -> Iterator[Miss]:
        """The counted observations that arrived, and were lost afterwards or waited for over a deadline."""
        trace, periods = self._accounts.trace, self._stalls.periods
        manifest, lost_s = trace.manifest, lost_observations(trace) or {}
        for id_, (due_s, source, kind, _) in trace.counted.made.items():
            if (given_s := self._stalls.given_s.get(id_)) is None:
                continue
            stored_s = trace.stored.get(id_, inf)
            if id_ in lost_s:
                fate, finding = "lost_in_storage", self._of_loss(id_, lost_s[id_])
            elif min(stored_s, manifest.duration_s) - given_s > manifest.deadline_s:
                fate = "stored_late" if stored_s < inf else "not_stored"
                index = bisect_right(periods, given_s + manifest.deadline_s, key=itemgetter(0)) - 1
                recent = index >= 0 and periods[index][1] > given_s
                finding = self.of_stall(
                    *(periods[index] if recent else (given_s, min(stored_s, manifest.duration_s)))
                )
                full_s = trace.sightings.spool_full_s
                if bisect_right(full_s, stored_s) > bisect_right(full_s, given_s):
                    finding = finding._replace(keys=(*finding.keys, *SPOOL_KEYS))
            else:
                continue
            yield Miss(id_, source, kind, due_s, manifest.sink, fate, finding, manifest.sink, stored_s)

    def of_lost_office(self, leader: str, members: Collection[str], lost_s: float) -> tuple[Outage, ...]:
        """The faults that cost a leader its office at `lost_s`. `members` are the hosts that choose it.

        These are the first faults that stopped it or took its majority. Without such faults, they are those
        that slowed its group in a stall at that time.
        """
        if found := self._replication.unseated_by(leader, members, lost_s):
            return found
        faults = list(self._accounts.suspects.disk_losses.during(lost_s, lost_s))
        for start_s, end_s in self._stalls.periods:
            if start_s <= lost_s <= end_s:
                faults += (each for each in self.of_stall(start_s, end_s).faults if each.kind in _SLOWING)
        return tuple(
            each for each in faults if each.start_s <= lost_s and {*each.devices} & {leader, *members}
        )

    def _of_stall(self, start_s: float, end_s: float, caller: str = "", group: str = "") -> Finding:
        """The mechanism that blocked the store for longest. Otherwise, what made it slow."""
        replication = self._replication
        claims = list(replication.claims(start_s, end_s, caller, group))
        slow = self._slow(start_s, end_s)
        if not claims and not slow.faults:  # Retries can outlast the fault that caused them.
            since_s = max(self._stalls.last_success_s(start_s), start_s - replication.settling_s)
            claims = [c for c in replication.claims(since_s, start_s, caller, group) if c.finding.faults]
        blocked_s: defaultdict[Finding, float] = defaultdict(float)
        for seconds, finding in claims:
            blocked_s[finding] += seconds
        if not blocked_s:
            return slow
        ranked = sorted(blocked_s, key=lambda each: -blocked_s[each])
        main = next((each for each in ranked if each.faults or each.mechanism), ranked[0])
        is_minor = sum(blocked_s.values()) < SHARE_MIN * (end_s - start_s)
        if not main.faults:
            return slow if slow.faults or (is_minor and not main.mechanism and slow != UNKNOWN) else main
        if is_minor and slow.faults:
            return slow
        # Faults that follow each other prolong one stall. Another group's faults are not part of it.
        own = (each for each in ranked if _group(each) in ("", _group(main)))
        faults = dict.fromkeys(fault for each in own for fault in each.faults)
        return by_fault(*faults, keys=main.keys)._replace(mechanism=main.mechanism)

    def _slow(self, start_s: float, end_s: float) -> Finding:
        accounts, own = self._accounts, self._own_wait(start_s, end_s)
        end_s = min(end_s, start_s + accounts.trace.manifest.deadline_s)
        during = accounts.suspects.all.during(start_s, start_s + self._stalls.stall_s)
        faults = [each for each in during if each.kind in _SLOWING and self._devices.issuperset(each.devices)]
        faults = [each for each in faults if not self._is_idle(each, start_s, end_s)]
        if limit := accounts.journeys.obstacles.limit(self._limits, start_s, end_s):
            # A majority hides one slow host, so a fault that slowed one is not blamed without the others.
            finding = limit[1]
            together = dict.fromkeys((*finding.faults, *faults))
            return by_fault(*together) if finding.faults and len(together) > 1 else finding
        if faults:
            return by_fault(*faults)
        # A stall can be too short for any resource to be saturated for a whole second.
        used = accounts.resources.most_used(self._devices, start_s, end_s)
        if used and used[0] >= SHARE_MIN * (end_s - start_s):
            return Finding(used[1].kind, used[1].name, keys=accounts.resources.keys(used[1]))
        if own and self._stalls.write_s >= SHARE_MIN * (end_s - start_s):
            return own
        return accounts.journeys.obstacles.loss(self._hops, start_s, end_s) or own or UNKNOWN

    def _is_idle(self, fault: Outage, start_s: float, end_s: float) -> bool:
        """Whether a device of the fault was stopped for all of the fault's time in a period."""
        start_s, end_s = max(start_s, fault.start_s), fault.until(end_s)
        return any(
            stops(each, NODES) and each.until(inf) >= end_s
            for device in fault.devices
            for each in self._accounts.suspects.at(device).during(start_s, start_s)
        )

    def _own_wait(self, start_s: float, end_s: float) -> Finding | None:
        """What takes time in a healthy store: the gateway's window, or the links' delay."""
        stalls, manifest = self._stalls, self._accounts.trace.manifest
        if stalls.slowest is None:
            return None
        end_s = min(end_s, manifest.duration_s)
        delay_key = f"{self._accounts.resources.table_of(stalls.slowest)}.delay_ms"
        writing = stalls.last_success_s(end_s - 1e-6) > start_s
        if writing and end_s - start_s > QUEUED_WRITES * max(stalls.quick_s or 0.0, stalls.write_s):
            keys = "gateway.batch_observations", "gateway.writes_max", delay_key
            return Finding("write-window", manifest.sink, keys=keys)
        if stalls.write_s >= SHARE_MIN * min(end_s - start_s, manifest.deadline_s):
            return Finding("delay", stalls.slowest.name, keys=("deadline_s", delay_key))
        return None

    @cached_property
    def _hops(self) -> dict[Pair, LinkInfo]:
        media = self._accounts.ways.reachability.media
        return {hop: medium for hop, medium in media.items() if self._devices.issuperset(hop)}

    def _of_loss(self, id_: str, lost_s: float) -> Finding:
        trace = self._accounts.trace
        if id_ in trace.evicted:
            return Finding("dropped-oldest", trace.manifest.sink, keys=("gateway.route.overflow",))
        owners = self._hosts if self._hosts and id_ in trace.stored else self._sinks
        losses = [
            each for each in self._accounts.suspects.disk_losses.during(0.0, lost_s) if each.subject in owners
        ]
        if not losses:
            return Finding("missing", "storage")
        return by_fault(*losses, keys=("storage.kind",), cause="disk-lost")


def _group(finding: Finding) -> str:
    return finding.mechanism.group if finding.mechanism else ""
