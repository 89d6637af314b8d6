"""Counts the on-time rate of a live simulation as it runs, by the rules of a run's ledger.

Readings count from the end of the warm-up, once for each subscriber. A reading is *decided* when it arrives
or its deadline passes. The sensors' schedule says which readings are due, so one that a dead sensor never
made is missed too.

Only the readings within their deadline are kept singly. Older ones are remembered as ranges of sequence
numbers, so that a late arrival can leave its pile.

A reading past its deadline is *late* while it may still arrive. It is *lost* when no copy of it is left, or
when its sensor has skipped it.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from edge.intervals import GAPS_MAX, Intervals
from edge.sensors.sensor import Sensors
from topologies.metrics.records.observations import PUNCTUAL_S
from topologies.planning.experiment import Experiment
from underlay.clock import DeviceClock
from underlay.tracing.trace import Record

_RESOLUTION_S = 1e-6
"""Of the trace's times. An arrival exactly at the deadline is on time."""


@dataclass(slots=True)
class _Reading:
    start_s: float
    """Its deadline runs from here."""
    deadline_s: float
    awaited_at: set[str]
    is_made: bool = False


class _Source:
    """The readings of one device, by sequence number."""

    def __init__(self, schedule: Iterator[tuple[float, str]], clock: DeviceClock) -> None:
        self.schedule = ((clock.global_s(due_s), kind) for due_s, kind in schedule)
        self.next_due_s, self.next_kind = next(self.schedule)
        self.next_sequence = 0
        self.undecided: OrderedDict[int, _Reading] = OrderedDict()
        self.piled: set[int] = set()
        """The undecided readings that were made, and that the sink lacks."""
        self.late = 0
        """The number of readings that were made, are past their deadline, and that the sink lacks."""
        self.overdue = Intervals()
        """The readings that have ever counted as `late`."""
        self.settled = Intervals()
        """Those of them that have arrived since, or are lost."""
        self.unmade: set[int] = set()
        """The readings that are past their deadline, and that the device may still make."""
        self.last_made = -1
        self.lost = 0
        self.vanished: dict[int, None] = {}
        """The newest lost readings. One arrives after all if the search has missed its last part."""

    def add_late(self, sequence: int) -> None:
        self.late += 1
        self.overdue.add(sequence)
        self.overdue.drop_lowest(GAPS_MAX)  # What is forgotten stays late, even if it arrives after all.

    def remove_late(self, sequence: int) -> None:
        if sequence in self.overdue and sequence not in self.settled:
            self.late -= 1
            self.settled.add(sequence)
            self.settled.fill_gaps()


class Scoreboard:
    """The counts of one architecture. Give it the trace's records in order, and then call `advance`."""

    def __init__(self, experiment: Experiment) -> None:
        self.on_time = 0
        self.decided = 0
        topology = experiment.topology
        self._warmup_s = experiment.spec.warmup_s
        self._deadlines = experiment.spec.deadlines
        self._sink = topology.sink
        self._sinks = topology.sinks
        self._subscribers = {self._subscriber_at(device) for device in experiment.subscribers}
        self._sources: dict[str, _Source] = {}
        for device, sensors in experiment.sources.items():
            clock = topology.network.device(device).clock
            self._sources[device] = _Source(Sensors(sensors).endless_schedule(device), clock)

    def piles(self) -> dict[str, tuple[int, int, int]]:
        """See `PaneFrame.piles`."""
        return {
            device: (len(source.piled), source.late + len(source.unmade), source.lost)
            for device, source in self._sources.items()
        }

    def lose_skipped(self, device: str, *, is_running: bool) -> None:
        """Give up the overdue readings that a device will never make, which must have no work waiting.

        Sensors that run have skipped those before their newest reading, and stopped ones skip all.
        """
        source = self._sources[device]
        skipped = {number for number in source.unmade if number < source.last_made or not is_running}
        source.unmade -= skipped
        source.lost += len(skipped)

    def lose_vanished(self, without_copy: Callable[[set[str]], set[str]]) -> None:
        """Give up the late readings that no longer exist. `without_copy` chooses them from a set of ids."""
        late = {
            f"{device}:{number}": (source, number)
            for device, source in self._sources.items()
            if source.late
            for number in source.overdue.minus(source.settled)
        }
        if not late:
            return
        for id_ in sorted(without_copy(set(late))):
            source, number = late[id_]
            source.remove_late(number)
            source.lost += 1
            source.vanished[number] = None
            if len(source.vanished) > GAPS_MAX:
                del source.vanished[next(iter(source.vanished))]

    def on_record(self, record: Record) -> None:
        """Take a `generated`, `delivered` or `finished` record. Readings from outside do not count."""
        device, _, number = record["id"].rpartition(":")
        source = self._sources.get(device)
        if source is None or not number.isdecimal():
            return
        if record["event"] == "generated":
            self._on_generated(device, int(number), record["t"])
        elif record["event"] == "finished":
            for subscriber in self._subscribers:
                self._on_delivered(source, int(number), subscriber, record["t"])
        else:
            self._on_delivered(source, int(number), self._subscriber_at(record["device"]), record["t"])

    def advance(self, now_s: float) -> None:
        """Add the readings that have become due, and decide those whose deadline has passed."""
        for device, source in self._sources.items():
            while source.next_due_s <= now_s:
                self._add_next(device)
            for sequence in list(self._expired(source, now_s)):
                reading = source.undecided.pop(sequence)
                self.decided += len(reading.awaited_at)
                if sequence in source.piled:
                    source.piled.remove(sequence)
                    source.add_late(sequence)
                elif not reading.is_made:
                    source.unmade.add(sequence)

    def _expired(self, source: _Source, now_s: float) -> Iterator[int]:
        shortest_s = self._deadlines.shortest_s
        for sequence, reading in source.undecided.items():
            if now_s - reading.start_s <= shortest_s:
                return
            if now_s - reading.start_s > reading.deadline_s:
                yield sequence

    def _add_next(self, device: str) -> None:
        source = self._sources[device]
        if source.next_due_s >= self._warmup_s:
            deadline_s = self._deadlines.of(source.next_kind) + _RESOLUTION_S
            reading = _Reading(source.next_due_s, deadline_s, self._subscribers - {device})
            source.undecided[source.next_sequence] = reading
        source.next_sequence += 1
        source.next_due_s, source.next_kind = next(source.schedule)

    def _on_generated(self, device: str, sequence: int, t_s: float) -> None:
        source = self._sources[device]
        while source.next_sequence <= sequence:
            self._add_next(device)
        source.last_made = max(source.last_made, sequence)
        reading = source.undecided.get(sequence)
        if reading is not None:
            reading.is_made = True
            source.piled.add(sequence)
            if t_s < reading.start_s + PUNCTUAL_S:  # Otherwise the device's delay counts as latency.
                reading.start_s = t_s
        elif sequence in source.unmade:  # A paused device has made it after its deadline.
            source.unmade.remove(sequence)
            source.add_late(sequence)

    def _on_delivered(self, source: _Source, sequence: int, subscriber: str, t_s: float) -> None:
        if subscriber == self._sink:
            source.piled.discard(sequence)
            source.remove_late(sequence)
            if sequence in source.vanished:
                del source.vanished[sequence]
                source.lost -= 1
        reading = source.undecided.get(sequence)
        if reading is not None and subscriber in reading.awaited_at:
            reading.awaited_at.remove(subscriber)
            self.decided += 1
            if t_s - reading.start_s <= reading.deadline_s:
                self.on_time += 1

    def _subscriber_at(self, device: str) -> str:
        """All sinks together are one subscriber."""
        return self._sink if device in self._sinks else device
