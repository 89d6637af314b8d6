"""The resources that can hold observations back, how busy each was, and when it was saturated.

- A *link* is one direction between two devices.
- A *channel* with collisions is a separate resource at each device, because distant senders do not disturb
  each other. It is busy while that device sends or hears a frame, or waits for its turn to send.
  A channel on which senders take ideal turns is one resource.
- A *duty cycle* is used up for the airtime divided by its ratio: at 1 %, a frame of 0.2 s takes 20 s.
  If it is a budget, it is saturated only when a whole period has been taken in that way.
- A *processor* is busy for its time divided by its share, and a *disk* during commits.

The rule is the same for all of them. The trace gives the seconds of work that a resource got in each second.
`schedule_work` lays that work out in time, as *bursts*. A resource is busy during its bursts. It is saturated
during those that nearly fill a second (`LIMIT_RATIO`), or that could not start in their own second.

For example, a link gets 2.5 s of work in the first second, and 0.25 s in both the second and the fifth.
It is saturated until 2.75 s, and then only busy for a moment:

>>> for burst in schedule_work({1: 2.5, 2: 0.25, 5: 0.25}):
...     print(burst)
Burst(start_s=0.0, end_s=2.5, work_s=2.5, has_waited=False)
Burst(start_s=2.5, end_s=2.75, work_s=0.25, has_waited=True)
Burst(start_s=4.0, end_s=4.25, work_s=0.25, has_waited=False)

`Resources` answers four questions from this:

- What does a packet need? `of_hop` and `senders_at`.
- How busy was it? `busy_s`, `at_limit`, `most_used` and `limits`.
- What would the totals hide? `overspending`.
- What can the user change? `relieving_keys`, with the names from `spec_keys`.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from functools import cached_property
from heapq import nlargest
from itertools import pairwise
from math import ceil, inf
from typing import Literal, NamedTuple

from msgspec.structs import replace

from topologies.manifest import LinkInfo
from topologies.metrics.failures.outages import Outage
from topologies.metrics.ledger.airtime_budget import used_up
from topologies.metrics.ledger.outage_index import OutageIndex
from topologies.metrics.ledger.reachability import Reachability, spec_of
from topologies.metrics.ledger.spec_keys import SpecKeys
from topologies.metrics.ledger.totals import LIMIT_RATIO, Limit
from topologies.metrics.records.trace_data import TraceData
from topologies.metrics.records.usage_series import Series, UsageSeries
from topologies.spec.profiles import link_profiles
from underlay.faults import Degrade
from underlay.support.intervals import Period, length, union, within
from underlay.wording import with_article

PEAK_WINDOW_S = 5
"""The peak utilisation is the highest mean over a window of this length."""
_RECORD_INTERVAL_S = 1.0
_TIE_RATIO = 0.99
"""A saturated resource is named beside the busiest if it was busy for this share of that one's time."""
_RATIO_DIGITS = 6
_PACKET_BYTES = 1500
"""The largest packet that an airtime budget must have room for."""
_CANDIDATES = 4
"""How many resources with the most recorded work are examined to find the busiest.

Queued work is done in later seconds, so the largest sum need not belong to the busiest resource.
"""

Kind = Literal["link", "channel", "duty-cycle", "processor", "disk"]
_NOUNS: dict[str, str] = {
    "link": "link {}",
    "channel": "radio channel at {}",
    "duty-cycle": "duty cycle of {}",
    "processor": "processor of {}",
    "disk": "disk of {}",
}
ALL_MEMBERS = "all its members"


def noun_of(kind: str, name: str) -> str:
    """A resource in words, without an article."""
    if name == ALL_MEMBERS:
        return "shared radio channel"
    return _NOUNS[kind].format(with_article(name))


class Resource(NamedTuple):
    kind: Kind
    device: str
    channel: str = ""
    peer: str = ""
    """The receiver of a link."""

    @property
    def devices(self) -> tuple[str, ...]:
        return (self.device, self.peer) if self.peer else (self.device,)

    @property
    def name(self) -> str:
        return " → ".join(self.devices)


