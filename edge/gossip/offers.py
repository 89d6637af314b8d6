"""Repeats the offer of a large item to neighbours that do not react.

An *item* is one observation. An *offer* announces an item that must be fetched in chunks (`messages`). It is
pushed to the *eager* neighbours, which form the broadcast tree (`plumtree`).

Digests list only complete items. So a digest repairs a lost offer only after this device has fetched the
whole item, and that delay can recur at each hop. An offer is much smaller than its item, so a few needless
repetitions cost little. The first comes after about `graft_timeout_s`, and the wait then doubles.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from msgspec.structs import replace

from edge.gossip.addresses import address_of
from edge.gossip.channel import OnChannel
from edge.gossip.config import GossipConfig
from edge.gossip.fetch import MISSING_MAX
from edge.gossip.item_store import ItemStore
from edge.gossip.messages import ItemId, Offer
from edge.gossip.tree import Tree
from underlay.node import Context
from underlay.retry import RetryPolicy
from underlay.support.bounded import BoundedMap

OFFER = "offer"
REPEATS_MAX = 2


@dataclass(slots=True)
class _PendingOffer:
    offer: Offer
    source: str | None
    aware: set[str] = field(default_factory=set)
    """The neighbours that have requested or offered the item."""
    repeats: int = 0


class Offering:
    """Tracks the offers that this node has pushed."""

    def __init__(self, config: GossipConfig, item_store: ItemStore, tree: Tree, channel: OnChannel) -> None:
        self._config = config
        self._item_store = item_store
        self._tree = tree
        self._channel = channel
        self._offered = BoundedMap[ItemId, _PendingOffer](MISSING_MAX)
        self._offer_policy = RetryPolicy(floor_s=config.graft_timeout_s, ceiling_s=config.timeout_max_s)

    def on_pushed(self, ctx: Context, offer: Offer, source: str | None) -> None:
        """Schedule the first repetition of an offer."""
        # A repetition is not eager, because a duplicate would prune the edge.
        repetition = replace(offer, eager=False)
        self._offered.put(offer.item, _PendingOffer(repetition, source))
        if source is not None:
            self.on_aware(source, offer.item)
        ctx.set_timer((OFFER, offer.item), self._offer_policy.pause_s(0, ctx.rng))

    def on_aware(self, peer: str, key: ItemId) -> None:
        """Note that `peer` knows of the item, so that it needs no repetition."""
        if key in self._offered:
            self._offered[key].aware.add(peer)

    def repeat(self, ctx: Context, key: ItemId) -> None:
        pending = self._offered.pop(key, None)
        if pending is None or self._item_store.has_tombstone(key):
            return
        # On demand, a lazy neighbour gets no digest with the item, because nobody here may complete it.
        for peer in self._tree.eager if self._config.copy_after_s is None else self._tree.edges:
            if peer not in pending.aware:
                ctx.send(address_of(ctx, peer), pending.offer)
        if not pending.aware.issuperset(self._config.on_channel):
            self._channel.spread(ctx, pending.offer, pending.source)
        pending.repeats += 1
        if pending.repeats < REPEATS_MAX:
            self._offered.put(key, pending)
            ctx.set_timer((OFFER, key), self._offer_policy.pause_s(pending.repeats, ctx.rng))
