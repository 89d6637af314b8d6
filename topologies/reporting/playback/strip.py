"""The playback's time line: each architecture's backlog, with the faults and the stretched parts."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

import numpy as np

from topologies.formats import run_time
from topologies.reporting.playback.axis import STEPS, Axis
from topologies.reporting.playback.model import Playback
from underlay.support.intervals import Period, union

ROW_HEIGHT = 20
_TICKS = 4


class Row(NamedTuple):
    """SVG paths, in a box of STEPS by ROW_HEIGHT. Each area includes those after it."""

    name: str
    faults: str
    waiting: str
    late: str
    lost: str


class Strip(NamedTuple):
    rows: list[Row]
    ticks: list[str]
    """Evenly spaced, from the start to the end."""
    stretched: str
    """An SVG path in a box of STEPS by 1. Empty if time passes evenly."""
    stretch: float


def strip_of(data: Playback, axis: Axis) -> Strip:
    totals = [np.sum(pane.all_piles(), axis=0) for pane in data.panes]
    highest = max(1, *(int(total.sum(axis=0).max()) for total in totals))
    rows = []
    for pane, (waiting, late, lost) in zip(data.panes, totals, strict=True):
        periods = union((fault.start_s, fault.end_s or data.times_s[-1]) for fault in pane.faults)
        areas = (_area(counts / highest) for counts in (waiting + late + lost, late + lost, lost))
        rows.append(Row(pane.name, _bands(periods, axis, ROW_HEIGHT), *areas))
    ticks = [run_time(t_s, 0) for t_s in data.times_s[:: STEPS // _TICKS]]
    return Strip(rows, ticks, _bands(axis.stretched, axis, 1), axis.stretch)


def _area(shares: Iterable[float]) -> str:
    """Steps of half a unit, so that a flat stretch needs no points."""
    path = [f"M0 {ROW_HEIGHT}"]
    last_y = float(ROW_HEIGHT)
    for frame, share in enumerate(shares):
        y = ROW_HEIGHT - np.ceil(2 * ROW_HEIGHT * share) / 2
        if y != last_y:
            path.append(f"H{frame}V{y:g}")
            last_y = y
    return "".join(path) + f"H{STEPS}V{ROW_HEIGHT}Z"


def _bands(periods: Iterable[Period], axis: Axis, height: int) -> str:
    edges = ((STEPS * axis.share(start_s), STEPS * axis.share(end_s)) for start_s, end_s in periods)
    return "".join(f"M{left:.1f} 0H{right:.1f}V{height}H{left:.1f}Z" for left, right in edges)
