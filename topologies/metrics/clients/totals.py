"""Sums up the clients' calls and the changes for `summary.json`.

A *change* is a `[[change]]` of the spec, such as a host that replaces another. A `Service` is one device's
use of one replica group, and a *stall* is a period in which it got no answers (`availability`).
"""

from __future__ import annotations

from bisect import bisect_right, insort
from collections import Counter, defaultdict
from collections.abc import Sequence
from functools import cached_property
from math import ceil, inf
from statistics import fmean

import msgspec

from topologies.metrics.clients import changes
from topologies.metrics.clients.availability import Service, availability, stall_threshold_s, stalls_of
from topologies.metrics.clients.consistency import History, propagation_s
from topologies.metrics.clients.limits import limit_of
from topologies.metrics.ledger.analysis import DeliveryAnalysis
from topologies.metrics.ledger.causes import Finding
from topologies.metrics.ledger.outage_index import stops
from topologies.metrics.ledger.reasons import main_clause
from topologies.metrics.records.clients import ClientCall
from topologies.metrics.timeliness.delivery import percentile
from underlay.support.intervals import Period, length, union, within
from underlay.tracing.trace import NODES

STEP_S_MIN = 0.5
STEPS_MAX = 120


class ThroughputSeries(msgspec.Struct, frozen=True):
    """Answered calls per second, in windows of `step_s` from `start_s`."""

    start_s: float
    step_s: float
    values: tuple[float, ...]


class Clients(msgspec.Struct, frozen=True, kw_only=True):
    """The calls that were due in the window. `topologies.figures.Clients` describes most fields."""

    calls: int
    answered: int
    shed: int
    reads: int
    """The number of answered reads."""
    stale_reads: int
    throughput_per_s: float | None
    success_ratio: float | None
    availability: float | None
    stall_s: float
    """The shortest silence that counts against `availability`."""
    latency_mean_s: float | None
    read_p50_s: float | None
    read_p99_s: float | None
    write_p50_s: float | None
    write_p99_s: float | None
    slowest_s: float | None
    stale_read_ratio: float | None
    staleness_p50_s: float | None
    staleness_max_s: float | None
    propagation_p50_s: float | None
    propagation_max_s: float | None
    unpropagated: int
    """Writes that a live replica still lacked at the end of the run."""
    writes_lost: int | None
    limit: str
    series: ThroughputSeries
    final_throughput_per_s: float | None = None
    first_trouble_s: float | None = None
    """When the first counted stall or failed call ended.

    For a stall that began in the warm-up, this is when the silence reached `stall_s`.
    """
    bottlenecks: tuple[str, ...] = ()
    reason: str = ""
    """A clause that names the main cause of the stalls. Empty without any."""
    unavailable_s: float = 0.0
    """The time in which the calls to at least one group stalled."""


