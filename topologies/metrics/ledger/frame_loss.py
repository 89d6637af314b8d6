"""Finds the hop that lost frames, and why it lost them. `obstacles` explains the terms.

The trace counts lost frames and collisions for each second. A frame is lost either in a collision, or on the
hop itself, for example because its signal is weak.

Collisions are often only a symptom. A channel may be *overloaded*: it could not carry the observations even
if each were sent only once. Or a sender may be *hidden*: another sender cannot hear it, so both send at once.
In these cases the finding names the deeper cause.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import Counter, defaultdict
from collections.abc import Hashable, Iterable
from functools import cache, cached_property
from itertools import accumulate, pairwise
from math import ceil, inf

from topologies.manifest import LinkInfo
from topologies.metrics.failures.outages import Outage
from topologies.metrics.ledger.causes import Finding, by_fault, on_hop
from topologies.metrics.ledger.flows import Case
from topologies.metrics.ledger.outage_index import Timeline
from topologies.metrics.ledger.reachability import mean_loss_ratio, spec_of
from topologies.metrics.ledger.resources import Resource
from topologies.metrics.ledger.routes import Routes
from topologies.metrics.records.trace_data import TraceData
from underlay.faults import CorruptFrames, Degrade
from underlay.faults.verb import Pair
from underlay.radio.access_rules import lorawan_factor
from underlay.support.intervals import Period, within

_STRAY_FRAMES = 2
_SLOWED_SHARE_MIN = 0.25
"""The share of a channel's airtime from which slowed senders are blamed for its saturation."""


