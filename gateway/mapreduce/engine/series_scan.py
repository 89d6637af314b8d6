"""Reads the loose and packed readings of all series that a job selects.

Asking for each series by itself would be slow for thousands of short ones. So the reader's requests are
answered from two skip scans (`kv.machine.series`), one of loose keys and one of blocks.

A stored reading is either *loose*, at its own key, or *packed*, as a row of a block
(`gateway.storage.series`). A `Script` yields a command and receives the store's reply
(`gateway.storage.script`).
"""

from __future__ import annotations

from collections import deque
from typing import Any

from gateway.mapreduce.inputs.key_ranges import KeyRanges
from gateway.storage.script import ROUTE_BY_KEY, Script
from gateway.storage.series.keys import PREFIX, end_of
from gateway.storage.series.reader import PAGE_KEYS, SeriesPage, SeriesReader
from kv.machine.series import series_of
from kv.slots import SLOTS, slot_of

Position = tuple[int, bytes]
"""A slot and a key, which is the order of the store."""
_END: Position = SLOTS, b""


class SeriesScan(SeriesReader):
    """Reads a range of slots forwards, at one revision. After a failure, give `cursor` to a new scan."""

    def __init__(self, ranges: KeyRanges, cursor: Position, last_slot: int, revision: int | None) -> None:
        super().__init__(revision)
        self.cursor = cursor
        self._ranges = ranges
        self._last_slot = last_slot
        self._loose = _ReadAhead(prefix=b"")
        self._packed = _ReadAhead(prefix=PREFIX)

    def next_page(self, before: bytes = b"") -> Script[SeriesPage | None]:
        """The next page that has a loose key or a block. Within one slot, `before` may end the scan."""
        while True:
            packed = yield from self._next_series(self._packed)
            loose = yield from self._next_series(self._loose)
            slot, series = min(packed, loose)
            if not series:
                return None
            start, end = self._ranges.bounds(series)
            # Move to the start of the series' range, but never backwards.
            self.cursor = max(self.cursor, (slot, start))
            _, start = self.cursor
            if before and start >= before:
                return None
            if start >= end:
                self.cursor = slot, end_of(series)
                continue
            if before:
                end = min(end, before)
            page = yield from self.page(start, end)
            self.cursor = slot, page.end
            if page.loose or page.stored_blocks:
                return page

    def _next_series(self, ahead: _ReadAhead) -> Script[Position]:
        _, cursor_key = self.cursor
        yield from self._seek(ahead, ahead.prefix + cursor_key)
        if not ahead.items:
            return _END
        (slot, key), _ = ahead.items[0]
        return slot, series_of(key).removeprefix(ahead.prefix)

    def _read_range(self, start: bytes, end: bytes, limit: int) -> Script[list[Any]]:
        ahead = self._packed if start.startswith(PREFIX) else self._loose
        yield from self._seek(ahead, start)
        slot, _ = self.cursor
        bound = (slot, end)
        keys, values = [], []
        for position, value in ahead.items:
            if position >= bound:
                break
            _, key = position
            keys.append(key)
            values.append(value)
        may_have_more = ahead.unread < bound
        return [keys, values, may_have_more]

    def _seek(self, ahead: _ReadAhead, key: bytes) -> Script[None]:
        """Drop the buffered items before `key` in the current slot, and fetch more if none are left."""
        cursor_slot, _ = self.cursor
        target = (cursor_slot, key)
        while True:
            ahead.drop_before(target)
            slot, start = max(ahead.unread, target)
            if ahead.items or slot > self._last_slot:
                return
            if slot_of(start) != slot:  # it has no hash tag, so the store would seek to another slot
                slot, start = max(ahead.unread, (slot, b""))
            slots = (slot, self._last_slot)
            packed = ahead is self._packed
            command = self._ranges.command(
                b"BH.READSERIES", slots, start, PAGE_KEYS, self.revision, packed=packed
            )
            self.revision, keys, values, more, next_key = yield command, ROUTE_BY_KEY
            ahead.items.extend(((slot_of(key), key), value) for key, value in zip(keys, values, strict=True))
            ahead.unread = (slot_of(next_key), next_key) if more else _END


class _ReadAhead:
    """The rest of a skip scan's last reply."""

    def __init__(self, prefix: bytes) -> None:
        self.prefix = prefix
        self.items: deque[tuple[Position, bytes]] = deque()
        self.unread: Position = 0, b""
        """Where the next request starts."""

    def drop_before(self, target: Position) -> None:
        while self.items:
            position, _ = self.items[0]
            if position >= target:
                return
            self.items.popleft()
