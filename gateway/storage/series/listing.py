"""Lists the series that the store has.

A gateway's registry cannot replace this. It follows the store with a delay, and its size is limited.

Loose keys are always searched before blocks, so a series that is packed meanwhile cannot be missed.
"""

from __future__ import annotations

import msgspec

from gateway.storage.script import ROUTE_BY_KEY, Script
from gateway.storage.series.ends import next_keys
from gateway.storage.series.keys import PREFIX, SERIES, end_of
from gateway.storage.slots import visit_slots
from kv.client.directory import Directory

PAGE_SLOTS = 64
_READINGS = b"obs:{"


class SeriesName(msgspec.Struct, frozen=True, order=True):
    """Names the readings of one device and kind."""

    device: str
    kind: str

    @staticmethod
    def of(series: bytes) -> SeriesName:
        """Parse the prefix of a series' keys."""
        device, _, kind = series.removeprefix(_READINGS).decode(errors="replace").partition("}:")
        return SeriesName(device, kind.removesuffix(":"))


class SeriesList(msgspec.Struct, frozen=True):
    """Pass `next` as `start` to get the following page, even if this one is empty; null on the last page."""

    series: list[SeriesName]
    next: int | None = None


def device_prefix(device: str) -> bytes:
    return _READINGS + device.encode() + b"}:"


def series_of_device(device: str) -> Script[SeriesList]:
    names = []
    start = b""
    while series := (yield from next_series(device_prefix(device), start)):
        names.append(SeriesName.of(series))
        start = end_of(series)
    return SeriesList(names)


def series_page(directory: Directory, first_slot: int) -> Script[SeriesList]:
    """List the series of some slots. Raises `SlotsMissing`."""
    names: set[SeriesName] = set()

    def visit(group: str, slot: int) -> Script[None]:
        for space in (b"", PREFIX):
            after = space + _READINGS
            while keys := (yield from next_keys(group, slot, space + _READINGS, after, 1)):
                after = keys[0]
                series = SERIES.match(after, len(space))
                if series:  # users have keys there too
                    names.add(SeriesName.of(series[0]))
                    after = space + series[0] + b"\xff"

    next_slot = yield from visit_slots(directory, first_slot, PAGE_SLOTS, visit)
    return SeriesList(sorted(names), next_slot)


def next_series(prefix: bytes, start: bytes) -> Script[bytes]:
    """Return the first series of one device that has `prefix` and a key from `start` on, or `b""`."""
    candidates = []
    for space in (b"", PREFIX):
        cursor = space + max(prefix, start)
        end = end_of(space + prefix)
        while cursor < end:
            _, keys, _, _ = yield (b"BH.RANGE", cursor, end, b"1"), ROUTE_BY_KEY
            if not keys:
                break
            series = SERIES.match(keys[0], len(space))
            if series:
                candidates.append(series[0])
                break
            # This key belongs to no series. Adding a zero byte gives the next possible key.
            cursor = keys[0] + b"\0"
    return min(candidates, default=b"")
