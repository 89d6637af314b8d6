"""Fetches large items only on their way to a sink.

Offers spread to every device as usual, but only a sink fetches at once. The others defer the item until a
neighbour asks for it. So the sink's request travels back along the path of the offer, and the chunks take
that path alone.

Once a sink has kept the item, it replaces the item with an empty one of the same id, the *tombstone*. That
spreads and is repaired like any small item. It ends the deferred fetches, frees the copies on the path, and
makes the digests agree again.

A device that gets no tombstone within `GossipConfig.copy_after_s` fetches the item after all. So a broken
path or a dead sink needs no further mechanism: the item is then copied everywhere.

That time starts again with the tombstone of each item that was offered earlier, which shows that the sink is
working through a backlog. Copies would slow it down, and so cause further copies.
"""

from __future__ import annotations

from collections.abc import Container

from edge.gossip.config import GossipConfig
from edge.gossip.fetch import MISSING_MAX, FetchScheduler
from edge.gossip.messages import ItemId
from underlay.node import Context
from underlay.support.bounded import BoundedMap


class OnDemand:
    """Defers large items. It does nothing unless `GossipConfig.copy_after_s` is set."""

    def __init__(self, config: GossipConfig, fetch: FetchScheduler, expected: Container[ItemId]) -> None:
        self._config = config
        self._fetch = fetch
        self._expected = expected
        """The items for which a neighbour's check is waiting (`checking`). They are never deferred."""
        self._deferred = BoundedMap[ItemId, None](MISSING_MAX)
        """The deferred items, in the order of their first offers. A repeated offer changes nothing."""

    def defer(self, ctx: Context, key: ItemId) -> None:
        """Postpone the fetch of a newly offered item, unless it is needed here."""
        needed = self._config.subscriber or key in self._expected
        if self._config.copy_after_s is None or needed or key in self._deferred:
            return
        self._deferred.put(key, None)
        self._fetch.defer(key, until_s=ctx.now + self._config.copy_after_s)

    def defer_later_items(self, ctx: Context, kept: ItemId) -> None:
        """Restart the deferral of the items that were offered after `kept`, which a sink has just stored.

        Items that a neighbour is waiting for are not postponed.
        """
        if self._config.copy_after_s is None or kept not in self._deferred:
            return
        for key in reversed(self._deferred):
            if key == kept:
                break
            missing = self._fetch.missing.get(key)
            if missing is None:
                continue
            neighbour_waits = missing.waiting or key in self._expected
            if not neighbour_waits:
                self._fetch.defer(key, until_s=ctx.now + self._config.copy_after_s)
        del self._deferred[kept]
