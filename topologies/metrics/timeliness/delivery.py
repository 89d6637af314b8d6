"""Delivery ratio and latency over (observation, receiver) pairs.

The subscribers are the sink alone, or the sink and every birdhouse. An observation's receivers are all
subscribers except its source. Undelivered pairs count in every percentile, with infinite latency.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import cached_property
from itertools import compress
from math import ceil
from typing import TYPE_CHECKING

import msgspec
import numpy as np

from topologies.metrics.records.observations import GeneratedObservation
from topologies.metrics.records.trace_data import TraceData

if TYPE_CHECKING:
    from numpy.typing import NDArray

QUANTILES = 200
"""`Delivery.quantiles_s` has one latency for each of the shares 0/200 .. 200/200."""


class Delivery(msgspec.Struct, frozen=True, kw_only=True):
    """Counts and latencies of (observation, receiver) pairs."""

    observations: int
    expected: int
    """Number of pairs."""
    on_time: int
    """Delivered by the deadline."""
    late: int
    undelivered: int
    ratio: float | None
    """on_time / expected; None where nothing was expected."""
    ratio_ever: float | None
    """(on_time + late) / expected."""
    p50_s: float | None
    """None means infinite: too many pairs were never delivered."""
    p99_s: float | None
    quantiles_s: tuple[float | None, ...] = ()


class Pairs:
    """Arrival times of the counted observations at the subscribers, in order of generation.

    `made_s` and `deadlines_s` have shape (observations,), and `arrived_s` (observations, subscribers). An
    arrival time is inf if the observation never arrived, and nan if the subscriber is its source.
    """

    def __init__(
        self,
        made: Sequence[GeneratedObservation],
        subscribers: Sequence[str],
        made_s: NDArray[np.float64],
        arrived_s: NDArray[np.float64],
        deadlines_s: NDArray[np.float64],
    ) -> None:
        self.made = made
        self.subscribers = subscribers
        self.made_s = made_s
        self.arrived_s = arrived_s
        self.deadlines_s = deadlines_s
        with np.errstate(invalid="ignore"):
            # The trace has microsecond resolution. An arrival exactly at the deadline is on time.
            self.on_time = arrived_s - made_s[:, None] <= deadlines_s[:, None] + 1e-6

    @cached_property
    def source_count(self) -> int:
        return len({observation.source for observation in self.made})

    @staticmethod
    def of(trace: TraceData, subscribers: Sequence[str]) -> Pairs:
        """The counted observations of a run and their arrivals at `subscribers`."""
        return Pairs._of(list(trace.counted.made.items()), trace, subscribers)

    @staticmethod
    def scheduled(trace: TraceData, generated: Pairs) -> Pairs:
        """Add the observations that were due but not generated, as the on-time rate does."""
        if not trace.counted.never_made:
            return generated
        due = trace.counted.made | trace.counted.never_made
        return Pairs._of(sorted(due.items(), key=lambda item: item[1].t_s), trace, generated.subscribers)

    @staticmethod
    def _of(
        counted: Sequence[tuple[str, GeneratedObservation]], trace: TraceData, subscribers: Sequence[str]
    ) -> Pairs:
        column = {device: i for i, device in enumerate(subscribers)}
        arrived_s = np.full((len(counted), len(subscribers)), np.inf)
        for row, (id_, observation) in enumerate(counted):
            for device, t_s in trace.arrived.get(id_, {}).items():
                if device in column:
                    arrived_s[row, column[device]] = t_s
            if observation.source in column:
                arrived_s[row, column[observation.source]] = np.nan
        made_s = np.array([generated.t_s for _, generated in counted], dtype=np.float64)
        deadlines = trace.manifest.deadlines
        deadlines_s = np.array([deadlines.of(generated.kind) for _, generated in counted], dtype=np.float64)
        return Pairs([generated for _, generated in counted], subscribers, made_s, arrived_s, deadlines_s)

    def where(self, rows: NDArray[np.bool_], columns: NDArray[np.bool_] | None = None) -> Pairs:
        """Select observations, and optionally subscribers, by boolean masks."""
        chosen = np.ones(len(self.subscribers), dtype=bool) if columns is None else columns
        return Pairs(
            list(compress(self.made, rows)),
            list(compress(self.subscribers, chosen)),
            self.made_s[rows],
            self.arrived_s[rows][:, chosen],
            self.deadlines_s[rows],
        )

    def between(self, start_s: float, end_s: float) -> Pairs:
        """Select the observations generated in `[start_s, end_s)`."""
        first, last = np.searchsorted(self.made_s, (start_s, max(start_s, end_s)))
        rows = slice(int(first), int(last))
        return Pairs(
            self.made[rows], self.subscribers, self.made_s[rows], self.arrived_s[rows], self.deadlines_s[rows]
        )

    def counts(
        self, starts_s: NDArray[np.float64], ends_s: NDArray[np.float64]
    ) -> tuple[NDArray[np.int64], NDArray[np.int64]]:
        """For each of several periods as in `between`: the number of pairs, and of those on time."""
        first = np.searchsorted(self.made_s, starts_s)
        last = np.searchsorted(self.made_s, np.maximum(starts_s, ends_s))
        expected, on_time = self._counts_before[:, last] - self._counts_before[:, first]
        return expected, on_time

    @cached_property
    def _counts_before(self) -> NDArray[np.int64]:
        by_row = np.array([~np.isnan(self.arrived_s), self.on_time]).sum(axis=2, dtype=np.int64)
        return np.pad(by_row.cumsum(axis=1), ((0, 0), (1, 0)))

    def by_kind(self) -> dict[str, Pairs]:
        """Split the observations by their kind, in alphabetical order."""
        kinds = np.array([observation.kind for observation in self.made], dtype=object)
        return {kind: self.where(kinds == kind) for kind in sorted(set(kinds))}

    @property
    def expected(self) -> int:
        """The number of pairs."""
        return int(np.count_nonzero(~np.isnan(self.arrived_s)))

    @property
    def latencies_s(self) -> NDArray[np.float64]:
        """The latencies of all pairs in ascending order."""
        latencies = (self.arrived_s - self.made_s[:, None]).ravel()
        return np.sort(latencies[~np.isnan(latencies)])


def delivery(pairs: Pairs, *, quantiles: bool = True) -> Delivery:
    """Counts, ratios and latency percentiles."""
    latencies_s = pairs.latencies_s
    expected = len(latencies_s)
    delivered = int(np.count_nonzero(np.isfinite(latencies_s)))
    on_time = int(np.count_nonzero(pairs.on_time))
    shares: list[float] = []
    if quantiles and expected:
        shares = [i / QUANTILES for i in range(QUANTILES + 1)]
    return Delivery(
        observations=len(pairs.made),
        expected=expected,
        on_time=on_time,
        late=delivered - on_time,
        undelivered=expected - delivered,
        ratio=on_time / expected if expected else None,
        ratio_ever=delivered / expected if expected else None,
        p50_s=percentile(latencies_s, 0.5),
        p99_s=percentile(latencies_s, 0.99),
        quantiles_s=tuple(percentile(latencies_s, share) for share in shares),
    )


def percentile(ascending: Sequence[float] | NDArray[np.float64], share: float) -> float | None:
    """The smallest value that at least `share` of the values do not exceed (nearest rank); None if infinite.

    >>> percentile([1.0, 2.0, 3.0, float("inf")], 0.75), percentile([1.0, float("inf")], 0.99)
    (3.0, None)
    """
    if not len(ascending):
        return None
    # The rank is rounded up, but 0.07 * 100 = 7.000000000000001 must not become 8.
    rank = max(1, ceil(round(share * len(ascending), 9)))
    value = float(ascending[rank - 1])
    return round(value, 6) if np.isfinite(value) else None
