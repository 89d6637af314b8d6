"""A birdhouse's CoAP resources, with support for ETag, Max-Age and Observe.

- `/log`: the newest `edge.caching.log.Entry`. Observers are notified of every new entry.
- `/log/<position>`: one immutable entry.
- `/log/<position>/<part>`: one part of that entry (`edge.caching.parts`).
- `/latest/<kind>`: the newest entry of that kind, in the form of `/log`.
- `/<kind>`: the payload of the latest observation of that kind. A photograph is a JPEG.

Paths may be prefixed with the device's name, as they are on a cache.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

import msgspec

from edge.caching.log import INLINE_BYTES_MAX, Entry, Log
from edge.caching.parts import continues_entry, part_count, part_of
from edge.caching.timing import Timing, Timings
from edge.caching.transfers import Transfers
from edge.coap.messages import (
    CONTENT,
    ENDPOINT,
    JPEG,
    NOT_FOUND,
    OCTET_STREAM,
    VALID,
    Path,
    Representation,
    Respond,
    Tuning,
    code_text,
)
from edge.coap.packets import BLOCK_BYTES
from edge.events import Evicted, OriginServed
from edge.observation import Observation
from edge.queues.device_queue import QUEUE_BYTES
from underlay.messages import Message
from underlay.node import Context

LOG = "log"
LATEST = "latest"
ENTRY_MAX_AGE_S = 3600
"""Max-Age of `/log/<position>`. It can be long because entries never change."""


class OriginConfig(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Origin server settings."""

    max_age_s: Mapping[str, int]
    """Freshness lifetime of the latest observation, by kind."""
    log_bytes: int = QUEUE_BYTES
    """Limit on payload bytes in the log. The oldest entries are evicted first."""
    tuning: Tuning = Tuning()
    durable_log: bool = False
    """Write the log to the device's store, so that it survives a restart."""
    timings: Timings | None = None
    """Replaces `tuning` with that of each client's leg."""
    head_max_age_s: int | None = None
    """Freshness lifetime of `/log`. Default: the shortest of `max_age_s`."""
    part_bytes: int = BLOCK_BYTES
    gaps_s: Mapping[str, float] = {}
    """By kind, the shortest time between two observations. `/latest/<kind>` is fresh until the next can come,
    but for at least a second. For other kinds, `max_age_s` applies."""
    urgent_kinds: frozenset[str] = frozenset()


class Committed(Message, frozen=True, array_like=True, tag=2):
    """Tells the origin's own node that an observation is on its disk."""

    transport = "local"
    id: str
    mirrored: bool = False


