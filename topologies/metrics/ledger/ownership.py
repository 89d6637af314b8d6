"""Which share of the slots each group of the store held, over time."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator
from typing import NamedTuple

from kv.sharding.config import Configuration, Range, compact, expand, join
from kv.slots import SLOTS
from topologies.metrics.records.trace_data import TraceData
from underlay.support.intervals import Period, gaps, union


class Move(NamedTuple):
    """The slots that one configuration passed from one group to another, from the first chunk to the last."""

    source: str
    target: str
    start_s: float
    end_s: float
    slots: tuple[Range, ...]
    share: float


class Ownership:
    """Which group held the slots. A store that is not sharded has one group, which holds them all.

    Attributes:
        groups: those that hold data at some time, in order of their numbers.
        moves: in order of their ends.
    """

    def __init__(self, trace: TraceData) -> None:
        self._duration_s = trace.manifest.duration_s
        self.groups = sorted(trace.groups, key=lambda group: int(group.removeprefix("g")))
        # A group that joins with hosts of its own is new. Any other was in the first configuration.
        new = {change.subject for change in trace.schedule.changes if change.kind == "join" and change.hosts}
        first = Configuration()
        for group in self.groups:
            if group not in new:
                first = join(first, group, [f"host/{group}"])
        owners = first.table()
        self._first_slots = Counter(owners)
        arrived_s: defaultdict[tuple[int, str, str], dict[int, float]] = defaultdict(dict)
        for number, records in sorted(trace.clients.arrivals.items()):
            for record in records:
                for slot in expand(record["slots"]):
                    if owners[slot] != record["node"]:  # A new leader may fetch a slot again.
                        arrived_s[number, owners[slot], record["node"]][slot] = record["t"]
                        owners[slot] = record["node"]
        self.moves = []
        for (_, source, target), slots_s in arrived_s.items():
            period = min(slots_s.values()), max(slots_s.values())
            self.moves.append(Move(source, target, *period, compact(sorted(slots_s)), len(slots_s) / SLOTS))
        self.moves.sort(key=lambda move: move.end_s)

    def shares(self, group: str) -> Iterator[tuple[float, float, float]]:
        """(start, end, share of the slots) for each period between the group's moves."""
        moves = [move for move in self.moves if group in (move.source, move.target)]
        moving = union((move.start_s, move.end_s) for move in moves)
        share = self._first_slots[group] / SLOTS
        start_s = 0.0
        for move in moves:
            yield from ((*period, share) for period in gaps(moving, start_s, move.end_s))
            share += move.share if move.target == group else -move.share
            start_s = move.end_s
        yield from ((*period, share) for period in gaps(moving, start_s, self._duration_s))

    def without_keys(self, group: str) -> list[Period]:
        """When a group held no slots: before it joined, and after it left."""
        return union((start_s, end_s) for start_s, end_s, share in self.shares(group) if not share)
