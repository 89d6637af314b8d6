"""Finds why a store could not make progress, from the recorded members, leaders, views and faults.

A single server must run. Paxos needs a connected majority with a leader. Primary/backup needs both servers
of its view, or else a view service and a server with the whole state. The caller must reach the leader.

A `DelayClaim` is the seconds of a wait that one cause accounts for, and its `Finding` names that cause
(`causes`). A `Mechanism` is the rule of the protocol that was not met (`mechanisms`).
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from itertools import chain, combinations, pairwise
from math import inf
from operator import attrgetter, itemgetter

from kv.node_names import CONTROLLER, VIEWS
from topologies.metrics.failures.outages import Outage
from topologies.metrics.ledger.causes import DelayClaim, Finding, by_fault
from topologies.metrics.ledger.mechanisms import Mechanism
from topologies.metrics.ledger.outage_index import CUTS, stops
from topologies.metrics.ledger.routes import Host, Leg, Routes
from topologies.metrics.records.storage import StorageView
from topologies.metrics.records.trace_data import TraceData
from topologies.spec.tables.clients import Change
from underlay.tracing.trace import NODES

SETTLING_S = 2.0
"""An election and the client's retry can outlast the fault that caused them by this long, on a LAN."""
ELECTION_ROUND_TRIPS = 2
"""One for the pre-vote and one for the vote."""
_TIMEOUT = "storage.election_timeout_s"
_ELECTION = Finding("election", keys=(_TIMEOUT, "warmup_s"))


