"""A caching CoAP proxy that merges concurrent requests for a resource into one upstream request.

It also serves as the client of a device that only subscribes. Storage rules are in `cache`, and limits on
clients are in `edge.coap.client_limits`.

A *parent* is a device that this proxy can ask for a resource. A *leg* is the connection to one parent or
client, with its own timeouts (`timing`).

Without merging, a hundred clients that ask for an expired resource would cause a hundred requests over the
birdhouse's slow link. So each path has at most one `Upstream`, with at most one request or observation at one
parent. A client that asks while that request is pending joins it, and the one response answers them all.
Likewise, any number of observers share one observation. The upstream ends with its last client.

For example, three phones ask for `/cam1/motion` at once. The first is a `miss`, and the other two have
`joined`. A fourth that asks within Max-Age gets a `hit`. After that, the next request carries the cached
ETag, and a 2.03 without payload makes the entry fresh again (`validated`).

Parents are tried in order: caches nearer to the birdhouse, then the birdhouse itself. All requests avoid a
silent parent for a while. A parent that replies 5.xx is skipped only for that resource. An observation is
renewed when its last notification goes stale (RFC 7641 §3.3.1, §4.3.1), which also detects a dead parent.

Sources: RFC 7252 §5.6 to §5.9 and §8.2.2 (caching proxies), RFC 7641 §5 (intermediaries). The defaults of
`stale_on_error` and `renewal` depart from them.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from math import inf
from typing import Literal

import msgspec

from edge.caching.avoidance import Avoidance
from edge.caching.cache import Cache, CacheEntry
from edge.caching.parts import continues_entry, whole_entries
from edge.caching.timing import Timing, Timings, Uniform
from edge.coap.messages import (
    CONTENT,
    ENDPOINT,
    GATEWAY_TIMEOUT,
    VALID,
    Acknowledged,
    Answered,
    Cancel,
    Failed,
    Get,
    Path,
    Representation,
    Respond,
    Tuning,
    is_success,
)
from edge.events import Served, SessionChanged
from underlay.messages import Message
from underlay.node import Context
from underlay.support.bounded import BoundedMap
from underlay.tracing.holdings import record_drop

LOCAL = 0
"""Client id of the device itself. Remote clients use exchange numbers, which start at 1."""
FAILED_PATHS_MAX = 1000
"""Limit on remembered failed paths. It is needed because clients choose the paths."""
RFC_RENEWAL_S = (5.0, 15.0)
"""The random wait after Max-Age that RFC 7641 §3.3.1 recommends before a client registers again."""
_NO_TOKEN = 0
_DOUBLINGS_MAX = 4
_SERVER_ERROR_CLASS = 5


class Reply(Message, frozen=True, array_like=True, tag=1):
    """The proxy's response to a request from its own node."""

    transport = "local"
    path: Path
    representation: Representation
    observed: bool
    """Notifications follow."""


