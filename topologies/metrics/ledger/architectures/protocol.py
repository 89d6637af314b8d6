"""Explains the delays of a user's protocol by how long each device held an observation."""

from __future__ import annotations

from collections.abc import Iterator
from functools import cached_property
from itertools import pairwise
from math import inf

from topologies.metrics.ledger.architectures.base import Architecture, Wait
from topologies.metrics.ledger.causes import DelayClaim, Finding
from topologies.metrics.ledger.flows import Case
from topologies.metrics.ledger.routes import Host, Leg


class Protocol(Architecture):
    """A user's protocol. Its rules are unknown, but the trace says which devices had an observation."""

    @cached_property
    def hop_by_hop(self) -> bool:
        tracks = self.trace.sightings.tracks.values()
        transfers = {(came.sender, device) for track in tracks for device, came in track.came.items()}
        return bool(transfers) and all(hop in self.routes.reachability.media for hop in transfers)

    def ends(self, case: Case) -> tuple[str, ...]:
        """In a protocol that finishes observations, one is bound for wherever it was last sent."""
        track = self.trace.sightings.tracks.get(case.id)
        if track and self.trace.finished and self.trace.reached_sink_s(case.id) is None:
            return tuple(track.unanswered) or (max(track.reached_s, key=track.reached_s.__getitem__),)
        return super().ends(case)

    def legs(self, case: Case) -> tuple[Leg, ...]:
        path = self._path(case)
        if not path:
            return super().legs(case)
        track = self.trace.sightings.tracks[case.id]
        until_s = case.made_s + case.deadline_s
        times_s = [*(min(track.reached_s[device], until_s) for device in path), until_s]
        # Find the device at which the observation stayed longest before its deadline.
        stays_s = [left_s - reached_s for reached_s, left_s in pairwise(times_s)]
        slowest = stays_s.index(max(stays_s))
        # If that device had to send it repeatedly, its next hop is the leg.
        if slowest + 1 < len(path):
            next_device = path[slowest + 1]
            attempts = track.came[next_device]
            if attempts.first_s < attempts.last_s:
                return (Leg(Host(attempts.sender), Host(next_device), answered=False),)
        legs = self._onward(Host(path[slowest]), case)
        held_s = track.held_s.get(path[slowest], inf)
        if 4 * held_s < stays_s[slowest]:  # It was sent without waiting for an answer.
            return tuple(leg._replace(answered=False) for leg in legs)
        return legs

    def claims(self, wait: Wait) -> Iterator[DelayClaim]:
        """Claim the time for which the protocol held the observation before sending it on.

        Once a fault has happened, the claim is capped at the longest hold in a healthy network. Any longer
        hold was a wait for the repair.
        """
        claim = self._held(wait)
        if claim is None:
            return
        if any(self.routes.outage_index.all.during(0.0, wait.until_s)):
            claim = claim._replace(seconds=min(claim.seconds, self._usual_hold_s))
        yield claim

    def clue(self, wait: Wait) -> Finding | None:
        claim = self._held(wait)
        if claim and claim.seconds >= wait.seconds / 4:
            return claim.finding
        return None

    def _held(self, wait: Wait) -> DelayClaim | None:
        """The time between receiving the observation and first sending it on, summed over its path."""
        path = self._path(wait.case)
        if not path:
            return None
        track = self.trace.sightings.tracks[wait.case.id]
        if wait.case.arrived_s == inf and path[-1] in self.ends(wait.case):
            return DelayClaim(wait.seconds, Finding("not-delivered", path[-1]))
        held_s: dict[str, float] = {}
        for device in path:
            remaining_s = wait.until_s - track.reached_s[device]
            held_s[device] = max(0.0, min(track.held_s.get(device, inf), remaining_s))
        longest_holder = max(held_s, key=held_s.__getitem__)
        return DelayClaim(sum(held_s.values()), Finding("held", longest_holder))

    def _path(self, case: Case) -> list[str]:
        """The path from the source to the device nearest to the subscriber that had the observation."""
        track = self.trace.sightings.tracks.get(case.id)
        route = self.routes.reachability.route
        if track is None or (self.trace.sightings.opaque and not track.held_s):
            return []
        targets = self.ends(case)

        def distance(device: str) -> float:
            return min(len(route(device, target, -inf)) or inf for target in targets)

        # Start at the holder with the fewest hops to a target, and follow the senders back to the source.
        path = [min(track.reached_s, key=distance)]
        while path[-1] in track.came and track.came[path[-1]].sender not in path:
            path.append(track.came[path[-1]].sender)
        return path[::-1]

    @cached_property
    def _usual_hold_s(self) -> float:
        """The longest time that the protocol held an observation while no fault was active or recent."""
        faults = self.routes.outage_index.all
        longest_s = 0.0
        for track in self.trace.sightings.tracks.values():
            start_s = min(track.reached_s.values())
            end_s = max(track.reached_s.values())
            if not any(faults.during(start_s - self.patience_s, end_s)):
                longest_s = max(longest_s, sum(track.held_before(end_s).values()))
        return longest_s
