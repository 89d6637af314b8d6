"""Fetches large items only on their way to a sink.

Offers spread to every device as usual, but only a sink fetches at once. The others defer the item until a
neighbour asks for it. So the sink's request travels back along the path of the offer, and the chunks take
that path alone.

Once a sink has kept the item, it replaces the item with an empty one of the same id, the *tombstone*. That
spreads and is repaired like any small item. It ends the deferred fetches, frees the copies on the path, and
makes the digests agree again.

Digests list only complete items, so they do not tell a neighbour that was away about a deferred one. A device
therefore repeats the offer while no tombstone comes. If none comes within `GossipConfig.copy_after_s`, it
fetches the item after all. The item is then copied everywhere. The camera's neighbours wait only for
`rescue_after_s`, so that the item outlives a camera that fails, however long the deadline is.

The times for copying start again with the tombstone of each item that was offered earlier, which shows that
the sink is working through a backlog. Copies would slow it down, and so cause further copies.
"""

from __future__ import annotations

from collections.abc import Container

from edge.gossip.config import GossipConfig
from edge.gossip.fetch import MISSING_MAX, FetchScheduler
from edge.gossip.messages import ItemId, Offer
from underlay.node import Context
from underlay.support.bounded import BoundedMap

REMIND = "remind"
REMINDERS = 8
"""How often an offer is repeated within `copy_after_s`."""


class OnDemand:
    """Defers large items. It does nothing unless `GossipConfig.copy_after_s` is set."""

    def __init__(self, config: GossipConfig, fetch: FetchScheduler, expected: Container[ItemId]) -> None:
        self._config = config
        self._fetch = fetch
        self._expected = expected
        """The items for which a neighbour's check is waiting (`checking`). They are never deferred."""
        self._deferred = BoundedMap[ItemId, None](MISSING_MAX)
        """The deferred items, in the order of their first offers. A repeated offer changes nothing."""
        self._reminds = False

    def defer(self, ctx: Context, key: ItemId) -> None:
        """Postpone the fetch of a newly offered item, unless it is needed here."""
        needed = self._config.subscriber or key in self._expected
        if self._config.copy_after_s is None or needed or key in self._deferred:
            return
        self._deferred.put(key, None)
        self._postpone(ctx, key, self._config.copy_after_s)

    def reminders(self, ctx: Context) -> list[Offer]:
        """The offers to repeat now: those of the items that have been deferred since the last call."""
        assert self._config.copy_after_s is not None
        interval_s = self._config.copy_after_s / REMINDERS
        tracked = ((key, self._fetch.missing.get(key)) for key in self._deferred)
        waiting = [
            (key, missing) for key, missing in tracked if missing and missing.deferred_until_s > ctx.now
        ]
        self._reminds = bool(waiting)
        if waiting:
            ctx.set_timer(REMIND, interval_s)
        return [
            Offer(key, missing.count, missing.hops + 1, eager=False)
            for key, missing in waiting
            if missing.announced_s <= ctx.now - interval_s
        ]

    def defer_later_items(self, ctx: Context, kept: ItemId) -> None:
        """Restart the deferral of the items that were offered after `kept`, which a sink has just stored.

        Items that a neighbour has asked for are not postponed.
        """
        if self._config.copy_after_s is None or kept not in self._deferred:
            return
        for key in reversed(self._deferred):
            if key == kept:
                break
            missing = self._fetch.missing.get(key)
            if missing and not missing.demanded and key not in self._expected:
                self._postpone(ctx, key, self._config.copy_after_s)
        del self._deferred[kept]

    def _postpone(self, ctx: Context, key: ItemId, wait_s: float) -> None:
        if self._fetch.missing[key].hops == 1:
            wait_s = min(wait_s, self._config.rescue_after_s)
        self._fetch.defer(key, until_s=ctx.now + wait_s)
        if not self._reminds:
            self._reminds = True
            ctx.set_timer(REMIND, wait_s / REMINDERS)
