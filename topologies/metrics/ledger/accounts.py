"""Gives every scheduled pair its fate, and every pair that is not on time its reason.

A *pair* is one observation and one subscriber. Its *fate* is what became of it, such as on time, late or lost
(`totals`). A `Finding` names a cause and its place (`causes`).
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from functools import cache, cached_property, partial
from math import inf
from typing import TYPE_CHECKING, NamedTuple

import numpy as np

from topologies.metrics.failures.outages import Outage
from topologies.metrics.ledger.causes import ERASURES, UNKNOWN, Finding, by_fault
from topologies.metrics.ledger.flows import Case, Flows
from topologies.metrics.ledger.hints import with_options
from topologies.metrics.ledger.journeys import Journeys
from topologies.metrics.ledger.machine import unless_paused
from topologies.metrics.ledger.outage_index import OutageIndex, stops
from topologies.metrics.ledger.pictures_ahead import PicturesAhead
from topologies.metrics.ledger.reachability import Reachability
from topologies.metrics.ledger.rerouting import Rerouting
from topologies.metrics.ledger.resources import Resource, Resources
from topologies.metrics.ledger.routes import Routes
from topologies.metrics.ledger.sleep import Outcome, SleepCauses
from topologies.metrics.ledger.totals import FATES, Fates
from topologies.metrics.ledger.undelivered import Undelivered
from topologies.metrics.network.roaming import Roaming
from topologies.metrics.records.observations import PUNCTUAL_S, GeneratedObservation
from topologies.metrics.records.trace_data import TraceData
from topologies.metrics.timeliness.delivery import Pairs
from underlay.support.intervals import Period
from underlay.tracing.trace import NODES

if TYPE_CHECKING:
    from numpy.typing import NDArray

OWN = len(FATES)
"""The entry in `Accounts.fates` where the subscriber is the observation's own source."""
_ON_TIME = FATES.index("on_time")
_NEVER_MADE = FATES.index("never_made")


class Miss(NamedTuple):
    """A pair that is not on time. An observation that was never generated is one miss for all its pairs."""

    id: str
    source: str
    kind: str
    due_s: float
    receiver: str
    fate: str
    finding: Finding
    place: str = ""
    """Where it waits or was lost."""
    arrived_s: float = inf
    pairs: int = 1


