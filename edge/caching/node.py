"""The caching node, which combines a device's `origin`, `proxy` and `collector`.

A birdhouse serves its own resources under `/<device>/...`. A cache serves those of every birdhouse for which
it has parents. `/.well-known/core` lists the resources (RFC 6690).
"""

from __future__ import annotations

import msgspec

from edge.caching.collector import Collector, CollectorConfig
from edge.caching.origin import LOG, Committed, Origin, OriginConfig
from edge.caching.proxy import Proxy, ProxyConfig, Reply
from edge.coap.messages import (
    CONTENT,
    DISCOVERY,
    ENDPOINT,
    LINK_FORMAT,
    NOT_FOUND,
    Acknowledged,
    Answered,
    Asked,
    Failed,
    Representation,
    Respond,
    Withdrawn,
)
from edge.delivery_queue import RETRY_TIMER
from edge.events import Logged
from edge.observation import Observed
from edge.sink import Busy, Kept
from underlay.messages import Message, Protocol
from underlay.node import Address, Context, Node, Timer

NAME = "caching"
"""The node's name on every device."""


class CachingConfig(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Settings for each role that a device has."""

    proxy: ProxyConfig
    origin: OriginConfig | None = None
    collector: CollectorConfig | None = None


class Caching(Node):
    """Dispatches messages and timers to the device's roles."""

    protocol = Protocol(NAME)

    def __init__(self, config: CachingConfig) -> None:
        self._config = config
        self.proxy = Proxy(config.proxy)
        self._origin = Origin(config.origin) if config.origin else None
        self._collector = Collector(config.collector) if config.collector else None

    def on_start(self, ctx: Context) -> None:
        if self._origin:
            self._origin.on_start(ctx)
        if self._collector:
            self._collector.on_start(ctx, self.proxy)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        match message:
            case Observed(observation) if self._origin:
                self._origin.on_observed(ctx, observation)
            case Committed(id):
                ctx.emit(Logged(id))
            case Asked():
                self._on_asked(ctx, message)
            case Withdrawn(exchange):
                if self._origin:
                    self._origin.withdraw(exchange)
                self.proxy.withdraw(ctx, exchange)
            case Answered() | Acknowledged() | Failed():
                self.proxy.on_message(ctx, message)
            case Reply() if self._collector:
                self._collector.on_reply(ctx, self.proxy, message)
            case Kept(id) if self._collector:
                self._collector.on_kept(ctx, self.proxy, id)
            case Busy() if self._collector:
                self._collector.on_busy(ctx, message)

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        match timer:
            case ("follow", str(source)) if self._collector:
                self._collector.on_follow_timer(ctx, self.proxy, source)
            case _ if timer == RETRY_TIMER and self._collector:
                self._collector.on_retry_timer(ctx)
            case (what, key):
                self.proxy.on_timer(ctx, what, key)

    def _on_asked(self, ctx: Context, asked: Asked) -> None:
        path, origin = asked.path, self._origin
        own = path[1:] if path[:1] == (ctx.device,) else path
        if origin and origin.has(own):
            origin.ask(ctx, asked.exchange, own, asked.etags, asked.observe, asked.client)
        elif path == DISCOVERY:
            links = Representation(CONTENT, self._links(ctx), content_format=LINK_FORMAT)
            ctx.send(ENDPOINT, Respond(asked.exchange, links))
        elif self._config.proxy.serves and len(path) > 1 and self.proxy.covers(path[0]):
            self.proxy.ask(ctx, asked.exchange, path, asked.etags, asked.observe, asked.client)
        else:
            ctx.send(ENDPOINT, Respond(asked.exchange, Representation(NOT_FOUND)))

    def _links(self, ctx: Context) -> bytes:
        """List the device's resources in link format."""
        paths = [(ctx.device, *path) for path in self._origin.paths()] if self._origin else []
        if self._config.proxy.serves:
            paths += [(device, LOG) for device in self._config.proxy.parents]
        return ",".join(f"</{'/'.join(path)}>;obs" for path in paths).encode()
