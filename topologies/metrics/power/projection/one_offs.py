"""Finds the periods in which one-offs disturb a device.

A one-off is a fault or transfer that will not recur, so its cost must not be extrapolated to a year.
`RunSchedule.one_off_tables` lists the spec's tables that are one-offs.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Container, Iterator, Sequence
from functools import cached_property
from math import ceil, inf
from operator import itemgetter

from topologies.metrics.impact.survivors import routed_birdhouses
from topologies.metrics.power.projection.steady_state import Span
from topologies.metrics.records.trace_data import TraceData
from underlay.faults.state import NetworkState
from underlay.power.energy_meter import DeviceMeter
from underlay.support.intervals import union


class OneOffs:
    """The periods of a run that are disturbed by something that will not recur."""

    def __init__(self, trace: TraceData) -> None:
        self._trace = trace
        faults = _faults(trace, set(trace.schedule.one_off_tables))
        all_spans = (*faults, *_flows(trace))
        spans = [(start_s, stop_s) for start_s, stop_s in all_spans if start_s < trace.manifest.stop_s]
        self.changed_s = max((start_s for start_s, stop_s in spans if stop_s == inf), default=0.0)
        """When the last permanent fault or flow began."""
        all_tables = {applied.table for applied in trace.faults}
        deaths_s = [start_s for start_s, stop_s in _faults(trace, all_tables) if stop_s == inf]
        self.broken_s = max([self.changed_s, *deaths_s])
        """Like `changed_s`, but including permanent faults that are not one-offs, such as empty batteries."""
        self.departed = _departed(trace)
        """The birdhouses that have permanently lost their route because devices moved."""
        self._ending = union((start_s, stop_s) for start_s, stop_s in spans if stop_s < inf)

    def spans(self, device: str) -> list[Span]:
        """The period of each fault or transfer that ends, including the catch-up after it."""
        meter = self._trace.energy.meters[device]
        awake = list(meter.awake.spans())
        spans = []
        for start_s, stop_s in self._ending:
            if meter.power.sleeps:
                # A sleeper is disturbed until the end of the connection in which it caught up.
                done_s = _next_sleep_s(awake, self._caught_up_s(device, stop_s), _end_s(self._trace))
            else:  # it may carry the backlog of any source
                done_s = self._all_caught_up_s[stop_s]
            from_s, until_s = self._recorded(start_s, done_s + meter.tail_s)
            spans.append((_quiet_before_s(awake, from_s), until_s))
        return union(spans)

    def _caught_up_s(self, source: str, stop_s: float) -> float:
        """When a source had caught up after a disturbance that ended at `stop_s`.

        That is when its backlog had arrived, and also the observations that queued behind the backlog.
        """
        progress = self._progress.get(source, [])
        caught_up_s = stop_s
        for _ in ("backlog", "behind it"):
            made = bisect_right(progress, caught_up_s, key=itemgetter(0))
            if made:
                _, arrived_s = progress[made - 1]
                caught_up_s = max(caught_up_s, arrived_s)
        return caught_up_s

    @cached_property
    def _all_caught_up_s(self) -> dict[float, float]:
        """By the end of a disturbance, when the last source had caught up."""
        return {
            stop_s: max((self._caught_up_s(source, stop_s) for source in self._progress), default=stop_s)
            for _, stop_s in self._ending
        }

    @cached_property
    def _progress(self) -> dict[str, list[tuple[float, float]]]:
        """By source: the time of each observation, and the last arrival of it or of an earlier one."""
        trace, end_s = self._trace, _end_s(self._trace)
        progress: dict[str, list[tuple[float, float]]] = {}
        latest_s: dict[str, float] = {}
        for id_, (t_s, source, *_rest) in sorted(trace.made.items(), key=lambda item: item[1][0]):
            arrivals_s = [at_s for at_s in trace.arrived.get(id_, {}).values() if at_s <= end_s]
            latest_s[source] = max([latest_s.get(source, 0.0), *arrivals_s])
            progress.setdefault(source, []).append((t_s, latest_s[source]))
        return progress

    def _recorded(self, start_s: float, stop_s: float) -> Span:
        """Widen a span to the usage intervals over which its traffic is spread."""
        ends_s = self._trace.energy.interval_ends_s
        first = bisect_left(ends_s, start_s)
        last = bisect_left(ends_s, stop_s)
        # The list has a start and an end for each interval with any usage, so an odd index is inside one.
        starts_inside = first % 2 == 1
        stops_inside = last % 2 == 1
        from_s = ends_s[first - 1] if starts_inside else ceil(start_s) - 1.0
        until_s = ends_s[last] if stops_inside else stop_s + 1.0
        return from_s, until_s


def last_connections(meter: DeviceMeter, window: Span) -> list[Span]:
    """A sleeper's last connection before each loss of power, which may have been cut short."""
    _, stop_s = window
    awake = list(meter.awake.spans())
    return [(_quiet_before_s(awake, off_s), off_s) for _, off_s in meter.on.spans() if off_s < stop_s]