class Accounts:
    """The whole ledger of a run.

    Attributes:
        ids, observations: what was due in the measurement window, in order of time.
        fates: an index into `FATES` for each of them and each subscriber, or `OWN`.
        misses: the pairs that are not on time, in order of time.
    """

    def __init__(self, trace: TraceData, pairs: Pairs, outages: Sequence[Outage], roaming: Roaming) -> None:
        self.trace = trace
        self.subscribers = pairs.subscribers
        reachability = Reachability(trace)
        self.reachability = reachability
        self.outage_index = OutageIndex(trace, outages, roaming, reachability)
        self.resources = Resources(trace, reachability, self.outage_index)
        self.routes = Routes(
            reachability, self.outage_index, self.resources, trace.schedule.route_convergence_s
        )
        self.journeys = Journeys(trace, self.routes)
        self._undelivered = Undelivered(self.journeys)
        self._rerouting = Rerouting(self.journeys)
        self._pictures_ahead = PicturesAhead(self.journeys)
        self.sleep = SleepCauses(self.journeys)
        # Every pair starts as on time. `_misses` overwrites the fates of the others in this array.
        made_fates = np.where(np.isnan(pairs.arrived_s), OWN, _ON_TIME).astype(np.int8)
        self.misses = list(self._misses(pairs, made_fates))

        never_made = trace.counted.never_made
        columns = {name: column for column, name in enumerate(pairs.subscribers)}
        unmade_fates = np.full((len(never_made), len(columns)), _NEVER_MADE, np.int8)
        for row, (id_, (due_s, source, kind, _)) in enumerate(never_made.items()):
            count = len(columns)
            if source in columns:
                unmade_fates[row, columns[source]] = OWN
                count -= 1
            finding = self._why_not_made(source, due_s)
            finding = unless_paused(finding, (due_s, due_s + PUNCTUAL_S), trace.manifest.verdict.pauses)
            miss = Miss(
                id_,
                source,
                kind,
                due_s,
                receiver="",
                fate="never_made",
                finding=finding,
                place=source,
                pairs=count,
            )
            self.misses.append(miss)
        self.misses.sort(key=lambda miss: miss.due_s)

        ids = [*trace.counted.made, *never_made]
        observations = [*pairs.made, *never_made.values()]
        times_s = np.array([observation.t_s for observation in observations], float)
        order = np.argsort(times_s, kind="stable")
        self.ids: list[str] = [ids[row] for row in order.tolist()]
        self.observations: list[GeneratedObservation] = [observations[row] for row in order.tolist()]
        self.fates: NDArray[np.int8] = np.concatenate((made_fates, unmade_fates))[order]
        self._due_s = times_s[order]

    def between(self, start_s: float, end_s: float) -> Fates:
        """The fates of the observations that were due in `[start_s, end_s)`."""
        first, last = np.searchsorted(self._due_s, (start_s, max(start_s, end_s)))
        return _fates(self.fates[first:last])

    def by(self, field: str, without: Collection[str] = ()) -> dict[str, Fates]:
        """The fates by `source` or `kind`, leaving out some devices as sources and as subscribers."""
        fates = self.fates[:, [name not in without for name in self.subscribers]]
        if field == "source":
            groups = self._rows_of_sources
        else:
            groups = _rows_by(self.observations, field)
        if without:
            kept = np.array([observation.source not in without for observation in self.observations], bool)
            groups = {name: rows[kept[rows]] for name, rows in groups.items()}
        return {name: _fates(fates[rows]) for name, rows in groups.items() if len(rows)}

    def of(self, ids: Iterable[str]) -> dict[str, Fates]:
        """The fates of some observations, by kind."""
        wanted = set(ids)
        kept = np.array([id_ in wanted for id_ in self.ids], bool)
        groups = {kind: rows[kept[rows]] for kind, rows in _rows_by(self.observations, "kind").items()}
        return {kind: _fates(self.fates[rows]) for kind, rows in groups.items() if len(rows)}

    @cached_property
    def unavailable(self) -> dict[str, list[Period]]:
        """The periods in which each source was unavailable.

        A period runs from an observation that is not on time at the sink to the next one that is. It ends
        sooner if its last observation arrives before then, so the wait for a rare event does not count. If a
        source's first observation is missed, the period starts with the fault to blame. If no fault had begun
        by then and the source is never on time, it covers the whole measurement window. Planned sleep does
        not count.
        """
        manifest = self.trace.manifest
        periods_by_source = {}
        missed = self.fates[:, self.subscribers.index(manifest.sink)] != _ON_TIME
        missed &= np.array([id_ not in self.sleep.only_slept for id_ in self.ids], bool)
        # The misses are read in reverse, so that each source keeps its earliest one.
        firsts = {miss.source: miss for miss in reversed(self.misses) if miss.receiver in ("", manifest.sink)}
        arrived_s = {miss.id: miss.arrived_s for miss in self.misses if miss.receiver == manifest.sink}
        for source, rows in self._rows_of_sources.items():
            times_s = np.array([*self._due_s[rows], inf])
            if missed[rows[0]]:
                began_s = [
                    fault.start_s for fault in firsts[source].finding.faults if fault.start_s <= times_s[0]
                ]
                if began_s:
                    times_s[0] = min(times_s[0], *began_s)
                elif missed[rows].all():
                    times_s[0] = min(times_s[0], 0.0)
            # The changes alternate between the start of a run of misses and its end.
            changes = np.flatnonzero(np.diff(missed[rows], prepend=False, append=False))
            if not missed[rows].all():
                for end in changes[1::2]:
                    times_s[end] = min(times_s[end], arrived_s.get(self.ids[rows[end - 1]], inf))
            edges_s = np.clip(times_s[changes], manifest.warmup_s, manifest.stop_s).tolist()
            starts_s = edges_s[::2]
            ends_s = edges_s[1::2]
            periods_by_source[source] = [
                (start_s, end_s) for start_s, end_s in zip(starts_s, ends_s, strict=True) if start_s < end_s
            ]
        return periods_by_source

    @cached_property
    def _rows_of_sources(self) -> dict[str, NDArray[np.intp]]:
        return _rows_by(self.observations, "source")

    def _misses(self, pairs: Pairs, fates: NDArray[np.int8]) -> Iterator[Miss]:
        rows, columns = np.nonzero(~pairs.on_time & (fates != OWN))
        if not len(rows):
            return
        ids = list(self.trace.counted.made)
        flows = Flows(pairs)
        deadlines = self.trace.manifest.deadlines
        hinted = cache(partial(with_options, self.journeys.architecture))
        arrivals_s = pairs.arrived_s[rows, columns].tolist()
        for row, column, arrived_s in zip(rows.tolist(), columns.tolist(), arrivals_s, strict=True):
            made_s, source, kind, size_bytes = pairs.made[row]
            receiver = pairs.subscribers[column]
            flow = flows.of(source, column)
            case = Case(
                ids[row], source, kind, size_bytes, receiver, made_s, arrived_s, flow, deadlines.of(kind)
            )
            fate, finding, place = self._outcome(case)
            fates[row, column] = FATES.index(fate)
            yield Miss(case.id, source, kind, made_s, receiver, fate, hinted(finding), place, arrived_s)

    def _outcome(self, case: Case) -> Outcome:
        """Decide the fate, cause and place of a miss.

        A fault after the deadline can lose a pair, but cannot be why the pair was late. The cause is then
        whatever delayed the pair, and the fault goes into `Finding.afterwards`. The exception is data erased
        within the measurement window: the erasure stays the cause, because it needs a different remedy.
        """
        fate, finding, place = self.sleep.outcome(case, self._fate)
        expired_s = case.made_s + case.deadline_s
        # A flow that is never on time would have missed this deadline without a pause, too.
        if case.flow.ever_on_time and fate != "no_path":
            finding = unless_paused(finding, (case.made_s, expired_s), self.trace.manifest.verdict.pauses)
        if finding.cause in ERASURES:
            expired_s = max(expired_s, self.trace.manifest.stop_s)
        if fate in ("lost", "no_path") and any(fault.start_s > expired_s for fault in finding.faults):
            _, waiting, _ = self.sleep.outcome(case, self._as_if_under_way)
            finding = waiting.followed_by(finding)
        return fate, self._rerouting.added_to(case, finding), place

    def _as_if_under_way(self, case: Case) -> Outcome:
        return "under_way", self.journeys.held_back(case), ""

    def _fate(self, case: Case) -> Outcome:
        if case.arrived_s < inf:
            return "late", self._pictures_ahead.refined(case, self.journeys.held_back(case)), ""
        fate, finding, place = self._undelivered.outcome(case)
        if fate == "under_way":
            finding = self._pictures_ahead.refined(case, finding)
        return fate, finding, place

    def _why_not_made(self, source: str, due_s: float) -> Finding:
        """Why an observation was not generated: an outage, a saturated processor or a slow clock.

        An outage of the source counts until its nodes have started again.
        """
        timeline = self.outage_index.at(source)
        active = [outage for outage in timeline.during(due_s, due_s) if stops(outage, NODES)]
        if active:
            return by_fault(active[-1])._replace(recorded=True)
        earlier = (outage for outage in timeline.during(0.0, due_s + PUNCTUAL_S) if stops(outage, NODES))
        latest = next(earlier, None)
        if latest and latest.kind != "pause":
            restarted_s = self.trace.next_start_s(source, latest.start_s)
            if due_s < restarted_s + PUNCTUAL_S:
                return by_fault(latest)._replace(recorded=True)
        processor = Resource("processor", source)
        limits = {
            resource: periods
            for resource, periods in self.resources.at_limit.items()
            if resource == processor
        }
        limit = self.journeys.obstacles.limit(limits, due_s - 1, due_s + 1)
        if limit:
            return limit.finding
        clock = self.outage_index.slow_clock(source, due_s)
        return by_fault(clock) if clock else UNKNOWN


def _rows_by(observations: Sequence[GeneratedObservation], field: str) -> dict[str, NDArray[np.intp]]:
    rows: dict[str, list[int]] = {}
    index = GeneratedObservation._fields.index(field)
    for row, observation in enumerate(observations):
        rows.setdefault(str(observation[index]), []).append(row)
    return {name: np.array(rows[name]) for name in sorted(rows)}


def _fates(fates: NDArray[np.int8]) -> Fates:
    counts = np.bincount(fates.ravel(), minlength=OWN + 1)[:OWN].tolist()
    return Fates(sum(counts), *counts)
