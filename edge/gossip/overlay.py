"""Keeps a gossip node attached to the tree: grafts and prunes edges, and replaces the dead ones.

Plumtree expects a membership protocol to report failed neighbours. This module does that job. If an eager
neighbour is silent for too long (`tree`), it is *probed* with a digest that demands a reply, and so are
`PROBES` lazy neighbours. If it does not reply within `SpeedGroup.probe_timeout`, the lazy neighbour that has
delivered most in the meantime takes its place.
"""

from __future__ import annotations

from math import inf

from edge.gossip.addresses import address_of
from edge.gossip.config import GossipConfig
from edge.gossip.digests import digest
from edge.gossip.item_store import ItemStore
from edge.gossip.messages import STREAMS_MAX, Graft, Prune
from edge.gossip.speed_groups import SpeedGroups
from edge.gossip.tree import Tree
from underlay.node import Context

WATCH = "watch"
PROBES = 3
"""Number of lazy neighbours to probe when an eager one is silent."""
_PROBES_AT_START = 2
_WATCH_DELAY_MIN_S = 0.05


class Overlay:
    """Sends the messages and runs the timer that maintain the edges in `tree`."""

    def __init__(self, config: GossipConfig, item_store: ItemStore, groups: SpeedGroups, tree: Tree) -> None:
        self._config = config
        self._item_store = item_store
        self._groups = groups
        self.tree = tree
        self.alert_until_s = inf
        """From this time on the node is calm (`checking`): it announces rarely, and watches no edges."""
        self._replacements: dict[str, int] = {}
        """Lazy neighbour -> items that it delivered first while an eager neighbour was suspected."""
        self._watch_s = inf

    def join(self, ctx: Context) -> None:
        """Graft the first edges."""
        if self._config.quiet:
            self.stay_alert(ctx.now + self._config.quiet.alert_s)
        for index, peer in enumerate(self.tree.initial_eager(ctx.device)):
            self.graft(ctx, peer, probe=index < _PROBES_AT_START)

    def graft(self, ctx: Context, peer: str, *, probe: bool) -> None:
        """Graft the edge to a neighbour. With `probe`, also probe the neighbour."""
        if not self.tree.attach(peer, ctx.now):
            return
        ctx.send(address_of(ctx, peer), Graft((), eager=True))
        if probe:
            self.probe(ctx, peer)
        self.watch_edges(ctx)

    def prune(self, ctx: Context, peer: str) -> None:
        """Make the edge lazy at both ends.

        The Prune is repeated at most once per second, or once per `exchange_s` if that is longer.
        """
        edge = self.tree.edges[peer]
        if edge.eager or ctx.now - edge.pruned_s > max(1.0, edge.exchange_s):
            edge.pruned_s = ctx.now
            self.tree.detach(peer)
            ctx.send(address_of(ctx, peer), Prune())

    def refuse_graft(self, ctx: Context, peer: str) -> None:
        """Tell the neighbour that the edge stays lazy."""
        self.tree.edges[peer].pruned_s = ctx.now
        ctx.send(address_of(ctx, peer), Prune())

    def rejoin_soon(self, ctx: Context, pruned_by: str) -> None:
        """Look for a new edge after a probe's timeout, because the last eager one was pruned."""
        self._schedule_watch(ctx, ctx.now + self._answer_s(pruned_by))

    def probe(self, ctx: Context, peer: str) -> None:
        """Send a digest that demands a reply, to check liveness and get missing items."""
        self.tree.on_probe_sent(peer, ctx.now)
        newest = self._item_store.changed_since(-inf, STREAMS_MAX)
        ctx.send(address_of(ctx, peer), digest(self._item_store, self._groups.of(peer), newest, answer=True))

    def on_heard(self, peer: str, now: float) -> None:
        """Record a message over an edge, and the response time if it answers a probe."""
        answer_s = self.tree.on_heard(peer, now)
        if answer_s is not None:
            self._groups.of(peer).probe_timeout.on_answer(answer_s)

    def on_item(self, ctx: Context, peer: str, now: float) -> None:
        """Record an item or an offer from the peer, which ends the silence of an eager edge."""
        if peer in self.tree.eager:
            self._schedule_watch(ctx, self.tree.on_item(peer, now))

    def note_candidate(self, peer: str, *, first_copies: int) -> None:
        """Note that a lazy neighbour is alive or delivered first, so it could replace a suspected one."""
        is_lazy = peer in self.tree.edges and peer not in self.tree.eager
        if is_lazy and self.tree.any_suspected():
            self._replacements[peer] = self._replacements.get(peer, 0) + first_copies

    def stay_alert(self, until_s: float) -> None:
        """Use the timers of a busy network until this time."""
        self.alert_until_s = until_s

    def watch_edges(self, ctx: Context) -> None:
        """Set the timer for the next silence or probe that can time out."""
        self._schedule_watch(ctx, self.tree.next_check_s(self._answer_s))

    def watch(self, ctx: Context) -> None:
        """Probe silent neighbours, and replace those that have not replied."""
        now = ctx.now
        tree = self.tree
        self._watch_s = inf
        dead_peers = tree.take_dead(now, self._answer_s, ctx.rng)
        suspects = tree.suspects(now)
        for peer in suspects:
            # Graft again, because a restarted neighbour has forgotten the edge.
            ctx.send(address_of(ctx, peer), Graft((), eager=True))
            self.probe(ctx, peer)
        if suspects or dead_peers:
            # Unless an edge is dead, probe only over links at least as fast as the slowest suspect's. An idle
            # fast edge is suspected so often that the probes would fill a slower link.
            slowest_s = inf if dead_peers else max(map(self._exchange_s, suspects))
            lazy_peers = tree.next_turn(
                now, PROBES, lazy_only=True, among=lambda peer: self._exchange_s(peer) <= slowest_s
            )
            for peer in lazy_peers:
                self.probe(ctx, peer)
        if dead_peers:
            for _ in dead_peers:
                self.replace_edge(ctx)
        elif not tree.eager:
            self.replace_edge(ctx)
        if not tree.any_suspected():
            self._replacements.clear()
        self.watch_edges(ctx)

    def replace_edge(self, ctx: Context) -> None:
        """Replace a dead edge, preferring the neighbour that delivered most during the silence."""
        while self._replacements:
            peer = max(self._replacements, key=lambda peer: self._replacements[peer])
            del self._replacements[peer]
            if peer not in self.tree.eager:
                self.graft(ctx, peer, probe=True)
                return
        if not self.tree.eager:
            for peer in self.tree.next_turn(ctx.now, 1, lazy_only=True):
                self.graft(ctx, peer, probe=True)

    def _schedule_watch(self, ctx: Context, due_s: float) -> None:
        """Call `watch` at `due_s` at the latest, unless the node is calm."""
        if due_s < self._watch_s and ctx.now < self.alert_until_s:
            self._watch_s = max(due_s, ctx.now + _WATCH_DELAY_MIN_S)
            ctx.set_timer(WATCH, self._watch_s - ctx.now)

    def _exchange_s(self, peer: str) -> float:
        return self._groups.of(peer).config.exchange_s

    def _answer_s(self, peer: str) -> float:
        return self._groups.of(peer).probe_timeout.timeout_s