class ProxyConfig(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Proxy settings."""

    parents: Mapping[str, tuple[str, ...]]
    """By birdhouse: the parents to try, in order. The parents for one birdhouse must not form a cycle."""
    serves: bool = True
    """Whether other devices may use this proxy."""
    budget_bytes: int = 2_000_000
    stale_on_error: bool = True
    """Serve stale content with Max-Age 0 if no parent replies. RFC 7252 §5.6 does not allow this."""
    tuning: Tuning = Tuning()
    """Its acknowledgement timeout should be just above the round trip to a parent."""
    probe_s: float = 1.5
    """Avoid a parent that has not acknowledged within this time, if there is an alternative."""
    avoid_s: float = 5.0
    return_s: float = 10.0
    """Time after which an observation through a fallback parent returns to the first parent."""
    retry_s: float = 1.0
    """After all parents have failed, requests for the path are not forwarded for this long."""
    grace_s: float = 0.5
    """Maximum delay between the end of freshness and the renewal of an observation."""
    patience_s: float = 10.0
    """Timeout for a parent's response. Each acknowledgement or block restarts it."""
    stale_s_max: float = 60.0
    """How long after the end of freshness `stale_on_error` applies. Later requests get 5.04."""
    renewal: Literal["quick", "rfc7641"] = "quick"
    """When an observation is renewed after the end of freshness: within `grace_s`, or after `RFC_RENEWAL_S`.
    A dead parent goes unnoticed until then."""
    timings: Timings | None = None
    """Replaces `tuning`, `probe_s`, `avoid_s`, `return_s` and `patience_s` with values for each leg."""
    quiet: frozenset[str] = frozenset()
    """Birdhouses with no `return` timer: their CoAP observations return to the first parent on renewal."""


class Waiter(msgspec.Struct, frozen=True):
    """A client request that awaits a response."""

    client: int
    etags: tuple[bytes, ...]
    joined: bool
    """Whether it joined an upstream request that was already pending."""


@dataclass(slots=True, eq=False)
class Upstream:
    """The upstream request or observation for one resource, and its clients."""

    path: Path
    serial: int
    """Older upstreams have lower numbers."""
    waiting: list[Waiter] = field(default_factory=list)
    observers: dict[int, None] = field(default_factory=dict)
    tried: list[str] = field(default_factory=list)
    """Parents asked since the last answer."""
    parent: str = ""
    token: int = _NO_TOKEN
    """Token of the request or observation at the parent."""
    pending: bool = False
    """The request is not answered yet."""
    acknowledged: bool = False
    repeats: int = 0
    """How often this parent was asked again while it fetched the resource."""


class Proxy:
    """Fetches other devices' resources. Timers are `(name, token or path)`:

    - `probe`: the parent has not acknowledged the request, so it is avoided.
    - `patience`: the parent has not answered, so the next one is asked.
    - `lapse`: an observed resource has gone stale without a notification, so the observation is renewed.
    - `return`: an observation goes through a fallback parent, so the first parent is tried again.

    A request may wait in the endpoint for a long time, behind others to the same parent. While the parent
    responds to those, `probe` and `patience` start again. Giving up would only lengthen that queue.

    A cache passes a block-wise body on only when it has all of it, and is silent until then. Asking the next
    parent would send the photograph over the slow link twice. So if blocks may be under way, a parent that
    has acknowledged is asked again, after twice the wait each time. A dead one then fails the probe.
    """

    def __init__(self, config: ProxyConfig, tokens_above: int = 0) -> None:
        self._config = config
        self._timings = config.timings or Uniform(
            Timing(config.tuning, config.probe_s, config.avoid_s, config.return_s, config.patience_s)
        )
        self._cache = Cache(config.budget_bytes)
        self._upstreams: dict[Path, Upstream] = {}
        self._by_token: dict[int, Upstream] = {}
        self._asked_for: dict[int, tuple[Path, Tuning]] = {}
        """The path that each active client requested, and the tuning of its leg."""
        self._last_responder: dict[str, str] = {}
        """By birdhouse: the parent that replied most recently."""
        self._avoidance = Avoidance()
        self._responsive_until_s: dict[str, float] = {}
        self._failed_until_s = BoundedMap[Path, float](FAILED_PATHS_MAX)
        self._tokens = tokens_above
        self._serial = 0

    @property
    def failed_paths(self) -> tuple[Path, ...]:
        """Paths for which all parents failed, oldest first."""
        return tuple(self._failed_until_s)

    def cached_entries(self) -> Iterator[bytes]:
        return whole_entries(self._cache.payloads())

    def cached_payloads(self) -> Iterator[bytes]:
        return iter(self._cache.payloads().values())

    def covers(self, device: str) -> bool:
        """Whether the proxy has parents for that birdhouse."""
        return device in self._config.parents

    # -- client requests

    def ask(
        self,
        ctx: Context,
        client: int,
        path: Path,
        etags: tuple[bytes, ...] = (),
        observe: bool = False,
        peer: str = "",
    ) -> None:
        """Handle a request from `peer` for another device's resource. `path` starts with that device."""
        if client != LOCAL:
            self._asked_for[client] = path, self._timings.of_client(peer).tuning
        now_s = ctx.now
        entry = self._cache.get(path)
        if entry is not None and entry.is_fresh(now_s):
            observe = observe and is_success(entry.representation.code)
            self._serve(ctx, now_s, client, path, entry, "hit", etags, observe)
            if observe:
                upstream = self._upstream(path)
                upstream.observers[client] = None
                if upstream.token == _NO_TOKEN:
                    self._ask_next(ctx, upstream)
            return
        # If all parents have just failed for this path, do not ask them again yet.
        if self._failed_until_s.get(path, now_s) > now_s:
            self._serve_stale_or_error(ctx, client, path, observe)
            return
        upstream = self._upstream(path)
        if observe:
            upstream.observers[client] = None
        upstream.waiting.append(Waiter(client, etags, joined=upstream.pending))
        if not upstream.pending:
            self._renew(ctx, upstream)

    def withdraw(self, ctx: Context, client: int) -> None:
        """Cancel a client's request or observation."""
        if client not in self._asked_for:
            return
        path, _ = self._asked_for.pop(client)
        upstream = self._upstreams.get(path)
        if upstream is None:
            return
        upstream.observers.pop(client, None)
        upstream.waiting = [waiter for waiter in upstream.waiting if waiter.client != client]
        if not upstream.observers and not upstream.waiting:
            self._end(ctx, upstream)

    # -- parent responses

    def on_message(self, ctx: Context, message: Answered | Acknowledged | Failed) -> None:
        upstream = self._by_token.get(message.token)
        if upstream is None:
            return  # already cancelled
        if upstream.pending and not isinstance(message, Failed):
            self._responsive_until_s[upstream.parent] = ctx.now + self._leg(upstream).probe_s
        match message:
            case Acknowledged():
                upstream.acknowledged = True
                ctx.cancel_timer(("probe", upstream.token))
                ctx.set_timer(("patience", upstream.token), self._patience_s(upstream))
            case Failed(_, reason):
                self._release(ctx, upstream)
                if reason == "timeout":
                    self._avoid(ctx, upstream.parent)
                self._ask_next(ctx, upstream)
            case Answered(_, representation, observed):
                self._avoidance.on_answer(upstream.parent)
                code_class = representation.code >> 5
                if code_class == _SERVER_ERROR_CLASS:
                    self._release(ctx, upstream)
                    self._ask_next(ctx, upstream)
                else:
                    self._on_answer(ctx, upstream, representation, observed)

    def on_timer(self, ctx: Context, what: object, key: object) -> None:
        upstream = None
        if isinstance(key, int):  # a token
            upstream = self._by_token.get(key)
        elif isinstance(key, tuple):  # a path
            upstream = self._upstreams.get(key)
        if upstream is None:
            return
        # The parent has just responded to another request, so this one may only be waiting for its turn.
        waits_in_endpoint = (
            not upstream.acknowledged and self._responsive_until_s.get(upstream.parent, -inf) > ctx.now
        )
        match what:
            case "probe" | "patience" if waits_in_endpoint:
                ctx.set_timer((what, key), self._leg(upstream).probe_s)
            case "probe":
                self._avoid(ctx, upstream.parent)
            case "patience" if upstream.acknowledged and self._timings.of_source(upstream.path[0]).blockwise:
                self._release(ctx, upstream, cancel=True)
                upstream.repeats += 1
                self._ask(ctx, upstream, upstream.parent, has_fallback=bool(self._untried(ctx, upstream)))
            case "patience":
                self._release(ctx, upstream, cancel=True)
                self._ask_next(ctx, upstream)
            case "lapse":
                if not upstream.pending:
                    self._renew(ctx, upstream)
            case "return":
                first_parent = self._parents(upstream)[0]
                uses_fallback = not upstream.pending and upstream.parent != first_parent
                if uses_fallback and not self._is_avoided(first_parent, ctx.now):
                    self._renew(ctx, upstream)

    def _on_answer(self, ctx: Context, upstream: Upstream, response: Representation, observed: bool) -> None:
        path = upstream.path
        source = path[0]
        now_s = ctx.now
        entry = self._cache.update(path, response, now_s)
        if self._cache.evicted:
            record_drop(ctx, "evicted", whole_entries(self._cache.evicted))
        self._last_responder[source] = upstream.parent
        upstream.pending = False
        self._stop_timers(ctx, upstream)
        if observed:  # `tried` is cleared below, so the request may move to any parent again
            self._avoidance.watch(upstream.parent, upstream.token)
        else:
            self._forget_token(upstream)
        if entry is None:  # the validated entry was evicted, so fetch it in full
            self._renew(ctx, upstream)
            return
        upstream.tried.clear()
        self._answer_clients(ctx, now_s, upstream, response, entry)
        if upstream.observers:
            self._schedule_renewal(ctx, upstream, entry)
        else:
            self._end(ctx, upstream)

    def _answer_clients(
        self, ctx: Context, now_s: float, upstream: Upstream, response: Representation, entry: CacheEntry
    ) -> None:
        """Serve the waiting clients, and notify the other observers of a change. An error ends observing."""
        path = upstream.path
        success = is_success(entry.representation.code)
        observers = list(upstream.observers)
        if not success:
            upstream.observers.clear()
        first_outcome = "validated" if response.code == VALID else "miss"
        waiting = upstream.waiting
        upstream.waiting = []
        for waiter in waiting:
            outcome = "joined" if waiter.joined else first_outcome
            observes = success and waiter.client in upstream.observers
            self._serve(ctx, now_s, waiter.client, path, entry, outcome, waiter.etags, observes)
        answered_clients = {waiter.client for waiter in waiting}
        if response.code != VALID:
            for observer in observers:
                if observer not in answered_clients:
                    self._reply(ctx, observer, path, entry.served(now_s), success)

    def _schedule_renewal(self, ctx: Context, upstream: Upstream, entry: CacheEntry) -> None:
        """Set the timers for an overdue notification, and for the return to the preferred parent."""
        path = upstream.path
        if self._config.renewal == "quick":
            delay_s = ctx.rng.uniform(self._config.grace_s / 2, self._config.grace_s)
        else:
            delay_s = ctx.rng.uniform(*RFC_RENEWAL_S)
        ctx.set_timer(("lapse", path), entry.lifetime_s + delay_s)
        source = path[0]
        first_parent = self._parents(upstream)[0]
        if upstream.parent != first_parent and source not in self._config.quiet:
            ctx.set_timer(("return", path), self._timings.of_parent(first_parent).return_s)

    # -- parent selection

    def _renew(self, ctx: Context, upstream: Upstream) -> None:
        """Restart the request with the best parent."""
        self._release(ctx, upstream, cancel=True)
        upstream.tried.clear()
        self._ask_next(ctx, upstream)

    def _ask_next(self, ctx: Context, upstream: Upstream) -> None:
        """Send the request to the best untried parent."""
        untried = self._untried(ctx, upstream)
        if not untried:
            self._fail_clients(ctx, upstream)
            return
        upstream.tried.append(untried[0])
        upstream.repeats = 0
        self._ask(ctx, upstream, untried[0], has_fallback=len(untried) > 1)

    def _ask(self, ctx: Context, upstream: Upstream, parent: str, *, has_fallback: bool) -> None:
        self._tokens += 1
        token = self._tokens
        upstream.parent = parent
        upstream.token = token
        upstream.pending = True
        upstream.acknowledged = False
        self._by_token[token] = upstream
        self._avoidance.watch(parent, token)
        entry = self._cache.get(upstream.path)
        if entry and entry.representation.code == CONTENT:
            etag = entry.representation.etag
        else:
            etag = None
        observe = bool(upstream.observers)
        leg = self._leg(upstream)
        ctx.send(ENDPOINT, Get(token, parent, upstream.path, etag, observe, leg.tuning))
        ctx.set_timer(("patience", token), self._patience_s(upstream))
        if has_fallback:
            ctx.set_timer(("probe", token), leg.probe_s)

    def _leg(self, upstream: Upstream) -> Timing:
        return self._timings.of_parent(upstream.parent)

    def _patience_s(self, upstream: Upstream) -> float:
        source = upstream.path[0]
        patience_s = max(self._leg(upstream).patience_s, self._timings.of_source(source).patience_s)
        return patience_s * 2.0 ** min(upstream.repeats, _DOUBLINGS_MAX)

    def _untried(self, ctx: Context, upstream: Upstream) -> list[str]:
        """Return untried parents, avoided ones last. One-off requests prefer the last parent to reply."""
        now_s = ctx.now
        is_one_off = not upstream.observers
        source = upstream.path[0]
        last_responder = self._last_responder.get(source)

        def drawbacks(parent: str) -> tuple[bool, bool]:
            changes_parent = is_one_off and parent != last_responder
            return self._is_avoided(parent, now_s), changes_parent

        untried = [parent for parent in self._parents(upstream) if parent not in upstream.tried]
        return sorted(untried, key=drawbacks)

    def _parents(self, upstream: Upstream) -> tuple[str, ...]:
        return self._config.parents[upstream.path[0]]

    def _is_avoided(self, parent: str, now_s: float) -> bool:
        return self._avoidance.is_avoided(parent, now_s)

    def _avoid(self, ctx: Context, parent: str) -> None:
        """Mark a parent as silent, and move its requests to other parents where possible."""
        if not self._is_avoided(parent, ctx.now):
            ctx.emit(SessionChanged("disconnected", parent))
        tokens = self._avoidance.avoid(parent, ctx.now, self._timings.of_parent(parent).avoid_s)
        upstreams = [self._by_token[token] for token in tokens if token in self._by_token]
        upstreams.sort(key=lambda upstream: upstream.serial)
        for upstream in upstreams:
            alternatives = self._untried(ctx, upstream)
            if alternatives and not self._is_avoided(alternatives[0], ctx.now):
                self._release(ctx, upstream, cancel=True)
                if parent not in upstream.tried:
                    upstream.tried.append(parent)
                self._ask_next(ctx, upstream)
            else:
                self._avoidance.park(parent, upstream.token, alternatives)

    def _fail_clients(self, ctx: Context, upstream: Upstream) -> None:
        """Answer all clients after every parent has failed."""
        path = upstream.path
        self._failed_until_s.put(path, ctx.now + self._config.retry_s)
        waiting = upstream.waiting
        observers = upstream.observers
        upstream.waiting = []
        upstream.observers = {}
        self._end(ctx, upstream)
        for waiter in waiting:
            if waiter.client not in observers:
                self._serve_stale_or_error(ctx, waiter.client, path, observe=False)
        for observer in observers:
            self._serve_stale_or_error(ctx, observer, path, observe=True)

    # -- responses to clients

    def _serve(
        self,
        ctx: Context,
        now_s: float,
        client: int,
        path: Path,
        entry: CacheEntry,
        outcome: str,
        etags: tuple[bytes, ...],
        observed: bool,
    ) -> None:
        """Answer from the cache. The handler reads `now_s` once, so that a new entry has age 0."""
        response = entry.served(now_s)
        self._trace_served(ctx, path, outcome, entry.age_s(now_s), entry.lifetime_s)
        if response.code == CONTENT and response.etag in etags:
            response = Representation(VALID, etag=response.etag, max_age_s=response.max_age_s)
        self._reply(ctx, client, path, response, observed)

    def _serve_stale_or_error(self, ctx: Context, client: int, path: Path, observe: bool) -> None:
        """Reply with stale content or 5.04. Observers always get 5.04, so that they try another parent."""
        entry = self._cache.get(path)
        now_s = ctx.now
        if entry is not None and not observe and self._may_serve_stale(entry, now_s):
            self._trace_served(ctx, path, "stale", entry.age_s(now_s), entry.lifetime_s)
            response = msgspec.structs.replace(entry.representation, max_age_s=0)
        else:
            self._trace_served(ctx, path, "error", age_s=0.0, lifetime_s=0.0)
            response = Representation(GATEWAY_TIMEOUT, max_age_s=int(self._config.retry_s))
        self._reply(ctx, client, path, response, observed=False)

    def _may_serve_stale(self, entry: CacheEntry, now_s: float) -> bool:
        # A response that arrived with Max-Age 0 may already have been stale at the parent. If it were served
        # again, each cache in a chain would add its own `stale_s_max` to its age.
        overdue_s = entry.age_s(now_s) - entry.lifetime_s
        return self._config.stale_on_error and entry.lifetime_s > 0 and overdue_s <= self._config.stale_s_max

    def _reply(
        self, ctx: Context, client: int, path: Path, representation: Representation, observed: bool
    ) -> None:
        if client == LOCAL:
            ctx.send(ctx.address, Reply(path, representation, observed))
            return
        _, tuning = self._asked_for[client]
        if not observed:  # this is the client's last response
            del self._asked_for[client]
        ctx.send(ENDPOINT, Respond(client, representation, observed, tuning))

    def _trace_served(self, ctx: Context, path: Path, outcome: str, age_s: float, lifetime_s: float) -> None:
        # Trace only the first part, so that each entry counts once.
        if self._config.serves and not continues_entry(path):
            ctx.emit(Served("/".join(path), outcome, age_s, lifetime_s))

    # -- helpers

    def _upstream(self, path: Path) -> Upstream:
        upstream = self._upstreams.get(path)
        if upstream is None:
            self._serial += 1
            upstream = self._upstreams[path] = Upstream(path, self._serial)
        return upstream

    def _end(self, ctx: Context, upstream: Upstream) -> None:
        """Remove an upstream request that has no clients left."""
        self._release(ctx, upstream, cancel=True)
        ctx.cancel_timer(("lapse", upstream.path))
        ctx.cancel_timer(("return", upstream.path))
        if self._upstreams.get(upstream.path) is upstream:
            del self._upstreams[upstream.path]

    def _release(self, ctx: Context, upstream: Upstream, cancel: bool = False) -> None:
        """Forget the current request to the parent."""
        if upstream.token != _NO_TOKEN:
            self._stop_timers(ctx, upstream)
            if cancel:
                ctx.send(ENDPOINT, Cancel(upstream.token))
            self._forget_token(upstream)
        upstream.pending = False

    def _forget_token(self, upstream: Upstream) -> None:
        self._by_token.pop(upstream.token, None)
        self._avoidance.forget(upstream.parent, upstream.token)
        upstream.token = _NO_TOKEN

    def _stop_timers(self, ctx: Context, upstream: Upstream) -> None:
        ctx.cancel_timer(("probe", upstream.token))
        ctx.cancel_timer(("patience", upstream.token))
