"""Drives one channel in virtual time. There is no IP layer, so that frames have the published sizes."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import combinations
from math import inf
from random import Random

from underlay.access.contention import ContendedChannel
from underlay.event_queue import EventQueue
from underlay.links.link import LinkSpec
from underlay.network import Channel, hearer_rng
from underlay.radio.access_rules import Access
from underlay.radio.coverage import Coverage

HUB = "hub"


class Cell:
    """Senders named "0", "1", ... around a hub. If they are `hidden`, they hear only the hub."""

    def __init__(
        self,
        senders: int,
        spec: LinkSpec,
        access: Access,
        *,
        hidden: bool = False,
        coverage: Coverage | None = None,
        seed: int = 1,
    ) -> None:
        self.senders = [str(number) for number in range(senders)]
        pairs = [(sender, HUB) for sender in self.senders]
        if not hidden:
            pairs += combinations(self.senders, 2)
        channel = Channel("air", spec, tuple(pairs), access=access)
        self.events = EventQueue()
        self.channel = ContendedChannel(channel, self.events, coverage, str(seed))
        self.fates: list[tuple[str, float]] = []
        """Each packet's sender and arrival time, which is negative if it did not arrive."""
        self._random = Random(seed)
        for sender in self.senders:
            self.channel.add_hearer(sender, HUB, hearer_rng(seed, channel, sender, HUB))

    @property
    def delivered(self) -> int:
        return sum(arrival_s >= 0.0 for _, arrival_s in self.fates)

    def send(self, sender: str, size_bytes: int) -> None:
        self.channel.send(
            sender, HUB, size_bytes, True, lambda fates: self.fates.append((sender, fates[HUB]))
        )

    def play(self, packets: Iterable[tuple[float, str]], size_bytes: int) -> float:
        """Send at these times from these senders. Returns the share that arrives."""
        for time_s, sender in sorted(packets):
            self.events.run_until(time_s)
            self.send(sender, size_bytes)
        while self.events.next_s < inf:
            self.events.run_until(self.events.next_s)
        return self.delivered / len(self.fates)

    def poisson(self, period_s: float, packets: int, size_bytes: int) -> float:
        """Like `play`, at random times. `period_s` is each sender's mean, and `packets` is the total."""
        span_s, random = period_s * packets / len(self.senders), self._random
        return self.play(
            ((random.uniform(0, span_s), random.choice(self.senders)) for _ in range(packets)), size_bytes
        )

    def saturate(self, packets: int, size_bytes: int) -> float:
        """Keep all senders busy for that many packets. Returns the throughput in kbit/s."""
        for sender in self.senders:
            self.send(sender, size_bytes)
        for done in range(packets):
            while len(self.fates) <= done:
                self.events.run_until(self.events.next_s)
            self.send(self.fates[done][0], size_bytes)
        return self.delivered * size_bytes * 8e-3 / self.events.now
