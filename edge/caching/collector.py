"""The subscriber, which follows the birdhouses' logs through the caches.

It observes the head of each log, or polls it when its Max-Age expires. Every entry lists the range of
available positions. Missing entries are fetched oldest first, whole or in parts, with retries. When too many
observations of a birdhouse wait for the sink, new entries stay in the log and are fetched later.

A `source` here is the name of a feed (`edge.caching.feeds`).
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from itertools import islice

import msgspec

from edge.caching.announcer import retry_pause_s
from edge.caching.feeds import source_of
from edge.caching.log import Entry
from edge.caching.origin import LOG
from edge.caching.parts import PartialEntry
from edge.caching.proxy import LOCAL, Proxy, Reply
from edge.caching.timing import Timing, Timings, Uniform
from edge.coap.messages import (
    BAD_REQUEST,
    CHANGED,
    CONTENT,
    NOT_FOUND,
    SERVICE_UNAVAILABLE,
    VALID,
    Representation,
    Tuning,
)
from edge.events import Delivered, Discarded, Tuned
from edge.intervals import GAPS_MAX, Intervals
from edge.observation import Observation
from edge.queues.delivery_queue import DeliveryQueue
from edge.sink import UNREADABLE, Busy
from underlay.node import Context
from underlay.retry import RetryPolicy
from underlay.tracing.trace import Malformed

PENDING_MAX = 64
PENDING_BYTES_MAX = 100_000
POSITIONS_MAX = 2**48
"""Larger positions are rejected as malformed."""
PARTIAL_ENTRIES_MAX = 4
"""While this many entries of a birdhouse are incomplete, their parts are fetched before any other entry."""
_HELD = b"held:"
_EMPTY_RANGE = (0, -1)


class CollectorConfig(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Subscriber settings."""

    sources: tuple[str, ...]
    """The birdhouses to follow."""
    observe: bool = True
    """Use CoAP Observe instead of polling."""
    deliver_to: str | None = None
    """Name of the local sink node. Entries that it has confirmed are not fetched again after a restart."""
    fetches_max: int = 4
    """Concurrent requests for entries or parts, per birdhouse."""
    retry_s: float = 2.0
    poll_s_min: float = 0.5
    in_parts: bool = False
    """Fetch entries in parts (`edge.caching.parts`) instead of whole."""
    pending_max: int = PENDING_MAX
    pending_bytes: int = PENDING_BYTES_MAX
    """Limits per birdhouse on the observations and payload bytes that wait for the sink."""
    timings: Timings | None = None
    """Replaces `fetches_max` and `in_parts` with values for each birdhouse."""
    announced: dict[str, float] = {}
    """The sources that announce their entries, each with the longest pause between retries."""
    standby: frozenset[str] = frozenset()
    """The announcing sources that are neither observed nor polled."""
    deadline_s: float = 0.0
    """How long after an announcement the retries stay frequent."""
    urgent_kinds: frozenset[str] = frozenset()


