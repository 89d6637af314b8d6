"""Decides which rows of one table repeat a stretch of its earlier rows, as in a download that was appended.

Each series is taken in the order of its lines. A *visit* is a run of its rows with one time. A *pass* is a
run of visits that ends where the time steps back. A visit *agrees* if it has a row of an earlier visit to its
instant. A pass is a *repeat* if it agrees at two successive instants, and its equal rows are then copies:

    time   10 11 12 | 11 12 13        time   10 10 11 11
    rain    1  2  4 |  2  4  3        rain    1  1  1  1
    copy               x  x           no step back, so these are four tips of a gauge

A download in the opposite order, which steps back at least three times in succession, is one pass.

A single shared instant is evidence at a *seam*: a repeated header divides two downloads, and one of them
ends at the instant at which the other begins.

A *regular* series of readings needs no such evidence. Nine of ten steps between its rows have one length, and
no instant has different rows. It has one row for each instant, so any further row is a copy.

Time also steps back for other reasons, and then values may agree by chance. So these are no repeats:

- Any pass of a series that is not mostly in the order of time.
- A pass that has other values more often than agreeing *changes*, as after a logger's clock was reset. As in
  `devices`, only a value that differs from the one before is evidence.
- The hour that local times have twice when the clocks go back.

A pass that has other values less often is *doubtful*: it may be a corrected download, or a second sensor.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from math import ceil
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from gateway.mapreduce.columnar.batch import Doubles, Integers, Mask
from gateway.mapreduce.duplicates.runs import first_of_run, starts_run
from underlay.data.tables.parsing.repeated_hours import is_repeated_somewhere

_ROWS_MAX = 1 << 19
"""Series are compared in groups of about this many rows."""
_REVERSED_STEPS_MIN = 3
"""Fewer steps back in succession may be late rows."""
_REGULAR_STEPS_MIN = 9
"""Of ten steps, this many have the same length in a regular series. A shorter series is never regular."""
_HOUR_S = 3600
_CLOCK_CHANGE_HOURS = (22, 23, 0, 1, 2, 3)


def row_type(cells: int) -> np.dtype[Any]:
    """A row with a hash of each cell. The hash of an empty cell is 0."""
    return np.dtype([("series", "u8"), ("time_s", "f8"), ("line", "i8"), ("cells", "u4", (cells,))])


class Repeats(NamedTuple):
    """The result for one table."""

    lines: Integers
    """The lines that are copies."""
    differing: tuple[int, int] | None
    """In a doubtful pass, an earlier line and the later one that has other values."""


def find_repeats(
    data: bytes, *, cells: int, has_local_times: bool, has_events: bool, header_lines: Sequence[int] = ()
) -> Repeats:
    """Compare the rows of a table, which `data` has as `row_type(cells)` in any order."""
    rows = np.frombuffer(data, row_type(cells))
    lines = [np.empty(0, np.int64)]
    differing: list[tuple[int, int]] = []
    for group in _groups(rows):
        downloads = np.searchsorted(header_lines, group["line"])
        repeats = _repeats_in(group, downloads, has_local_times=has_local_times, has_events=has_events)
        lines.append(repeats.lines)
        if not has_events:
            lines.append(_copies_in_regular_series(group, has_local_times=has_local_times))
        if repeats.differing:
            differing.append(repeats.differing)
    return Repeats(np.unique(np.concatenate(lines)), min(differing, default=None))


def _groups(rows: NDArray[Any]) -> Iterator[NDArray[Any]]:
    """Yield whole series, sorted by series and line."""
    count = ceil(len(rows) / _ROWS_MAX)
    numbers = rows["series"] % np.uint64(max(count, 1))
    for number in np.unique(numbers):
        group = rows[numbers == number]
        yield group[np.lexsort((group["line"], group["series"]))]


def _copies_in_regular_series(rows: NDArray[Any], *, has_local_times: bool) -> Integers:
    """Return the lines of the copies. `rows` are sorted by series and line."""
    lines = [np.empty(0, np.int64)]
    for series in np.split(rows, np.flatnonzero(starts_run(rows["series"]))[1:]):
        if not _is_regular(series["time_s"]):
            continue
        by_time = series[np.argsort(series["time_s"], kind="stable")]
        further = np.flatnonzero(~starts_run(by_time["time_s"]))
        if has_local_times:
            further = further[~_may_occur_twice(by_time["time_s"][further])]
        if (by_time["cells"][further] == by_time["cells"][further - 1]).all():
            lines.append(by_time["line"][further])
    return np.concatenate(lines)


def _is_regular(times_s: Doubles) -> bool:
    if len(times_s) <= _REGULAR_STEPS_MIN:
        return False
    steps_s = np.abs(np.diff(times_s)).round(3)  # fractions of a second are not exact
    usual_s = np.median(steps_s)
    return bool(usual_s > 0 and 10 * np.sum(steps_s == usual_s) >= _REGULAR_STEPS_MIN * len(steps_s))


def _may_occur_twice(times_s: Doubles) -> Mask:
    """Whether each local time lies in an hour that some zone has twice."""
    hours, numbers = np.unique(times_s // _HOUR_S, return_inverse=True)
    is_repeated = [
        hour % 24 in _CLOCK_CHANGE_HOURS and is_repeated_somewhere(hour * _HOUR_S) for hour in hours.tolist()
    ]
    return np.array(is_repeated, bool)[numbers]


class _Visits(NamedTuple):
    """The visits of sorted rows. All arrays except `of_row` have an element for each visit."""

    of_row: Integers
    first_row: Integers
    time_s: Doubles
    instant: Integers
    """Numbers the distinct times of each series consecutively, in the order of time."""
    passes: Integers
    is_ordered: Mask
    """Whether the visit's series is mostly in the order of time."""
    edge: Integers
    """See `_edges`."""


