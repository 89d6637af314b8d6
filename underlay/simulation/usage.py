"""Writes a simulation's usage records, at a fixed interval or on an `underlay.tracing.usage_grid`."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from functools import cache
from itertools import chain
from math import ceil, floor
from operator import itemgetter
from typing import Any, get_args

from msgspec import UNSET
from msgspec.structs import astuple, fields

from underlay.access.gateways import Uplink
from underlay.event_queue import EventQueue
from underlay.plan import Plan
from underlay.simulation.host import Host
from underlay.simulation.media import Media
from underlay.simulation.peaks import PeakMeter
from underlay.tracing.trace import Event, TraceWriter
from underlay.tracing.usage_grid import Cuts, UsageInterval

_Entry = tuple[Event, str | None, str | None]
"""A record, its device and its node."""
_METERED_EVENTS = ("link-usage", "access-usage", "uplink", "device-usage", "messages-sent")


class Meters:
    """Reads the usage since the last reading.

    A host adds its name to `active` when its counters change, so idle hosts are never visited.
    """

    def __init__(self, events: EventQueue, media: Media, hosts: Mapping[str, Host], active: set[str]) -> None:
        self.events = events
        self.media = media
        self.hosts = list(hosts.values())
        self._positions = {name: position for position, name in enumerate(hosts)}
        self._active = active

    def read(self) -> Iterator[_Entry]:
        now_s = self.events.now
        for record in chain(self.media.link_usage(now_s), self.media.channel_usage(now_s)):
            yield record, None, None
        yield from self._devices()

    def _devices(self) -> Iterator[_Entry]:
        """Take the usage of each active device, and then the message counts of its nodes."""
        positions = sorted(self._positions[name] for name in self._active)
        active = [self.hosts[position] for position in positions]
        self._active.clear()
        for host in active:
            usage = host.usage()
            if usage is not None:
                yield usage, host.name, None
        for host in active:
            for endpoint in host.endpoints.values():
                for counter in endpoint.sent.values():
                    if counter.count:
                        yield counter.take(), host.name, endpoint.name


class PeriodicUsage:
    """Writes all records every `Plan.usage_interval_s`."""

    def __init__(self, plan: Plan, meters: Meters, trace: TraceWriter) -> None:
        self._interval_s = plan.usage_interval_s
        self._meters = meters
        self._trace = trace
        meters.events.at(self._interval_s, self._report, 1)

    def on_fault(self) -> None:
        """Do nothing. The interval is so short that a fault needs no extra record."""

    def flush(self) -> None:
        for record, device, node in self._meters.read():
            self._trace.write(self._meters.events.now, record, device, node)

    def _report(self, number: int, _: object) -> None:
        self.flush()
        self._meters.events.at((number + 1) * self._interval_s, self._report, number + 1)


class GriddedUsage:
    """Writes summed usage for each interval of `Plan.usage_grid`, and the peaks of single seconds.

    The meters are read only at the end of an interval, unless a trigger or a cascade reads their records.
    Those get a record for each second that had events, so they act as in a short run. The file gets the sums.
    """

    def __init__(self, plan: Plan, meters: Meters, trace: TraceWriter) -> None:
        assert plan.usage_grid is not None
        self._meters = meters
        self._events = meters.events
        self._trace = trace
        self._cuts = Cuts(plan.usage_grid, (timed.at_s for timed in plan.faults))
        self._start_s = 0
        self._end_s = self._cuts.after(0)
        self._watched = is_watched(trace)
        self._sums = _Sums()
        self._peak_meters: list[PeakMeter] = []
        meters.media.report_peaks(self._new_peak_meter)
        for host in meters.hosts:
            host.report_peaks(self._new_peak_meter(host.name), self._new_peak_meter(host.name))
        # A sender's peak also counts for its hearers, so the trace must name them first.
        for antenna in chain.from_iterable(meters.media.antennas.values()):
            for overheard in antenna.take_overheard():
                trace.write(self._events.now, overheard)
        self._wake_at(1)

    def on_fault(self) -> None:
        self._cuts.on_fault(self._events.now)
        self._end_s = self._cuts.after(self._start_s)
        next_second = floor(self._events.now) + 1
        if next_second < self._wake_s:
            self._wake_at(next_second)

    def flush(self) -> None:
        """Write the last records of the run."""
        for meter in self._peak_meters:
            meter.finish()
        self._end_interval()

    def _new_peak_meter(self, *names: str) -> PeakMeter:
        meter = PeakMeter(self._events, self._trace, *names)
        self._peak_meters.append(meter)
        return meter

    def _wake_at(self, second: int) -> None:
        self._wake_s = second
        self._events.at(float(second), self._on_second, second)

    def _on_second(self, second: int, _: object) -> None:
        if second != self._wake_s:  # A fault has replaced this event.
            return
        if second >= self._end_s:
            self._end_interval()
        elif self._watched:
            self._show_second()
        # An interval's end is scheduled one second ahead, as in a short run. So it has the same place among
        # the other events of its time, and they count in the same interval.
        needed_s: float = self._end_s - 1
        if self._watched:
            needed_s = min(needed_s, self._events.next_s)
        self._wake_at(max(second + 1, ceil(needed_s)))

    def _end_interval(self) -> None:
        now_s = self._events.now
        if self._watched:
            self._show_second()
            entries = self._sums.take()
        else:
            entries = self._meters.read()
        self._trace.write(now_s, UsageInterval(self._start_s))
        for record, device, node in entries:
            self._trace.write(now_s, record, device, node, watched=False)
        self._start_s = floor(now_s)
        self._end_s = self._cuts.after(self._start_s)

    def _show_second(self) -> None:
        for record, device, node in self._meters.read():
            if isinstance(record, Uplink):
                self._trace.write(self._events.now, record)
            else:
                self._trace.show(self._events.now, record, device, node)
                self._sums.add(record, device, node)


def is_watched(trace: TraceWriter) -> bool:
    """Whether a trigger or a cascade reads the meters' records."""
    return any(event in trace.readers for event in _METERED_EVENTS)


