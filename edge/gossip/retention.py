"""Keeps the items that enter the network at a gossip node, and traces what the node evicts.

Those items are the device's own and those of its sleeping neighbours, which are also on disk (`custody`).
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Iterator

from edge.events import Evicted
from edge.gossip.config import GossipConfig
from edge.gossip.custody import Custody, Held
from edge.gossip.item_store import Item, ItemStore
from edge.gossip.messages import ItemId, StreamId
from edge.observation import Observation
from edge.queues.device_queue import DeviceQueue
from underlay.node import Context
from underlay.tracing.holdings import record_drop


class Retention:
    """Numbers and stores new items. It sends no messages."""

    def __init__(
        self, config: GossipConfig, item_store: ItemStore, custody: Custody, stream: StreamId
    ) -> None:
        self._config = config
        self._item_store = item_store
        self._custody = custody
        self._stream = stream
        self._next_numbers = Counter[StreamId]()
        self._published = {is_urgent: deque[tuple[ItemId, str]]() for is_urgent in (False, True)}
        """The unpinned items that entered the overlay here, with their observations' ids. Each of the two
        classes is evicted oldest first."""
        self._queue: DeviceQueue[ItemId] | None = None
        """The device's own items. They are pinned, so that copies of other devices' cannot evict them."""
        if config.queue_bytes:
            self._queue = DeviceQueue(
                config.queue_bytes, prefer_readings=False, urgent_kinds=config.urgent_kinds, is_history=True
            )

    def keep_own(self, ctx: Context, observation: Observation, chunks: list[bytes]) -> tuple[ItemId, Item]:
        """Store an observation of this device as the next item of its stream."""
        stream = self._stream.urgent_twin() if observation.kind in self._config.urgent_kinds else self._stream
        key = ItemId(stream, self._next_numbers[stream])
        self._next_numbers[stream] += 1
        if self._queue is None:
            return key, self._introduce(ctx, key, str(observation.id), chunks, hops=0)
        item = self._item_store.pin(key, chunks, ctx.now)
        self._queue.add(observation, key)
        for oldest in self._queue.trim():
            self._item_store.remove(oldest.item)
            ctx.emit(Evicted(oldest.id))
        return key, item

    def keep_for_sleeper(self, ctx: Context, held: Held) -> Item:
        """Store a sleeper's item on disk and in memory."""
        self._custody.keep(ctx.store, held)
        return self._introduce(ctx, held.key, held.observation_id, held.chunks, hops=1)

    def restore(self, ctx: Context) -> Iterator[tuple[ItemId, Item]]:
        """Load the sleepers' items from the disk. Each is yielded before the next can evict it."""
        if self._config.sleepers:
            for held in self._custody.restore(ctx.store):
                yield held.key, self._introduce(ctx, held.key, held.observation_id, held.chunks, hops=1)

    def release(self, ctx: Context, observation_id: str) -> None:
        """Delete an observation that a sink has kept from the disk, if it is there."""
        self._custody.release(ctx.store, observation_id)

    def keep_tombstone(self, ctx: Context, key: ItemId) -> bool:
        """Replace a large item with its tombstone (`on_demand`). Returns whether anything changed."""
        if not self._item_store.add_tombstone(key, ctx.now):
            return False
        self.trace_evictions(ctx)
        if key.stream.device in self._config.sleepers:
            for published_key, observation_id in reversed(self._published[key.stream.is_urgent]):
                if published_key == key:
                    self._custody.release(ctx.store, observation_id)
                    break
        return True

    def trace_evictions(self, ctx: Context) -> None:
        """Record the items that the item store has evicted, and delete them from the disk."""
        for published in self._published.values():
            while published:
                key, observation_id = published[0]
                if key in self._item_store.items:
                    break
                published.popleft()
                self._item_store.dropped.pop(key, None)
                self._custody.release(ctx.store, observation_id)
                ctx.emit(Evicted(observation_id))
        dropped = self._item_store.dropped
        if dropped:
            record_drop(ctx, "evicted", self.forwardable(dropped))
            dropped.clear()

    def forwardable(self, items: dict[ItemId, Item]) -> list[bytes]:
        """The first chunk of each complete item that this node would pass on."""
        if self._stream.device in self._config.leaves:
            items = {key: item for key, item in items.items() if key.stream.device == self._stream.device}
        return [item.chunks[0] for item in items.values() if item.whole and item.chunks[0]]

    def _introduce(
        self, ctx: Context, key: ItemId, observation_id: str, chunks: list[bytes], *, hops: int
    ) -> Item:
        """Store an item that enters the overlay at this node."""
        item = self._item_store.add_whole(key, chunks, ctx.now)
        item.hops = hops
        self._published[key.stream.is_urgent].append((key, observation_id))
        self.trace_evictions(ctx)
        return item
