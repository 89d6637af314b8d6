"""The table `[caching]` of a spec."""

from typing import Annotated, Literal

import msgspec

from topologies.spec.architectures import Options, Positive, PositiveInt, Variants

STOCK = "caching-stock"
STOCK_OPTIONS = {
    "window": 1,  # NSTART, ACK_TIMEOUT and MAX_RETRANSMIT of RFC 7252 §4.8
    "ack_timeout_s": 2,
    "max_retransmit": 4,
    "stale_on_error": False,  # RFC 7252 §5.6
    "renewal": "rfc7641",  # RFC 7641 §3.3.1
    # As in aiocoap, every notification is confirmable. RFC 7641 §4.5.1 also allows one non-confirmable
    # notification per round trip, and libcoap's library sends non-confirmable ones by default.
    "confirm_interval_s": 0,
}
VARIANTS: Variants = {
    "caching-relays": ("CoAP, with caches on relays and hub only", {"caches": "relays"}),
    STOCK: ("CoAP with aiocoap's defaults, one exchange at a time", STOCK_OPTIONS),
}


class CachingOptions(Options, frozen=True):
    """CoAP: caches fetch each observation from its sensor once and serve it to all clients."""

    caches: Literal["all", "relays"] = "all"
    """Which devices have a cache: all, or only the relays and the hub."""
    observe: bool = True
    """Whether subscribers observe resources (RFC 7641) or poll them."""
    max_age_s: PositiveInt | None = None
    """Max-Age of a reading. Default: two sensor periods, at most 10 s (longer under a duty cycle).
    With periods above 10 s, it follows the deadline and the period (docs/reference/architecture-rules.md)."""
    budget_bytes: PositiveInt | None = None
    """Capacity of each LRU cache. Default: 2 MB, or 8 MB with `large` and 16 MB with `huge` pictures."""
    stale_on_error: bool = True
    """Whether a cache serves stale entries when the origin does not answer."""
    stale_s_max: Positive = 60.0
    """How long after Max-Age `stale_on_error` applies; later requests get 5.04."""
    renewal: Literal["quick", "rfc7641"] = "quick"
    """When an observation is renewed after Max-Age: after 0.25 to 0.5 s, or after the 5 to 15 s that RFC 7641
    recommends. A dead cache goes unnoticed until then."""
    window: Annotated[int, msgspec.Meta(ge=1, le=256)] | None = None
    """Unacknowledged messages to one peer (NSTART). Above 1, large entries travel in parts, which caches pass
    on as they come. 1 is plain CoAP: a round trip for each block, and a whole transfer for each cache.
    Default: the blocks that fit into a round trip and into half of the smallest send queue, at most 32."""
    part_bytes: Annotated[int, msgspec.Meta(ge=64, le=1024)] | None = None
    """Size of the parts of a large observation. A larger part needs fewer requests, but is lost with any one
    of its frames. Default: 1024, or less where that saves airtime on the birdhouse's route."""
    durable_log: bool = False
    """Whether a birdhouse writes its log to disk, so that a restart loses nothing. That costs a commit for
    each observation."""
    log_bytes: PositiveInt | None = None
    """Overrides `device.queue_bytes` for caching: a birdhouse's log, or a sleeper's queue and mirrors."""
    ack_timeout_s: Positive | None = None
    """Initial retransmission timeout. The timeouts for failover are multiples of it.
    Default: from the slowest round trip to a parent, the window and the devices that share a channel."""
    max_retransmit: Annotated[int, msgspec.Meta(ge=0, le=10)] = 3
    """Retransmissions before all exchanges with a peer fail. RFC 7252's 4 detects a dead peer later."""
    confirm_interval_s: Annotated[float, msgspec.Meta(ge=0)] = 5.0
    """Minimum time between confirmable notifications. 0 confirms all, which costs an ACK for each."""
    retry_s: Positive = 2.0
    """A subscriber's shortest pause after all its parents have failed. A slow route lengthens it."""
    fallbacks: Annotated[int, msgspec.Meta(ge=0)] = 2
    """Fallback caches that a device tries after its first parent and before the birdhouse. A sleeping
    birdhouse has as many after its first mirror and before the sink."""
    fetches_max: PositiveInt | None = None
    """Entries or parts of one birdhouse that a subscriber requests at once. Default: four windows, or one
    where fragmented parts would collide with each other on a shared channel."""
    pending_max: PositiveInt = 64
    """A sink stops fetching from a birdhouse while this many of its observations wait to be stored."""
    pending_bytes: PositiveInt = 100_000
    """The same limit, in payload bytes."""

    def viewers_unserved(self) -> str:
        return ""