class LogProgress:
    """The subscriber's progress through one log."""

    __slots__ = (
        "fetching",
        "held",
        "kept",
        "known",
        "news_s",
        "partial",
        "pause_until_s",
        "pending_bytes",
        "retrying",
    )

    def __init__(self, kept: tuple[int, ...] = ()) -> None:
        self.held = Intervals(kept)
        """Positions that were received or are no longer available."""
        self.kept = Intervals(kept)
        """Positions confirmed by the sink. These survive a restart."""
        self.known = _EMPTY_RANGE
        """The oldest and newest known positions of the log."""
        self.fetching: set[tuple[int, int]] = set()
        """Position and part of each request. A whole entry counts as its part 0."""
        self.partial: dict[int, PartialEntry] = {}
        self.pause_until_s = 0.0
        """Fetching pauses until this time after a malformed response."""
        self.pending_bytes = 0
        """Payload bytes that wait for the sink."""
        self.news_s = 0.0
        """When the subscriber started, or last got an announcement."""
        self.retrying = False
        """A request has failed, and waits for the `follow` timer."""

    def missing(self, at_most: int, urgent_kinds: Collection[str] = ()) -> list[tuple[int, int]]:
        """Return the positions and parts to fetch next."""
        unrequested = (part for part in self._wanted(urgent_kinds) if part not in self.fetching)
        return list(islice(unrequested, at_most))

    def may_skip_ahead(self) -> bool:
        """Whether an entry may be accepted out of order, which can add a gap to `held`.

        With more than `GAPS_MAX` gaps, `hold` would give up entries that the log still has.
        """
        oldest_position, _ = self.known
        bounds_in_log = sum(1 for bound in self.held.bounds() if bound >= oldest_position)
        return bounds_in_log < GAPS_MAX

    def hold(self, position: int) -> None:
        self.held.add(position)
        self.held.fill_gaps()  # gives up the oldest gaps if there are more than `GAPS_MAX`
        self.partial = {number: entry for number, entry in self.partial.items() if number not in self.held}

    def add_part(self, position: int, part: int, response: Representation) -> Entry | None:
        """Return the entry if this part completes it. Raises msgspec.DecodeError."""
        if part == 0:
            self.partial[position] = PartialEntry(response.payload, response.etag)
        else:
            self.partial[position].add(part, response.payload, response.etag)
        if self.partial[position].missing:
            return None
        return self.partial.pop(position).whole()

    def _wanted(self, urgent_kinds: Collection[str]) -> Iterator[tuple[int, int]]:
        """Yield the missing (position, part) pairs in the order of fetching.

        New entries come first, so that a missed reading does not wait for a whole photograph. Only its
        first part shows an entry's kind. So if any may be urgent, that of every entry is fetched first.
        """
        for position, entry in self.partial.items():
            if entry.kind in urgent_kinds:
                yield from ((position, part) for part in entry.missing)
        missing_positions = Intervals(self.known).minus(self.held)
        if urgent_kinds or len(self.partial) < PARTIAL_ENTRIES_MAX:
            for position in missing_positions:
                if position not in self.partial:
                    yield position, 0
        for position in sorted(self.partial):
            if self.partial[position].kind not in urgent_kinds:
                yield from ((position, part) for part in self.partial[position].missing)


