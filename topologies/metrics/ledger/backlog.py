"""Finds overloads: backlogs that would not drain if the run went on.

Sensors are silent in the cool-down, so a backlog drains there, and an overloaded network can deliver all of a
short run on time. Any of four signs reveals the overload:

1. *Excess work.* A link, channel or processor was busy with the observations for longer than their sensors
   take to produce them. If two photographs of a camera with a period of 30 s occupy a link for 66 s, the load
   is 110 %. One photograph is enough to show this, and a burst or a late start does not change the sum.
2. *Rising latency.* The median latency rises from each quarter of the window to the next, and the queue is
   never empty in the second half. This needs more observations, but finds any bottleneck, such as a
   protocol's window or a slow store. An outage, a sleeper's batch or a TCP timeout has the opposite sign:
   all that waited arrives together, so the later observations have the lower latency. Sensors with
   random gaps cause a rise whenever they fire more often than usual, so that part is deducted (`bunching`).
3. *Growing queues under collisions.* Senders that collide back off, so their channel is not fully busy, and
   their latencies are erratic. Here the sign is that the queued data grows in the last two quarters.
4. *Excess demand.* The sensors produce more than a link can carry at the end of the window (`demand`). This
   needs no time to show, so it finds a small overload in a short window, and one that a late fault begins.

A duty cycle's budget delays nothing until it is used up. `Resources.overspending` covers that case.
`bench/validation_overload.py` checks these signs against longer runs.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterator, Sequence
from functools import cached_property, partial
from itertools import pairwise, product, zip_longest
from math import inf
from statistics import median_low
from typing import NamedTuple

from topologies.metrics.failures.outages import Outage
from topologies.metrics.ledger.accounts import Accounts
from topologies.metrics.ledger.bunching import Bunching
from topologies.metrics.ledger.causes import UNKNOWN, Finding
from topologies.metrics.ledger.demand import Demand
from topologies.metrics.ledger.flows import Case, Flows
from topologies.metrics.ledger.journeys import Journeys
from topologies.metrics.ledger.reasons import main_finding
from topologies.metrics.ledger.resources import Resource
from topologies.metrics.ledger.routes import Host, Leg, Route
from topologies.metrics.ledger.slow_store import SLOWING
from topologies.metrics.ledger.stalls import Stalls
from topologies.metrics.ledger.storage import StorageCauses
from topologies.metrics.ledger.totals import LIMIT_RATIO
from topologies.metrics.timeliness.delivery import Pairs
from underlay.support.intervals import Period, gaps, length, union, within

GROWTH_RATIO_MIN = 0.02
"""A backlog grows if it gains this many seconds per second, as under a load of 102 %."""
GROWTH_S_MIN = 1.0
"""It must also gain this much in all. Usage is recorded only once a second."""
_OVERHEADS_BYTES = (0, 1500)
_CONTENTION = ("channel", "collisions", "busy-channel", "hidden-terminals", "paced")
_PARTS = 4
_STEP_RATIO_MIN = 0.125
"""Each step must have this share of the rise in latency so far. A jump followed by noise does not."""
_RECOVERY_FACTOR = 2
"""Assumed: reconnecting and sending data again take at most this many times as long as the outage."""
_WAITS_MIN = 3
_SAMPLES = 5
"""The number of waits from which the cause of a rising latency is inferred."""
_INTERRUPTIONS = (
    *("no-route", "out-of-range", "terrain", "stale-route", "handover"),
    *("convergence", "not-back", "aftermath", "no-connection", "election"),
)
"""Causes that stop a flow, whatever its load is."""


class Backlog(NamedTuple):
    """A growing backlog, its cause, and the period in which it was seen to grow."""

    finding: Finding
    start_s: float
    end_s: float
    growth_s: float
    """By how much it grew in that period, at least."""


class Wait(NamedTuple):
    """The time for which an observation waited to arrive, or to be stored. The end is inf if it never did."""

    start_s: float
    end_s: float
    row: int = 0
    """The observation's index in `Pairs`."""

    def within_s(self, start_s: float, end_s: float) -> float:
        return max(0.0, min(self.end_s, end_s) - max(self.start_s, start_s))


