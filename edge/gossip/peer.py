"""The gossip node and its top layer, which publishes, forwards and delivers items.

An *item* is one observation. A small item is pushed whole, and a large one is *offered* and then fetched in
chunks (`messages`). A *tombstone* is an empty item that replaces a large one once a sink has stored it
(`on_demand`).

`tree` and `overlay` maintain the edges, `fetch` and `anti_entropy` repair losses, `item_store` holds the
items, and `channel` handles shared channels. `checking` watches over quiet networks, and `custody` keeps what
sleeping neighbours hand over. `offers` repeats lost offers, and `on_demand` limits the copies of pictures.

Source: Plumtree (Leitao, Pereira, Rodrigues: Epidemic Broadcast Trees, SRDS 2007).
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator

import msgspec

from edge.events import Copied, Delivered, Discarded, Evicted
from edge.gossip.channel import BROADCAST, ROUND
from edge.gossip.checking import ALARM
from edge.gossip.config import GossipConfig
from edge.gossip.custody import Custody, Held
from edge.gossip.item_store import TOMBSTONE, ChunkedItem, Item, split
from edge.gossip.messages import (
    Alarm,
    Batch,
    Check,
    Checked,
    Copy,
    Gone,
    Gossip,
    Graft,
    Handover,
    HandoverChunk,
    IHave,
    ItemId,
    Offer,
    Part,
    Prune,
    Receipt,
)
from edge.gossip.offers import OFFER
from edge.gossip.on_demand import OnDemand
from edge.observation import Observation, Observed
from edge.queues.delivery_queue import RETRY_TIMER, DeliveryQueue
from edge.queues.device_queue import DeviceQueue
from edge.sink import Busy, Kept
from underlay.messages import Message
from underlay.node import Address, Context, Timer, address, device_of
from underlay.support.bounded import BoundedMap
from underlay.tracing.holdings import Holder, Holding, record_drop, undelivered_test
from underlay.tracing.trace import Malformed

__all__ = ["GossipConfig", "GossipPeer"]

_CHUNK_HOLD_MIN_S = 0.3
_OFFER_HOLD_MIN_S = 0.1
"""Lower limits on the mean wait before a request on a shared channel: after a chunk, and after an offer."""


class GossipPeer(OnDemand, Holder):
    """One gossiping device. Neighbours run a node of the same name."""

    def __init__(self, config: GossipConfig) -> None:
        super().__init__(config)
        self._published: deque[tuple[ItemId, str]] = deque()
        """The unpinned items that entered the overlay here, oldest first, with their observations' ids."""
        self._queue: DeviceQueue[ItemId] | None = None
        """The device's own items. They are pinned, so that copies of other devices' cannot evict them."""
        if config.queue_bytes:
            self._queue = DeviceQueue(config.queue_bytes, prefer_readings=False)
        self._custody = Custody()
        self._awaiting_tombstone = BoundedMap[str, ItemId](config.pending_max)
        """The large items that the local sink has not stored yet, by observation id."""
        self._deliveries = None
        if config.deliver_to:
            self._deliveries = DeliveryQueue(config.deliver_to, self._load, may_drop_surplus=True)

    def on_start(self, ctx: Context) -> None:
        super().on_start(ctx)
        self.item_store.needs_record = undelivered_test(ctx)
        if self.config.sleepers:
            for held in self._custody.restore(ctx.store):
                # Not pushed again: digests repair what others lack.
                item = self._introduce(ctx, held.key, held.observation_id, held.chunks, hops=1)
                if self.config.subscriber:
                    self._deliver(ctx, held.key, item)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        if isinstance(message, Observed):
            self._publish(ctx, message.observation)
            return
        if isinstance(message, (Kept, Busy)):
            self._on_sink_reply(ctx, message)
            return
        peer = device_of(sender)
        # Of the devices outside the overlay, only sleeping neighbours are answered.
        if peer not in self.tree.edges and peer not in self.config.on_channel:
            if peer in self.config.sleepers:
                receipt = self._on_handover(ctx, message)
                if receipt:
                    ctx.send(sender, receipt)
            return
        if peer in self.relay.bits:
            relaying = isinstance(message, Batch) and any(copy.hops > 1 for copy in message.copies)
            self.relay.on_heard(peer, ctx.now, relaying=relaying)
        if isinstance(message, Gossip):
            self._on_gossip(ctx, peer, message)
            return
        self._heard(peer, ctx.now)
        match message:
            case Batch():
                self._on_batch(ctx, peer, message)
            case Check():
                self._on_check(ctx, peer, message)
            case Checked():
                self._on_checked(ctx, peer, message)
            case Offer():
                self._on_offer(ctx, peer, message)
            case IHave():
                self._on_ihave(ctx, peer, message)
            case Graft():
                for want in message.wants:
                    self._on_aware(peer, want.item)
                self._on_graft(ctx, peer, message)
            case Gone():
                self._on_gone(ctx, peer, message)
            case Prune():
                self._on_prune(ctx, peer)
            case Alarm():
                self._raise_alarm(ctx, spread=ctx.device not in self.config.leaves)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        match timer:
            case ("announce", int(number)):
                self._announce(ctx, self.groups.all[number])
            case ("check", str(peer)):
                self._check(ctx, peer)
            case (name, ItemId() as key) if name == OFFER:
                self._repeat_offer(ctx, key)
            case "fetch":
                self._fetch(ctx)
            case "watch":
                self._watch(ctx)
            case _ if timer == BROADCAST:
                self._broadcast(ctx)
            case _ if timer == ALARM:
                self._send_alarm(ctx)
            case _ if timer == ROUND:
                self._request(ctx)
            case _ if timer == RETRY_TIMER and self._deliveries:
                self._deliveries.on_timer(ctx)

    def in_memory(self) -> Iterator[Holding]:
        # An item that is in transfer or waits for its broadcast is sent even if it has been evicted.
        items = dict(self.item_store.items)
        for transfers in self._transfers.values():
            for key, (item, _) in transfers.items():
                items.setdefault(key, item)
        waiting = (entry.content for key, entry in self.outbox.entries.items() if key not in items)
        copies = [copy.data for copy in waiting if isinstance(copy, Copy) and copy.data != TOMBSTONE]
        yield Holding(self._forwardable(items) + copies)

    def _publish(self, ctx: Context, observation: Observation) -> None:
        chunks = split(observation.encode(), self.config.part_bytes)
        if not chunks:
            ctx.emit(Discarded(str(observation.id), "too-large"))
            return
        key = ItemId(self._stream, self._next_number)
        self._next_number += 1
        item = self._keep_own(ctx, key, observation, chunks)
        self._spread(ctx, key, item)
        self._send_to_sink(ctx, observation, key)
        self._show(ctx, observation)

    def _show(self, ctx: Context, observation: Observation) -> None:
        if self.config.show_to:
            ctx.send(address(ctx.device, self.config.show_to), Observed(observation))

    def _keep_own(self, ctx: Context, key: ItemId, observation: Observation, chunks: list[bytes]) -> Item:
        if self._queue is None:
            return self._introduce(ctx, key, str(observation.id), chunks, hops=0)
        item = self.item_store.pin(key, chunks, ctx.now)
        self._queue.add(observation, key)
        for oldest in self._queue.trim():
            self.item_store.remove(oldest.item)
            ctx.emit(Evicted(oldest.id))
        self._confirm(ctx, (key,))
        return item

    def _introduce(
        self, ctx: Context, key: ItemId, observation_id: str, chunks: list[bytes], *, hops: int
    ) -> Item:
        """Store an item that enters the overlay at this node."""
        item = self.item_store.add_whole(key, chunks, ctx.now)
        item.hops = hops
        self._published.append((key, observation_id))
        self._trace_evictions(ctx)
        self._confirm(ctx, (key,))
        return item

    def _spread(self, ctx: Context, key: ItemId, item: Item) -> None:
        message: Gossip | Offer
        if len(item.chunks) == 1:
            message = Gossip(key, chunk=0, count=1, hops=item.hops + 1, eager=True, data=item.joined())
        else:
            message = Offer(key, len(item.chunks), item.hops + 1, eager=True)
        self._push(ctx, message, source=None)
        self._on_complete(ctx, key)

    def _trace_evictions(self, ctx: Context) -> None:
        while self._published:
            key, observation_id = self._published[0]
            if key in self.item_store.items:
                break
            self._published.popleft()
            self.item_store.dropped.pop(key, None)
            self._custody.release(ctx.store, observation_id)
            ctx.emit(Evicted(observation_id))
        dropped = self.item_store.dropped
        if dropped:
            record_drop(ctx, "evicted", self._forwardable(dropped))
            dropped.clear()

    def _forwardable(self, items: dict[ItemId, Item]) -> list[bytes]:
        """The first chunk of each complete item that this node would pass on."""
        if self._stream.device in self.config.leaves:
            items = {key: item for key, item in items.items() if key.stream.device == self._stream.device}
        return [item.chunks[0] for item in items.values() if item.whole and item.chunks[0]]

    def _on_batch(self, ctx: Context, peer: str, batch: Batch) -> None:
        """Handle a broadcast of small items.

        A broadcast also crosses the sender's point-to-point links. Such copies are not eager, so they do not
        change the tree.
        """
        on_channel = peer in self.config.on_channel
        for key, hops, data in batch.copies:
            if data == TOMBSTONE or not self.item_store.whole(key):
                # An item that was known to be missing counts as a repair.
                eager = on_channel and key not in self.requests.gaps
                self._on_gossip(ctx, peer, Gossip(key, chunk=0, count=1, hops=hops, eager=eager, data=data))
            self._on_overheard(ctx, peer, key)
            if on_channel:
                self._look_for_gap(ctx, peer, key)

    def _on_gossip(self, ctx: Context, peer: str, gossip: Gossip) -> None:
        now = ctx.now
        key = gossip.item
        is_small = gossip.count == 1
        self._heard(peer, now)
        if gossip.data == TOMBSTONE and self.config.copy_after_s is not None:
            if key not in self._awaiting_tombstone.values():
                self._spread_tombstone(ctx, key, gossip.hops, source=peer)
            return
        if is_small:  # chunks are sent on request, so they say nothing about the tree
            self._schedule_watch(ctx, self.tree.on_item(peer, now))
        if self.item_store.has(key, gossip.chunk):
            if gossip.eager:
                self._on_redundant(ctx, peer, key)
            return
        completed_item = self.item_store.add(key, gossip.chunk, gossip.count, gossip.data, now)
        if self.item_store.evicted:
            self._trace_evictions(ctx)
        if is_small:
            self._on_first_copy(ctx, peer, gossip.eager)
            if gossip.eager and peer in self.tree.edges:
                self.fetch.on_tree_delivery(key, now)
            else:
                self.fetch.on_chunk(gossip, peer, now)
            # A repair is forwarded as non-eager, so that it does not reshape the tree.
            next_hop = Gossip(
                key, chunk=0, count=1, hops=gossip.hops + 1, eager=gossip.eager, data=gossip.data
            )
            self._push(ctx, next_hop, source=peer)
        else:
            self._on_chunk(ctx, peer, gossip)
        if completed_item is not None:
            completed_item.hops = gossip.hops
            completed_item.eager = gossip.eager
            self.fetch.done(key)
            self._found(ctx, key)
            if self.fetch.blocked:
                self._schedule_fetch(ctx, now)
            self._on_complete(ctx, key)
            self._deliver(ctx, key, completed_item)

    def _on_chunk(self, ctx: Context, peer: str, gossip: Gossip) -> None:
        key = gossip.item
        partial_item = self.item_store.items.get(key)
        if partial_item:
            partial_item.hops = gossip.hops
        missing = self.fetch.missing.get(key)
        if missing is not None:
            # Forward the chunk to the neighbours that asked for it before it arrived here.
            for asker, asked_s, serial in missing.waiting.pop(gossip.chunk, {}).values():
                waited_ms = int(1e3 * (ctx.now - asked_s))
                part = Part(
                    key,
                    gossip.chunk,
                    gossip.count,
                    gossip.hops + 1,
                    eager=False,
                    data=gossip.data,
                    serial=serial,
                    waited_ms=waited_ms,
                )
                self._send_part(ctx, asker, part)
        mean_hold_s = max(_CHUNK_HOLD_MIN_S, self.groups.of(peer).config.turn_s)
        hold_s = self._hold_s(ctx, peer, mean_hold_s)
        self.fetch.on_chunk(gossip, peer, ctx.now, hold_s)
        self._fetch(ctx)

    def _on_offer(self, ctx: Context, peer: str, offer: Offer) -> None:
        key = offer.item
        self._schedule_watch(ctx, self.tree.on_item(peer, ctx.now))
        fetch_state = self.fetch.missing.get(key)
        self._on_aware(peer, key)
        # On a channel, a device also hears the offer of a neighbour that will fetch the item from it.
        peer_is_downstream = fetch_state is not None and 0 < fetch_state.hops < offer.hops
        is_echo = peer in self.config.on_channel and peer_is_downstream
        if not self.item_store.whole(key) and not is_echo:
            hold_s = self._hold_s(ctx, peer, max(_OFFER_HOLD_MIN_S, self.config.relay_wait_s))
            missing = self.fetch.on_offered(key, peer, offer.count, offer.hops, ctx.now, hold_s)
            if missing:
                missing.eager = offer.eager
                self._defer(ctx, key)
                self._found(ctx, key)
                self._on_first_copy(ctx, peer, offer.eager)
                self._push(ctx, Offer(key, offer.count, offer.hops + 1, offer.eager), peer)
                self._fetch(ctx)
                return
            if self.fetch.blocked:  # the new source may have room
                self._schedule_fetch(ctx, ctx.now)
        if offer.eager:
            if peer in self.config.on_channel:
                self._on_overheard(ctx, peer, key)
            # An offer that is both pushed and broadcast arrives twice, which proves no cycle.
            if peer not in self.config.broadcasters:
                self._on_redundant(ctx, peer, key)

    def _spread_tombstone(self, ctx: Context, key: ItemId, hops: int, source: str | None) -> None:
        """Drop a large item that a sink has kept, and tell the neighbours (`on_demand`)."""
        if not self.item_store.add_tombstone(key, ctx.now):
            return
        self._defer_later_items(ctx, key)
        self._trace_evictions(ctx)
        if key.stream.device in self.config.sleepers:
            for published_key, observation_id in reversed(self._published):
                if published_key == key:
                    self._custody.release(ctx.store, observation_id)
                    break
        self.fetch.done(key)
        self._found(ctx, key)
        if self.fetch.blocked:
            self._schedule_fetch(ctx, ctx.now)
        self._push(ctx, Gossip(key, chunk=0, count=1, hops=hops + 1, eager=False, data=TOMBSTONE), source)
        self._on_complete(ctx, key)

    def _push(self, ctx: Context, message: Gossip | Offer, source: str | None) -> None:
        """Send to the eager neighbours, and broadcast on the channel if needed."""
        if source is not None and ctx.device in self.config.leaves:
            return
        if isinstance(message, Offer):
            self._on_offer_pushed(ctx, message, source)
        name = self._name
        for peer in self.tree.eager:
            if peer != source:
                ctx.send(f"{peer}/{name}", message)
        if self.config.on_channel:
            if isinstance(message, Gossip):
                self._relay(ctx, Copy(message.item, message.hops, message.data), source)
            else:
                self._relay(ctx, message, source)

    def _on_first_copy(self, ctx: Context, peer: str, eager: bool) -> None:
        """Handle the first copy of an item. An eager sender joins the tree (Plumtree, algorithm 1)."""
        self.tree.count(ctx.now)
        if peer not in self.tree.edges or peer in self.tree.eager:
            return
        if eager:
            attached = self.tree.attach(peer, ctx.now)
            if not attached:
                self._prune(ctx, peer)
        elif self.tree.any_suspected():
            # A lazy neighbour that delivers first is a candidate to replace the suspected one.
            self._replacements[peer] = self._replacements.get(peer, 0) + 1

    def _on_redundant(self, ctx: Context, peer: str, key: ItemId) -> None:
        """Handle a duplicate that was pushed along the tree.

        It proves a cycle only if the first copy came along the tree too. If the first copy was a repair, this
        edge may be the node's only way into the tree, and merely slow.
        """
        first_copy = self.fetch.missing.get(key) or self.item_store.items.get(key)
        if first_copy is None or peer not in self.tree.edges:
            return
        if first_copy.eager and self.tree.may_prune(key):
            self._prune(ctx, peer)

    def _deliver(self, ctx: Context, key: ItemId, item: Item) -> None:
        data = item.joined()
        try:
            observation = Observation.decode(data)
        except msgspec.DecodeError as error:
            self._on_unreadable(ctx, key, str(error), data)
            return
        if self.config.subscriber:
            if not self._sink_is_full():
                ctx.emit(Delivered(str(observation.id), item.hops))
        # The item came straight from its source, and this device can pass it on.
        elif item.hops == 1 and ctx.device not in self.config.leaves:
            ctx.emit(Copied(str(observation.id), ctx.device))
        self._send_to_sink(ctx, observation, key)
        self._show(ctx, observation)
        quota_bytes = self.config.quotas_bytes.get(key.stream.device)
        if quota_bytes:
            self.item_store.charge(key, len(observation.payload), quota_bytes)
            self._trace_evictions(ctx)

    def _on_unreadable(self, ctx: Context, key: ItemId, reason: str, data: bytes) -> None:
        ctx.emit(Discarded("?", "malformed"))
        ctx.emit(Malformed(key.stream.device, reason))
        if self._deliveries:
            self._deliveries.report(ctx, "", key.stream.device, reason, data)

    # Sleeping neighbours

    def _on_handover(self, ctx: Context, message: Message) -> Receipt | None:
        """Accept data from a sleeping neighbour, and return the receipt to send, if any.

        A node without room sends no receipt, so that the sleeper tries another neighbour.
        """
        if isinstance(message, Handover):
            if not message.data:
                return None
            stream, first_number = message.first
            for number, data in enumerate(message.data, start=first_number):
                if not self._accept(ctx, ItemId(stream, number), [data]):
                    return None
            return Receipt(message.serial, cut_off=self._seems_cut_off())
        if not isinstance(message, HandoverChunk):
            return None
        if not self.item_store.whole(message.item):
            item = self._custody.assemble(message, ctx.now)
            if not item.whole:
                if message.serial is None:
                    return None
                return Receipt.of(message.serial, item.chunks)
            chunks = [chunk for chunk in item.chunks if chunk]
            if not self._accept(ctx, message.item, chunks):
                return None
        if message.serial is None:
            return None
        return Receipt(message.serial, cut_off=self._seems_cut_off())

    def _accept(self, ctx: Context, key: ItemId, chunks: list[bytes]) -> bool:
        """Write a sleeper's item to disk, and publish it. Returns whether the sleeper may forget it."""
        if self.item_store.whole(key):  # This node or another has accepted it before.
            return True
        data = b"".join(chunks)
        if self._sink_is_full() or len(data) > ctx.room_bytes:
            return False
        try:
            held = Held(key, str(Observation.decode(data).id), chunks)
        except msgspec.DecodeError as error:
            self._on_unreadable(ctx, key, str(error), data)
            return False
        self._custody.keep(ctx.store, held)
        item = self._introduce(ctx, key, held.observation_id, chunks, hops=1)
        self.fetch.done(key)
        self._found(ctx, key)
        self._spread(ctx, key, item)
        self._deliver(ctx, key, item)
        return True

    # Delivery to the sink

    def _send_to_sink(self, ctx: Context, observation: Observation, key: ItemId) -> None:
        if self._deliveries is None:
            return
        if self._sink_is_full():
            ctx.emit(Discarded(str(observation.id), "queue-full"))
            return
        self._deliveries.offer(ctx, observation, key)
        uses_tombstones = self.config.copy_after_s is not None
        if uses_tombstones and isinstance(self.item_store.items.get(key), ChunkedItem):
            self._awaiting_tombstone.put(str(observation.id), key)

    def _sink_is_full(self) -> bool:
        return self._deliveries is not None and self._deliveries.pending >= self.config.pending_max

    def _on_sink_reply(self, ctx: Context, message: Kept | Busy) -> None:
        if self._deliveries is None:
            return
        if isinstance(message, Kept):
            self._deliveries.on_kept(ctx, message.id)
            self._custody.release(ctx.store, message.id)
            key = self._awaiting_tombstone.pop(message.id, None)
            if key:
                self._spread_tombstone(ctx, key, hops=0, source=None)
        else:
            self._deliveries.on_busy(ctx, message)

    def _load(self, key: ItemId) -> Observation | None:
        item = self.item_store.items.get(key)
        if item is not None and item.whole:
            return Observation.decode(item.joined())
        return None
