"""Hands a gossip node's complete items to the sink and the viewers on its own device."""

from __future__ import annotations

import msgspec

from edge.events import Copied, Delivered, Discarded
from edge.gossip.config import GossipConfig
from edge.gossip.item_store import ChunkedItem, Item, ItemStore
from edge.gossip.messages import ItemId
from edge.gossip.retention import Retention
from edge.observation import Observation, Observed
from edge.queues.delivery_queue import DeliveryQueue
from edge.sink import Busy, Kept
from underlay.node import Context, address
from underlay.support.bounded import BoundedMap
from underlay.tracing.trace import Malformed


class Delivery:
    """Traces arrivals, and offers each observation to the local sink until it is kept."""

    def __init__(self, config: GossipConfig, item_store: ItemStore, retention: Retention) -> None:
        self._config = config
        self._item_store = item_store
        self._retention = retention
        self._awaiting_tombstone = BoundedMap[str, ItemId](config.pending_max)
        """The large items that the local sink has not stored yet, by observation id."""
        self._deliveries = None
        if config.deliver_to:
            self._deliveries = DeliveryQueue(config.deliver_to, self._load, may_drop_surplus=True)

    def deliver(self, ctx: Context, key: ItemId, item: Item) -> None:
        """Decode another device's item, trace its arrival, and pass it on."""
        data = item.joined()
        try:
            observation = Observation.decode(data)
        except msgspec.DecodeError as error:
            self.on_unreadable(ctx, key, str(error), data)
            return
        if self._config.subscriber:
            if not self.sink_is_full():
                ctx.emit(Delivered(str(observation.id), item.hops))
        # The item came straight from its source, and this device can pass it on.
        elif item.hops == 1 and ctx.device not in self._config.leaves:
            ctx.emit(Copied(str(observation.id), ctx.device))
        self.pass_on(ctx, observation, key)
        quota_bytes = self._config.quotas_bytes.get(key.stream.device)
        if quota_bytes:
            self._item_store.charge(key, len(observation.payload), quota_bytes)
            self._retention.trace_evictions(ctx)

    def pass_on(self, ctx: Context, observation: Observation, key: ItemId) -> None:
        """Give an observation to the sink and the viewers, if this device has them."""
        if self._deliveries is not None:
            self._send_to_sink(ctx, observation, key)
        if self._config.show_to:
            ctx.send(address(ctx.device, self._config.show_to), Observed(observation))

    def on_sink_reply(self, ctx: Context, message: Kept | Busy) -> ItemId | None:
        """Handle the sink's reply. Returns the large item that a tombstone may now replace, if any."""
        if self._deliveries is None:
            return None
        if isinstance(message, Busy):
            self._deliveries.on_busy(ctx, message)
            return None
        self._deliveries.on_kept(ctx, message.id)
        self._retention.release(ctx, message.id)
        return self._awaiting_tombstone.pop(message.id, None)

    def retry(self, ctx: Context) -> None:
        """Offer the waiting observations again."""
        if self._deliveries:
            self._deliveries.on_timer(ctx)

    def sink_needs(self, key: ItemId) -> bool:
        """Whether the local sink has yet to store this large item."""
        return key in self._awaiting_tombstone.values()

    def sink_is_full(self) -> bool:
        return self._deliveries is not None and self._deliveries.pending >= self._config.pending_max

    def on_unreadable(self, ctx: Context, key: ItemId, reason: str, data: bytes) -> None:
        """Report an item that is not an observation."""
        ctx.emit(Discarded("?", "malformed"))
        ctx.emit(Malformed(key.stream.device, reason))
        if self._deliveries:
            self._deliveries.report(ctx, "", key.stream.device, reason, data)

    def _send_to_sink(self, ctx: Context, observation: Observation, key: ItemId) -> None:
        assert self._deliveries is not None
        if self.sink_is_full():
            ctx.emit(Discarded(str(observation.id), "queue-full"))
            return
        self._deliveries.offer(ctx, observation, key)
        uses_tombstones = self._config.copy_after_s is not None
        if uses_tombstones and isinstance(self._item_store.items.get(key), ChunkedItem):
            self._awaiting_tombstone.put(str(observation.id), key)

    def _load(self, key: ItemId) -> Observation | None:
        item = self._item_store.items.get(key)
        if item is not None and item.whole:
            return Observation.decode(item.joined())
        return None
