"""Recognises tables whose times end intervals although their heading does not say so. There are two signs:

- The last line of the header marks a column as a total, with `Tot`, as in Campbell's TOA5.
- Regular times begin one step after midnight, and end at midnight.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from contextlib import suppress
from datetime import datetime, time, timedelta
from itertools import islice, pairwise
from pathlib import Path

from msgspec.structs import replace

from underlay.data.tables.checking.time_spans import outer_blocks
from underlay.data.tables.detecting.headers import UNIT_LINES_MAX, filled_rows, first_rows
from underlay.data.tables.layout import Layout
from underlay.data.tables.opening.blocks import Block
from underlay.data.tables.opening.per_file import reads_file
from underlay.data.tables.parsing.rows import aligned_cells, time_cell
from underlay.data.tables.parsing.times import PER_SECOND, moment_of

_STEP_MAX = timedelta(hours=1)
"""With longer steps, a series too often begins and ends at those times by chance."""
_END_ROWS = 20
"""The rows that are examined at an end of a file. They are enough to pass a footer."""


@reads_file
def implied_interval_s(path: Path, layout: Layout) -> float | None:
    """The length of the intervals that the times end, or 0 if it varies. None if the table shows no sign."""
    if layout.has_payloads or layout.shape == "events" or not layout.time or layout.time_format in PER_SECOND:
        return None
    has_totals = _has_totals(path, layout)
    if not has_totals and not _may_begin_a_day(path, layout):
        return None
    first = sorted(set(_clock_times(first_rows(path, layout), layout)))
    step = _regular_step(first)
    if has_totals:
        return step.total_seconds()
    if not timedelta(0) < step <= _STEP_MAX:
        return None
    moments = [*first, *_clock_times(_last_rows(path, layout), layout)]
    if (min(moments) - step).time() == max(moments).time() == time.min:
        return step.total_seconds()
    return None


def _may_begin_a_day(path: Path, layout: Layout) -> bool:
    """A quick test that most files fail: the times rise from just after midnight, or fall from midnight."""
    rows = (cells for _, cells in islice(filled_rows(path, layout), _END_ROWS))
    moments = _clock_times(rows, layout)
    if not moments:
        return False
    since_midnight = moments[0] - datetime.combine(moments[0], time.min)
    return since_midnight <= _STEP_MAX if since_midnight else moments[-1] <= moments[0]


def _has_totals(path: Path, layout: Layout) -> bool:
    if layout.unit_lines < UNIT_LINES_MAX:
        return False
    _, processes = next(filled_rows(path, replace(layout, first_line=layout.first_line - 1)))
    return "Tot" in processes


def _regular_step(moments: list[datetime]) -> timedelta:
    """The most frequent step if all others are its multiples, and otherwise 0."""
    steps = Counter(later - earlier for earlier, later in pairwise(moments))
    usual = max(steps, key=steps.__getitem__, default=timedelta(0))
    return timedelta(0) if any(step % usual for step in steps) else usual


def _last_rows(path: Path, layout: Layout) -> list[list[str]]:
    last_blocks: list[Block] = []
    for block in outer_blocks(path, layout):
        last_blocks = [*last_blocks[-1:], block]
    rows = [cells for block in last_blocks for _, cells in aligned_cells(block, layout) if any(cells)]
    return rows[-_END_ROWS:]


def _clock_times(rows: Iterable[list[str]], layout: Layout) -> list[datetime]:
    """The valid times as they are written, without their zone."""
    moments = []
    for row in rows:
        with suppress(ValueError, OverflowError, IndexError):
            moments.append(moment_of(time_cell(row, layout), layout.time_format).replace(tzinfo=None))
    return moments
