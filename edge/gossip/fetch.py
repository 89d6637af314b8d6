"""Decides when to request missing items, and from which neighbour. This state machine does no I/O.

A small item is requested once the tree is later than usual. A large item is requested in chunks, within a
window per neighbour. As in LEDBAT (RFC 6817), the window shrinks when the queueing delay exceeds
`QUEUEING_S`, so photographs do not starve readings. Timeouts follow RFC 6298, which avoids repeating requests
whose replies are still queued.

A node that has fallen behind misses a thousand items, and each answer makes room for one more request. So no
step may visit all of them. An `Agenda` keeps them in order, and the search for requests ends as soon as every
neighbour that has a due item is busy.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from itertools import islice
from math import inf

from edge.gossip.agenda import Agenda
from edge.gossip.config import CONTROL_BYTES, GossipConfig
from edge.gossip.item_store import ItemStore
from edge.gossip.messages import WANTS_MAX, ItemId, Want
from edge.gossip.speed_groups import SpeedGroups
from edge.gossip.timeouts import TimeoutEstimator

MISSING_MAX = 1024
"""Limit on tracked items. A later digest announces the others again."""
QUEUEING_S = 0.1
"""Target queueing delay, measured above the neighbour's shortest response time. At least one turn."""
WHOLE_ITEM = -1
"""Chunk number that requests the whole item, or an Offer if it is large."""
LONG_CHUNKS = 64
"""An item with more chunks meets many loss bursts, and exponential backoff would stall it at each one. Its
timeout is capped (`Source.timeout_s`), and it gets more tries."""
_LONG_TURNS = 60
"""The time for six chunks, so that repeating the smallest window uses at most a third of the link."""
TRIES_MAX, _LONG_TRIES_MAX = 5, 100
"""Repeated requests before an item is left to a later digest."""
_WINDOW_MIN = 2.0
_REPAIR_WEIGHT = 0.1


class Source:
    """The request window and timeout for one neighbour."""

    __slots__ = (
        "_cap_s",
        "_cap_s_min",
        "_least_s",
        "_queueing_s",
        "_window_min",
        "answer",
        "asked",
        "window",
    )

    def __init__(self, config: GossipConfig) -> None:
        turn_s = config.turn_s
        self.asked = 0
        """Number of outstanding requests."""
        part_s = turn_s * config.part_bytes / CONTROL_BYTES
        # Chunks that fit a long path do not queue. A late answer there means that the source had to wait.
        on_path = (config.round_trip_s - QUEUEING_S) / max(part_s, 1e-9)
        self.window = self._window_min = max(_WINDOW_MIN, min(config.window_parts, on_path))
        self.answer = TimeoutEstimator(
            max(1.0, 2 * config.round_trip_s),
            max(0.2, config.exchange_s),
            max(config.timeout_max_s, 2 * _WINDOW_MIN * part_s),
        )
        self._queueing_s = max(QUEUEING_S, turn_s)
        self._least_s = inf
        self._cap_s = inf
        self._cap_s_min = max(4 * QUEUEING_S, _LONG_TURNS * turn_s)

    def timeout_s(self, count: int) -> float:
        """The timeout for a chunk of an item that has `count` of them."""
        return min(self.answer.limit_s, self._cap_s) if count > LONG_CHUNKS else self.answer.limit_s

    def on_round_trip(self, after_s: float) -> None:
        """Record the response time of a chunk that was requested only once (Karn's algorithm)."""
        self._cap_s = min(self._cap_s, max(self._cap_s_min, 4 * after_s))

    def on_response(self, after_s: float, window_max: int) -> None:
        """Adapt the window and the timeout to a response time."""
        self._least_s = min(self._least_s, after_s)
        self.answer.add(after_s)
        grown = self.window + (1.0 if after_s <= self._least_s + self._queueing_s else -0.5)
        self.window = max(self._window_min, min(float(window_max), grown))

    def on_timeout(self) -> None:
        """Back off after a request has timed out."""
        self.window = max(self._window_min, self.window / 2)
        self.answer.back_off()


