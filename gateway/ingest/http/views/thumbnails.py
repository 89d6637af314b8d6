"""Makes thumbnails on request, and caches them. A picture is untrusted input."""

from __future__ import annotations

import asyncio
from collections import OrderedDict
from concurrent.futures import ThreadPoolExecutor
from io import BytesIO
from math import ceil
from typing import TYPE_CHECKING, NamedTuple

from edge.observation import Observation
from gateway.ingest.http.clients.node_client import NodeClient
from gateway.ingest.http.errors import Problem
from gateway.messages import Fetch, StoredRange
from gateway.storage.large_observations import stored_fingerprint
from gateway.storage.series.reader import SeriesPage

if TYPE_CHECKING:
    from PIL.JpegImagePlugin import JpegImageFile

SIDE_PX = 480
PIXELS_MAX = 80_000_000
BUFFER_BYTES_MAX = 128 << 20
SCANS_MAX = 100
"""Each scan of a progressive file is a pass over the whole picture. Usual files have about ten."""
PICTURES_MAX = 2
"""Whole pictures in memory: one is fetched while the other is decoded."""
CACHE_BYTES_MAX = 32 << 20
_ENTRY_BYTES = 512
"""An allowance for the key and objects of a cache entry."""
_START_OF_SCAN = b"\xff\xda"


class _Cached(NamedTuple):
    fingerprint: bytes
    jpeg: bytes


class Thumbnails:
    """A least-recently-used cache in memory.

    Retention, another gateway or a Redis client can delete a picture without telling this process. So every
    hit is compared with the fingerprint in the store, which does not need the picture's chunks.
    """

    def __init__(self, node: NodeClient, *, cache_bytes: int = CACHE_BYTES_MAX) -> None:
        self._node = node
        self._cache: OrderedDict[bytes, _Cached] = OrderedDict()
        self._free_bytes = cache_bytes
        self._making = asyncio.Semaphore(PICTURES_MAX)
        self._decoder = ThreadPoolExecutor(1, "thumbnails")

    async def get(self, key: bytes) -> bytes:
        """The result of `make_thumbnail` for a storage key. Raises Problem if there is no such key."""
        cached = self._cache.get(key)
        if cached is None or cached.fingerprint != await self._stored_fingerprint(key):
            self._drop(key)
            cached = await self._make(key)
        # Insert the entry again, as the most recently used. Then evict the oldest until all fit.
        self._drop(key)
        self._cache[key] = cached
        self._free_bytes -= _ENTRY_BYTES + len(cached.jpeg)
        while self._free_bytes < 0:
            oldest_key = next(iter(self._cache))
            self._drop(oldest_key)
        return cached.jpeg

    async def _stored_fingerprint(self, key: bytes) -> bytes:
        page: SeriesPage = await self._node.ask(StoredRange(key, key + b"\0"))  # only this key
        return stored_fingerprint(page.entries(1).get(key))

    async def _make(self, key: bytes) -> _Cached:
        async with self._making:
            picture: Observation | None = await self._node.ask(Fetch(key))
            if picture is None:
                raise Problem(404, "there is no such picture, or it is not stored yet")
            return await asyncio.get_running_loop().run_in_executor(
                self._decoder, lambda: _Cached(picture.fingerprint(), make_thumbnail(picture.payload))
            )

    def _drop(self, key: bytes) -> None:
        cached = self._cache.pop(key, None)
        if cached:
            self._free_bytes += _ENTRY_BYTES + len(cached.jpeg)


def make_thumbnail(jpeg: bytes) -> bytes:
    """A small, upright JPEG without metadata. It is empty if the input is broken or exceeds a limit."""
    from PIL import ImageOps, JpegImagePlugin  # noqa: PLC0415 (most gateways never need Pillow's memory)

    source = BytesIO(jpeg)
    thumbnail = BytesIO()
    try:
        with JpegImagePlugin.JpegImageFile(source) as image:
            if not _is_within_limits(image, jpeg, header_end=source.tell()):
                return b""
            scale = SIDE_PX / max(image.size)
            image.draft("RGB", (ceil(image.width * scale), ceil(image.height * scale)))
            image.thumbnail((SIDE_PX, SIDE_PX))
            ImageOps.exif_transpose(image).convert("RGB").save(thumbnail, "JPEG", comment=b"")
    except Exception:  # Pillow raises many types for damaged files
        return b""
    return thumbnail.getvalue()


def _is_within_limits(image: JpegImageFile, jpeg: bytes, *, header_end: int) -> bool:
    """Whether decoding stays within the limits on time and memory.

    The headers end at `header_end`, with the header of the first scan (ITU-T T.81, B.2.3).

    A usual file has one scan with all components, and is scaled down while it is decoded. With several
    scans, libjpeg first buffers two bytes for every sample of the full picture.
    """
    pixels = image.width * image.height
    components = len(image.getbands())
    predictor = jpeg[header_end - 3]
    is_lossless = predictor != 0  # libjpeg cannot scale such a file
    if pixels > PIXELS_MAX or is_lossless:
        return False
    # Build the start of a scan header that lists all components, and compare the first scan's with it.
    length = 6 + 2 * components  # six fixed bytes, and two for each component
    complete_scan = _START_OF_SCAN + bytes([0, length, components])
    scan_start = header_end - length - len(_START_OF_SCAN)
    has_one_scan = jpeg.startswith(complete_scan, scan_start) and "progressive" not in image.info
    if has_one_scan:
        return True
    buffer_bytes = 2 * components * pixels
    return buffer_bytes <= BUFFER_BYTES_MAX and jpeg.count(_START_OF_SCAN, header_end) < SCANS_MAX
