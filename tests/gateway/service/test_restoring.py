"""A restore means the same for each reading, however the backup and the store are packed."""

import asyncio
from itertools import count, pairwise
from random import Random
from types import SimpleNamespace

import msgspec
import pytest

from edge.observation import Observation, ObservationId
from gateway.cluster.folder import ensure_local, store_of
from gateway.observations.validation import UNNUMBERED
from gateway.service.kv_commands.online_restore import _packs
from gateway.service.kv_commands.restorer import Restorer
from gateway.storage.identity import live_keys, own_keys
from gateway.storage.retention.pages import Page, Row, decode_rows, encode_pages
from gateway.storage.series.codec import decode_block, encode_blocks
from gateway.storage.series.editing import plan_insertion
from gateway.storage.series.keys import UNDATED, BlockKey
from gateway.storage.series.reader import SeriesReader
from kv.client import tcp_client
from kv.operations import Operation
from kv.service.recovery import online_restore
from kv.service.recovery.backup_file import Keys
from tests.gateway.storage.series.samples import MAY_S, Store, block_of, random_entries


class Target(Store):
    """A store that runs `between` before each command of a restore."""

    def __init__(self, values):
        super().__init__()
        for item in values.items():
            self.do(b"SET", *item)

    def restore(self, backup, *, pack, merge=True, between=lambda: None):
        async def do(command, **_):
            await asyncio.sleep(0)
            between()
            return SimpleNamespace(outcome=self.machine.execute(Operation(command, 0, 1), 1.0))

        client = object.__new__(tcp_client.Store)
        client.do = do
        restorer = Restorer(pack=pack, merge=merge)
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(
                online_restore, "read", lambda *_: [Keys([(*item, 0) for item in sorted(backup.items())])]
            )
            patch.setattr(online_restore, "BATCH_KEYS", 4)
            patch.setattr("gateway.service.kv_commands.restorer.BATCH_KEYS", 7)
            asyncio.run(online_restore._fill(SimpleNamespace(store=client), None, restorer.write))
        return restorer

    def values(self, prefix=b""):
        return {key: self.do(b"GET", key) for key in sorted(self.do(b"KEYS", prefix + b"*"))}

    def loose_times_s(self):
        times_s = dict.fromkeys(self.values(b"obs:"), UNDATED)
        for key, value in self.values(b"retention:").items():
            for row in decode_rows(value):
                if Page.parse(key) and row.key in times_s:
                    times_s[row.key] = max(times_s[row.key], row.stored_s)
        return times_s

    def pack(self, entries, stored_s):
        commands, packed_count = self.run(plan_insertion(SeriesReader(), block_of(entries, stored_s)))
        for command in (*commands, (b"DEL", *list(entries)[:packed_count])):
            self.do(*command)

    def readings(self):
        """The entries and their times of storing. None may be there twice."""
        entries, times_s, blocks = self.values(b"obs:"), self.loose_times_s(), self.values(b"packed:")
        assert all(one.last < other.first for one, other in pairwise(map(BlockKey.parse, blocks)))
        for key, value in blocks.items():
            block = decode_block(key, value)
            assert not block.has(entries).any()
            entries |= block.entries()
            times_s |= zip(block.entry_keys(), block.stored_s.tolist(), strict=True)
        return entries, times_s


def stored_form(rng, entries, times_s, packed_ratio):
    packed = [item for item in sorted(entries.items()) if rng.random() < packed_ratio]
    values = dict(entries.items() - packed)
    rows = [Row.of(key, value, times_s[key]) for key, value in values.items() if times_s[key] != UNDATED]
    length = rng.randrange(2, 20)
    for first in range(0, len(packed), length):
        values |= encode_blocks(block_of(dict(packed[first : first + length]), times_s))
    return values | encode_pages(rows, rng)


def new_reading(rng, value, span_s):
    t_event = MAY_S + rng.randrange(span_s) + rng.choice([0.0, 0.0, 0.0004, 0.001, rng.random()])
    number = ObservationId("cam", rng.choice([0, UNNUMBERED]))
    return Observation(number, "temperature", t_event, t_event, msgspec.msgpack.encode(value))


