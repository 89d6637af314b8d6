"""Turns faults of any origin into plain `[[fault]]` tables, each with one time and one target.

In the simulation they reproduce the run. Removing one table does not change the others' random numbers.

A *verb* is a fault, or an action that ends one, such as `crash` and `restart` (`underlay.faults.kinds`). Its
*stream* selects a link's random numbers after a `degrade`.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from heapq import heappop, heappush
from itertools import pairwise
from pathlib import Path

import msgspec
from msgspec.structs import asdict, replace

from topologies.faults.timeline import timeline
from topologies.network.topology import Topology
from topologies.spec.model import Spec
from topologies.spec.tables.faults import FaultSettings
from topologies.spec.validation.timing import with_job_overtime
from underlay.faults import AnyFault, Degrade, TimedFault
from underlay.faults.requests import parse_request
from underlay.tracing.trace import Record, read_trace

_INSTANT_S = 1e-10
"""Stands for a duration of 0, which `for_s` does not accept."""


def explicit_faults(spec: Spec, topology: Topology) -> tuple[FaultSettings, ...]:
    """The faults that are known before the run: all but those from `when` and cascades."""
    return tuple(table for _, table in tables_of(timeline(with_job_overtime(spec), topology)))


def recorded_faults(trace: Path) -> tuple[FaultSettings, ...]:
    """The faults that took effect in a run."""
    return tuple(table for _, table in tables_of(applied(read_trace(trace))))


def with_faults(spec: Spec, faults: Iterable[FaultSettings]) -> Spec:
    """The spec with these faults and no others."""
    return replace(spec, fault=tuple(faults), random_fault=(), cascade=())


def applied(records: Iterable[Record]) -> Iterator[TimedFault]:
    """The verbs (starts and ends of faults) in a trace that had an effect."""
    fault_records = (record for record in records if record["event"] == "fault-applied")
    for position, record in enumerate(fault_records, 1):
        if not record.get("warning"):
            fault = msgspec.convert(record["fault"], AnyFault)
            stream = record.get("stream", position)
            yield TimedFault(
                record["t"],
                fault,
                number=record.get("number"),
                ends=record.get("ends"),
                stream=stream,
                until_s=record.get("until_s"),
            )


def tables_of(verbs: Iterable[TimedFault]) -> list[tuple[int | None, FaultSettings]]:
    """Each fault's number and table, from verbs in the order in which they apply."""
    tables: list[FaultSettings] = []
    numbers: list[int | None] = []
    lasting: dict[int, int] = {}  # the index in `tables` of each fault that has not ended, by its number
    steps: list[tuple[float, int]] = []
    for position, timed in enumerate(verbs, 1):
        fault = timed.fault
        stream = position if timed.stream is None else timed.stream
        ended: list[int] = []
        if timed.ends is not None:
            ended = [timed.ends]
        elif isinstance(fault, Degrade) and not fault.changes:
            # A degrade without changes restores the link. Only live networks accept it.
            link = ((fault.a, fault.b), (fault.b, fault.a))
            ended = [
                n
                for n, index in lasting.items()
                if tables[index].kind == fault.kind and tables[index].between in link
            ]
        else:
            if timed.number is not None:
                lasting[timed.number] = len(tables)
            steps.append((timed.at_s, len(tables)))
            numbers.append(timed.number)
            tables.append(_table_of(timed, stream))
        # An ending verb gets no table of its own. It sets the duration of the fault that it ends.
        for number in ended:
            if number in lasting:
                index = lasting.pop(number)
                tables[index] = _with_end(tables[index], timed.at_s, stream)
                steps.append((timed.at_s, index))
    return [(numbers[index], tables[index]) for index in _order(len(tables), steps)]


def _with_end(table: FaultSettings, end_s: float, stream: int) -> FaultSettings:
    """Add the duration to a table, and the ending verb's random stream if the table has streams."""
    start_s = table.at_s or 0.0
    for_s = round(end_s - start_s, 9) or _INSTANT_S
    if table.streams:
        return replace(table, for_s=for_s, streams=(*table.streams, stream))
    return replace(table, for_s=for_s)


def _table_of(timed: TimedFault, stream: int) -> FaultSettings:
    """The table that starts a fault."""
    request = asdict(parse_request(msgspec.to_builtins(timed.fault)))
    keys = {key: value for key, value in request.items() if value is not None}
    if timed.until_s is not None:
        keys["for_s"] = round(timed.until_s - timed.at_s, 9)
    streams = (stream,) if isinstance(timed.fault, Degrade) else None
    return FaultSettings(at_s=timed.at_s, streams=streams, **keys)


def _order(size: int, steps: Sequence[tuple[float, int]]) -> list[int]:
    """Sort the table indices by start time, but preserve the order of simultaneous verbs.

    Verbs with the same time are applied in table order, so their tables must be listed in the order in which
    the verbs happened. `steps` has the time and table index of each verb. This is a topological sort.
    """
    successors: defaultdict[int, list[int]] = defaultdict(list)
    predecessors_left = [0] * size
    for (first_s, first), (second_s, second) in pairwise(steps):
        if first_s == second_s and first != second:
            successors[first].append(second)
            predecessors_left[second] += 1
    ready = [index for index in range(size) if not predecessors_left[index]]
    order = []
    while ready:
        current = heappop(ready)
        order.append(current)
        for index in successors[current]:
            predecessors_left[index] -= 1
            if not predecessors_left[index]:
                heappush(ready, index)
    # Tables that a cycle of constraints has held back come last, in their original order.
    return order + [index for index in range(size) if predecessors_left[index]]
