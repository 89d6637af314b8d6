"""The windows of the delivery chart, which have a boundary wherever a fault begins or ends.

A window across a crash would mix the observations before and after it, and the curve would drop too early.
Each observation counts at the time that it was due, also if a later fault caught it in transit.

A *pair* is one observation and one subscriber.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise

import msgspec
import numpy as np

from topologies.metrics.failures.outages import Outage
from topologies.metrics.timeliness.delivery import Pairs

FAULTS_MAX = 100


class ChartWindow(msgspec.Struct, frozen=True, array_like=True):
    """The pairs due from `start_s` until the next window starts."""

    start_s: float
    expected: int
    on_time: int


def windows_at_faults(
    pairs: Pairs, starts_s: Sequence[float], end_s: float, outages: Sequence[Outage]
) -> tuple[ChartWindow, ...]:
    """Move the nearest of the regular `starts_s` to each fault. Empty without faults.

    With more faults than a chart has room for, the windows also stay regular.
    """
    times_s = {t_s for outage in outages for t_s in (outage.start_s, outage.until(end_s))}
    faults_s = sorted(t_s for t_s in times_s if starts_s and starts_s[0] < t_s < end_s)
    if not 0 < len(faults_s) <= FAULTS_MAX:
        return ()
    # Each fault replaces the regular start that is nearest to it.
    moved_s = {starts_s[int(np.abs(np.subtract(starts_s, t_s)).argmin())] for t_s in faults_s}
    edges_s = sorted({starts_s[0], *(set(starts_s) - moved_s), *faults_s, end_s})
    windows: list[ChartWindow] = []
    for from_s, until_s in pairwise(edges_s):
        inside = pairs.between(from_s, until_s)
        windows.append(ChartWindow(from_s, inside.expected, int(np.count_nonzero(inside.on_time))))
    return tuple(windows)
