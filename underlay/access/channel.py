"""A shared half-duplex radio channel. A broadcast is sent once and reaches all devices in range.

All senders share one rate. Each has its own queue and duty cycle, and each receiver (hearer) has its own
loss, delay and jitter. `ChannelModel` is the ideal queue. Collisions are in `contention`.

Loss has two parts. `loss_ratio` is the part that outlasts a radio's retries, such as a fade, and applies to
every frame. `attempt_loss_ratio` is the part that retries repair, so it applies only to frames that are sent
once, such as broadcasts. The second does not follow from the first, because attempts fail together: if seven
independent attempts left Wi-Fi's 0.2 %, each would fail 41 % of the time.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from bisect import bisect_right
from collections import defaultdict, deque
from collections.abc import Iterable, Mapping
from functools import cache, partial
from math import inf
from random import Random

from msgspec.structs import replace

from underlay.links.backlog import Booking, Move, SendQueue, shift_arrivals
from underlay.links.duty_cycle import DutyCycle, exceeds_budget
from underlay.links.link import ASLEEP, CUT, LOST, QUEUE_FULL, OnBusy, Peaks, split_airtime_s
from underlay.links.loss import CommonLoss, loss_process, remaining_ratio
from underlay.links.spec import QUEUE_KEYS, LinkSpec
from underlay.radio.coverage import Coverage
from underlay.radio.draws import draw
from underlay.radio.sleepers import Sleepers


class ChannelBase(ABC):
    """The hearers and counters of a channel with any kind of access.

    Counters per sender: `frames`, `bytes_on_air`, `data_bytes`, `airtime_s`, `queue_dropped`; per
    (sender, hearer): `lost`. Call `settle` before reading them.

    Args:
        coverage: makes rate and loss follow the signal.
        key: names the run and the channel in random draws.
    """

    __slots__ = (
        "_addressed_s", "_bytes_on_air", "_common", "_common_of", "_compressed_bytes", "_coverage",
        "_degraded", "_hearers", "_held_until_s", "_key", "_pacing_ratio", "_pair_specs", "_period_s",
        "_sleepers", "addressed_bytes", "addressed_data_bytes",
        "airtime_s", "bytes_on_air", "changed_hearers", "data_bytes",
        "duty_cycle_ratio", "frames", "lost", "on_busy", "overhearers", "peaks", "queue_dropped",
        "run_end_s", "spec", "windows_s",
    )  # fmt: skip

    def __init__(
        self, spec: LinkSpec, duty_cycle_ratio: float = 1.0, coverage: Coverage | None = None, key: str = ""
    ) -> None:
        self._coverage = coverage
        self._key = key
        self._sleepers = Sleepers()
        self.on_busy: Mapping[str, OnBusy] = {}
        """By sender: a callback that gets the start and end of each period in which the radio is busy."""
        self.peaks: Peaks | None = None
        self.run_end_s = inf
        """As in `LinkModel`. A channel with collisions counts no frame in advance anyway."""
        self.spec = spec
        self._compressed_bytes = cache(spec.compressed_bytes)
        self._bytes_on_air = cache(spec.bytes_on_air)
        self.duty_cycle_ratio = min(duty_cycle_ratio, spec.duty_cycle_ratio)
        self._period_s = spec.duty_cycle_period_s if self.duty_cycle_ratio < 1.0 else 0.0
        """The period of the duty cycle's airtime budget, or 0 if there is no budget."""
        # A duty cycle is either a budget or a pause after each frame. The ratio 1 means no pauses.
        self._pacing_ratio = 1.0 if self._period_s else self.duty_cycle_ratio
        self._held_until_s: dict[str, float] = {}
        """By sender: the end of its latest wait for the budget."""
        self._hearers: defaultdict[str, dict[str, _Hearer]] = defaultdict(dict)
        """By sender and hearer."""
        self._pair_specs: dict[tuple[str, str], LinkSpec] = {}
        self._degraded: dict[str, dict[str, LinkSpec]] = {}
        """By sender and hearer: the pairs whose rate or queue a fault has changed."""
        self._common: LinkSpec | None = None
        self._common_of: dict[str, CommonLoss] = {}
        self.frames: defaultdict[str, int] = defaultdict(int)
        self.bytes_on_air: defaultdict[str, int] = defaultdict(int)
        self.data_bytes: defaultdict[str, int] = defaultdict(int)
        self.airtime_s: defaultdict[str, float] = defaultdict(float)
        self.queue_dropped: defaultdict[str, int] = defaultdict(int)
        self.lost: dict[tuple[str, str], int] = {}
        self.windows_s: defaultdict[str, float] = defaultdict(float)
        """By class A device: the time for which its receive windows were open."""
        self._addressed_s: defaultdict[tuple[str, str | None], float] = defaultdict(float)
        """Airtime by sender and addressee. The addressee None counts broadcasts, for all but sleepers."""
        self.addressed_bytes: defaultdict[str, dict[str, int]] = defaultdict(dict)
        """By sender: `LinkUsage.addressed_bytes`. The meter removes what it has reported."""
        self.addressed_data_bytes: defaultdict[str, dict[str, int]] = defaultdict(dict)
        """The part of that in packets with observations."""
        self.overhearers: frozenset[str] = frozenset()
        """The devices that receive all airtime in range, so that `addressed_s` need not be counted."""
        self.changed_hearers: defaultdict[str, set[str | None]] = defaultdict(set)
        """By sender: the hearers whose counters have changed. None means all. A meter may remove them."""

    def set_losses(self, common: LinkSpec | None, pair_specs: Iterable[tuple[str, str, LinkSpec]]) -> None:
        """Set a `Channel`'s common loss and per-pair specs. They apply to hearers that are added later."""
        self._common = common
        self._pair_specs = {(sender, hearer): spec for sender, hearer, spec in pair_specs}

    def set_sleepers(self, sleepers: Sleepers) -> None:
        """From now on, these devices hear nothing while they are asleep."""
        self._sleepers = sleepers

    def sends_unheard(self, sender: str) -> bool:
        """Whether the sender transmits even if faults have cut off all its addressees.

        A sleeper does, because it cannot know about the faults.
        """
        return sender in self._sleepers.names

    def add_hearer(self, sender: str, hearer: str, rng: Random, spec: LinkSpec | None = None) -> None:
        """Let `hearer` hear `sender`, with its own loss, delay and jitter (default: as planned).

        The spec's `loss_ratio` includes the loss that all hearers share. If a fault lowers the ratio below
        that common loss, the common loss no longer applies to this pair.
        """
        spec = spec or self._pair_specs.get((sender, hearer), self.spec)
        if any(getattr(spec, name) != getattr(self.spec, name) for name in ("rate_kbps", *QUEUE_KEYS)):
            self._degraded.setdefault(sender, {})[hearer] = spec
        elif sender in self._degraded:
            self._degraded[sender].pop(hearer, None)
        common = None
        if self._common is not None and spec.loss_ratio >= self._common.loss_ratio:
            if sender not in self._common_of:
                self._common_of[sender] = CommonLoss(self._common, f"{self._key}/{sender}")
            common = self._common_of[sender]
            spec = replace(spec, loss_ratio=remaining_ratio(spec.loss_ratio, self._common.loss_ratio))
        key = f"{self._key}/{sender}/{hearer}" if self._key else None
        self._hearers[sender][hearer] = _Hearer(spec, rng, key, common)
        self.lost.setdefault((sender, hearer), 0)

    def rebook(self, now_s: float) -> list[Move]:
        """Call this after `add_hearer` has changed a spec. A channel with collisions books nothing ahead."""
        return []

    def addressed_s(self, sender: str, hearer: str) -> float:
        """The part of the sender's airtime that was meant for `hearer`, broadcasts included."""
        direct_s = self._addressed_s.get((sender, hearer), 0.0)
        if hearer in self._sleepers.names:
            return direct_s
        return direct_s + self._addressed_s.get((sender, None), 0.0)

    @abstractmethod
    def take_queue_peak_bytes(self, sender: str) -> int:
        """The greatest length of the sender's queue since the last call."""

    @abstractmethod
    def mark_active(self, sender: str) -> None:
        """Note that some counter of the sender has changed, so that idle senders need not be metered."""

    def settle(self, now_s: float) -> None:  # noqa: B027
        """Bring the counters up to date, if they can lag."""

    def uncounted_until_s(self, sender: str) -> float:
        """When the sender's latest packet starts, if it is not counted yet. Otherwise a past time."""
        return 0.0

    def waits_for_duty_cycle(self, sender: str, now_s: float) -> bool:
        """Whether the duty cycle holds the sender's queue back, and not just the rate."""
        return self._pacing_ratio < 1.0 or now_s <= self._held_until_s.get(sender, -inf)

    def in_range(self, sender: str, hearer: str, time_s: float) -> bool:
        """Whether the signal is as strong as the hearer's radio needs."""
        coverage = self._coverage
        if coverage is None:
            return True
        if (sender, hearer) in coverage.unheard:
            return False
        return coverage.model.audible(coverage.signal_dbm(sender, hearer, time_s))

    def fate_without_cut(self, sender: str, hearer: str, time_s: float) -> float:
        """How a hearer that a fault cuts off would have missed the packet just sent, even without the fault.

        Returns CUT if it had a chance to receive the packet. Its own random loss is not drawn.
        """
        if not self.in_range(sender, hearer, time_s) or self._hearers[sender][hearer].shared_latest_loss:
            return LOST
        return CUT

    def count_listening(self, device: str, listen_s: float) -> None:
        """Count the time for which a class A device's receive windows are open."""
        self.windows_s[device] += listen_s
        self.mark_active(device)
        if self.peaks is not None:
            self.peaks.add("received_s", listen_s, target=device)

    def _refuse_oversized(self, sender: str, now_s: float) -> None:
        """Count a packet that is dropped because one of its frames exceeds the whole budget."""
        self._held_until_s[sender] = max(now_s, self._held_until_s.get(sender, now_s))
        self._count_dropped(sender)

    def _count_dropped(self, sender: str) -> None:
        self.queue_dropped[sender] += 1
        if self.peaks is not None:
            self.peaks.add("queue_dropped", 1, sender)

    def _count_lost(self, sender: str, hearer: str) -> None:
        self.lost[sender, hearer] += 1
        self.changed_hearers[sender].add(hearer)
        if self.peaks is not None:
            self.peaks.add("lost", 1, sender, hearer)

    def _count_addressed_s(self, sender: str, addressee: str | None, airtime_s: float) -> None:
        self._addressed_s[sender, addressee] += airtime_s
        self.changed_hearers[sender].add(addressee)
        if self.peaks is None:
            return
        if addressee is None:
            for hearer in self._hearers[sender]:
                if hearer not in self.overhearers and hearer not in self._sleepers.names:
                    self.peaks.add("received_s", airtime_s, target=hearer)
        elif addressee in self._hearers[sender]:
            self.peaks.add("received_s", airtime_s, target=addressee)

    def _count_addressed(
        self, sender: str, addressees: Iterable[str] | None, size_bytes: int, data: bool
    ) -> None:
        """Count a packet's bytes for each addressee that is awake. `addressees` is None for a broadcast."""
        if addressees is None:
            addressees = ["*"]
            for sleeper in self._sleepers.awake:
                if sleeper in self._hearers[sender]:
                    addressees.append(sleeper)
        totals = self.addressed_bytes[sender]
        for addressee in addressees:
            if addressee not in self._sleepers.deaf:
                packet_bytes = self._compressed_bytes(size_bytes)
                totals[addressee] = totals.get(addressee, 0) + packet_bytes
                if data:
                    data_totals = self.addressed_data_bytes[sender]
                    data_totals[addressee] = data_totals.get(addressee, 0) + packet_bytes

    def _rate_ratio(self, sender: str, target: str | None, time_s: float) -> float:
        ratio = 1.0
        if sender in self._degraded:
            rate_kbps = self._spec_towards(sender, target).rate_kbps
            if rate_kbps != self.spec.rate_kbps:
                ratio = rate_kbps / self.spec.rate_kbps
        if self._coverage is None:
            return ratio
        if target is None:
            return ratio * self._coverage.model.basic_rate_ratio
        return ratio * self._coverage.model.rate_ratio(self._coverage.signal_dbm(sender, target, time_s))

    def _spec_towards(self, sender: str, target: str | None) -> LinkSpec:
        """The spec that sets a packet's rate and queue limit. A broadcast must suit the slowest hearer."""
        degraded = self._degraded.get(sender)
        if not degraded:
            return self.spec
        if target is None:
            return min(self.spec, *degraded.values(), key=lambda spec: spec.rate_kbps)
        return degraded.get(target, self.spec)


