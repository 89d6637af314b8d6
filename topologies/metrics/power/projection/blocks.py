"""Cuts a run into blocks of time, so that a cause and its usage fall into the same block.

A *cause* is an activity that uses energy, such as sending photographs (`causes`). A `Tally` is a running sum
over time, such as a radio's airtime (`underlay.support.accumulators`). A cellular radio's *tail* is the time
for which it stays connected after its last packet.
"""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from topologies.metrics.power.projection.attribution import Floats
from topologies.metrics.power.projection.causes import Cause
from topologies.metrics.power.projection.steady_state import Span
from topologies.metrics.records.trace_data import TraceData
from underlay.support.accumulators import Tally
from underlay.tracing.usage_grid import INTERVALS_MAX, default_interval_s

_QUIET_EDGES_MIN = 4
_TRIMMED_RATIO_MAX = 0.2


def usage_edges_s(trace: TraceData) -> Floats:
    """Times before the cool-down at which usage is known exactly."""
    stop_s = trace.manifest.stop_s
    ends_s = np.array(trace.energy.interval_ends_s)
    grid_s = np.arange(0.0, stop_s, default_interval_s(stop_s))
    # Intervals without usage have no records, and a short run has records every second.
    is_between_intervals = np.searchsorted(ends_s, grid_s) % 2 == 0  # Starts and ends alternate.
    idle_s = grid_s[is_between_intervals]
    edges_s = np.array(sorted({*idle_s, *ends_s[ends_s < stop_s]}))  # `union1d` would import `numpy.ma`
    # Thin out the edges if there are far more than `INTERVALS_MAX`.
    stride = max(1, len(edges_s) // INTERVALS_MAX)
    return np.append(edges_s[::stride], stop_s)


def blocks_of(spans: Sequence[Span], edges_s: Floats, causes: Sequence[Cause], tail_s: float) -> Floats:
    """Cut `spans` into blocks, at the edges where no cause is active. Return rows of (start, stop).

    A short piece at either end of a span may be left out.
    """
    quiet_s = _quiet_s(edges_s, causes, tail_s)
    if len(quiet_s) < _QUIET_EDGES_MIN:
        # Regular work is under way at every edge, so each block gains as much of it as it loses.
        quiet_s = _quiet_s(edges_s, [cause for cause in causes if cause.varies], tail_s)
    blocks = []
    for start_s, stop_s in spans:
        cuts_s = quiet_s[(start_s <= quiet_s) & (quiet_s <= stop_s)]
        slack_s = _TRIMMED_RATIO_MAX * (stop_s - start_s)
        if not len(cuts_s) or cuts_s[0] > start_s + slack_s:
            cuts_s = np.append(start_s, cuts_s)
        if cuts_s[-1] < stop_s - slack_s:
            cuts_s = np.append(cuts_s, stop_s)
        blocks.append(np.column_stack((cuts_s[:-1], cuts_s[1:])))
    return np.concatenate(blocks)


def units_in(blocks: Floats, cause: Cause) -> Floats:
    """The units of a cause that began in each block."""
    order = np.argsort(cause.starts_s)
    totals = np.append(0.0, cause.units[order].cumsum())
    # A block's units are the running total at its stop minus that at its start.
    at_edges: Floats = totals[np.searchsorted(cause.starts_s[order], blocks, side="right")]
    return at_edges[:, 1] - at_edges[:, 0]


def usage_in(blocks: Floats, tallies: Sequence[Tally]) -> Floats:
    """The sum of these tallies in each block."""
    at_edges = np.zeros(blocks.shape)
    for tally in tallies:
        starts_s, stops_s, totals = tally.steps(until_s=blocks[-1, 1])
        if len(stops_s):
            # Build a curve of the running total, which rises evenly during each step and is flat between
            # steps.
            times_s = np.repeat(stops_s, 2)
            amounts = np.repeat(totals, 2)[1:-1]
            times_s[::2] = starts_s
            at_edges += np.interp(blocks, times_s, amounts)
    return np.maximum(at_edges[:, 1] - at_edges[:, 0], 0.0)


def _quiet_s(edges_s: Floats, causes: Sequence[Cause], tail_s: float) -> Floats:
    # At each edge, count the occurrences that have started, minus those whose tail has ended.
    under_way = np.zeros(len(edges_s), int)
    for cause in causes:
        under_way += np.searchsorted(np.sort(cause.starts_s), edges_s, side="right")
        under_way -= np.searchsorted(np.sort(cause.stops_s) + tail_s, edges_s)
    quiet_s: Floats = edges_s[under_way == 0]
    return quiet_s
