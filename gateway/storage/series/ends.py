"""Finds where a stored series ends, by bisecting the times in its keys.

The store lists keys only forwards, and a series may have millions. So the search alternates two steps: read a
page of keys, and if it is full, jump to the middle of the time that remains. An empty later half is dropped.

For example, a series has a reading each second from 0 to 999 s, and the search ends at 2,000 s. The first
page reaches 31 s. Nothing follows the middle, 1,015.5 s, which becomes the new end. The next middle is
523.25 s, so the search jumps to the reading at 524 s and reads the next page there.

A block's key begins with that of its last entry, so the same search works on blocks. Loose keys are always
searched first: an entry that is packed meanwhile is then found in its block.

A *loose* reading has a key of its own, and a *packed* one is a row of a compressed *block*
(`gateway.storage.series`). A `Script` is a generator that yields storage commands and receives their results
(`gateway.storage.script`).
"""

from __future__ import annotations

import re
from dataclasses import dataclass

import msgspec

from gateway.observations.readings import GAP_PAYLOAD
from gateway.storage.large_observations import stored_observation
from gateway.storage.script import Script
from gateway.storage.series.keys import PREFIX
from gateway.storage.series.keys import after as key_after
from gateway.storage.series.reader import SeriesReader, read_page

PAGE_KEYS = 32
_SCAN_KEYS = 256
_FIRST_SPAN_MS = 60_000
"""How far `reading_before` looks back at first. The span doubles until it holds a reading."""
END_MS = 10**13
"""Later than every `t_event`."""
OBSERVATION_KEY = re.compile(rb"(obs:\{[^{}]+\}:[^:]+:)(\d{13})\.(\d{3}):")
"""Its groups are the series' prefix, the seconds and the milliseconds."""


class Ends(msgspec.Struct, frozen=True, array_like=True):
    """A series' last key in the past, and its first and last key in the future. Empty if there is none."""

    last_past: bytes = b""
    first_future: bytes = b""
    last_future: bytes = b""


