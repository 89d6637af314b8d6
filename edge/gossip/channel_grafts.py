"""GRAFT and PRUNE on a shared channel, where they add and remove relays. It does no I/O.

`relay` assumes that devices in range hear each other. If a no longer reaches c, their common neighbour b
cannot tell, and keeps silent. Each of a's items would then reach c only after a digest and a request.

Only c can notice this. If it has to request two new items in a row from one *origin*, the device that made
them, the second request is an eager GRAFT. The neighbour that gets it relays all of that origin's items from
then on. As soon as another neighbour is the first to bring one unasked, c ends the graft with `PruneOrigin`.
So a graft after two chance losses lasts for about one item.

A lost GRAFT is repeated with the next request. A lost PRUNE leaves a redundant relay, but loses no item.
"""

from __future__ import annotations

from edge.gossip.messages import ItemId


class ChannelGrafts:
    """Decides which neighbours one device asks to relay for it."""

    def __init__(self) -> None:
        self._newest: dict[str, ItemId] = {}
        """The newest item that has arrived from each origin."""
        self._repaired: set[str] = set()
        """The origins whose newest item was missing before it arrived."""
        self._relays: dict[str, set[str]] = {}
        """The neighbours that were asked to relay each origin's items."""

    def on_request(self, key: ItemId, peer: str) -> bool:
        """Record a request to `peer`, and return whether it should be eager."""
        origin = key.stream.device
        if peer == origin:  # It broadcasts its own items anyway.
            return False
        if origin not in self._repaired or not self._is_newest(key):
            return False
        self._relays.setdefault(origin, set()).add(peer)
        return True

    def on_first_copy(self, key: ItemId, peer: str, *, was_missing: bool) -> list[str]:
        """Record that `peer` has brought a new item, and return the neighbours to prune."""
        if not self._is_newest(key):
            return []
        origin = key.stream.device
        self._newest[origin] = key
        if was_missing:
            self._repaired.add(origin)
            return []
        self._repaired.discard(origin)
        relays = self._relays.pop(origin, set())
        if peer in relays:
            self._relays[origin] = {peer}
        return sorted(relays - {peer})

    def _is_newest(self, key: ItemId) -> bool:
        newest = self._newest.get(key.stream.device)
        return newest is None or key.stream != newest.stream or key.number > newest.number
