"""Finds the windows of a column of times."""

from __future__ import annotations

import numpy as np

from gateway.mapreduce.aggregates.windows import Windows
from gateway.mapreduce.columnar.batch import Doubles, Integers


def panes_of(times: Doubles, windows: Windows) -> tuple[list[tuple[float, ...]], Integers]:
    """Return the starts of each pane's windows, and each row's pane.

    A *pane* is a span of times that are all in the same windows. Windows of 1 h that slide by 15 min have
    panes of 15 min. `Windows` alone knows zones and calendars, but asking it for every row would be slow. So
    the sorted times are searched: if two of them have the same windows, so have all between them.
    """
    is_sorted = (times[1:] >= times[:-1]).all()
    ordered = times if is_sorted else np.sort(times)
    first_rows: list[int] = []
    panes: list[tuple[float, ...]] = []
    row = 0
    while row < len(ordered):
        starts = windows.starts(ordered.item(row))
        first_rows.append(row)
        panes.append(starts)
        row = _end_of_pane(ordered, row, starts, windows)
    if is_sorted:
        pane_sizes = np.diff([*first_rows, len(times)])
        codes = np.repeat(np.arange(len(panes), dtype=np.int32), pane_sizes)
    else:
        first_times = ordered[first_rows]
        codes = (first_times.searchsorted(times, "right") - 1).astype(np.int32)
    return panes, codes


def _end_of_pane(ordered: Doubles, first_row: int, starts: tuple[float, ...], windows: Windows) -> int:
    """The index after the pane that begins at `first_row`. `starts` has its windows, latest first."""
    time_s = ordered.item(first_row)
    end_s = time_s
    if starts:
        # The pane ends when a new window starts, or when the earliest of its windows ends.
        end_s = min(windows.next_start(starts[0]), windows.end(starts[-1])) + windows.lag_s
    end = int(ordered.searchsorted(end_s))
    while end > first_row and windows.starts(ordered.item(end - 1)) != starts:  # `end_s` may be rounded
        end = (first_row + end) // 2
    # Always move past the first time, so that no pane is empty.
    return max(end, int(ordered.searchsorted(time_s, "right")))
