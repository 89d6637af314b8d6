"""The link model, which decides for the simulation and the ether whether and when each packet arrives.

It models rate, queue, framing, delay, jitter and loss of one direction, without I/O. Sizes are those of IP
packets. The link compresses their headers, fragments them, and adds framing to each fragment. Jitter never
reorders packets.

`underlay.links.spec` declares the parameters, and `underlay.links.loss` decides which frames are lost.

The *ether* is the process that delays and drops real frames on Mininet. An *opportunity* is a moment at which
a recorded link can deliver bytes (`LinkSpec.opportunities_ms`).
"""

from __future__ import annotations

from bisect import bisect_right
from collections import deque
from collections.abc import Callable
from functools import partial
from math import inf
from random import Random
from typing import Any, Protocol

from underlay.links.duty_cycle import DutyCycle, exceeds_budget
from underlay.links.loss import LossProcess, loss_process
from underlay.links.pace import Upcoming, find_start, spec_at
from underlay.links.spec import LINK_KEYS, LOSS_KEYS, WHOLE_LINK_KEYS, Key, LinkSpec, without_replaced

__all__ = [
    "ASLEEP", "BARRED", "COLLIDED", "CUT", "LINK_KEYS", "LOSS_KEYS", "LOST", "QUEUE_FULL",
    "WHOLE_LINK_KEYS", "Key", "LinkModel", "LinkSpec", "LossProcess", "SendQueue", "without_replaced",
]  # fmt: skip

LOST = -1.0
"""In place of an arrival time: the packet was transmitted and lost."""
QUEUE_FULL = -2.0
"""In place of an arrival time: the sender's queue dropped the packet."""
CUT = -3.0
"""In place of an arrival time: a fault dropped the packet."""
COLLIDED = -4.0
"""In place of an arrival time: the packet collided, or never got access to the busy channel."""
ASLEEP = -5.0
"""In place of an arrival time: the device was asleep. That counts neither as lost nor as cut."""
BARRED = -6.0
"""Like `ASLEEP`, but the packet missed a class A receive window because of its sender's duty cycle."""


def split_airtime_s(spec: LinkSpec, size_bytes: int, airtime_s: float, ratio: float) -> list[float]:
    """Split a packet's airtime into bursts. The duty cycle may make the sender wait between them.

    A packet that fits into one period's budget is a single burst. Otherwise each fragment is a burst.
    """
    period_s = spec.duty_cycle_period_s
    if period_s and not exceeds_budget(airtime_s, ratio, period_s):
        return [airtime_s]
    full_frames = spec.fragments(size_bytes) - 1
    frame_s = airtime_s * spec.frame_bytes / spec.bytes_on_air(size_bytes)
    last_frame_s = airtime_s - full_frames * frame_s
    return [frame_s] * full_frames + [last_frame_s]


class SendQueue:
    """A sender's tail-drop queue.

    It holds no packets, only their sizes and start times. The model knows when a packet will start as soon as
    it is sent, so no event is needed to take it out: `has_room` first forgets those that have started. A
    packet counts against the limit until its transmission starts. For example, with a limit of 2,000 bytes
    and four packets of 1,000 sent at once on an idle link, one starts, two wait and one is dropped.

    An empty queue accepts a packet of any size. Otherwise a packet above the limit could never be sent.
    """

    __slots__ = ("_bytes", "_packets", "_peak_bytes")

    def __init__(self) -> None:
        self._packets: deque[tuple[float, int]] = deque()
        self._bytes = self._peak_bytes = 0

    def has_room(self, now_s: float, size_bytes: int, limit_bytes: int) -> bool:
        """Whether a packet of that size may join at `now_s`."""
        packets = self._packets
        while packets:
            start_s, packet_bytes = packets[0]
            if start_s > now_s:
                return self._bytes + size_bytes <= limit_bytes
            packets.popleft()
            self._bytes -= packet_bytes
        return True

    def add(self, now_s: float, start_s: float, size_bytes: int) -> None:
        """Hold a packet until `start_s`, which is not before that of the previous packet."""
        self._packets.append((start_s, size_bytes))
        self._bytes += size_bytes
        if start_s > now_s and self._bytes > self._peak_bytes:
            self._peak_bytes = self._bytes

    def take_peak_bytes(self) -> int:
        """Return and reset the peak queue length. A packet that starts at once sets no peak."""
        peak_bytes = self._peak_bytes
        self._peak_bytes = 0
        return peak_bytes


