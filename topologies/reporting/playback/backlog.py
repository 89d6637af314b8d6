"""Samples a run's ledger at the playback's frames.

A *pair* is one observation and one subscriber. It is *decided* when it arrives or its deadline passes. The
rate so far is the share of the decided pairs that were on time, so it ends at the ledger's rate.

For example, a pair is made at 10 s with a deadline of 5 s, and arrives at 18 s. It waits from 10 to 15 s, is
late from 15 to 18 s, and counts as a miss from 15 s on.

Every figure counts such periods: `Axis.count(starts_s, ends_s, weights)` gives, for each frame, how many of
them are open. A period that ends at infinity stays open, which makes the count a running total.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from math import inf
from typing import TYPE_CHECKING, NamedTuple

import numpy as np

from topologies.metrics.failures.losses import lost_observations
from topologies.metrics.ledger.accounts import Miss
from topologies.metrics.ledger.analysis import DeliveryAnalysis
from topologies.metrics.ledger.causes import Finding
from topologies.metrics.ledger.reasons import clause, faults_of, grouped
from topologies.reporting.playback.axis import STEPS, Axis

if TYPE_CHECKING:
    from numpy.typing import NDArray

_NEVER_ARRIVES = ("lost", "no_path", "never_made")


class Backlog:
    """Each attribute has one value for each frame."""

    def __init__(self, analysis: DeliveryAnalysis, axis: Axis) -> None:
        self._axis = axis
        self._deadlines = analysis.trace.manifest.deadlines
        self._misses = analysis.accounts.misses
        self._pairs = pairs = analysis.pairs
        # A deadline can lie after the end of a run that was stopped early.
        self._end_s = float(axis.times_s[-1])
        self.on_time = axis.count(np.minimum(pairs.arrived_s[pairs.on_time], self._end_s), inf)
        weights = np.array([miss.pairs for miss in self._misses], np.int64)
        self.decided = self.on_time + axis.count([*map(self._expired_s, self._misses)], inf, weights)
        self.harm = self._harm(self._misses)
        """The misses that are in progress: from the due time until the pair arrives or its faults end."""
        trace = analysis.trace
        lost_s = lost_observations(trace) or {}
        given_s = {id_: t_s for id_, t_s in analysis.stalls.given_s.items() if id_ in trace.counted.made}
        self._given_s = np.array(list(given_s.values()))
        self._store_by_s = self._given_s + [self._deadlines.of(trace.made[id_].kind) for id_ in given_s]
        self._left_s = np.array([min(trace.stored.get(id_, inf), lost_s.get(id_, inf)) for id_ in given_s])
        # At the sink, the deadline runs from the arrival, and a loss counts from when it happened.
        self._stored_late: list[Miss] = []
        self._lost_in_storage: list[Miss] = []
        for miss in analysis.storage_misses:
            if miss.id in lost_s:
                self._lost_in_storage.append(miss._replace(due_s=lost_s[miss.id], arrived_s=lost_s[miss.id]))
            else:
                self._stored_late.append(miss._replace(due_s=given_s[miss.id]))
        self.storage_harm = self._harm(self._stored_late)

    def piles(self) -> dict[str, list[list[int]]]:
        """By source: the pairs that wait within their deadline, that are past it, and that never arrive."""
        pairs = self._pairs
        rows: defaultdict[str, list[int]] = defaultdict(list)
        for row, made in enumerate(pairs.made):
            rows[made.source].append(row)
        misses: defaultdict[str, list[Miss]] = defaultdict(list)
        for miss in self._misses:
            misses[miss.source].append(miss)
        piles = {}
        for source in dict.fromkeys((*rows, *misses)):
            # This has a row for each observation and a column for each subscriber. It holds infinity for a
            # pair that never arrives, and NaN where the subscriber is not meant to get the observation.
            arrived_s = pairs.arrived_s[rows[source]]
            is_pair = ~np.isnan(arrived_s)
            made_s = np.broadcast_to(pairs.made_s[rows[source], None], arrived_s.shape)[is_pair]
            expired_s = pairs.made_s[rows[source], None] + pairs.deadlines_s[rows[source], None]
            waited_s = np.minimum(np.minimum(arrived_s, expired_s)[is_pair], self._end_s)
            lost = [miss for miss in misses[source] if miss.fate in _NEVER_ARRIVES]
            late = [miss for miss in misses[source] if miss.fate not in _NEVER_ARRIVES]
            lost_pairs = np.array([miss.pairs for miss in lost], np.int64)
            piles[source] = [
                self._axis.count(made_s, waited_s).tolist(),
                self._axis.count([*map(self._expired_s, late)], [miss.arrived_s for miss in late]).tolist(),
                self._axis.count([*map(self._expired_s, lost)], inf, lost_pairs).tolist(),
            ]
        return piles

    def unstored(self) -> list[list[int]]:
        """The same three piles for the observations that have reached the sink, and that the store lacks."""
        return [
            self._axis.count(self._given_s, np.minimum(self._store_by_s, self._left_s)).tolist(),
            self._axis.count(self._store_by_s, self._left_s).tolist(),
            self._axis.count([miss.due_s for miss in self._lost_in_storage], inf).tolist(),
        ]

    def sentences(self) -> Iterator[str]:
        """The ledger's main reason for the misses that wait at each frame, or else for those so far.

        It has no number, because it also covers the misses whose deadline has not yet passed.
        """
        kinds = map(self._reasons, (self._misses, self._stored_late, self._lost_in_storage))
        for decided, on_the_way, at_the_sink, in_storage in zip(self.decided, *kinds, strict=True):
            reasons = {
                "miss the deadline": on_the_way.now if on_the_way.is_late else "",
                "are not stored in time": at_the_sink.now if at_the_sink.is_late else "",
                "will miss the deadline": on_the_way.now,
                "will not be stored in time": at_the_sink.now,
                "were lost in storage": in_storage.so_far,
                "missed the deadline": on_the_way.so_far,
                "were not stored in time": at_the_sink.so_far,
            }
            sentences = (f"Readings {words}: {reason}." for words, reason in reasons.items() if reason)
            yield next(sentences, "All were on time so far." if decided else "")

    def _reasons(self, all_misses: Sequence[Miss]) -> Iterator[_MainReason]:
        begin: list[list[tuple[str, Miss]]] = [[] for _ in range(STEPS + 2)]
        end: list[list[tuple[str, Miss]]] = [[] for _ in range(STEPS + 2)]
        for group, misses in grouped(all_misses).items():
            firsts = self._axis.frames([*map(self._explained_s, misses)])
            lasts = self._axis.frames([*map(self._settled_s, misses)])
            for miss, first, last in zip(misses, firsts, lasts, strict=True):
                begin[first].append((group, miss))
                end[last].append((group, miss))
        late = self._axis.count([*map(self._expired_s, all_misses)], [*map(self._settled_s, all_misses)])
        waiting, so_far = _Reasons(), _Reasons()
        for frame in range(STEPS + 1):
            for group, miss in begin[frame]:
                waiting.add(group, miss.finding, miss.pairs)
                so_far.add(group, miss.finding, miss.pairs)
            for group, miss in end[frame]:
                waiting.add(group, miss.finding, -miss.pairs)
            yield _MainReason(waiting.main(), so_far.main(), is_late=late[frame] > 0)

    def _expired_s(self, miss: Miss) -> float:
        return min(miss.due_s + self._deadlines.of(miss.kind), self._end_s)

    def _explained_s(self, miss: Miss) -> float:
        """From when a miss's reason is shown. That is never before a fault that it names."""
        named_s = max((fault.start_s for fault in faults_of(miss.finding)), default=0.0)
        return min(max(miss.due_s, named_s), self._end_s)

    def _settled_s(self, miss: Miss) -> float:
        """When a miss stops waiting."""
        ends_s = self._expired_s(miss) if miss.fate in _NEVER_ARRIVES else miss.arrived_s
        return max(ends_s, self._explained_s(miss))

    def _harm(self, misses: Sequence[Miss]) -> NDArray[np.int64]:
        starts_s = [miss.due_s for miss in misses]
        weights = np.array([miss.pairs for miss in misses], np.int64)
        return self._axis.count(starts_s, [*map(self._harm_ends_s, misses)], weights)

    def _harm_ends_s(self, miss: Miss) -> float:
        faults = faults_of(miss.finding)
        if not faults:
            return self._settled_s(miss)
        return min(miss.arrived_s, max(fault.until(inf) for fault in faults))


class _MainReason(NamedTuple):
    """Clauses such as `the hub was down`. Empty without misses."""

    now: str
    so_far: str
    is_late: bool
    """Whether any of the misses that wait now is past its deadline."""


class _Reasons:
    """Counts findings by their reason, and words the most frequent reason only when it may have changed."""

    def __init__(self) -> None:
        self._findings: defaultdict[str, Counter[Finding]] = defaultdict(Counter)
        self._totals = Counter[str]()
        self._clause: str | None = ""

    def add(self, group: str, finding: Finding, pairs: int) -> None:
        findings = self._findings[group]
        findings[finding] += pairs
        if not findings[finding]:
            del findings[finding]
        self._totals[group] += pairs
        self._clause = None

    def main(self) -> str:
        if self._clause is None:
            ((group, pairs),) = self._totals.most_common(1)
            self._clause = clause(self._findings[group]) if pairs else ""
        return self._clause
