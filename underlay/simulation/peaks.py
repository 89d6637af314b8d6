"""Finds the seconds of heavy load or loss, which get their own records (`underlay.tracing.usage_grid`)."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from itertools import compress, count
from math import inf
from operator import attrgetter, ne

from underlay.access.contention import AccessUsage
from underlay.links.link import LinkModel
from underlay.network import Network
from underlay.simulation.host import Host
from underlay.simulation.media import LinkHop
from underlay.tracing.trace import Event, LinkUsage
from underlay.tracing.usage_grid import BUSY_S, PeakCounter, UsagePeak

_LINK_TOTALS = attrgetter("airtime_s", "lost", "queue_dropped")
_ZERO_HOST_TOTALS = (0.0, 0.0, 0)
_ZERO_LINK_TOTALS = (0.0, 0, 0)


class LinkPeaks:
    """Finds peaks on links by comparing running totals, which is far cheaper than making usage records.

    `used` lists the hops that have a model, and grows during the run.
    """

    def __init__(self, used: Sequence[LinkHop]) -> None:
        self._hops = used
        self._models: list[LinkModel] = []
        self._limited: dict[LinkModel, None] = {}
        """The models that ever had a duty cycle. Any frame may exhaust it, so any frame is a peak."""
        self._before: list[tuple[float, int, int]] = []

    def refresh(self) -> None:
        """Notice new models and changed specs."""
        self._models = [hop.model for hop in self._hops if hop.model is not None]
        self._limited |= {model: None for model in self._models if model.spec.duty_cycle_ratio < 1}
        new_models = len(self._models) - len(self._before)
        self._before += [_ZERO_LINK_TOTALS] * new_models

    def next_uncounted_s(self) -> float:
        """When the next packet that waits for a link's duty cycle starts; inf if none waits."""
        return min((model.next_uncounted_s() for model in self._limited), default=inf)

    def take(self, now_s: float) -> Iterator[UsagePeak]:
        if len(self._models) < len(self._hops):
            self.refresh()
        for model in self._limited:
            model.settle(now_s)
        before = self._before
        totals = list(map(_LINK_TOTALS, self._models))
        self._before = totals
        for index in _changed_indexes(totals, before):
            total_sent_s, total_lost, total_dropped = totals[index]
            old_sent_s, old_lost, old_dropped = before[index]
            sent_s = total_sent_s - old_sent_s
            lost = total_lost - old_lost
            dropped = total_dropped - old_dropped
            busy = sent_s >= BUSY_S or self._models[index] in self._limited
            if busy or lost or dropped:
                hop = self._hops[index]
                names = hop.link.name, hop.source, hop.target
                usage = LinkUsage(*names, airtime_s=round(sent_s, 9), lost=lost, queue_dropped=dropped)
                yield from _of_link(usage, busy)


class ChannelPeaks:
    """Finds peaks on channels. If the senders together keep a channel busy, each of them is recorded."""

    def __init__(self, network: Network) -> None:
        self._limited = {
            channel.name: BUSY_S
            for channel in network.channels
            if min(channel.duty_cycle_ratio, channel.spec.duty_cycle_ratio) < 1
        }
        """A channel with a duty cycle counts as busy with any frame."""

    def of(self, records: Sequence[Event]) -> Iterator[UsagePeak]:
        """The peaks among the channels' records of one second."""
        work_s: defaultdict[str, float] = defaultdict(float, self._limited)
        for record in records:
            if isinstance(record, LinkUsage):
                work_s[record.link] += record.airtime_s
            elif isinstance(record, AccessUsage):
                # `LinkUsage` has the airtime, so add only the rest of the sending time.
                work_s[record.channel] += max(0.0, record.sending_s - record.airtime_s)
        for record in records:
            if isinstance(record, LinkUsage):
                busy = work_s[record.link] >= BUSY_S
                if busy or record.lost or record.queue_dropped:
                    yield from _of_link(record, busy)
            elif isinstance(record, AccessUsage):
                yield from _peak("collisions", record.collisions, record.channel, record.source)
                if work_s[record.channel] >= BUSY_S:
                    yield from _peak("sending_s", record.sending_s, record.channel, record.source)


class HostPeaks:
    """Finds peaks on devices by comparing running totals.

    Only devices on which messages cost processor time have usage records.
    """

    def __init__(self) -> None:
        self._before: dict[Host, tuple[float, float, int]] = {}

    def restart(self) -> None:
        """Reset the previous totals. Call this after the hosts' counters were reset."""
        self._before.clear()

    def take(self, active: Iterable[Host]) -> Iterator[UsagePeak]:
        for host in active:
            old_processor_s, old_disk_s, old_dropped = self._before.get(host, _ZERO_HOST_TOTALS)
            self._before[host] = host.spent()
            total_processor_s, total_disk_s, total_dropped = self._before[host]
            processor_s = total_processor_s - old_processor_s
            disk_s = total_disk_s - old_disk_s
            dropped = total_dropped - old_dropped
            if processor_s >= BUSY_S:
                yield UsagePeak("processor_s", (host.name,), round(processor_s, 6))
            if disk_s >= BUSY_S and host.service_s:
                yield UsagePeak("disk_s", (host.name,), round(disk_s, 6))
            if dropped > 0 and host.service_s:
                yield UsagePeak("dropped", (host.name,), dropped)


def _changed_indexes(new: Iterable[object], old: Iterable[object]) -> Iterator[int]:
    """The positions at which two sequences differ. It runs every second, so it avoids a loop in Python."""
    differs = map(ne, new, old)
    return compress(count(), differs)


def _of_link(usage: LinkUsage, busy: bool) -> Iterator[UsagePeak]:
    if busy or usage.queue_dropped:
        yield from _peak("sent_s", usage.airtime_s, usage.link, usage.source, usage.target)
        yield from _peak("received_s", usage.received_s, usage.link, usage.target)
    yield from _peak("lost", usage.lost, usage.source, usage.target)
    yield from _peak("queue_dropped", usage.queue_dropped, usage.source, usage.target)


def _peak(counter: PeakCounter, amount: float, *of: str) -> tuple[UsagePeak, ...]:
    """One peak, or none if the amount is 0."""
    if not amount:
        return ()
    return (UsagePeak(counter, of, amount),)