class Replication:
    """Tells why a store could make no progress at a given time."""

    def __init__(self, trace: TraceData, routes: Routes) -> None:
        self._trace = trace
        self._routes = routes
        self._outage_index = routes.outage_index
        self.settling_s = SETTLING_S * trace.schedule.storage_stretch
        faults = (*routes.outage_index.all.outages, *routes.outage_index.disk_losses.outages)
        changes_s: set[float] = set()
        for outage in faults:
            for change_s in (outage.start_s, outage.until(inf)):
                changes_s.update((change_s, change_s + routes.convergence_s))
        for terms in trace.leaders.values():
            changes_s.update(since_s for since_s, _ in terms)
        for view in trace.views:
            changes_s.update((view.began_s, view.synced_s))
        for times_s in trace.admitted_s.values():
            changes_s.update(times_s)
        self._changes_s = sorted(changes_s)
        """The times at which a store can become blocked or unblocked. Its state is constant in between."""

    def claims(self, start_s: float, end_s: float, caller: str = "", group: str = "") -> Iterator[DelayClaim]:
        """What blocked each part of a period. By default, the gateways call all groups."""
        trace = self._trace
        changes_s = self._changes_s
        inside_s = changes_s[bisect_right(changes_s, start_s) : bisect_right(changes_s, end_s)]
        callers = [caller] if caller else sorted(trace.manifest.sinks)
        for from_s, to_s in pairwise([start_s, *inside_s, end_s]):
            t_s = (from_s + to_s) / 2
            running = [host for host in callers if not self._stopped(host, t_s)]
            if running:
                groups = [group] if group in trace.groups else self._serving(t_s)
                for name in groups:
                    finding = self._blocked(name, running, t_s)
                    if not (finding and finding.mechanism and finding.mechanism.lacks_a_server):
                        finding = self._awaited_routes(name, running, t_s) or finding
                    if finding:
                        yield DelayClaim(to_s - from_s, finding)
            else:
                faults = [fault for host in callers for fault in self._stopped(host, t_s)]
                mechanism = Mechanism("no-gateway") if trace.groups and not caller else None
                yield DelayClaim(to_s - from_s, _finding(mechanism, faults))

    def is_overdue_election(self, finding: Finding, blocked_s: float) -> bool:
        """Whether a connected majority had no leader for much longer than an election takes."""
        is_failover = finding.mechanism is not None and finding.mechanism.name == "failover"
        return (is_failover or finding == _ELECTION) and blocked_s > 2 * self.settling_s

    def is_partial(self, start_s: float, end_s: float) -> bool:
        """Whether some groups were blocked in a period, and others never."""
        groups = [group for group in self._serving(start_s) if group != CONTROLLER]
        blocked = [group for group in groups if any(self.claims(start_s, end_s, group=group))]
        return 0 < len(blocked) < len(groups)

    def search(self, client: str, group: str, t_s: float, answered_s: float) -> Finding | None:
        """Blame a stall on a client's search for a live replica, while the group itself could serve.

        A client first tries the leader that gave its last answer, at `answered_s`, even if another was
        elected long ago. Without a known leader, it tries the replicas in turn. Returns None if no fault
        affects those replicas at `t_s`.
        """
        if group not in self._trace.groups:
            return None
        last_leader, _ = self._leader(group, answered_s)
        tried = [last_leader] if last_leader else self._members(group, t_s)
        faults = [fault for host in tried for fault in self._between(client, host, t_s, t_s)]
        return _finding(Mechanism("search"), faults) if faults else None

    def unseated_by(self, leader: str, members: Collection[str], lost_s: float) -> tuple[Outage, ...]:
        """The first faults that stopped a leader, or separated it from a majority of `members`."""
        peers = sorted(set(members) - {leader})
        # The leader has no majority left once it loses this many peers.
        needed = (len(peers) + 2) // 2
        for since_s in (lost_s, lost_s - self.settling_s):  # A short fault can end before the election does.
            # For each outage, collect the members that it stopped or separated from the leader.
            lost_members: defaultdict[Outage, set[str]] = defaultdict(set)
            for peer in (leader, *peers):
                for outage in self._between(leader, peer, since_s, lost_s):
                    lost_members[outage].add(peer)
            in_order = sorted(lost_members, key=attrgetter("start_s"))
            for count, last in enumerate(in_order, 1):
                if leader in lost_members[last]:
                    return (last,)
                together = tuple(outage for outage in in_order[:count] if outage.until(inf) >= last.start_s)
                lost_peers = {peer for outage in together for peer in lost_members[outage]}
                if len(lost_peers) >= needed:
                    return together
        return ()

    def blocking_change(self, change: Change, t_s: float) -> list[Outage]:
        """The faults that keep an unfinished change from its next step."""
        trace = self._trace
        callers, groups = self._needed_for(change)
        faults: list[Outage] = []
        for caller in callers:
            faults += self._stopped(caller, t_s)
        for group in groups:
            if group == change.subject and not trace.leaders.get(group):  # Founding needs all replicas.
                faults += (fault for host in change.hosts for fault in self._stopped(host, t_s))
            elif group in trace.hosts_of:
                finding = self._blocked(group, callers or self._members(group, t_s), t_s)
                if finding:
                    faults += finding.faults
        return faults

    def _needed_for(self, change: Change) -> tuple[list[str], list[str]]:
        """The hosts that call in a change's next step, and the groups that must answer."""
        trace = self._trace
        if change.kind == "replace":  # The new host copies the data of each of its groups.
            host = change.hosts[0]
            groups = [group for group in trace.schedule.replicas[host] if not trace.admitted_s[host, group]]
            return list(change.hosts), groups
        commit = trace.clients.commits.get(change.table)
        if commit:  # The groups move the slots.
            groups = [CONTROLLER]
            for group in commit["groups"]:
                if all(number < commit["configuration"] for _, number in trace.clients.settled[group]):
                    groups.append(group)
            return [], groups
        # The operator on the sink waits for a new group's leader, and then tells the controller.
        if change.kind == "join":
            return [trace.manifest.sink], [change.subject, CONTROLLER]
        return [trace.manifest.sink], [CONTROLLER]

    def _serving(self, t_s: float) -> list[str]:
        """The groups that writes depend on at `t_s`.

        These are the existing data groups, plus the controller until a gateway has learnt the slots from it.
        """
        trace = self._trace
        joins = (change for change in trace.schedule.changes if change.kind == "join" and change.hosts)
        future_groups = {join.subject for join in joins if join.at_s > t_s}
        groups = sorted(trace.groups.keys() - future_groups)
        first_write_s = next(iter(trace.stored.values()), inf)
        if CONTROLLER in trace.hosts_of and t_s < first_write_s:
            groups.append(CONTROLLER)
        return groups

    def _members(self, group: str, t_s: float) -> list[str]:
        trace = self._trace
        hosts = set(trace.hosts_of[group])
        for change in trace.schedule.changes:
            if change.kind == "replace":
                old_host = change.subject
                new_host = change.hosts[0]
                admitted_s = min(trace.admitted_s.get((new_host, group), ()), default=inf)
                if admitted_s <= t_s:
                    hosts.discard(old_host)
                else:
                    hosts.discard(new_host)
        return sorted(hosts)

    def _blocked(self, group: str, callers: Sequence[str], t_s: float) -> Finding | None:
        members = self._members(group, t_s)
        leader, leads = self._leader(group, t_s)
        if self._trace.manifest.storage == "primary-backup":
            finding = self._of_view(leader, t_s, leads=leads)
        elif len(members) == 1:
            leader = members[0]
            faults = self._stopped(members[0], t_s)
            finding = _finding(Mechanism("only-copy"), faults) if faults else None
        else:
            finding = self._of_paxos(group, members, t_s)
        if finding or not leader:
            return finding
        cuts = [self._between(caller, leader, t_s, t_s) for caller in callers]
        if all(cuts):
            return _finding(Mechanism("cut-off"), chain(*cuts))
        return None

    def _awaited_routes(self, group: str, callers: Sequence[str], t_s: float) -> Finding | None:
        """Blame route repair if working links join a caller, a leader and its majority, but routes do not."""
        if self._routes.convergence_s == inf:
            return None
        members = self._members(group, t_s)
        up = [host for host in members if not self._kept_from_voting(host, group, t_s)]
        leader, leads = self._leader(group, t_s)
        faults: list[Outage] = []
        for candidate in [leader] if leads else up:
            to_callers = self._stale_routes(candidate, callers, t_s)
            to_voters = self._stale_routes(candidate, up, t_s)
            if to_callers and len(to_voters) > len(members) / 2:
                if [] in to_callers and to_voters.count([]) > len(members) / 2:
                    return None
                faults += chain(*to_callers, *to_voters)
        return _finding(Mechanism("route-repair"), faults, "route_convergence_s") if faults else None

    def _stale_routes(self, host: str, peers: Sequence[str], t_s: float) -> list[list[Outage]]:
        """For each peer that working links join to a host: the outages that their route has not followed."""
        routes = self._routes
        path = routes.reachability.route
        known_s = t_s - routes.convergence_s
        stale = []
        for peer in peers:
            if path(host, peer, t_s) and path(peer, host, t_s):
                outages = self._between(host, peer, t_s, t_s) + self._between(peer, host, t_s, t_s)
                if routes.is_cabled(host, peer) and path(host, peer, t_s) == (host, peer):
                    outages = []
                elif host != peer and not path(host, peer, known_s):
                    ended = self._between(host, peer, known_s, t_s) + self._stopped(host, known_s)
                    outages += (o for o in ended if o.until(inf) - o.start_s > routes.convergence_s)
                stale.append(outages)
        return stale

    def _leader(self, group: str, t_s: float) -> tuple[str, bool]:
        """The latest leader, or "" before the first election, and whether it still leads."""
        terms = self._trace.leaders.get(group, [])
        count = bisect_right(terms, t_s, key=itemgetter(0))
        if not count:
            return "", False
        since_s, leader = terms[count - 1]
        # An empty name records that the previous leader stopped leading.
        if not leader:
            _, previous_leader = terms[count - 2]
            return previous_leader, False
        restarts = self._outage_index.memory_losses(leader).during(since_s, t_s)
        has_restarted = any(restart.start_s >= since_s for restart in restarts)
        return leader, not has_restarted and not self._stopped(leader, t_s)

    def _of_paxos(self, group: str, members: Sequence[str], t_s: float) -> Finding | None:
        """Why a Paxos group cannot serve: it has no majority, a split one, or no leader. None if it can."""
        outages = {host: self._kept_from_voting(host, group, t_s) for host in members}
        up = [host for host in members if not outages[host]]
        majority = len(members) // 2 + 1

        def mechanism(name: str) -> Mechanism:
            return Mechanism(name, group=self._group_name(group), up=len(up), members=len(members))

        if len(up) < majority:
            name = "no-majority" if up else "all-down"
            return _finding(mechanism(name), chain(*outages.values()), "storage.replicas")
        cuts = {(a, b): self._between(a, b, t_s, t_s) for a in up for b in up}
        # A replica can be elected if it reaches a majority, counting itself.
        electable: list[str] = []
        for candidate in up:
            voters = [host for host in up if not cuts[candidate, host]]
            if len(voters) >= majority:
                electable.append(candidate)
        if not electable:
            return _finding(mechanism("split"), chain(*cuts.values(), *outages.values()))
        leader, leads = self._leader(group, t_s)
        if leads and leader in electable:
            return None
        if leader:
            faults = outages.get(leader) or self.unseated_by(leader, members, t_s)
            if faults:
                changes_s = (since_s for since_s, _ in self._trace.leaders[group])
                if not self._outlast(faults, t_s, changes_s):
                    return _finding(mechanism("cut-off"), faults, _TIMEOUT)
                # Only the loss of the leader is blamed, but the sentence names all replicas that cannot vote.
                finding = _finding(None, faults, _TIMEOUT)
                absences = tuple(dict.fromkeys(chain(finding.faults, *outages.values())))
                return finding._replace(mechanism=mechanism("failover")._replace(faults=absences))
        return self._without_fault(members, ever_led=bool(self._trace.leaders.get(group)))

    def _kept_from_voting(self, host: str, group: str, t_s: float) -> list[Outage]:
        """The outages that keep a replica from voting. After losing its disk, it must be admitted again."""
        admissions_s = self._trace.admitted_s.get((host, group), ())
        admitted_s = max((at_s for at_s in admissions_s if at_s <= t_s), default=0.0)
        return self._wiped(host, admitted_s, t_s) or self._stopped(host, t_s)

    def _group_name(self, group: str) -> str:
        """How a sentence names a group. A store with only one group needs no name."""
        if self._trace.manifest.storage != "sharded":
            return ""
        if group == CONTROLLER:
            return "the shard controller"
        return f"group {group}"

    def _without_fault(self, members: Sequence[str], *, ever_led: bool) -> Finding:
        """Why a connected majority has no leader."""
        routes = (self._routes.at((Leg(Host(a), Host(b)),), 0.0) for a, b in combinations(members, 2))
        trip_s = min((route.round_trip_s for route in routes), default=0.0)
        timeout_s = self._trace.schedule.election_timeout_s
        if timeout_s and timeout_s < ELECTION_ROUND_TRIPS * trip_s:
            name = "unstable" if ever_led else "short-timeout"
            return _ELECTION._replace(mechanism=Mechanism(name, timeout_s=timeout_s, round_trip_s=trip_s))
        if ever_led:
            return _ELECTION
        return _ELECTION._replace(mechanism=Mechanism("never-elected"))

    def _of_view(self, leader: str, t_s: float, *, leads: bool) -> Finding | None:
        """Why a primary/backup store cannot serve. None if it can."""
        trace = self._trace
        service = min(trace.hosts_of.get(VIEWS, ()), default="")
        service_faults = self._stopped(service, t_s)
        if trace.views_lost:
            _, lost_s = trace.views_lost
            if lost_s <= t_s:  # Without its disk, the service stays halted.
                service_faults = self._wiped(service, 0.0, t_s) or service_faults
        count = bisect_right(trace.views, t_s, key=attrgetter("began_s"))
        if not leader:
            return _finding(Mechanism("no-view"), service_faults) if service_faults else _ELECTION
        if not count:  # An older trace may have no views.
            faults = () if leads else self.unseated_by(leader, (), t_s)
            if not faults:
                return None
            mechanism = Mechanism("no-takeover") if service_faults else None
            return _finding(mechanism, (*faults, *service_faults))
        view = trace.views[count - 1]
        primary = view.hosts[0]
        if service_faults and not leads and not self._stopped(primary, t_s):
            # The primary has restarted, and needs a view.
            return _finding(Mechanism("no-view"), service_faults)
        finding = self._broken(view, service, service_faults, t_s)
        if finding:
            return finding
        is_changing_view = view.synced_s > t_s or not leads
        if count > 1 and is_changing_view:
            previous_view = trace.views[count - 2]
            return self._broken(previous_view, service, down=[], t_s=view.began_s - 1e-6)
        return None

    def _broken(self, view: StorageView, service: str, down: list[Outage], t_s: float) -> Finding | None:
        """Why a view cannot serve and has no successor yet. `down` are the faults of the view service."""
        primary = view.hosts[0]
        backup = view.hosts[-1]
        primary_faults = self._wiped(primary, view.began_s, t_s) or self._stopped(primary, t_s)
        backup_faults = self._wiped(backup, view.began_s, t_s) or self._stopped(backup, t_s)
        faults = [*primary_faults, *backup_faults] or self._between(primary, backup, t_s, t_s)
        if not faults:
            return None
        primary_lost = bool(primary_faults)
        if not (primary_faults or backup_faults or down):
            # All three hosts run. The primary counts as lost if it cannot reach the view service.
            primary_lost = bool(self._between(primary, service, t_s, t_s))
        is_backup_ready = not backup_faults and view.synced_s <= t_s
        if primary_lost and not is_backup_ready:
            return _finding(Mechanism("no-backup"), faults)
        survivor = backup if primary_lost else primary
        service_faults = down or self._between(survivor, service, t_s, t_s)
        if service_faults:
            name = "no-takeover" if primary_lost else "no-new-backup"
            service_state = "down" if down else "cut off"
            return _finding(Mechanism(name, service=service_state), (*faults, *service_faults))
        if not self._outlast(faults, t_s, (view.began_s for view in self._trace.views)):
            return _finding(Mechanism("needs-both"), faults)
        name = "takeover" if primary_lost else "backup-lost"
        return _finding(Mechanism(name), faults, _TIMEOUT)

    def _outlast(self, faults: Iterable[Outage], t_s: float, changes_s: Iterable[float]) -> bool:
        """Whether faults lasted long enough to cause one of these changes of leader or view."""
        until_s = max(t_s, *(outage.until(inf) for outage in faults)) + self.settling_s
        return until_s == inf or any(t_s <= change_s <= until_s for change_s in changes_s)

    def _stopped(self, host: str, t_s: float) -> list[Outage]:
        return self._between(host, host, t_s, t_s)

    def _wiped(self, host: str, since_s: float, t_s: float) -> list[Outage]:
        """The host's disk losses that took effect in a period.

        A loss takes effect at the host's next start.
        """
        losses = (loss for loss in self._outage_index.disk_losses.during(0.0, t_s) if loss.subject == host)
        return [loss for loss in losses if since_s < self._trace.next_start_s(host, loss.start_s) <= t_s]

    def _between(self, a: str, b: str, start_s: float, end_s: float) -> list[Outage]:
        """The outages in a period that stop `b`, or close the route that the routers had between the two."""
        at = self._outage_index.at
        outages = [outage for outage in at(b).during(start_s, end_s) if stops(outage, NODES)]
        if a == b:
            return outages
        for hop in self._routes.at((Leg(Host(a), Host(b)),), end_s).hops:
            _, receiver = hop
            outages += (outage for outage in at(hop).during(start_s, end_s) if outage.kind in CUTS)
            outages += (outage for outage in at(receiver).during(start_s, end_s) if outage.kind == "crash")
        return outages


def _finding(mechanism: Mechanism | None, faults: Iterable[Outage], *keys: str) -> Finding:
    """Build the finding for a stall. The latest fault comes first, as the store survived the earlier ones."""
    latest_first = sorted(dict.fromkeys(faults), key=lambda outage: -outage.start_s)
    if mechanism:
        mechanism = mechanism._replace(faults=tuple(latest_first))
    return by_fault(*latest_first, keys=("storage.kind", *keys))._replace(mechanism=mechanism)
