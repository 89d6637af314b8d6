"""Explains stalls of storage, and the observations that reached the sink but were not stored in time."""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Collection, Iterator
from functools import cache, cached_property
from math import inf
from operator import attrgetter, itemgetter

from topologies.manifest import LinkInfo
from topologies.metrics.ledger.accounts import Accounts, Miss
from topologies.metrics.ledger.causes import SPOOL_KEYS, UNKNOWN, Finding, by_fault
from topologies.metrics.ledger.journeys import SHARE_MIN
from topologies.metrics.ledger.stalls import Stalls
from topologies.metrics.ledger.suspects import CUTS, stops
from topologies.metrics.ledger.ways import Host, Leg
from topologies.metrics.losses import lost_observations
from topologies.metrics.outages import Outage
from underlay.faults.verb import Pair
from underlay.trace import NODES

SETTLING_S = 2.0
"""An election and the client's retry can outlast the fault that caused them by this long, on a LAN."""
QUEUED_WRITES = 2
"""An observation waits for its device's write under way, and then for its own. A longer wait is a backlog."""
_SLOWING = ("slow-disk", "slow-device", "degrade", "corrupt-frames", "reorder-frames")
_ELECTION = Finding("election", keys=("storage.election_timeout_s", "warmup_s"))


class StorageCauses:
    def __init__(self, accounts: Accounts, stalls: Stalls) -> None:
        self._accounts = accounts
        self._stalls = stalls
        manifest = accounts.trace.manifest
        self._settling_s = SETTLING_S * accounts.trace.schedule.storage_stretch
        self._hosts = {each.name for each in manifest.devices if each.role == "storage"}
        self._sinks = manifest.sinks
        self._devices = self._hosts | self._sinks
        self._limits = {
            resource: periods
            for resource, periods in accounts.resources.at_limit.items()
            if self._devices.issuperset(resource.name.split(" → "))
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
                finding = self.of_stall(*periods[index]) if recent else self._slow(given_s, stored_s)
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
        suspects = self._accounts.suspects
        peers = sorted(set(members) - {leader})
        needed = (len(peers) + 2) // 2
        for since_s in (lost_s, lost_s - self._settling_s):  # A short fault can end before the election does.
            taken: defaultdict[Outage, set[str]] = defaultdict(set)
            for peer in (leader, *peers):
                for outage in self._between(leader, peer, since_s, lost_s):
                    taken[outage].add(peer)
            in_order = sorted(taken, key=attrgetter("start_s"))
            for count, last in enumerate(in_order, 1):
                if leader in taken[last]:
                    return (last,)
                together = tuple(each for each in in_order[:count] if each.until(inf) >= last.start_s)
                if len({peer for each in together for peer in taken[each]}) >= needed:
                    return together
        faults = list(suspects.disk_losses.during(lost_s, lost_s))
        for start_s, end_s in self._stalls.periods:
            if start_s <= lost_s <= end_s:
                faults += (each for each in self.of_stall(start_s, end_s).faults if each.kind in _SLOWING)
        return tuple(each for each in faults if each.start_s <= lost_s and {*each.devices} & {leader, *peers})

    def _between(self, a: str, b: str, start_s: float, end_s: float) -> Iterator[Outage]:
        """The outages in a period that stop `b`, or close the route that the routers had between the two."""
        at = self._accounts.suspects.at
        yield from (each for each in at(b).during(start_s, end_s) if stops(each, NODES))
        for hop in self._accounts.ways.at((Leg(Host(a), Host(b)),), end_s).hops if a != b else ():
            yield from (each for each in at(hop).during(start_s, end_s) if each.kind in CUTS)
            yield from (each for each in at(hop[1]).during(start_s, end_s) if each.kind == "crash")

    def _of_stall(self, start_s: float, end_s: float) -> Finding:
        """The faults in force when the first write stalled, and those that took over from them.

        A fault that begins when all of these have ended cannot be the cause, even if the stall goes on. A
        lost disk never ends, so it comes first if the stall outlasts the others.
        """
        suspects, noticed_s = self._accounts.suspects, start_s + self._stalls.stall_s
        since_s = min(self._stalls.last_success_s(start_s), start_s)
        found: list[Outage] = []
        covered_s = noticed_s
        for outage in reversed(list(suspects.all.during(since_s, end_s))):
            takes_over = outage.start_s <= covered_s < outage.until(inf)
            if self._stops_storage(outage) and (outage.start_s <= noticed_s or takes_over):
                found.append(outage)
                covered_s = max(covered_s, outage.until(inf))
        found = self._relevant(found)
        # The fault just before the stall is the likeliest cause. Storage may have withstood older ones.
        found.sort(
            key=lambda each: (each.start_s > noticed_s, abs(noticed_s - each.start_s) // self._settling_s)
        )
        if end_s > covered_s + self._settling_s or end_s >= self._accounts.trace.manifest.duration_s:
            losses = suspects.disk_losses.during(0.0, min(covered_s, end_s))
            lost = [each for each in losses if each.subject in self._hosts]
            found = found + lost if covered_s == inf else lost + found
        slow = self._slow(start_s, end_s)
        # A later fault that only slows is blamed if storage withstood the others: a write succeeded after
        # them, and no election followed them.
        elects = self._elects(start_s, end_s)
        withstood_s = min(since_s, start_s - self._settling_s) if elects else since_s
        if not found or (
            slow.faults and all(each.start_s < min(slow.faults[0].start_s, withstood_s) for each in found)
        ):
            return slow
        elected = elects and all(each.until(inf) > end_s for each in found)
        return by_fault(*found, keys=("storage.kind", *(_ELECTION.keys[:1] if elected else ())))

    def _relevant(self, outages: list[Outage]) -> list[Outage]:
        """Leave out hosts that hold no replica, and those of other groups if one group lost its majority."""
        trace = self._accounts.trace
        if trace.manifest.storage == "primary-backup":  # its spare hosts are needed for the next view
            return outages
        failed = {each.subject for each in outages} & self._hosts
        groups = list(trace.groups.values())
        stalled = [hosts for hosts in groups if 2 * len(hosts & failed) >= len(hosts)]
        idle = failed.difference(*(stalled or groups))
        return [each for each in outages if each.subject not in idle] or outages

    def _stops_storage(self, outage: Outage) -> bool:
        if outage.kind == "partition":
            return not self._devices.isdisjoint(outage.devices) and bool(self._hosts)
        return self._devices.issuperset(outage.devices) and (outage.kind in CUTS or stops(outage, NODES))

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
        """What takes time in a healthy store: an election, the gateway's window, or the links' delay."""
        stalls, manifest = self._stalls, self._accounts.trace.manifest
        if stalls.slowest is None:
            return None
        end_s = min(end_s, manifest.duration_s)
        if self._elects(start_s, end_s):
            return _ELECTION
        delay_key = f"{self._accounts.resources.table_of(stalls.slowest)}.delay_ms"
        writing = stalls.last_success_s(end_s - 1e-6) > start_s
        if writing and end_s - start_s > QUEUED_WRITES * max(stalls.quick_s or 0.0, stalls.write_s):
            keys = "gateway.batch_observations", "gateway.writes_max", delay_key
            return Finding("write-window", manifest.sink, keys=keys)
        if stalls.write_s >= SHARE_MIN * min(end_s - start_s, manifest.deadline_s):
            return Finding("delay", stalls.slowest.name, keys=("deadline_s", delay_key))
        return None

    def _elects(self, start_s: float, end_s: float) -> bool:
        """Whether some group had no leader at the start of a period, or changed it before the end."""
        leaders = self._accounts.trace.leaders
        for terms in leaders.values():
            first, last = (bisect_right(terms, t_s, key=itemgetter(0)) for t_s in (start_s, end_s))
            if not first or first < last or not terms[first - 1][1]:
                return True
        return bool(self._hosts) and not leaders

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