class Overspending(NamedTuple):
    """A sender that uses airtime faster than its duty cycle's budget refills."""

    demand_ratio: float
    device: str
    period_s: float


class Burst(NamedTuple):
    """When a resource did the work that was recorded in one second."""

    start_s: float
    end_s: float
    work_s: float
    has_waited: bool
    """Whether earlier work kept it from starting in its own second."""


class _Budget(NamedTuple):
    """A duty cycle that limits the airtime in a period, and needs no pause after each frame."""

    period_s: float
    lowest_ratio: float


def schedule_work(work_by_second: Series, until_s: float = inf, *, queues: bool = True) -> Iterator[Burst]:
    """Yield a burst for each second's work. A second is named by its end.

    Most work is recorded when it is queued, so a second can have more than a second of it, and the rest is
    done later. Frames on a channel with collisions are recorded when they end, so `queues` is false for them.
    Records after `until_s` are left out, so that a figure does not depend on what happened later.
    """
    free_s = 0.0  # Invariant: all queued work of the earlier seconds is done at this time.
    for second, work_s in sorted(work_by_second.items()):
        if second > until_s:
            return
        if queues:
            start_s = max(free_s, second - 1.0)
            free_s = start_s + work_s
            yield Burst(start_s, free_s, work_s, has_waited=start_s >= second)
        else:
            start_s = second - max(1.0, work_s)
            yield Burst(start_s, start_s + work_s, work_s, has_waited=False)


