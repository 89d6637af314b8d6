"""Stores a gossip node's complete and partial items within a byte budget. It does no I/O.

An *item* is one observation, and a *stream* is the numbered items from one incarnation of a device
(`messages`). A stream's *digest* lists the numbers received, and its *floor* is the number below which this
node no longer serves them.

Anti-entropy compares `digest` and `rest` (Demers et al., PODC 1987, with intervals instead of checksums over
time). Item numbers are remembered after eviction, so no item is delivered twice.

A stream may also have a quota for its payloads. It evicts the lowest numbers first, as the queue of the
stream's origin does, in whatever order the items arrived.

The nodes of a simulation mostly hold the same items, and read dozens of streams for each digest. If each had
its own copy of a stream's summary, most of those reads would miss the processor's cache. So summaries are
immutable, and nodes in one process share the equal ones. No result depends on that.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass
from functools import lru_cache
from itertools import chain, filterfalse, islice
from math import ceil
from zlib import crc32

from edge.gossip.messages import BOUNDS_MAX, CHUNKS_MAX, ItemId, StreamDigest, StreamId
from edge.intervals import Intervals
from edge.observation import ENCODED_BYTES_MAX
from edge.queues.device_queue import URGENT_HISTORY_RATIO

STREAMS_KNOWN_MAX = 65_536
"""Above this number of streams, the least recently changed one is forgotten."""
TOMBSTONE = b""
"""The data that replaces a large item which a sink has kept (`on_demand`)."""
_RECENT_MAX = 256
_ITEM_BYTES = 300
"""Overhead per item that is charged to the budget, in addition to its chunks."""
_POINTER_BYTES = 8
_SHARED_MAX = 1024
"""Size of the LRU caches through which the nodes in one process share equal results."""


@dataclass(frozen=True, slots=True)
class Summary:
    """What a node tells others about one stream."""

    digest: StreamDigest
    hash: int
    """XOR of the hashes of all items received."""


def split(data: bytes, part_bytes: int) -> list[bytes]:
    """The chunks of an encoded observation, or none if it is too large."""
    # Chunks grow beyond `part_bytes` if a valid observation would otherwise need too many.
    valid_bytes = min(len(data), ENCODED_BYTES_MAX)
    chunk_bytes = max(part_bytes, ceil(valid_bytes / CHUNKS_MAX))
    chunks = [data[start : start + chunk_bytes] for start in range(0, len(data), chunk_bytes)]
    if len(chunks) > CHUNKS_MAX:
        return []
    return chunks


class SmallItem:
    """A single-chunk item, with the read interface of `ChunkedItem`.

    It needs a third of the memory, which matters because a long run holds a million items.
    """

    __slots__ = ("_data", "eager", "hops", "quota_bytes", "since_s")
    whole = True

    def __init__(self, data: bytes, since_s: float) -> None:
        self._data = data
        self.since_s = since_s
        self.hops = 0
        self.eager = True
        self.quota_bytes = 0

    @property
    def chunks(self) -> tuple[bytes, ...]:
        return (self._data,)

    @property
    def size_bytes(self) -> int:
        return _ITEM_BYTES + _POINTER_BYTES + len(self._data)

    def missing(self) -> Iterator[int]:
        return iter(())

    def joined(self) -> bytes:
        return self._data


class ChunkedItem:
    """A complete or partial large item."""

    __slots__ = (
        "_absent",
        "_first_absent",
        "chunks",
        "eager",
        "hops",
        "pinned",
        "quota_bytes",
        "since_s",
        "size_bytes",
        "whole",
    )

    def __init__(self, count: int, since_s: float) -> None:
        self.chunks: list[bytes | None] = [None] * count
        self.size_bytes = _ITEM_BYTES + _POINTER_BYTES * count
        """Approximate memory use."""
        self.since_s = since_s
        """Arrival time of the latest chunk."""
        self.hops = 0
        self.eager = True
        """Whether it came along the tree."""
        self.whole = False
        self.pinned = False
        self.quota_bytes = 0
        """The bytes that this item is charged against its stream's quota."""
        self._absent = count
        self._first_absent = 0

    def put(self, chunk: int, data: bytes, now: float) -> None:
        """Store a chunk, which must not be present yet."""
        self.chunks[chunk] = data
        self.size_bytes += len(data)
        self.since_s = now
        self._absent -= 1
        self.whole = not self._absent
        while self._absent and self.chunks[self._first_absent] is not None:
            self._first_absent += 1

    def missing(self) -> Iterator[int]:
        """Yield the indices of missing chunks in ascending order."""
        return (n for n in range(self._first_absent, len(self.chunks)) if self.chunks[n] is None)

    def joined(self) -> bytes:
        """Return the encoded observation. The item must be complete."""
        return b"".join(filter(None, self.chunks))


