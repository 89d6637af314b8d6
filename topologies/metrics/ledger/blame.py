"""Finds all the outages that each miss counts for.

A miss has one reason, but it can have several causes. It counts for:

1. the outages that its finding names;
2. every other outage that left it no way to arrive in time. If a power cut takes down an access point and
   the server, the finding names only one of them;
3. an outage behind whose backlog it queued. The finding is then a saturated link, which names no fault.

This is inference from one run. Only a repetition without a fault shows what it *cost* (`explaining.repeats`).
One run cannot divide a backlog that several outages fed: either of them alone may cause all of it, or almost
none. Nor can it tell what an outage adds to an overload. Such outages are only *suspects* of a miss.

A *pair* is one observation and one subscriber. A *miss* is a pair that is not on time. A *flow* is all
observations from the same source to the same subscriber (`flows`).
"""

from __future__ import annotations

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterator, Sequence
from functools import cache, cached_property
from math import inf
from typing import NamedTuple

from topologies.metrics.failures.outages import Outage
from topologies.metrics.ledger.accounts import Accounts, Miss
from topologies.metrics.ledger.causes import Finding
from topologies.metrics.ledger.flows import Case, Flow, Flows
from topologies.metrics.ledger.journeys import SHARE_MIN
from topologies.metrics.ledger.outage_index import NOT_FAULTS
from topologies.metrics.ledger.reasons import faults_of
from topologies.metrics.ledger.rerouting import WORSE_FACTOR
from topologies.metrics.ledger.routes import Route
from topologies.metrics.ledger.totals import LIMIT_RATIO
from topologies.metrics.timeliness.delivery import Pairs
from underlay.support.intervals import Period, gaps, length, union, within

_QUEUEING = (
    *("link", "channel", "duty-cycle", "processor", "disk", "worker", "rate-limit", "paced"),
    *("collisions", "busy-channel", "hidden-terminals"),
    *("window", "tcp-window", "windows", "round-trips", "spool", "write-window", "behind-pictures"),
    *("link-queue", "receive-buffer", "queue-full", "broker-queue", "evicted"),
)
"""The causes that a backlog can bring about."""
_SLOWER_FACTOR = 2
"""A pair is part of a backlog if it takes this many times its flow's usual latency."""
_EVIDENCE_PAIRS = 5
"""So many pairs before an outage show whether a flow kept up."""

_FlowKey = tuple[str, str]
"""A source and a subscriber."""


class BlamedMiss(NamedTuple):
    """A single pair that is not on time, and the outages that it counts for."""

    miss: Miss
    outages: tuple[Outage, ...]
    suspects: tuple[Outage, ...] = ()
    """The other outages whose backlog had not drained."""
    in_overload: bool = False
    """Whether it may be a miss without any fault too. Then its `outages` are no more than suspects."""

    @property
    def candidates(self) -> tuple[Outage, ...]:
        """All outages that may have caused it."""
        return self.outages + self.suspects


class _Backlog(NamedTuple):
    """What queued up in an outage, until the last of it had arrived."""

    outage: Outage
    drained_s: float
    flows: set[_FlowKey]
    bottlenecks: set[str]
    """The names of the saturated resources on the routes of those flows."""


