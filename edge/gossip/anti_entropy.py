"""The third layer of the gossip node: announcements, anti-entropy and repair.

An *item* is one observation, and a *stream* is the numbered items from one incarnation of a device
(`messages`). New items are pushed to the *eager* neighbours, which form the tree. The others are *lazy*
(`overlay`). A *leaf* is a device that sends only its own items.

The tree pushes each item once and never repeats it. A lost datagram, a crash or a partition would leave a gap
for ever. So each node regularly sends a *digest* of what it holds to the next of its neighbours. The receiver
requests the items that it lacks, and pushes those that the sender lacks. Neighbours that stay connected thus
end up with the same items, unless those were evicted first.

A list of everything would not fit a datagram. A digest lists only the streams that changed recently, as
intervals of item numbers, and gives one hash for all the others. If that hash differs, the receiver answers
with a digest that lists those others. For example, a announces "cam1: 0 to 41" and b holds 0 to 39 and 41, so
b requests item 40. If b also lacks an old item of cam2, the hashes differ. b answers with its intervals for
cam2, and a pushes the item.

An item that is still travelling along the tree looks like a loss. Both sides therefore wait for the tree's
usual delay (`SpeedGroup.lateness`) before they repair anything.

Sources: Demers et al. (PODC 1987) for anti-entropy, and Trickle (RFC 6206) for the announcement interval.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import replace
from itertools import islice
from math import inf

from edge.gossip.channel import OnChannel
from edge.gossip.config import ANNOUNCE_SLOWEST, GossipConfig
from edge.gossip.fetch import Request
from edge.gossip.item_store import Item
from edge.gossip.messages import (
    STREAMS_MAX,
    Copy,
    Gone,
    Gossip,
    Graft,
    IHave,
    ItemId,
    Offer,
    Part,
    Prune,
    StreamDigest,
    StreamId,
    Want,
)
from edge.gossip.overlay import ANNOUNCE, FETCH
from edge.gossip.speed_groups import SpeedGroup
from underlay.node import Context
from underlay.support.bounded import BoundedMap

LISTED_S = 3.0
"""Announcements list streams changed within this time (at least one interval) and hash the rest."""
SERVED_MAX = 64
"""Limit on the parts sent in answer to one Graft. A larger `window_parts` raises it."""
CUT_OFF_ITEMS = 3
"""A neighbour that lacks this many overdue items is assumed to be cut off from the tree."""
REPAIR_SHARE_MAX = 0.3
"""Above this share of repaired items, the tree is assumed to be broken rather than lossy."""
TRANSFERS_MAX = 2
"""Transfers tracked per neighbour.

