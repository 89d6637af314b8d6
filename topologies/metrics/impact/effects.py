"""Measures the effect of each outage on delivery and age.

Recovery time runs from the failure to the last reading that missed because of it, by the time of generation.

Windows decide only *whether* delivery is back: in three consecutive 5 s windows, on-time delivery must be at
least 95 % of its mean before the failure. A window contains the observations generated in it. A dip that
another failure may have caused is not attributed to this one. If the next failure or the end comes too soon
for three windows, it is enough that every affected flow was on time again after the repair.

In a long, quiet run, 5 s hold one observation at most, often of a source that the failure did not touch.
There a window is as long as a source's mean period, so that it samples all sources.

A *pair* is one observation and one subscriber. The *ledger* (`topologies.metrics.ledger`) says what became of
each pair, and which outage is to blame.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Callable, Hashable, Iterator, Sequence
from itertools import accumulate
from math import ceil, inf
from typing import TYPE_CHECKING, Literal, NamedTuple

import msgspec
import numpy as np

from topologies.metrics.failures.outages import SIMULTANEOUS_S, Outage
from topologies.metrics.impact.chart_windows import ChartWindow, windows_at_faults
from topologies.metrics.ledger.accounts import Miss
from topologies.metrics.ledger.blame import BlamedMiss
from topologies.metrics.ledger.totals import Fates
from topologies.metrics.timeliness.age import AgeWindows
from topologies.metrics.timeliness.delivery import Pairs

if TYPE_CHECKING:
    from numpy.typing import NDArray

WINDOW_S = 5.0
LONG_RUN_S = 600.0
RECOVERED_SHARE = 0.95
RECOVERED_WINDOWS = 3
SERIES_WINDOWS_MAX = 240
_SERIES_WINDOW_PAIRS = 10
_FIRST_WINDOWS = 256


class Window(msgspec.Struct, frozen=True):
    """Delivery of the observations generated in an interval, and the age at the sink during it."""

    start_s: float
    end_s: float
    expected: int
    on_time: int
    ratio: float | None
    age_mean_s: float | None
    age_peak_s: float | None


class Recovery(msgspec.Struct, frozen=True):
    """Whether and when on-time delivery returned to normal."""

    state: Literal["back", "not back", "cannot tell"]
    """`cannot tell`: the sensors stopped too soon, another failure interfered, or nothing arrived before."""
    after_s: float | None
    """From the failure to its last missed reading; 0 without any. None unless `state` is `back`."""
    at_least_s: float | None = None
    """For `cannot tell`: the time until its last missed reading so far. None without any."""


class OutageEffect(msgspec.Struct, frozen=True, kw_only=True):
    """Delivery and age before, during and after one outage."""

    outage: Outage
    before: Window
    """From the end of the previous outage, or of the warm-up."""
    during: Window
    after: Window
    """Until the next outage, or until the sensors stop."""
    through: int
    """Pairs generated during the outage and delivered before its end."""
    recovered: int
    """Pairs generated during the outage and delivered after its end."""
    recovered_late: int
    """Recovered pairs that missed the deadline."""
    lost: int
    """Pairs that were due during the outage, and were lost or had no path."""
    recovery: Recovery
    under_way: int = 0
    """Pairs that were due during the outage, and were still in flight at the end of the run."""
    never_made: int = 0


class DeliverySeries(msgspec.Struct, frozen=True):
    """Window i counts the pairs due in `[start_s + i * step_s, start_s + (i+1) * step_s)`."""

    start_s: float
    step_s: float
    expected: tuple[int, ...]
    on_time: tuple[int, ...]
    late: tuple[int, ...]
    at_faults: tuple[ChartWindow, ...] = ()
    """The chart's windows, which are also split at each fault's start and end."""
    counted_s: tuple[float, ...] = ()
    """For each of those, the time before its end over which it counts."""


def effects(
    found: Sequence[Outage],
    pairs: Pairs,
    ages: AgeWindows,
    warmup_s: float,
    stop_s: float,
    fates: Callable[[float, float], Fates],
    misses: Sequence[BlamedMiss],
) -> tuple[OutageEffect, ...]:
    """Measure each outage that began in the measurement window.

    `fates` looks up a period in the ledger, and `misses` are its misses in order of time.
    """
    timeline = _Timeline(found)
    recoveries = _Recoveries(timeline, pairs, misses, warmup_s, stop_s)
    return tuple(
        _effect(outage, timeline, pairs, ages, warmup_s, stop_s, fates, recoveries)
        for outage in found
        if warmup_s <= outage.start_s < stop_s
    )


def delivery_series(
    pairs: Pairs, start_s: float, end_s: float, outages: Sequence[Outage], cycles_s: Sequence[float]
) -> DeliverySeries:
    """Delivery by the time of observation, in windows of whole seconds that hold about ten pairs or more."""
    per_s = pairs.expected / (end_s - start_s)
    step_for_length_s = ceil((end_s - start_s) / SERIES_WINDOWS_MAX)
    step_for_pairs_s = ceil(_SERIES_WINDOW_PAIRS / per_s) if per_s else 1
    cycles_s = cycles_s or [1.0]  # Older runs do not record their sensors.
    step_s = float(max(1, step_for_length_s, step_for_pairs_s))
    chart_step_s = round(cycles_s[-1] * ceil(step_s / cycles_s[-1] - 1e-9), 6)
    windows = [pairs.between(t_s, min(t_s + step_s, end_s)) for t_s in _starts(start_s, end_s, step_s)]
    arrived = [int(np.count_nonzero(np.isfinite(window.arrived_s))) for window in windows]
    on_time = [int(np.count_nonzero(window.on_time)) for window in windows]
    charted = windows_at_faults(pairs, (start_s, end_s), chart_step_s, cycles_s, outages)
    return DeliverySeries(
        start_s=start_s,
        step_s=step_s,
        expected=tuple(window.expected for window in windows),
        on_time=tuple(on_time),
        late=tuple(all_ - timely for all_, timely in zip(arrived, on_time, strict=True)),
        at_faults=tuple(charted),
        counted_s=tuple(charted.values()),
    )


def recovery(pairs: Pairs, failed_s: float, baseline: float | None, end_s: float) -> Recovery:
    """Judge the recovery from a failure at `failed_s` in whole windows. Empty windows are skipped.

    Args:
        baseline: on-time delivery ratio before the failure; None if nothing was observed.
        end_s: when the sensors stopped.
    """
    if not baseline:
        return Recovery("cannot tell", None)
    # Most recoveries show in the first windows, so those are tried before the rest of a long run.
    starts_s, is_good = _judged_windows(pairs, failed_s, end_s, baseline, _FIRST_WINDOWS)
    if _first_streak(is_good) is None:
        starts_s, is_good = _judged_windows(pairs, failed_s, end_s, baseline)
    streak = _first_streak(is_good)
    if streak is not None:
        has_fallen = streak > 0
        return Recovery("back", round(float(starts_s[streak]) - failed_s, 6) if has_fallen else 0.0)
    had_time_to_recover = end_s - failed_s >= RECOVERED_WINDOWS * _window_s(pairs)
    if had_time_to_recover and not is_good[-1:].any():
        return Recovery("not back", None)
    return Recovery("cannot tell", None)


def _first_streak(is_good: NDArray[np.bool_]) -> int | None:
    """The index at which `RECOVERED_WINDOWS` consecutive good windows first begin."""
    good_before = np.append(0, is_good.cumsum())
    good_in_streak = good_before[RECOVERED_WINDOWS:] - good_before[:-RECOVERED_WINDOWS]
    streaks = np.flatnonzero(good_in_streak == RECOVERED_WINDOWS)
    return int(streaks[0]) if len(streaks) else None


class _Timeline:
    """Looks up outages by time, so that no outage has to go through all others."""

    def __init__(self, outages: Sequence[Outage]) -> None:
        self._outages = sorted(outages, key=lambda outage: outage.start_s)
        self.starts_s = [outage.start_s for outage in self._outages]
        self._ends_s = sorted(outage.end_s for outage in outages if outage.end_s is not None)
        self._latest_ends_s = list(accumulate((outage.until(inf) for outage in self._outages), max))

    def is_in_force(self, t_s: float, begun_before_s: float) -> bool:
        begun = bisect_left(self.starts_s, begun_before_s)
        return begun > 0 and t_s < self._latest_ends_s[begun - 1]

    def last_end_s(self, until_s: float) -> float:
        ended = bisect_right(self._ends_s, until_s)
        return self._ends_s[ended - 1] if ended else -inf

    def next_start_s(self, from_s: float) -> float:
        begun = bisect_left(self.starts_s, from_s)
        return self.starts_s[begun] if begun < len(self.starts_s) else inf

    def beginning_between(self, after_s: float, before_s: float) -> Iterator[Outage]:
        for index in range(bisect_right(self.starts_s, after_s), bisect_left(self.starts_s, before_s)):
            yield self._outages[index]


class _Recoveries:
    """Measures the recovery from each outage of a run."""

    def __init__(
        self,
        outages: _Timeline,
        pairs: Pairs,
        misses: Sequence[BlamedMiss],
        warmup_s: float,
        stop_s: float,
    ) -> None:
        self._outages = outages
        self._pairs = pairs
        self._warmup_s = warmup_s
        self._stop_s = stop_s
        self._own: defaultdict[Hashable, list[Miss]] = defaultdict(list)
        blamed_starts_s: set[float] = set()
        self._latest_fault_s: dict[tuple[str, str, float], float] = {}
        """By a miss's source, subscriber and time: when the last of its outages began."""
        for blamed_miss in misses:
            miss, blamed = blamed_miss.miss, _recovering_from(blamed_miss)
            if miss.fate == "never_made" or not blamed:
                continue
            starts_s = [outage.start_s for outage in blamed]
            blamed_starts_s.update(starts_s)
            self._latest_fault_s[miss.source, miss.receiver, miss.due_s] = max(starts_s)
            for outage in blamed:
                self._own[_identity(outage)].append(miss)
        self._blamed_starts_s = sorted(blamed_starts_s)

    def of(self, outage: Outage, before: Window) -> Recovery:
        pairs = self._pairs
        unknown = Recovery("cannot tell", None)
        baseline = _baseline(before, self._outages, pairs, self._warmup_s)
        if _was_already_low(outage, self._outages, pairs, baseline):
            return unknown
        windowed = _own_recovery(outage, self._outages, pairs, baseline, self._stop_s)
        own = self._own.get(_identity(outage))
        if not own and windowed.after_s != 0 and self._is_foreign_dip(outage):
            return unknown
        if windowed.state == "not back":
            return windowed
        if own:
            span_s = round(max(0.0, own[-1].due_s - outage.start_s), 6)
            if self._has_resumed(outage, own):
                return Recovery("back", span_s)
            if windowed.after_s is None or outage.until(inf) < self._stop_s:
                return Recovery("cannot tell", None, at_least_s=span_s or None)
        if not windowed.after_s:
            return windowed
        # The ledger does not explain the dip, or a lasting fault keeps causing a few misses.
        dip = pairs.between(outage.start_s, outage.start_s + windowed.after_s)
        last_s = outage.start_s
        for row, column in np.argwhere(~dip.on_time & ~np.isnan(dip.arrived_s)).tolist():
            made_s, source, _, _ = dip.made[row]
            blamed_s = self._latest_fault_s.get((source, dip.subscribers[column], made_s), inf)
            if own or blamed_s > outage.start_s + SIMULTANEOUS_S:  # Otherwise it is another outage's miss.
                last_s = made_s
        return Recovery("back", round(last_s - outage.start_s, 6))

    def _is_foreign_dip(self, outage: Outage) -> bool:
        """Whether the ledger blames an earlier outage, and none that began together with this one."""
        starts_s = self._blamed_starts_s
        earlier = bisect_left(starts_s, outage.start_s)
        nearest_s = starts_s[max(0, earlier - 1) : earlier + 1]
        is_shared = any(abs(start_s - outage.start_s) <= SIMULTANEOUS_S for start_s in nearest_s)
        return not is_shared and earlier > 0

    def _has_resumed(self, outage: Outage, own: Sequence[Miss]) -> bool:
        """Whether each flow that an outage hit was on time again after the repair, before a later one hit it.

        If there is no repair, the misses must have stopped three windows before the end.
        """
        pairs = self._pairs
        repaired_s = outage.until(inf)
        if repaired_s >= self._stop_s:
            repaired_s = outage.start_s
            if own[-1].due_s > self._stop_s - RECOVERED_WINDOWS * _window_s(pairs):
                return False
        waiting_s = {(miss.source, miss.receiver): max(miss.due_s, repaired_s) for miss in own}
        for row in range(int(np.searchsorted(pairs.made_s, min(waiting_s.values()))), len(pairs.made)):
            made_s, source, _, _ = pairs.made[row]
            for receiver, is_on_time in zip(pairs.subscribers, pairs.on_time[row], strict=True):
                if made_s <= waiting_s.get((source, receiver), inf):
                    continue
                if is_on_time:
                    del waiting_s[source, receiver]
                elif (
                    self._latest_fault_s.get((source, receiver, made_s), 0.0)
                    > outage.start_s + SIMULTANEOUS_S
                ):
                    return False
            if not waiting_s:
                return True
        return False


