"""Who led each group of the store, over time."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import pairwise
from typing import NamedTuple

from topologies.metrics.ledger.analysis import DeliveryAnalysis
from underlay.support.intervals import gaps


class Term(NamedTuple):
    """A period in which a host led a group."""

    group: str
    host: str
    start_s: float
    end_s: float


def terms_of(analysis: DeliveryAnalysis) -> Iterator[Term]:
    """A term ends when its leader steps down or stops, or when the next one begins."""
    trace = analysis.trace
    for group, leaders in trace.leaders.items():
        leaderless = analysis.stalls.without_leader(group)
        for (start_s, host), (end_s, _) in pairwise([*leaders, (trace.manifest.duration_s, "")]):
            if host:
                yield from (Term(group, host, *period) for period in gaps(leaderless, start_s, end_s))
