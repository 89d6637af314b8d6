"""What a device uses in a second of normal operation, by day and by night, and what it used only once.

Regular work is the same in every cycle, so whole cycles give its rate exactly. Other work depends on chance
and on the season. For such work, the cost of each cause comes from the run, and its rate from the manifest.

A *cause* is an activity that uses energy, such as sending photographs (`causes`). A *one-off* is a fault or
transfer that will not recur (`one_offs`). A `Tally` is a running sum over time, such as a radio's airtime
(`underlay.support.accumulators`). A `Read` is a function that returns a tally's amount in some period.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from math import inf
from typing import Literal, NamedTuple

import numpy as np

from topologies.metrics.power.projection.attribution import Floats, unit_costs
from topologies.metrics.power.projection.blocks import blocks_of, units_in, usage_edges_s, usage_in
from topologies.metrics.power.projection.bottlenecks import (
    BUDGET_PERIODS_MIN,
    OVERLOAD_PERIODS_MIN,
    Bottlenecks,
)
from topologies.metrics.power.projection.causes import Cause, Causes
from topologies.metrics.power.projection.daylight import days_and_nights, seen_by_s
from topologies.metrics.power.projection.one_offs import OneOffs, last_connections
from topologies.metrics.power.projection.retries import ATTEMPTS_MIN, Retries, endless_retries
from topologies.metrics.power.projection.steady_state import Span, SteadyState, powered_spans, steady_state
from topologies.metrics.power.projection.tickets import Tickets
from topologies.metrics.records.trace_data import TraceData
from topologies.workload import SensorWork
from underlay.power.energy_meter import DeviceMeter, Read, during
from underlay.power.sun import DAY_S
from underlay.support.accumulators import Tally
from underlay.support.intervals import union, within

_UNDISTURBED_RATIO_MIN = 0.1
"""To show normal operation, a whole cycle or this share of the run must be free of one-offs."""
_BUSY_RATIO = 0.1
"""A sleeper is busy if it is connected for more than this share of the time.

Many of its observations then share a connection.
"""
_UNSEEN_RATIO_MAX = 0.005
"""The largest share of a device's power that may be calculated for a silent sensor on a poor route.

A transfer on such a route can cost 20 times the calculated value, which would be 10 % of the power.
"""
_UNSEEN_PERIODS = 7
"""Mean intervals to wait for a random sensor to fire. It stays silent this long in 1 case of 1,000."""
_TIME_ROW = 0
"""The row of time itself among the causes of `_Costs`."""

Shortfall = Literal["cycle", "one-offs", "retries", "day-and-night", "duty-cycle", "unseen", "reconnections"]
"""Why a run is too short for a projection."""
SHORTFALLS: dict[Shortfall, str] = {
    "cycle": "a sleeper's work repeats every {}, longer than it was measured undisturbed",
    "one-offs": "one-time faults or transfers leave too little of the run to show normal operation",
    "retries": "a sleeper's last connections failed, and the run ends before it is clear whether that lasts",
    "day-and-night": "a busy sleeper with a daylight sensor must be measured both by day and by night",
    "duty-cycle": "a duty cycle's budget can run out, and only a long run shows what that costs",
    "unseen": "a sleeper's sensor never fired, and its cost on a weak or lossy route must be measured",
    "reconnections": "a kept connection ends in the long gaps of a random sensor, which the run must sample",
}
"""`{}` stands for the window that is needed."""


class Usage(NamedTuple):
    """A device's long-term usage. `day` and `night` return the increase of a tally per second."""

    day: Read
    night: Read
    one_off_j: float = 0.0
    is_measured: bool = True
    """False if some work never occurred, and has its calculated cost."""
    window_needed_s: float | None = None
    """Set with `shortfall`, if the run does not show the device's normal operation."""
    shortfall: Shortfall | None = None
    shows_traffic: bool = True
    """False if one-offs leave less than the longest period, which is too little to project its bytes."""

    def mean(self, tally: Tally) -> float:
        """The mean of a tally over a year. The sun is up for half of it at any latitude."""
        return (self.day(tally) + self.night(tally)) / 2


