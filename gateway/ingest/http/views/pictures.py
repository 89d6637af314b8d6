"""Lists a device's stored pictures. The chunks of large ones are not read."""

from __future__ import annotations

import re
from operator import attrgetter

from edge.observation import series_prefix
from gateway.ingest.http.answers import Picture, PicturePage
from gateway.ingest.http.clients.node_client import NodeClient
from gateway.ingest.http.errors import Problem
from gateway.messages import Latest, StoredRange, StoredSeries, TimeRange
from gateway.observations.readings import JPEG_START
from gateway.storage.large_observations import Manifest, stored_observation
from gateway.storage.series.keys import ENTRY_KEY
from gateway.storage.series.listing import SeriesList
from gateway.storage.series.reader import SeriesPage

READS_MAX = 200
"""After this many reads of the store, a page ends early, so that its request does not time out."""
_CURSOR = re.compile(r"(\d{13}\.[0-9a-f:]+),(.+)")


def may_be_picture(latest: Latest) -> bool:
    """Whether an observation may be a picture.

    The registry does not keep large payloads, so each of those may be one.
    """
    return not latest.payload or latest.payload.startswith(JPEG_START)


async def stored_kinds(node: NodeClient, device: str) -> list[str]:
    """Return all of the device's kinds. Any may have pictures, whatever its latest observation is."""
    stored: SeriesList = await node.ask(StoredSeries(device))
    return [series.kind for series in stored.series]


async def list_pictures(node: NodeClient, ranges: list[TimeRange], *, limit: int, after: str) -> PicturePage:
    """One page of the pictures of several kinds, merged by time.

    The kind that lags behind is always read next. So years of temperatures are searched only as far as the
    page reaches, and a search that takes long can end at a point up to which the list is complete.
    """
    if after and not _CURSOR.fullmatch(after):
        raise Problem(422, "after must be the `next` of a page of pictures", where="after")
    searches = [_Search(wanted, after) for wanted in ranges]
    pictures: dict[str, Picture] = {}
    following = None
    reads = 0
    while unfinished := [search for search in searches if not search.is_finished]:
        last = min(unfinished, key=attrgetter("reached"))
        # One extra picture shows whether another page follows.
        is_full = sum(cursor <= last.reached for cursor in pictures) > limit
        is_overdue = reads >= READS_MAX and last.reached > after
        if is_full or is_overdue:
            following = last.reached
            break
        pictures |= await last.read(node)
        reads += 1
    cursors = sorted(cursor for cursor in pictures if following is None or cursor <= following)
    if len(cursors) > limit:
        following = cursors[limit - 1]
    return PicturePage([pictures[cursor] for cursor in cursors[:limit]], following)


class _Search:
    """Reads one kind. A *cursor* is a key's time and number, and then the kind. It orders the pictures."""

    def __init__(self, wanted: TimeRange, after: str) -> None:
        self.reached = after
        """All pictures of this kind up to this cursor have been read."""
        self._kind = wanted.kind
        self._series = series_prefix(wanted.device, wanted.kind)
        self._start, self._end = wanted.key_range()
        if after:
            position, _, kind = after.partition(",")
            self._start = self._series + position.encode()
            # At the cursor's own position, the kinds up to the cursor's kind are already listed.
            if wanted.kind <= kind:
                self._start += b"\0"  # the next possible key

    @property
    def is_finished(self) -> bool:
        return self._start >= self._end

    async def read(self, node: NodeClient) -> dict[str, Picture]:
        """Read a page of the store, and return its pictures by cursor."""
        page: SeriesPage = await node.ask(StoredRange(self._start, self._end))
        self._start = page.end
        entries = {key: value for key, value in page.loose.items() if ENTRY_KEY.fullmatch(key)}
        read_keys = list(entries)
        for block in page.blocks():
            read_keys.append(block.key(-1))
            if any(shape.head.startswith(JPEG_START) for shape in block.shape.values):
                entries |= block.entries()
        if read_keys:
            self.reached = self._cursor(max(read_keys))
        pictures = {}
        for key, value in entries.items():
            picture = _picture(key, value)
            if picture:
                pictures[self._cursor(key)] = picture
        return pictures

    def _cursor(self, key: bytes) -> str:
        return f"{key.removeprefix(self._series).decode()},{self._kind}"


def _picture(key: bytes, value: bytes) -> Picture | None:
    manifest = Manifest.parse(value)
    if manifest:
        large = manifest.observation
        return Picture(key.decode(), large.kind, large.t_event, manifest.payload_bytes)
    small = stored_observation(value)
    if small is None or not small.payload.startswith(JPEG_START):
        return None
    return Picture(key.decode(), small.kind, small.t_event, len(small.payload))