Its window can span the end of one large item and the start of the next.
"""
TRANSFER_IDLE_EXCHANGES = 40
"""On a slow link, a transfer expires after this many `exchange_s` without a request: two chunk timeouts."""
_HEADER_BYTES = 64
_PUSH_PARTS_MAX = 4
"""The budget for the items pushed in answer to one digest, in units of `part_bytes`."""
_FETCH_DELAY_MIN_S = 0.01


class AntiEntropy(OnChannel):
    """Exchanges digests with neighbours, and sends or requests missing items."""

    def __init__(self, config: GossipConfig) -> None:
        super().__init__(config)
        self._transfers: dict[str, BoundedMap[ItemId, tuple[Item, float]]] = {}
        """The large items that each neighbour asked for last, and when."""

    # Announcements and anti-entropy

    def _announce(self, ctx: Context, group: SpeedGroup) -> None:
        """Send a digest to the group's next neighbour, and one on the channel unless it is redundant."""
        now = ctx.now
        self._end_idle_transfers(now)
        calm_settings = None
        if now >= self._alert_until_s:  # only in a quiet network, while no alarm is in force
            calm_settings = self.config.quiet
        if group is self.groups.main and self.config.on_channel:
            self._broadcast_digest(ctx, self._listed(group, now))
        for peer in self.tree.next_turn(now, 1, among=lambda peer: self.groups.of(peer) is group):
            if not calm_settings and self.tree.is_long_silent(peer, now, group.interval_s):
                self._probe(ctx, peer)
                self._schedule_watch(ctx, self._next_check_s())
            else:
                ctx.send(self._address_of(peer), self._digest(group, self._listed(group, now)))
        if not self.tree.eager:
            self._replace(ctx)
        changed = self.item_store.hash != group.announced_hash
        group.announced_hash = self.item_store.hash
        shortest_s = group.config.announce_interval_s
        longest_s = ANNOUNCE_SLOWEST * shortest_s
        if calm_settings:
            longest_s = max(longest_s, calm_settings.announce_interval_s)
        if changed and not calm_settings:
            group.interval_s = shortest_s
        else:
            group.interval_s = min(longest_s, 2 * group.interval_s)
        jitter_factor = 0.75 + 0.5 * ctx.rng.random()
        ctx.set_timer((ANNOUNCE, group.number), group.interval_s * jitter_factor)

    def _reset_interval(self, ctx: Context) -> None:
        """Return to the shortest announcement intervals after a change or an inconsistency."""
        for group in self.groups.all:
            shortest_s = group.config.announce_interval_s
            if group.interval_s > shortest_s:
                group.interval_s = shortest_s
                jitter_factor = 0.5 + 0.5 * ctx.rng.random()
                ctx.set_timer((ANNOUNCE, group.number), shortest_s * jitter_factor)

    def _listed(self, group: SpeedGroup, now: float) -> list[StreamId]:
        window_s = max(LISTED_S, group.config.announce_interval_s)
        return self.item_store.changed_since(now - window_s, STREAMS_MAX)

    def _on_ihave(self, ctx: Context, peer: str, ihave: IHave) -> None:
        """Compare a digest with the local items. If it requests an answer, do not wait for the tree."""
        now = ctx.now
        fetch = self.fetch
        late_s = self.groups.of(peer).lateness.timeout_s
        hold_s = 0.0 if ihave.answer else late_s
        is_lazy = peer in self.tree.edges and peer not in self.tree.eager
        if is_lazy and self.tree.any_suspected():
            # This neighbour is alive, so it could replace a suspected eager one.
            self._replacements.setdefault(peer, 0)
        differing = self.item_store.differing(ihave.streams)
        listed = {peer_digest.stream: None for peer_digest in ihave.streams}
        # Younger items may still be on their way along the tree, by either side's estimate.
        grace_s = max(1e-3 * ihave.late_ms, late_s)
        agrees = self.item_store.agrees(ihave.rest, listed, now - grace_s)
        if peer in self.config.on_channel:
            self._on_overheard_digest(ctx, peer, differing, agrees, now - grace_s)
        else:
            for peer_digest in differing:
                if self.config.passes_on(peer, peer_digest.stream):
                    fetch.on_announced(self.item_store.lacking(peer_digest), peer, now, hold_s)
            push_grace_s = 0.0 if ihave.answer else grace_s
            sent_all = self._push_missing(ctx, peer, differing, push_grace_s)
            reconciled = agrees and sent_all
            if reconciled:
                self._replies.pop(peer, None)
            if ihave.answer or not reconciled:
                self._reply(ctx, peer, listed, at_once=ihave.answer)
        if fetch.blocked and differing:
            self._schedule_fetch(ctx, now)
        else:
            self._schedule_fetch(ctx, fetch.next_due_s())

    def _on_overheard_digest(
        self, ctx: Context, peer: str, differing: Collection[StreamDigest], agrees: bool, since_s: float
    ) -> None:
        """Handle a digest that was broadcast on the shared channel.

        No reply is sent, because all listeners would reply at once. Instead, this node's next announcement
        lists the streams in which `peer` is behind.
        """
        store = self.item_store
        gaps_before = len(self.requests.gaps)
        peer_is_behind = False
        for peer_digest in differing:
            if self.config.passes_on(peer, peer_digest.stream):
                self._miss(ctx, peer, store.lacking(peer_digest), certain=True)
            elif peer_digest.stream.device in self.config.on_channel:  # A leaf serves only its own items.
                self._miss(ctx, peer_digest.stream.device, store.lacking(peer_digest), certain=True)
            if not self.config.passes_on(ctx.device, peer_digest.stream):
                continue
            if any(item.since_s <= since_s for _, item in store.surplus(peer_digest)):
                self._behind.put(peer_digest.stream, None)
                peer_is_behind = True
        if not agrees:
            self._inconsistent = True
        leaves = self.config.leaves
        if peer not in leaves:
            self._forwarder_agrees = agrees
        found_gaps = len(self.requests.gaps) != gaps_before
        if peer_is_behind or found_gaps:
            self._reset_interval(ctx)
        elif not agrees:
            if ctx.now < self._alert_until_s:
                self._reset_interval(ctx)
        elif peer not in leaves:
            self._consistent += 1
        # A leaf's digest does not suppress a forwarder's, which serves more items.
        elif ctx.device in leaves:
            self._consistent_leaves += 1

    def _push_missing(
        self, ctx: Context, peer: str, streams: Collection[StreamDigest], grace_s: float
    ) -> bool:
        """Send items older than `grace_s` that the peer lacks. Returns False if the budget ran out."""
        budget_bytes = _PUSH_PARTS_MAX * self.config.part_bytes
        overdue_items = 0
        for peer_digest in streams:
            if not self.config.passes_on(ctx.device, peer_digest.stream):
                continue
            for key, item in self.item_store.surplus(peer_digest):
                if ctx.now - item.since_s < grace_s:
                    continue
                if budget_bytes <= 0:
                    return False
                budget_bytes -= self._send_item(ctx, peer, key, item)
                self._reset_interval(ctx)
                if ctx.now - item.since_s >= 2 * grace_s:
                    overdue_items += 1
        # Without a grace period, the items need not be overdue.
        seems_cut_off = overdue_items >= CUT_OFF_ITEMS and grace_s != 0
        if seems_cut_off and peer not in self.tree.eager:
            self._attach(ctx, peer, probe=True)
        return True

    def _reply(self, ctx: Context, peer: str, listed: Collection[StreamId], *, at_once: bool) -> None:
        """Reply with a digest that includes the streams the peer did not list, with exponential backoff."""
        now = ctx.now
        group = self.groups.of(peer)
        if not at_once:
            earliest_s, reply_count = self._replies.get(peer, (-inf, 0))
            if now < earliest_s:
                return
            policy = replace(self.tree.retry_policy(peer), first_s=group.config.announce_interval_s)
            self._replies[peer] = (now + policy.pause_s(reply_count, ctx.rng), reply_count + 1)
        streams = self._unlisted(ctx, listed)
        if len(streams) < STREAMS_MAX:
            streams += [stream for stream in self._listed(group, now) if stream in listed]
        ctx.send(self._address_of(peer), self._digest(group, streams[:STREAMS_MAX]))

    def _unlisted(self, ctx: Context, listed: Collection[StreamId]) -> list[StreamId]:
        """Return the streams not in `listed`, or a random slice of them if there are too many."""
        count = self.item_store.count_unlisted(listed)
        start = ctx.rng.randrange(count) if count > STREAMS_MAX else 0
        return self.item_store.unlisted(listed, start, min(count, STREAMS_MAX))

    # Repair

    def _on_graft(self, ctx: Context, peer: str, graft: Graft) -> None:
        if graft.eager and peer in self.tree.edges:
            if not self.tree.attach(peer, ctx.now):
                self.tree.edges[peer].pruned_s = ctx.now
                ctx.send(self._address_of(peer), Prune())
            else:
                self._schedule_watch(ctx, self._next_check_s())
        budget = max(SERVED_MAX, self.groups.of(peer).config.window_parts)
        for want in graft.wants:
            budget -= self._serve(ctx, peer, want, graft.serial, budget)

    def _serve(self, ctx: Context, peer: str, want: Want, serial: int, at_most: int) -> int:
        """Send the available parts and register the peer for those still missing. Returns the budget used."""
        key = want.item
        if not self.config.passes_on(ctx.device, key.stream):
            return 0
        if want.chunks and not self.item_store.has_tombstone(key):
            return self._serve_parts(ctx, peer, want, serial, at_most)
        item = self.item_store.items.get(key)
        missing = self.fetch.missing.get(key)
        if item is not None and item.whole:
            self._send_item(ctx, peer, key, item)
        elif missing is not None and missing.count:
            ctx.send(self._address_of(peer), Offer(key, missing.count, missing.hops + 1, eager=False))
        return 1

    def _serve_parts(self, ctx: Context, peer: str, want: Want, serial: int, at_most: int) -> int:
        """Answer a request for certain parts of a large item. Returns the budget used."""
        key = want.item
        missing = self.fetch.missing.get(key)
        item = self._item_in_transfer(peer, key, ctx.now)
        has_whole_item = item is not None and item.whole
        if missing is None and not has_whole_item:
            ctx.send(self._address_of(peer), Gone(key))
            return 1
        if self.fetch.demand(key, ctx.now):
            self._schedule_fetch(ctx, ctx.now)
        sent = 0
        for chunk in islice(_bits(want.chunks), at_most):
            data = None
            if item is not None and chunk < len(item.chunks):
                data = item.chunks[chunk]
            if item is not None and data is not None:
                part = Part(
                    item=key,
                    chunk=chunk,
                    count=len(item.chunks),
                    hops=item.hops + 1,
                    eager=False,
                    data=data,
                    serial=serial,
                )
                self._send_part(ctx, peer, part)
                sent += 1
            elif missing is not None and chunk < missing.count:
                # This node is still fetching the chunk, and forwards it when it arrives.
                missing.waiting.setdefault(chunk, {})[peer] = Request(peer, ctx.now, serial)
        return sent

    def _item_in_transfer(self, peer: str, key: ItemId, now: float) -> Item | None:
        """Return the item whose chunks `peer` requests, and keep it for this transfer even if it is evicted.

        Neighbours fetch the oldest item, which is also the next to be evicted. Without this, an overloaded
        link would begin every item and finish none.
        """
        if peer not in self._transfers:
            self._transfers[peer] = BoundedMap(TRANSFERS_MAX)
        item = self.item_store.items.get(key)
        if item is None and key in self._transfers[peer]:
            item, _ = self._transfers[peer][key]
        if item is not None:
            self._transfers[peer].put(key, (item, now))
        return item

    def _end_idle_transfers(self, now: float) -> None:
        for peer, transfers in self._transfers.items():
            config = self.groups.of(peer).config
            idle_s = max(config.retry_max_s, TRANSFER_IDLE_EXCHANGES * config.exchange_s)
            for key, (_, asked_s) in list(transfers.items()):
                if now - asked_s > idle_s:
                    del transfers[key]

    def _on_gone(self, ctx: Context, peer: str, gone: Gone) -> None:
        for asker in self.fetch.on_gone(gone.item, peer, ctx.now):
            ctx.send(self._address_of(asker), gone)
        self._fetch(ctx)

    def _send_item(self, ctx: Context, peer: str, key: ItemId, item: Item) -> int:
        """Send a small item, or an Offer for a large one. Returns the approximate size in bytes."""
        data = item.chunks[0]
        if len(item.chunks) == 1 and data is not None:
            if peer in self.config.on_channel:
                self._repair(ctx, Copy(key, item.hops + 1, data), peer)
            else:
                repair = Gossip(key, chunk=0, count=1, hops=item.hops + 1, eager=False, data=data)
                ctx.send(self._address_of(peer), repair)
            return len(data) or _HEADER_BYTES
        ctx.send(self._address_of(peer), Offer(key, len(item.chunks), item.hops + 1, eager=False))
        return _HEADER_BYTES

    def _send_part(self, ctx: Context, peer: str, part: Part) -> None:
        """Send a requested chunk."""
        if peer in self.config.on_channel:
            self._send_chunk(ctx, peer, part)
        else:
            ctx.send(self._address_of(peer), part)

    def _fetch(self, ctx: Context) -> None:
        self._fetch_s = inf
        fetch = self.fetch
        for peer, wants in fetch.due(ctx.now, self.item_store, ctx.rng).items():
            lazy = peer in self.tree.edges and peer not in self.tree.eager
            # If too many items need repairs, the request also adds this edge to the tree.
            eager = False
            if lazy and fetch.repair_share > REPAIR_SHARE_MAX:
                fetch.repair_share = 0.0
                eager = self.tree.attach(peer, ctx.now)
                self._probe(ctx, peer)
                self._schedule_watch(ctx, self._next_check_s())
            ctx.send(self._address_of(peer), Graft(tuple(wants), eager, fetch.sources[peer].serial))
        if not fetch.missing:
            # These neighbours announced more items than could be tracked, so ask for their digests again.
            for peer in fetch.overflowed:
                if peer in self.tree.edges:
                    self._probe(ctx, peer)
            fetch.overflowed.clear()
        self._schedule_fetch(ctx, fetch.next_due_s())

    def _schedule_fetch(self, ctx: Context, due_s: float) -> None:
        if due_s < self._fetch_s:
            self._fetch_s = max(due_s, ctx.now + _FETCH_DELAY_MIN_S)
            ctx.set_timer(FETCH, self._fetch_s - ctx.now)


def _bits(bitmap: bytes) -> Iterator[int]:
    """Yield the indices of the set bits in ascending order."""
    bits = int.from_bytes(bitmap, "little")
    while bits:
        lowest_bit = bits & -bits
        yield lowest_bit.bit_length() - 1
        bits ^= lowest_bit