class Projection:
    """Extrapolates the usage of each device in a run to the long term."""

    def __init__(self, trace: TraceData) -> None:
        self._trace = trace
        self._window = trace.manifest.warmup_s, trace.manifest.stop_s
        self._all_periods_s = sorted(set().union(*trace.manifest.periods_s.values()))
        self._one_offs = OneOffs(trace)
        self._causes = Causes(trace)
        self._tickets = Tickets(trace)
        self._edges_s = usage_edges_s(trace)
        self._bottlenecks = Bottlenecks(trace, self._edges_s, self._transmit_ratio)

    def usage(self, device: str) -> Usage | None:
        """Measure a device's long-term usage. Return None if it was down throughout."""
        manifest = self._trace.manifest
        meter = self._trace.energy.meters[device]
        periods_s = list(manifest.periods_s.get(device, self._all_periods_s))
        cycle_s = max(periods_s, default=0.0)
        if device in manifest.daylight_sources and not manifest.workloads:  # a run of an earlier release
            periods_s.append(DAY_S)
        whole, left_out = self._lasting_state(meter, periods_s)
        if not whole.spans:
            return None
        retries = endless_retries(self._trace, device, self._one_offs)
        if retries and len(retries.separate) >= ATTEMPTS_MIN:
            return self._by_retries(device, retries)
        if retries:
            return self._too_short(
                _by_cycle(meter, whole, whole, one_offs=[]), "retries", retries.certain_at_s
            )
        disturbed = self._one_offs.spans(device)
        one_offs = within(disturbed, 0.0, manifest.stop_s)
        needs_cycle = meter.power.sleeps and device in manifest.periods_s
        normal = whole
        if one_offs:
            normal = steady_state(meter, self._window, periods_s, [*left_out, *one_offs])
            mostly_disturbed = normal.length_s < _UNDISTURBED_RATIO_MIN * whole.length_s
            had_needed_cycle = needs_cycle and whole.cycle_s
            if not normal.cycle_s and (mostly_disturbed or had_needed_cycle):
                # The catch-up is not known yet. Allow as long as the disturbance took.
                start_s, stop_s = disturbed[-1]
                if stop_s == inf:  # The sleeper was still connected at the end.
                    stop_s = max(start_s, manifest.duration_s)
                until_s = max(stop_s, manifest.stop_s) + stop_s - start_s + 2 * cycle_s
                return self._too_short(_by_cycle(meter, whole, whole, one_offs=[]), "one-offs", until_s)
        # Whole cycles give no exact rate if the work varies, or if the longest period did not fit.
        lacks_longest_period = bool(manifest.workloads) and normal.cycle_s < cycle_s
        if self._causes.vary(device) or lacks_longest_period:
            usage = self._by_cause(device, normal.usable, one_offs)
        else:
            usage = self._with_expiring_tickets(
                device, _by_cycle(meter, normal, whole, one_offs), normal.spans
            )
        if one_offs and round(_length_s(normal.usable), 3) < cycle_s:
            usage = usage._replace(shows_traffic=False)
        if needs_cycle and whole.cycle_s < cycle_s:
            return usage._replace(window_needed_s=cycle_s, shortfall="cycle")
        return self._checked_for_overload(device, usage, normal, cycle_s, needs_cycle=needs_cycle)

    def _checked_for_overload(
        self, device: str, usage: Usage, normal: SteadyState, cycle_s: float, *, needs_cycle: bool
    ) -> Usage:
        """Revise the usage of a device with a slow route, a spent duty cycle or a busy radio."""
        manifest = self._trace.manifest
        meter = self._trace.energy.meters[device]
        if needs_cycle and device in manifest.workloads:
            usage = self._checked_for_bottlenecks(device, usage, normal.usable)
        needed_s = OVERLOAD_PERIODS_MIN * self._bottlenecks.overspent_period_s(device, usage.day)
        if usage.shortfall:
            return usage
        workload = manifest.workloads.get(device)
        if workload and manifest.stop_s - manifest.warmup_s < workload.window_min_s:
            return usage._replace(window_needed_s=workload.window_min_s, shortfall="reconnections")
        if manifest.stop_s - manifest.warmup_s < needed_s:
            return usage._replace(window_needed_s=needed_s, shortfall="duty-cycle")
        if needs_cycle and meter.busiest_s(usage.day) > _BUSY_RATIO:
            return self._by_daylight(device, usage, normal.usable, cycle_s)
        return usage

    def _checked_for_bottlenecks(self, device: str, usage: Usage, spans: list[Span]) -> Usage:
        if self._trace.schedule.architecture == "unconfirmed":  # it waits for no answer
            return usage
        meter = self._trace.energy.meters[device]
        sun = self._trace.manifest.sun
        sensors = [sensor for sensor in self._trace.manifest.workloads[device].sensors if sensor.route]
        period_s = max(map(self._bottlenecks.budget_period_s, sensors), default=0.0)
        if period_s:
            by_day = bool(self._trace.manifest.daylight_sources)
            loaded_spans = spans
            if sun and by_day:
                loaded_spans, _ = days_and_nights(sun, spans)
            missing_s = BUDGET_PERIODS_MIN * period_s - _length_s(loaded_spans)
            if missing_s > 0:
                until_s = self._later_s(missing_s + period_s, by_day=by_day)
                return self._too_short(usage, "duty-cycle", until_s)
        for sensor in sensors:
            if self._causes.occurred((device, sensor.kind), spans):
                continue
            matters = _sending_w(meter, sensor) > _UNSEEN_RATIO_MAX * _joules(meter, usage.mean)
            if matters and self._bottlenecks.is_poor(device, sensor):
                more_s = _UNSEEN_PERIODS / sensor.rate.day_per_s
                until_s = self._later_s(more_s, by_day=not sensor.rate.night_per_s)
                return self._too_short(usage, "unseen", until_s)
        return usage

    def _later_s(self, more_s: float, *, by_day: bool) -> float:
        """The end of the window after extending it by `more_s`. With `by_day`, only daylight counts."""
        sun = self._trace.manifest.sun
        _, stop_s = self._window
        if sun and by_day:
            return seen_by_s(sun, stop_s, day_s=more_s, night_s=0.0)
        return stop_s + more_s

    def _transmit_ratio(self, device: str, medium: str) -> float:
        meter = self._trace.energy.meters.get(device)
        if meter is None or medium not in meter.radio_on:
            return 0.0
        spans = powered_spans(meter, self._window)
        if not spans:
            return 0.0
        return self._by_cause(device, spans, one_offs=[]).day(meter.radio_on[medium].transmit_s)

    def _too_short(self, usage: Usage, shortfall: Shortfall, until_s: float) -> Usage:
        start_s, _ = self._window
        return usage._replace(window_needed_s=until_s - start_s, shortfall=shortfall)

    def _by_retries(self, device: str, retries: Retries) -> Usage:
        meter = self._trace.energy.meters[device]
        _, stop_s = self._window
        spans = powered_spans(meter, (retries.typical_from_s, stop_s))
        sensing = list(self._causes.of_sensing(device, spans, retries))
        costs = self._costs(device, spans, [self._causes.of_retries(device, retries)], sensing)
        day_rates, night_rates = costs.expected.T
        return Usage(day=costs.usage(day_rates), night=costs.usage(night_rates))

    def _by_daylight(self, device: str, usage: Usage, spans: list[Span], cycle_s: float) -> Usage:
        """Measure a busy sleeper's costs separately by day and by night.

        They differ because each observation costs less when the sleeper makes more of them.
        """
        sun = self._trace.manifest.sun
        rate = self._causes.observations_per_s(device)
        if sun is None or rate.day_per_s == rate.night_per_s:
            return usage
        days, nights = days_and_nights(sun, spans)
        lacks_day = _length_s(days) < cycle_s
        lacks_night = bool(rate.night_per_s) and _length_s(nights) < cycle_s
        if lacks_day or lacks_night:
            _, stop_s = self._window
            more_day_s = 2 * cycle_s if lacks_day else 0
            more_night_s = 2 * cycle_s if lacks_night else 0
            until_s = seen_by_s(sun, stop_s, more_day_s, more_night_s)
            return self._too_short(usage, "day-and-night", until_s)
        usage = usage._replace(day=self._by_cause(device, days, one_offs=[]).day)
        if _length_s(nights) >= cycle_s:
            usage = usage._replace(night=self._by_cause(device, nights, one_offs=[]).night)
        return usage

    def _lasting_state(self, meter: DeviceMeter, periods_s: list[float]) -> tuple[SteadyState, list[Span]]:
        """Return the steady state after the last permanent change, and the spans that it excludes.

        The last connection before each loss of power is excluded too. Each exclusion applies only if enough
        of the run remains.
        """
        state = steady_state(meter, self._window, periods_s)
        left_out: list[Span] = []
        before_last_change = [(0.0, max(self._one_offs.changed_s, meter.first_modem_off_s))]
        for spans in (last_connections(meter, self._window), before_last_change):
            if not spans:
                continue
            part = steady_state(meter, self._window, periods_s, left_out + spans)
            if part.stands_for(state):
                state = part
                left_out = left_out + spans
        return state, left_out

    def _costs(self, device: str, spans: list[Span], traffic: list[Cause], sensing: list[Cause]) -> _Costs:
        energy = self._trace.energy
        meter = energy.meters[device]
        counters = meter.traffic_tallies()
        counters += [energy.volumes.tallies(device, medium) for medium in meter.wireless_media]
        blocks = blocks_of(spans, self._edges_s, traffic, meter.tail_s)
        return _Costs(meter, blocks, traffic, sensing, counters)

    def _by_cause(self, device: str, spans: list[Span], one_offs: list[Span]) -> Usage:
        meter = self._trace.energy.meters[device]
        traffic = self._causes.of_traffic(device, spans)
        sensing = self._causes.of_sensing(device, spans)
        costs = self._costs(device, spans, traffic, list(sensing))
        day_rates, night_rates = costs.expected.T
        day = _feasible(meter, costs.usage(day_rates))
        night = _feasible(meter, costs.usage(night_rates))
        disturbed = [part for span in one_offs for part in powered_spans(meter, span)]
        extra_j = 0.0
        if disturbed:
            extra_j = _joules(meter, during(disturbed)) - _joules(meter, costs.normal_usage(disturbed))
        usage = Usage(day, night, max(0.0, extra_j), costs.is_measured)
        return self._with_expiring_tickets(device, usage, spans)

    def _with_expiring_tickets(self, device: str, usage: Usage, spans: list[Span]) -> Usage:
        by_day, by_night = self._tickets.missing_per_s(device, spans)
        if not by_day:
            return usage
        return usage._replace(
            day=lambda tally: max(0.0, usage.day(tally) + by_day.get(tally, 0.0)),
            night=lambda tally: max(0.0, usage.night(tally) + by_night.get(tally, 0.0)),
        )


