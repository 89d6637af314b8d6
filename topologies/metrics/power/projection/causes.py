"""Lists what makes a device use its radios: when it happened in the run, and how often it is expected.

A cost is what one unit of a cause adds to each tally. A `Tally` is a running sum over time, such as a radio's
airtime (`underlay.support.accumulators`).
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from functools import cached_property
from math import inf
from typing import Literal, NamedTuple

import numpy as np

from edge.offload.queues import work_time_s
from topologies.metrics.power.projection.attribution import Floats
from topologies.metrics.power.projection.connections import Connections, Flags
from topologies.metrics.power.projection.retries import Retries
from topologies.metrics.power.projection.steady_state import Span
from topologies.metrics.records.trace_data import TraceData
from topologies.workload import Rate, SensorWork, Transfer, Workload
from underlay.power.energy_meter import during
from underlay.support.accumulators import Tally

Amounts = dict[Tally, float]
Stream = tuple[str, str]
"""A source and a kind of observation."""
_TOGETHER_S = 0.05
"""Observations on a shared timer are made within this time. On Mininet, they follow each other."""


class Cause(NamedTuple):
    """An activity that uses energy, such as sending photographs.

    `starts_s`, `stops_s` and `units` have one value for each occurrence in the run.
    """

    role: Literal["sensing", "booting", "sending", "connecting"]
    starts_s: Floats
    stops_s: Floats
    units: Floats
    """The bytes of an observation, or 1."""
    expected: Floats | None
    """Expected units per second, by day and by night. If None, the rate measured in the run is used."""
    calculated: Amounts
    """The cost of one unit."""
    varies: bool = False
    size_bytes: float = 0.0
    """The mean size of the observations that are sent."""


class Causes:
    """Finds each device's causes in one run. In all methods, `spans` are the periods of normal operation."""

    def __init__(self, trace: TraceData) -> None:
        self._trace = trace
        self._workloads = trace.manifest.workloads or _released_workloads(trace)
        self._sensors = defaultdict[Stream, list[SensorWork]](list)
        self._forwarded = defaultdict[str, dict[Stream, None]](dict)
        self._transfers = defaultdict[tuple[str, Stream], list[tuple[Transfer, float]]](list)
        """By device and stream: the hops that the device is an end of, each with its sensor's rate by day."""
        self._is_own_protocol = bool(trace.sightings.tracks)
        self._flooded = any(workload.flooded for workload in self._workloads.values())
        for source, workload in self._workloads.items():
            for sensor in workload.sensors:
                self._sensors[source, sensor.kind].append(sensor)
                for transfer in sensor.route:
                    self._forwarded[transfer.receiver][source, sensor.kind] = None
                    for end in (transfer.sender, transfer.receiver):
                        self._transfers[end, (source, sensor.kind)].append((transfer, sensor.rate.day_per_s))

    def vary(self, device: str) -> bool:
        """Whether the device's work differs from one cycle to the next."""
        streams = [*self._own(device), *self._carried(device)]
        return any(sensor.varies for stream in streams for sensor in self._sensors[stream])

    def of_sensing(
        self, device: str, spans: Sequence[Span], retries: Retries | None = None
    ) -> Iterator[Cause]:
        """Yield the causes for making observations and booting for them. Their calculated cost is exact."""
        meter = self._trace.energy.meters[device]
        connections = self._connections(device) if meter.power.sleeps else None
        booted_s: list[Floats] = []
        boots_per_s = np.zeros(2)
        measured_work_s = self._measured_work_s(device, spans)
        for source, kind in self._own(device):
            made_s = self._generation_times_s((source, kind))
            expected = self._rates((source, kind)) * self._made_ratio([(source, kind)], made_s, spans)
            work_s = measured_work_s or work_time_s(self._workloads[device].work_s, kind)
            yield Cause(
                role="sensing",
                starts_s=made_s,
                stops_s=made_s,
                units=np.ones(len(made_s)),
                expected=expected,
                calculated=meter.one_observation(kind, work_s),
            )
            if connections:
                # An observation needs a boot only if the device was asleep.
                boots = np.where(connections.find_awake(made_s), 0.0, 1.0)
                if retries:
                    expected = expected * (1 - retries.awake_s / retries.period_s)
                else:
                    expected = expected * connections.booting_ratios(made_s[_inside(made_s, spans)])
                yield Cause(
                    role="booting",
                    starts_s=made_s,
                    stops_s=made_s,
                    units=boots,
                    expected=expected,
                    calculated=meter.one_boot(kind),
                )
                booted_s.append(made_s[boots > 0])
                boots_per_s += expected
        if booted_s and any(self._workloads[device].shared_boots):
            yield self._shared_boots(device, np.concatenate(booted_s), boots_per_s)

    def _shared_boots(self, device: str, booted_s: Floats, boots_per_s: Floats) -> Cause:
        """Take back the boots of observations that are made together. The arguments count one for each."""
        times_s, counts = np.unique(booted_s, return_counts=True)
        scheduled = np.array(self.observations_per_s(device))
        booting_ratios = np.divide(boots_per_s, scheduled, out=np.zeros(2), where=scheduled > 0)
        return Cause(
            role="booting",
            starts_s=times_s,
            stops_s=times_s,
            units=(counts - 1).astype(float),
            expected=np.array(self._workloads[device].shared_boots) * booting_ratios,
            calculated=self._trace.energy.meters[device].one_shared_boot(),
        )

    def of_traffic(self, device: str, spans: Sequence[Span]) -> list[Cause]:
        """The causes of traffic: each kind that a device makes or carries, and a sleeper's connections."""
        originated = [self._observations(device, [stream], spans) for stream in self._own(device)]
        if originated and self._trace.energy.meters[device].power.sleeps:
            return list(self._of_sleeper(device, originated, spans))
        by_kind = defaultdict[str, list[Stream]](list)
        for source, kind in self._carried(device):
            by_kind[kind].append((source, kind))
        carried = [self._observations(device, streams, spans) for streams in by_kind.values()]
        return originated + carried

    def of_retries(self, device: str, retries: Retries) -> Cause:
        """Return the failed connection attempts of a sleeper that is cut off. They are its only traffic."""
        meter = self._trace.energy.meters[device]
        connections = self._connections(device)
        units = np.ones(len(connections.woke_s))
        expected = np.full(2, 1 / retries.period_s)
        calculated = meter.one_retry(self._medium(device), retries.awake_s)
        return Cause("connecting", connections.woke_s, connections.done_s, units, expected, calculated)

    def occurred(self, stream: Stream, spans: Sequence[Span]) -> bool:
        return bool(_inside(self._generation_times_s(stream), spans).any())

    def observations_per_s(self, device: str) -> Rate:
        rates = [self._rates(stream) for stream in self._own(device)]
        day_per_s, night_per_s = sum(rates, np.zeros(2))
        return Rate(day_per_s, night_per_s)

    def _generation_times_s(self, stream: Stream) -> Floats:
        made_s: Floats = self._made[stream][0]
        return made_s

    def _medium(self, device: str) -> str:
        """The medium of the device's first hop. Empty if it has no route."""
        for sensor in self._workloads[device].sensors:
            if sensor.route:
                return sensor.route[0].medium
        return ""

    def _own(self, device: str) -> list[Stream]:
        """The streams of the device's own sensors."""
        if device not in self._workloads:
            return []
        return list(dict.fromkeys((device, sensor.kind) for sensor in self._workloads[device].sensors))

    def _carried(self, device: str) -> list[Stream]:
        if self._flooded and not self._trace.energy.meters[device].power.sleeps:
            return [(source, kind) for source, kind in self._sensors if source != device]
        return list(self._forwarded[device])

    def _observations(self, device: str, streams: Sequence[Stream], spans: Sequence[Span]) -> Cause:
        made_s, arrived_s, sizes = np.concatenate([self._made[stream] for stream in streams], axis=1)
        sensors = [sensor for stream in streams for sensor in self._sensors[stream]]
        by_day = sum(sensor.size_bytes * sensor.rate.day_per_s for sensor in sensors)
        by_night = sum(sensor.size_bytes * sensor.rate.night_per_s for sensor in sensors)
        calculated = defaultdict[Tally, float](float)
        costs: dict[Transfer, Amounts] = {}  # Most streams take the same hops.
        for stream in streams:
            for transfer, day_per_s in self._transfers.get((device, stream), ()):
                if transfer not in costs:
                    costs[transfer] = self._one_transfer(device, transfer)
                for tally, amount in costs[transfer].items():
                    # Weight each sensor by its rate, and divide by the total byte rate to get a byte's cost.
                    calculated[tally] += amount * day_per_s / by_day
        expected = np.array([by_day, by_night]) * self._made_ratio(streams, made_s, spans)
        mean_size_bytes = 0.0
        if calculated:
            mean_size_bytes = by_day / sum(sensor.rate.day_per_s for sensor in sensors)
        return Cause(
            role="sending",
            starts_s=made_s,
            stops_s=arrived_s,
            units=sizes,
            expected=expected,
            calculated=calculated,
            varies=any(sensor.varies for sensor in sensors),
            size_bytes=mean_size_bytes,
        )

    def _one_transfer(self, device: str, transfer: Transfer) -> Amounts:
        energy = self._trace.energy
        meter = energy.meters[device]
        if device == transfer.sender:
            amounts = meter.one_transfer(
                transfer.medium,
                transmit_s=transfer.airtime_s,
                receive_s=transfer.listen_s,
                wait_s=transfer.wait_s,
            )
        else:
            amounts = meter.one_transfer(transfer.medium, receive_s=transfer.airtime_s)
        return amounts | {energy.volumes.ip_bytes[device, transfer.medium]: transfer.ip_bytes}

    def _of_sleeper(self, device: str, originated: Sequence[Cause], spans: Sequence[Span]) -> Iterator[Cause]:
        """Yield a sleeper's causes of traffic: its observations, planned connections and retries.

        Each observation is moved to the time of the connection that carried it.
        """
        energy = self._trace.energy
        workload = self._workloads[device]
        connections = self._connections(device)
        scheduled = np.zeros(2)  # Both are rates, by day and by night.
        batched = np.zeros(2)
        for stream, cause in zip(self._own(device), originated, strict=True):
            made_s = cause.starts_s
            carrier = connections.carrying(made_s)
            sent_s = np.maximum(made_s, connections.woke_s[carrier])
            done_s = connections.done_s[carrier]
            if self._is_own_protocol and connections.woke_s[0] == inf:
                sent_s = done_s = made_s  # It never sends, so the run shows that they cost no traffic.
            yield cause._replace(starts_s=sent_s, stops_s=done_s)
            ratios = connections.batching_ratios(made_s[_inside(made_s, spans)])
            scheduled += self._rates(stream)
            batched += self._rates(stream) * self._made_ratio([stream], made_s, spans) * ratios
        if scheduled.all():
            ratios = batched / scheduled
        else:  # Nothing is observed by night, so the night's connections carry what the day has left.
            ratios = batched[0] / scheduled[0]
        planned = np.array(workload.connections) * ratios
        if self._is_own_protocol:
            planned = planned * self._sending_ratio(device, planned, connections, spans)
        medium = self._medium(device)
        calculated = energy.meters[device].one_connection(medium, workload.handshakes_s)
        calculated[energy.volumes.ip_bytes[device, medium]] = workload.handshakes_bytes

        def connecting(chosen: Flags, expected: Floats | None) -> Cause:
            woke_s = connections.woke_s[chosen]
            done_s = connections.done_s[chosen]
            return Cause("connecting", woke_s, done_s, np.ones(len(woke_s)), expected, calculated)

        is_retry = connections.reasons == "retry"
        yield connecting(~is_retry, expected=planned)
        yield connecting(is_retry, expected=None)

    def _sending_ratio(
        self, device: str, planned: Floats, connections: Connections, spans: Sequence[Span]
    ) -> float:
        """The share of the planned connections that a user's protocol needs. A filter needs few."""
        observations_per_s = sum(self.observations_per_s(device))
        if not observations_per_s:
            return 1.0
        expected = self._count_made(device, spans) * planned.sum() / observations_per_s
        woke_s = connections.woke_s[connections.reasons != "retry"]
        measured = _inside(woke_s, spans).sum()
        # The ends of the window can cut off one connection.
        return float(measured / expected) if measured < expected - 1 else 1.0

    def _measured_work_s(self, device: str, spans: Sequence[Span]) -> float:
        """The mean time that a sleeper's own protocol worked on an observation. No plan knows it."""
        if not self._is_own_protocol:
            return 0.0
        work_s = self._trace.energy.meters[device].work_s(during(spans))
        return work_s / max(1, self._count_made(device, spans))

    def _count_made(self, device: str, spans: Sequence[Span]) -> int:
        return sum(
            int(_inside(self._generation_times_s(stream), spans).sum()) for stream in self._own(device)
        )

    def _connections(self, device: str) -> Connections:
        # A stream with a rate of zero by night is made only in daylight.
        daylight_streams = [stream for stream in self._own(device) if not self._rates(stream).all()]
        daylight_s = [self._generation_times_s(stream) for stream in daylight_streams]
        return Connections(self._trace, device, np.concatenate([np.empty(0), *daylight_s]))

    def _rates(self, stream: Stream) -> Floats:
        """Observations per second, by day and by night."""
        return np.asarray(np.sum([sensor.rate for sensor in self._sensors[stream]], axis=0))

    def _made_ratio(self, streams: Sequence[Stream], made_s: Floats, spans: Sequence[Span]) -> float:
        """The share of the due observations that were made. Recurring and permanent faults lower it."""
        due_s = [at_s for stream in streams for at_s in self._never_made_s.get(stream, ())]
        missing = int(_inside(np.array(due_s), spans).sum()) if due_s else 0
        if not missing:
            return 1.0
        return 1 - missing / (missing + int(_inside(made_s, spans).sum()))

    @cached_property
    def _never_made_s(self) -> dict[Stream, list[float]]:
        due_s = defaultdict[Stream, list[float]](list)
        for observation in self._trace.counted.never_made.values():
            due_s[observation.source, observation.kind].append(observation.t_s)
        return due_s

    @cached_property
    def _made(self) -> dict[Stream, Floats]:
        """Three rows: when each observation was made, its last arrival before the cool-down, and its size."""
        stop_s = self._trace.manifest.stop_s
        columns: dict[Stream, list[tuple[float, float, float]]] = {stream: [] for stream in self._sensors}
        wakeups_s: dict[str, float] = {}
        for id_, observation in self._trace.made.items():
            sensors = self._sensors.get((observation.source, observation.kind))
            if not sensors:
                continue
            made_s = observation.t_s
            if any(self._workloads[observation.source].shared_boots):
                # Give all observations of a wake-up the time of the first.
                if made_s > wakeups_s.get(observation.source, -inf) + _TOGETHER_S:
                    wakeups_s[observation.source] = made_s
                made_s = wakeups_s[observation.source]
            arrivals_s = [at_s for at_s in self._trace.arrived.get(id_, {}).values() if at_s < stop_s]
            # Readings differ by a few bytes, which say nothing about their cost.
            is_uniform = len(sensors) == 1 and observation.kind != "photograph"
            size_bytes = sensors[0].size_bytes if is_uniform else observation.size_bytes
            columns[observation.source, observation.kind].append(
                (made_s, max([made_s, *arrivals_s]), size_bytes)
            )
        return {stream: np.array(values).reshape(-1, 3).T for stream, values in columns.items()}


def _inside(times_s: Floats, spans: Sequence[Span]) -> Flags:
    """For each time, whether it is in one of the sorted, disjoint spans."""
    # A time is inside a span if an odd number of starts and stops lies at or before it.
    return (np.searchsorted(np.ravel(spans), times_s, side="right") % 2).astype(bool)


def _released_workloads(trace: TraceData) -> dict[str, Workload]:
    """Rebuild the workloads from the manifest of an earlier release.

    Such a manifest has only the rates of rare events. All other work keeps the rate measured in the run.
    """
    workloads: dict[str, Workload] = {}
    for device, events in trace.manifest.rare_events.items():
        sensors = tuple(event.as_work(device) for event in events if event.per_s and event.size_bytes)
        woke_s = [connection.woke_s for connection in trace.sleep.connections.get(device, ())]
        per_s = sum(event.per_s for event in events)
        if len(woke_s) > 1:
            per_s += 1 / float(np.median(np.diff(woke_s)))
        workloads[device] = Workload(sensors=sensors, connections=Rate(per_s, per_s))
    return workloads
