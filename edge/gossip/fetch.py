"""Decides when to request missing items, and from which neighbour. This state machine does no I/O.

An *item* is one observation. The *tree* is the edges over which new items are pushed (`plumtree`). For a
large item, only an `Offer` is pushed, which gives its number of chunks (`messages`).

A small item is requested once the tree is later than usual. A large item is requested in chunks, within a
window per neighbour (`source`).

A node that has fallen behind misses a thousand items, and each answer makes room for one more request. So no
step may visit all of them. An `Agenda` keeps them in order, and the search for requests ends as soon as every
neighbour that has a due item is busy.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from itertools import islice
from math import inf
from typing import TYPE_CHECKING, NamedTuple

from edge.gossip.agenda import Agenda
from edge.gossip.config import GossipConfig
from edge.gossip.item_store import ItemStore
from edge.gossip.messages import WANTS_MAX, Gossip, ItemId, Part, Want
from edge.gossip.source import Source
from edge.gossip.speed_groups import SpeedGroups

if TYPE_CHECKING:
    from random import Random

MISSING_MAX = 1024
"""Limit on tracked items. A later digest announces the others again."""
WHOLE_ITEM = -1
"""Chunk number that requests the whole item, or an Offer if it is large."""
TRIES_MAX = 5
"""After this many unanswered retries, an item is abandoned until a later digest announces it again."""
TRIES_PER_SOURCE = 2
"""A transfer moves to another neighbour after this many timeouts in a row, not after one lost chunk."""
_REPAIR_WEIGHT = 0.1


class Request(NamedTuple):
    """A request to or from a neighbour."""

    peer: str
    asked_s: float
    serial: int


@dataclass(slots=True)
class MissingItem:
    """Fetch state of one missing item."""

    serial: int
    """The item's number in the order of announcement, which is also the order of the requests."""
    announced_s: float
    due_s: float = inf
    """Time of the next request."""
    deferred_until_s: float = -inf
    """Nothing is requested before this time (`on_demand`)."""
    demanded: bool = False
    """Whether a neighbour has asked for it. It is then never deferred again."""
    count: int = 0
    """Number of chunks, or 0 until an Offer arrives."""
    hops: int = 0
    eager: bool = False
    """Whether the offer came along the tree."""
    sources: dict[str, None] = field(default_factory=dict)
    """Neighbours that have the item, in the order in which to try them."""
    asked: dict[int, Request] = field(default_factory=dict)
    """Outstanding requests, by chunk or WHOLE_ITEM. All go to one neighbour, so they time out in order."""
    waiting: dict[int, dict[str, Request]] = field(default_factory=dict)
    """Chunk -> neighbours to forward it to when it arrives."""
    late: set[int] = field(default_factory=set)
    """Chunks for which a request has timed out."""
    tries: int = 0
    """Timeouts since the last answer. Requests that were outstanding together count once."""
    tried_s: float = -inf
    """When `tries` last grew."""

    def on_timeout(self, chunk: int, now: float) -> None:
        request = self.asked.pop(chunk)
        self.late.add(chunk)
        if request.asked_s >= self.tried_s:
            self.tries += 1
            self.tried_s = now
        if chunk == WHOLE_ITEM or self.tries >= TRIES_PER_SOURCE:
            # Move this neighbour to the end, so that the other sources are tried first.
            del self.sources[request.peer]
            self.sources[request.peer] = None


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
        self._due_sources: dict[str, None] = {}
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
        missing.count = count
        missing.hops = hops
        self._set_due(key, missing, now + hold_s)
        return missing

    def on_chunk(self, part: Gossip, peer: str, now: float, hold_s: float = 0.0) -> None:
        """Record the arrival of a chunk, requested or not."""
        key = part.item
        missing = self.missing.get(key)
        if missing is None:
            return
        # A small item was requested as `WHOLE_ITEM`, not by its chunk number.
        requested_chunk = part.chunk if part.chunk in missing.asked else WHOLE_ITEM
        was_requested = self._release(missing, requested_chunk, peer, now, part)
        if was_requested:
            missing.tries = 0
            self._set_due(key, missing, now)
        else:
            # Another node on the channel is requesting this item, so wait for the broadcasts.
            self._set_due(key, missing, max(missing.due_s, now + hold_s))

    def on_gone(self, key: ItemId, peer: str, now: float) -> list[str]:
        """Stop asking `peer` for the item.

        If no source remains, abandon the item and return the neighbours that were waiting for its chunks.
        """
        missing = self.missing.get(key)
        if missing is None or peer not in missing.sources:
            return []
        del missing.sources[peer]
        if not missing.sources:
            self.done(key)
            return sorted({asker for askers in missing.waiting.values() for asker in askers})
        for chunk, request in list(missing.asked.items()):
            if request.peer == peer:
                del missing.asked[chunk]
                self.sources[peer].asked -= 1
        self._set_due(key, missing, now)
        return []

    def on_tree_delivery(self, key: ItemId, now: float) -> None:
        """Record that a small item arrived through the tree."""
        self.repair_share -= _REPAIR_WEIGHT * self.repair_share
        missing = self.missing.get(key)
        if missing is not None:
            first_source = next(iter(missing.sources))
            self.groups.of(first_source).lateness.on_answer(now - missing.announced_s)
            self.done(key)

    def defer(self, key: ItemId, until_s: float) -> None:
        """Postpone the requests for a tracked item."""
        missing = self.missing[key]
        missing.deferred_until_s = until_s
        self._set_due(key, missing, until_s)

    def demand(self, key: ItemId, now: float) -> bool:
        """Make a deferred item due. Returns whether it was deferred."""
        missing = self.missing.get(key)
        if missing is None:
            return False
        missing.demanded = True
        if missing.deferred_until_s <= now:
            return False
        self.defer(key, until_s=now)
        return True

    def done(self, key: ItemId) -> None:
        """Stop tracking an item that is complete or abandoned."""
        missing = self.missing.pop(key, None)
        if missing is not None:
            self._agenda.remove(key)
            self._asking.pop(key, None)
            for request in missing.asked.values():
                self.sources[request.peer].asked -= 1

    def due(self, now: float, item_store: ItemStore, rng: Random) -> dict[str, list[Want]]:
        """Return the due requests by neighbour. Small items go first; each item uses one source at a time."""
        self._expire(now, rng)
        self._advance(now)
        wants: dict[str, list[Want]] = {}
        peers_with_room = {peer for peer in self._due_sources if self._room(peer, wants)}
        requested_items = []
        for key in self._agenda.due():
            if not peers_with_room:
                break
            missing = self.missing[key]
            for peer in self._candidates(missing):
                if peer not in peers_with_room:
                    continue
                requested_items.append(key)
                if peer not in wants:
                    self.sources[peer].begin_graft()
                room = self._room(peer, wants)
                want = self._ask(key, missing, peer, room, now, item_store)
                if want:
                    wants.setdefault(peer, []).append(want)
                if not self._room(peer, wants):
                    peers_with_room.remove(peer)
                break  # only one neighbour is asked for each item
        for key in requested_items:  # a reply or a timeout triggers the next request
            self._set_due(key, self.missing[key], inf)
        # A neighbour that still has room may have no due item any more, so rebuild `_due_sources`.
        if peers_with_room:
            self._due_sources = {}
            for key in self._agenda.due():
                self._due_sources |= self.missing[key].sources
        self.blocked = self._agenda.due_count > 0
        self._asked_s = now
        return wants

    def next_due_s(self) -> float:
        """The next time to call `due`, or infinity. While `blocked`, also call it when an item arrives."""
        if self.blocked:
            self._advance(self._asked_s)
        due_s = self._agenda.next_s
        for missing in self._asking.values():
            if missing.asked:
                oldest_request = next(iter(missing.asked.values()))
                due_s = min(due_s, self._expiry_s(missing, oldest_request))
        return due_s

    def _candidates(self, missing: MissingItem) -> Iterable[str]:
        """The neighbours that may be asked for the item now, the best first."""
        if missing.asked:
            # Stay with the neighbour that has the outstanding requests.
            request = next(iter(missing.asked.values()))
            return [request.peer]
        return missing.sources

    def _set_due(self, key: ItemId, missing: MissingItem, due_s: float) -> None:
        due_s = max(due_s, missing.deferred_until_s)
        missing.due_s = due_s
        if due_s < inf:
            is_large = missing.count > 1
            self._agenda.put(key, due_s, turn=(not key.stream.is_urgent, is_large, missing.serial))
        else:
            self._agenda.remove(key)

    def _advance(self, now: float) -> None:
        for key in self._agenda.advance(now):
            self._due_sources |= self.missing[key].sources

    def _room(self, peer: str, wants: dict[str, list[Want]]) -> int:
        """The number of further chunks or small items that `peer` may be asked for."""
        source = self.sources.get(peer)
        if source is None:
            config = self.groups.of(peer).config
            source = self.sources[peer] = Source(config, on_channel=peer in config.on_channel)
        if len(wants.get(peer, ())) < WANTS_MAX:
            return source.room()
        return 0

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
            self._due_sources[peer] = None
        missing.sources[peer] = None
        return missing

    def _ask(
        self, key: ItemId, missing: MissingItem, peer: str, room: int, now: float, item_store: ItemStore
    ) -> Want | None:
        if missing.count <= 1:
            chunks = [WHOLE_ITEM]
            self.repair_share += _REPAIR_WEIGHT * (1.0 - self.repair_share)
        else:
            partial_item = item_store.items.get(key)
            absent_chunks = range(missing.count) if partial_item is None else partial_item.missing()
            unrequested_chunks = (chunk for chunk in absent_chunks if chunk not in missing.asked)
            chunks = list(islice(unrequested_chunks, room))
        for chunk in chunks:
            missing.asked[chunk] = Request(peer, now, self.sources[peer].serial)
        self.sources[peer].asked += len(chunks)
        self._asking[key] = missing
        if not chunks:
            return None
        if chunks == [WHOLE_ITEM]:
            return Want(key, b"")  # an empty bitmap requests the whole item
        bits = sum(1 << chunk for chunk in chunks)  # bit n requests chunk n
        bitmap_bytes = (bits.bit_length() + 7) // 8
        return Want(key, bits.to_bytes(bitmap_bytes, "little"))

    def _release(
        self, missing: MissingItem, chunk: int, peer: str, now: float, part: Gossip | None = None
    ) -> bool:
        """Mark the request for `chunk` as answered, and sample its round-trip time.

        Returns whether such a request was outstanding.
        """
        request = missing.asked.pop(chunk, None)
        if request is None:
            return False
        source = self.sources[request.peer]
        source.asked -= 1
        round_trip_s = now - request.asked_s
        unambiguous = chunk not in missing.late  # Karn's algorithm
        if isinstance(part, Part):
            # The time for which the neighbour held the request is not part of the round trip.
            round_trip_s -= 1e-3 * part.waited_ms
            if part.serial:
                unambiguous = part.serial == request.serial
        if request.peer == peer and unambiguous and round_trip_s >= 0:
            source.on_round_trip(round_trip_s, now)
        return True

    def _expiry_s(self, missing: MissingItem, request: Request) -> float:
        return request.asked_s + self.sources[request.peer].timeout_s(chunk=missing.count > 1)

    def _expire(self, now: float, rng: Random) -> None:
        timed_out_requests: list[Request] = []
        for key, missing in list(self._asking.items()):
            if not missing.asked:
                del self._asking[key]
                continue
            while missing.asked:
                chunk, request = next(iter(missing.asked.items()))
                if now < self._expiry_s(missing, request):
                    break
                timed_out_requests.append(request)
                self.sources[request.peer].asked -= 1
                missing.on_timeout(chunk, now)
                self._set_due(key, missing, now)
            if missing.tries > TRIES_MAX:
                self.done(key)
        for request in timed_out_requests:
            self.sources[request.peer].on_timeout(request.asked_s, now, rng)