class Blame:
    """Blames the misses of one run."""

    def __init__(self, accounts: Accounts, pairs: Pairs) -> None:
        self._accounts = accounts
        self._pairs = pairs
        self._deadlines = accounts.trace.manifest.deadlines
        self._routes = accounts.routes
        self._architecture = accounts.journeys.architecture
        self._flows = Flows(pairs)
        self._usual_route = cache(self._find_usual_route)
        self._usual_miss_ratio = cache(self._find_usual_miss_ratio)
        self._backlogs_ahead = cache(self._find_backlogs_ahead)
        self._overloads = cache(self._find_overloads)
        self._did_worse = cache(self._find_did_worse)
        self._leaves_no_way = cache(self._routes.is_blocked_by)

    def misses(self) -> Iterator[BlamedMiss]:
        """All misses in order of time. An observation that was not generated has one for each subscriber."""
        has_faults = any(outage.kind not in NOT_FAULTS for outage in self._accounts.outage_index.all.outages)
        for miss in self._single_pairs():
            yield self._blamed(miss) if has_faults else BlamedMiss(miss, faults_of(miss.finding))

    def _blamed(self, miss: Miss) -> BlamedMiss:
        key = miss.source, miss.receiver
        is_queueing = _is_queueing(miss.finding)
        outages = [*faults_of(miss.finding), *self._blocking(miss)]
        hit_s = min([miss.due_s, *(outage.start_s for outage in outages)])
        # An overloaded route may keep the effect of an outage long after its backlog seems to have drained.
        in_overload = any(
            start_s <= miss.due_s and (is_queueing or hit_s < end_s)
            for start_s, end_s in self._overloads(key)
        )
        ahead = {
            backlog.outage: backlog
            for backlog in self._backlogs_ahead(key)
            if self._may_delay(backlog, miss, in_overload=in_overload)
        }
        if is_queueing and not in_overload:
            outages += [
                outage
                for outage in self._accounting_for([*outages, *ahead], key)
                if outage in ahead and self._did_worse(key, outage.start_s, ahead[outage].drained_s)
            ]
        suspects = tuple(outage for outage in ahead if outage not in outages)
        return BlamedMiss(miss, tuple(dict.fromkeys(outages)), suspects, in_overload)

    def _single_pairs(self) -> Iterator[Miss]:
        for miss in self._accounts.misses:
            if miss.receiver:
                yield miss
                continue
            for receiver in self._pairs.subscribers:
                if receiver != miss.source:
                    yield miss._replace(receiver=receiver, pairs=1)

    def _blocking(self, miss: Miss) -> list[Outage]:
        """The outages that left a pair no way for all of its time, alone or one after the other."""
        key = miss.source, miss.receiver
        route = self._usual_route(key)
        start_s, end_s = self._chance(miss)
        closing = [
            outage
            for outage in dict.fromkeys(route.outages(start_s, end_s))
            if outage.kind not in NOT_FAULTS and self._leaves_no_way(route.legs, outage)
        ]
        if not _cover(closing, start_s, end_s):
            return []
        if not faults_of(miss.finding) and WORSE_FACTOR * self._usual_miss_ratio(key) >= 1:
            return []  # It would probably have missed anyway.
        alone = [outage for outage in closing if _cover([outage], start_s, end_s)]
        needed = [
            outage
            for outage in closing
            if not _cover([other for other in closing if other is not outage], start_s, end_s)
        ]
        return alone or needed

    def _chance(self, miss: Miss) -> Period:
        """When a pair could have travelled: until its deadline, or at one moment if it is sent only once."""
        if self._architecture.answered and (self._architecture.retries or miss.fate != "lost"):
            return miss.due_s, miss.due_s + self._deadlines.of(miss.kind)
        drops = self._accounts.trace.copies.drops.get(miss.id, ())
        sent_s = min((drop.t_s for drop in drops), default=miss.due_s)
        return sent_s, sent_s

    def _may_delay(self, backlog: _Backlog, miss: Miss, *, in_overload: bool) -> bool:
        """Whether a backlog may have taken the time of a pair, even of one that missed for another fault."""
        is_queueing = _is_queueing(miss.finding)
        if not is_queueing and not faults_of(miss.finding):
            return False
        outage = backlog.outage
        if is_queueing and in_overload:
            return outage.start_s < miss.due_s + self._deadlines.of(miss.kind)
        # Another flow's backlog moves only after the repair, so it cannot delay this flow before.
        is_own = (miss.source, miss.receiver) in backlog.flows
        since_s = outage.start_s if is_own else outage.until(inf)
        return since_s - self._deadlines.of(miss.kind) < miss.due_s < backlog.drained_s

    def _accounting_for(self, outages: Sequence[Outage], key: _FlowKey) -> list[Outage]:
        """Those of some outages that would have built up their joint backlog alone.

        That is the only one, or one that blocked a flow for as long as any of the others lasted.
        """
        if len(set(outages)) <= 1:
            return list(outages)
        period = min(outage.start_s for outage in outages), max(outage.until(inf) for outage in outages)
        legs = self._usual_route(key).legs
        return [
            outage
            for outage in outages
            if (outage.start_s, outage.until(inf)) == period and self._leaves_no_way(legs, outage)
        ]

    def _find_did_worse(self, key: _FlowKey, start_s: float, end_s: float) -> bool:
        """Whether a flow missed clearly more often in a period than it usually does."""
        miss_ratio = self._flow(key).miss_ratio([(start_s, end_s)]) or 0.0
        return miss_ratio > WORSE_FACTOR * self._usual_miss_ratio(key)

    def _find_backlogs_ahead(self, key: _FlowKey) -> list[_Backlog]:
        """The backlogs in a flow itself or at its bottlenecks, in which it missed by queueing."""
        return [
            backlog
            for backlog in self._backlogs
            if any(
                key in backlog.flows or not backlog.bottlenecks.isdisjoint(_places(miss.finding))
                for miss in self._queueing_misses(key, backlog.outage.start_s, backlog.drained_s)
            )
        ]

    def _queueing_misses(self, key: _FlowKey, start_s: float, end_s: float) -> Iterator[Miss]:
        made_s = self._flow(key).made_s
        for index in range(bisect_left(made_s, start_s), bisect_left(made_s, end_s)):
            miss = self._misses_by_due.get((key, made_s[index]))
            if miss and _is_queueing(miss.finding):
                yield miss

    def _find_overloads(self, key: _FlowKey) -> list[Period]:
        """The times of outages and their backlogs in which a flow may have been behind anyway."""
        flow = self._flow(key)
        if not flow.made_s:
            return []
        deadline_s = max(flow.deadlines_s)
        backlogs = union((ahead.outage.start_s, ahead.drained_s) for ahead in self._backlogs_ahead(key))
        periods = [*self._outage_periods(key), *backlogs]
        disturbed = union((start_s - deadline_s, end_s) for start_s, end_s in periods)
        queues_anyway = any(any(self._queueing_misses(key, *gap)) for gap in gaps(disturbed, 0.0, inf))
        overloads = []
        calm_since_s = flow.made_s[0]
        is_saturated = False  # It stays true, because an outage that drops a queue only hides an overload.
        for start_s, end_s in disturbed:
            first_outage_s = start_s + deadline_s
            never_drains = end_s > flow.made_s[-1] and bool(within(backlogs, start_s, end_s))
            is_saturated = is_saturated or self._was_saturated(key, calm_since_s, first_outage_s)
            is_too_early = bisect_left(flow.made_s, first_outage_s) < _EVIDENCE_PAIRS
            if (
                self._was_behind(key, start_s)
                or (is_saturated and queues_anyway)
                or (never_drains and (is_saturated or is_too_early))
            ):
                overloads.append((start_s, end_s))
            calm_since_s = end_s
        return overloads

    def _was_behind(self, key: _FlowKey, t_s: float) -> bool:
        """Whether most of a flow's last pairs before some time missed by queueing."""
        made_s = self._flow(key).made_s
        end = bisect_left(made_s, t_s)
        since_s = made_s[max(0, end - _EVIDENCE_PAIRS)]
        return 2 * len(list(self._queueing_misses(key, since_s, t_s))) > _EVIDENCE_PAIRS

    def _was_saturated(self, key: _FlowKey, start_s: float, end_s: float) -> bool:
        """Whether a flow's route had no spare capacity in a period."""
        return start_s < end_s and any(
            length(within(periods, start_s, end_s)) >= LIMIT_RATIO * (end_s - start_s)
            for periods in self._usual_route(key).limits.values()
        )

    @cached_property
    def _backlogs(self) -> list[_Backlog]:
        """The backlog of each temporary outage, in the flows that it blocked or is the reason for."""
        hit: defaultdict[Outage, set[_FlowKey]] = defaultdict(set)
        for key in self._cases:
            route = self._usual_route(key)
            for outage in route.outages(-inf, inf):
                if outage.kind not in NOT_FAULTS and self._leaves_no_way(route.legs, outage):
                    hit[outage].add(key)
        for miss in self._misses_by_due.values():
            for outage in faults_of(miss.finding):
                hit[outage].add((miss.source, miss.receiver))
        backlogs = []
        for outage, flows in hit.items():
            if outage.end_s is None or outage.kind in NOT_FAULTS:
                continue
            drained_s = {key: self._drained_s(outage, key) for key in sorted(flows)}
            queued = {key for key in flows if drained_s[key] > outage.end_s}
            if queued:
                bottlenecks = {resource.name for key in queued for resource in self._usual_route(key).limits}
                backlogs.append(_Backlog(outage, max(drained_s.values()), queued, bottlenecks))
        return backlogs

    def _drained_s(self, outage: Outage, key: _FlowKey) -> float:
        """When a flow had caught up: from the outage until then, some delayed pair was always waiting."""
        flow = self._flow(key)
        start_s, end_s = outage.start_s, outage.until(inf)
        slower_s = _SLOWER_FACTOR * flow.latency_before_s(start_s)
        route = self._usual_route(key)
        is_blocked = self._leaves_no_way(route.legs, outage)
        drained_s = end_s
        first_s = min(start_s, flow.stalled_since_s(start_s))
        for index in range(bisect_left(flow.made_s, first_s), len(flow.made_s)):
            made_s, arrived_s = flow.made_s[index], flow.arrived_s[index]
            if made_s > drained_s:
                break
            miss = self._misses_by_due.get((key, made_s))
            if miss and not _waits_behind(miss, outage, is_blocked=is_blocked):
                continue
            if miss or arrived_s - made_s >= max(SHARE_MIN * flow.deadlines_s[index], slower_s):
                drained_s = max(drained_s, arrived_s)
        return drained_s

    @cached_property
    def _misses_by_due(self) -> dict[tuple[_FlowKey, float], Miss]:
        misses = (miss for miss in self._accounts.misses if miss.receiver)
        return {((miss.source, miss.receiver), miss.due_s): miss for miss in misses}

    def _find_usual_miss_ratio(self, key: _FlowKey) -> float:
        """A flow's share of misses outside the faults on its route and all backlogs."""
        flow = self._flow(key)
        if not flow.ever_on_time:
            return 1.0
        disturbed = self._outage_periods(key)
        disturbed += ((backlog.outage.start_s, backlog.drained_s) for backlog in self._backlogs)
        return flow.miss_ratio(gaps(union(disturbed), 0.0, inf)) or 0.0

    def _outage_periods(self, key: _FlowKey) -> list[Period]:
        outages = self._usual_route(key).outages(-inf, inf)
        return [(outage.start_s, outage.until(inf)) for outage in outages if outage.kind not in NOT_FAULTS]

    def _find_usual_route(self, key: _FlowKey) -> Route:
        return self._routes.at(self._architecture.all_legs(self._cases[key]), -inf)

    @cached_property
    def _cases(self) -> dict[_FlowKey, Case]:
        """A pair of each flow, from which the architecture tells the flow's legs."""
        accounts = self._accounts
        samples = {
            made.source: (id_, made) for id_, made in zip(accounts.ids, accounts.observations, strict=True)
        }
        cases = {}
        for id_, (made_s, source, kind, size_bytes) in samples.values():
            for receiver in self._pairs.subscribers:
                if receiver != source:
                    flow = self._flow((source, receiver))
                    cases[source, receiver] = Case(
                        id_, source, kind, size_bytes, receiver, made_s, inf, flow, self._deadlines.of(kind)
                    )
        return cases

    def _flow(self, key: _FlowKey) -> Flow:
        source, receiver = key
        return self._flows.of(source, self._pairs.subscribers.index(receiver))


def _cover(outages: Sequence[Outage], start_s: float, end_s: float) -> bool:
    """Whether at least one of some outages was in force at every moment of a period."""
    periods = union((outage.start_s, outage.until(inf)) for outage in outages)
    return any(from_s <= start_s and end_s < until_s for from_s, until_s in periods)


def _waits_behind(miss: Miss, outage: Outage, *, is_blocked: bool) -> bool:
    """Whether a miss prolongs an outage's backlog. One that is lost, or late for its own reason, does not."""
    if miss.fate not in ("late", "under_way"):
        return False
    faults = faults_of(miss.finding)
    if miss.due_s < outage.until(inf):
        return is_blocked or outage in faults
    return bool(faults) or _is_queueing(miss.finding)


def _is_queueing(finding: Finding) -> bool:
    """Whether a backlog can explain a finding. It cannot explain a queue that other traffic filled."""
    return finding.cause in _QUEUEING and (finding.behind is None or _is_queueing(finding.behind))


def _places(finding: Finding) -> Iterator[str]:
    yield finding.place
    if finding.behind:
        yield from _places(finding.behind)
