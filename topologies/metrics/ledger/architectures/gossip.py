"""Explains the delays of `gossip`: pacing, and the window for the parts of a large item."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from functools import cached_property
from math import inf

from edge.gossip.config import ANNOUNCE_SLOWEST, ANNOUNCE_TURNS, CONTROL_BYTES, GossipConfig, window_parts_for
from topologies.metrics.ledger.architectures.base import FULL_RATIO, Architecture, Wait
from topologies.metrics.ledger.causes import DelayClaim, Finding
from topologies.metrics.ledger.reachability import spec_of
from topologies.metrics.ledger.routes import Routes
from topologies.metrics.records.trace_data import TraceData
from underlay.links.link import LinkSpec

_GOSSIP = GossipConfig(neighbours=())

_CATCH_UP_S = 30.0
"""The time that is allowed for fetching what a device has missed. It is an assumption."""
_PACING_SHARE = 0.25
"""Pacing is blamed for this share of a wait, so that a cause which explains most of the wait outranks it."""


class Gossip(Architecture):
    """Neighbours pass observations on. A large one is announced, and then pulled in parts."""

    retries = True
    finds_detours = True

    def __init__(self, trace: TraceData, routes: Routes) -> None:
        super().__init__(trace, routes)
        # `patience_s` is how long an outage can still delay deliveries after its end. A device notices that
        # the route works again at its next retry or announcement, and then has to fetch what it missed.
        announce_s = self.options.get("announce_interval_s") or ANNOUNCE_TURNS * self._longest_turn_s()
        retry_s = self.options.get("retry_max_s", _GOSSIP.retry_max_s)
        self.patience_s = max(retry_s, ANNOUNCE_SLOWEST * announce_s) + _CATCH_UP_S
        self.repair_timer_s = self.options.get("graft_timeout_s") or _GOSSIP.graft_timeout_s
        self._part_bytes = self.options.get("part_bytes") or _GOSSIP.part_bytes
        self._bytes_per_s = self._per_s(
            sum(observation.size_bytes for observation in trace.counted.made.values())
        )

    @cached_property
    def hop_by_hop(self) -> bool:
        return True

    def claims(self, wait: Wait) -> Iterator[DelayClaim]:
        if wait.case.size_bytes > self._part_bytes:
            yield from self._window_claims(wait)
        for device in wait.route.hosts:
            if wait.count(self.trace.sightings.paced_s.get(device, ())):
                yield DelayClaim(_PACING_SHARE * wait.seconds, Finding("paced", device))

    def _window_claims(self, wait: Wait) -> Iterator[DelayClaim]:
        """One claim for each link on which the window limits the transfer of a large item."""
        case, route, _ = wait
        part_bytes = self._part_bytes
        for link in route.forward.values():
            round_trip_s = 2e-3 * link.delay_ms
            part_s = 8e-3 * part_bytes / (link.rate_kbps or inf)
            queue_parts = dict(link.other_keys).get("queue_bytes", LinkSpec().queue_bytes) / part_bytes
            window = self.options.get("window_parts") or window_parts_for(round_trip_s, part_s, queue_parts)
            # The window is the limit if sending all of it takes clearly less than a round trip.
            if window * part_s < FULL_RATIO * round_trip_s:
                # Every observation crosses every edge of the tree, so all share the window.
                size_bytes = max(case.size_bytes, self._bytes_per_s * wait.seconds)
                yield DelayClaim(
                    size_bytes / (window * part_bytes) * round_trip_s, Finding("windows", case.source)
                )

    def round_trips(self, wait: Wait) -> int:
        """One round trip for a large item, which is announced and then pulled.

        None is needed for a small one.
        """
        return 1 if wait.case.size_bytes > self._part_bytes else 0

    def must_listen(self, device: str) -> bool:
        return device not in self.trace.schedule.sleepers

    def _longest_turn_s(self) -> float:
        """Estimate the longest turn from the manifest, as the planner's `gossip_media` does.

        A *turn* is the time in which each member of a channel can send one control frame. Under a duty
        cycle, it lasts at least for the frame and the pause after it.
        """
        links = self.trace.manifest.links
        members: defaultdict[str, set[str]] = defaultdict(set)
        for link in links:
            if link.channel:
                members[link.name].update((link.a, link.b))
        turns_s: list[float] = []
        for link in links:
            spec = spec_of(link)
            frames_per_turn = max(len(members[link.name]), 1 / spec.pacing_ratio)
            turns_s.append(frames_per_turn * spec.airtime_s(CONTROL_BYTES))
        return max(turns_s, default=0.0)
