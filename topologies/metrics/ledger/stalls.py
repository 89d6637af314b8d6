"""Finds the periods in which storage was unavailable, from a run's trace.

Storage is unavailable while any of these holds:

1. Writes *stall*: observations wait at the sink, and no write succeeds for longer than a threshold.
2. A group that holds keys has no leader. A quick handover does not count.
3. No gateway runs.

A long wait alone is no stall, because a store that works through a backlog is slow but available. So the
time in which observations wait is cut at each successful write, and only pieces above the threshold count.
Time in which a gateway's rate limit holds an observation back is not counted as waiting.

The threshold is five times the latency of a quick write, but from 0.2 to 1 s. Slow links to the storage hosts
raise the upper bound.

For example, quick writes take 10 ms, so the threshold is 0.2 s. Two observations wait:

    observation   reaches the sink   is stored
    cam1:5        10.0 s             13.0 s
    cam2:5        11.0 s             13.1 s

The time from 10.0 to 13.1 s is cut at 13.0 s. The first piece is a stall of 3 s, and the second is too short.
Had other writes succeeded every 0.1 s meanwhile, there would be no stall, except in a sharded store.
There, each source is judged by its own writes, because one shard can fail while the others work.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import pairwise, permutations
from math import inf
from operator import attrgetter

from topologies.metrics.failures.losses import lost_observations
from topologies.metrics.ledger.outage_index import OutageIndex, stops
from topologies.metrics.ledger.ownership import Ownership
from topologies.metrics.ledger.rate_limits import RateLimits
from topologies.metrics.records.trace_data import TraceData
from topologies.metrics.timeliness.delivery import percentile
from underlay.faults.verb import Pair
from underlay.support.intervals import Period, gaps, union, within
from underlay.tracing.trace import NODES

STALL_S_MIN = 0.2
STALL_S_MAX = 1.0
STALL_FACTOR = 5.0
"""A stall is a time without a successful write, of five times a quick write's latency within these bounds."""
WRITE_ROUND_TRIPS = 3
"""The round trips of a write: one to the leader, and up to two to a replica.

On slow links, the stall threshold may therefore exceed `STALL_S_MAX`.
"""