def latency_rise_s(
    waits: Sequence[Wait], run_end_s: float, lead_s: Callable[[Wait, Wait], float] | None = None
) -> float:
    """By how much the latency of some waits, in order of their start, rose. 0 unless it rose steadily.

    `lead_s` gives the part of the rise between two waits that chance explains, which is deducted.

    >>> latency_rise_s([Wait(0, 11), Wait(10, 22), Wait(20, 33), Wait(30, 44)], 100)
    3.0
    >>> latency_rise_s([Wait(0, 1), Wait(10, 42), Wait(20, 43), Wait(30, 44)], 100)  # an outage
    0.0
    >>> latency_rise_s([Wait(t, t + s) for t, s in enumerate([8, 1, 3, 9, 5, 6, 7, 7])], 100)  # noise
    0.0
    """
    # The latency of the last waits is unknown if the run ended first.
    count = len(waits)
    while count and waits[count - 1].end_s == inf:
        count -= 1
    if count < _WAITS_MIN or _empties(waits):
        return 0.0
    part_count = min(_PARTS, count)
    parts = [waits[n * count // part_count : (n + 1) * count // part_count] for n in range(part_count)]
    times_s = [median_low(wait.start_s for wait in part) for part in parts]

    def latency_s(wait: Wait) -> float:
        return min(wait.end_s, run_end_s) - wait.start_s

    by_part_s = [sorted(map(latency_s, part)) for part in parts]
    latencies_s = [median_low(part_s) for part_s in by_part_s]
    # Retransmissions make latency erratic, so medians can rise by chance. A backlog delays nearly all.
    outliers = len(by_part_s[0]) // 10
    early_s = max(by_part_s[0][-1 - outliers], latencies_s[1])
    if by_part_s[-1][outliers] <= early_s:
        return 0.0
    rise_s = 0.0
    for n in range(1, part_count):
        step_s = latencies_s[n] - latencies_s[n - 1]
        rise_s += step_s
        if step_s <= max(GROWTH_RATIO_MIN * (times_s[n] - times_s[n - 1]), _STEP_RATIO_MIN * rise_s):
            return 0.0
    if lead_s:
        first_median = next(wait for wait in parts[0] if latency_s(wait) == latencies_s[0])
        last_median = next(wait for wait in parts[-1] if latency_s(wait) == latencies_s[-1])
        rise_s -= lead_s(first_median, last_median)
    return rise_s if rise_s >= GROWTH_S_MIN else 0.0


def _empties(waits: Sequence[Wait]) -> bool:
    """Whether a wait of the second half began when all earlier ones had ended."""
    busy_until_s = 0.0
    for number, wait in enumerate(waits):
        if number >= len(waits) // 2 and wait.start_s >= busy_until_s:
            return True
        busy_until_s = max(busy_until_s, wait.end_s)
    return False


def _recovered_s(outage: Outage) -> float:
    """From when on a fault causes no extra work. A permanent fault is the new normal from its start."""
    if outage.permanent:
        return outage.start_s
    end_s = outage.until(inf)
    return end_s + _RECOVERY_FACTOR * (end_s - outage.start_s)


def _sample(waits: Sequence[Wait]) -> Sequence[Wait]:
    return waits[:: max(1, len(waits) // _SAMPLES)]


class Backlogs:
    """Looks for the signs of a growing backlog in one run."""

    def __init__(self, accounts: Accounts, pairs: Pairs, stalls: Stalls, storage: StorageCauses) -> None:
        self._accounts = accounts
        self._trace = accounts.trace
        self._manifest = accounts.trace.manifest
        self._pairs = pairs
        self._stalls = stalls
        self._storage = storage
        self._ids = list(accounts.trace.counted.made)
        self._flows = Flows(pairs)
        self._gone = {
            (miss.id, miss.receiver) for miss in accounts.misses if miss.fate in ("lost", "no_path")
        }

    def growing(self) -> Backlog | None:
        """The backlog that grew most. Excess work comes first, because its cause is measured."""
        of_sensors: tuple[Callable[[], Iterator[Backlog]], ...] = (
            self._excess_work,
            self._rising_in_storage,
            self._rising_in_network,
            self._collapse,
            self._excess_work_in_storage,
            self._excess_demand,
        )
        # A log may end in a burst, which says nothing about what follows. Only a backlog that remains counts.
        if self._trace.schedule.has_logs and all(miss.fate != "under_way" for miss in self._accounts.misses):
            of_sensors = ()
        for sign in (*of_sensors, self._rising_at_clients):
            lasting = [backlog for backlog in sign() if self._lasts(backlog.finding)]
            if lasting:
                return max(lasting, key=lambda backlog: backlog.growth_s)
        return None

    def is_recovering(self) -> bool:
        """Whether the window ends with a backlog that may come from a temporary fault or from an overload."""
        stop_s = self._manifest.stop_s
        middle_s = (self._manifest.warmup_s + stop_s) / 2
        temporary = [outage for outage in self._accounts.outage_index.all.outages if not outage.permanent]
        if not any(outage.start_s < stop_s and _recovered_s(outage) > middle_s for outage in temporary):
            return False
        saturated = [*self._saturated_routes(), *self._saturated_in_storage()]
        part_s = (stop_s - self._manifest.warmup_s) / _PARTS
        return any(
            until_s > stop_s and until_s - from_s >= part_s
            for resource in saturated
            for from_s, until_s in self._accounts.resources.at_limit[resource]
        )

    def _lasts(self, finding: Finding) -> bool:
        """Whether a cause limits the throughput for good."""
        if finding.cause in _INTERRUPTIONS:
            return False
        return all(fault.permanent and fault.kind in SLOWING for fault in finding.faults)

    def _excess_work(self) -> Iterator[Backlog]:
        for resource, routes in self._saturated_routes().items():
            span_s = self._production_s(routes)
            if resource.kind == "channel" or self._journeys.architecture.relayed:
                # It may also carry the observations of sources whose routes avoid it.
                span_s = max(span_s, self._production_s(self._trace.counted.sources))
            yield from self._excess_of(resource, self._loaded_periods(routes), span_s)

    def _excess_work_in_storage(self) -> Iterator[Backlog]:
        """Only work while writes wait counts, which leaves out the audit and a replica that lags behind."""
        saturated = self._saturated_in_storage()
        if not saturated or not self._trace.counted.sources:
            return
        stored_s = self._trace.stored
        waits = union((t_s, stored_s[id_]) for id_, t_s in self._stalls.given_s.items() if id_ in stored_s)
        outages = self._accounts.outage_index.all
        # After other faults, writes are repeated and replicas catch up.
        undisturbed = [
            wait
            for wait in waits
            if all(fault.permanent and fault.kind in SLOWING for fault in outages.during(*wait))
        ]
        span_s = self._production_s(self._trace.counted.sources)
        for resource in saturated:
            yield from self._excess_of(resource, undisturbed, span_s)

    def _saturated_in_storage(self) -> list[Resource]:
        resources = self._accounts.resources
        hosts = {device.name for device in self._manifest.devices if device.role == "storage"}
        return [
            resource
            for resource in resources.at_limit
            if hosts.intersection(resource.devices) and resources.follows_sensors(resource)
        ]

    def _excess_of(self, resource: Resource, periods: list[Period], span_s: float) -> Iterator[Backlog]:
        """A backlog if a resource was busy in these periods for clearly longer than `span_s`."""
        manifest = self._manifest
        resources = self._accounts.resources
        busy_s = resources.busy_s(resource, periods)
        # However long a run is, it can show no more excess than fits into its cool-down.
        margin_s = min(GROWTH_RATIO_MIN * span_s, (manifest.duration_s - manifest.stop_s) / 2)
        if span_s and busy_s - span_s >= max(GROWTH_S_MIN, margin_s):
            limits = {resource: resources.at_limit[resource]}
            claim = self._journeys.obstacles.limit(limits, 0.0, manifest.duration_s)
            if claim:
                yield Backlog(claim.finding, manifest.warmup_s, manifest.stop_s, busy_s - span_s)

    def _saturated_routes(self) -> dict[Resource, dict[str, Route]]:
        """For each resource that observations saturated at some time, the routes through it by source."""
        resources = self._accounts.resources
        if not resources.at_limit:
            return {}
        routes: defaultdict[Resource, dict[str, Route]] = defaultdict(dict)
        for source, route in self._final_routes.items():
            for resource in route.limits:
                if resources.follows_sensors(resource):
                    routes[resource][source] = route
        return routes

    @cached_property
    def _final_routes(self) -> dict[str, Route]:
        """The route from each source to the sink at the end of the window."""
        column = self._pairs.subscribers.index(self._manifest.sink)
        last_rows = {observation.source: row for row, observation in enumerate(self._pairs.made)}
        routes = {}
        for source, row in last_rows.items():
            legs = self._journeys.architecture.all_legs(self._case(row, column))
            routes[source] = self._accounts.routes.at(legs, self._manifest.stop_s)
        return routes

    def _excess_demand(self) -> Iterator[Backlog]:
        at_limit = self._accounts.resources.at_limit
        outages = self._accounts.outage_index.all.outages
        if not at_limit and not any(outage.permanent and outage.kind == "degrade" for outage in outages):
            return
        window = warmup_s, stop_s = self._manifest.warmup_s, self._manifest.stop_s
        for resource, ratio in Demand(self._journeys.architecture, self._final_routes).above(1.0):
            claim = self._journeys.obstacles.limit({resource: [window]}, *window)
            if not claim:
                continue
            faults = tuple(fault for fault in claim.finding.faults if fault.permanent)
            # An overload fills its resource, unless a fault began it after the last large observation.
            if faults or resource in at_limit:
                start_s = max([warmup_s, *(fault.start_s for fault in faults)])
                finding = claim.finding._replace(faults=faults)
                yield Backlog(finding, start_s, stop_s, (ratio - 1) * (stop_s - start_s))

    def _production_s(self, sources: Collection[str]) -> float:
        """The mean time in which these sources produce as many observations as were due in the run.

        An observation weighs its size plus an unknown overhead. Of the two extremes of that overhead, the one
        with the longer time counts, so that the load is not overstated.
        """
        sensors = [sensor for sensor in self._trace.schedule.sensors if sensor.device in sources]
        observed = {(sensor.kind, sensor.period_s) for sensor in sensors if sensor.due}
        sensors = [sensor for sensor in sensors if (sensor.kind, sensor.period_s) in observed]
        if not sensors:
            return 0.0
        spans_s = []
        for overhead_bytes in _OVERHEADS_BYTES:
            due_bytes = sum((sensor.size_bytes + overhead_bytes) * sensor.due for sensor in sensors)
            bytes_per_s = sum((sensor.size_bytes + overhead_bytes) / sensor.period_s for sensor in sensors)
            spans_s.append(due_bytes / bytes_per_s)
        return max(spans_s)

    def _loaded_periods(self, routes: dict[str, Route]) -> list[Period]:
        """When observations were under way on these routes, except while a temporary fault caused work."""
        end_s = self._manifest.duration_s
        journeys = [period for source in routes for period in self._under_way[source]]
        disturbed: list[Period] = []
        for outage in dict.fromkeys(
            outage for route in routes.values() for outage in route.outages(0.0, end_s)
        ):
            if not outage.permanent:
                # The backlog of a slowed resource can take any time to drain after the fault.
                until_s = end_s if outage.kind in SLOWING else _recovered_s(outage)
                disturbed.append((outage.start_s, until_s))
        # An observation that a fault interrupted may be sent again, however long that takes.
        starts_s = sorted(start_s for start_s, _ in disturbed)
        for made_s, arrived_s in journeys:
            first = bisect_left(starts_s, made_s)
            if first < len(starts_s) and starts_s[first] < arrived_s:
                disturbed.append((starts_s[first], arrived_s))
        under_way = union(journeys)
        return [period for calm in gaps(union(disturbed), 0.0, end_s) for period in within(under_way, *calm)]

    @cached_property
    def _under_way(self) -> defaultdict[str, list[Period]]:
        """By source, when its observations were on their way to the sink, including those of the warm-up."""
        sink = self._manifest.sink
        periods: defaultdict[str, list[Period]] = defaultdict(list)
        for id_, observation in self._trace.made.items():
            if (id_, sink) not in self._gone:
                arrived_s = self._trace.arrived.get(id_, {}).get(sink, self._manifest.duration_s)
                # Work counts from the start of the second in which it was recorded.
                periods[observation.source].append((observation.t_s // 1, arrived_s))
        return periods

    def _rising_in_network(self) -> Iterator[Backlog]:
        """Examine each sensor alone, and each kind of data from all sources together."""
        pairs = self._pairs
        for column, receiver in enumerate(pairs.subscribers):
            arrivals_s = pairs.arrived_s[:, column]
            if not (arrivals_s - pairs.made_s >= GROWTH_S_MIN).any():
                continue
            queues: defaultdict[tuple[str, str], list[Wait]] = defaultdict(list)
            for row, arrived_s in enumerate(arrivals_s.tolist()):
                made_s, source, kind, _ = pairs.made[row]
                if source != receiver and (self._ids[row], receiver) not in self._gone:
                    wait = Wait(made_s, arrived_s, row)
                    queues[source, kind].append(wait)
                    if arrived_s < inf:  # One source that is cut off would keep the queue from emptying.
                        queues["", kind].append(wait)
            for waits in queues.values():
                for backlog, sample in self._rises(waits, partial(self._lead_s, waits)):
                    yield backlog._replace(finding=self._cause(sample, column))

    def _rising_in_storage(self) -> Iterator[Backlog]:
        given_s = self._stalls.given_s
        waits = sorted(
            Wait(given_s[id_], self._trace.stored.get(id_, inf), row)
            for row, id_ in enumerate(self._ids)
            if given_s.get(id_, inf) < self._manifest.stop_s and id_ not in self._trace.evicted
        )
        for backlog, sample in self._rises(waits, partial(self._lead_s, waits)):
            findings = [
                self._storage.of_wait(self._pairs.made[wait.row], wait.start_s, wait.end_s) for wait in sample
            ]
            yield backlog._replace(finding=main_finding(Counter(findings)))

    def _rising_at_clients(self) -> Iterator[Backlog]:
        """Examine the open loops that last to the end of the window. A closed loop has no backlog."""
        stop_s = self._manifest.stop_s
        answers_s: defaultdict[tuple[int, str], list[float]] = defaultdict(list)
        due_s: defaultdict[tuple[int, str], list[float]] = defaultdict(list)
        for call in self._trace.clients.calls.values():
            if call.kind != "probe" and call.result and call.due_s < stop_s:
                due_s[call.table, call.device].append(call.due_s)
                if call.result == "ok":
                    answers_s[call.table, call.device].append(call.end_s)
        for group in self._trace.schedule.clients:
            if group.closed or group.stop_s < stop_s:
                continue
            place = group.table, group.device
            # Shedding caps the latency. Pairing the n-th call with the n-th answer keeps shed calls queued.
            times_s = zip_longest(sorted(due_s[place]), sorted(answers_s[place]), fillvalue=inf)
            for backlog, _ in self._rises([Wait(start_s, end_s) for start_s, end_s in times_s]):
                finding = self._limit_of_clients(group.device, (backlog.start_s + stop_s) / 2, stop_s)
                if finding:
                    yield backlog._replace(finding=finding)

    def _limit_of_clients(self, device: str, start_s: float, end_s: float) -> Finding | None:
        """The resource that was saturated in a period, among those that a device's calls need."""
        hosts = [Host(host.name) for host in self._manifest.devices if host.role == "storage"]
        legs = tuple(Leg(start, end) for start, end in product([Host(device), *hosts], hosts) if start != end)
        saturated = {
            resource: periods
            for resource, periods in self._accounts.routes.at(legs, end_s).limits.items()
            if length(within(periods, start_s, end_s)) >= LIMIT_RATIO * (end_s - start_s)
        }
        # A busy disk may still keep up, by batching more writes.
        others = {resource: periods for resource, periods in saturated.items() if resource.kind != "disk"}
        claim = self._journeys.obstacles.limit(others or saturated, start_s, end_s)
        return claim.finding if claim else None

    def _collapse(self) -> Iterator[Backlog]:
        """Growing queues under collisions. The queue of one sender alone may just be a TCP timeout."""
        if not self._trace.series.contended:
            return
        made = self._pairs.made
        start_s, stop_s = self._manifest.warmup_s, self._manifest.stop_s
        column = self._pairs.subscribers.index(self._manifest.sink)
        queued = list(self._queued(column))
        at_end = [wait for wait in queued if wait.end_s > stop_s]
        if len({made[wait.row].source for wait in at_end}) < 2:
            return
        part_s = (stop_s - start_s) / _PARTS
        bytes_per_s = sum(observation.size_bytes for observation in made) / (stop_s - start_s)
        backlogs_s = []
        # Even a steady queue fills in the first quarter, so that is left out.
        for part in pairwise(start_s + n * part_s for n in range(1, _PARTS + 1)):
            byte_seconds = sum(made[wait.row].size_bytes * wait.within_s(*part) for wait in queued)
            backlogs_s.append(byte_seconds / part_s / bytes_per_s)
        growth_s = backlogs_s[-1] - backlogs_s[0]
        growth_s_min = max(GROWTH_S_MIN, GROWTH_RATIO_MIN * 2 * part_s)
        if growth_s >= growth_s_min and backlogs_s == sorted(backlogs_s):
            finding = self._cause(_sample(at_end), column)
            if finding.cause in _CONTENTION:
                yield Backlog(finding, start_s, stop_s, growth_s)

    def _queued(self, column: int) -> Iterator[Wait]:
        """The times for which observations were still under way although their sensor's next one was due."""
        receiver = self._pairs.subscribers[column]
        arrivals_s = self._pairs.arrived_s[:, column].tolist()
        previous_rows: dict[tuple[str, str], int] = {}
        for row, (made_s, source, kind, _) in enumerate(self._pairs.made):
            previous = previous_rows.get((source, kind))
            previous_rows[source, kind] = row
            if previous is None or source in self._trace.schedule.sleepers:
                continue
            if arrivals_s[previous] > made_s and (self._ids[previous], receiver) not in self._gone:
                yield Wait(made_s, arrivals_s[previous], previous)

    def _cause(self, waits: Sequence[Wait], column: int) -> Finding:
        cases = [self._case(wait.row, column) for wait in waits]
        return main_finding(Counter(self._journeys.held_back(case, case.arrived_s) for case in cases))

    def _lead_s(self, queue: Sequence[Wait], first: Wait, last: Wait) -> float:
        """The lead that the sensors behind a queue gained between two of its observations."""
        made = self._pairs.made
        sources = {made[wait.row].source for wait in queue}
        return self._bunching.lead_s(sources, made[first.row].t_s, made[last.row].t_s)

    @cached_property
    def _bunching(self) -> Bunching:
        return Bunching(self._trace.schedule)

    def _rises(
        self, waits: Sequence[Wait], lead_s: Callable[[Wait, Wait], float] | None = None
    ) -> Iterator[tuple[Backlog, Sequence[Wait]]]:
        """A backlog without a cause for each period in which latency rose, with a few of its later waits."""
        stop_s = self._manifest.stop_s
        for start_s in self._starts_s:
            recent = [wait for wait in waits if wait.start_s >= start_s]
            # A single burst also queues up, but it does not last.
            if not recent or recent[-1].start_s - recent[0].start_s < (stop_s - start_s) / 2:
                continue
            rise_s = latency_rise_s(recent, self._manifest.duration_s, lead_s)
            if rise_s:
                yield Backlog(UNKNOWN, start_s, stop_s, rise_s), _sample(recent[len(recent) // 2 :])

    @cached_property
    def _starts_s(self) -> list[float]:
        """Where a steady rise may begin: with the window, or after the last fault or change."""
        start_s, stop_s = self._manifest.warmup_s, self._manifest.stop_s
        schedule = self._trace.schedule
        times_s = [_recovered_s(outage) for outage in self._accounts.outage_index.all.outages]
        times_s += (change.at_s for change in schedule.changes)
        times_s += (flow.start_s for flow in schedule.flows)
        times_s += (group.start_s for group in schedule.clients)
        latest_s = stop_s - (stop_s - start_s) / _PARTS
        last_s = max((t_s for t_s in times_s if start_s < t_s <= latest_s), default=start_s)
        return sorted({start_s, last_s})

    @cached_property
    def _journeys(self) -> Journeys:
        # Not those of the accounts, which remember the causes of the misses.
        return Journeys(self._trace, self._accounts.routes)

    def _case(self, row: int, column: int) -> Case:
        made_s, source, kind, size_bytes = self._pairs.made[row]
        receiver = self._pairs.subscribers[column]
        arrived_s = float(self._pairs.arrived_s[row, column])
        flow = self._flows.of(source, column)
        deadline_s = self._manifest.deadlines.of(kind)
        return Case(self._ids[row], source, kind, size_bytes, receiver, made_s, arrived_s, flow, deadline_s)
