"""Thumbnails: orientation, limits and the cache."""

import asyncio
import threading
from io import BytesIO

import pytest
from PIL import ExifTags, Image

from edge.observation import Observation, ObservationId
from gateway.ingest.http.errors import Problem
from gateway.ingest.http.views import thumbnails
from gateway.ingest.http.views.thumbnails import Thumbnails, make_thumbnail
from gateway.messages import Fetch
from gateway.storage.series.reader import SeriesPage


def picture(size=(64, 32), mode="RGB", file_type="JPEG", **options):
    """Its left half is white."""
    image, file = Image.new("L", size), BytesIO()
    image.paste(255, (0, 0, size[0] // 2, size[1]))
    image.convert(mode).save(file, file_type, **options)
    return file.getvalue()


def picture_with_false_size(side_px, **options):
    return picture(**options).replace(b"\x08\x00\x20\x00\x40", b"\x08" + 2 * side_px.to_bytes(2))


def with_scans(count):
    head, marker, last_scan = picture(progressive=True)[:-2].rpartition(b"\xff\xda")
    return head + count * (marker + last_scan) + b"\xff\xd9"


@pytest.mark.parametrize("mode", ["RGB", "L", "CMYK"])
@pytest.mark.parametrize("progressive", [False, True])
def test_a_thumbnail_is_small_upright_and_has_no_metadata(mode, progressive):
    exif = Image.Exif()
    exif[ExifTags.Base.Orientation] = 6  # the left edge is the top
    exif[ExifTags.Base.Artist] = "private"
    jpeg = make_thumbnail(picture((1000, 500), mode, exif=exif, comment="private", progressive=progressive))
    image = Image.open(BytesIO(jpeg)).convert("L")
    assert image.size == (240, 480)
    assert (image.getpixel((120, 100)), image.getpixel((120, 380))) == (255, 0)
    assert b"private" not in jpeg


@pytest.mark.parametrize(
    ("data", "is_decoded"),
    [
        pytest.param(b"\xff\xd8", False, id="only a start"),
        pytest.param(picture()[:-20], False, id="truncated"),
        pytest.param(picture(file_type="PNG"), False, id="another format"),
        pytest.param(picture_with_false_size(5000), True, id="25 megapixels"),
        pytest.param(picture_with_false_size(5000, progressive=True), False, id="25 megapixels, progressive"),
        pytest.param(picture_with_false_size(9000), False, id="81 megapixels"),
        pytest.param(with_scans(5), True, id="a few scans"),
        pytest.param(with_scans(100), False, id="too many scans"),
    ],
)
def test_limits(data, is_decoded):
    assert bool(make_thumbnail(data)) == is_decoded


class Node:
    def __init__(self):
        self.payloads = {key: key * 10_000 for key in (b"a", b"b", b"c", b"d")}
        self.fetched = b""

    async def ask(self, question):
        stored = {
            key: Observation(ObservationId("nest", 1), "photograph", 0.0, 0.0, payload)
            for key, payload in self.payloads.items()
        }
        if isinstance(question, Fetch):
            self.fetched += question.key
            return stored.get(question.key)
        loose = {key: value.encode() for key, value in stored.items() if key == question.start}
        return SeriesPage(question.start, question.end, loose, {})


def test_the_cache_is_bounded_and_follows_the_store(monkeypatch):
    monkeypatch.setattr(thumbnails, "make_thumbnail", lambda jpeg: jpeg)

    async def scenario():
        node = Node()
        cache = Thumbnails(node, cache_bytes=25_000)
        for key in b"a b a c a b".split():
            assert await cache.get(key) == node.payloads[key]
        assert node.fetched == b"abcb"
        node.payloads = {b"a": b"replaced"}
        assert await cache.get(b"a") == b"replaced"
        with pytest.raises(Problem, match="no such picture"):
            await cache.get(b"b")

    asyncio.run(scenario())


def test_a_slow_picture_leaves_the_loop_free_and_holds_back_further_fetches(monkeypatch):
    released = threading.Event()
    monkeypatch.setattr(thumbnails, "make_thumbnail", lambda jpeg: released.wait(20) and jpeg)

    async def scenario():
        node = Node()
        requests = asyncio.gather(*map(Thumbnails(node).get, node.payloads))
        await asyncio.sleep(0)
        assert node.fetched == b"ab"
        released.set()
        assert await requests == list(node.payloads.values())

    asyncio.run(scenario())
