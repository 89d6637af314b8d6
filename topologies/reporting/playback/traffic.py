"""The traffic that carries readings, on each hop and in each window of the playback."""

from __future__ import annotations

from collections import defaultdict
from typing import TYPE_CHECKING

import msgspec
import numpy as np

from gateway.ingest.http.clients.traffic import UsageRecord, UsageSplitter
from topologies.metrics.records import reads
from topologies.metrics.records.trace_data import TraceData
from topologies.reporting.playback.axis import Axis
from underlay.faults.verb import Pair
from underlay.tracing.trace import Record

if TYPE_CHECKING:
    from numpy.typing import NDArray

_FRAMES_MIN = 4
_WINDOWS_MIN = 8


def window_edges_s(axis: Axis, period_s: float) -> list[float]:
    """Windows of at least one sensor period, so that lines do not flicker. None spans the edge of a fault."""
    end_s = float(axis.times_s[-1])
    period_s = min(period_s, end_s / _WINDOWS_MIN)
    fixed_s = sorted({end_s, *(t_s for fault in axis.faults for t_s in fault if 0 < t_s < end_s)})
    edges_s = [0.0]
    for next_fixed_s in fixed_s:
        for t_s in axis.times_s[::_FRAMES_MIN].tolist():
            if edges_s[-1] + period_s < t_s < next_fixed_s - period_s:
                edges_s.append(t_s)
        edges_s.append(next_fixed_s)
    return edges_s


class Traffic:
    """Reads the trace's counters of the packets with readings."""

    def __init__(self) -> None:
        self._bytes: defaultdict[Pair, defaultdict[int, float]] = defaultdict(lambda: defaultdict(float))
        """By sender and addressee, and by the end of the interval."""
        self._splitter = UsageSplitter()

    @reads("link-usage")
    def _on_link_usage(self, record: Record) -> None:
        for hop, traffic in self._splitter.split(msgspec.convert(record, UsageRecord)):
            if traffic.data_bytes:
                self._bytes[hop][round(record["t"])] += traffic.data_bytes

    def rates(self, trace: TraceData, edges_s: NDArray[np.float64]) -> dict[Pair, NDArray[np.float64]]:
        """Bytes per second in each window. The bytes of an interval are spread evenly over it."""
        rates = {}
        for (sender, addressee), amounts in self._bytes.items():
            if addressee in trace.schedule.sleepers:  # It gets no readings, but broadcasts count for it too.
                continue
            times_s, totals = [0.0], [0.0]
            for end_s, amount in sorted(amounts.items()):
                times_s += max(times_s[-1], trace.series.starts_s.get(end_s, end_s - 1)), end_s
                totals += totals[-1], totals[-1] + amount
            rates[sender, addressee] = np.diff(np.interp(edges_s, times_s, totals)) / np.diff(edges_s)
        return rates