class Origin:
    """A device's resources and their observers.

    Only a mirror, which serves another device's observations, passes a `feed`.
    """

    def __init__(self, config: OriginConfig, feed: str = "") -> None:
        self.feed = feed
        self._config = config
        key_prefix = f"{feed}/".encode() if feed else b""
        self._log = Log(config.log_bytes, config.durable_log, key_prefix, config.urgent_kinds)
        self._transfers = Transfers()
        self._latest: dict[str, tuple[Observation, int]] = {}
        self._observers: dict[int, tuple[Path, Tuning]] = {}

    def on_start(self, ctx: Context) -> None:
        self.feed = self.feed or ctx.device
        self._log.open(ctx.store)
        self._latest = {observation.kind: (observation, position) for position, observation in self._log}

    def newest(self) -> Entry | None:
        return self._log.newest()

    def logged_ids(self) -> Iterator[str]:
        return (str(observation.id) for _, observation in self._log)

    def leaving_ids(self) -> Iterator[str]:
        return (str(observation.id) for observation, _ in self._log.leaving.values())

    def paths(self) -> list[Path]:
        """The paths listed in resource discovery."""
        return [(name,) for name in (LOG, *self._config.max_age_s)]

    def has(self, path: Path) -> bool:
        """Whether this origin handles `path`, given without the device's name."""
        if not path:
            return False
        resource = path[0]
        if resource == LATEST and path[-1] in self._config.max_age_s:
            return True
        return resource == LOG or resource in self._config.max_age_s

    def on_observed(self, ctx: Context, observation: Observation, unused: int | None = None) -> None:
        """Log a new observation and notify the observers. `unused` is passed to `Log.append`."""
        position = self._log.append(ctx.store, observation, unused, self._transfers.in_flight(ctx.now))
        if self._config.durable_log:
            ctx.when_durable(Committed(str(observation.id), mirrored=self.feed != ctx.device))
        for oldest in self._log.evicted:
            ctx.emit(Evicted(str(oldest.id)))
        self._latest[observation.kind] = (observation, position)
        for exchange, (path, tuning) in self._observers.items():
            if path in ((LOG,), (observation.kind,)):
                ctx.send(
                    ENDPOINT, Respond(exchange, self._represent(path, ctx.now), observed=True, tuning=tuning)
                )

    def ask(
        self, ctx: Context, exchange: int, path: Path, etags: tuple[bytes, ...], observe: bool, peer: str = ""
    ) -> bool:
        """Answer a request for `path`, given without the device's name. Returns whether `peer` observes."""
        timings = self._config.timings
        timing = timings.of_client(peer) if timings else Timing(self._config.tuning)
        tuning = timing.tuning
        response = self._represent(path, ctx.now)
        # Only `/log` and `/<kind>` can be observed, because entries and parts never change.
        observed = observe and len(path) == 1 and response.code == CONTENT
        if observed:
            self._observers[exchange] = path, tuning
        if response.code == CONTENT and response.etag in etags:
            response = Representation(VALID, etag=response.etag, max_age_s=response.max_age_s)
        # The trace counts an entry once, at its part 0. Later parts only update its transfer.
        full_path = (self.feed, *path)
        if not continues_entry(full_path):
            ctx.emit(OriginServed("/".join(full_path), code_text(response.code)))
        elif response.code != NOT_FOUND:
            _, position, part = path
            self._on_part_served(int(position), int(part), until_s=ctx.now + timing.patience_s)
        ctx.send(ENDPOINT, Respond(exchange, response, observed, tuning))
        return observed

    def withdraw(self, exchange: int) -> None:
        """Remove an observer."""
        self._observers.pop(exchange, None)

    def _on_part_served(self, position: int, part: int, until_s: float) -> None:
        entry = self._log.at(position)
        if entry and entry.observation:
            parts = part_count(entry.observation, self._config.part_bytes)
            self._transfers.on_served(position, part=part, parts=parts, until_s=until_s)

    def _represent(self, path: Path, now_s: float) -> Representation:
        """The resource at a path: the log's head, an entry, a part of one, or the latest of a kind."""
        match path:
            case ("log",):
                newest = self._log.newest()
                # ETags are positions plus one, so that 0 can stand for the empty log.
                if newest:
                    payload = newest.encode()
                    etag = _etag(newest.position + 1)
                else:
                    payload = b""
                    etag = _etag(0)
                max_age_s = self._config.head_max_age_s or min(self._config.max_age_s.values())
                return Representation(CONTENT, payload, etag, max_age_s, OCTET_STREAM)
            case ("log", position_text) if _is_number(position_text):
                entry = self._log.at(int(position_text))
                if entry is not None:
                    etag = _etag(entry.position + 1)
                    return Representation(CONTENT, entry.encode(), etag, ENTRY_MAX_AGE_S, OCTET_STREAM)
            case ("log", position_text, part_text) if _is_number(position_text) and _is_number(part_text):
                entry = self._log.at(int(position_text))
                if entry is None or entry.observation is None:
                    return Representation(NOT_FOUND)
                part = part_of(entry, int(part_text), self._config.part_bytes)
                if part:
                    # The ETag comes from the sequence number, not from the position. Parts of two entries are
                    # then never joined, even if a position is reused.
                    etag = _etag(entry.observation.id.sequence + 1)
                    return Representation(CONTENT, part, etag, ENTRY_MAX_AGE_S, OCTET_STREAM)
            case ("latest", kind) if kind in self._latest:
                return self._latest_entry(kind, now_s)
            case (kind,) if kind in self._latest:
                observation, position = self._latest[kind]
                content_format = JPEG if kind == "photograph" else OCTET_STREAM
                max_age_s = self._config.max_age_s[kind]
                etag = _etag(position + 1)
                return Representation(CONTENT, observation.payload, etag, max_age_s, content_format)
        return Representation(NOT_FOUND)

    def _latest_entry(self, kind: str, now_s: float) -> Representation:
        observation, position = self._latest[kind]
        inline = observation if len(observation.payload) <= INLINE_BYTES_MAX else None
        max_age_s = self._config.max_age_s[kind]
        if kind in self._config.gaps_s:
            age_s = max(0.0, now_s - observation.t_gen)
            max_age_s = max(1, int(self._config.gaps_s[kind] - age_s))
        entry = Entry(position, oldest=position, observation=inline)
        return Representation(CONTENT, entry.encode(), _etag(position + 1), max_age_s, OCTET_STREAM)


def _etag(number: int) -> bytes:
    size_bytes = (number.bit_length() + 7) // 8
    return number.to_bytes(max(1, size_bytes))


def _is_number(segment: str) -> bool:
    """Whether a path segment is a decimal number no longer than the largest of 64 bits."""
    return segment.isascii() and segment.isdecimal() and len(segment) <= 20
