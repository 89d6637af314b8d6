"""The caching node, which combines a device's `origin`, `mirror`, `announcer`, `proxy` and `collector`.

A *feed* names one log of observations (`feeds`). A *mirror* is an awake device that serves such a log for a
sleeping birdhouse (`mirror`).

A birdhouse serves its own resources under `/<device>/...`. A cache serves those of every birdhouse for which
it has parents. `/.well-known/core` lists the resources (RFC 6690). A sleeping birdhouse runs
`edge.caching.sleeper` instead, and its name stands for its feed on its first mirror.
"""

from __future__ import annotations

from collections.abc import Iterator

import msgspec

from edge.caching.announcer import ANNOUNCE, Announcer, AnnouncerConfig
from edge.caching.collector import Collector, CollectorConfig
from edge.caching.feeds import mirrored, server_of
from edge.caching.mirror import Mirror
from edge.caching.origin import LOG, Committed, Origin, OriginConfig
from edge.caching.proxy import Proxy, ProxyConfig, Reply
from edge.caching.pushes import PUSH
from edge.coap.messages import (
    CONTENT,
    CREATED,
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
from edge.events import Copied, Logged
from edge.observation import Observed
from edge.queues.delivery_queue import RETRY_TIMER
from edge.sink import Busy, Kept
from underlay.messages import Message, Protocol
from underlay.node import Address, Context, Node, Timer
from underlay.tracing.holdings import Content, Holder, Holding

NAME = "caching"
"""The node's name on every device."""
POSTED = {PUSH: NAME, ANNOUNCE: NAME}
"""The resources for which the endpoint must accept POST."""


class CachingConfig(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Settings for each role that a device has."""

    proxy: ProxyConfig
    origin: OriginConfig | None = None
    collector: CollectorConfig | None = None
    mirrors: dict[str, OriginConfig] = {}
    """The feeds that this device holds for sleeping birdhouses."""
    announcer: AnnouncerConfig | None = None
    aliases: dict[str, str] = {}
    """The feed that answers for each sleeping birdhouse."""


class Caching(Node, Holder):
    """Dispatches messages and timers to the device's roles."""

    protocol = Protocol(NAME)

    def __init__(self, config: CachingConfig) -> None:
        self._config = config
        self.proxy = Proxy(config.proxy)
        self._origin = Origin(config.origin) if config.origin else None
        self._collector = Collector(config.collector) if config.collector else None
        self._mirrors = {feed: Mirror(settings, feed) for feed, settings in config.mirrors.items()}
        self._announcer = Announcer(config.announcer) if config.announcer else None
        self._observed: dict[int, Origin] = {}
        """The origin or mirror of each observing exchange."""

    def on_start(self, ctx: Context) -> None:
        for origin in self._origin_and_mirrors():
            origin.on_start(ctx)
            self._announce(ctx, origin)
        if self._collector:
            self._collector.on_start(ctx, self.proxy)

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        match message:
            case Observed(observation) if self._origin:
                self._origin.on_observed(ctx, observation)
                self._announce(ctx, self._origin)
            case Committed(id, mirrored=True):
                ctx.emit(Copied(id, ctx.device))
            case Committed(id):
                ctx.emit(Logged(id))
            case Asked(method="POST"):
                self._on_posted(ctx, message)
            case Asked():
                self._on_asked(ctx, message)
            case Withdrawn(exchange):
                origin = self._observed.pop(exchange, None)
                if origin:
                    origin.withdraw(exchange)
                self.proxy.withdraw(ctx, exchange)
            case Answered() | Acknowledged() | Failed():
                # The announcer's tokens are negative, and the proxy's are positive.
                if self._announcer and message.token < 0:
                    self._announcer.on_message(ctx, message)
                else:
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
            case ("announce", str(feed), str(sink)) if self._announcer:
                self._announcer.on_timer(ctx, feed, sink)
            case (what, key):
                self.proxy.on_timer(ctx, what, key)

    def in_memory(self) -> Iterator[Holding]:
        for origin in self._origin_and_mirrors():
            yield Holding(origin.logged_ids())
            yield Holding(origin.leaving_ids())
        if self._config.proxy.serves:
            yield Holding(self.proxy.cached_entries())

    def remnants(self) -> Iterator[Content]:
        if self._collector:
            yield from self._collector.partial_ids()
        if self._config.proxy.serves:
            yield from self.proxy.cached_payloads()

    def _origin_and_mirrors(self) -> Iterator[Origin]:
        if self._origin:
            yield self._origin
        yield from self._mirrors.values()

    def _announce(self, ctx: Context, origin: Origin) -> None:
        if self._announcer:
            self._announcer.on_logged(ctx, origin.feed, origin.newest())

    def _on_posted(self, ctx: Context, asked: Asked) -> None:
        """Handle a POST. A device may push only its own observations, and announce only its own logs."""
        resource = asked.path[0]
        feed = asked.path[-1]
        code = NOT_FOUND
        if resource == PUSH:
            mirror = self._mirrors.get(mirrored(asked.client, ctx.device))
            if mirror:
                code = mirror.on_push(ctx, asked.path, asked.payload)
                if code == CREATED:
                    self._announce(ctx, mirror)
        elif resource == ANNOUNCE and self._collector and server_of(feed) == asked.client:
            code = self._collector.on_announced(ctx, self.proxy, feed, asked.payload)
        proxy = self._config.proxy
        if proxy.timings:
            tuning = proxy.timings.of_client(asked.client).tuning
        else:
            tuning = proxy.tuning
        ctx.send(ENDPOINT, Respond(asked.exchange, Representation(code), tuning=tuning))

    def _on_asked(self, ctx: Context, asked: Asked) -> None:
        name, *rest = asked.path or ("",)
        feed = self._config.aliases.get(name, name)
        path = (feed, *rest)
        origin = self._mirrors.get(feed, self._origin)
        may_proxy = self._config.proxy.serves and feed not in self._mirrors
        # An origin expects its paths without the feed's name, which clients may also omit.
        origin_path: tuple[str, ...] = path
        if origin and feed == origin.feed:
            origin_path = tuple(rest)
        if origin and origin.has(origin_path):
            observes = origin.ask(ctx, asked.exchange, origin_path, asked.etags, asked.observe, asked.client)
            if observes:
                self._observed[asked.exchange] = origin
        elif path == DISCOVERY:
            links = Representation(CONTENT, self._links(ctx), content_format=LINK_FORMAT)
            ctx.send(ENDPOINT, Respond(asked.exchange, links))
        elif may_proxy and rest and self.proxy.covers(feed):
            self.proxy.ask(ctx, asked.exchange, path, asked.etags, asked.observe, asked.client)
        else:
            ctx.send(ENDPOINT, Respond(asked.exchange, Representation(NOT_FOUND)))

    def _links(self, ctx: Context) -> bytes:
        """List the device's resources in link format."""
        if self._origin:
            paths = [(ctx.device, *path) for path in self._origin.paths()]
        else:
            paths = []
        if self._config.proxy.serves:
            paths += [(name, LOG) for name in (*self._config.aliases, *self._config.proxy.parents)]
        return ",".join(f"</{'/'.join(path)}>;obs" for path in paths).encode()
