"""Measures how long the machine itself stood still, as when a host pauses its virtual machine.

Pauses and overload both make frames late, but need different remedies. Overload builds queues, which a small
dilation factor may empty. A pause shrinks only in proportion to the factor: one of 100 ms needs a factor near
100. The ether can tell them apart. It has real-time priority, so if it sleeps beyond its timer, no work of
the run is to blame.
"""

from __future__ import annotations

from collections import Counter

from underlay.emulation.ether.lag import BUCKETS_PER_S

PAUSE_S_MIN = 0.001
"""A shorter pause keeps frames within their limit."""
SAMPLE_INTERVAL_S = 0.01
"""The ether's timer fires at least this often in real time, so that a quiet network shows pauses too."""


class Pauses:
    """A histogram of the times by which the ether overslept."""

    def __init__(self) -> None:
        self._counts: Counter[int] = Counter()

    def add(self, pause_s: float) -> None:
        self._counts[round(pause_s * BUCKETS_PER_S)] += 1

    def recurring(self) -> Pauses:
        """These pauses without the longest. A single stall says nothing about the next run."""
        others = Pauses()
        others._counts = self._counts - Counter([max(self._counts, default=0)])
        return others

    def lag_p99_ms(self, elapsed_s: float) -> float:
        """The lag that these pauses alone exceed for 1 % of the time.

        An event is over `lag` late if it is due more than `lag` before the end of a pause. So each pause
        contributes its length less `lag`. For one pause of 100 ms in 1.5 s, that is 15 ms at a lag of 85.

        >>> pauses = Pauses()
        >>> pauses.add(0.1)
        >>> pauses.lag_p99_ms(1.5), pauses.lag_p99_ms(60.0)
        (85.0, 0.0)
        """
        lag_s = paused_s = 0.0
        longer_pauses = 0
        for bucket, count in sorted(self._counts.items(), reverse=True):
            longer_pauses += count
            paused_s += count * bucket / BUCKETS_PER_S
            lag_s = max(lag_s, (paused_s - 0.01 * elapsed_s) / longer_pauses)
        return round(1e3 * lag_s, 2)
