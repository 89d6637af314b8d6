"""Infers what made a pair wait.

Nothing records why an observation is late. So each candidate on its route claims the seconds that it accounts
for, between generation and the deadline, and the largest claim wins. The candidates are the route's delay,
its loss, the protocol's own waits, faults, and saturated resources. Evidence without a duration, such as a
lost frame, is a *clue*. It counts as a quarter of the wait.

For example, a reading misses its deadline of 10 s. The hub was down for 7 s of that time, and the route's
delay is 0.2 s. The outage has the larger claim, so it is the cause.

A *pair* is one observation and one subscriber. A `Case` is a pair that was generated and is not on time
(`flows`). Its *flow* is all observations from the same source to the same subscriber.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterator
from functools import cached_property
from math import inf

from topologies.metrics.ledger.architectures import Wait, architecture_of
from topologies.metrics.ledger.blockages import blocks
from topologies.metrics.ledger.causes import FRAME_LOSSES, UNKNOWN, DelayClaim, Finding, by_fault, on_hop
from topologies.metrics.ledger.flows import Case
from topologies.metrics.ledger.obstacles import Obstacles
from topologies.metrics.ledger.outage_index import CUTTING_FAULTS
from topologies.metrics.ledger.reachability import mean_loss_ratio
from topologies.metrics.ledger.routes import Routes
from topologies.metrics.records.trace_data import TraceData

SHARE_MIN = 0.25
"""A claim must cover this share of a wait to be accepted directly. Below it, clues take priority."""
_OVERLOADS = "link", "channel", "duty-cycle", "tcp-handshake"


class Journeys:
    """Weighs the possible causes of each pair's wait, and chooses one."""

    def __init__(self, trace: TraceData, routes: Routes) -> None:
        self.trace = trace
        self.routes = routes
        self.architecture = architecture_of(trace, routes)
        self.targets = self.architecture.targets
        self.obstacles = Obstacles(trace, routes, self.architecture.patience_s, self.architecture.hop_by_hop)
        self._previous: dict[tuple[str, str], tuple[Case, Finding, float]] = {}
        """For each flow: its last pair, that pair's cause, and until when later pairs can inherit it."""

    def held_back(self, case: Case, until_s: float = inf) -> Finding:
        """The cause with the largest claim. Call it for the pairs of a flow in order of time."""
        until_s = min(until_s, case.made_s + case.deadline_s)
        route = self.routes.at(self.architecture.legs(case), case.made_s, until_s)
        wait = Wait(case, route, until_s)
        finding, expires_s = self._best_explanation(wait)
        if finding.cause == "fault" and not any(fault.permanent for fault in finding.faults):
            finding = self._lasting_overload(case) or self._earlier_loss(wait, finding) or finding
        if self.architecture.finds_detours:
            finding = self._slow_detour(wait, finding) or finding
        finding = self.architecture.root_cause(wait, finding)
        if finding.faults:
            expires_s = inf  # A fault can break a flow permanently.
        self._previous[case.source, case.receiver] = case, finding, expires_s
        if finding is UNKNOWN:
            return self.architecture.unexplained(case)
        return finding

    def _best_explanation(self, wait: Wait) -> tuple[Finding, float]:
        """The likeliest cause of a wait, and until when later pairs of the flow may inherit it.

        Stronger evidence comes first: a claim on a large share of the wait, then a fresh clue, then the
        cause of an earlier pair behind which this one queued, and last a distant clue.
        """
        case = wait.case
        seconds, finding = self._largest_claim(wait)
        if seconds < SHARE_MIN * wait.seconds:
            seconds, finding = self._behind_larger(wait) or (seconds, finding)
        expires_s = wait.until_s + self.obstacles.aftermath_s
        if seconds and seconds >= SHARE_MIN * wait.seconds:
            if case.arrived_s < inf:
                expires_s = max(expires_s, case.arrived_s)
            return finding, expires_s

        clue = self._fresh_clue(wait)
        if clue:
            return self._slow_repair(clue, wait) or clue, expires_s
        inherited = self._queued_behind(case)
        if inherited:
            return inherited

        if case.arrived_s - seconds > case.made_s + case.deadline_s:
            finding = UNKNOWN  # The pair would have been late without this small claim, too.
        for distant_clue in self._distant_clues(wait):
            if distant_clue:
                finding = distant_clue
                break
        return self._slow_repair(finding, wait) or finding, case.made_s

    def lost(self, case: Case) -> Finding:
        """The cause of a loss that has no record."""
        finding = self.held_back(case)
        until_s = case.made_s + case.deadline_s
        if finding.cause not in FRAME_LOSSES:
            return finding
        route = self.routes.at(self.architecture.legs(case), case.made_s, until_s)
        # Try the route's own hops first. A relayed observation may also have been lost on an adjacent hop.
        loss = self.obstacles.frame_loss.charge_loss(case, route.hops, until_s)
        if loss is None and self.architecture.relayed:
            adjacent_hops = (hop for host in route.hosts for hop in self.routes.hops_at(host))
            loss = self.obstacles.frame_loss.charge_loss(case, adjacent_hops, until_s)
        return loss or self.architecture.unexplained(case)

    def _largest_claim(self, wait: Wait) -> DelayClaim:
        claims = DelayClaim(0.0, UNKNOWN), *filter(None, self._claims(wait))
        # Claims are capped at the wait and rounded, so that nearly equal ones tie and the first wins.
        return max(claims, key=lambda claim: round(min(claim.seconds, wait.seconds), 2))

    def _behind_larger(self, wait: Wait) -> DelayClaim | None:
        """Head-of-line blocking: a reading waits for whatever slows the photograph in front of it.

        The photograph need not have a finding of its own. It may be on time, or from the warm-up.
        """
        case = wait.case
        if not self.architecture.retries:
            return None
        for ids in self._ids_by_sensor[case.source].values():
            count = bisect_right(ids, case.made_s, key=lambda id_: self.trace.made[id_].t_s)
            if not count:
                continue
            ahead_id = ids[count - 1]
            ahead = self.trace.made[ahead_id]
            arrived_s = self.trace.arrived.get(ahead_id, {}).get(case.receiver, inf)
            was_overtaken = case.flow.overtaken_s(ahead.t_s) < min(arrived_s, wait.until_s)
            if ahead.size_bytes <= case.size_bytes or was_overtaken:
                continue
            enlarged_case = case._replace(size_bytes=ahead.size_bytes)
            claim = self._largest_claim(wait._replace(case=enlarged_case))
            if min(claim.seconds, arrived_s - case.made_s) >= SHARE_MIN * wait.seconds:
                return claim
        return None

    @cached_property
    def _ids_by_sensor(self) -> defaultdict[str, dict[str, list[str]]]:
        """The ids of the observations by source and kind, in order of time."""
        ids: defaultdict[str, dict[str, list[str]]] = defaultdict(dict)
        for id_, observation in self.trace.made.items():
            ids[observation.source].setdefault(observation.kind, []).append(id_)
        return ids

    def _lasting_overload(self, case: Case) -> Finding | None:
        """The previous pair's cause, if it was an overload and the flow is never on time.

        A temporary outage is then not to blame, because the pair would have been late anyway.
        """
        _, before, _ = self._previous.get((case.source, case.receiver), (case, UNKNOWN, 0.0))
        if case.flow.ever_on_time or before.faults or before.cause not in _OVERLOADS:
            return None
        return before

    def _earlier_loss(self, wait: Wait, outage: Finding) -> Finding | None:
        """Blame frame loss if it had stalled the flow before the outage began.

        Without that loss, the pair would have arrived before the outage.
        """
        case = wait.case
        start_s = min(fault.start_s for fault in outage.faults)
        stalled_s = case.flow.stalled_since_s(start_s)
        if not self.architecture.retries or start_s <= case.made_s:
            return None
        if start_s - stalled_s < SHARE_MIN * wait.seconds:
            return None
        earlier = Wait(case._replace(made_s=stalled_s), wait.route, start_s)
        claim = self._largest_claim(earlier)
        if claim.seconds >= SHARE_MIN * earlier.seconds and claim.finding.cause not in FRAME_LOSSES:
            return None
        loss = self.obstacles.frame_loss.loss(wait.route.hops, stalled_s, start_s)
        if loss is None or self.obstacles.frame_loss.is_stray(loss, stalled_s, start_s):
            return None
        return loss

    def _slow_detour(self, wait: Wait, finding: Finding) -> Finding | None:
        """Blame the outage that a protocol had to get around, instead of the routers or a few lost frames.

        Until gossip has repaired its tree, each observation waits for a digest. The flow has resumed, so the
        outage claims nothing. But the flow is now so slow that ordinary loss makes it miss deadlines.
        The detour itself may also be slow, for example if its relay listens only at intervals.
        """
        case = wait.case
        if finding.cause == "convergence" and finding.faults[0].until(inf) > case.made_s:
            return by_fault(*finding.faults)
        if finding.cause in ("listen-window", "paging", "delay"):
            if self._is_slow_when_healthy(wait):
                return None
        elif finding.cause not in ("air", "unknown") or case.arrived_s == inf:
            return None
        if any(mean_loss_ratio(medium) > SHARE_MIN for medium in wait.route.hops.values()):
            return None  # Such loss explains the wait by itself.
        healthy_route = self.routes.at(self.architecture.legs(case), -inf)
        for outage in healthy_route.outages(case.made_s, case.made_s):
            if outage.start_s > case.flow.made_s[0]:
                was_quick = case.flow.was_healthy(outage.start_s)
            else:  # Nothing was measured before. A small item that meets no other obstacle is pushed at once.
                was_quick = not self.architecture.round_trips(wait)
            if outage.kind not in ("crash", *CUTTING_FAULTS) or not was_quick:
                continue
            if case.flow.slowdown_s(outage.start_s, case.made_s) >= SHARE_MIN * wait.seconds:
                return by_fault(outage)
        return None

    def _is_slow_when_healthy(self, wait: Wait) -> bool:
        """Whether transit and listen windows would claim the wait on the route without faults, too."""
        answered = self.architecture.round_trips(wait) > 0
        legs = tuple(leg._replace(answered=answered) for leg in self.architecture.legs(wait.case))
        healthy_route = self.routes.at(legs, -inf)
        seconds, _ = healthy_route.transit(wait.case.size_bytes)
        listening = self._listen_windows(wait._replace(route=healthy_route))
        if listening:
            seconds += listening.seconds
        return seconds >= SHARE_MIN * wait.seconds

    def _slow_repair(self, clue: Finding, wait: Wait) -> Finding | None:
        """Blame listen windows instead of frame loss, if they made the retransmission's round trip slow."""
        if clue.cause != "air" or not self.architecture.retries:
            return None
        claim = self._listen_windows(wait, repairs=1)
        if claim and claim.seconds >= max(SHARE_MIN * wait.seconds, self.architecture.repair_timer_s):
            return claim.finding
        return None

    def _listen_windows(self, wait: Wait, repairs: int = 0) -> DelayClaim | None:
        return self.obstacles.listen_windows(
            wait.route,
            wait.seconds,
            round_trips=self.architecture.round_trips(wait) + repairs,
            hop_round_trips=self.architecture.hop_round_trips(wait),
            idle_s=wait.case.flow.idle_s(wait.case.made_s),
        )

    def _claims(self, wait: Wait) -> Iterator[DelayClaim | None]:
        """List the claims on a wait.

        The first claim wins a tie, so causes that exist without any fault are listed first.
        """
        case, route, until_s = wait
        obstacles = self.obstacles
        yield from self._route_claims(wait)
        yield obstacles.nat(case, route, until_s)
        yield from self.architecture.claims(wait)
        yield obstacles.blockages.outage(case, route, until_s)
        yield obstacles.added_delay(route, case.made_s, until_s)
        yield self._slow_clock(case)
        limits = {
            resource: periods
            for resource, periods in route.limits.items()
            if self.architecture.waits_for(resource)
        }
        yield obstacles.limit(limits, case.made_s, until_s)
        yield self._listen_windows(wait)

    def _route_claims(self, wait: Wait) -> Iterator[DelayClaim]:
        """The claims of an idle route: class A receivers, lossy hops and transit time.

        A hop that loses 60 % of its frames claims 60 % of the wait.
        """
        case, route, until_s = wait
        schedule = self.trace.schedule
        for hop, medium in route.hops.items():
            _, receiver = hop
            if schedule.class_a.get(receiver) == medium.name and self.architecture.must_listen(receiver):
                # If the flow was ever on time despite class A, claim only half, so that an outage can win.
                seconds = wait.seconds / 2 if case.flow.ever_on_time else inf
                yield DelayClaim(seconds, self.obstacles.class_a(receiver))
            ratio = mean_loss_ratio(medium)
            if ratio > SHARE_MIN:
                loss = self.obstacles.frame_loss.loss([hop], 0.0, until_s)
                if loss:
                    yield DelayClaim(ratio * wait.seconds, loss)
        size_bytes = case.size_bytes
        if any(resource.kind in ("link", "channel") for resource in route.limits):
            size_bytes = 0  # A saturated link already claims the airtime, so count only the delay here.
        transit_s, slowest = route.transit(size_bytes)
        if slowest:
            table = self.routes.resources.spec_keys.table_of(route.hops[slowest])
            yield DelayClaim(transit_s, on_hop("delay", slowest, f"{table}.delay_ms", f"{table}.rate_kbps"))

    def _fresh_clue(self, wait: Wait) -> Finding | None:
        """A drop on the route during the wait, preferably of the observation itself."""
        case, route, until_s = wait
        obstacles = self.obstacles
        drops = self.trace.copies.drops.get(case.id, ())
        dropping_hops = ((drop.device, drop.peer) for drop in drops if drop.t_s <= until_s)
        forward_hops = [hop for hop in dropping_hops if hop in route.forward]
        loss = obstacles.frame_loss.loss(forward_hops, case.made_s, until_s)
        return loss or self._unless_stray(obstacles.dropped(route, case.made_s, until_s), wait)

    def _unless_stray(self, clue: Finding | None, wait: Wait) -> Finding | None:
        """Discard a clue of only one or two lost frames, if the wait outlasted the protocol's retries.

        Such frames probably belong to other traffic.
        """
        made_s = wait.case.made_s
        aftermath_s = self.obstacles.aftermath_s
        outlasts = self.architecture.retries and wait.seconds > aftermath_s
        if clue and outlasts and self.obstacles.frame_loss.is_stray(clue, made_s - aftermath_s, wait.until_s):
            return None
        return clue

    def _distant_clues(self, wait: Wait) -> Iterator[Finding | None]:
        """Yield weaker clues, such as trouble beside the route or before the wait, the closest first."""
        case, route, until_s = wait
        obstacles = self.obstacles
        if self.architecture.relayed:  # It may have taken another route than the shortest.
            yield self._unless_stray(obstacles.nearby(case, route, until_s), wait)
        yield self._unless_stray(
            obstacles.frame_loss.loss(route.hops, case.made_s - obstacles.aftermath_s, until_s), wait
        )
        yield self.architecture.clue(wait)
        recent = route.outages(case.made_s - case.deadline_s, until_s)  # Its backlog may still be draining.
        for outage in recent:
            if outage.kind in ("out-of-range", "handover"):
                yield obstacles.blockages.blamed(outage, route, case.made_s)
            elif blocks(outage, route):
                yield by_fault(outage)

    def _slow_clock(self, case: Case) -> DelayClaim | None:
        """A fault that slowed the source's timers, so that it generated the observation late."""
        observation = self.trace.made.get(case.id)
        if observation and observation.t_s > case.made_s:
            fault = self.routes.outage_index.slow_clock(case.source, case.made_s)
            return DelayClaim(observation.t_s - case.made_s, by_fault(fault)) if fault else None
        return None

    def _queued_behind(self, case: Case) -> tuple[Finding, float] | None:
        """Inherit the previous pair's cause if this pair queued behind it (head-of-line blocking).

        Returns the cause and its expiry time, which inheriting does not extend. A cause expires when the
        protocol's timers must have fired, or when the last pair with its own claim arrived. A fault never
        expires, because it can break a flow permanently.
        """
        before, finding, expires_s = self._previous.get((case.source, case.receiver), (case, UNKNOWN, 0.0))
        if finding is UNKNOWN or expires_s < case.made_s:
            return None
        if case.flow.resumed_s(before.made_s) <= case.made_s:
            return None  # The flow had already resumed.
        if finding.cause == "fault":
            fault = finding.faults[0]
            # The fault and its aftermath are over, yet nothing generated since its start has arrived.
            aftermath_end_s = fault.until(inf) + self.obstacles.aftermath_s
            if aftermath_end_s < case.made_s < case.flow.resumed_s(fault.start_s):
                return finding._replace(cause="not-back"), expires_s
        return finding, expires_s
