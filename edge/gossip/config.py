"""Gossip settings."""

from __future__ import annotations

from collections.abc import Mapping
from math import ceil, inf

import msgspec

from edge.gossip.messages import IP_UDP_BYTES, STREAMS_MAX, StreamId

BROADCAST_ASKERS_MIN = 4
"""Chunks are broadcast once this many neighbours ask for their item.

With fewer, unicast is faster, because the radio retransmits lost unicast frames but not broadcasts.
"""
CONTROL_BYTES = 100
"""Size of a small packet: a reading, or an announcement or a request that names two or three streams."""
ANNOUNCE_SLOWEST = 16
"""The factor by which the announcement interval grows while nothing changes."""
ANNOUNCE_TURNS = 10
"""By default, announcements use at most a tenth of the capacity of the slowest link."""
TURNS_TO_ANSWER = 3.0
"""Turns (`GossipConfig.turn_s`) for a request and its answer. The request may just miss the peer's turn."""
WINDOW_PARTS_MIN = 16
WINDOW_PARTS_MAX = 512
_NAME_BYTES = 20
"""The usual size of a stream's digest, or of a request for one item."""
_NAMES_MIN = 3


def window_parts_for(round_trip_s: float, part_s: float, queued_parts: float) -> int:
    """The request window in parts: the link's bandwidth-delay product, at most half of its send queue.

    The result is clamped between `WINDOW_PARTS_MIN` and `WINDOW_PARTS_MAX`.
    """
    parts_per_round_trip = round_trip_s / max(part_s, 1e-9)
    window_parts = min(parts_per_round_trip, queued_parts / 2, WINDOW_PARTS_MAX)
    return ceil(max(WINDOW_PARTS_MIN, window_parts))


class Speed(msgspec.Struct, frozen=True):
    """Overrides `GossipConfig` for a group of neighbours of similar speed (`edge.gossip.speed_groups`)."""

    neighbours: tuple[str, ...]
    turn_s: float
    round_trip_s: float
    announce_interval_s: float
    graft_timeout_s: float
    window_parts: int


class Quiet(msgspec.Struct, frozen=True):
    """Settings for a network in which items are rare (`edge.gossip.checking`)."""

    announce_interval_s: float
    """The time between announcements grows to this while no failure is suspected."""
    deadline_s: float
    """An unconfirmed item raises alarms for this long."""
    alert_s: float
    """How long the timers of a busy network apply after an alarm or a start."""
    witnesses: Mapping[str, float]
    """The next devices towards the subscribers, each with the longest wait until its idle radio listens.
    These edges must form no cycle."""


class GossipConfig(msgspec.Struct, frozen=True):
    """Settings of one gossip node."""

    neighbours: tuple[str, ...]
    """Devices in range, by name."""
    on_channel: frozenset[str] = frozenset()
    """The neighbours that receive this device's broadcasts."""
    subscriber: bool = True
    """Whether arrivals here count as delivered."""
    deliver_to: str | None = None
    """Name of the local sink node, which gets every observation."""
    eager_max: int = 8
    """Limit on eager neighbours, and thus on this device's transmissions per item."""
    announce_interval_s: float = 0.9
    """Time between announcements, each to the next neighbour. It grows up to 16-fold while idle."""
    graft_timeout_s: float = 0.5
    """Initial wait for the tree to deliver an announced item. A measured value replaces it."""
    turn_s: float = 0.0
    """Time for which a small message blocks its sender or the medium. It sets a lower bound on timeouts."""
    part_bytes: int = 1024
    """Chunk size for large observations. It grows if an observation would have too many chunks."""
    window_parts: int = WINDOW_PARTS_MIN
    """Limit on outstanding chunk requests per neighbour."""
    memory_bytes: int = 8_000_000
    """Memory for items retained for repairs. The oldest are evicted first, but their ids are remembered."""
    queue_bytes: int | None = None
    """Capacity for the payloads of the device's own items. With None, they count against `memory_bytes`."""
    round_trip_s: float = 0.0
    """The longest round trip to a neighbour, without the time for sending."""
    retry_max_s: float = 60.0
    """The longest pause between attempts to reach a silent neighbour, unless the link needs more."""
    timeout_max_s: float = 10.0
    """The longest wait for an answer or on a silent edge, unless the link needs more."""
    pending_max: int = 10_000
    """Limit on observations that wait for the sink. Their bytes count against `memory_bytes`."""
    reach: Mapping[str, frozenset[str]] = {}
    """Maps each neighbour on a channel to its own neighbours on a channel (`edge.gossip.relay`)."""
    suppress: bool = True
    """Whether to skip broadcasts that no neighbour needs. Without it, a channel is flooded."""
    relay_wait_s: float = 0.05
    """The longest random wait before another device's item is broadcast."""
    batch_bytes: int = 1280
    """Limit on an IP packet that broadcasts several items."""
    load_ratio: float = 0.75
    """The share of a channel's time that this device and the relays around it may fill with small items."""
    airtime_s: float = 0.0
    """Time on the channel of a packet of `CONTROL_BYTES`."""
    duty_cycle_ratio: float = 1.0
    """The share of the time for which the device may send on the channel."""
    exchanges_s: Mapping[str, float] = {}
    """`exchange_s` for each neighbour on a link, which may be faster than the slowest."""
    other_speeds: tuple[Speed, ...] = ()
    """Neighbours on links that are much faster or slower than the values above."""
    leaves: frozenset[str] = frozenset()
    """Devices that send only their own items. A leaf has one eager edge, so no cycle passes through it."""
    sleepers: frozenset[str] = frozenset()
    """Sleeping devices that may hand their items over to this one. They are not among `neighbours`."""
    quiet: Quiet | None = None
    """None keeps the timers of a busy network at all times."""
    copy_after_s: float | None = None
    """How long a large item is fetched only on demand (`edge.gossip.on_demand`). None copies it at once."""
    rescue_after_s: float = inf
    """A shorter time for the items of this device's direct neighbours."""
    quotas_bytes: Mapping[str, int] = {}
    """Limit on the payload bytes stored here for each origin. They also count against `memory_bytes`."""
    broadcast_askers_min: float = BROADCAST_ASKERS_MIN
    """Chunks are broadcast once this many neighbours have asked for their item."""
    broadcasters: frozenset[str] = frozenset()
    """Neighbours that are on a channel. Their broadcasts also cross their links."""
    batches_requests: bool = False
    """Whether a request on a channel waits until half of the window is free (`Source.room`)."""
    link_retries: bool = False
    """Whether the radio repeats lost unicasts. A device with a single neighbour then uses them."""
    show_to: str | None = None
    """Name of a local node that gets a copy of every observation, for viewers."""
    urgent_kinds: frozenset[str] = frozenset()

    def passes_on(self, device: str, stream: StreamId) -> bool:
        """Whether `device` sends this stream's items to others."""
        return device not in self.leaves or stream.device == device

    @property
    def names_max(self) -> int:
        """How many streams of a digest, or items of a request, fit into `batch_bytes` on a channel."""
        names_per_packet = (self.batch_bytes - IP_UDP_BYTES) // _NAME_BYTES
        return min(STREAMS_MAX, max(_NAMES_MIN, names_per_packet))

    @property
    def exchange_s(self) -> float:
        """Time for a small request and its answer on the slowest link. Timers are stretched to fit it."""
        return TURNS_TO_ANSWER * self.turn_s + self.round_trip_s
