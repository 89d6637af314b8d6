"""Selects the driver and bindings for each destination other than the store."""

from __future__ import annotations

from collections.abc import Mapping
from math import ceil

import msgspec

from gateway.delivery.destinations.files import Files
from gateway.delivery.destinations.topics import Topics, topics_binding
from gateway.delivery.destinations.upstream import TIMEOUT_S, Upstream
from gateway.delivery.destinations.webhook import Webhooks
from gateway.delivery.routing.routes import Route
from gateway.delivery.routing.targets import (
    Columnar,
    Destination,
    Images,
    Lines,
    OnDisk,
    Topic,
    UpstreamGateway,
    Webhook,
)
from gateway.delivery.spool import Bounds
from gateway.delivery.writer import STUCK_S, Driver, Failed, Write
from underlay.messages import Message
from underlay.node import Address, Context, Timer
from underlay.plan import BindingPlan

LANES = 32
"""Concurrent batches per destination."""
WEBHOOK_LANES = 4
WIDE_LANES = 256
WIDE_BATCH = 256
WIDE_BATCH_BYTES = 128 * 1024


class Destinations(Driver):
    """Dispatches the node's events to all drivers."""

    def __init__(self, upstream_timeout_s: float = TIMEOUT_S) -> None:
        self._upstream_timeout_s = upstream_timeout_s
        self._files = Files()
        self._topics = Topics()
        self._upstream = Upstream(upstream_timeout_s)
        self._webhooks = Webhooks()
        self._drivers: tuple[Driver, ...] = (self._files, self._topics, self._upstream, self._webhooks)

    def write_to(self, name: str, destination: Destination, failed: Failed) -> Write:
        """Return the write function for a destination."""
        match destination:
            case Lines() | Images() | Columnar():
                return self._files.write_to(name, failed)
            case Topic():
                return self._topics.write_to(destination, failed)
            case UpstreamGateway(device):
                return self._upstream.write_to(device, failed)
            case Webhook():
                return self._webhooks.write_to(name, failed)

    def stuck_s(self, destination: Destination) -> float:
        """How long a write to a destination may take before it counts as stuck."""
        match destination:
            case Columnar():
                return STUCK_S + destination.gather_s
            case UpstreamGateway():
                return max(STUCK_S, self._upstream_timeout_s)
        return STUCK_S

    def on_start(self, ctx: Context) -> None:
        for driver in self._drivers:
            driver.on_start(ctx)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> bool:
        return any(driver.on_message(ctx, sender, message) for driver in self._drivers)

    def on_timer(self, ctx: Context, timer: Timer) -> bool:
        return any(driver.on_timer(ctx, timer) for driver in self._drivers)

    def on_peer_down(self, ctx: Context, peer: Address) -> bool:
        return any(driver.on_peer_down(ctx, peer) for driver in self._drivers)


def bounds_of(destination: Destination, bounds: Bounds) -> tuple[Bounds, int]:
    """Return the spool limits and the number of concurrent batches. Parquet gets more, for larger files."""
    if isinstance(destination, Columnar):
        wide_bounds = msgspec.structs.replace(
            bounds,
            batch_max=max(bounds.batch_max, WIDE_BATCH),
            batch_bytes_max=max(bounds.batch_bytes_max, WIDE_BATCH_BYTES),
        )
        return wide_bounds, WIDE_LANES
    if isinstance(destination, Webhook):
        return msgspec.structs.replace(bounds, batch_max=1), WEBHOOK_LANES
    return bounds, LANES


def paced(route: Route, destination: Destination) -> Route:
    """Give a rate-limited Parquet route a burst that covers `gather_s`.

    A device sends no further batch during that time, so a smaller burst would never reach the rate.
    """
    if isinstance(destination, Columnar) and route.rate_limit_per_s is not None and route.rate_burst is None:
        burst = ceil(route.rate_limit_per_s * max(1.0, destination.gather_s))
        return msgspec.structs.replace(route, rate_burst=burst)
    return route


def bindings(
    destinations: Mapping[str, Destination], bounds: Bounds | None = None
) -> tuple[BindingPlan, ...]:
    """Return the bindings that these destinations need. `bounds` are the gateway's spool limits."""
    on_disk = {
        name: destination for name, destination in destinations.items() if isinstance(destination, OnDisk)
    }
    plans = []
    if on_disk:
        from gateway.delivery.destinations.disk import files_binding  # imports asyncio

        plans.append(files_binding(on_disk, bounds or Bounds()))
    if any(isinstance(destination, Topic) for destination in destinations.values()):
        plans.append(topics_binding())
    webhooks = {
        name: destination for name, destination in destinations.items() if isinstance(destination, Webhook)
    }
    if webhooks:
        from gateway.delivery.destinations.webhook_binding import webhooks_binding  # imports asyncio

        plans.append(webhooks_binding(webhooks))
    return tuple(plans)