class _Sums:
    """Adds up usage records that have the same type, device, node, and string and boolean fields."""

    def __init__(self) -> None:
        self._values: dict[tuple[Any, ...], list[Any]] = {}

    def add(self, record: Event, device: str | None, node: str | None) -> None:
        """Merge a record into the total for the same subject: add its amounts, and keep the maxima."""
        subject_of, amounts, maxima, tables = _layout(type(record))
        values = astuple(record)
        key = (type(record), device, node, subject_of(values))
        sums = self._values.get(key)
        if sums is None:
            self._values[key] = list(values)
            return
        for index in amounts:
            if sums[index] is UNSET:
                sums[index] = values[index]
            elif values[index] is not UNSET:
                sums[index] += values[index]
        for index in tables:
            if values[index]:
                table = sums[index] = {} if sums[index] is UNSET else dict(sums[index])
                for name, amount in values[index].items():
                    table[name] = table.get(name, 0) + amount
        for index in maxima:
            if values[index] is UNSET:
                continue
            if sums[index] is UNSET or values[index] > sums[index]:
                sums[index] = values[index]

    def take(self) -> Iterator[_Entry]:
        sums_by_key = self._values
        self._values = {}
        for (record_type, device, node, _), sums in sums_by_key.items():
            values = [round(total, 9) if total and isinstance(total, float) else total for total in sums]
            yield record_type(*values), device, node


@cache
def _layout(kind: type[Event]) -> tuple[Callable[[Any], object], list[int], list[int], list[int]]:
    """A getter of a record's names and flags, and the positions of its amounts, maxima and tables."""
    all_fields = fields(kind)
    maxima = [index for index, field in enumerate(all_fields) if field.name.endswith("_max")]
    names = [index for index, field in enumerate(all_fields) if field.type in (str, bool)]
    tables = [index for index, field in enumerate(all_fields) if dict[str, int] in get_args(field.type)]
    amounts = [index for index in range(len(all_fields)) if index not in (*names, *maxima, *tables)]
    subject_of = itemgetter(*names) if names else lambda _: ()
    return subject_of, amounts, maxima, tables
