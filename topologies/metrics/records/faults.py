"""The records of what went wrong in a run: faults, restarts, and processes that ended."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import defaultdict
from dataclasses import dataclass, field
from functools import cached_property
from math import inf
from typing import Any, NamedTuple

import msgspec

from topologies.metrics.records import Topic, reads
from underlay.faults import AnyFault, BadSensor
from underlay.tracing.trace import Record
from underlay.wording import size

_CAUSES = {
    "killed": "by a signal",
    "disk-failed": "on a failed disk",
    "disk-damaged": "on a damaged disk",
    "disk-worn-out": "on a worn-out disk",
}


class Overload(msgspec.Struct, frozen=True):
    """The load that made a cascade begin a fault. The fields are those of the event `overloaded`."""

    device: str
    load_kbps: float
    capacity_kbps: float | None = None
    worn_bytes: int | None = None

    @property
    def noun(self) -> str:
        return "overload" if self.worn_bytes is None else "wear-out"

    @property
    def amount(self) -> str:
        """The load that was too much.

        >>> Overload("relay1", 142.24, capacity_kbps=100).amount, Overload("hub", 3, worn_bytes=5000).amount
        ('142.2 kbit/s', '5.0 kB')
        """
        return f"{self.rounded(self.load_kbps)} kbit/s" if self.worn_bytes is None else size(self.worn_bytes)

    @staticmethod
    def rounded(kbps: float) -> str:
        """With enough digits to tell a load from the capacity that it just exceeded."""
        return f"{kbps:,.1f}".removesuffix(".0") if kbps >= 10 else f"{kbps:.3g}"


class AppliedFault(NamedTuple):
    """A fault that took effect, with its number or the number of the fault that it ends."""

    t_s: float
    fault: AnyFault
    number: int | None = None
    ends: int | None = None
    until_s: float | None = None
    """When it would have ended, if that was after the run."""
    table: str = ""
    """The spec's table that defines the fault, such as `fault[2]`."""
    overload: Overload | None = None


class BegunFault(NamedTuple):
    """A verb that the spec or a user asked for. The end that `for_s` gives a fault is not one."""

    t_s: float
    fault: AnyFault
    number: int | None
    table: str
    """Empty if it is not from the spec, or if an older trace does not say."""
    warning: str
    """Why it had no effect."""


class ProcessExit(NamedTuple):
    """A process that ended unexpectedly."""

    t_s: float
    device: str
    program: str
    cause: str


class ProcessRestart(NamedTuple):
    """A program that its restart policy started again."""

    t_s: float
    device: str
    program: str