def _recovering_from(blamed: BlamedMiss) -> tuple[Outage, ...]:
    """The outages whose recovery a miss prolongs. For a joint backlog, it is the one that ended last."""
    if blamed.outages or blamed.in_overload or not blamed.suspects:
        return blamed.outages
    return (max(blamed.suspects, key=lambda outage: outage.until(inf)),)


def _identity(outage: Outage) -> Hashable:
    """The ledger's outage of a failing disk begins later than the fault, but has the same numbers."""
    return outage.numbers or outage


def _window_s(pairs: Pairs) -> float:
    span_s = float(pairs.made_s[-1] - pairs.made_s[0]) if len(pairs.made) else 0.0
    if span_s <= LONG_RUN_S:
        return WINDOW_S
    # In a long run, use the mean period of a source.
    return max(WINDOW_S, float(round(span_s * pairs.source_count / len(pairs.made))))


def _was_already_low(outage: Outage, outages: _Timeline, pairs: Pairs, baseline: float | None) -> bool:
    """Whether an earlier outage was still active and had lowered delivery, which hides this one's dip."""
    start_s = outage.start_s
    if not outages.is_in_force(start_s, begun_before_s=start_s - SIMULTANEOUS_S):
        return False
    if not baseline:
        return True
    just_before = _judged_windows(pairs, start_s - _window_s(pairs), start_s, baseline)
    return not just_before.is_good.all()


