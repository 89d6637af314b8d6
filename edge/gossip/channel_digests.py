"""Anti-entropy on a shared channel, where digests are broadcast.

They are as short as a batch, because a packet is lost with any of its fragments. Redundant ones are
suppressed as in Trickle (RFC 6206 §4.2). A *leaf* is a device that sends only its own items.
"""

from __future__ import annotations

from edge.gossip.addresses import broadcast_address
from edge.gossip.channel import OnChannel
from edge.gossip.config import GossipConfig
from edge.gossip.digests import Difference, digest
from edge.gossip.item_store import ItemStore
from edge.gossip.messages import STREAMS_MAX, StreamId
from edge.gossip.speed_groups import SpeedGroups
from underlay.node import Context
from underlay.support.bounded import BoundedMap

CONSISTENT_MAX = 2
"""An announcement is suppressed after this many consistent ones from other nodes."""


class ChannelDigests:
    """Decides from the overheard digests whether this node announces, and which streams it lists."""

    def __init__(
        self, config: GossipConfig, item_store: ItemStore, groups: SpeedGroups, channel: OnChannel
    ) -> None:
        self._config = config
        self._item_store = item_store
        self._groups = groups
        self._channel = channel
        self._consistent = 0
        """Number of overheard digests that matched the local state, since this node's last announcement."""
        self._consistent_leaves = 0
        """On a leaf, the number of matching digests from other leaves.

        They count only while `_forwarder_agrees`, because the forwarder may not hear these leaves.
        """
        self._forwarder_agrees = False
        """Whether the hash in the last digest from a forwarder (any device but a leaf) matched ours."""
        self._inconsistent = False
        """Whether a neighbour announced a different hash of its unlisted streams."""
        self._behind = BoundedMap[StreamId, None](STREAMS_MAX)
        """The streams in which a neighbour is known to lack items."""

    def announce(self, ctx: Context, changed: list[StreamId]) -> None:
        """Announce the streams in which a neighbour is behind, then the `changed` ones, then any others."""
        consistent_digests = self._consistent
        if self._forwarder_agrees:
            consistent_digests += self._consistent_leaves
        self._consistent = self._consistent_leaves = 0
        is_redundant = consistent_digests >= CONSISTENT_MAX and not self._behind
        if is_redundant:
            return
        other_streams = self._item_store.streams() if self._inconsistent else ()
        listed: list[StreamId] = []
        for streams in (self._behind, changed, other_streams):
            candidates = [stream for stream in streams if stream not in listed]
            room = self._config.names_max - len(listed)
            listed += ctx.rng.sample(candidates, min(len(candidates), room))
        self._behind.clear()
        self._inconsistent = False
        ctx.send(broadcast_address(ctx), digest(self._item_store, self._groups.main, listed))

    def on_overheard(self, ctx: Context, peer: str, difference: Difference) -> bool:
        """Handle a broadcast digest. Returns whether either side turned out to lack a listed item.

        No reply is sent, because all listeners would reply at once. Instead, this node's next announcement
        lists the streams in which `peer` is behind.
        """
        store = self._item_store
        agrees = difference.rest_agrees
        since_s = ctx.now - difference.grace_s
        found_gaps = False
        peer_is_behind = False
        for peer_digest in difference.streams:
            if self._config.passes_on(peer, peer_digest.stream):
                found_gaps |= self._channel.on_missing(ctx, peer, store.lacking(peer_digest), certain=True)
            elif peer_digest.stream.device in self._config.on_channel:  # A leaf serves only its own items.
                found_gaps |= self._channel.on_missing(
                    ctx, peer_digest.stream.device, store.lacking(peer_digest), certain=True
                )
            if not self._config.passes_on(ctx.device, peer_digest.stream):
                continue
            if any(item.since_s <= since_s for _, item in store.surplus(peer_digest)):
                self._behind.put(peer_digest.stream, None)
                peer_is_behind = True
        if not agrees:
            self._inconsistent = True
        leaves = self._config.leaves
        if peer not in leaves:
            self._forwarder_agrees = agrees
        if peer_is_behind or found_gaps:
            return True
        if agrees and peer not in leaves:
            self._consistent += 1
        # A leaf's digest does not suppress a forwarder's, which serves more items.
        elif agrees and ctx.device in leaves:
            self._consistent_leaves += 1
        return False
