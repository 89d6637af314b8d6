"""One short test for each rule by which packing keeps every reading and its time of storing."""

from itertools import count, islice

import pytest

from gateway.storage.packing import moving
from gateway.storage.retention import pages, rebuilding
from gateway.storage.retention.limits import Retention
from gateway.storage.series import codec
from tests.gateway.storage.retention.model import items_of, observed
from tests.gateway.storage.retention.store import Store, unpacked

STORED_S = 500


def readings_in(store):
    return {key: value for key, value in unpacked(store.backup()).items() if key.startswith(b"obs:")}


def stored_times(store):
    """The recorded time of storing of each reading. No reading may have two."""
    times = []
    for key, value in store.backup().items():
        if key.startswith(b"packed:"):
            block = codec.decode_block(key, value)
            times += zip(block.entry_keys(), block.stored_s.tolist(), strict=True)
        elif pages.Page.parse(key):
            times += [(row.key, row.stored_s) for row in pages.decode_rows(value)]
    assert len(times) == len(dict(times))
    return dict(times)


@pytest.mark.parametrize("blocks_max", [1, 2, 8])
def test_late_readings_among_several_blocks_are_all_packed(blocks_max, monkeypatch):
    monkeypatch.setattr(codec, "ROWS_MAX", 2)
    monkeypatch.setattr(moving, "REPLACED_BLOCKS_MAX", blocks_max)
    store, readings = Store(), [observed(t_s) for t_s in range(16)]
    store.unix_now = STORED_S
    for half in (readings[::2], readings[1::2]):
        store.add(*half)
        store.pack()
    assert readings_in(store) == items_of(*readings)
    assert stored_times(store) == dict.fromkeys(items_of(*readings), STORED_S)
    assert not store.do(b"KEYS", b"obs:*")


def test_a_reading_that_stays_loose_keeps_its_time_of_storing():
    store, readings = Store(), [observed(1), observed(2, size_bytes=5000), observed(3)]
    store.unix_now = STORED_S
    store.add(*readings)
    store.pack()
    assert store.do(b"KEYS", b"obs:*") == [readings[1].key()]
    assert stored_times(store) == dict.fromkeys(items_of(*readings), STORED_S)


def test_a_time_that_a_sweep_records_at_any_step_moves_into_the_block():
    for commands in count(1):
        store = Store()
        store.unix_now = STORED_S
        store.add(observed(1), recorded=False)
        packing = store.packing()
        if len(list(islice(packing, commands))) < commands:
            break
        store.sweep(Retention(keep_days=9))
        list(packing)
        assert stored_times(store) == {observed(1).key(): STORED_S}


def test_a_value_in_another_encoding_keeps_its_bytes():
    store, reading = Store(), observed(1)
    value = reading.encode().replace(b"\xa4cam1", b"\xd9\x04cam1")  # MessagePack's longer form of a string
    assert value != reading.encode()
    store.do(b"SET", reading.key(), value)
    store.pack()
    assert readings_in(store) == {reading.key(): value}


def test_small_blocks_are_merged_with_all_their_readings():
    store, readings = Store(), [observed(t_s) for t_s in range(3)]
    for reading in readings:
        store.add(reading)
        store.pack()
        assert len(store.backup()) == 1
    assert readings_in(store) == items_of(*readings)


def test_the_reading_at_which_a_window_ends_keeps_its_time_of_storing(monkeypatch):
    monkeypatch.setattr(rebuilding, "_WINDOW_PAGES_MAX", 1)
    store = Store()
    for t_s in (1, 2, 3):
        store.unix_now = STORED_S + t_s
        store.add(observed(t_s))
    before = stored_times(store)
    store.pack()
    assert stored_times(store) == before
    assert not store.do(b"KEYS", b"obs:*")