def _by_cycle(meter: DeviceMeter, normal: SteadyState, whole: SteadyState, one_offs: list[Span]) -> Usage:
    measured = during(normal.spans)
    length_s = normal.length_s

    def per_s(tally: Tally) -> float:
        return measured(tally) / length_s

    if not one_offs:
        return Usage(per_s, per_s)
    disturbed = during(union([*whole.spans, *one_offs]))
    # The one-time cost is the energy beyond what normal operation would have used in the same time.
    extra_j = _joules(meter, disturbed) - _joules(meter, per_s) * disturbed(meter.on)
    return Usage(per_s, per_s, max(0.0, extra_j))


class _Costs:
    """The cost of one unit of each cause. The first cause is time itself, which pays for keep-alives."""

    def __init__(
        self,
        meter: DeviceMeter,
        blocks: Floats,
        traffic: list[Cause],
        sensing: list[Cause],
        counters: Sequence[Sequence[Tally]],
    ) -> None:
        """Fit the costs to the usage that was measured in `blocks`.

        A counter is a group of tallies that are always summed, so its first tally gets the whole cost.
        """
        self._causes = [*traffic, *sensing]
        units = self._units(blocks)
        self._totals = totals = units.sum(axis=0)
        # By default, a cause keeps its measured rate.
        self.expected = np.repeat(totals[:, None] / totals[_TIME_ROW], 2, axis=1)
        """Units per second, by day and by night."""
        self._costs = defaultdict[Tally, Floats](lambda: np.zeros(len(totals)))
        for row, cause in enumerate(self._causes, 1):
            if cause.expected is not None:
                self.expected[row] = cause.expected
            for tally, amount in cause.calculated.items():
                self._costs[tally][row] = amount
        self.is_measured = not self.expected[totals == 0].any()

        # Only time and traffic are fitted. The costs of sensing are calculated.
        rows = slice(1 + len(traffic))
        usage = np.column_stack([usage_in(blocks, tallies) for tallies in counters])
        calculated = np.column_stack([self._costs[tallies[0]][rows] for tallies in counters])
        fitted = unit_costs(units[:, rows], usage, calculated)
        if meter.power.sleeps:
            traffic_rows = slice(1, 1 + len(traffic))
            overheads = fitted[traffic_rows] - calculated[traffic_rows]
            fitted[traffic_rows] += _unseen_overheads(traffic, totals[traffic_rows], overheads)
        for tallies, costs in zip(counters, fitted.T, strict=True):
            self._costs[tallies[0]][rows] = costs
        self._match_measured_sensing(meter, blocks)

    def _match_measured_sensing(self, meter: DeviceMeter, blocks: Floats) -> None:
        """Correct the calculated costs of being powered and of sensing by what `blocks` measured."""
        totals = self._totals
        measured = during(union(map(tuple, blocks.tolist())))
        for tally in (meter.on, *meter.sensing_tallies()):
            amount = measured(tally)
            explained = totals @ self._costs[tally]
            if amount > explained:
                # Charge what the causes do not explain to time itself.
                self._costs[tally][_TIME_ROW] = (amount - explained) / totals[_TIME_ROW]
            elif explained - amount > 1.5 * self._costs[tally].max():
                # Observations at the same moment shared a boot. A single coincidence would be luck.
                self._costs[tally] *= amount / explained

    def usage(self, units: Floats) -> Read:
        amounts = {tally: float(units @ costs) for tally, costs in self._costs.items()}
        return lambda tally: amounts.get(tally, 0.0)

    def normal_usage(self, spans: list[Span]) -> Read:
        """What the observations in `spans` would have cost, with the usual number of connections."""
        units = self._units(np.array(spans)).sum(axis=0)
        observations = [row for row, cause in enumerate(self._causes, 1) if cause.role == "sensing"]
        connections = [row for row, cause in enumerate(self._causes, 1) if cause.role == "connecting"]
        ratio = units[observations].sum() / max(self._totals[observations].sum(), 1)
        units[connections] = ratio * self._totals[connections]
        return self.usage(units)

    def _units(self, blocks: Floats) -> Floats:
        return np.column_stack([np.diff(blocks), *(units_in(blocks, cause) for cause in self._causes)])


