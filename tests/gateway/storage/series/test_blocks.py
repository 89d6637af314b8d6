"""Blocks, their reader and their editing, against a dict."""

from itertools import pairwise
from random import Random

import pytest

from edge.observation import Observation, ObservationId
from gateway.storage.series import codec
from gateway.storage.series.block import packable
from gateway.storage.series.codec import DamagedBlock, decode_block, encode_blocks
from gateway.storage.series.editing import plan_deletion, plan_insertion
from gateway.storage.series.keys import BlockKey
from gateway.storage.series.reader import SeriesReader
from kv.limits import INLINE_BYTES_MAX
from kv.transactions import Transaction
from tests.gateway.storage.series.samples import END, MAY_S, SERIES, Store, block_of, random_entries


@pytest.mark.parametrize("count", [1, 2, 3, 50, 12_000])
def test_a_block_restores_every_byte(count):
    entries = random_entries(Random(count), count, span_s=10 * count)
    assert all(packable(key, value) for key, value in entries.items())
    restored = []
    for key, value in encode_blocks(block_of(entries)).items():
        block = decode_block(key, value)
        own = block.entries()
        restored += own.items()
        assert len(value) <= INLINE_BYTES_MAX
        assert block.sizes_bytes().tolist() == [len(key + value) for key, value in own.items()]
        assert block.times_ms().tolist() == [int(key.split(b":")[3].replace(b".", b"")) for key in own]
    assert restored == list(entries.items())


def test_what_a_block_could_not_restore_stays_loose():
    reading = Observation(ObservationId("cam", 1), "temperature", 5.0, 5.0, b"\x01")
    whole_seconds = Observation(reading.id, reading.kind, 5, 5, reading.payload)
    assert packable(reading.key(), reading.encode())
    assert not packable(reading.key(), whole_seconds.encode())
    assert not packable(reading.key().replace(b"cam", b"copy"), reading.encode())
    assert not packable(reading.key() + b":note", reading.encode())
    assert not packable(reading.key(), b"text")


def test_an_overwritten_block_is_an_error():
    ((key, value),) = encode_blocks(block_of(random_entries(Random(0), 5))).items()
    with pytest.raises(DamagedBlock, match="overwritten"):
        decode_block(key, value[:-1] + b"x")


def read_all(store, start, end, limit):
    entries = []
    while start < end:
        page = store.run(SeriesReader().page(start, end, limit=limit, block_reads=1 + len(entries) % 3))
        entries += page.entries(10**6).items()
        start = page.end
    return entries


@pytest.mark.parametrize("seed", range(8))
def test_concurrent_changes_agree_with_a_dict(seed, monkeypatch):
    monkeypatch.setattr(codec, "ROWS_MAX", 6)
    rng, store, packed, loose, planned = Random(seed), Store(), {}, {}, []
    for _ in range(60):
        entries = random_entries(rng, rng.randint(1, 9), MAY_S + rng.randrange(60), rng.choice([1, 5, 40]))
        reader, some = SeriesReader(), rng.sample(sorted(packed), min(len(packed), 3))
        if rng.random() < 0.7:
            commands, count = store.run(plan_insertion(reader, block_of(entries)))
            planned.append((commands, reader, dict(list(entries.items())[:count]), []))
        elif rng.random() < 0.7:
            planned.append((store.run(plan_deletion(reader, some)), reader, {}, some))
        else:
            for key in [*some[:1], min(entries)]:
                loose[key] = b"a client's value"
                store.do(b"SET", key, loose[key])
        while planned and rng.random() < 0.6:
            commands, reader, added, deleted = planned.pop(rng.randrange(len(planned)))
            if store.do(*Transaction(tuple(commands), (), tuple(reader.block_ranges)).command(SERIES)):
                packed = {key: value for key, value in (packed | added).items() if key not in deleted}

        start, end = sorted(rng.sample([SERIES, END, *some, *(key + b"\0" for key in some), *entries], 2))
        expected = sorted(item for item in (packed | loose).items() if start <= item[0] < end)
        assert read_all(store, start, end, rng.choice([1, 3, 100])) == expected
        asked = [*some, *entries]
        assert store.run(SeriesReader().packed_values(asked)) == {k: packed[k] for k in asked if k in packed}
        summaries = map(BlockKey.parse, store.do(b"KEYS", b"packed:*"))
        assert all(one.last < other.first for one, other in pairwise(summaries))
    assert len(packed) > 20