class ChannelModel(ChannelBase):
    """A channel on which transmissions take turns, without collisions or spatial reuse.

    `transmit` reserves the medium once; `hear` then decides for every hearer separately.

    Packets do not take their turns in the order in which they were sent. Suppose that a sender must wait 99 s
    for its duty cycle. If its next packet headed one common queue, it would silence the
    whole channel for that time. So that packet reserves an interval 99 s ahead, and later packets of other
    senders take the free time before it. Reservations never overlap, and only `rebook` moves them.
    """

    def __init__(
        self, spec: LinkSpec, duty_cycle_ratio: float = 1.0, coverage: Coverage | None = None, key: str = ""
    ) -> None:
        super().__init__(spec, duty_cycle_ratio, coverage, key)
        self._reservations = _Reservations()
        self._settled_s = 0.0
        self._senders: defaultdict[str, _Sender] = defaultdict(_Sender)
        self._active: set[str] = set()
        self._may_lag = self.duty_cycle_ratio < 1.0
        """Whether counters can lag before the run's end."""

    def transmit(
        self, sender: str, now_s: float, size_bytes: int, data: bool = False, target: str | None = None
    ) -> float:
        """When the transmission of an IP packet ends, or QUEUE_FULL; `data` as in `LinkModel.arrival_of`.

        The packet waits in its sender's own queue for the sender's duty cycle, and then for the first gap
        on the medium that is long enough. With pauses, each fragment does so, and others use the medium
        while the sender is silent.
        The signal at `target` sets the rate. None is a broadcast.
        """
        state = self._senders[sender]
        self.mark_active(sender)
        if not state.queue.has_room(now_s, size_bytes, self._spec_towards(sender, target)):
            self._count_dropped(sender)
            return QUEUE_FULL
        state.packets += 1
        state.latest = booking = Booking(size_bytes, self._bytes_on_air(size_bytes), data, target)
        if not self._book(sender, now_s, booking):
            self._refuse_oversized(sender, now_s)
            return QUEUE_FULL
        state.queue.add(now_s, booking)
        is_held = state.uncounted or (self._may_lag and self.waits_for_duty_cycle(sender, now_s))
        if is_held or booking.start_s > self.run_end_s:
            state.uncounted.append(booking)
            self._settle(sender, now_s)
            if self.peaks is not None and booking.start_s > now_s:
                self.peaks.settle_at(booking.start_s, partial(self._settle, sender))
        else:
            self._count(sender, booking)
        return state.sent_s

    def rebook(self, now_s: float) -> list[Move]:
        """If the rate of any packet has changed, book those of all senders again, in the same order."""
        moves: list[Move] = []
        for sender, state in self._senders.items():
            moves += state.queue.unsent(now_s, sender)
        if all(old.rate_kbps == self._spec_towards(sender, old.target).rate_kbps for sender, old, _ in moves):
            return []
        moves.sort(key=lambda move: move.old.start_s)
        self._reservations = _Reservations()
        for sender, old, _ in moves:
            self._senders[sender].sent_s = now_s
            if old.start_s >= now_s:
                self._senders[sender].duty.withdraw(self, from_s=old.start_s)
                self._held_until_s.pop(sender, None)
        for sender, old, booking in moves:
            if old.start_s < now_s:
                booking.finish_at_rate(now_s, self._spec_towards(sender, booking.target).rate_kbps)
                self._senders[sender].duty.prolong(self, now_s, booking.airtime_s - old.airtime_s)
                for start_s, end_s in booking.spans:
                    self._reserve(sender, now_s, start_s, end_s - start_s)
                self._await_end(sender, booking)
            elif not self._book(sender, now_s, booking):
                # It exceeds the budget at the new rate, but it is too late to refuse it.
                free_s = self._senders[sender].sent_s
                booking.place([self._reserve(sender, now_s, free_s, booking.airtime_s)])
        for (sender, hearer), arrival_s in shift_arrivals(moves).items():
            self._hearers[sender][hearer].last_arrival_s = arrival_s
        return moves

    def hear(self, sender: str, hearer: str, end_s: float, size_bytes: int) -> float:
        """When the sender's latest packet, which ends at `end_s`, arrives at `hearer`; or LOST or ASLEEP."""
        if hearer in self._sleepers.deaf:
            return ASLEEP
        fragments = self.spec.fragments(size_bytes)
        state = self._senders[sender]
        booking = state.latest
        receiver = self._hearers[sender][hearer]
        booking.previous_s[hearer] = receiver.last_arrival_s
        arrival_s = receiver.arrival_s(end_s, fragments, sent_once=booking.target is None)
        coverage = self._coverage
        if coverage is not None:
            ratio = coverage.model.loss_ratio(coverage.signal_dbm(sender, hearer, end_s), fragments)
            if (sender, hearer) in coverage.unheard:
                ratio = 1.0
            if ratio and draw(self._key, sender, state.packets, hearer) < ratio:
                arrival_s = LOST
        if arrival_s != LOST:
            booking.arrivals_s[hearer] = arrival_s
        elif state.uncounted:
            booking.lost_by += (hearer,)  # The packet has not started yet. `_settle` counts the loss.
        else:
            self._count_lost(sender, hearer)
        return arrival_s

    def take_queue_peak_bytes(self, sender: str) -> int:
        return self._senders[sender].queue.take_peak_bytes()

    def mark_active(self, sender: str) -> None:
        self._active.add(sender)

    def take_active(self, sender: str, now_s: float) -> bool:
        """Whether a counter of the sender has changed since the last call."""
        self.settle(now_s)
        active = sender in self._active
        self._active.discard(sender)
        return active

    def settle(self, now_s: float) -> None:
        """Count the packets that have started by `now_s`, as `LinkModel.settle` does."""
        if (self._may_lag or now_s > self.run_end_s) and now_s != self._settled_s:
            self._settled_s = now_s
            for sender in self._senders:
                self._settle(sender, now_s)

    def uncounted_until_s(self, sender: str) -> float:
        uncounted = self._senders[sender].uncounted
        return uncounted[-1].start_s if uncounted else 0.0

    def _book(self, sender: str, now_s: float, booking: Booking) -> bool:
        """Reserve the medium for a packet. Returns False if one frame exceeds the whole budget."""
        state = self._senders[sender]
        ratio = self.duty_cycle_ratio
        period_s = self._period_s
        free_s = max(now_s, state.sent_s)
        if ratio < 1.0:
            free_s = state.duty.earliest_s(free_s, 0.0, ratio, period_s)
        booking.rate_kbps = self._spec_towards(sender, booking.target).rate_kbps
        airtime_s = booking.on_air_bytes * 8e-3 / self.spec.rate_kbps
        booking.airtime_s = airtime_s = airtime_s / self._rate_ratio(sender, booking.target, free_s)
        if ratio == 1.0:
            booking.place([self._reserve(sender, now_s, free_s, airtime_s)])
        else:
            bursts_s = split_airtime_s(self.spec, booking.size_bytes, airtime_s, ratio)
            if exceeds_budget(max(bursts_s), ratio, period_s):
                return False
            booking.place([self._book_burst(sender, now_s, burst_s) for burst_s in bursts_s])
        if booking.rate_kbps != self.spec.rate_kbps and not booking.is_provisional:
            booking.is_provisional = self._may_lag = True
            state.unfinished.append(booking)
        if booking.is_provisional:
            self._await_end(sender, booking)
        return True

    def _book_burst(self, sender: str, now_s: float, burst_s: float) -> tuple[float, float]:
        """Reserve the medium as soon as the sender's duty cycle allows."""
        state = self._senders[sender]
        free_s = max(now_s, state.sent_s)
        allowed_s = state.duty.earliest_s(free_s, burst_s, self.duty_cycle_ratio, self._period_s)
        if allowed_s > free_s:
            self._held_until_s[sender] = allowed_s
        start_s, end_s = self._reserve(sender, now_s, allowed_s, burst_s)
        state.duty.book(self, now_s, start_s, burst_s, self.duty_cycle_ratio, self._period_s)
        return start_s, end_s

    def _reserve(self, sender: str, now_s: float, earliest_s: float, airtime_s: float) -> tuple[float, float]:
        """Reserve the medium at the first free time from `earliest_s` on, and return that interval."""
        start_s = self._reservations.reserve(now_s, earliest_s, airtime_s)
        self._senders[sender].sent_s = end_s = start_s + airtime_s
        if sender in self.on_busy:
            self.on_busy[sender](earliest_s, end_s)
        return start_s, end_s

    def _await_end(self, sender: str, booking: Booking) -> None:
        if self.peaks is not None:
            self.peaks.settle_at(booking.end_s, partial(self._settle, sender))

    def _settle(self, sender: str, now_s: float) -> None:
        state = self._senders[sender]
        while state.uncounted and state.uncounted[0].start_s <= now_s:
            self._count(sender, state.uncounted.popleft())
        while state.unfinished and state.unfinished[0].end_s <= now_s:
            self.mark_active(sender)
            self._count_airtime(sender, state.unfinished.popleft())

    def _count(self, sender: str, booking: Booking) -> None:
        self.mark_active(sender)
        addressees = None if booking.target is None else (booking.target,)
        self._count_addressed(sender, addressees, booking.size_bytes, booking.data)
        self.frames[sender] += 1
        self.bytes_on_air[sender] += booking.on_air_bytes
        if booking.data:
            self.data_bytes[sender] += booking.on_air_bytes
        if not booking.is_provisional:
            self._count_airtime(sender, booking)
        for hearer in booking.lost_by:
            self._count_lost(sender, hearer)

    def _count_airtime(self, sender: str, booking: Booking) -> None:
        airtime_s = booking.airtime_s - booking.counted_s
        if airtime_s < 0.0:  # It was counted in advance, before a fault raised the rate.
            return
        booking.counted_s = booking.airtime_s
        target = booking.target
        if target not in self.overhearers and target not in self._sleepers.deaf:
            self._count_addressed_s(sender, target, airtime_s)
        if target is None:
            for hearer in self._sleepers.awake:
                self._count_addressed_s(sender, hearer, airtime_s)
        self.airtime_s[sender] += airtime_s
        if self.peaks is not None:
            self.peaks.add("sent_s", airtime_s, sender)


