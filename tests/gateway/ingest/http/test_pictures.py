"""Series and pictures are listed from the store alone."""

import asyncio
from functools import partial
from random import Random

import pytest
from msgspec.structs import replace

from gateway.ingest.http.views import pictures
from gateway.messages import TimeRange
from gateway.storage.script import SlotsMissing
from gateway.storage.series import listing
from gateway.storage.series.codec import encode_blocks
from gateway.storage.series.listing import SeriesName
from gateway.storage.series.reader import read_page
from gateway.storage.slots import WINDOW_SLOTS, visit_slots
from tests.gateway.interleaving import block_of, reading
from tests.gateway.scripted_tier import ScriptedTier

KINDS = ("a", "a-2", "b")


class Node:
    """Answers with small pages."""

    def __init__(self, tier):
        self.tier = tier

    async def ask(self, wanted):
        return self.tier.result(read_page(wanted.start, wanted.end, has_blocks=True, limit=2))


def store(tier, rows, *, packed):
    values = encode_blocks(block_of(*rows)) if packed else {row.key(): row.encode() for row in rows}
    for key, value in values.items():
        tier.do(b"SET", key, value)


@pytest.mark.parametrize("limit", [1, 3, 100])
@pytest.mark.parametrize("reads_max", [1, 4, 1000])
def test_pages_have_each_picture_once_and_in_order(limit, reads_max, monkeypatch):
    monkeypatch.setattr(pictures, "READS_MAX", reads_max)
    tier, rng, expected = ScriptedTier(), Random(1), []
    for kind in KINDS:
        rows = [replace(reading(n, float(n)), kind=kind) for n in range(30)]
        for n in rng.sample(range(30), 8):
            rows[n] = replace(rows[n], payload=b"\xff\xd8 picture")
            expected.append((n, kind))
        for first in range(0, 30, 5):
            store(tier, rows[first : first + 5], packed=rng.random() < 0.5)
    ranges = [TimeRange("a", kind, 0.0, 100.0) for kind in KINDS]
    list_page = partial(pictures.list_pictures, Node(tier), ranges, limit=limit)
    pages = [asyncio.run(list_page(after=""))]
    while pages[-1].next:
        pages.append(asyncio.run(list_page(after=pages[-1].next)))
    assert [(one.t_event, one.kind) for page in pages for one in page.pictures] == sorted(expected)
    assert max(len(page.pictures) for page in pages) <= limit
    if reads_max == 1:
        assert len(pages) > 1


def test_loose_and_packed_series_are_listed(monkeypatch):
    monkeypatch.setattr(listing, "PAGE_SLOTS", 1)
    tier = ScriptedTier()
    expected = [SeriesName(f"d{n}", kind) for n in range(10) for kind in KINDS]
    for name in expected:
        store(tier, [replace(reading(1, device=name.device), kind=name.kind)], packed=name.kind == "a")
    tier.do(b"SET", b"obs:{d1}:a users key", b"")
    names, start = [], 0
    while start is not None:
        page = tier.result(listing.series_page(tier.directory, start))
        names, start = names + page.series, page.next
    assert sorted(names) == expected
    assert sorted(tier.result(listing.series_of_device("d1")).series) == expected[3:6]


def test_a_slot_that_moves_during_a_visit_is_not_taken_for_empty():
    script = visit_slots(ScriptedTier().directory, 0, 1, lambda group, slot: iter(()))
    next(script)
    script.send(0)  # the answer to EXISTS
    script.send([1, [0, WINDOW_SLOTS - 1], [0], [1]])
    with pytest.raises(SlotsMissing):
        script.send([2, [1, WINDOW_SLOTS - 1], [], []])
