"""The gossip node: Plumtree, which pushes items along a tree and repairs that tree by gossip.

An *item* is one observation. Flooding sends each item over every edge, although a tree would reach everybody.
Plumtree lets the traffic find that tree, with four messages:

- GOSSIP carries an item. A node delivers a new item, and pushes it to its other *eager* neighbours.
- PRUNE answers a duplicate, which shows a cycle. Both ends make that edge *lazy*, and push no more items over
  it. What remains eager are the edges that delivered first.
- IHAVE is a *digest* of the sender's items. It also crosses lazy edges, so a node learns what it has missed.
- GRAFT requests missing items, and can make the edge eager again.

For example, a, b and c are all eager with each other, and a publishes. b and c get the item from a, and push
it to each other. Both copies are duplicates, so b-c becomes lazy, and the next item costs two messages
instead of four. If a-c fails later, c hears from b's digests what it lacks, and sends GRAFT to make b-c eager
again. A wrong prune therefore delays items but loses none.

Constrained networks need four changes to the paper:

- IHAVE goes to one neighbour at a time, on a timer, and covers old items too (`anti_entropy`).
- Only some duplicates prune (`Tree.may_prune`), and a single loss does not graft an edge (`repair`).
- For a large item only an *offer* is pushed. The neighbours then request its chunks.
- On a shared radio channel, one broadcast reaches all neighbours, so relays replace the tree (`channel`).

Source: Leitao, Pereira, Rodrigues: Epidemic Broadcast Trees, SRDS 2007.
"""

from __future__ import annotations

from collections.abc import Iterator

from edge.events import Discarded
from edge.gossip.addresses import address_of
from edge.gossip.anti_entropy import ANNOUNCE, AntiEntropy
from edge.gossip.channel import BROADCAST, ROUND, OnChannel
from edge.gossip.checking import ALARM, CHECK, Checking
from edge.gossip.config import GossipConfig
from edge.gossip.custody import Custody, Held
from edge.gossip.delivery import Delivery
from edge.gossip.digests import compare
from edge.gossip.fetch import FetchScheduler
from edge.gossip.handovers import Handovers
from edge.gossip.item_store import TOMBSTONE, Item, ItemStore, split
from edge.gossip.messages import (
    GOSSIP_PROTOCOL,
    Alarm,
    Batch,
    Check,
    Checked,
    Gone,
    Gossip,
    Graft,
    IHave,
    ItemId,
    Offer,
    Prune,
    PruneOrigin,
    StreamId,
)
from edge.gossip.offers import OFFER, Offering
from edge.gossip.on_demand import REMIND, OnDemand
from edge.gossip.overlay import WATCH, Overlay
from edge.gossip.repair import FETCH, Repair
from edge.gossip.retention import Retention
from edge.gossip.serving import Server
from edge.gossip.tree import Tree
from edge.observation import Observation, Observed
from edge.queues.delivery_queue import RETRY_TIMER
from edge.sink import Busy, Kept
from underlay.messages import Message
from underlay.node import Address, Context, Node, Timer, device_of
from underlay.tracing.holdings import Holder, Holding, undelivered_test