class _Sender:
    __slots__ = ("duty", "latest", "packets", "queue", "sent_s", "uncounted", "unfinished")

    def __init__(self) -> None:
        self.queue = SendQueue()
        self.duty = DutyCycle()
        self.sent_s = 0.0
        """When its latest packet ends."""
        self.packets = 0
        self.latest = Booking(size_bytes=0, on_air_bytes=0, data=False, target="")
        self.uncounted: deque[Booking] = deque()
        """The packets that wait for the duty cycle, or beyond the run's end. They count when they start."""
        self.unfinished: deque[Booking] = deque()
        """The provisional bookings, whose airtime counts when they end."""


class _Reservations:
    """When the medium is busy: disjoint intervals in ascending order."""

    __slots__ = ("_ends_s", "_starts_s")

    def __init__(self) -> None:
        self._starts_s: list[float] = []
        self._ends_s: list[float] = []

    def reserve(self, now_s: float, earliest_s: float, length_s: float) -> float:
        """Take the first gap of `length_s` from `earliest_s` on; returns its start."""
        starts_s, ends_s = self._starts_s, self._ends_s
        past = bisect_right(ends_s, now_s)
        del starts_s[:past], ends_s[:past]
        start_s = earliest_s
        index = bisect_right(ends_s, start_s)
        # Move past each reservation that the new interval would overlap.
        while index < len(starts_s) and starts_s[index] < start_s + length_s:
            start_s = ends_s[index]
            index += 1
        if index and ends_s[index - 1] == start_s:  # Merge adjacent intervals, to keep the search short.
            ends_s[index - 1] = start_s + length_s
        else:
            starts_s.insert(index, start_s)
            ends_s.insert(index, start_s + length_s)
        return start_s