class FrameLoss:
    """Explains lost frames from the counters of a trace."""

    def __init__(self, trace: TraceData, routes: Routes) -> None:
        self._trace = trace
        self._routes = routes
        self._sums: dict[tuple[str, Hashable], tuple[list[int], list[float]]] = {}
        self._charged: defaultdict[Pair, set[str]] = defaultdict(set)
        self._channels_with_retries = {usage.channel for usage in trace.access.values() if usage.retries}
        self._overloaded_after = cache(self._find_overloaded_after)
        self._has_hidden_sender = cache(self._find_hidden_sender)
        self.slow_pairs = cache(self._find_slow_pairs)

    def loss(self, hops: Iterable[Pair], start_s: float, end_s: float) -> Finding | None:
        """The hop that lost the most frames in a period."""
        lost = {hop: self.count("lost", hop, start_s, end_s) for hop in hops}
        if not any(lost.values()):
            return None
        hop = max(lost, key=lost.__getitem__)
        if self._collided(hop, start_s, end_s):
            return self.collision(hop, start_s, end_s)
        return self.lost_on(hop, start_s, end_s)

    def is_stray(self, finding: Finding, start_s: float, end_s: float) -> bool:
        """Whether a finding rests on no more lost frames than a healthy link has in a period."""
        return finding.cause == "air" and self.count("lost", finding.devices, start_s, end_s) <= _STRAY_FRAMES

    def charge_loss(self, case: Case, hops: Iterable[Pair], until_s: float) -> Finding | None:
        """Blame a lost observation on a hop. A hop is blamed for at most one observation per lost frame."""
        chargeable_hops = [
            hop
            for hop in hops
            if case.id in self._charged[hop]
            or len(self._charged[hop]) < self.count("lost", hop, 0.0, until_s)
        ]
        # Prefer frames that were lost during the wait to those that were lost earlier in the run.
        for start_s in (case.made_s, 0.0):
            lost = {hop: self.count("lost", hop, start_s, until_s) for hop in chargeable_hops}
            if any(lost.values()):
                hop = max(lost, key=lost.__getitem__)
                self._charged[hop].add(case.id)
                return self.loss([hop], start_s, until_s)
        return None

    def _collided(self, hop: Pair, start_s: float, end_s: float) -> bool:
        """Whether the sender had collisions in a period, and they cost it more than the hop's own loss."""
        medium = self._routes.reachability.media[hop]
        sender, _ = hop
        usage = self._trace.access.get((medium.name, sender))
        if usage:
            # A link's loss is what remains after retries, so repaired collisions do not count.
            unrepaired = max(usage.abandoned, usage.collisions - usage.retries)
            if unrepaired < mean_loss_ratio(medium) * (usage.transmissions - usage.retries):
                return False
        return self._found_busy(hop) or bool(self.count("collisions", (medium.name, sender), start_s, end_s))

    def _found_busy(self, hop: Pair) -> bool:
        """Whether the sender's main problem was a busy channel, which made it drop frames without sending."""
        medium = self._routes.reachability.media[hop]
        sender, _ = hop
        usage = self._trace.access.get((medium.name, sender))
        return usage is not None and usage.abandoned > 2 * max(usage.retries, usage.collisions)

    def collision(self, hop: Pair, start_s: float, end_s: float) -> Finding:
        """The finding for a collision on a hop.

        If the channel is too slow for the observations anyway, the overload is blamed and not the collisions.
        """
        medium = self._routes.reachability.media[hop]
        channel = self._overloaded_after(hop)
        if channel:
            keys = self._routes.resources.relieving_keys(channel)
            return Finding("channel", channel.name, keys=keys, devices=channel.devices)
        slowed = self._filled_by_fault(hop, start_s, end_s)
        if slowed:
            return slowed
        table = self._routes.resources.spec_keys.table_of(medium)
        keys = ("sensor.period_s", *channel_keys(table, "access"))
        if medium.loss_ratio:
            keys = (*keys, f"{self._pair_table(medium) or table}.loss_ratio")
        sender, receiver = hop
        if self._found_busy(hop):
            return Finding("busy-channel", sender, keys=keys)
        if self._has_hidden_sender(hop):
            return Finding("hidden-terminals", receiver, keys=keys)
        return Finding("collisions", sender, keys=keys)

    def _filled_by_fault(self, hop: Pair, start_s: float, end_s: float) -> Finding | None:
        """The finding for a hop whose channel was saturated by the long frames of a slowed pair."""
        resources = self._routes.resources
        for device in hop:
            channel = Resource("channel", device, self._routes.reachability.media[hop].name)
            # Saturation is known only by the second.
            if not within(resources.at_limit.get(channel, []), start_s - 1, end_s):
                continue
            faults = tuple(self.slow_pairs(channel).during(start_s, end_s))
            if faults:
                fault_tables = (table for fault in faults for table in fault.tables)
                keys = (*fault_tables, *resources.relieving_keys(channel))
                return Finding("channel", channel.name, faults, keys, devices=channel.devices)
        return None

    def lost_on(self, hop: Pair, start_s: float, end_s: float, reason: str = "") -> Finding:
        """The cause of a lost frame: a fault that at least doubled the hop's loss, or else the hop.

        If the trace has the frame's `reason`, that decides between corruption and loss.
        """
        sender, receiver = hop
        medium = self._routes.reachability.media[hop]
        outage_index = self._routes.outage_index
        usual_ratio = mean_loss_ratio(medium)
        for outage in outage_index.at(hop).during(start_s, end_s):
            match outage_index.verb(outage), reason:
                case CorruptFrames(), "corrupted":
                    return by_fault(outage)
                case CorruptFrames(ratio=ratio), "" if ratio >= usual_ratio:
                    return by_fault(outage)
                case Degrade(changes={"loss_ratio": ratio}), "" | "loss" if ratio > 2 * usual_ratio:
                    return by_fault(outage)
        table = self._routes.resources.spec_keys.table_of(medium)
        keys = signal_keys(self._routes, medium)
        if medium.measured_loss:
            keys = ("network.file",)
        elif self._pair_table(medium):
            keys = (f"{self._pair_table(medium)}.loss_ratio",)
        elif sender in medium.pair_senders:
            keys = channel_keys(table, "pair")
        elif medium.loss_ratio or not medium.channel:
            keys = (f"{table}.loss_ratio",)
        gateways = self._trace.reception.gateways[medium.name]
        if len(gateways) > 1 and receiver in gateways:
            return Finding("no-gateway", sender, keys=keys)
        return on_hop("air", hop, *keys)

    def _pair_table(self, medium: LinkInfo) -> str | None:
        return self._trace.schedule.pair_tables.get(medium.a, {}).get(medium.b)

    def _find_hidden_sender(self, hop: Pair) -> bool:
        """Whether the sender cannot sense most of the other colliding traffic at its receiver.

        This matters only with carrier sense. ALOHA, which never retries, collides either way.
        """
        sender, receiver = hop
        graph = self._routes.reachability
        medium = graph.media[hop]
        if medium.name not in self._channels_with_retries:
            return False
        retries = {}
        for peer in graph.sensed_by(receiver, medium):  # set order: the counts are only summed
            usage = self._trace.access.get((medium.name, peer))
            if usage and peer not in hop:
                retries[peer] = usage.retries
        hidden_retries = sum(
            count for peer, count in retries.items() if not graph.senses(sender, peer, medium)
        )
        return 2 * hidden_retries > sum(retries.values())

    def _find_overloaded_after(self, hop: Pair) -> Resource | None:
        """Find where the hop's channel is overloaded: at the hop, around its receiver, or towards the sink.

        ALOHA is left out. Its senders never wait for the channel, and may use several frequencies.
        """
        graph = self._routes.reachability
        name = self._routes.reachability.media[hop].name
        usages = (usage for usage in self._trace.access.values() if usage.channel == name)
        if not any(usage.retries or usage.abandoned for usage in usages):
            return None
        sender, receiver = hop
        onward = graph.route(receiver, self._trace.manifest.sink, -inf)
        for device in (sender, receiver, *onward, *graph.neighbours[receiver]):
            channel = Resource("channel", device, name)
            if channel in self._routes.resources.at_limit and self._is_overloaded(channel):
                return channel
        return None

    def _is_overloaded(self, channel: Resource) -> bool:
        peers = self._routes.reachability.neighbours.get(channel.device, ())
        return sum(self._bare_loads[channel.channel, sender] for sender in (channel.device, *peers)) >= 1

    def is_jammed(self, channel: Resource, start_s: float, end_s: float) -> bool:
        """Whether hidden senders collided at a device, on a channel that could carry the observations."""
        peers = self._routes.reachability.neighbours.get(channel.device, ())
        if self._is_overloaded(channel):
            return False
        for peer in peers:
            hop = (peer, channel.device)
            if not self._has_hidden_sender(hop) or self._overloaded_after(hop):
                continue
            if self._collided(hop, start_s, end_s):
                return True
        return False

    def _find_slow_pairs(self, channel: Resource) -> Timeline:
        """The faults that slowed pairs on a channel, and so took airtime from the other members too.

        A pair that is far away or nearly idle takes little. Airtime is recorded by sender and not by pair,
        so the faults count if the senders that they slowed used a large share of it.
        """
        outage_index = self._routes.outage_index
        senders = self._routes.resources.senders_at(channel)
        slowed: dict[Outage, set[str]] = {}
        for outage in outage_index.all.outages:
            verb = outage_index.verb(outage)
            if isinstance(verb, Degrade):
                medium = self._routes.reachability.media.get((verb.a, verb.b))
                ends = senders.intersection((verb.a, verb.b))
                if ends and medium and medium.name == channel.channel and takes_capacity(verb, medium):
                    slowed[outage] = ends

        def airtime_s(devices: set[str], period: Period) -> float:
            keys = ((channel.channel, device, "*") for device in sorted(devices))
            return sum(self.count("sent_s", key, *period) for key in keys)

        @cache
        def mattered(period: Period) -> bool:
            ends = {end for outage in candidates.during(*period) for end in slowed[outage]}
            return airtime_s(ends, period) >= _SLOWED_SHARE_MIN * airtime_s(senders, period)

        candidates = Timeline(slowed)
        end_s = self._trace.manifest.duration_s
        return Timeline(outage for outage in slowed if mattered((outage.start_s, outage.until(end_s))))

    @cached_property
    def _bare_loads(self) -> defaultdict[tuple[str, str], float]:
        """By medium and sender: the share of the time that sending each observation once would take."""
        manifest, graph = self._trace.manifest, self._routes.reachability
        counts = Counter(
            (observation.source, observation.size_bytes) for observation in self._trace.counted.made.values()
        )
        loads: defaultdict[tuple[str, str], float] = defaultdict(float)
        for (source, size_bytes), count in counts.items():
            per_s = count / (manifest.stop_s - manifest.warmup_s)
            for sender, receiver in pairwise(graph.route(source, manifest.sink, -inf)):
                medium = graph.media[sender, receiver]
                loads[medium.name, sender] += per_s * spec_of(medium).airtime_s(size_bytes)
        return loads

    def count(self, counter: str, key: Hashable, start_s: float, end_s: float) -> float:
        """Sum a per-second counter of the trace, such as `lost`, over a period."""
        series = getattr(self._trace.series.by_second, counter).get(key)
        if not series:
            return 0.0
        # Cache running totals, so that the sum over any period is the difference of two of them.
        if (counter, key) not in self._sums:
            seconds = sorted(series)
            self._sums[counter, key] = seconds, [0.0, *accumulate(map(series.__getitem__, seconds))]
        seconds, sums = self._sums[counter, key]
        return sums[bisect_right(seconds, ceil(end_s))] - sums[bisect_left(seconds, start_s)]


def takes_capacity(fault: Degrade, medium: LinkInfo) -> bool:
    """Whether a fault reduces a medium's capacity. A `degrade` can also improve a link."""
    changes = fault.changes
    rate_kbps = medium.rate_kbps or inf
    return bool(
        changes.get("rate_kbps", rate_kbps) < rate_kbps
        or changes.get("overhead_bytes", 0) > medium.overhead_bytes
    )


def signal_keys(routes: Routes, medium: LinkInfo) -> tuple[str, ...]:
    """The spec keys that would extend a medium's range."""
    table = routes.resources.spec_keys.table_of(medium)
    if lorawan_factor(medium.profile):
        return channel_keys(table, "spreading_factors", "signal.tx_power_dbm")
    return channel_keys(table, "signal.tx_power_dbm")


def channel_keys(table: str, *names: str) -> tuple[str, ...]:
    """Keys that only a channel has. A `[[link]]` lacks them, even if its profile puts it on a channel."""
    if table.startswith("link["):
        return ()
    return tuple(f"{table}.{name}" for name in names)