def _own_recovery(
    outage: Outage, outages: _Timeline, pairs: Pairs, baseline: float | None, stop_s: float
) -> Recovery:
    """Judge the recovery from one outage in whole windows, without the dips of later failures."""
    start_s = outage.start_s
    unknown = Recovery("cannot tell", None)
    if not baseline:
        return unknown
    overall = recovery(pairs, start_s, baseline, stop_s)
    if overall.after_s == 0:
        return overall
    next_s = _next_interference_s(outage, outages, pairs, baseline, stop_s)
    recovered_before_next = overall.after_s is not None and start_s + overall.after_s <= next_s
    if next_s == inf or recovered_before_next:
        return overall

    # A later failure interferes, so judge only the windows before it.
    starts_s, is_good = _judged_windows(pairs, start_s, next_s, baseline)
    last_bad = np.flatnonzero(~is_good).max(initial=-1)
    good_tail_s = starts_s[last_bad + 1 :].tolist()
    if good_tail_s and is_good.all():
        # Delivery never fell. That is conclusive only if the outage has ended, because the misses of a dead
        # source appear only after its repair.
        if outage.until(inf) <= next_s - SIMULTANEOUS_S:
            return Recovery("back", 0.0)
    elif good_tail_s and outage.until(inf) <= next_s + SIMULTANEOUS_S:
        return Recovery("back", round(good_tail_s[0] - start_s, 6))
    if overall.state == recovery(pairs, start_s, baseline, next_s).state == "not back":
        return overall
    return unknown


