"""Pages, objects and latest values are the same whether a series is loose, packed or both."""

import asyncio
import random
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from edge.observation import Observation
from gateway.ingest.http.endpoints.reads import _page_of_readings
from gateway.messages import Devices, Fetch, TimeRange
from gateway.node import GatewayConfig
from gateway.observations.readings import GAP_PAYLOAD
from gateway.storage.script import CommandFailed
from gateway.storage.series.codec import encode_blocks
from gateway.storage.series.ends import Ends, Series, time_ms
from gateway.storage.series.reader import read_page
from kv.slots import slot_of
from tests.gateway.scene import Scene, make_observation, make_observations
from tests.gateway.storage.series.samples import END, MAY_S, SERIES, Store, block_of, random_entries
from underlay.faults import Crash, LoseDisk, Restart

SERVICE = GatewayConfig(durable_registry=True, follow_store=True, takes_imports=True)


def entries_of(observations):
    return {observation.key(): observation.encode() for observation in observations}


def put(store, values):
    store.do(b"MSET", *(part for item in values.items() for part in item))


def pack(store, entries):
    blocks = encode_blocks(block_of(dict(entries)))
    put(store, blocks)
    store.do(b"DEL", *dict(entries))
    return list(blocks)


def latest(scene):
    return [observation.id for state in scene.ask(Devices(), 0.1) for observation in state.latest]


def test_pages_cursors_and_objects_do_not_change_while_a_series_is_packed():
    scene = Scene(config=SERVICE)
    items = list(random_entries(random.Random(1), 700).items())[:600]
    thirds = [items[:200], items[200:400], items[400:]]
    for third in thirds:
        put(scene, dict(third))
    for packed in (None, thirds[1][::2], thirds[2], thirds[0]):
        if packed:
            pack(scene, packed)
        for first, limit in ((1, 500), (201, 1), (200, 200), (300, 300)):
            wanted = TimeRange("cam", "temperature", limit=limit, after=items[first - 1][0] + b"\0")
            page, expected = scene.ask(wanted, 0.5), items[first : first + limit]
            assert list(map(Observation.encode, page.observations)) == [value for _, value in expected]
            assert page.next == (b"" if first + limit == 600 else expected[-1][0] + b"\0")
        for key, value in items[198:202]:
            assert scene.ask(Fetch(key), 0.1).encode() == value
            assert scene.ask(Fetch(key + b"0"), 0.1) is None


@pytest.mark.parametrize("size_bytes", [40, 2000])
def test_the_latest_value_follows_packing_a_lost_disk_and_deletions(size_bytes):
    scene, rows = Scene(config=SERVICE), make_observations(1, 2, 3, 4, size_bytes=size_bytes)
    scene.offer(*rows)
    (before,) = scene.ask(Devices(), 0.1)
    older, newer = pack(scene, entries_of(rows[:2])), pack(scene, entries_of(rows[2:]))
    assert scene.ask(Devices(), 0.1)[0].latest == before.latest
    for verbs in ((Crash, Restart), (Crash, LoseDisk, Restart)):
        for verb in verbs:
            scene.world.apply(verb("sink"))
        scene.run(5.0)
        assert latest(scene) == ["cam1:4"]
    scene.do(b"DEL", *newer)
    assert latest(scene) == ["cam1:2"]
    scene.do(b"DEL", *older)
    assert scene.ask(Devices(), 0.1) == ()


def test_a_damaged_block_fails_only_the_reads_of_its_series():
    scene, rows = Scene(config=SERVICE), make_observations(1, 2)
    (key,) = pack(scene, entries_of(rows))
    put(
        scene,
        {key: b"x"}
        | dict.fromkeys(encode_blocks(block_of(entries_of([make_observation("cam1", 5, "a")]))), b"x"),
    )
    pack(scene, entries_of([make_observation("cam1", 7, "wind")]))
    for question in (TimeRange("cam1", "temperature"), Fetch(rows[0].key())):
        assert key.decode() in scene.answer(question, 0.5).problem
    assert latest(scene) == ["cam1:2", "cam1:7"]


@pytest.mark.parametrize("seed", range(12))
def test_the_ends_of_a_series_are_found_while_it_is_packed(seed):
    rng, store = random.Random(seed), Store()
    entries = random_entries(rng, 200)
    put(store, entries)
    items = [item for item in entries.items() if seed % 2 or rng.random() < 0.7]
    waiting = [items[first : first + 3] for first in range(0, len(items), 3)]
    rng.shuffle(waiting)
    series, ends = Series("", slot_of(SERIES), SERIES, has_blocks=True), Ends()
    for _ in range(12):
        future_ms = 1000 * (MAY_S + rng.randrange(-10, 110))
        script = series.ends(future_ms, rng.choice([ends, Ends()]))
        ends = store.run(script, between=lambda: waiting and pack(store, waiting.pop()))
        past = [key for key in entries if time_ms(key) < future_ms] or [b""]
        future = [key for key in entries if time_ms(key) >= future_ms] or [b""]
        assert ends == Ends(past[-1], future[0], future[-1])


def test_a_users_keys_among_the_times_do_not_hide_the_end_of_a_series():
    store = Store()
    readings = [SERIES + b"%013d.000:1" % second for second in range(1000)]
    others = [SERIES + b"%013d.999x" % second for second in range(100, 1000)]
    put(store, dict.fromkeys(readings + others, b"1"))
    series = Series("", slot_of(SERIES), SERIES, has_blocks=False)
    assert store.run(series.last_key(2_000_000)) == readings[-1]


def test_a_page_starts_over_if_its_revision_is_compacted():
    script = read_page(SERIES, END, has_blocks=True)
    first = next(script)
    script.send([7, [], [], 0])
    assert script.throw(CommandFailed("COMPACTED revision 7")) == first


@pytest.mark.parametrize("packed", [False, True])
def test_gap_records_are_neither_the_latest_value_nor_in_a_page(packed):
    scene = Scene(config=SERVICE)
    rows = make_observations(*range(1, 10))
    rows = [row if row.id.sequence in (3, 4, 6) else replace(row, payload=GAP_PAYLOAD) for row in rows]
    (pack if packed else put)(scene, entries_of(rows))
    assert latest(scene) == ["cam1:6"]

    async def ask(question):
        return scene.ask(question, 0.1)

    after, pages = b"", []
    while after or not pages:
        wanted = TimeRange("cam1", "temperature", limit=1, after=after)
        page = asyncio.run(_page_of_readings(SimpleNamespace(ask=ask), wanted))
        pages.append([row.id.sequence for row in page.observations])
        after = page.next
    assert pages == [[3], [4], [6]]