def _unseen_overheads(traffic: list[Cause], totals: Floats, overheads: Floats) -> Floats:
    """Estimate the cost of acknowledgements and retries for kinds of observation that never occurred.

    Each such kind takes the overhead of the observed kind that is nearest in size.

    `overheads` is what a byte cost beyond the calculation. Much of it is paid once for each observation,
    so it is not scaled up from a reading to a photograph.
    """
    sizes = np.array([cause.size_bytes for cause in traffic])
    seen = np.flatnonzero((sizes > 0) & (totals > 0))
    unseen_overheads = np.zeros(overheads.shape)
    if len(seen):
        for row in np.flatnonzero((sizes > 0) & (totals == 0)):
            nearest = seen[np.argmin(abs(sizes[seen] - sizes[row]))]
            scale = min(1, sizes[nearest] / sizes[row])
            unseen_overheads[row] = np.maximum(overheads[nearest], 0) * scale
    return unseen_overheads


def _sending_w(meter: DeviceMeter, sensor: SensorWork) -> float:
    """The calculated mean power for transmitting a sensor's observations."""
    hop = sensor.route[0]
    amounts = meter.one_transfer(hop.medium, transmit_s=hop.airtime_s) | {meter.on: hop.airtime_s}
    parts_j = meter.joules(lambda tally: amounts.get(tally, 0.0))
    return (parts_j["awake"] + parts_j["transmit"]) * sum(sensor.rate) / 2


def _length_s(spans: list[Span]) -> float:
    return sum(stop_s - start_s for start_s, stop_s in spans)


def _feasible(meter: DeviceMeter, per_s: Read) -> Read:
    """Scale the traffic down to what the device has time to send, if it cannot keep up with its sensors."""
    overload = max(1.0, meter.busiest_s(per_s))
    unchanged = (meter.on, *meter.sensing_tallies())

    def feasible_per_s(tally: Tally) -> float:
        if tally in unchanged:
            return per_s(tally)
        return per_s(tally) / overload

    return feasible_per_s


def _joules(meter: DeviceMeter, read: Read) -> float:
    return sum(meter.joules(read).values())