def _repeats_in(
    rows: NDArray[Any], downloads: Integers, *, has_local_times: bool, has_events: bool
) -> Repeats:
    visits = _visits_of(rows, downloads)
    passes = visits.passes
    earlier, later, copies = _equal_rows(rows, visits)
    agrees = np.zeros(len(passes), bool)
    agrees[visits.of_row[later]] = True

    def count_by_pass(mask: Mask) -> Integers:
        return np.bincount(passes[mask], minlength=passes[-1] + 1)

    # A pass is compared with the one that it agrees with. Others may belong to another depth or site.
    repeated_pass = np.full(passes[-1] + 1, -1)
    np.maximum.at(repeated_pass, passes[visits.of_row[later]], passes[visits.of_row[earlier]])
    keys = passes * len(passes) + visits.instant
    repeated_keys = repeated_pass[passes] * len(passes) + visits.instant
    differs = ~agrees & np.isin(repeated_keys, keys)

    continues_pass = ~starts_run(passes)
    is_next_instant = np.abs(visits.instant - np.roll(visits.instant, 1)) == 1
    has_stretch = count_by_pass(continues_pass & is_next_instant & agrees & np.roll(agrees, 1)) > 0
    cells = rows["cells"][visits.first_row]
    is_change = ~continues_pass | (cells != np.roll(cells, 1, axis=0)).any(axis=1)
    differences = count_by_pass(differs)
    is_plausible = count_by_pass(agrees & is_change) >= differences
    is_plausible &= count_by_pass(visits.is_ordered) > 0
    # Different events may share an instant, so they raise no doubt.
    is_doubtful = (differences > 0) & (not has_events)
    is_repeat = is_plausible & (has_stretch | is_doubtful)
    if has_local_times:
        is_repeat[list(_clock_changes(visits, is_repeat))] = False

    differing = None
    doubts = np.flatnonzero(differs & (is_repeat & is_doubtful)[passes])
    if len(doubts):
        other = np.flatnonzero(keys == repeated_keys[doubts[0]])[0]
        earlier_line, later_line = rows["line"][visits.first_row[[other, doubts[0]]]].tolist()
        differing = earlier_line, later_line
    earlier_visits, later_visits = visits.of_row[earlier], visits.of_row[later]
    is_seam = (visits.edge[earlier_visits] * visits.edge[later_visits] < 0) & visits.is_ordered[later_visits]
    return Repeats(rows["line"][copies[is_repeat[passes[later_visits]] | is_seam]], differing)


def _visits_of(rows: NDArray[Any], downloads: Integers) -> _Visits:
    """`downloads` counts the later headers above each row."""
    edges = _edges(rows, downloads)
    starts_visit = starts_run(rows["series"], rows["time_s"])
    starts_visit[_second_rows_of_turns(rows, np.flatnonzero(starts_visit))] = True
    starts_visit |= starts_run(downloads) & (edges != 0) & (np.roll(edges, 1) != 0)
    first_row = np.flatnonzero(starts_visit)
    times_s = rows["time_s"][first_row]
    series, steps = _steps(rows, first_row)

    by_time = np.lexsort((times_s, series))
    instant = np.empty(len(first_row), np.int64)
    instant[by_time] = np.cumsum(starts_run(series[by_time], times_s[by_time])) - 1

    is_reversed = _is_reversed(steps)
    turns_around = (is_reversed != np.roll(is_reversed, 1)) & (np.roll(steps, 1) != 0)
    starts_pass = ((steps <= 0) & ~is_reversed) | turns_around
    # In random order, every other step is back. In 10 11 10 11 10 11, two of five are.
    is_ordered = 2 * np.bincount(series, starts_pass & (steps != 0)) <= np.bincount(series, ~starts_pass) + 1
    of_row, passes = np.cumsum(starts_visit) - 1, np.cumsum(starts_pass) - 1
    return _Visits(of_row, first_row, times_s, instant, passes, is_ordered[series], edges[first_row])


