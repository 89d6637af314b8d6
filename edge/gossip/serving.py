"""Answers a neighbour's GRAFT with the items and chunks that it wants.

A node serves a large item while it is still fetching it: a request for a chunk that has not arrived waits
here. A transfer that has begun is finished even if its item is evicted.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice

from edge.gossip.addresses import address_of
from edge.gossip.channel import OnChannel
from edge.gossip.config import GossipConfig
from edge.gossip.fetch import FetchScheduler, Request
from edge.gossip.item_store import Item, ItemStore
from edge.gossip.messages import Copy, Gone, Gossip, Graft, ItemId, Offer, Part, Want
from edge.gossip.repair import Repair
from underlay.node import Context
from underlay.support.bounded import BoundedMap

SERVED_MAX = 64
"""Limit on the parts sent in answer to one Graft. A larger `window_parts` raises it."""
TRANSFERS_MAX = 2
"""Transfers tracked per neighbour.

Its window can span the end of one large item and the start of the next.
"""
TRANSFER_IDLE_EXCHANGES = 40
"""On a slow link, a transfer expires after this many `exchange_s` without a request: two chunk timeouts."""
_HEADER_BYTES = 64


class Server:
    """Sends stored items to the neighbours that lack them."""

    def __init__(
        self,
        config: GossipConfig,
        item_store: ItemStore,
        fetch: FetchScheduler,
        channel: OnChannel,
        repair: Repair,
    ) -> None:
        self._config = config
        self._item_store = item_store
        self._fetch = fetch
        self._channel = channel
        self._repair = repair
        self._transfers: dict[str, BoundedMap[ItemId, tuple[Item, float]]] = {}
        """The large items that each neighbour asked for last, and when."""

    def serve(self, ctx: Context, peer: str, graft: Graft) -> None:
        """Answer the requests in one Graft."""
        budget = max(SERVED_MAX, self._fetch.groups.of(peer).config.window_parts)
        for want in graft.wants:
            budget -= self._serve_want(ctx, peer, want, graft.serial, budget)

    def send_item(self, ctx: Context, peer: str, key: ItemId, item: Item) -> int:
        """Send a small item, or an Offer for a large one. Returns the approximate size in bytes."""
        data = item.chunks[0]
        if len(item.chunks) == 1 and data is not None:
            if peer in self._config.on_channel:
                self._channel.repair(ctx, Copy(key, item.hops + 1, data), peer)
            else:
                repair = Gossip(key, chunk=0, count=1, hops=item.hops + 1, eager=False, data=data)
                ctx.send(address_of(ctx, peer), repair)
            return len(data) or _HEADER_BYTES
        ctx.send(address_of(ctx, peer), Offer(key, len(item.chunks), item.hops + 1, eager=False))
        return _HEADER_BYTES

    def forward_chunk(self, ctx: Context, gossip: Gossip) -> None:
        """Send a new chunk to the neighbours that asked for it before it arrived here."""
        key = gossip.item
        partial_item = self._item_store.items.get(key)
        if partial_item:
            partial_item.hops = gossip.hops
        missing = self._fetch.missing.get(key)
        if missing is not None:
            for asker, asked_s, serial in missing.waiting.pop(gossip.chunk, {}).values():
                waited_ms = int(1e3 * (ctx.now - asked_s))
                part = Part(
                    key,
                    gossip.chunk,
                    gossip.count,
                    gossip.hops + 1,
                    eager=False,
                    data=gossip.data,
                    serial=serial,
                    waited_ms=waited_ms,
                )
                self._send_part(ctx, asker, part)

    def in_transfer(self) -> Iterator[tuple[ItemId, Item]]:
        """Yield the large items that are kept for a neighbour's transfer."""
        for transfers in self._transfers.values():
            for key, (item, _) in transfers.items():
                yield key, item

    def end_idle_transfers(self, now: float) -> None:
        """Release the items that a neighbour has stopped asking for."""
        for peer, transfers in self._transfers.items():
            config = self._fetch.groups.of(peer).config
            idle_s = max(config.retry_max_s, TRANSFER_IDLE_EXCHANGES * config.exchange_s)
            for key, (_, asked_s) in list(transfers.items()):
                if now - asked_s > idle_s:
                    del transfers[key]

    def _serve_want(self, ctx: Context, peer: str, want: Want, serial: int, at_most: int) -> int:
        """Send the available parts and register the peer for those still missing. Returns the budget used."""
        key = want.item
        if not self._config.passes_on(ctx.device, key.stream):
            return 0
        if want.chunks and not self._item_store.has_tombstone(key):
            return self._serve_parts(ctx, peer, want, serial, at_most)
        item = self._item_store.items.get(key)
        missing = self._fetch.missing.get(key)
        if item is not None and item.whole:
            self.send_item(ctx, peer, key, item)
        elif missing is not None and missing.count:
            ctx.send(address_of(ctx, peer), Offer(key, missing.count, missing.hops + 1, eager=False))
        return 1

    def _serve_parts(self, ctx: Context, peer: str, want: Want, serial: int, at_most: int) -> int:
        """Answer a request for certain parts of a large item. Returns the budget used."""
        key = want.item
        missing = self._fetch.missing.get(key)
        item = self._item_in_transfer(peer, key, ctx.now)
        has_whole_item = item is not None and item.whole
        if missing is None and not has_whole_item:
            ctx.send(address_of(ctx, peer), Gone(key))
            return 1
        if self._fetch.demand(key, ctx.now):
            self._repair.schedule(ctx, ctx.now)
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
        item = self._item_store.items.get(key)
        if item is None and key in self._transfers[peer]:
            item, _ = self._transfers[peer][key]
        if item is not None:
            self._transfers[peer].put(key, (item, now))
        return item

    def _send_part(self, ctx: Context, peer: str, part: Part) -> None:
        """Send a requested chunk."""
        if peer in self._config.on_channel:
            self._channel.send_chunk(ctx, peer, part)
        else:
            ctx.send(address_of(ctx, peer), part)


def _bits(bitmap: bytes) -> Iterator[int]:
    """Yield the indices of the set bits in ascending order."""
    bits = int.from_bytes(bitmap, "little")
    while bits:
        lowest_bit = bits & -bits
        yield lowest_bit.bit_length() - 1
        bits ^= lowest_bit