def ingested(readings):
    entries = {}
    for reading in readings:
        key = next(key for key in (reading.key(), *live_keys(reading)) if key not in entries)
        entries[key] = reading.encode()
    return dict(sorted(entries.items()))


def identity(value):
    return Observation.decode(value).payload


@pytest.mark.sweep(5)
@pytest.mark.parametrize("pack", [False, True])
@pytest.mark.parametrize("store_packed", [0, 0.7, 1])
@pytest.mark.parametrize("backup_packed", [0, 0.7, 1])
def test_a_merge_keeps_each_reading_once_with_its_later_time_beside_other_writers(
    seed, backup_packed, store_packed, pack
):
    rng = Random(f"{seed} {backup_packed} {store_packed}")
    # Both sides have some of these readings, each under the key that the order of their arrival gave it.
    readings = [new_reading(rng, number, span_s=4) for number in range(60)]
    saved, kept = ingested(rng.sample(readings, 50)), ingested(rng.sample(readings, 25))
    numbers = count(len(readings))
    saved_s = {key: rng.choice([UNDATED, 10, 30]) for key in saved}
    kept_s = {key: rng.choice([UNDATED, 20]) for key in kept}
    target = Target(stored_form(rng, kept, kept_s, store_packed))

    def send_or_pack():
        if rng.random() < 0.2:
            for key, value in ingested([new_reading(rng, next(numbers), span_s=8)]).items():
                if not target.run(SeriesReader().packed_values([key])) and target.do(b"SETNX", key, value):
                    kept[key] = value
        if rng.random() < 0.05 and (loose := list(target.values(b"obs:").items())):
            target.pack(dict(loose[rng.randrange(len(loose)) :][:5]), target.loose_times_s())

    target.restore(stored_form(rng, saved, saved_s, backup_packed), pack=pack, between=send_or_pack)
    entries, times_s = target.readings()
    assert kept.items() <= entries.items()
    expected_s = {}
    for values, stored_s in ((saved, saved_s), (kept, kept_s)):
        for key, value in values.items():
            expected_s[identity(value)] = max(
                expected_s.get(identity(value), UNDATED), stored_s.get(key, UNDATED)
            )
    assert sorted(map(identity, entries.values())) == sorted(expected_s)
    assert {identity(entries[key]): time_s for key, time_s in times_s.items()} == expected_s


@pytest.mark.parametrize("pack", [False, True])
def test_the_setting_decides_the_form_and_a_repetition_changes_nothing(pack):
    entries, target = random_entries(Random(0), 50), Target({})
    backup = stored_form(Random(0), entries, dict.fromkeys(entries, UNDATED), packed_ratio=1)
    others = {b"packed:lunch": b"a user's", b"obs:{cam}:temperature:note": bytes(1 << 20)}
    for merge in (False, True):
        target.restore(backup | others, pack=pack, merge=merge)
        assert target.values() == (backup if pack else entries) | others


def test_equal_rows_of_one_file_stay_two_and_another_spelling_is_no_new_reading():
    row = Observation(ObservationId("cam", UNNUMBERED), "visits", MAY_S, MAY_S, msgspec.msgpack.encode(20))
    respelled = msgspec.structs.replace(row, payload=msgspec.msgpack.encode({"value": 20.0}))
    second_copy = {own_keys(row, copy=1)[0]: row.encode()}
    target = Target({row.key(): respelled.encode()})
    target.restore({row.key(): row.encode()} | second_copy, pack=False)
    assert target.values() == {row.key(): respelled.encode()} | second_copy


@pytest.mark.parametrize("pack", [False, True])
def test_the_setting_comes_from_the_folder_of_the_service(tmp_path, pack):
    ensure_local(tmp_path, pack=pack)
    assert _packs(store_of(tmp_path)) == pack


def test_a_damaged_block_is_reported_and_the_rest_is_restored():
    (damaged,) = encode_blocks(block_of(random_entries(Random(0), 5)))
    intact, target = encode_blocks(block_of(random_entries(Random(0), 5, MAY_S + 200))), Target({})
    assert damaged.decode() in str(target.restore({damaged: b"x"} | intact, pack=True).damage)
    assert target.values() == intact
