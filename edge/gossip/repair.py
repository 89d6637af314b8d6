"""Requests missing items and chunks with GRAFT. `fetch` decides when and from whom, and `serving` answers.

In the paper, every GRAFT also adds its edge to the tree. A radio loses items even while the tree is intact,
so here a request does that only if more than `REPAIR_SHARE_MAX` of the recent items needed a repair.
"""

from __future__ import annotations

from math import inf

from edge.gossip.addresses import address_of
from edge.gossip.channel import OnChannel
from edge.gossip.config import GossipConfig
from edge.gossip.fetch import FetchScheduler
from edge.gossip.item_store import ItemStore
from edge.gossip.messages import Gone, Gossip, Graft, ItemId, Offer
from edge.gossip.overlay import Overlay
from underlay.node import Context

FETCH = "fetch"
REPAIR_SHARE_MAX = 0.3
"""Above this share of repaired items, the tree is assumed to be broken rather than lossy."""
_FETCH_DELAY_MIN_S = 0.01
_CHUNK_HOLD_MIN_S = 0.3
_OFFER_HOLD_MIN_S = 0.1
"""Lower limits on the mean wait before a request on a shared channel: after a chunk, and after an offer."""


class Repair:
    """Runs the timer for missing items, and sends the requests."""

    def __init__(
        self,
        config: GossipConfig,
        item_store: ItemStore,
        fetch: FetchScheduler,
        overlay: Overlay,
        channel: OnChannel,
    ) -> None:
        self._config = config
        self._item_store = item_store
        self._fetch = fetch
        self._overlay = overlay
        self._channel = channel
        self._tree = overlay.tree
        self._fetch_s = inf

    def request_due(self, ctx: Context) -> None:
        """Send GRAFT for the missing items whose time has come."""
        self._fetch_s = inf
        fetch = self._fetch
        for peer, wants in fetch.due(ctx.now, self._item_store, ctx.rng).items():
            lazy = peer in self._tree.edges and peer not in self._tree.eager
            # If too many items need repairs, the request also adds this edge to the tree.
            eager = False
            if lazy and fetch.repair_share > REPAIR_SHARE_MAX:
                fetch.repair_share = 0.0
                eager = self._tree.attach(peer, ctx.now)
                self._overlay.probe(ctx, peer)
                self._overlay.watch_edges(ctx)
            ctx.send(address_of(ctx, peer), Graft(tuple(wants), eager, fetch.sources[peer].serial))
        if not fetch.missing:
            # These neighbours announced more items than could be tracked, so ask for their digests again.
            for peer in fetch.overflowed:
                if peer in self._tree.edges:
                    self._overlay.probe(ctx, peer)
            fetch.overflowed.clear()
        self.schedule(ctx, fetch.next_due_s())

    def schedule(self, ctx: Context, due_s: float) -> None:
        """Call `request_due` at `due_s` at the latest."""
        if due_s < self._fetch_s:
            self._fetch_s = max(due_s, ctx.now + _FETCH_DELAY_MIN_S)
            ctx.set_timer(FETCH, self._fetch_s - ctx.now)

    def demand(self, ctx: Context, peer: str, items: list[ItemId]) -> None:
        """Request items that `peer` certainly has, without waiting for the tree."""
        for key in items:
            self._fetch.demand(key, ctx.now)
        if peer in self._config.on_channel:
            self._channel.on_missing(ctx, peer, items, certain=True)
        else:
            self._fetch.on_announced(items, peer, ctx.now, hold_s=0.0)
        self.schedule(ctx, ctx.now)

    def cancel(self, ctx: Context, key: ItemId, *, resume: bool = True) -> None:
        """Stop requesting an item that has arrived. With `resume`, requests that wait for room go next."""
        self._fetch.done(key)
        self._channel.on_found(ctx, key)
        if resume and self._fetch.blocked:
            self.schedule(ctx, ctx.now)

    def on_offer(self, ctx: Context, peer: str, offer: Offer) -> bool:
        """Note `peer` as a source of a large item. Returns whether this is the item's first offer."""
        key = offer.item
        fetch_state = self._fetch.missing.get(key)
        # On a channel, a device also hears the offer of a neighbour that will fetch the item from it.
        peer_is_downstream = fetch_state is not None and 0 < fetch_state.hops < offer.hops
        is_echo = peer in self._config.on_channel and peer_is_downstream
        if self._item_store.whole(key) or is_echo:
            return False
        hold_s = self._channel.hold_s(ctx, peer, max(_OFFER_HOLD_MIN_S, self._config.relay_wait_s))
        missing = self._fetch.on_offered(key, peer, offer.count, offer.hops, ctx.now, hold_s)
        if missing is None:
            if self._fetch.blocked:  # The new source may have room.
                self.schedule(ctx, ctx.now)
            return False
        missing.eager = offer.eager
        self._channel.on_first_copy(ctx, peer, key)
        self._channel.on_found(ctx, key)
        return True

    def on_chunk(self, ctx: Context, peer: str, gossip: Gossip) -> None:
        """Record the arrival of a chunk, and request the next ones."""
        mean_hold_s = max(_CHUNK_HOLD_MIN_S, self._fetch.groups.of(peer).config.turn_s)
        hold_s = self._channel.hold_s(ctx, peer, mean_hold_s)
        self._fetch.on_chunk(gossip, peer, ctx.now, hold_s)
        self.request_due(ctx)

    def on_gone(self, ctx: Context, peer: str, gone: Gone) -> None:
        """Turn to another source. If there is none, tell the neighbours that wait for the item."""
        for asker in self._fetch.on_gone(gone.item, peer, ctx.now):
            ctx.send(address_of(ctx, asker), gone)
        self.request_due(ctx)