def _next_sleep_s(awake: Sequence[Span], t_s: float, end_s: float) -> float:
    """When the device next fell asleep, or `t_s` if no such connection had begun by `end_s`."""
    index = bisect_left(awake, t_s, key=itemgetter(1))
    if index < len(awake):
        woke_s, slept_s = awake[index]
        if woke_s <= end_s:
            return slept_s
    return t_s


def _departed(trace: TraceData) -> set[str]:
    if not trace.schedule.parted:
        return set()
    silent = {(a, b) for a, b, periods in trace.schedule.contacts if not periods}
    remaining = routed_birdhouses(trace.manifest, silent.union(trace.schedule.parted))
    return set(routed_birdhouses(trace.manifest, silent)).difference(remaining)


def _faults(trace: TraceData, tables: Container[str | None]) -> Iterator[Span]:
    """The periods of these tables' faults.

    A fault ends after `for_s`, by another table such as a restart, or at infinity.
    """
    state = NetworkState()
    lasting: dict[int, Span] = {}
    for applied in trace.faults:
        if applied.ends is None and applied.t_s >= trace.manifest.stop_s:
            continue
        state.apply(applied.fault, applied.number, applied.ends)
        ended_numbers = [number for number in lasting if number not in state.holds]
        for number in ended_numbers:
            start_s, _ = lasting.pop(number)
            yield start_s, applied.t_s
        if applied.number in state.holds and applied.table in tables:
            lasting[applied.number] = applied.t_s, applied.until_s or inf
    yield from lasting.values()


def _flows(trace: TraceData) -> Iterator[Span]:
    """The periods of the transfers. A transfer lasts until its last packet has arrived."""
    for flow in trace.schedule.flows:
        if f"traffic[{flow.table}]" not in trace.schedule.one_off_tables:
            yield flow.start_s, inf
            continue
        delays_us = trace.flows.delays_us.get(flow.table, {})
        arrivals_s = [flow.due_s(number) + 1e-6 * delay_us for number, delay_us in delays_us.items()]
        arrivals_s += [at_s for at_s, _ in trace.flows.stream_bytes.get(flow.table, ())]
        yield flow.start_s, max([flow.stop_s, *(at_s for at_s in arrivals_s if at_s <= _end_s(trace))])


def _end_s(trace: TraceData) -> float:
    """The time after which arrivals are ignored: the end of the shortest possible cool-down.

    A longer cool-down therefore gives the same battery life.
    """
    return trace.manifest.stop_s + trace.manifest.deadlines.longest_s


def _quiet_before_s(awake: Sequence[Span], t_s: float) -> float:
    """Return the middle of the last complete sleep before `t_s`, or `t_s` if there is none.

    A cycle that ends there does not split the usage records of a connection.
    """
    begun = bisect_right(awake, t_s, key=itemgetter(0))
    if begun < 2:
        return t_s
    (_, slept_s), (woke_s, _) = awake[begun - 2 : begun]
    return (slept_s + woke_s) / 2
