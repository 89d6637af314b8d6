"""The fifth layer of the gossip node: fetches large items only on their way to a sink.

Offers spread to every device as usual, but only a sink fetches at once. The others defer the item until a
neighbour asks for it. So the sink's request travels back along the path of the offer, and the chunks take
that path alone.

Once a sink has kept the item, it replaces the item with an empty one of the same id, the *tombstone*. That
spreads and is repaired like any small item. It ends the deferred fetches, frees the copies on the path, and
makes the digests agree again.

A device that gets no tombstone within `GossipConfig.copy_after_s` fetches the item after all. So a broken
path or a dead sink needs no further mechanism: the item is then copied everywhere.
"""

from __future__ import annotations

from edge.gossip.checking import Checking
from edge.gossip.config import GossipConfig
from edge.gossip.fetch import MISSING_MAX
from edge.gossip.messages import ItemId, Offer
from underlay.node import Address, Context
from underlay.support.bounded import BoundedMap

REPEATED_OFFERS_MAX = 2
"""Offers that accompany one announcement."""


class OnDemand(Checking):
    """Defers large items. It does nothing unless `GossipConfig.copy_after_s` is set."""

    def __init__(self, config: GossipConfig) -> None:
        super().__init__(config)
        self._deferred = BoundedMap[ItemId, None](MISSING_MAX)
        """An item is deferred only once. Otherwise neighbours would offer each other a lost one for ever."""

    def _defer(self, ctx: Context, key: ItemId) -> None:
        """Postpone the fetch of a newly offered item, unless it is needed here."""
        needed = self.config.subscriber or key in self._expected
        if self.config.copy_after_s is None or needed or key in self._deferred:
            return
        self._deferred.put(key, None)
        self.fetch.defer(key, until_s=ctx.now + self.config.copy_after_s)
        if ctx.now < self._alert_until_s:
            self._reset_interval(ctx)

    def _repeat_offers(self, ctx: Context, to: Address) -> None:
        """Digests list only complete items, so they do not repair the lost offer of a deferred one."""
        if self.config.copy_after_s is None or ctx.device in self.config.leaves:
            return
        deferred = [key for key, missing in self.fetch.missing.items() if missing.deferred_until_s > ctx.now]
        for key in ctx.rng.sample(deferred, min(len(deferred), REPEATED_OFFERS_MAX)):
            missing = self.fetch.missing[key]
            ctx.send(to, Offer(key, missing.count, missing.hops + 1, eager=False))