@dataclass(repr=False)
class FaultRecords(Topic):
    """The faults that the spec asked for, and the failures that it did not."""

    timeline: list[AppliedFault | ProcessExit | ProcessRestart] = field(default_factory=list)
    """In chronological order."""
    begun_faults: list[BegunFault] = field(default_factory=list)
    """Unlike `timeline`, it also has bad sensors and the verbs without effect."""
    fault_ends_s: dict[int | None, float] = field(default_factory=dict)
    """By number, when each fault with a planned end ended."""
    skipped_faults: list[str] = field(default_factory=list)
    """A message for each fault that had no effect."""
    ended_processes: list[str] = field(default_factory=list)
    """Each process that ended unexpectedly, in words."""
    malformed: int = 0
    slow_handlers: int = 0
    complete: bool = False
    """Whether the trace reaches the end of the run."""
    _starts_s: defaultdict[str, list[float]] = field(default_factory=lambda: defaultdict(list))
    _triggered_by: dict[int, str] = field(default_factory=dict)
    _own_tables: dict[int, str] = field(default_factory=dict)
    """Like `_triggered_by`, but a fault that comes `after` a triggered one has its own table."""
    _overloads: dict[int | None, Overload] = field(default_factory=dict)

    @property
    def faults(self) -> list[AppliedFault]:
        """The applied faults in chronological order."""
        return [event for event in self.timeline if isinstance(event, AppliedFault)]

    @property
    def deaths(self) -> list[ProcessExit]:
        """The unexpected process exits in chronological order."""
        return [event for event in self.timeline if isinstance(event, ProcessExit)]

    @property
    def triggered_tables(self) -> set[str]:
        """The tables whose faults a condition or a cascade scheduled."""
        return set(self._own_tables.values())

    def next_start_s(self, device: str, t_s: float) -> float:
        """The first start of the device's nodes from `t_s` on; inf if there is none."""
        starts_s = self._starts_s[device]
        index = bisect_left(starts_s, t_s)
        return starts_s[index] if index < len(starts_s) else inf

    @reads("node-started")
    def _on_node_started(self, record: Record) -> None:
        self._starts_s[record["device"]].append(record["t"])

    @reads("fault-applied")
    def _on_fault_applied(self, record: Record) -> None:
        fault: Any = msgspec.convert(record["fault"], AnyFault)
        self._note_verb(record, fault)
        if record.get("warning"):  # it had no effect
            self.skipped_faults.append(f"at {record['t']:.1f} s: {record['warning']}")
            return
        if isinstance(fault, BadSensor):  # It holds nothing up, so it is no outage.
            return
        number = record.get("number")
        ends = record.get("ends")
        until_s = record.get("until_s")
        table = self._table_of(number)
        overload = self._overloads.get(number)
        self.timeline.append(AppliedFault(record["t"], fault, number, ends, until_s, table, overload))

    @reads("fault-triggered")
    def _on_fault_triggered(self, record: Record) -> None:
        self._triggered_by |= dict.fromkeys(record["numbers"], record["table"])
        tables = record.get("tables") or [record["table"]] * len(record["numbers"])
        self._own_tables.update(zip(record["numbers"], tables, strict=True))

    @reads("overloaded")
    def _on_overloaded(self, record: Record) -> None:
        overload = Overload(
            device=record["source"],
            load_kbps=record["load_kbps"],
            capacity_kbps=record.get("capacity_kbps"),
            worn_bytes=record.get("worn_bytes"),
        )
        self._overloads |= dict.fromkeys(record["numbers"], overload)

    @reads("process-ended")
    def _on_process_ended(self, record: Record) -> None:
        cause = record.get("cause", "")
        if cause == "finished":
            return
        if cause:  # older traces have no cause, so a failure looks like a normal exit
            self.timeline.append(ProcessExit(record["t"], record["device"], record["program"], cause))
        how = _CAUSES.get(cause, "by itself")
        if cause == "error" and not record["status"]:
            how = f"at {record['t']:.1f} s"
        message = f"{record['device']}: {record['program']} ended {how}, status {record['status']}"
        last_lines = record.get("last_lines")
        if last_lines and last_lines[-1]:
            message += f": {last_lines[-1]}"
        self.ended_processes.append(message)

    @reads("process-restarted")
    def _on_process_restarted(self, record: Record) -> None:
        self.timeline.append(ProcessRestart(record["t"], record["device"], record["program"]))

    @reads("malformed")
    def _on_malformed(self, record: Record) -> None:
        self.malformed += 1

    @reads("slow-handler")
    def _on_slow_handler(self, record: Record) -> None:
        self.slow_handlers += 1

    @reads("run-ended")
    def _on_run_ended(self, record: Record) -> None:
        self.complete = True

    def _note_verb(self, record: Record, fault: AnyFault) -> None:
        if record.get("ends") is not None:
            self.fault_ends_s[record["ends"]] = record["t"]
            return
        number = record.get("number") or record.get("planned")
        if number is None:
            table = ""
        elif number in self._own_tables:
            table = self._own_tables[number]
        elif number > self._planned_count:  # It came from `birdhouse fault`.
            table = ""
        else:
            table = self._table_of(number)
        self.begun_faults.append(BegunFault(record["t"], fault, number, table, record.get("warning", "")))

    @cached_property
    def _planned_count(self) -> float:
        """Infinite for an older run, whose schedule does not say."""
        tables = self.schedule.spec_faults.values()
        return sum(table.planned for table in tables) if tables else inf

    def _table_of(self, number: int | None) -> str:
        """The name of the spec's table that defines the fault with this number."""
        if number in self._triggered_by:
            return self._triggered_by[number]
        # Each table is listed under its first fault number, so take the last one at or below this number.
        index = bisect_right(self._first_numbers, number or 0)
        if not index:
            return ""
        return self.schedule.fault_tables[self._first_numbers[index - 1]]

    @cached_property
    def _first_numbers(self) -> list[int]:
        return sorted(self.schedule.fault_tables)