class Plumtree(Node, Holder):
    """One gossiping device. The paper's procedures come first, and the set-up and the dispatch last."""

    protocol = GOSSIP_PROTOCOL

    def __init__(self, config: GossipConfig) -> None:
        self.config = config
        self.item_store = ItemStore(config.memory_bytes)
        """The items that have been received."""
        self.fetch = FetchScheduler(config)
        """The items that are known to be missing."""
        self.tree: Tree
        """The eager and the lazy neighbours. `on_start` creates it, together with the helpers."""
        self._started = False

    # The paper's procedures

    def broadcast(self, ctx: Context, observation: Observation) -> None:
        """Send an observation of this device to all others."""
        chunks = split(observation.encode(), self.config.part_bytes)
        if not chunks:
            ctx.emit(Discarded(str(observation.id), "too-large"))
            return
        key, item = self._retention.keep_own(ctx, observation, chunks)
        self._checking.confirm(ctx, (key,))
        self._spread(ctx, key, item)
        self._delivery.pass_on(ctx, observation, key)

    def on_gossip(self, ctx: Context, peer: str, gossip: Gossip) -> None:
        """GOSSIP: store a new item, push it on and deliver it. A duplicate may prune the edge."""
        now = ctx.now
        key = gossip.item
        self._overlay.on_item(ctx, peer, now)
        if self.item_store.has(key, gossip.chunk):
            if gossip.eager:
                self._on_duplicate(ctx, peer, key)
            return
        item = self.item_store.add(key, gossip.chunk, gossip.count, gossip.data, now)
        if self.item_store.evicted:
            self._retention.trace_evictions(ctx)
        self._on_first_copy(ctx, peer, gossip.eager)
        self._channel.on_first_copy(ctx, peer, key)
        if gossip.eager and peer in self.tree.edges:
            self.fetch.on_tree_delivery(key, now)
        else:
            self.fetch.on_chunk(gossip, peer, now)
        # A repair is forwarded as non-eager, so that it does not reshape the tree.
        next_hop = Gossip(key, chunk=0, count=1, hops=gossip.hops + 1, eager=gossip.eager, data=gossip.data)
        self._eager_push(ctx, next_hop, source=peer)
        if item is not None:
            self._deliver(ctx, item, gossip)

    def on_prune(self, ctx: Context, peer: str) -> None:
        """PRUNE: stop pushing items to this neighbour."""
        if peer in self.tree.edges:
            self.tree.detach(peer)
            if not self.tree.eager:
                self._overlay.rejoin_soon(ctx, peer)

    def on_ihave(self, ctx: Context, peer: str, ihave: IHave) -> None:
        """IHAVE: note the missing items, and start the timer after which `Repair` sends GRAFT for them."""
        now = ctx.now
        self._overlay.note_candidate(peer, first_copies=0)
        late_s = self.fetch.groups.of(peer).lateness.timeout_s
        difference = compare(self.item_store, ihave, now, late_s)
        if peer in self.config.on_channel:
            self._anti_entropy.on_overheard(ctx, peer, difference)
        else:
            # The tree gets its usual time to deliver the items, unless the sender suspects that it is broken.
            hold_s = 0.0 if ihave.answer else late_s
            for peer_digest in difference.streams:
                if self.config.passes_on(peer, peer_digest.stream):
                    self.fetch.on_announced(self.item_store.lacking(peer_digest), peer, now, hold_s)
            self._anti_entropy.reconcile(ctx, peer, difference, at_once=ihave.answer)
        if self.fetch.blocked and difference.streams:
            # Requests are waiting, and this neighbour may have room.
            self._repair.schedule(ctx, now)
        else:
            self._repair.schedule(ctx, self.fetch.next_due_s())

    def on_graft(self, ctx: Context, peer: str, graft: Graft) -> None:
        """GRAFT: make the edge eager if the neighbour asks for that, and send the items that it wants."""
        if graft.eager and peer in self.tree.edges:
            if self.tree.attach(peer, ctx.now):
                self._overlay.watch_edges(ctx)
            else:  # This node has `eager_max` eager neighbours already.
                self._overlay.refuse_graft(ctx, peer)
        for want in graft.wants:
            if graft.eager and peer in self.config.on_channel:
                self._channel.relay.on_graft(peer, want.item.stream.device)
            self._offering.on_aware(peer, want.item)
        self._server.serve(ctx, peer, graft)

    def _eager_push(
        self, ctx: Context, message: Gossip | Offer, source: str | None, *, repeated: bool = False
    ) -> None:
        """Send to the eager neighbours except `source`, and broadcast on the channel if needed."""
        if source is not None and ctx.device in self.config.leaves:  # A leaf sends only its own items.
            return
        if isinstance(message, Offer) and not repeated:
            self._offering.on_pushed(ctx, message, source)
        for peer in self.tree.eager:
            if peer != source:
                ctx.send(self._addresses[peer], message)
        if self.config.on_channel:
            self._channel.spread(ctx, message, source)

    def _on_first_copy(self, ctx: Context, peer: str, eager: bool) -> None:
        """Handle the first copy of an item. An eager sender joins the tree (Plumtree, algorithm 1)."""
        self.tree.count(ctx.now)
        if peer not in self.tree.edges or peer in self.tree.eager:
            return
        if eager:
            attached = self.tree.attach(peer, ctx.now)
            if not attached:
                self._overlay.prune(ctx, peer)
        else:
            self._overlay.note_candidate(peer, first_copies=1)

    def _on_duplicate(self, ctx: Context, peer: str, key: ItemId) -> None:
        """Handle a duplicate that was pushed along the tree.

        It proves a cycle only if the first copy came along the tree too. If the first copy was a repair, this
        edge may be the node's only way into the tree, and merely slow.
        """
        first_copy = self.fetch.missing.get(key) or self.item_store.items.get(key)
        if first_copy is None or peer not in self.tree.edges:
            return
        if first_copy.eager and self.tree.may_prune(key):
            self._overlay.prune(ctx, peer)

    def _spread(self, ctx: Context, key: ItemId, item: Item) -> None:
        """Push an item that enters the network at this node."""
        message: Gossip | Offer
        if len(item.chunks) == 1:
            message = Gossip(key, chunk=0, count=1, hops=item.hops + 1, eager=True, data=item.joined())
        else:
            message = Offer(key, len(item.chunks), item.hops + 1, eager=True)
        self._eager_push(ctx, message, source=None)
        self._lazy_push(ctx, key)

    def _deliver(self, ctx: Context, item: Item, gossip: Gossip) -> None:
        """Stop requesting the item that `gossip` has completed, and hand it to this device's application."""
        key = gossip.item
        item.hops = gossip.hops
        item.eager = gossip.eager
        self._repair.cancel(ctx, key)
        self._lazy_push(ctx, key)
        self._delivery.deliver(ctx, key, item)

    def _lazy_push(self, ctx: Context, key: ItemId) -> None:
        """Have a new item announced soon: by the next IHAVE, and to a neighbour whose check waits for it."""
        if ctx.now < self._overlay.alert_until_s:
            self._anti_entropy.reset_interval(ctx)
        if self._checking.expected:
            self._checking.on_complete(ctx, key)

    # Beyond the paper: shared channels, large items and sleeping neighbours

    def on_batch(self, ctx: Context, peer: str, batch: Batch) -> None:
        """Handle a broadcast of small items.

        A broadcast also crosses the sender's point-to-point links. Such copies are not eager, so they do not
        change the tree.
        """
        on_channel = peer in self.config.on_channel
        for key, hops, data in batch.copies:
            if data == TOMBSTONE or not self.item_store.whole(key):
                # An item that was known to be missing counts as a repair.
                eager = on_channel and not self._channel.is_missing(key)
                gossip = Gossip(key, chunk=0, count=1, hops=hops, eager=eager, data=data)
                self._dispatch_gossip(ctx, peer, gossip)
            self._channel.on_overheard(ctx, peer, key)
            if on_channel:
                self._channel.look_for_gap(ctx, peer, key)

    def on_offer(self, ctx: Context, peer: str, offer: Offer) -> None:
        """Handle the offer of a large item. It travels along the tree and shapes it, as GOSSIP does."""
        key = offer.item
        self._overlay.on_item(ctx, peer, ctx.now)
        self._offering.on_aware(peer, key)
        is_first_offer = self._repair.on_offer(ctx, peer, offer)
        if is_first_offer:
            self._on_demand.defer(ctx, key)
            self._on_first_copy(ctx, peer, offer.eager)
            self._eager_push(ctx, Offer(key, offer.count, offer.hops + 1, offer.eager), source=peer)
            self._repair.request_due(ctx)
        elif offer.eager:
            if peer in self.config.on_channel:
                self._channel.on_overheard(ctx, peer, key)
            # An offer that is both pushed and broadcast arrives twice, which proves no cycle.
            if peer not in self.config.broadcasters:
                self._on_duplicate(ctx, peer, key)

    def on_chunk(self, ctx: Context, peer: str, part: Gossip) -> None:
        """Handle a chunk of a large item. Chunks are sent on request, so they say nothing about the tree."""
        if self.item_store.has(part.item, part.chunk):
            return
        completed_item = self.item_store.add(part.item, part.chunk, part.count, part.data, ctx.now)
        if self.item_store.evicted:
            self._retention.trace_evictions(ctx)
        self._server.forward_chunk(ctx, part)
        self._repair.on_chunk(ctx, peer, part)
        if completed_item is not None:
            self._deliver(ctx, completed_item, part)

    def _spread_tombstone(self, ctx: Context, key: ItemId, hops: int, source: str | None) -> None:
        """Replace a large item that a sink has kept with an empty one, and push that on (`on_demand`)."""
        if not self._retention.keep_tombstone(ctx, key):
            return
        self._on_demand.defer_later_items(ctx, key)
        self._repair.cancel(ctx, key)
        tombstone = Gossip(key, chunk=0, count=1, hops=hops + 1, eager=False, data=TOMBSTONE)
        self._eager_push(ctx, tombstone, source)
        self._lazy_push(ctx, key)

    def _broadcast_for_sleeper(self, ctx: Context, held: Held) -> None:
        item = self._retention.keep_for_sleeper(ctx, held)
        self._checking.confirm(ctx, (held.key,))
        self._repair.cancel(ctx, held.key, resume=False)
        self._spread(ctx, held.key, item)
        self._delivery.deliver(ctx, held.key, item)

    # The node contract: set-up and dispatch

    def on_start(self, ctx: Context) -> None:
        config, items, fetch = self.config, self.item_store, self.fetch
        self.stream = StreamId(ctx.device, ctx.rng.getrandbits(32))
        self.tree = Tree(config, ctx.now, ctx.rng)
        self._addresses = {peer: address_of(ctx, peer) for peer in self.tree.edges}
        items.needs_record = undelivered_test(ctx)
        # Each helper uses only helpers that are created before it.
        self._overlay = Overlay(config, items, fetch.groups, self.tree)
        self._channel = OnChannel(config, items, fetch, ctx.device)
        self._repair = Repair(config, items, fetch, self._overlay, self._channel)
        self._server = Server(config, items, fetch, self._channel, self._repair)
        self._anti_entropy = AntiEntropy(
            config, items, fetch.groups, self._overlay, self._channel, self._server
        )
        self._checking = Checking(
            config, items, fetch.groups, self._overlay, self._repair, self._anti_entropy
        )
        self._offering = Offering(config, items, self.tree, self._channel)
        self._on_demand = OnDemand(config, fetch, self._checking.expected)
        custody = Custody()
        self._retention = Retention(config, items, custody, self.stream)
        self._delivery = Delivery(config, items, self._retention)
        self._handovers = Handovers(
            items, custody, self._delivery, self._checking, self._broadcast_for_sleeper
        )
        self._started = True

        self._overlay.join(ctx)
        self._anti_entropy.start(ctx)
        # The sleepers' items on the disk are not pushed again: digests repair what others lack.
        for key, item in self._retention.restore(ctx):
            self._checking.confirm(ctx, (key,))
            if config.subscriber:
                self._delivery.deliver(ctx, key, item)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        if isinstance(message, Observed):
            self.broadcast(ctx, message.observation)
            return
        if isinstance(message, (Kept, Busy)):
            kept_key = self._delivery.on_sink_reply(ctx, message)
            if kept_key:
                self._spread_tombstone(ctx, kept_key, hops=0, source=None)
            return
        now = ctx.now
        peer = device_of(sender)
        if peer in self.tree.edges:
            self._overlay.on_heard(peer, now)
        elif peer not in self.config.on_channel:
            # Of the devices outside the overlay, only sleeping neighbours are answered.
            if peer in self.config.sleepers:
                self._handovers.on_message(ctx, sender, message)
            return
        relay = self._channel.relay
        if peer in relay.bits:
            relaying = isinstance(message, Batch) and any(copy.hops > 1 for copy in message.copies)
            relay.on_heard(peer, now, relaying=relaying)
        match message:
            case Gossip():
                self._dispatch_gossip(ctx, peer, message)
            case Batch():
                self.on_batch(ctx, peer, message)
            case IHave():
                self.on_ihave(ctx, peer, message)
            case Graft():
                self.on_graft(ctx, peer, message)
            case Prune():
                self.on_prune(ctx, peer)
            case PruneOrigin() if peer in self.config.on_channel:
                relay.on_prune(peer, message.origin)
            case Offer():
                self.on_offer(ctx, peer, message)
            case Gone():
                self._repair.on_gone(ctx, peer, message)
            case Check():
                self._checking.on_check(ctx, peer, message)
            case Checked():
                self._checking.on_checked(ctx, peer, message)
            case Alarm():
                self._checking.raise_alarm(ctx, spread=ctx.device not in self.config.leaves)

    def _dispatch_gossip(self, ctx: Context, peer: str, gossip: Gossip) -> None:
        """Tombstones, chunks and small items all travel as `Gossip`."""
        if gossip.data == TOMBSTONE and self.config.copy_after_s is not None:
            if not self._delivery.sink_needs(gossip.item):
                self._spread_tombstone(ctx, gossip.item, gossip.hops, source=peer)
        elif gossip.count > 1:
            self.on_chunk(ctx, peer, gossip)
        else:
            self.on_gossip(ctx, peer, gossip)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        match timer:
            case (name, int(group_number)) if name == ANNOUNCE:  # sends IHAVE
                self._anti_entropy.announce(ctx, self.fetch.groups.all[group_number])
            case _ if timer == FETCH:  # sends GRAFT
                self._repair.request_due(ctx)
            case _ if timer == WATCH:
                self._overlay.watch(ctx)
            case _ if timer == BROADCAST:
                self._channel.send_batch(ctx)
            case _ if timer == ROUND:
                self._channel.request_missing(ctx)
            case (name, ItemId() as key) if name == OFFER:
                self._offering.repeat(ctx, key)
            case _ if timer == REMIND:
                for offer in self._on_demand.reminders(ctx):
                    source = next(iter(self.fetch.missing[offer.item].sources))
                    self._eager_push(ctx, offer, source, repeated=True)
            case (name, str(peer)) if name == CHECK:
                self._checking.check(ctx, peer)
            case _ if timer == ALARM:
                self._checking.send_alarm(ctx)
            case _ if timer == RETRY_TIMER:
                self._delivery.retry(ctx)

    def remnants(self) -> Iterator[bytes]:
        for item in self.item_store.items.values() if self._started else ():
            if not item.whole and item.chunks[0]:
                yield item.chunks[0]

    def in_memory(self) -> Iterator[Holding]:
        if not self._started:
            return
        # An item that is in transfer or waits for its broadcast is sent even if it has been evicted.
        items = dict(self.item_store.items)
        for key, item in self._server.in_transfer():
            items.setdefault(key, item)
        copies = [copy.data for copy in self._channel.waiting_copies() if copy.item not in items]
        yield Holding(self._retention.forwardable(items) + copies)
