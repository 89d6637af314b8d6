"""Plumtree's lazy push: sends IHAVE, and gives a neighbour the items that its digest lacks.

An *item* is one observation, and a *stream* is the numbered items from one incarnation of a device
(`messages`). New items are pushed to the *eager* neighbours, which form the tree. The others are *lazy*
(`plumtree`). A *leaf* is a device that sends only its own items.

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

Announcements are `announce_interval_s` apart, give or take a quarter. While nothing changes, the interval
doubles each time, up to `ANNOUNCE_SLOWEST` times that value. On a calm node (`checking`) it doubles despite
changes, and may grow further, to `Quiet.announce_interval_s`.

Sources: Demers et al. (PODC 1987) for anti-entropy, and Trickle (RFC 6206) for the announcement interval.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace
from math import inf

from edge.gossip.addresses import address_of
from edge.gossip.channel import OnChannel
from edge.gossip.channel_digests import ChannelDigests
from edge.gossip.config import ANNOUNCE_SLOWEST, GossipConfig
from edge.gossip.digests import Difference, digest
from edge.gossip.item_store import ItemStore
from edge.gossip.messages import STREAMS_MAX, StreamDigest, StreamId
from edge.gossip.overlay import Overlay
from edge.gossip.serving import Server
from edge.gossip.speed_groups import SpeedGroup, SpeedGroups
from underlay.node import Context

ANNOUNCE = "announce"
LISTED_S = 3.0
"""Announcements list streams changed within this time (at least one interval) and hash the rest."""
CUT_OFF_ITEMS = 3
"""A neighbour that lacks this many overdue items is assumed to be cut off from the tree."""
_PUSH_PARTS_MAX = 4
"""The budget for the items pushed in answer to one digest, in units of `part_bytes`."""


class AntiEntropy:
    """Exchanges digests with neighbours."""

    def __init__(
        self,
        config: GossipConfig,
        item_store: ItemStore,
        groups: SpeedGroups,
        overlay: Overlay,
        channel: OnChannel,
        server: Server,
    ) -> None:
        self._config = config
        self._item_store = item_store
        self._groups = groups
        self._overlay = overlay
        self._server = server
        self._tree = overlay.tree
        self._channel_digests = ChannelDigests(config, item_store, groups, channel)
        self._replies: dict[str, tuple[float, int]] = {}
        """Neighbour -> earliest time of the next reply to a differing digest, and the replies so far."""

    def start(self, ctx: Context) -> None:
        """Schedule the first announcements."""
        for group in self._groups.all:
            ctx.set_timer((ANNOUNCE, group.number), group.interval_s * ctx.rng.random())

    def announce(self, ctx: Context, group: SpeedGroup) -> None:
        """Send a digest to the group's next neighbour, and one on the channel unless it is redundant."""
        now = ctx.now
        self._server.end_idle_transfers(now)
        calm_settings = None
        if now >= self._overlay.alert_until_s:  # only in a quiet network, while no alarm is in force
            calm_settings = self._config.quiet
        if group is self._groups.main and self._config.on_channel:
            self._channel_digests.announce(ctx, self._listed(group, now))
        for peer in self._tree.next_turn(now, 1, among=lambda peer: self._groups.of(peer) is group):
            if not calm_settings and self._tree.is_long_silent(peer, now, group.interval_s):
                self._overlay.probe(ctx, peer)
                self._overlay.watch_edges(ctx)
            else:
                ctx.send(address_of(ctx, peer), digest(self._item_store, group, self._listed(group, now)))
        if not self._tree.eager:
            self._overlay.replace_edge(ctx)
        changed = self._item_store.hash != group.announced_hash
        group.announced_hash = self._item_store.hash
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

    def reset_interval(self, ctx: Context) -> None:
        """Return to the shortest announcement intervals after a change or an inconsistency."""
        for group in self._groups.all:
            shortest_s = group.config.announce_interval_s
            if group.interval_s > shortest_s:
                group.interval_s = shortest_s
                jitter_factor = 0.5 + 0.5 * ctx.rng.random()
                ctx.set_timer((ANNOUNCE, group.number), shortest_s * jitter_factor)

    def reconcile(self, ctx: Context, peer: str, difference: Difference, *, at_once: bool) -> None:
        """Send a neighbour on a link what it lacks, and reply with a digest if more may differ.

        With `at_once`, do not wait for the tree, and always reply.
        """
        grace_s = 0.0 if at_once else difference.grace_s
        sent_all = self._push_missing(ctx, peer, difference.streams, grace_s)
        reconciled = difference.rest_agrees and sent_all
        if reconciled:
            self._replies.pop(peer, None)
        if at_once or not reconciled:
            self._reply(ctx, peer, difference.listed, at_once=at_once)

    def on_overheard(self, ctx: Context, peer: str, difference: Difference) -> None:
        """Handle a digest on the shared channel, and announce sooner if it shows an inconsistency."""
        items_are_missing = self._channel_digests.on_overheard(ctx, peer, difference)
        # A calm node does not hurry for a hash that differs.
        if items_are_missing or (not difference.rest_agrees and ctx.now < self._overlay.alert_until_s):
            self.reset_interval(ctx)

    def _push_missing(
        self, ctx: Context, peer: str, streams: Collection[StreamDigest], grace_s: float
    ) -> bool:
        """Send items older than `grace_s` that the peer lacks. Returns False if the budget ran out."""
        budget_bytes = _PUSH_PARTS_MAX * self._config.part_bytes
        overdue_items = 0
        for peer_digest in streams:
            if not self._config.passes_on(ctx.device, peer_digest.stream):
                continue
            for key, item in self._item_store.surplus(peer_digest):
                if ctx.now - item.since_s < grace_s:
                    continue
                if budget_bytes <= 0:
                    return False
                budget_bytes -= self._server.send_item(ctx, peer, key, item)
                self.reset_interval(ctx)
                if ctx.now - item.since_s >= 2 * grace_s:
                    overdue_items += 1
        # Without a grace period, the items need not be overdue.
        seems_cut_off = overdue_items >= CUT_OFF_ITEMS and grace_s != 0
        if seems_cut_off and peer not in self._tree.eager:
            self._overlay.graft(ctx, peer, probe=True)
        return True

    def _reply(self, ctx: Context, peer: str, listed: Collection[StreamId], *, at_once: bool) -> None:
        """Reply with a digest that includes the streams the peer did not list, with exponential backoff."""
        now = ctx.now
        group = self._groups.of(peer)
        if not at_once:
            earliest_s, reply_count = self._replies.get(peer, (-inf, 0))
            if now < earliest_s:
                return
            policy = replace(self._tree.retry_policy(peer), first_s=group.config.announce_interval_s)
            self._replies[peer] = (now + policy.pause_s(reply_count, ctx.rng), reply_count + 1)
        streams = self._unlisted(ctx, listed)
        if len(streams) < STREAMS_MAX:
            streams += [stream for stream in self._listed(group, now) if stream in listed]
        ctx.send(address_of(ctx, peer), digest(self._item_store, group, streams[:STREAMS_MAX]))

    def _listed(self, group: SpeedGroup, now: float) -> list[StreamId]:
        window_s = max(LISTED_S, group.config.announce_interval_s)
        return self._item_store.changed_since(now - window_s, STREAMS_MAX)

    def _unlisted(self, ctx: Context, listed: Collection[StreamId]) -> list[StreamId]:
        """Return the streams not in `listed`, or a random slice of them if there are too many."""
        count = self._item_store.count_unlisted(listed)
        start = ctx.rng.randrange(count) if count > STREAMS_MAX else 0
        return self._item_store.unlisted(listed, start, min(count, STREAMS_MAX))
