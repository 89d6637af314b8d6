"""Chooses the frame at which the playback opens, and the one at which Play starts."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
from numpy.lib.stride_tricks import sliding_window_view

from topologies.ranking.contenders import SCHEDULED
from topologies.reporting.playback.axis import STEPS, Axis
from topologies.reporting.playback.frames import Frames

_MARGIN_FRAMES = 2
"""A difference counts at a frame only if it is also there this many frames before and after."""
_LEAD_IN_FRAMES = 12


def opening_frames(runs: Sequence[Frames], axis: Axis) -> tuple[int, int]:
    """The frame that shows the result best, and one shortly before the fault or the misses that led to it.

    The first is where the architectures' misses differ most. If their on-time rates tie, it is where there
    are most misses, so that one which merely recovers a moment later does not look like the loser.
    A miss counts only while its cause lasts. Otherwise a backlog could peak under a later, harmless fault.
    """
    harms = np.array([run.harm for run in runs])
    total = harms.sum(axis=0) + sum(run.storage_harm for run in runs)
    if not total.any():
        return STEPS // 2, 0
    spread = np.pad(np.ptp(harms, axis=0), _MARGIN_FRAMES, "edge")
    lasting = sliding_window_view(spread, 2 * _MARGIN_FRAMES + 1).min(axis=1)
    rates = [run.pane.on_time[-1] / max(1, run.pane.decided[-1]) for run in runs]
    measure = lasting if lasting.any() and SCHEDULED.differs(rates) else total
    opening = STEPS - int(np.argmax(measure[::-1]))
    faults = axis.count([start_s for start_s, _ in axis.faults], [end_s for _, end_s in axis.faults])
    quiet = np.flatnonzero((total + faults)[:opening] == 0)
    return opening, max(0, int(quiet.max(initial=0)) - _LEAD_IN_FRAMES)