OnBusy = Callable[[float, float], object]
"""Called with the start and end of each interval in which a sender is busy, as soon as they are known."""


class Peaks(Protocol):
    """Where a medium reports its work and losses in a long simulation. See `underlay.simulation.peaks`."""

    def add(self, counter: Any, amount: float, source: str = "", target: str = "") -> None: ...

    def settle_at(self, start_s: float, settle: Callable[[float], None]) -> None: ...


class LinkModel:
    """State of one direction of a link. `arrival_of` is the hot path of both fabrics.

    A packet's whole fate is decided when it is sent. It starts when the previous packet has ended and the
    duty cycle allows, takes its airtime, and arrives after the delay. So a fabric needs one event a packet,
    and none for the queue. A lost packet uses its airtime too. An arrival that jitter would put before the
    previous one is moved to the same time, because TCP would take reordering for loss.

    Counters are cumulative and public: `frames` and `bytes_on_air` transmitted (lost ones included),
    `airtime_s`, `data_bytes` (the part that carries observations), `lost`, `queue_dropped`,
    `cut` (dropped by a fault). Call `settle` before reading them.

    Args:
        duty: shared by all links of the sending device; only links with a duty cycle below 1 use it.
        key: names the run and the direction, and decides its fades. By default it is drawn from `rng`.
        upcoming: how a degraded link's rate and duty cycle will change (`underlay.links.pace`).
    """

    __slots__ = (
        "_busy_until_s",
        "_delay_s",
        "_duty",
        "_duty_wait_until_s",
        "_jitter_s",
        "_key",
        "_last_arrival_s",
        "_loss",
        "_mtu_bytes",
        "_next_opportunity",
        "_overhead_bytes",
        "_queue",
        "_random",
        "_rate_only",
        "_s_per_byte",
        "_spare_bytes",
        "_uncounted",
        "_upcoming",
        "airtime_s",
        "bytes_on_air",
        "cut",
        "data_bytes",
        "frames",
        "lost",
        "on_busy",
        "peaks",
        "queue_dropped",
        "run_end_s",
        "spec",
    )  # fmt: skip

    def __init__(
        self,
        spec: LinkSpec,
        rng: Random,
        duty: DutyCycle | None = None,
        key: str | None = None,
        upcoming: Upcoming = (),
    ) -> None:
        self._key = key
        self.on_busy: OnBusy | None = None
        self.peaks: Peaks | None = None
        self.run_end_s = inf
        """A packet that starts after this time is not counted in advance. See `settle`."""
        self._busy_until_s = 0.0
        self._duty_wait_until_s = -inf
        self._last_arrival_s = 0.0
        self._next_opportunity = self._spare_bytes = 0
        self._duty = duty or DutyCycle()
        # Made on first use: most links of a large network never need them.
        self._queue: SendQueue | None = None
        # Each entry is a packet's start time, followed by the arguments of `_count`.
        self._uncounted: deque[tuple[float, int, bool, float, bool]] | None = None
        self.frames = self.bytes_on_air = self.data_bytes = self.lost = self.queue_dropped = self.cut = 0
        self.airtime_s = 0.0
        self.configure(spec, rng, upcoming)

    def configure(self, spec: LinkSpec, rng: Random, upcoming: Upcoming = ()) -> None:
        """Switch to another spec after a `Degrade`. Packets queued or in flight keep their times."""
        self.spec = spec
        self._upcoming = upcoming
        self._random = rng.random
        self._s_per_byte = 8e-3 / spec.rate_kbps
        # A packet gets this shortest delay, plus a random share of the jitter's whole range.
        self._delay_s = (spec.delay_ms - spec.jitter_ms) * 1e-3
        self._jitter_s = 2e-3 * spec.jitter_ms
        self._rate_only = not spec.opportunities_ms and spec.duty_cycle_ratio == 1.0 and not upcoming
        self._mtu_bytes = spec.mtu_bytes
        self._overhead_bytes = spec.overhead_bytes
        self._loss = loss_process(spec, rng, self._key)

    def arrival_of(self, now_s: float, size_bytes: int, data: bool = False) -> float:
        """Send an IP packet at `now_s`; return its arrival time, `LOST` or `QUEUE_FULL`.

        `data` marks a packet that carries observations. `now_s` must not decrease between calls.
        """
        if self.spec.elided_bytes:
            sent_bytes = self.spec.compressed_bytes(size_bytes)
        else:
            sent_bytes = size_bytes
        if sent_bytes <= self._mtu_bytes:
            fragments = 1
        else:
            # This division rounds up.
            fragments = -(-sent_bytes // self._mtu_bytes)
        on_air = sent_bytes + fragments * self._overhead_bytes
        if self._rate_only and self._busy_until_s <= now_s:  # the common case of `_schedule`, inlined
            airtime_s = on_air * self._s_per_byte
            self._busy_until_s = sent_s = now_s + airtime_s
            if self.on_busy is not None:
                self.on_busy(now_s, sent_s)
            self.airtime_s += airtime_s
            self.frames += 1
            self.bytes_on_air += on_air
            if data:
                self.data_bytes += on_air
            if self.peaks is not None:
                self.peaks.add("sent_s", airtime_s)
            if self._loss is not None and self._loss.lost(fragments, sent_s):
                self._count_lost()
                return LOST
        else:
            sent_s = self._schedule(now_s, size_bytes, fragments, on_air, data)
            if sent_s < 0.0:  # LOST or QUEUE_FULL
                return sent_s
        arrival_s = sent_s + self._delay_s
        if self._jitter_s:
            arrival_s += self._jitter_s * self._random()
            if arrival_s < self._last_arrival_s:
                arrival_s = self._last_arrival_s
            self._last_arrival_s = arrival_s
        return arrival_s

    def send_unheard(self, now_s: float, size_bytes: int, data: bool) -> float:
        """Transmit a packet that a fault drops. Return when it would have arrived, or `QUEUE_FULL`."""
        spec = self.spec
        fragments = spec.fragments(size_bytes)
        on_air = spec.bytes_on_air(size_bytes)
        sent_s = self._schedule(now_s, size_bytes, fragments, on_air, data, lossy=False)
        if sent_s < 0.0:  # QUEUE_FULL
            return sent_s
        return sent_s + spec.delay_ms * 1e-3

    def take_queue_peak_bytes(self) -> int:
        return self._queue.take_peak_bytes() if self._queue else 0

    def waits_for_duty_cycle(self, now_s: float) -> bool:
        """Whether the duty cycle holds the queue back, and not just the rate."""
        return self.spec.pacing_ratio < 1.0 or now_s <= self._duty_wait_until_s

    def uncounted_until_s(self) -> float:
        """The start time of the last packet that `settle` has yet to count, or else a past time."""
        if not self._uncounted:
            return 0.0
        start_s, _, _, _, _ = self._uncounted[-1]
        return start_s

    def settle(self, now_s: float) -> None:
        """Count the packets that were not counted when they were queued, and have started by `now_s`.

        These are the packets that start after `run_end_s`, so that the totals have only what the run has
        transmitted, and those that wait for the duty cycle. Otherwise a sender that is limited to 1 % could
        show more airtime than that.
        """
        while self._uncounted:
            start_s, on_air, data, airtime_s, lost = self._uncounted[0]
            if start_s > now_s:
                break
            self._uncounted.popleft()
            self._count(on_air, data, airtime_s, lost)

    def _schedule(
        self, now_s: float, size_bytes: int, fragments: int, on_air: int, data: bool, *, lossy: bool = True
    ) -> float:
        """Queue a packet, and return the time at which its transmission ends, or `LOST` or `QUEUE_FULL`."""
        spec = self.spec
        if self._queue is None:
            self._queue = SendQueue()
        if not self._queue.has_room(now_s, size_bytes, spec.queue_bytes):
            self._count_dropped()
            return QUEUE_FULL
        start_s = max(now_s, self._busy_until_s)
        airtime_s = on_air * self._s_per_byte
        if self._upcoming:
            start_s, spec = self._find_start(start_s, size_bytes)
            airtime_s = spec.airtime_s(size_bytes)
        if spec.opportunities_ms or spec.duty_cycle_ratio < 1.0:
            spans = self._book(spec, start_s, size_bytes, airtime_s)
            if not spans:
                self._duty_wait_until_s = max(self._duty_wait_until_s, now_s)
                self._count_dropped()
                return QUEUE_FULL
            start_s, _ = spans[0]
            _, sent_s = spans[-1]
            if spec.opportunities_ms:
                airtime_s = sum(end_s - begin_s for begin_s, end_s in spans)
        else:
            sent_s = start_s + airtime_s
            spans = [(start_s, sent_s)]
        self._queue.add(now_s, start_s, size_bytes)
        self._busy_until_s = sent_s
        if self.on_busy is not None:
            for span in spans:
                self.on_busy(*span)
        lost = lossy and self._loss is not None and self._loss.lost(fragments, sent_s)
        # Some packets are counted only when they start; see `settle`.
        has_duty_cycle = self.spec.duty_cycle_ratio < 1.0 or spec.duty_cycle_ratio < 1.0
        is_held = has_duty_cycle and (self._uncounted or self.waits_for_duty_cycle(now_s))
        if is_held or start_s > self.run_end_s:
            if self._uncounted is None:
                self._uncounted = deque()
            self._uncounted.append((start_s, on_air, data, airtime_s, lost))
            self.settle(now_s)
            if self.peaks is not None and start_s > now_s:
                self.peaks.settle_at(start_s, self.settle)
        else:
            self._count(on_air, data, airtime_s, lost)
        return LOST if lost else sent_s

    def _find_start(self, free_s: float, size_bytes: int) -> tuple[float, LinkSpec]:
        """A packet's start and spec, on a link whose pace will change."""

        def earliest_s(time_s: float, spec: LinkSpec) -> float:
            ratio = spec.duty_cycle_ratio
            if ratio == 1.0:
                return time_s
            bursts_s = split_airtime_s(spec, size_bytes, spec.airtime_s(size_bytes), ratio)
            return self._duty.earliest_s(time_s, bursts_s[0], ratio, spec.duty_cycle_period_s)

        start_s, spec = find_start(
            free_s, size_bytes, partial(spec_at, self.spec, self._upcoming), earliest_s
        )
        if start_s > free_s:
            self._duty_wait_until_s = start_s
        return start_s, spec

    def _book(
        self, spec: LinkSpec, free_s: float, size_bytes: int, airtime_s: float
    ) -> list[tuple[float, float]]:
        """Reserve airtime for a packet on a link with a trace or a duty cycle.

        Returns the intervals in which it is on the air, or an empty list if one frame exceeds the whole
        budget.
        """
        if spec.duty_cycle_ratio == 1.0:
            return [(free_s, self._take_opportunities(free_s, size_bytes))]
        if spec.duty_cycle_period_s:
            return self._book_in_budget(spec, free_s, size_bytes, airtime_s)
        return self._book_with_pauses(spec, free_s, size_bytes, airtime_s)

    def _book_in_budget(
        self, spec: LinkSpec, free_s: float, size_bytes: int, airtime_s: float
    ) -> list[tuple[float, float]]:
        ratio = spec.duty_cycle_ratio
        period_s = spec.duty_cycle_period_s
        bursts_s = split_airtime_s(spec, size_bytes, airtime_s, ratio)
        if exceeds_budget(max(bursts_s), ratio, period_s):
            return []
        spans = []
        for number, burst_s in enumerate(bursts_s, 1):
            start_s = self._duty.earliest_s(free_s, burst_s, ratio, period_s)
            if start_s > free_s:
                self._duty_wait_until_s = start_s
            free_s = start_s + burst_s
            if spec.opportunities_ms and number == len(bursts_s):
                free_s = self._take_opportunities(start_s, size_bytes)
            self._duty.charge(start_s, burst_s, ratio, period_s)
            spans.append((start_s, free_s))
        return spans

    def _book_with_pauses(
        self, spec: LinkSpec, free_s: float, size_bytes: int, airtime_s: float
    ) -> list[tuple[float, float]]:
        start_s = self._duty.earliest_s(free_s, airtime_s, spec.duty_cycle_ratio, period_s=0.0)
        self._duty.charge(start_s, airtime_s, spec.duty_cycle_ratio, period_s=0.0)
        if spec.opportunities_ms:
            return [(start_s, self._take_opportunities(start_s, size_bytes))]
        sent_s = start_s + airtime_s + spec.silence_s(size_bytes)
        s_per_byte = 8e-3 / spec.rate_kbps
        spans = []
        for _ in range(spec.fragments(size_bytes) - 1):
            spans.append((start_s, start_s + spec.frame_bytes * s_per_byte))
            start_s += spec.fragment_interval_s
        return [*spans, (start_s, sent_s)]

    def _count(self, on_air: int, data: bool, airtime_s: float, lost: bool) -> None:
        self.frames += 1
        self.bytes_on_air += on_air
        if data:
            self.data_bytes += on_air
        self.airtime_s += airtime_s
        if self.peaks is not None:
            self.peaks.add("sent_s", airtime_s)
        if lost:
            self._count_lost()

    def _count_lost(self) -> None:
        self.lost += 1
        if self.peaks is not None:
            self.peaks.add("lost", 1)

    def _count_dropped(self) -> None:
        self.queue_dropped += 1
        if self.peaks is not None:
            self.peaks.add("queue_dropped", 1)

    def _take_opportunities(self, start_s: float, size_bytes: int) -> float:
        """Use the next delivery opportunities for a packet; returns the time of the last.

        As in Mahimahi, waiting packets share an opportunity, a packet may span several, and bytes that no
        packet waits for are wasted. Opportunities are used by index, because a trace may repeat a time.
        """
        spec = self.spec
        trace = spec.opportunities_ms
        period_ms = trace[-1]
        if start_s > self._busy_until_s:  # opportunities passed unused
            whole_periods, rest_ms = divmod(start_s * 1e3, period_ms)
            first_upcoming = int(whole_periods) * len(trace) + bisect_right(trace, rest_ms)
            self._next_opportunity = max(self._next_opportunity, first_upcoming)
            self._spare_bytes = 0
        if spec.opportunity_bytes:
            # The packet first uses what the previous one left of its last opportunity.
            needed_bytes = max(1, spec.compressed_bytes(size_bytes)) - self._spare_bytes
            opportunities = max(0, -(-needed_bytes // spec.opportunity_bytes))
            self._spare_bytes = opportunities * spec.opportunity_bytes - needed_bytes
        else:
            opportunities = spec.fragments(size_bytes)
        self._next_opportunity += opportunities
        periods, index = divmod(self._next_opportunity - 1, len(trace))
        return (periods * period_ms + trace[index]) * 1e-3