def _steps(rows: NDArray[Any], first_row: Integers) -> tuple[Integers, Integers]:
    """Number each visit's series, and give its step from the previous visit: 1 forward, -1 back, or 0."""
    times_s = rows["time_s"][first_row]
    starts_series = starts_run(rows["series"][first_row])
    series = np.cumsum(starts_series) - 1
    steps = np.where(starts_series, 0, np.sign(times_s - np.roll(times_s, 1))).astype(np.int64)
    # A table may begin with its newest row, so "back" is the direction that a series takes less often.
    return series, np.where(np.bincount(series, steps) >= 0, 1, -1)[series] * steps


def _is_reversed(steps: Integers) -> Mask:
    """Whether each step belongs to a download in the opposite order."""
    runs = first_of_run(steps)
    is_reversed: Mask = (steps < 0) & (np.bincount(runs)[runs] >= _REVERSED_STEPS_MIN)
    return is_reversed


def _second_rows_of_turns(rows: NDArray[Any], first_row: Integers) -> Integers:
    """Find where the next download begins in 1 2 3 4 4 3 2 1.

    If the series has several rows at an instant elsewhere, these two may be tips of a gauge.
    """
    series, steps = _steps(rows, first_row)
    is_reversed = _is_reversed(steps)
    sizes = np.diff(first_row, append=len(rows))
    is_turn = (steps * np.roll(steps, -1) < 0) & (is_reversed | np.roll(is_reversed, -1)) & (sizes == 2)
    has_tips = np.bincount(series, (sizes > 1) & ~is_turn) > 0
    second_rows: Integers = first_row[is_turn & ~has_tips[series]] + 1
    return second_rows


def _edges(rows: NDArray[Any], downloads: Integers) -> Integers:
    """For each row, -1 at the earliest instant of its series in its download, and 1 at the latest.

    It is 0 between them, and if they are the same, as for a logger that writes a header above every row.
    """
    starts = starts_run(rows["series"], downloads)
    numbers = np.cumsum(starts) - 1
    times_s = rows["time_s"]
    is_earliest = times_s == np.minimum.reduceat(times_s, np.flatnonzero(starts))[numbers]
    is_latest = times_s == np.maximum.reduceat(times_s, np.flatnonzero(starts))[numbers]
    edges: Integers = is_latest.astype(np.int64) - is_earliest
    return edges


def _equal_rows(rows: NDArray[Any], visits: _Visits) -> tuple[Integers, Integers, Integers]:
    """Pair the equal rows of different visits. Return the earlier, the later, and the copy of each pair.

    The n-th of a visit's equal rows is the same as the n-th of another visit. A row may lack cells that the
    other has, because its download lacked a column. Then the fuller row stays.
    """
    cells = rows["cells"]
    is_filled = cells != 0
    in_all_rows = is_filled.all(axis=0)
    contents = np.zeros(len(rows), np.uint64)
    for column in np.flatnonzero(in_all_rows):
        contents += cells[:, column]
    instants = visits.instant[visits.of_row]
    positions = np.arange(len(rows))

    order = np.lexsort((contents, visits.of_row))
    occurrences = np.empty(len(rows), np.int64)
    occurrences[order] = positions - first_of_run(visits.of_row[order], contents[order])

    order = np.lexsort((-is_filled.sum(axis=1), occurrences, contents, instants))
    originals = order[first_of_run(instants[order], contents[order], occurrences[order])]
    copies, originals = order[order != originals], originals[order != originals]
    are_equal = ((cells[copies] == cells[originals]) | ~is_filled[copies]).all(axis=1)
    copies, originals = copies[are_equal], originals[are_equal]
    return np.minimum(copies, originals), np.maximum(copies, originals), copies


def _clock_changes(visits: _Visits, is_repeat: Mask) -> Iterator[int]:
    """Yield the passes that go back to the start of an hour which occurs twice in some zone."""
    firsts = np.flatnonzero(starts_run(visits.passes))[is_repeat]
    times_s = visits.time_s[firsts]
    steps_s = np.abs(times_s - visits.time_s[firsts - 1])
    is_at_night = np.isin(times_s // _HOUR_S % 24, _CLOCK_CHANGE_HOURS)
    # The step is an hour less the interval between the rows.
    for first in firsts[is_at_night & (steps_s >= _HOUR_S / 2) & (steps_s <= _HOUR_S)]:
        if is_repeated_somewhere(float(visits.time_s[first])):
            yield int(visits.passes[first])