class Collector:
    """Follows logs. Timers are `("follow", device)`."""

    def __init__(self, config: CollectorConfig) -> None:
        self._config = config
        self._timings = config.timings or Uniform(
            Timing(Tuning(), fetches_max=config.fetches_max, in_parts=config.in_parts)
        )
        self._progress: dict[str, LogProgress] = {}
        self._pending: dict[str, list[tuple[str, int, int]]] = {}
        """By observation id: source, position and size of the entries that wait for the sink. There are
        several if a sleeping birdhouse gave the observation to more than one mirror."""
        self._deliveries: DeliveryQueue[Observation] | None = None
        if config.deliver_to:
            self._deliveries = DeliveryQueue(config.deliver_to, lambda item: item)

    def partial_ids(self) -> list[str]:
        return [entry.id for progress in self._progress.values() for entry in progress.partial.values()]

    def on_start(self, ctx: Context, proxy: Proxy) -> None:
        if self._config.timings:
            self._trace_timings(ctx)
        for source in self._config.sources:
            stored_bounds = None
            if self._config.deliver_to:
                stored_bounds = ctx.store.get(_HELD + source.encode())
            bounds = msgspec.msgpack.decode(stored_bounds, type=tuple[int, ...]) if stored_bounds else ()
            self._progress[source] = LogProgress(bounds)
            self._progress[source].news_s = ctx.now
        for source in self._config.sources:
            self._follow(ctx, proxy, source)

    def on_follow_timer(self, ctx: Context, proxy: Proxy, source: str) -> None:
        """Request the head of the log and its missing entries again."""
        self._progress[source].retrying = False
        self._follow(ctx, proxy, source)
        self._fetch(ctx, proxy, source)

    def on_announced(self, ctx: Context, proxy: Proxy, source: str, payload: bytes) -> int:
        """Fetch the missing entries. Returns the response code, which is 2.04 once all are stored."""
        if source not in self._config.announced:
            return NOT_FOUND
        try:
            self._on_entry(ctx, source, Entry.decode(payload))
        except msgspec.DecodeError as error:
            ctx.emit(Malformed(f"{source}/{LOG}", str(error)))
            return BAD_REQUEST
        progress = self._progress[source]
        progress.news_s = ctx.now
        if progress.retrying:
            ctx.set_timer(("follow", source), 0.0)
        self._fetch(ctx, proxy, source)
        if self._deliveries and self._deliveries.pending_from(source_of(source)):
            return SERVICE_UNAVAILABLE  # fetched, but not yet stored by the sink
        if progress.fetching or progress.missing(at_most=1):
            return SERVICE_UNAVAILABLE
        return CHANGED

    def on_reply(self, ctx: Context, proxy: Proxy, reply: Reply) -> None:
        """Handle the response for the head of a log, an entry or a part."""
        # The path is `<source>/log`, optionally followed by `/<position>` or `/<position>/<part>`.
        source, _, *numbers = reply.path
        representation = reply.representation
        progress = self._progress[source]
        if not numbers:
            self._on_head(ctx, source, representation, reply.observed)
        else:
            position = int(numbers[0])
            part = int(numbers[1]) if len(numbers) > 1 else 0
            progress.fetching.discard((position, part))
            if position not in progress.held:
                may_continue = self._on_fetched(ctx, reply, position, part)
                if not may_continue:
                    self._retry_later(ctx, source)
                    return
        self._fetch(ctx, proxy, source)

    def on_kept(self, ctx: Context, proxy: Proxy, id_text: str) -> None:
        """Persist the position of an observation that the sink has confirmed."""
        for source, position, size_bytes in self._pending.pop(id_text, ()):
            assert self._deliveries is not None
            progress = self._progress[source]
            progress.pending_bytes -= size_bytes
            progress.kept.add(position)
            progress.kept.fill_gaps()
            ctx.store.put(_HELD + source.encode(), msgspec.msgpack.encode(progress.kept.bounds()))
            self._deliveries.on_kept(ctx, id_text)
            self._fetch(ctx, proxy, source)

    def on_busy(self, ctx: Context, busy: Busy) -> None:
        if self._deliveries:
            self._deliveries.on_busy(ctx, busy)

    def on_retry_timer(self, ctx: Context) -> None:
        if self._deliveries:
            self._deliveries.on_timer(ctx)

    def _trace_timings(self, ctx: Context) -> None:
        """Emit one `Tuned` event per window size. The event for the most common size lists no sources."""
        by_window: dict[int, list[str]] = {}
        for source in self._config.sources:
            window = self._timings.of_source(source).tuning.nstart
            by_window.setdefault(window, []).append(source)
        largest_group = max(by_window.values(), key=len, default=None)
        for window, sources in by_window.items():
            timeout_s = max(self._timings.of_source(source).tuning.ack_timeout_s for source in sources)
            listed_sources = () if sources is largest_group else tuple(sources)
            ctx.emit(Tuned(window, timeout_s, listed_sources))

    def _follow(self, ctx: Context, proxy: Proxy, source: str) -> None:
        if source not in self._config.standby:
            proxy.ask(ctx, LOCAL, (source, LOG), observe=self._config.observe)

    def _on_head(self, ctx: Context, source: str, representation: Representation, observed: bool) -> None:
        answered = representation.code in (CONTENT, VALID)
        if not answered:
            self._retry_later(ctx, source)
        elif not observed:
            # No notifications will follow, so poll again when this response expires.
            fresh_s = float(representation.max_age_s or 0)
            ctx.set_timer(("follow", source), max(self._config.poll_s_min, fresh_s))
        if answered and representation.payload:
            try:
                self._on_entry(ctx, source, Entry.decode(representation.payload))
            except msgspec.DecodeError as error:
                self._on_unreadable(ctx, source, str(error), representation.payload, position=None)

    def _on_fetched(self, ctx: Context, reply: Reply, position: int, part: int) -> bool:
        """Handle the response for a missing entry or part. Returns whether fetching may go on at once."""
        source = reply.path[0]
        response = reply.representation
        progress = self._progress[source]
        if response.code == NOT_FOUND:
            progress.hold(position)
            ctx.emit(Discarded(f"{source}/{LOG}/{position}", "gone"))
            return True
        if response.code != CONTENT:
            return False
        try:
            if self._timings.of_source(source).in_parts:
                entry = progress.add_part(position, part, response)
            else:
                entry = Entry.decode(response.payload)
            if entry is not None:
                self._on_entry(ctx, source, entry, position)
        except msgspec.DecodeError as error:
            self._on_unreadable(ctx, source, str(error), response.payload, position)
            progress.pause_until_s = ctx.now + self._config.retry_s
            return False
        return True

    def _retry_later(self, ctx: Context, source: str) -> None:
        config = self._config
        progress = self._progress[source]
        progress.retrying = True
        floor_s = max(config.retry_s, self._timings.of_source(source).tuning.ack_timeout_s)
        policy = RetryPolicy(floor_s=floor_s, ceiling_s=config.announced.get(source, floor_s))
        overdue_s = 0.0  # Without announcements, there may always be an entry that can still be on time.
        if source in config.announced:
            overdue_s = ctx.now - progress.news_s - config.deadline_s
        ctx.set_timer(("follow", source), retry_pause_s(ctx, policy, overdue_s))

    def _on_entry(self, ctx: Context, source: str, entry: Entry, position: int | None = None) -> None:
        """Process an entry (the head if `position` is None). Raises msgspec.DecodeError."""
        _check(source, entry, position)
        progress = self._progress[source]
        _, newest_position = progress.known
        if entry.position > newest_position:
            progress.known = (entry.oldest, entry.position)
        if entry.observation is None or entry.position in progress.held:
            return
        # Always accept a fetched entry, because it was requested while there was room.
        was_fetched = position is not None
        if was_fetched or (self._has_room(source) and progress.may_skip_ahead()):
            progress.hold(entry.position)
            self._deliver(ctx, source, entry.position, entry.observation)

    def _on_unreadable(
        self, ctx: Context, source: str, reason: str, payload: bytes, position: int | None
    ) -> None:
        """Report a malformed entry. Entries are immutable, so it is not fetched again."""
        ctx.emit(Malformed(f"{source}/{LOG}", reason))
        name = ""
        if position is not None:
            self._progress[source].hold(position)
            name = f"{UNREADABLE}{source}/{position}"
            if self._deliveries:
                size_bytes = 0
                self._pending[name] = [(source, position, size_bytes)]
        if self._deliveries:
            self._deliveries.report(ctx, name, f"{source}/{LOG}", reason, payload)

    def _has_room(self, source: str) -> bool:
        if self._deliveries is None:
            return True
        count = self._deliveries.pending_from(source_of(source))
        size_bytes = self._progress[source].pending_bytes
        return count < self._config.pending_max and size_bytes < self._config.pending_bytes

    def _deliver(self, ctx: Context, source: str, position: int, observation: Observation) -> None:
        id_text = str(observation.id)
        ctx.emit(Delivered(id_text))
        if self._deliveries:
            size_bytes = len(observation.payload)
            self._progress[source].pending_bytes += size_bytes
            self._pending.setdefault(id_text, []).append((source, position, size_bytes))
            self._deliveries.offer(ctx, observation, observation)

    def _fetch(self, ctx: Context, proxy: Proxy, source: str) -> None:
        progress = self._progress[source]
        if not self._has_room(source) or ctx.now < progress.pause_until_s:
            return
        timing = self._timings.of_source(source)
        free_slots = timing.fetches_max - len(progress.fetching)
        for position, part in progress.missing(max(0, free_slots), self._config.urgent_kinds):
            progress.fetching.add((position, part))
            path: tuple[str, ...] = (source, LOG, str(position))
            if timing.in_parts:
                path = (*path, str(part))
            proxy.ask(ctx, LOCAL, path)


def _check(source: str, entry: Entry, position: int | None) -> None:
    """Raises msgspec.DecodeError if the entry is invalid or has the wrong source or position."""
    if not 0 <= entry.oldest <= entry.position < POSITIONS_MAX:
        raise msgspec.DecodeError(f"invalid range of log positions: {entry.oldest} to {entry.position}")
    is_requested_entry = entry.position == position and entry.observation is not None
    if position is not None and not is_requested_entry:
        raise msgspec.DecodeError(
            f"expected entry {position} with an observation, got entry {entry.position}"
        )
    if entry.observation is not None and entry.observation.id.device != source_of(source):
        raise msgspec.DecodeError(f"observation {str(entry.observation.id)[:80]!r} is not from {source}")