class Resources:
    """The resources of one run."""

    def __init__(self, trace: TraceData, reachability: Reachability, outage_index: OutageIndex) -> None:
        self._trace = trace
        self._outage_index = outage_index
        self._reachability = reachability
        self.spec_keys = SpecKeys(trace)
        self._media = {link.name: link for link in trace.manifest.links}
        self._medium_of: dict[Resource, LinkInfo] = {}
        self.tightened_by: defaultdict[Resource, list[Outage]] = defaultdict(list)
        """The faults that lowered each duty cycle."""
        self._budgets: dict[Resource, _Budget] = {}
        self._work_s = self._collect_work(trace.series.by_second)
        """Each resource's work in each second. A long run omits light work here; `_sums_s` includes it."""
        self._sums_s = self._collect_work(trace.series) if trace.series.starts_s else self._work_s

    def of_hop(self, medium: LinkInfo, source: str, target: str) -> Iterator[Resource]:
        """What a packet needs to cross one hop."""
        yield from self._sender_resources(medium, source, target)
        if medium.name in self._trace.series.contended:
            yield Resource("channel", target, medium.name)

    @cached_property
    def at_limit(self) -> dict[Resource, list[Period]]:
        """The resources that were ever saturated, with those periods."""
        saturated = {
            resource: union(self._saturated_periods(resource))
            for resource, series in self._work_s.items()
            if max(series.values(), default=0.0) >= LIMIT_RATIO and resource not in self._budgets
        }
        for resource, (period_s, ratio) in self._budgets.items():
            packet_cost_s = spec_of(self._medium_of[resource]).airtime_s(_PACKET_BYTES) / ratio
            periods = used_up(self._work_s.get(resource, {}), period_s, packet_cost_s)
            if periods:
                saturated[resource] = periods
        return saturated

    def _saturated_periods(self, resource: Resource) -> Iterator[Period]:
        for burst in self._bursts(resource):
            if burst.work_s >= LIMIT_RATIO:  # A nearly full second counts as saturated throughout.
                yield burst.start_s, max(burst.end_s, burst.start_s + _RECORD_INTERVAL_S)
            elif burst.has_waited:  # Lighter work counts only if it had to queue.
                yield burst.start_s, burst.end_s

    def busy_s(self, resource: Resource, periods: Sequence[Period]) -> float:
        """How long a resource was busy in some periods.

        In the cool-down only saturation counts, which omits idle traffic. A budget of airtime is charged for
        everything from the first period to the last, because idle traffic spends it too.
        """
        if resource in self._budgets and periods:
            return self._trace.series.total(self._sums_s[resource], periods[0][0], ceil(periods[-1][1]))
        if resource.kind == "duty-cycle":
            # The pause after a frame counts in full, although the frame has arrived by then.
            costs_s = self._work_s[resource].items()
            return sum(cost_s for second, cost_s in costs_s if length(within(periods, second - 1, second)))
        stop_s = self._trace.manifest.stop_s
        bursts = union((burst.start_s, burst.end_s) for burst in self._bursts(resource))
        busy = [*within(bursts, 0.0, stop_s), *within(self.at_limit.get(resource, []), stop_s, inf)]
        return sum(length(within(busy, *period)) for period in periods)

    def follows_sensors(self, resource: Resource) -> bool:
        """Whether the time for which a resource is busy measures the sensors' load.

        A disk can be always busy and still keep up, because its commits grow. Flows and clients can fill any
        spare capacity.
        """
        if resource.kind == "disk" or self._trace.schedule.clients:
            return False
        if resource.kind == "channel":  # Devices beside a flow's route hear it too.
            return all(other.channel != resource.channel for other in self._background_keys)
        return resource not in self._background_keys

    def overspending(self) -> list[Overspending]:
        """The senders that stay within their airtime budget only because the run is short, worst first."""
        start_s = int(self._trace.manifest.warmup_s)
        stop_s = ceil(self._trace.manifest.stop_s)
        senders = []
        for resource, (period_s, _) in self._budgets.items():
            demand_ratio = self._demand_ratio(resource, start_s, stop_s)
            if stop_s - start_s < period_s and demand_ratio > 1:
                senders.append(Overspending(demand_ratio, resource.device, period_s))
        return sorted(senders, reverse=True)

    def limits(
        self, device: str = "", *, among: Collection[str] = (), period: tuple[int, int] | None = None
    ) -> tuple[Limit, ...]:
        """The busiest resource of each kind, the busiest first.

        `device` keeps only that device's resources, and `among` only the resources within a set of devices.
        `period` replaces the measurement window, which is rounded to whole seconds because usage intervals
        end there.
        """
        start_s, stop_s = period or (int(self._trace.manifest.warmup_s), ceil(self._trace.manifest.stop_s))
        sums: defaultdict[str, list[tuple[float, Resource]]] = defaultdict(list)
        for resource, series in self._sums_s.items():
            if among and not self._lies_within(resource, among):
                continue
            if not device or device in resource.devices:
                sums[resource.kind].append((self._trace.series.total(series, start_s, stop_s), resource))
        limits = [self._find_busiest(candidates, start_s, stop_s) for candidates in sums.values()]
        return tuple(sorted(filter(None, limits), key=lambda limit: -limit.utilisation))

    def _find_busiest(
        self, candidates: list[tuple[float, Resource]], start_s: int, stop_s: int
    ) -> Limit | None:
        """The busiest among resources of one kind, each given with its seconds of work. None if all idled."""
        window_s = stop_s - start_s
        full_s = LIMIT_RATIO * window_s
        # The members of a channel share one medium, so they are not separate bottlenecks.
        saturated = sum(work_s >= full_s and resource.kind != "channel" for work_s, resource in candidates)
        periods = {}
        busy_s = {}
        for _, resource in nlargest(max(_CANDIDATES, saturated), candidates):
            bursts = union((burst.start_s, burst.end_s) for burst in self._bursts(resource, stop_s))
            periods[resource] = within(bursts, start_s, stop_s)
            if resource in self._budgets:
                busy_s[resource] = min(1.0, self._demand_ratio(resource, start_s, stop_s)) * window_s
            else:
                busy_s[resource] = length(periods[resource]) + self._light_work_s(resource, start_s, stop_s)

        busiest = max(busy_s, key=busy_s.__getitem__)
        if not busy_s[busiest]:
            return None
        limit = self._describe_limit(busiest, periods[busiest], busy_s[busiest], start_s, stop_s)
        # Also name the other saturated resources that were almost as busy.
        least_s = max(full_s, _TIE_RATIO * busy_s[busiest])
        tied = sorted(other.name for other in busy_s if busy_s[other] >= least_s and other.kind != "channel")
        if len(tied) > 1:
            return replace(limit, tied=tuple(tied))
        return limit

    def relieving_keys(self, resource: Resource) -> tuple[str, ...]:
        """The spec keys that would relieve a resource."""
        if resource.kind in ("processor", "disk"):
            return self.spec_keys.relieving_device(resource.kind)
        traffic_keys = self._background_keys.get(resource, {}).values()
        return (*traffic_keys, *self.spec_keys.relieving_medium(resource.kind, self._medium_of[resource]))

    def most_used(
        self, among: Collection[Resource], start_s: float, end_s: float
    ) -> tuple[float, Resource] | None:
        """The resource in `among` with the most work in the seconds around a period."""
        seconds = range(ceil(start_s), ceil(end_s) + 1)
        candidates: list[tuple[float, Resource]] = []
        for resource, series in self._work_s.items():
            if resource in among:
                # For speed, loop over the period or the series, whichever is shorter.
                shorter: Collection[int] = seconds if len(seconds) <= len(series) else series
                work_s = sum(series.get(second, 0.0) for second in shorter if second in seconds)
                candidates.append((work_s, resource))
        return max(candidates, default=None)

    @cached_property
    def _background_keys(self) -> dict[Resource, dict[int, str]]:
        """The keys of the background traffic that uses each resource in the healthy network."""
        background: defaultdict[Resource, dict[int, str]] = defaultdict(dict)
        bulk = {flow.table for flow in self._trace.schedule.flows if flow.protocol == "tcp"}
        for table, ends in enumerate(self._trace.schedule.traffic):
            key = f"traffic[{table}]" if table in bulk else f"traffic[{table}].rate_kbps"
            for hop in pairwise(self._reachability.route(*ends, -inf)):
                for resource in self._occupied_by(*hop):
                    background[resource][table] = key
        return background

    def _occupied_by(self, source: str, target: str) -> Iterator[Resource]:
        """The resources of a hop, and its channel at the devices that sense the sender."""
        medium = self._reachability.media[source, target]
        yield from self.of_hop(medium, source, target)
        if medium.name in self._trace.series.contended:
            for device in self._reachability.sensed_by(source, medium):  # set order: keys for look-ups
                yield Resource("channel", device, medium.name)

    def senders_at(self, channel: Resource) -> set[str]:
        """The devices whose frames occupy a channel resource."""
        if channel.device == ALL_MEMBERS:
            return {source for name, source, _ in self._trace.series.sent_s if name == channel.channel}
        return self._reachability.sensed_by(channel.device, self._media[channel.channel])

    def cross_traffic_ratio(self, resource: Resource, start_s: float, end_s: float) -> float:
        """The share of a link's or channel's rate that `[[traffic]]` asked for in a period."""
        tables = self._background_keys.get(resource, {})
        rate_kbps = self._medium_of[resource].rate_kbps or inf
        ratios: list[float] = []
        for flow in self._trace.schedule.flows:
            is_active = flow.start_s < end_s and start_s < flow.stop_s
            if flow.table in tables and is_active:
                # A flow without a set rate asks for the whole capacity.
                ratio = flow.rate_kbps / rate_kbps if flow.rate_kbps else 1.0
                ratios.append(ratio)
        return sum(ratios)

    def _demand_ratio(self, budget: Resource, start_s: int, stop_s: int) -> float:
        """The share of an airtime budget that the load between two times would need if it continued.

        Rare load is averaged over a longer time. For example, if a one-minute run contains the hourly
        picture, its airtime is spread over an hour. The same applies to a flow or a fault that ends within
        the run.
        """
        schedule = self._trace.schedule
        period_s = self._budgets[budget].period_s
        tables = self._background_keys.get(budget, {})
        flows_end_s = max((flow.stop_s for flow in schedule.flows if flow.table in tables), default=inf)
        faults_end_s = max((outage.until(inf) for outage in self.tightened_by[budget]), default=inf)
        if min(flows_end_s, faults_end_s) < self._trace.manifest.stop_s:
            span_s = period_s
        elif tables:
            span_s = 0.0
        else:
            span_s = schedule.load_spans_s.get(budget.device, 0.0)
        cost_s = self._trace.series.total(self._sums_s[budget], start_s, stop_s)
        return cost_s / max(stop_s - start_s, min(span_s, period_s), _RECORD_INTERVAL_S)

    def _lies_within(self, resource: Resource, devices: Collection[str]) -> bool:
        if resource.name != ALL_MEMBERS:
            return all(name in devices for name in resource.devices)
        pairs = (link for link in self._trace.manifest.links if link.name == resource.channel)
        return any(pair.a in devices and pair.b in devices for pair in pairs)

    def _sender_resources(self, medium: LinkInfo, source: str, target: str) -> Iterator[Resource]:
        if not medium.channel:
            yield Resource("link", source, peer=target)
        elif medium.name in self._trace.series.contended:
            yield Resource("channel", source, medium.name)
        else:
            yield Resource("channel", ALL_MEMBERS, medium.name)
        # There is one budget for all links of a device, and one for each channel.
        if _duty_cycle_ratio(medium) < 1 or self._duty_faults(medium, source, target):
            channel = medium.name if medium.channel else ""
            yield Resource("duty-cycle", source, channel)

    def _duty_faults(self, medium: LinkInfo, source: str, target: str) -> list[tuple[Outage, float]]:
        """The `degrade` faults that set the duty cycle of a link, oldest first, each with its ratio."""
        if medium.channel:
            return []
        ratios = []
        for outage in self._outage_index.at((source, target)).outages:
            verb = self._outage_index.verb(outage)
            if isinstance(verb, Degrade) and "duty_cycle_ratio" in verb.changes:
                ratios.append((outage, verb.changes["duty_cycle_ratio"]))
        return ratios

    def _collect_work(self, series: UsageSeries) -> defaultdict[Resource, Series]:
        """Sum each resource's work. This also fills `_medium_of`, `_budgets` and `tightened_by`."""
        work: defaultdict[Resource, Series] = defaultdict(dict)
        for resource, medium, amounts in self._airtimes(series):
            self._medium_of[resource] = medium
            work_s = work[resource]
            if work_s:
                work_s |= {at: work_s.get(at, 0.0) + amount for at, amount in amounts.items()}
            else:
                work_s |= amounts
        for (name, source), sending_s in series.sending_s.items():
            work_s = work[Resource("channel", source, name)]
            work_s |= {at: busy_s for at, busy_s in sending_s.items() if busy_s > work_s.get(at, 0.0)}
        work |= {Resource("processor", name): busy_s for name, busy_s in series.processor_s.items()}
        work |= {Resource("disk", name): busy_s for name, busy_s in series.disk_s.items()}
        return work

    def _airtimes(self, series: UsageSeries) -> Iterator[tuple[Resource, LinkInfo, Series]]:
        for (name, source, target), sent_s in series.sent_s.items():
            medium = self._media.get(name)
            if medium is not None:
                for resource in self._sender_resources(medium, source, target):
                    if resource.kind == "duty-cycle":
                        yield resource, medium, self._charge_duty_cycle(resource, medium, target, sent_s)
                    else:
                        yield resource, medium, sent_s
        for (name, target), received_s in series.received_s.items():
            if name in self._trace.series.contended:
                yield Resource("channel", target, name), self._media[name], received_s

    def _charge_duty_cycle(self, resource: Resource, medium: LinkInfo, target: str, sent_s: Series) -> Series:
        """Charge airtime to a duty cycle, at the ratio in force in each interval."""
        ratios = dict.fromkeys(sent_s, _duty_cycle_ratio(medium))
        period_s = spec_of(medium).duty_cycle_period_s
        for outage, ratio in self._duty_faults(medium, resource.name, target):
            verb = self._outage_index.verb(outage)
            assert isinstance(verb, Degrade)
            period_s = verb.changes.get("duty_cycle_period_s", period_s)
            if ratio < _duty_cycle_ratio(medium) and outage not in self.tightened_by[resource]:
                self.tightened_by[resource].append(outage)
            start_s = round(outage.start_s)
            end_s = round(outage.until(self._trace.manifest.duration_s))
            ratios |= {at: ratio for at in sent_s if start_s < at <= end_s}
        if period_s and ratios:
            self._budgets[resource] = _Budget(period_s, min(ratios.values()))
        share = self._trace.series.main_band_ratio(
            medium.name, resource.name, ceil(self._trace.manifest.stop_s)
        )
        return {at: share * sent_s[at] / ratio for at, ratio in ratios.items() if ratio < 1}

    def _light_work_s(self, resource: Resource, start_s: int, stop_s: int) -> float:
        """The light work in a period, which a long run records only as sums and not for each second."""
        series = self._trace.series
        if not series.starts_s:
            return 0.0
        light_s = dict(self._sums_s[resource])
        ends_s = list(series.starts_s)  # Its keys are the ends of the intervals.
        # Subtract the work that is recorded by the second from the sum of its interval.
        for second, work_s in self._work_s[resource].items():
            if second <= ends_s[-1]:
                end_s = ends_s[bisect_left(ends_s, second)]
                light_s[end_s] = max(0.0, light_s.get(end_s, 0.0) - work_s)
        return series.total(light_s, start_s, stop_s)

    def _interval_shares(self, resource: Resource, start_s: int, stop_s: int) -> dict[int, float]:
        """The mean utilisation in a long run's intervals, by their starts."""
        starts_s = self._trace.series.starts_s
        shares: dict[int, float] = {}
        for end_s, work_s in self._sums_s[resource].items():
            if start_s < end_s and starts_s[end_s] < stop_s:
                from_s = starts_s[end_s]
                share = min(1.0, work_s / max(end_s - from_s, PEAK_WINDOW_S))
                shares[max(start_s, from_s)] = round(share, _RATIO_DIGITS)
        return shares

    def _bursts(self, resource: Resource, until_s: float = inf) -> Iterator[Burst]:
        has_collisions = resource.kind == "channel" and resource.name != ALL_MEMBERS
        return schedule_work(self._work_s[resource], until_s, queues=not has_collisions)

    def _describe_limit(
        self, resource: Resource, periods: list[Period], busy_s: float, start_s: int, stop_s: int
    ) -> Limit:
        # To find the peak, examine only the window in which each busy period starts, and the next one.
        window_starts_s: set[int] = set()
        for first_s, _ in periods:
            window_start_s = round(first_s - (first_s - start_s) % PEAK_WINDOW_S)
            window_starts_s.update((window_start_s, window_start_s + PEAK_WINDOW_S))
        shares = {}
        for at_s in sorted(window_starts_s):
            end_s = min(at_s + PEAK_WINDOW_S, stop_s)
            if end_s > at_s:
                shares[at_s] = round(length(within(periods, at_s, end_s)) / (end_s - at_s), _RATIO_DIGITS)
        shares = shares or self._interval_shares(resource, start_s, stop_s)
        utilisation = min(1.0, round(busy_s / (stop_s - start_s), _RATIO_DIGITS))
        # A duty cycle limits an average, so it has no peak. Any single frame would look like one.
        if resource.kind == "duty-cycle":
            shares = {start_s: utilisation}
        peak_s = max(shares, key=shares.__getitem__)
        return Limit(
            resource=resource.kind,
            name=resource.name,
            text="the " + noun_of(resource.kind, resource.name),
            utilisation=utilisation,
            peak_utilisation=max(shares[peak_s], utilisation),
            peak_at_s=float(peak_s),
            keys=self.relieving_keys(resource),
        )


def _duty_cycle_ratio(medium: LinkInfo) -> float:
    if medium.duty_cycle_ratio is not None:
        return medium.duty_cycle_ratio
    profile = link_profiles().get(medium.profile)
    return profile.duty_cycle_ratio if profile else 1.0
