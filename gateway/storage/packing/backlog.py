"""Tracks the series that may need packing, and processes them round-robin.

A *series* is the readings of one device and kind. A *loose* reading has a key of its own, and a *packed* one
is a row of a compressed *block* (`gateway.storage.series`). A *window* is the range of keys that one step
packs (`moving`).

A `Script` is a generator that yields storage commands and receives their results (`gateway.storage.script`).
"""

from __future__ import annotations

from collections import Counter, OrderedDict

from gateway.storage.packing.merging import merge_blocks
from gateway.storage.packing.moving import Window, pack_window
from gateway.storage.retention.census import SlotVersion, series_in, slot_versions
from gateway.storage.retention.pages import READINGS, series_of
from gateway.storage.retention.slot_access import SlotAccess, Sweep
from gateway.storage.script import ROUTE_BY_KEY, Script
from gateway.storage.series.keys import PREFIX
from kv.client.directory import Directory
from kv.slots import slot_of

AGE_S = 3600.0
"""A reading stays loose until its event is this long ago."""
WASTED_BYTES_MAX = 180_000
"""The limit on a series' `Window.wasted_bytes`, after which its late readings wait for the next scan.

Without it, each late reading could cause a full block to be rewritten.
"""
HISTORY_KEYS = 10_000
"""A group's history is compacted each time that packing has deleted this many of its keys.

Otherwise its last 1000 revisions could hold half a million deleted keys, and a quiet store would keep them
forever.
"""


class Backlog:
    """The queue of series to pack.

    `scan` and `step` are scripts that raise `CommandFailed`. Only one script may run at a time.
    """

    def __init__(self, directory: Directory) -> None:
        self._directory = directory
        self._queue: OrderedDict[bytes, bytes] = OrderedDict()
        """By series, the key at which to continue."""
        self._late: dict[bytes, bytes] = {}
        """By series, the lowest key that was already old enough to pack when it was stored."""
        self._checked_to: dict[bytes, bytes] = {}
        """By series, the key before which all loose entries are unpackable, such as photographs."""
        self._settled: dict[int, SlotVersion] = {}
        """The slots that had no loose reading."""
        self._wasted_bytes = Counter[bytes]()
        self._history_keys = Counter[str]()

    def __bool__(self) -> bool:
        return bool(self._queue)

    def note(self, key: bytes, unix_s: float) -> bool:
        """Remember a new entry if it is already old, and return whether it is."""
        series = series_of(key)
        if not series.startswith(READINGS) or key >= _recent_from(series, unix_s):
            return False
        self._late[series] = min(key, self._late.get(series, key))
        return True

    def queue_noted(self) -> None:
        for series in list(self._late):
            if self._wasted_bytes[series] < WASTED_BYTES_MAX:
                self._enqueue(series)

    def scan(self, sweep: Sweep) -> Script[bool]:
        """Queue the series of all slots that have changed or have loose readings."""
        version_by_slot = yield from slot_versions(self._directory)
        versions = list(version_by_slot.items())
        sweep.rng.shuffle(versions)  # so that gateways seldom work on the same series
        self._wasted_bytes.clear()
        for number, version in versions:
            if self._settled.get(number) == version:
                continue
            slot = SlotAccess(sweep, version.group, number)
            loose_series = yield from series_in(slot, [READINGS])
            packed_series = yield from series_in(slot, [PREFIX + READINGS])
            for series in loose_series + packed_series:
                self._enqueue(series)
            if not loose_series:
                self._settled[number] = version
        return True

    def step(self, sweep: Sweep) -> Script[Window]:
        """Pack one window of the next series, or merge its blocks if it has no old reading left."""
        series, start = next(iter(self._queue.items()))
        self._queue.move_to_end(series)
        revision = yield (b"BH.REVISION", series), ROUTE_BY_KEY  # its redirect also updates the directory
        slot = SlotAccess(sweep, self._directory.group_of(slot_of(series)), slot_of(series))
        if self._history_keys[slot.group] >= HISTORY_KEYS:
            has_more = True
            while has_more:
                has_more = yield (b"BH.COMPACT", b"%d" % revision), slot.group
            del self._history_keys[slot.group]
            return Window(start)

        end = _recent_from(series, sweep.unix_s)
        window = yield from pack_window(slot, start, end, revision)
        self._queue[series] = window.end
        self._wasted_bytes[series] += window.wasted_bytes
        self._history_keys[slot.group] += window.packed
        if window.last_unpackable:
            self._checked_to[series] = window.last_unpackable + b"\0"  # the smallest key after it
        if window.end != end or window.packed:
            return window
        has_merged = yield from merge_blocks(slot, series)
        if not has_merged:  # nothing is left to pack or to merge
            del self._queue[series]
            if not self._queue:
                self._history_keys.clear()
        return window

    def _enqueue(self, series: bytes) -> None:
        first_unchecked = self._checked_to.get(series, series)
        queued_position = self._queue.get(series, first_unchecked)
        first_late = self._late.pop(series, first_unchecked)
        self._queue[series] = min(first_unchecked, queued_position, first_late)


def _recent_from(series: bytes, unix_s: float) -> bytes:
    """The key from which a series' readings are too young to pack."""
    return series + b"%013d" % max(0, unix_s - AGE_S)
