"""The windows of the delivery chart, which have a boundary wherever a fault begins or ends.

A window across a crash would mix the observations before and after it, and the curve would drop too early.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import pairwise

import msgspec
import numpy as np

from topologies.metrics.delivery import Pairs
from topologies.metrics.outages import Outage

FAULTS_MAX = 100


class Window(msgspec.Struct, frozen=True, array_like=True):
    """The pairs generated from `start_s` until the next window starts."""

    start_s: float
    expected: int
    on_time: int


def windows_at_faults(
    pairs: Pairs, starts_s: Sequence[float], end_s: float, outages: Iterable[Outage]
) -> tuple[Window, ...]:
    """Move the nearest of the regular `starts_s` to each fault. Empty if none has to move.

    With more faults than a chart has room for, the windows also stay regular.
    """
    times_s = {t_s for each in outages for t_s in (each.start_s, each.until(end_s))}
    faults_s = sorted(t_s for t_s in times_s if starts_s and starts_s[0] < t_s < end_s)
    if len(faults_s) > FAULTS_MAX or set(faults_s) <= set(starts_s):
        return ()
    moved_s = {starts_s[np.abs(np.subtract(starts_s, t_s)).argmin()] for t_s in faults_s}
    edges_s = sorted({starts_s[0], *(set(starts_s) - moved_s), *faults_s, end_s})
    found = ((a, pairs.between(a, b)) for a, b in pairwise(edges_s))
    return tuple(Window(a, each.expected, int(np.count_nonzero(each.on_time))) for a, each in found)