def _next_interference_s(
    outage: Outage, outages: _Timeline, pairs: Pairs, baseline: float, stop_s: float
) -> float:
    """When the next failure begins that could distort this outage's recovery; inf if there is none.

    If this outage has already lowered delivery by itself, failures that end before it does are ignored.
    """
    start_s = outage.start_s
    first_window_end_s = start_s + _window_s(pairs)
    for other in outages.beginning_between(start_s + SIMULTANEOUS_S, stop_s):
        is_ignored = (
            outage.end_s is not None
            and other.until(inf) < outage.end_s
            and other.start_s > first_window_end_s + SIMULTANEOUS_S
            and not _judged_windows(pairs, start_s, first_window_end_s, baseline).is_good.all()
        )
        if not is_ignored:
            return other.start_s
    return inf


class _JudgedWindows(NamedTuple):
    starts_s: NDArray[np.float64]
    is_good: NDArray[np.bool_]
    """Whether a window's on-time delivery is near the baseline."""


def _judged_windows(
    pairs: Pairs, start_s: float, end_s: float, baseline: float, count_max: float = inf
) -> _JudgedWindows:
    """Compare each window that holds observations with the baseline."""
    window_s = _window_s(pairs)
    starts_s = start_s + np.arange(min(count_max, _step_count(start_s, end_s, window_s))) * window_s
    expected, on_time = pairs.counts(starts_s, np.minimum(starts_s + window_s, end_s))
    held = expected > 0
    return _JudgedWindows(starts_s[held], on_time[held] / expected[held] >= RECOVERED_SHARE * baseline)


