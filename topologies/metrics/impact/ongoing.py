"""The on-time rate since a `[[fault]]` began that lasts or repeats until the measurement ends.

The overall rate mixes the time before such a fault with the time after it, so it depends on the run's length.
A battery that stays empty is such a fault too, whatever emptied it.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from itertools import pairwise

from topologies.metrics.failures.outages import SIMULTANEOUS_S, Outage
from topologies.metrics.ledger.totals import Fates
from underlay.support.intervals import Period


def ongoing(
    outages: Sequence[Outage], stop_s: float, fates_between: Callable[[float, float], Fates]
) -> tuple[float | None, Fates | None]:
    """When the fault began, and the fates since then. Of several faults, that with the lowest rate counts."""
    periods = [(start_s, fates_between(start_s, end_s)) for start_s, end_s in _periods(outages, stop_s)]
    measured = {start_s: fates for start_s, fates in periods if fates.scheduled}
    if not measured:
        return None, None
    since_s = min(measured, key=lambda start_s: (measured[start_s].ratio, start_s))
    return since_s, measured[since_s]


def _periods(outages: Sequence[Outage], stop_s: float) -> Iterator[Period]:
    """The time that each ongoing fault covers. For a repeating one, it is a whole number of cycles."""
    starts_by_table: defaultdict[str, list[float]] = defaultdict(list)
    for outage in outages:
        tables = [table for table in outage.tables if table.startswith("fault[")]
        if outage.permanent and (tables or outage.detail == "empty-battery"):
            yield outage.start_s, stop_s
            continue
        for table in tables:
            starts_by_table[table].append(outage.start_s)
    for starts_s in starts_by_table.values():
        cycle_s = max((later_s - earlier_s for earlier_s, later_s in pairwise(starts_s)), default=0.0)
        next_s = starts_s[-1] + cycle_s
        if cycle_s > SIMULTANEOUS_S and next_s >= stop_s - SIMULTANEOUS_S:
            cycle_ends_s = [end_s for end_s in (*starts_s, next_s) if end_s <= stop_s + SIMULTANEOUS_S]
            yield starts_s[0], max(cycle_ends_s, default=stop_s)