class StoreUse:
    """What the summary, the verdict and `why` know of a run's clients and changes.

    Attributes:
        calls: those of the whole run, without probes and those whose client crashed meanwhile.
        stalls: the periods without answers, by service.
    """

    def __init__(self, analysis: DeliveryAnalysis) -> None:
        self._analysis = analysis
        self._trace = trace = analysis.trace
        start_s = trace.manifest.warmup_s
        stop_s = trace.manifest.stop_s
        self._window = start_s, stop_s
        everything = list(trace.clients.calls.values())
        self.calls = [call for call in everything if call.kind != "probe" and call.result]
        self.history = History(trace.clients)
        self.stall_s = stall_threshold_s(self.calls, trace.schedule.silence_s)
        self.stalls = stalls_of(everything, self.stall_s, trace.manifest.duration_s)
        self._active = within(union((c.start_s, c.stop_s) for c in trace.schedule.clients), start_s, stop_s)
        self._results = tuple(changes.result_of(trace, change) for change in trace.schedule.changes)

    @cached_property
    def stalled(self) -> list[Period]:
        """The periods within the measurement window in which any service stalled."""
        periods = union(period for periods in self.stalls.values() for period in periods)
        return [part for active in self._active for part in within(periods, *active)]

    @cached_property
    def unavailable(self) -> list[Period]:
        """The periods that `tier.unavailable_s` adds up.

        Without sensors no observation ever waits, so only the clients can stall. The periods without a leader
        count too, since no call may have fallen into them.
        """
        stalls = self._analysis.stalls
        if self._trace.manifest.has_sensors or not self._trace.schedule.clients:
            return stalls.measured
        return union([*self.stalled, *within(stalls.leaderless, *self._window)])

    @cached_property
    def clients(self) -> Clients | None:
        trace = self._trace
        start_s, stop_s = self._window
        if not trace.schedule.clients:
            return None
        calls = [call for call in self.calls if start_s <= call.due_s < stop_s]
        answered = [call for call in calls if call.result == "ok"]
        reads_s = self._sorted_latencies_s(calls, "read")
        writes_s = self._sorted_latencies_s(calls, "write")
        staleness_s = [self.history.staleness_s(call) for call in answered if call.kind == "read"]
        stale_s = sorted(time_s for time_s in staleness_s if time_s is not None)
        ages_s = stale_s
        if staleness_s and not stale_s:  # Fresh reads have a staleness of 0. Without reads it is unknown.
            ages_s = [0.0]
        writes = (call for call in answered if call.kind == "write")
        spread = list(propagation_s(writes, trace.clients.tenures, self._gone_s()))
        spread_s = sorted(min(t_s, trace.manifest.duration_s) - write.start_s for write, t_s in spread)
        events_s = [t_s for change in self._results for t_s in (change.at_s, change.end_s)]
        shed_s = [call.start_s for call in calls if call.result == "shed"]
        success_ratio = len(answered) / len(calls) if calls else None
        limit, bottlenecks = limit_of(
            self._analysis, events_s, self.stalled, shed_s, all_answered=len(answered) == len(calls)
        )
        return Clients(
            calls=len(calls),
            answered=len(answered),
            shed=len(shed_s),
            reads=len(staleness_s),
            stale_reads=len(stale_s),
            throughput_per_s=self._throughput_per_s(start_s, stop_s),
            success_ratio=success_ratio,
            availability=self._availability(events_s, success_ratio),
            stall_s=round(self.stall_s, 6),
            latency_mean_s=round(fmean([*reads_s, *writes_s]), 6) if calls else None,
            read_p50_s=percentile(reads_s, 0.5),
            read_p99_s=percentile(reads_s, 0.99),
            write_p50_s=percentile(writes_s, 0.5),
            write_p99_s=percentile(writes_s, 0.99),
            slowest_s=self._slowest_s(calls),
            stale_read_ratio=len(stale_s) / len(staleness_s) if staleness_s else None,
            staleness_p50_s=percentile(ages_s, 0.5),
            staleness_max_s=percentile(ages_s, 1.0),
            propagation_p50_s=percentile(spread_s, 0.5),
            propagation_max_s=percentile(spread_s, 1.0),
            unpropagated=sum(t_s == inf for _, t_s in spread),
            writes_lost=self.history.writes_lost,
            limit=limit,
            series=self._series(),
            final_throughput_per_s=self._final_throughput_per_s(),
            first_trouble_s=self._first_trouble_s(calls),
            bottlenecks=bottlenecks,
            reason=main_clause(self.stalled_s(self._active)),
            unavailable_s=round(length(self.stalled), 6),
        )

    @cached_property
    def changes(self) -> changes.Changes | None:
        results = self._results
        start_s, stop_s = self._window
        if not results:
            return None
        moving = union((change.at_s, change.end_s) for change in results)
        unfinished = sum(change.balance_s is None for change in results)
        balance_s = None
        if not unfinished:
            balance_s = max(change.balance_s or 0.0 for change in results)
        calls_while_moving = [call for call in self.calls if within(moving, call.due_s, call.end_s + 1e-9)]
        return changes.Changes(
            each=results,
            unfinished=unfinished,
            moved_bytes=sum(change.moved_bytes for change in results),
            moved_ratio=changes.moved_ratio(self._trace, self._trace.schedule.changes),
            balance_s=balance_s,
            slowest_s=self._slowest_s(calls_while_moving),
            throughput_before_per_s=self._throughput_per_s(start_s, results[0].at_s),
            throughput_after_per_s=self._throughput_per_s(max(change.end_s for change in results), stop_s),
        )

    def stalled_s(self, during: Sequence[Period]) -> dict[Finding, float]:
        """For each cause, the seconds within `during` for which it stalled a service."""
        stalled_s: defaultdict[Finding, float] = defaultdict(float)
        for service, periods in self.stalls.items():
            for start_s, end_s in periods:
                counted_s = length(within(during, start_s, end_s))
                if counted_s:
                    answered_s = self._leader_answered_s(service, before_s=start_s)
                    finding = self._analysis.storage.of_calls(
                        start_s, end_s, service.device, service.group, answered_s
                    )
                    stalled_s[finding] += counted_s
        return stalled_s

    def _leader_answered_s(self, service: Service, before_s: float) -> float:
        """When the leader last answered. -inf if it never did, or if the service does not ask it."""
        times_s = self._answers_s[service]
        count = bisect_right(times_s, before_s)
        if not count or service.any_replica:
            return -inf
        return times_s[count - 1]

    @cached_property
    def _answers_s(self) -> dict[Service, list[float]]:
        """The sorted times of the answers of each service that stalled."""
        answers_s: dict[Service, list[float]] = {service: [] for service in self.stalls}
        for call in self._trace.clients.calls.values():
            service = Service(call.device, call.group, call.any_replica)
            if call.result == "ok" and service in answers_s:
                insort(answers_s[service], call.end_s)
        return answers_s

    def _first_trouble_s(self, calls: Sequence[ClientCall]) -> float | None:
        warmup_s, _ = self._window
        troubles_s: list[float] = []
        for periods in self.stalls.values():
            for start_s, end_s in periods:
                if not within(self._active, start_s, end_s):
                    continue
                if start_s < warmup_s:
                    troubles_s.append(start_s + self.stall_s)
                else:
                    troubles_s.append(end_s)
        troubles_s += [call.end_s for call in calls if call.result != "ok"]
        return min(troubles_s, default=None)

    def _latency_s(self, call: ClientCall) -> float:
        """A call's latency. An unanswered call counts as the deadline, or else an outage would look fast."""
        if call.result == "ok":
            return call.end_s - call.due_s
        return self._trace.manifest.deadline_s

    def _sorted_latencies_s(self, calls: Sequence[ClientCall], kind: str) -> list[float]:
        return sorted(self._latency_s(call) for call in calls if call.kind == kind)

    def _availability(self, events_s: Sequence[float], success_ratio: float | None) -> float | None:
        """The share of the demand that was served. `success_ratio` is None if no call was due."""
        if success_ratio is None and not self.stalled:
            return None
        start_s, stop_s = self._window
        edges_s = sorted({start_s, stop_s, *(t_s for t_s in events_s if start_s < t_s < stop_s)})
        available = availability(self.calls, self.stalls, self._trace.schedule.clients, edges_s)
        if available is None or success_ratio is None:
            return available
        # Cap it at the success ratio, because calls can also fail outside of stalls.
        return min(available, round(success_ratio, 6))

    def _slowest_s(self, calls: Sequence[ClientCall]) -> float | None:
        return round(max(map(self._latency_s, calls)), 6) if calls else None

    def _throughput_per_s(self, start_s: float, end_s: float) -> float | None:
        """Answered calls per second, in the part of a period that is measured and had clients."""
        periods = within(self._active, start_s, end_s)
        if not periods:
            return None
        answers_s = [call.end_s for call in self.calls if call.result == "ok"]
        count = 0
        for from_s, until_s in periods:
            count += sum(from_s <= t_s < until_s for t_s in answers_s)
        return round(count / length(periods), 3)

    def _final_throughput_per_s(self) -> float | None:
        """Throughput in the last third of the measurement window. None unless all changes ended before it.

        The period depends only on the spec's timing, so runs with and without a change are comparable.
        """
        start_s, stop_s = self._window
        from_s = stop_s - (stop_s - start_s) / 3
        is_steady = all(change.end_s <= from_s for change in self._results)
        return self._throughput_per_s(from_s, stop_s) if is_steady else None

    def _series(self) -> ThroughputSeries:
        start_s, stop_s = self._window
        step_s = STEP_S_MIN * ceil((stop_s - start_s) / STEP_S_MIN / STEPS_MAX)
        ends_s = (call.end_s for call in self.calls if call.result == "ok" and call.end_s < stop_s)
        counts = Counter((t_s - start_s) // step_s for t_s in ends_s)
        steps = range(ceil(round((stop_s - start_s) / step_s, 9)))
        values: list[float] = []
        for step in steps:
            window_s = min(step_s, stop_s - start_s - step * step_s)  # The last window may be shorter.
            values.append(round(counts[step] / window_s, 3))
        return ThroughputSeries(start_s, step_s, tuple(values))

    def _gone_s(self) -> dict[str, list[float]]:
        """For each host, the sorted times at which its nodes ended or it was replaced."""
        gone_s: defaultdict[str, list[float]] = defaultdict(list)
        for outage in self._analysis.outages:
            if outage.kind not in ("pause", "fail-disk") and stops(outage, NODES):
                gone_s[outage.subject].append(outage.start_s)
        for death in self._trace.deaths:
            times_s = gone_s[death.device]
            if death.program == NODES:
                times_s.append(death.t_s)
        for change in self._trace.schedule.changes:
            if change.kind == "replace":
                gone_s[change.subject].append(changes.replaced_s(self._trace, change))
        return {host: sorted(times_s) for host, times_s in gone_s.items()}
