"""Gossip messages, all sent as UDP datagrams.

Names follow Plumtree (Leitao, Pereira, Rodrigues: Epidemic Broadcast Trees, SRDS 2007). An *item* is one
observation, numbered by its origin. A small item travels in one Gossip. A large item is offered along the
tree and fetched in chunks. The field types set limits, and a message that exceeds them fails to decode.
"""

from collections.abc import Sequence
from typing import Annotated, NamedTuple

from msgspec import Meta

from underlay.messages import Message, Protocol

CHUNKS_MAX = 4096
"""Chunks of one item."""
WANTS_MAX = 64
"""Items asked for in one Graft."""
ITEMS_MAX = 64
"""Items in one Batch."""
STREAMS_MAX = 48
"""Streams in one IHave: about a kilobyte."""
BOUNDS_MAX = 32
"""Interval bounds per stream digest. Only the newest are sent."""
IP_UDP_BYTES = 28

Name = Annotated[str, Meta(min_length=1, max_length=64)]
Epoch = Annotated[int, Meta(ge=-(1 << 31), lt=1 << 32)]
Number = Annotated[int, Meta(ge=0, lt=1 << 48)]
Count = Annotated[int, Meta(ge=1, le=CHUNKS_MAX)]
Hops = Annotated[int, Meta(ge=0, lt=1 << 16)]
Serial = Annotated[int, Meta(ge=0, lt=1 << 16)]
Chunk = Annotated[int, Meta(ge=0, lt=CHUNKS_MAX)]
Bitmap = Annotated[bytes, Meta(max_length=CHUNKS_MAX // 8)]


class StreamId(NamedTuple):
    """Identifies the items of one incarnation of a device. A restart begins a new stream."""

    device: Name
    epoch: Epoch
    """Chosen at random when the node starts. It is negative in the stream of a device's urgent readings."""

    @property
    def is_urgent(self) -> bool:
        return self.epoch < 0

    def urgent_twin(self) -> "StreamId":
        """The stream for urgent readings. They need their own, because each is evicted in order."""
        return StreamId(self.device, -1 - self.epoch // 2)


class ItemId(NamedTuple):
    """Item `number` of a stream: 0, 1, 2, ..."""

    stream: StreamId
    number: Number


class Want(NamedTuple):
    """A request for an item."""

    item: ItemId
    chunks: Bitmap
    """Little-endian bitmap of chunks. If empty, it requests the item, or an Offer if the item is large."""


class StreamDigest(NamedTuple):
    """The item numbers that a peer has received from one stream."""

    stream: StreamId
    floor: Number
    """The peer no longer serves items below this number."""
    bounds: Annotated[tuple[Number, ...], Meta(max_length=BOUNDS_MAX)]
    """Received numbers, including evicted ones, as ascending bounds: first, last, first, last, ..."""


class Copy(NamedTuple):
    """A small item in a Batch."""

    item: ItemId
    hops: Hops
    data: bytes


class Gossip(Message, frozen=True, array_like=True, tag=1):
    """Carries a small item, which consists of a single chunk."""

    carries_payload = True
    item: ItemId
    chunk: Chunk
    count: Count
    """Total number of chunks in the item."""
    hops: Hops
    """Transmissions so far, this one included."""
    eager: bool
    """True if pushed along the tree, False for a repair."""
    data: bytes


class Part(Gossip, frozen=True, array_like=True, tag=13):
    """A requested chunk of a large item."""

    counted_as = "Gossip"
    serial: Serial = 0
    """The serial of the Graft that this chunk answers, or 0 in a broadcast."""
    waited_ms: Number = 0
    """For how long the sender held the request, because it lacked this chunk itself."""


class Offer(Message, frozen=True, array_like=True, tag=2):
    """Sent along the tree instead of a large item. The sender has the chunks or is fetching them."""

    item: ItemId
    count: Count
    hops: Hops
    eager: bool


class IHave(Message, frozen=True, array_like=True, tag=3):
    """A digest of the sender's items, used for both lazy announcement and anti-entropy."""

    streams: Annotated[tuple[StreamDigest, ...], Meta(max_length=STREAMS_MAX)]
    """Streams that changed recently or that the receiver seems to need."""
    rest: Epoch
    """Hash of all unlisted streams. If it matches, those need no comparison."""
    late_ms: Number
    """How long the sender waits for the tree to deliver an announced item."""
    answer: bool = False
    """The sender suspects that it is cut off. The receiver must reply and push missing items at once."""


class Graft(Message, frozen=True, array_like=True, tag=4):
    """Requests items and, if `eager` is set, adds the edge to the tree.

    On a shared channel, `eager` asks the receiver to relay all further items from the same origins.
    """

    wants: Annotated[tuple[Want, ...], Meta(max_length=WANTS_MAX)]
    eager: bool
    serial: Serial = 0
    """Echoed in each `Part`, so that the round trip can be measured even for a repeated request."""


class Gone(Message, frozen=True, array_like=True, tag=14):
    """Answers a request for chunks of an item that the sender neither has nor is fetching."""

    item: ItemId


class Prune(Message, frozen=True, array_like=True, tag=5):
    """Makes the edge lazy, because it is redundant or the sender has too many eager neighbours."""


class PruneOrigin(Message, frozen=True, array_like=True, tag=15):
    """Ends a graft on a shared channel: the sender gets this device's items from another neighbour."""

    counted_as = "Prune"
    origin: Name


class Batch(Message, frozen=True, array_like=True, tag=6):
    """Small items that are broadcast together on a shared channel."""

    carries_payload = True
    copies: Annotated[tuple[Copy, ...], Meta(max_length=ITEMS_MAX)]


class Handover(Message, frozen=True, array_like=True, tag=7):
    """Small items with consecutive numbers, from a sleeping device to an awake neighbour.

    One without items is not answered. It only opens the receive windows of a LoRaWAN class A device.
    """

    carries_payload = True
    first: ItemId
    data: Annotated[tuple[bytes, ...], Meta(max_length=ITEMS_MAX)]
    serial: Serial


class HandoverChunk(Message, frozen=True, array_like=True, tag=8):
    """A chunk of a sleeping device's large item."""

    carries_payload = True
    item: ItemId
    chunk: Chunk
    count: Count
    data: bytes
    serial: Serial | None
    """Set only on the last chunk of a burst. Only that chunk gets a `Receipt`."""


class Receipt(Message, frozen=True, array_like=True, tag=9):
    """Answers the handover with this serial.

    >>> Receipt.of(7, [b"a", None, b"c", None]).lacking(4)
    [1, 3]
    """

    serial: Serial
    first_lacking: Chunk | None = None
    """The first missing chunk. None if all the data is on disk, so that the sleeper may forget it."""
    held: Bitmap = b""
    """Little-endian bitmap of the received chunks, starting at `first_lacking`."""
    cut_off: bool = False
    """The sender suspects that it cannot pass items on."""

    @staticmethod
    def of(serial: int, chunks: Sequence[bytes | None]) -> "Receipt":
        """The receipt for an incomplete item."""
        first_lacking = chunks.index(None)
        received_bits = 0
        for offset, chunk in enumerate(chunks[first_lacking:]):
            if chunk is not None:
                received_bits |= 1 << offset
        bitmap_bytes = (received_bits.bit_length() + 7) // 8
        return Receipt(serial, first_lacking, received_bits.to_bytes(bitmap_bytes, "little"))

    def lacking(self, count: int) -> list[int]:
        """The numbers of the missing chunks, for an item of `count` chunks."""
        if self.first_lacking is None:
            return []
        received_bits = int.from_bytes(self.held, "little")
        missing_chunks: list[int] = []
        for chunk in range(self.first_lacking, count):
            offset = chunk - self.first_lacking
            has_arrived = (received_bits >> offset) & 1
            if not has_arrived:
                missing_chunks.append(chunk)
        return missing_chunks


class Check(Message, frozen=True, array_like=True, tag=10):
    """Asks whether the receiver has these items, which the sender has."""

    items: Annotated[tuple[ItemId, ...], Meta(max_length=ITEMS_MAX)]


class Checked(Message, frozen=True, array_like=True, tag=11):
    """Answers a Check with the items that the sender has. The sender then checks its own witnesses."""

    items: Annotated[tuple[ItemId, ...], Meta(max_length=ITEMS_MAX)]


class Alarm(Message, frozen=True, array_like=True, tag=12):
    """Flooded when checks go unanswered. A quiet network then uses the timers of a busy one."""


GOSSIP_PROTOCOL = Protocol(
    "gossip",
    Gossip,
    Offer,
    IHave,
    Graft,
    Prune,
    Batch,
    Handover,
    HandoverChunk,
    Receipt,
    Check,
    Checked,
    Alarm,
    Part,
    Gone,
    PruneOrigin,
)