@dataclass(frozen=True)
class Series:
    """The observations whose keys start with `prefix`. The methods may raise DamagedBlock."""

    group: str
    slot: int
    prefix: bytes
    has_blocks: bool

    def ends(self, future_ms: int, known: Ends) -> Script[Ends]:
        """Find the ends, with the future beginning at `future_ms`.

        An earlier result `known` speeds this up.
        """
        boundary = self._key_at(future_ms)
        last = yield from self.last_key(END_MS, known.last_past)
        if last < boundary:
            return Ends(last_past=last)
        last_past = yield from self.last_key(future_ms, known.last_past)
        future = yield from self._read_keys(boundary, END_MS, count=1, packed=False)
        if self.has_blocks:
            page = yield from read_page(boundary, self._key_at(END_MS), has_blocks=True, limit=1)
            future += page.entries(1)
        return Ends(last_past=last_past, first_future=min(future, default=last), last_future=last)

    def last_key(self, end_ms: int, known: bytes = b"") -> Script[bytes]:
        """Find the last key before `end_ms`, or empty bytes. The search starts at `known` if possible."""
        last = b""
        if known:
            # Without its last byte, the bound lies before `known`, so that key can be found again.
            last = yield from self._last_key_after(known[:-1], end_ms)
        if not last:
            last = yield from self._last_key_after(self.prefix, end_ms)
        return last

    def reading_before(self, gap_key: bytes, first_ms: int) -> Script[tuple[bytes, bytes] | None]:
        """The key and value of the last reading from `first_ms` up to a gap record.

        Keys can only be read forwards, so ever longer spans are searched, the latest first.
        Invariant: there is no reading between `end` and `gap_key`.
        """
        end, span_ms = gap_key, _FIRST_SPAN_MS
        while end > self._key_at(first_ms):
            start = after = self._key_at(max(first_ms, time_ms(gap_key) - span_ms))
            reading = None
            while True:
                page = yield from read_page(after, end, has_blocks=self.has_blocks, limit=_SCAN_KEYS)
                entries = page.entries(_SCAN_KEYS)
                if not entries:
                    break
                for key, value in entries.items():
                    if not is_gap(value):
                        reading = key, value
                after = key_after(max(entries))
            if reading:
                return reading
            end, span_ms = start, span_ms * 2
        return None

    def rivals_of(self, key: bytes) -> Script[dict[bytes, bytes]]:
        """If `key` is an alternate key, the first page of the readings before it that have its time.

        Such keys end in a hash, so any of them may have arrived last.
        """
        parts = OBSERVATION_KEY.match(key)
        if parts is None or b":" not in key[parts.end() :]:
            return {}
        usual_key, _, _ = key.rpartition(b":")
        page = yield from read_page(usual_key, key, has_blocks=self.has_blocks, limit=_SCAN_KEYS)
        return page.entries(_SCAN_KEYS)

    def _last_key_after(self, after: bytes, end_ms: int) -> Script[bytes]:
        last = yield from self._search_last_key(after, end_ms, packed=False)
        if not self.has_blocks:
            return last
        last_packed = yield from self._search_last_key(last or after, end_ms, packed=True)
        last = max(last, last_packed)
        if end_ms < END_MS:  # a block may reach across that time
            end = self._key_at(end_ms)
            blocks = yield from SeriesReader().blocks_around([end])
            for block in blocks.values():
                earlier = block.between(last or after, end)
                if earlier:
                    last = earlier.key(-1)
        return last

    def _search_last_key(self, after: bytes, end_ms: int, *, packed: bool) -> Script[bytes]:
        """Find the last observation's key between `after` and `end_ms`, or empty bytes.

        Invariant: `last` is the greatest observation's key up to `after`, or empty if none has been read.
        Any better answer lies after `after` and before `end_ms`. Each round moves `after` forwards, and
        `end_ms` never grows. So `last` is the answer once no key is left between them.
        """
        last = b""
        while True:
            page = yield from self._read_keys(after, end_ms, PAGE_KEYS, packed=packed)
            if not page:
                return last
            after = page[-1]
            last = max(filter(OBSERVATION_KEY.match, page), default=last)  # users have keys there too
            may_jump = len(page) >= PAGE_KEYS and after == last  # a full page that ends with an observation
            if may_jump:
                last, end_ms = yield from self._jump_ahead(last, end_ms, packed=packed)
                after = last

    def _jump_ahead(self, last: bytes, end_ms: int, *, packed: bool) -> Script[tuple[bytes, int]]:
        """Halve the time from `last` to `end_ms` until its later half has an observation.

        Return that observation's key, or `last` if there is none, and the lowered `end_ms`.
        """
        while end_ms - time_ms(last) > 1:
            middle_ms = (time_ms(last) + end_ms) // 2
            later = yield from self._read_keys(self._key_at(middle_ms), end_ms, count=1, packed=packed)
            while later and not OBSERVATION_KEY.match(later[0]):  # skip a user's key
                later = yield from self._read_keys(later[0], end_ms, count=1, packed=packed)
            if later:
                return later[0], end_ms
            end_ms = middle_ms
        return last, end_ms

    def _read_keys(self, after: bytes, end_ms: int, count: int, *, packed: bool) -> Script[list[bytes]]:
        keys = yield from next_keys(self.group, self.slot, self.prefix, after, count, packed=packed)
        return [key for key in keys if key < self._key_at(end_ms)]

    def _key_at(self, at_ms: int) -> bytes:
        return self.prefix + b"%013d.%03d" % divmod(at_ms, 1000)


def is_gap(value: bytes | None) -> bool:
    """Whether a stored value is a gap record."""
    observation = stored_observation(value)
    return observation is not None and observation.payload == GAP_PAYLOAD


def time_ms(key: bytes) -> int:
    """The `t_event` in an observation's key, or 0 for another key."""
    parts = OBSERVATION_KEY.match(key)
    if parts is None:
        return 0
    _, seconds, milliseconds = parts.groups()
    return int(seconds + milliseconds)


def next_keys(
    group: str, slot: int, prefix: bytes, after: bytes, count: int, *, packed: bool = False
) -> Script[list[bytes]]:
    """Of the `count` keys of a slot that follow `after`, those that start with `prefix`.

    If `packed`, they are the keys of the last entry of each block.
    """
    if packed:
        blocks = yield from next_keys(group, slot, PREFIX + prefix, PREFIX + key_after(after), count)
        return [key.removeprefix(PREFIX).partition(b" ")[0] for key in blocks]
    keys = yield (b"BH.KEYS", b"%d" % slot, b"%d" % count, after), group
    return [key for key in keys if key.startswith(prefix)]
