"""Chooses the parts of a run that stand for a device's long-term behaviour.

A window of 2.5 periods holds two readings or three, so its mean power is 20 % off either way. A window of
whole periods holds the same work wherever it starts. It is placed as late as possible, because a device's
first period also pays for handshakes that never recur.

A wake-up that is a little late can cross an end of the window, which then has one too many or too few. At one
end the sleeper has then just woken up, and at the other its last wake-up was almost a period ago. Such a
window is moved back, so that it ends in the middle of a sleep.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Sequence
from math import floor, lcm
from operator import itemgetter
from typing import NamedTuple

from underlay.power.energy_meter import DeviceMeter
from underlay.support.intervals import gaps, union

Span = tuple[float, float]
PART_RATIO_MIN = 0.25


class SteadyState(NamedTuple):
    spans: list[Span]
    cycle_s: float
    """The length of each span is a multiple of this cycle. It is 0 if no period fits into the run."""
    usable: list[Span]
    """`spans` before they were cut to whole cycles."""

    @property
    def length_s(self) -> float:
        return sum(stop_s - start_s for start_s, stop_s in self.spans)

    def stands_for(self, whole: SteadyState) -> bool:
        """Whether this part of `whole` is long enough to replace it."""
        return self.cycle_s == whole.cycle_s and self.length_s >= PART_RATIO_MIN * whole.length_s


def powered_spans(meter: DeviceMeter, window: Span) -> list[Span]:
    from_s, until_s = window
    spans = ((max(on_s, from_s), min(off_s, until_s)) for on_s, off_s in meter.on.spans())
    return [(start_s, stop_s) for start_s, stop_s in spans if start_s < stop_s]


def steady_state(
    meter: DeviceMeter, window: Span, periods_s: Sequence[float], without: Sequence[Span] = ()
) -> SteadyState:
    """Select whole cycles of the window in which the device is powered, outside the spans in `without`.

    The cycle is the periods' common multiple if that fits into the window more than twice. Otherwise it is
    the longest period that fits. If possible, the start-up after each power-on is excluded too.
    """
    start_s, stop_s = window
    usable = _cut(powered_spans(meter, window), without)
    shortest_period_s = min(periods_s, default=0.0)
    after_start_up: list[Span] = []
    for on_s, off_s in meter.on.spans():
        settled_s = _settled_s(meter, on_s, shortest_period_s)
        after_start_up.append((max(start_s, settled_s), min(off_s, stop_s)))
    settled = _cut(after_start_up, without)
    cycles_s = sorted(periods_s, reverse=True)
    # Prefer the periods' common multiple if it fits more than twice.
    common_ms = lcm(*(round(1e3 * period_s) for period_s in periods_s))
    if periods_s and 0 < common_ms < 1e3 * (stop_s - start_s) / 2:
        cycles_s.insert(0, max(common_ms / 1e3, cycles_s[0]))
    awake = list(meter.awake.spans())
    for cycle_s in cycles_s:
        # Try without the start-up first, and then with all powered time.
        for candidates in (settled, usable):
            spans = _whole_cycles(candidates, cycle_s, awake, shortest_period_s)
            if spans:
                return SteadyState(spans, cycle_s, candidates)
    return SteadyState(spans=usable, cycle_s=0.0, usable=usable)


def _cut(spans: list[Span], without: Sequence[Span]) -> list[Span]:
    merged = union(without)
    return [part for span in spans for part in gaps(merged, *span)]


def _settled_s(meter: DeviceMeter, on_s: float, period_s: float) -> float:
    """The end of a sleeper's first connection, or of another device's first period."""
    for woke_s, slept_s in meter.awake.spans():
        if woke_s >= on_s:
            return slept_s
    return on_s + period_s


def _whole_cycles(
    spans: Sequence[Span], cycle_s: float, awake: Sequence[Span], shortest_period_s: float
) -> list[Span]:
    trimmed = []
    for start_s, stop_s in spans:
        cycles = _last_cycles(start_s, stop_s, cycle_s)
        if cycles is None:
            continue
        sleeps = gaps(awake, stop_s - shortest_period_s, stop_s)
        if sleeps and _has_wake_up_crossed(cycles, awake, shortest_period_s):
            slept_s, woke_s = sleeps[-1]
            cycles = _last_cycles(start_s, (slept_s + woke_s) / 2, cycle_s) or cycles
        trimmed.append(cycles)
    return trimmed


def _last_cycles(start_s: float, stop_s: float, cycle_s: float) -> Span | None:
    count = floor((stop_s - start_s) / cycle_s + 1e-9)
    return (stop_s - cycle_s * count, stop_s) if count >= 1 else None


def _has_wake_up_crossed(span: Span, awake: Sequence[Span], period_s: float) -> bool:
    """Whether the times since the last wake-up differ by over half a period at the span's two ends.

    The sleeper must also still be awake at the end with the shorter time.
    """
    ends = []
    for end_s in span:
        earlier_count = bisect_right(awake, end_s, key=itemgetter(0))
        if not earlier_count:
            return False
        woke_s, slept_s = awake[earlier_count - 1]
        ends.append((end_s - woke_s, end_s < slept_s))
    (recent_s, is_awake), (distant_s, _) = sorted(ends)
    return is_awake and distant_s - recent_s > period_s / 2