@dataclass(slots=True)
class MissingItem:
    """Fetch state of one missing item."""

    serial: int
    """Items are requested in the order in which they were announced."""
    announced_s: float
    due_s: float = inf
    """Time of the next request."""
    count: int = 0
    """Number of chunks, or 0 until an Offer arrives."""
    hops: int = 0
    eager: bool = False
    """Whether the offer came along the tree."""
    sources: dict[str, None] = field(default_factory=dict)
    """Neighbours that have the item, in the order in which to try them."""
    asked: dict[int, tuple[str, float]] = field(default_factory=dict)
    """Outstanding requests: chunk or WHOLE_ITEM -> (neighbour, request time)."""
    waiting: dict[int, dict[str, None]] = field(default_factory=dict)
    """Chunk -> neighbours to forward it to when it arrives."""
    late: set[int] = field(default_factory=set)
    """Chunks for which a request has timed out."""
    tries: int = 0


class FetchScheduler:
    """Tracks all missing items and schedules requests for them."""

    def __init__(self, config: GossipConfig) -> None:
        self.missing: dict[ItemId, MissingItem] = {}
        self.sources: dict[str, Source] = {}
        self.groups = SpeedGroups(config)
        self.repair_share = 0.0
        """Moving average of the share of items that needed a repair."""
        self.overflowed: dict[str, None] = {}
        """Neighbours that announced items beyond `MISSING_MAX`."""
        self.blocked = False
        """Whether a due request waits for room in a window."""
        self._asked_s = -inf
        self._serial = 0
        self._agenda = Agenda()
        self._awaited: dict[str, None] = {}
        """The sources of all due items, and possibly other neighbours."""
        self._asking: dict[ItemId, MissingItem] = {}
        """All items with outstanding requests, and possibly others."""

    def on_announced(self, items: Iterable[ItemId], peer: str, now: float, hold_s: float) -> None:
        """Record that `peer` has these missing items. They are requested after `hold_s`."""
        for key in items:
            if self._track(key, peer, now, hold_s) is None:
                return

    def on_offered(
        self, key: ItemId, peer: str, count: int, hops: int, now: float, hold_s: float = 0.0
    ) -> MissingItem | None:
        """Record an Offer. Returns the fetch state if this is the first Offer for the item."""
        missing = self._track(key, peer, now, hold_s)
        if missing is None:
            return None
        self._release(missing, WHOLE_ITEM, peer, now)
        if missing.count:
            return None
        missing.count, missing.hops = count, hops
        self._set_due(key, missing, now + hold_s)
        return missing

    def on_chunk(self, key: ItemId, chunk: int, peer: str, now: float, hold_s: float = 0.0) -> None:
        """Record the arrival of a chunk, requested or not."""
        missing = self.missing.get(key)
        if missing is None:
            return
        if self._release(missing, chunk if chunk in missing.asked else WHOLE_ITEM, peer, now):
            missing.tries = 0
            self._set_due(key, missing, now)
        else:
            # Another node on the channel is requesting this item, so wait for the broadcasts.
            self._set_due(key, missing, max(missing.due_s, now + hold_s))

    def on_tree_delivery(self, key: ItemId, now: float) -> None:
        """Record that a small item arrived through the tree."""
        self.repair_share -= _REPAIR_WEIGHT * self.repair_share
        missing = self.missing.get(key)
        if missing is not None:
            self.groups.of(next(iter(missing.sources))).lateness.add(now - missing.announced_s)
            self.done(key)

    def done(self, key: ItemId) -> None:
        """Stop tracking an item that is complete or abandoned."""
        missing = self.missing.pop(key, None)
        if missing is not None:
            self._agenda.remove(key)
            self._asking.pop(key, None)
            for whom, _ in missing.asked.values():
                self.sources[whom].asked -= 1

    def due(self, now: float, item_store: ItemStore) -> dict[str, list[Want]]:
        """Return the due requests by neighbour. Small items go first; each item uses one source at a time."""
        self._expire(now)
        self._advance(now)
        wants: dict[str, list[Want]] = {}
        free = {peer for peer in self._awaited if self._room(peer, wants)}
        asked = []
        for key in self._agenda.due():
            if not free:
                break
            missing = self.missing[key]
            busy = {whom for whom, _ in missing.asked.values()}
            for peer in missing.sources:
                if peer in free and (not busy or peer in busy):
                    asked.append(key)
                    if want := self._ask(key, missing, peer, self._room(peer, wants), now, item_store):
                        wants.setdefault(peer, []).append(want)
                    if not self._room(peer, wants):
                        free.remove(peer)
                    break
        for key in asked:  # a reply or a timeout triggers the next request
            self._set_due(key, self.missing[key], inf)
        if free:
            self._awaited = {peer: None for key in self._agenda.due() for peer in self.missing[key].sources}
        self.blocked = self._agenda.due_count > 0
        self._asked_s = now
        return wants

    def next_due_s(self) -> float:
        """The next time to call `due`, or infinity. While `blocked`, also call it when an item arrives."""
        if self.blocked:
            self._advance(self._asked_s)
        due_s = self._agenda.next_s
        for missing in self._asking.values():
            for whom, asked_s in missing.asked.values():
                due_s = min(due_s, asked_s + self.sources[whom].timeout_s(missing.count))
        return due_s

    def _set_due(self, key: ItemId, missing: MissingItem, due_s: float) -> None:
        missing.due_s = due_s
        if due_s < inf:
            self._agenda.put(key, due_s, (missing.count > 1, missing.serial))
        else:
            self._agenda.remove(key)

    def _advance(self, now: float) -> None:
        for key in self._agenda.advance(now):
            self._awaited |= self.missing[key].sources

    def _room(self, peer: str, wants: dict[str, list[Want]]) -> int:
        """The number of further chunks or small items that `peer` may be asked for."""
        source = self.sources.get(peer)
        if source is None:
            source = self.sources[peer] = Source(self.groups.of(peer).config)
        return max(0, int(source.window) - source.asked) if len(wants.get(peer, ())) < WANTS_MAX else 0

    def _track(self, key: ItemId, peer: str, now: float, hold_s: float) -> MissingItem | None:
        """Note `peer` as a source of the item. Returns None if too many items are tracked."""
        missing = self.missing.get(key)
        if missing is None:
            if len(self.missing) >= MISSING_MAX:
                self.overflowed[peer] = None
                return None
            self._serial += 1
            missing = self.missing[key] = MissingItem(self._serial, now)
            self._set_due(key, missing, now + hold_s)
        else:
            self._awaited[peer] = None
        missing.sources[peer] = None
        return missing

    def _ask(
        self, key: ItemId, missing: MissingItem, peer: str, room: int, now: float, item_store: ItemStore
    ) -> Want | None:
        if missing.count <= 1:
            chunks = [WHOLE_ITEM]
            self.repair_share += _REPAIR_WEIGHT * (1.0 - self.repair_share)
        else:
            begun = item_store.items.get(key)
            absent = range(missing.count) if begun is None else begun.missing()
            chunks = list(islice((chunk for chunk in absent if chunk not in missing.asked), room))
        for chunk in chunks:
            missing.asked[chunk] = (peer, now)
        self.sources[peer].asked += len(chunks)
        self._asking[key] = missing
        if not chunks:
            return None
        bits = 0 if chunks == [WHOLE_ITEM] else sum(1 << chunk for chunk in chunks)
        return Want(key, bits.to_bytes((bits.bit_length() + 7) // 8, "little"))

    def _release(self, missing: MissingItem, place: int, peer: str, now: float) -> bool:
        """Complete the request for a chunk that `peer` sent. Returns whether there was one."""
        asked = missing.asked.pop(place, None)
        if asked is not None:
            whom, asked_s = asked
            self.sources[whom].asked -= 1
            if whom == peer:
                self.sources[whom].on_response(now - asked_s, self.groups.of(whom).config.window_parts)
                if place not in missing.late:
                    self.sources[whom].on_round_trip(now - asked_s)
        return asked is not None

    def _expire(self, now: float) -> None:
        failed: dict[str, None] = {}
        for key, missing in list(self._asking.items()):
            if not missing.asked:
                del self._asking[key]
                continue
            late = [
                (chunk, whom)
                for chunk, (whom, asked_s) in missing.asked.items()
                if now >= asked_s + self.sources[whom].timeout_s(missing.count)
            ]
            for chunk, whom in late:
                del missing.asked[chunk]
                missing.late.add(chunk)
                self.sources[whom].asked -= 1
                failed[whom] = None
                # Try the other sources first.
                missing.sources.pop(whom, None)
                missing.sources[whom] = None
                self._set_due(key, missing, now)
            missing.tries += bool(late)
            if missing.tries > (_LONG_TRIES_MAX if missing.count > LONG_CHUNKS else TRIES_MAX):
                self.done(key)
        for whom in failed:
            self.sources[whom].on_timeout()