Item = SmallItem | ChunkedItem


@dataclass(slots=True)
class _QuotaUse:
    """What one stream has used of its quota."""

    bytes: int = 0
    next_evicted: int = 0
    """The item number at which eviction starts. No item below it is charged to the quota."""


class ItemStore:
    """All items of a node. Above `bytes_max`, the oldest are evicted, and urgent ones last."""

    def __init__(self, bytes_max: int) -> None:
        self.bytes = 0
        self.evicted = 0
        self.dropped: dict[ItemId, Item] = {}
        """Evicted items for which `needs_record(first chunk)` is true. The node traces and removes them."""
        self.needs_record: Callable[[bytes], bool] | None = None
        self.hash = 0
        """Hash of all item ids ever completed."""
        self.items: dict[ItemId, Item] = {}
        self._order: deque[ItemId] = deque()
        """The keys of unpinned `items`, oldest first, and some that a quota has evicted.

        An `OrderedDict` would need twice the memory.
        """
        self._spared: deque[ItemId] = deque()
        """The keys of the urgent items whose turn in `_order` has passed, oldest first."""
        self._urgent_bytes = 0
        self._quota_use: dict[StreamId, _QuotaUse] = {}
        self._bytes_max = bytes_max
        self._held: dict[StreamId, Intervals] = {}
        """The item numbers received from each stream."""
        self._summaries: dict[StreamId, Summary] = {}
        self._changed_s: dict[StreamId, float] = {}
        """Ordered by last change, oldest first."""
        self._recent: deque[tuple[float, StreamId, int]] = deque(maxlen=_RECENT_MAX)
        """The completion time, stream and hash of the latest items, for `agrees`."""

    def whole(self, item: ItemId) -> bool:
        """Whether the item is complete, or was before its eviction."""
        received_numbers = self._held.get(item.stream)
        return received_numbers is not None and item.number in received_numbers

    def has(self, item: ItemId, chunk: int) -> bool:
        """Whether the chunk is stored or its item was ever complete."""
        if self.whole(item):
            return True
        partial_item = self.items.get(item)
        if partial_item is None or chunk >= len(partial_item.chunks):
            return False
        return partial_item.chunks[chunk] is not None

    def add(self, key: ItemId, chunk: int, count: int, data: bytes, now: float) -> Item | None:
        """Store a chunk for which `has` is False, and return the item if it is now complete.

        A chunk that contradicts the item's chunk count is ignored.
        """
        if chunk >= count:
            return None
        item = self.items.get(key)
        if item is None:
            item = SmallItem(data, now) if count == 1 else ChunkedItem(count, now)
            self.items[key] = item
            self._order.append(key)
            self._account(key, item.size_bytes)
        elif len(item.chunks) != count:
            return None
        if isinstance(item, ChunkedItem):
            item.put(chunk, data, now)
            self._account(key, len(data))
        if item.whole:
            self._complete(key, now)
        while self.bytes > self._bytes_max and len(self._order) > 1:
            spares_urgent = self._urgent_bytes <= URGENT_HISTORY_RATIO * self._bytes_max
            oldest = (self._spared if self._spared and not spares_urgent else self._order).popleft()
            if oldest.stream.is_urgent and spares_urgent:
                self._spared.append(oldest)
            elif oldest in self.items:
                self._evict(oldest)
        return item if item.whole else None

    def add_whole(self, key: ItemId, chunks: list[bytes], now: float) -> Item:
        """Store an item that is not `whole` yet. It replaces any chunks that have arrived."""
        partial_item = self.items.pop(key, None)
        if partial_item:
            (self._spared if key in self._spared else self._order).remove(key)
            self._account(key, -partial_item.size_bytes)
        for index, chunk in enumerate(chunks):
            self.add(key, index, len(chunks), chunk, now)
        return self.items[key]

    def charge(self, key: ItemId, payload_bytes: int, quota_bytes: int) -> None:
        """Count a complete, unpinned item against its stream's quota, and evict what exceeds that."""
        if key not in self.items:
            return
        use = self._quota_use.get(key.stream)
        if use is None:
            use = self._quota_use[key.stream] = _QuotaUse(next_evicted=key.number)
        self.items[key].quota_bytes = min(payload_bytes, quota_bytes)  # One item always fits.
        use.bytes += self.items[key].quota_bytes
        use.next_evicted = min(use.next_evicted, key.number)
        while use.bytes > quota_bytes:
            oldest = ItemId(key.stream, use.next_evicted)
            use.next_evicted += 1
            if oldest in self.items and self.items[oldest].quota_bytes:
                self._evict(oldest)
        # Quota evictions leave their keys in `_order`. Remove them when they make up most of it.
        if len(self._order) > 2 * len(self.items):
            self._order = deque(item_id for item_id in self._order if item_id in self.items)

    def has_tombstone(self, key: ItemId) -> bool:
        item = self.items.get(key)
        return item is not None and item.chunks[0] == TOMBSTONE

    def add_tombstone(self, key: ItemId, now: float) -> bool:
        """Store a tombstone in place of a large item or its chunks. Returns whether anything changed."""
        if not self.whole(key):
            self.add_whole(key, [TOMBSTONE], now)
            return True
        item = self.items.get(key)
        if not isinstance(item, ChunkedItem):
            return False
        self._refund(key, item)
        self.items[key] = SmallItem(TOMBSTONE, now)
        if not item.pinned:
            self._account(key, self.items[key].size_bytes - item.size_bytes)
        return True

    def pin(self, key: ItemId, chunks: list[bytes], now: float) -> Item:
        """Store a new, complete item outside the budget. It stays until the caller calls `remove`."""
        item: Item
        if len(chunks) == 1:
            item = SmallItem(chunks[0], now)
        else:
            item = ChunkedItem(len(chunks), now)
            item.pinned = True
            for index, chunk in enumerate(chunks):
                item.put(index, chunk, now)
        self.items[key] = item
        self._complete(key, now)
        return item

    def remove(self, key: ItemId) -> Item:
        """Remove an item that is pinned or is being evicted."""
        item = self.items.pop(key)
        old_summary = self._summaries.get(key.stream)
        if old_summary is not None and item.whole:  # stop offering this number and all lower ones
            floor = max(old_summary.digest.floor, key.number + 1)
            self._summaries[key.stream] = _summary(
                key.stream, floor, old_summary.digest.bounds, old_summary.hash
            )
        return item

    def streams(self) -> list[StreamId]:
        """Return all streams, least recently changed first."""
        return list(self._changed_s)

    def count_unlisted(self, listed: Collection[StreamId]) -> int:
        count = len(self._summaries)
        for stream in listed:
            if stream in self._summaries:
                count -= 1
        return count

    def unlisted(self, listed: Collection[StreamId], start: int, count: int) -> list[StreamId]:
        """Return a slice of the streams that are not listed, in the order of `streams`. It wraps around."""
        streams_twice = chain(self._changed_s, self._changed_s)
        unlisted_streams = filterfalse(listed.__contains__, streams_twice)
        return list(islice(unlisted_streams, start, start + count))

    def changed_since(self, t_s: float, at_most: int) -> list[StreamId]:
        """Return the streams that changed after `t_s`, most recent first."""
        newest = islice(reversed(self._changed_s.items()), at_most)
        return [key for key, changed_s in newest if changed_s > t_s]

    def digest(self, streams: Collection[StreamId]) -> tuple[StreamDigest, ...]:
        summaries = self._summaries
        return tuple([summaries[key].digest for key in streams])

    def differing(self, theirs: Collection[StreamDigest]) -> list[StreamDigest]:
        """Return the peer's digests that differ from the local ones."""
        summaries = self._summaries
        differing = []
        for peer_digest in theirs:
            summary = summaries.get(peer_digest.stream)
            if summary is None:
                differing.append(peer_digest)
            elif summary.digest is peer_digest:
                continue  # Equal digests are often one shared object, which saves the comparison.
            elif summary.digest.bounds != peer_digest.bounds:
                differing.append(peer_digest)
        return differing

    def rest(self, listed: Collection[StreamId]) -> int:
        """Hash of everything but the listed streams."""
        rest = self.hash
        for summary in map(self._summaries.get, listed):
            if summary is not None:
                rest ^= summary.hash
        return rest

    def agrees(self, rest: int, listed: Collection[StreamId], since_s: float) -> bool:
        """Whether the peer's hash of the unlisted streams matches the local one.

        The peer may lack the items that arrived here after `since_s`, since those may still be in transit.

        The hash of a set of items is the XOR of their hashes, so a second XOR takes an item out again. This
        method takes out the recent items one by one, newest first, and succeeds if the hashes become equal on
        the way. Without that, a busy network would hardly ever have equal hashes, and each digest would cause
        a reply.
        """
        difference = rest ^ self.rest(listed)
        for t_s, stream, item_hash in reversed(self._recent):
            if not difference or t_s < since_s:
                break
            if stream not in listed:
                difference ^= item_hash
        return not difference

    def lacking(self, theirs: StreamDigest) -> Iterator[ItemId]:
        """Yield the items that the peer offers and this node lacks, in ascending order."""
        peer_numbers = _intervals(theirs.bounds)
        received_numbers = self._held.get(theirs.stream, _NOTHING)
        for number in peer_numbers.minus(received_numbers, theirs.floor):
            yield ItemId(theirs.stream, number)

    def surplus(self, theirs: StreamDigest) -> Iterator[tuple[ItemId, Item]]:
        """Yield the complete local items that the peer lacks, in ascending order."""
        received_numbers = self._held.get(theirs.stream)
        if received_numbers is None:
            return
        peer_numbers = _intervals(theirs.bounds)
        floor = self._summaries[theirs.stream].digest.floor
        for number in received_numbers.minus(peer_numbers, floor):
            key = ItemId(theirs.stream, number)
            item = self.items.get(key)
            if item is not None and item.whole:
                yield key, item

    def _complete(self, key: ItemId, now: float) -> None:
        stream = key.stream
        item_hash = _hash_of(key)
        received_numbers = self._held.get(stream)
        if received_numbers is None:
            received_numbers = self._held[stream] = Intervals()
            floor = stream_hash = 0
        else:
            old_summary = self._summaries[stream]
            floor = old_summary.digest.floor
            stream_hash = old_summary.hash
            del self._changed_s[stream]
        received_numbers.add(key.number)
        received_numbers.fill_gaps()
        bounds = received_numbers.bounds(BOUNDS_MAX)
        self._summaries[stream] = _summary(stream, floor, bounds, stream_hash ^ item_hash)
        self._changed_s[stream] = now
        self.hash ^= item_hash
        self._recent.append((now, stream, item_hash))
        if len(self._held) > STREAMS_KNOWN_MAX:
            oldest = next(iter(self._changed_s))
            del self._held[oldest], self._changed_s[oldest]
            self.hash ^= self._summaries.pop(oldest).hash

    def _evict(self, key: ItemId) -> None:
        item = self.remove(key)
        if self.needs_record:
            first_chunk = item.chunks[0] or b""
            if self.needs_record(first_chunk):
                self.dropped[key] = item
        self._refund(key, item)
        self._account(key, -item.size_bytes)
        self.evicted += 1

    def _account(self, key: ItemId, change_bytes: int) -> None:
        self.bytes += change_bytes
        if key.stream.epoch < 0:  # `is_urgent`, without a call for every chunk
            self._urgent_bytes += change_bytes

    def _refund(self, key: ItemId, item: Item) -> None:
        if item.quota_bytes:
            use = self._quota_use[key.stream]
            use.bytes -= item.quota_bytes
            if not use.bytes:
                del self._quota_use[key.stream]


@lru_cache(_SHARED_MAX)
def _summary(stream: StreamId, floor: int, bounds: tuple[int, ...], stream_hash: int) -> Summary:
    return Summary(StreamDigest(stream, floor, bounds), stream_hash)


@lru_cache(_SHARED_MAX)
def _intervals(bounds: tuple[int, ...]) -> Intervals:
    """Build `Intervals` from bounds. The result is cached and shared, so it must not be changed."""
    return Intervals(bounds)


@lru_cache(_SHARED_MAX)
def _hash_of(key: ItemId) -> int:
    """A 32-bit hash. The MurmurHash3 finalizer spreads consecutive numbers."""
    seed = crc32(f"{key.stream.device}\x1f{key.stream.epoch}".encode())
    x = (seed + key.number * 0x9E3779B1) & 0xFFFFFFFF
    x = ((x ^ x >> 16) * 0x85EBCA6B) & 0xFFFFFFFF
    x = ((x ^ x >> 13) * 0xC2B2AE35) & 0xFFFFFFFF
    return x ^ x >> 16


_NOTHING = Intervals()