class _Hearer:
    __slots__ = ("_attempt_loss", "_common", "_delay_s", "_jitter_s", "_loss", "_random", "last_arrival_s")

    def __init__(self, spec: LinkSpec, rng: Random, key: str | None, common: CommonLoss | None) -> None:
        self._common = common
        self._random = rng.random
        self._delay_s = (spec.delay_ms - spec.jitter_ms) * 1e-3
        self._jitter_s = 2e-3 * spec.jitter_ms
        self.last_arrival_s = 0.0
        self._loss = loss_process(spec, rng, key)
        self._attempt_loss = spec.attempt_loss_ratio

    @property
    def shared_latest_loss(self) -> bool:
        """Whether the sender's latest packet fell to the loss that all its hearers share."""
        return self._common is not None and self._common.lost_latest

    def arrival_s(self, end_s: float, fragments: int, *, sent_once: bool) -> float:
        lost = self._loss is not None and self._loss.lost(fragments, end_s)
        if sent_once and self._attempt_loss:
            survival_ratio = (1.0 - self._attempt_loss) ** fragments
            if self._random() >= survival_ratio:
                lost = True
        lost_for_all = self._common is not None and self._common.lost(fragments, end_s)
        if lost or lost_for_all:
            return LOST
        arrival_s = end_s + self._delay_s + self._jitter_s * self._random()
        if arrival_s < self.last_arrival_s:  # Jitter does not reorder packets.
            return self.last_arrival_s
        self.last_arrival_s = arrival_s
        return arrival_s