def _effect(
    outage: Outage,
    outages: _Timeline,
    pairs: Pairs,
    ages: AgeWindows,
    warmup_s: float,
    stop_s: float,
    fates_between: Callable[[float, float], Fates],
    recoveries: _Recoveries,
) -> OutageEffect:
    start_s = outage.start_s
    end_s = outage.until(stop_s)
    fates = fates_between(start_s, end_s)
    before = _window(pairs, ages, max(warmup_s, outages.last_end_s(start_s)), start_s)
    during = pairs.between(start_s, end_s)
    restored_s = outage.until(inf)
    arrived = np.isfinite(during.arrived_s)
    afterwards = arrived & (during.arrived_s >= restored_s)
    return OutageEffect(
        outage=outage,
        before=before,
        during=_window(pairs, ages, start_s, end_s),
        after=_window(pairs, ages, end_s, min(stop_s, outages.next_start_s(end_s))),
        through=int(np.count_nonzero(arrived & ~afterwards)),
        recovered=int(np.count_nonzero(afterwards)),
        recovered_late=int(np.count_nonzero(afterwards & ~during.on_time)),
        lost=fates.lost + fates.no_path,
        under_way=fates.under_way,
        never_made=fates.never_made,
        recovery=recoveries.of(outage, before),
    )


def _baseline(before: Window, outages: _Timeline, pairs: Pairs, warmup_s: float) -> float | None:
    """The normal on-time ratio, against which the recovery from an outage is measured.

    Usually this is the ratio in `before`. But if an earlier outage's aftermath lowered that ratio, a new dip
    would look normal. The ratio before the first outage is then used, or None if delivery was still low in
    the last window.
    """
    first_s = outages.starts_s[0]
    is_another_in_force = outages.is_in_force(before.start_s, begun_before_s=before.start_s)
    if warmup_s < first_s < before.start_s:
        undisturbed = _ratio(pairs.between(warmup_s, first_s))
    else:
        undisturbed = None
    if is_another_in_force or not undisturbed:
        return before.ratio
    if (before.ratio or 0.0) >= RECOVERED_SHARE * undisturbed:
        return before.ratio
    last = _ratio(pairs.between(max(before.start_s, before.end_s - _window_s(pairs)), before.end_s))
    if last and last >= RECOVERED_SHARE * undisturbed:
        return undisturbed
    return None


def _ratio(pairs: Pairs) -> float | None:
    if not pairs.expected:
        return None
    return int(np.count_nonzero(pairs.on_time)) / pairs.expected


def _window(pairs: Pairs, ages: AgeWindows, start_s: float, end_s: float) -> Window:
    inside = pairs.between(start_s, end_s)
    on_time = int(np.count_nonzero(inside.on_time))
    mean_s, peak_s = ages.between(start_s, end_s)
    return Window(
        start_s=start_s,
        end_s=end_s,
        expected=inside.expected,
        on_time=on_time,
        ratio=on_time / inside.expected if inside.expected else None,
        age_mean_s=None if mean_s is None else round(mean_s, 6),
        age_peak_s=None if peak_s is None else round(peak_s, 6),
    )


def _starts(start_s: float, end_s: float, step_s: float) -> Iterator[float]:
    return (start_s + i * step_s for i in range(_step_count(start_s, end_s, step_s)))


def _step_count(start_s: float, end_s: float, step_s: float) -> int:
    return max(0, int(np.ceil(round((end_s - start_s) / step_s, 9))))
