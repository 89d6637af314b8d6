"""The table `[gossip]` of a spec."""

from typing import Annotated, Literal, Self

import msgspec

from edge.gossip.config import GossipConfig
from topologies.spec.architectures import Options, Positive, PositiveInt, Variants

VARIANTS: Variants = {}
_GOSSIP = GossipConfig(neighbours=())  # the node's defaults


class GossipOptions(Options, frozen=True):
    """UDP: eager push along a tree, lazy announcements, repair (Plumtree), anti-entropy by digests."""

    eager_max: PositiveInt | None = None
    """Maximum number of eager neighbours. It bounds a device's transmissions per item. Default: 8, and one
    more for each neighbour that has at most 8 neighbours itself.
    """
    announce_interval_s: Positive | None = None
    """Interval between announcements of new items. Default: 0.9 s, or ten times as long as a small message
    occupies the device's slowest link (duty cycle included), if that is longer. In a quiet network the
    default grows to the sensors' period while no failure is suspected.
    """
    graft_timeout_s: Positive | None = None
    """Wait for an announced item before requesting it. Default: the longest of 0.5 s, three times as long as
    a small message occupies the device's slowest link, and two round trips.
    """
    part_bytes: Annotated[int, msgspec.Meta(ge=32, le=32_768)] | None = None
    """Larger observations are split into parts of this size. Default: 1024, less on lossy links."""
    window_parts: PositiveInt | None = None
    """Maximum parts requested from one neighbour at a time. Default: the bandwidth-delay product."""
    memory_bytes: PositiveInt | None = None
    """Memory for items that neighbours may still request. The oldest are evicted first. If set, it includes
    the device's own items, and overrides `device.queue_bytes`. Default: 8 MB, or 32 MB with `large` and 64 MB
    with `huge` pictures, and at least the sum of all queues."""
    retry_max_s: Positive = _GOSSIP.retry_max_s
    """Longest pause between attempts to reach a silent neighbour, before jitter. A slow link lengthens it."""
    timeout_max_s: Positive | None = None
    """Longest wait for an answer, and before a silent edge is probed. A slow link lengthens it.
    Default: 10 s, and a quiet network probes only while a failure is suspected."""
    pending_max: PositiveInt = _GOSSIP.pending_max
    """Maximum number of observations that wait for a busy sink. Further ones are discarded."""
    suppress: bool = _GOSSIP.suppress
    """On a shared channel, skip broadcasts that no neighbour needs. With false, the channel is flooded."""
    relay_wait_s: Annotated[float, msgspec.Meta(ge=0, le=86_400)] | None = None
    """Longest random wait before relaying on a shared channel. Default: the channel's delay, plus two small
    messages for each device in range (at most 16 devices).
    """
    batch_bytes: Annotated[int, msgspec.Meta(ge=1, le=16_384)] | None = None
    """Largest IP packet that broadcasts several readings on a shared channel. 1 sends each alone.
    Default: one frame, or the fewest frames that hold two readings.
    """
    load_ratio: Annotated[float, msgspec.Meta(ge=0.001, le=100)] = _GOSSIP.load_ratio
    """Share of a shared channel's time that a device and the relays around it may fill with readings.
    Higher values cause more collisions. 100 turns the limit off.
    """
    pictures: Literal["auto", "everywhere", "on-demand"] = "auto"
    """Which devices fetch an observation that is larger than `part_bytes`. With `on-demand`, only those on
    its way to the sink do, unless the sink makes no progress for a while. With `subscribers = "all"`,
    every device always does. `auto` is `on-demand`, unless a viewer away from the sink asks for pictures.
    """

    def with_base_values(self) -> Self:
        return msgspec.structs.replace(self, timeout_max_s=self.timeout_max_s or _GOSSIP.timeout_max_s)

    def viewers_unserved(self) -> str:
        return ""
