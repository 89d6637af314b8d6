"""When each `[[change]]` was complete, and what it moved."""

from __future__ import annotations

from collections.abc import Iterable
from math import inf

import msgspec

from kv.sharding.config import expand
from kv.slots import SLOTS
from topologies.formats import percent, run_time, seconds
from topologies.metrics.records.trace_data import TraceData
from topologies.spec.tables.clients import Change
from underlay.wording import size


class ChangeResult(msgspec.Struct, frozen=True):
    """One change."""

    kind: str
    label: str
    at_s: float
    balance_s: float | None
    """From `at_s` until it was complete. None if it was not by the end of the run."""
    moved_bytes: int = 0
    moved_ratio: float = 0.0

    @property
    def end_s(self) -> float:
        return inf if self.balance_s is None else self.at_s + self.balance_s

    def __str__(self) -> str:
        if self.kind == "switch-on":
            return f"{self.label} at {run_time(self.at_s)}"
        if self.balance_s is None:
            took = "NOT FINISHED by the end"
        else:
            took = f"done in {seconds(self.balance_s)}"
        if self.kind != "replace":
            share = f" and {percent(self.moved_ratio)} of the slots"
        else:
            share = ""
        return f"{self.label} at {run_time(self.at_s)}: {took}, {size(self.moved_bytes)}{share} moved"


class Changes(msgspec.Struct, frozen=True, kw_only=True):
    """All changes of a run. `topologies.figures.Changes` describes the fields."""

    each: tuple[ChangeResult, ...]
    unfinished: int
    moved_bytes: int
    moved_ratio: float
    balance_s: float | None
    slowest_s: float | None
    throughput_before_per_s: float | None
    throughput_after_per_s: float | None


def result_of(trace: TraceData, change: Change) -> ChangeResult:
    records = trace.clients
    end_s = change.at_s
    moved_bytes = 0
    if change.kind == "replace":
        end_s = replaced_s(trace, change)
        moved_bytes = sum(n for (host, _), n in records.copied_bytes.items() if host in change.hosts)
    elif change.kind != "switch-on":
        end_s = inf
        commit = records.commits.get(change.table)
        if commit:
            number = commit["configuration"]
            # A join or leave is complete when the last group has settled.
            end_s = max(_settled_s(trace, group, number) for group in commit["groups"])
            moved_bytes = sum(arrival["size_bytes"] for arrival in records.arrivals[number])
    balance_s = None if end_s == inf else round(end_s - change.at_s, 6)
    ratio = moved_ratio(trace, [change])
    return ChangeResult(change.kind, change.label, change.at_s, balance_s, moved_bytes, ratio)


def moved_ratio(trace: TraceData, changes: Iterable[Change]) -> float:
    """The share of the slots that reached another group in any of these changes."""
    records = trace.clients
    slots: set[int] = set()
    for change in changes:
        if change.kind in ("join", "leave"):
            commit = records.commits.get(change.table)
            if commit:
                for arrival in records.arrivals[commit["configuration"]]:
                    slots.update(expand(arrival["slots"]))
    return round(len(slots) / SLOTS, 6)


def replaced_s(trace: TraceData, change: Change) -> float:
    """When the last replica of the new host had its data and its vote."""
    (host,) = change.hosts
    return max(min(trace.admitted_s[host, group], default=inf) for group in trace.schedule.replicas[host])


def _settled_s(trace: TraceData, group: str, configuration: int) -> float:
    """When the group first settled in this configuration or a later one; inf if it never did."""
    for t_s, number in trace.clients.settled[group]:
        if number >= configuration:
            return t_s
    return inf