class Stalls:
    """The periods in which storage was unavailable: writes waited and none succeeded, or no gateway ran.

    The time in which a group has no leader counts too, whether or not a write falls into it.

    Attributes:
        given_s: by id, when each observation that is bound for storage first reached the sink.
        slowest: the link of a storage host with the longest delay, or None without a tier.
        write_s: the time that such links add to a write.
        quick_s: the time that the quickest tenth of the writes take, or None without any.
        stall_s: the wait without any success that counts as a stall.
        rate_limits: when gateways held writes back on purpose, which is no stall.
        leaderless: the periods without a leader that overlap the measurement window.
        answered_s: by the start of each stall of writes, the time of the last success before it.
        periods: the stalls of the whole run, each with its full length.
        measured: their parts within the measurement window.
    """

    def __init__(self, trace: TraceData, outage_index: OutageIndex) -> None:
        self._trace = trace
        self._outage_index = outage_index
        manifest = trace.manifest
        self.given_s = {
            id_: arrived_s
            for id_ in trace.arrived
            if (arrived_s := trace.reached_sink_s(id_)) is not None and id_ not in trace.elsewhere
        }
        stored_s = trace.stored
        waits_s = [
            stored_s[id_] - t_s
            for id_, t_s in self.given_s.items()
            if stored_s.get(id_, inf) < manifest.stop_s
        ]
        hosts = {device.name for device in manifest.devices if device.role == "storage"}
        links = [link for link in manifest.links if link.a in hosts or link.b in hosts]
        self.slowest = max(links, key=attrgetter("delay_ms"), default=None)
        # The factor 2e-3 turns a one-way delay in milliseconds into a round trip in seconds.
        self.write_s = WRITE_ROUND_TRIPS * 2e-3 * self.slowest.delay_ms if self.slowest else 0.0
        self.quick_s = percentile(sorted(waits_s), 0.1)
        # The threshold's upper bound leaves a write twice the time that the links need to carry it.
        largest_bytes = max((sensor.size_bytes for sensor in trace.schedule.sensors), default=0)
        rate_kbps = min((link.rate_kbps or inf for link in links), default=inf)
        sending_s = WRITE_ROUND_TRIPS * largest_bytes * 8e-3 / rate_kbps
        longest_s = max(STALL_S_MAX, 2 * self.write_s, 2 * sending_s)
        if self.quick_s is None:
            self.stall_s = longest_s
        else:
            self.stall_s = min(max(STALL_FACTOR * self.quick_s, STALL_S_MIN), longest_s)
        self.rate_limits = RateLimits(trace)
        self._successes_s = sorted(stored_s.values())
        self.leaderless = union(self._leaderless())
        stalled = dict(self._stalled(outage_index))
        self.answered_s = {start_s: answered_s for (start_s, _), answered_s in stalled.items()}
        periods = [*stalled, *self._without_gateway(outage_index)]
        if self.given_s:
            periods += self.leaderless
        elif trace.is_finishing:  # Nothing is meant for storage.
            periods = []
        self.periods = union(periods)
        self.measured = within(self.periods, manifest.warmup_s, manifest.stop_s)

    def last_success_s(self, t_s: float) -> float:
        return _latest_s(self._successes_s, t_s)

    def _stalled(self, outage_index: OutageIndex) -> Iterator[tuple[Period, float]]:
        """The periods in which observations waited and no write succeeded, each with the previous success.

        A sharded store is judged for each source separately, because a source's observations go to one shard.
        """
        trace, manifest = self._trace, self._trace.manifest
        lost_s = lost_observations(trace) or {}
        sharded = manifest.storage == "sharded"
        waits: defaultdict[str, list[Period]] = defaultdict(list)
        successes_s: defaultdict[str, list[float]] = defaultdict(list)
        for id_, given_s in self.given_s.items():
            queue = ""  # shared by all sources
            if sharded:
                source, _, _ = id_.rpartition(":")
                queue = source
            stored_s = trace.stored.get(id_, inf)
            successes_s[queue].append(stored_s)
            if stored_s - given_s > self.stall_s:
                # A wait also ends when the observation is lost, or the sink restarts without it.
                if manifest.storage == "sink":
                    forgotten_s = trace.next_start_s(manifest.sink, given_s)
                else:
                    forgotten_s = inf
                until_s = min(stored_s, lost_s.get(id_, inf), forgotten_s, manifest.duration_s)
                since_s = self._writable_s(id_, outage_index)
                if since_s < until_s:
                    waits[queue] += gaps(self.rate_limits.periods_of(id_), since_s, until_s)
        for queue, periods in waits.items():
            times_s = sorted(successes_s[queue])
            for start_s, end_s in union(periods):
                # Cut the waiting period at each success. Every piece that is still long enough is a stall.
                inside_s = times_s[bisect_right(times_s, start_s) : bisect_right(times_s, end_s)]
                for from_s, to_s in pairwise([start_s, *inside_s, end_s]):
                    if to_s - from_s > self.stall_s:
                        yield (from_s, to_s), _latest_s(times_s, from_s)

    def _writable_s(self, id_: str, outage_index: OutageIndex) -> float:
        """When an observation began to wait for storage.

        Of several gateways, the first to receive it may only keep a spare copy. While all are healthy, it
        then waits for the network to reach the responsible one.
        """
        trace = self._trace
        given_s = self.given_s[id_]
        gateways = sorted(trace.manifest.sinks)
        if len(gateways) == 1 or not trace.custody.spooled:
            return given_s
        places: list[str | Pair] = [*gateways, *permutations(gateways, 2)]
        for place in places:
            if any(outage_index.at(place).during(given_s, given_s + self.stall_s)):
                return given_s
        return min(trace.custody.spooled.get(id_, {}).values(), default=inf)

    def _leaderless(self) -> Iterator[Period]:
        """The periods in which a group had keys but no leader, if they overlap the measurement window."""
        trace, manifest = self._trace, self._trace.manifest
        ownership = Ownership(trace) if trace.schedule.changes else None
        for group in sorted(trace.groups):
            without_keys = ownership.without_keys(group) if ownership else []
            for leaderless in self.without_leader(group):
                for period in gaps(without_keys, *leaderless):
                    if within([period], manifest.warmup_s, manifest.stop_s):
                        yield period

    def without_leader(self, group: str) -> list[Period]:
        """When a group had no leader, after its first election.

        Only a paused leader can resume without a new election.
        """
        periods = []
        # A last entry at the end of the run closes the final term.
        terms = [*self._trace.leaders.get(group, ()), (self._trace.manifest.duration_s, "")]
        for (start_s, leader), (end_s, _) in pairwise(terms):
            if not leader:
                if end_s - start_s > self.stall_s:  # A quick handover is no outage.
                    periods.append((start_s, end_s))
                continue
            for outage in self._outage_index.at(leader).during(start_s, end_s):
                if stops(outage, NODES) and outage.start_s >= start_s:
                    resumed_s = outage.until(end_s) if outage.kind == "pause" else end_s
                    periods.append((outage.start_s, resumed_s))
        return union(periods)

    def _without_gateway(self, outage_index: OutageIndex) -> list[Period]:
        """The periods in which all gateways were down at once."""
        end_s = self._trace.manifest.duration_s
        running = []
        for sink in sorted(self._trace.manifest.sinks):
            down = (
                (outage.start_s, outage.until(end_s))
                for outage in outage_index.at(sink).outages
                if stops(outage, NODES)
            )
            running += gaps(union(down), 0.0, end_s)
        return gaps(union(running), 0.0, end_s)


def _latest_s(times_s: Sequence[float], until_s: float) -> float:
    """The last of the sorted times up to `until_s`, or 0 if there is none."""
    count = bisect_right(times_s, until_s)
    return times_s[count - 1] if count else 0.0
