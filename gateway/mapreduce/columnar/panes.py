"""Finds the windows of a column of times."""

from __future__ import annotations

import numpy as np

from gateway.mapreduce.aggregates.windows import Windows
from gateway.mapreduce.columnar.batch import WHOLE_LIMIT, Doubles, Integers

_Panes = tuple[list[tuple[float, ...]], list[int]]
"""The starts of each pane's windows, and its first row among the sorted times."""


def panes_of(times: Doubles, windows: Windows) -> tuple[list[tuple[float, ...]], Integers]:
    """Return the starts of each pane's windows, and each row's pane.

    A *pane* is a span of times that are all in the same windows. Windows of 1 h that slide by 15 min have
    panes of 15 min.
    """
    is_sorted = (times[1:] >= times[:-1]).all()
    ordered = times if is_sorted else np.sort(times)
    panes, first_rows = _by_division(ordered, windows) or _by_search(ordered, windows)
    if is_sorted:
        pane_sizes = np.diff([*first_rows, len(times)])
        codes = np.repeat(np.arange(len(panes), dtype=np.int32), pane_sizes)
    else:
        first_times = ordered[first_rows]
        codes = (first_times.searchsorted(times, "right") - 1).astype(np.int32)
    return panes, codes


def _by_division(ordered: Doubles, windows: Windows) -> _Panes | None:
    """Find plain tumbling windows of whole seconds, whose bounds are exact. None for any others."""
    size_s = windows.size_s
    is_plain = windows == Windows(size_s, size_s, windows.lateness_s, gap_max_s=windows.gap_max_s)
    if not is_plain or size_s % 1 or not len(ordered):
        return None
    if not (ordered[0] >= 0 and ordered[-1] + size_s < WHOLE_LIMIT):
        return None
    numbers = ordered.astype(np.int64) // int(size_s)
    first_rows = np.flatnonzero(np.append(True, numbers[1:] != numbers[:-1]))
    starts_s = numbers[first_rows] * int(size_s)
    return [(start_s,) for start_s in starts_s.tolist()], first_rows.tolist()


def _by_search(ordered: Doubles, windows: Windows) -> _Panes:
    """Ask `Windows`, which alone knows zones and calendars.

    Asking for every row would be slow. If two times have the same windows, so have all between them.
    """
    first_rows: list[int] = []
    panes: list[tuple[float, ...]] = []
    row = 0
    while row < len(ordered):
        starts = windows.starts(ordered.item(row))
        first_rows.append(row)
        panes.append(starts)
        row = _end_of_pane(ordered, row, starts, windows)
    return panes, first_rows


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
