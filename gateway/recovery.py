"""Finds each series' newest observation in the storage tier, and adds it to the registry.

A gateway needs this once if its disk is new, and regularly if imports or other gateways also write there.
The cost follows the number of series, not their length: only slots whose key count has changed are visited,
and the end of a series is found by bisecting its times.
"""

from __future__ import annotations

import re

from edge.observation import Observation
from gateway.large_observations import Manifest, stored_observation
from gateway.registry import Registry
from gateway.store_script import Script, run_script
from kv.client import Client
from kv.slots import SLOTS
from underlay.node import Context, Timer
from underlay.support.bounded import BoundedMap

RECOVER: Timer = "recover"
RETRY_S = 1.0
PAUSE_S_MIN, PAUSE_S_MAX = 3.0, 60.0
PAUSE_S_PER_SERIES = 0.02
"""A round that visited many series is followed by a longer pause, which limits the load on the store."""
FULL_ROUNDS = 20
"""All slots are visited this often, because deletions can hide new keys from a count."""
PAGE_KEYS = 32
SERIES_MAX = 100_000
_WINDOW_SLOTS = 2048
_END_MS = 10**13
_KEY = re.compile(rb"(obs:\{[^{}]+\}:[^:]+:)(\d{13})\.(\d{3}):")
_COMPLETE = b"n:registry-complete"
"""Present once the registry includes what was stored before it began."""


class Recovery:
    """Searches the tier once in the life of a gateway's disk, or again and again if `follow`."""

    def __init__(self, client: Client[Context], registry: Registry, *, follow: bool = False) -> None:
        self._client = client
        self._registry = registry
        self._follow = follow
        self._counts: dict[int, int] = {}
        """The number of keys in each slot at its last visit."""
        self._newest = BoundedMap[bytes, bytes](SERIES_MAX)
        """The last key of each series, by its prefix."""
        self._found: list[tuple[Observation, bytes, int]] = []
        """With their keys and sizes."""
        self._rounds = 0
        self._visited = 0

    def run(self, ctx: Context) -> None:
        """Call at the start, and when the timer `RECOVER` fires."""
        if self._follow or ctx.store.get(_COMPLETE) is None:
            self._visited = 0
            self._rounds += 1
            if self._rounds % FULL_ROUNDS == 0:
                self._counts.clear()
            run_script(ctx, self._client, self._search(), self._on_searched)

    def _on_searched(self, ctx: Context, slots: int | None) -> None:
        for observation, key, size_bytes in self._found:
            self._registry.found(observation, key, ctx.now, ctx.unix_now, size_bytes)
        self._found.clear()
        if slots != SLOTS:
            ctx.set_timer(RECOVER, RETRY_S)
        elif self._follow:
            ctx.set_timer(RECOVER, min(PAUSE_S_MAX, max(PAUSE_S_MIN, PAUSE_S_PER_SERIES * self._visited)))
        else:
            ctx.store.put(_COMPLETE, b"1")

    def _search(self) -> Script[int]:
        """Return the number of slots that the groups serve. It differs from `SLOTS` while some move."""
        yield (b"EXISTS", b""), ""  # any read fills the client's directory
        served = 0
        for group in list(self._client.directory.groups):
            for first in range(0, SLOTS, _WINDOW_SLOTS):
                command = b"BH.SLOTS", b"%d" % first, b"%d" % (first + _WINDOW_SLOTS - 1)
                _, ends, slots, counts = yield command, group
                served += sum(ends[1::2]) - sum(ends[::2]) + len(ends) // 2
                for slot, count in zip(slots, counts, strict=True):
                    if self._counts.get(slot) != count:
                        yield from self._visit(group, slot)
                        self._counts[slot] = count
        return served

    def _visit(self, group: str, slot: int) -> Script[None]:
        after = b"obs:{"
        while keys := (yield from _keys(group, slot, b"obs:{", after, 1)):
            after = keys[0]
            if parts := _KEY.match(after):  # users have keys there too
                self._visited += 1
                prefix = parts[1]
                known = self._newest.get(prefix, b"")
                last = yield from _last_key(group, slot, prefix, max(after, known))
                if last != known:
                    self._take(last, (yield (b"GET", last), ""))
                    self._newest.put(prefix, last)
                after = prefix + b"\xff"

    def _take(self, key: bytes, value: bytes | None) -> None:
        manifest = Manifest.parse(value)
        observation = manifest.observation if manifest else stored_observation(value)
        if observation is not None and key.startswith(observation.key()):
            # The length of a long payload takes up to three more bytes in msgpack.
            chunked = manifest.payload_bytes + (3 if manifest.payload_bytes >> 16 else 1) if manifest else 0
            self._found.append((observation, key, len(observation.encode()) + chunked))


def _keys(group: str, slot: int, prefix: bytes, after: bytes, count: int) -> Script[list[bytes]]:
    keys = yield (b"BH.KEYS", b"%d" % slot, b"%d" % count, after), group
    return [key for key in keys if key.startswith(prefix)]


def _last_key(group: str, slot: int, prefix: bytes, last: bytes) -> Script[bytes]:
    """Return the last key of the series that includes the key `last`."""
    after, end_ms = last, _END_MS
    while page := (yield from _keys(group, slot, prefix, after, PAGE_KEYS)):
        after = page[-1]
        last = max(filter(_KEY.match, page), default=last)
        parts = _KEY.match(after)
        while parts and len(page) == PAGE_KEYS and end_ms - (time_ms := int(parts[2] + parts[3])) > 1:
            middle_ms = (time_ms + end_ms) // 2
            later = yield from _keys(group, slot, prefix, prefix + b"%013d.%03d" % divmod(middle_ms, 1000), 1)
            if later and _KEY.match(later[0]):
                after = last = later[0]
                break
            end_ms = middle_ms
    return last
