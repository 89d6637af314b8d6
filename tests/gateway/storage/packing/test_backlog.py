"""Packing, run directly on the store's state machine."""

from itertools import count, islice
from random import Random

import pytest
from msgspec.structs import replace

from edge.observation import DEAD_LETTERS
from gateway.storage.packing import backlog as backlog_module
from gateway.storage.packing import moving
from gateway.storage.packing.backlog import Backlog
from gateway.storage.retention import claims
from gateway.storage.retention.limits import Retention
from gateway.storage.retention.slot_access import Sweep
from gateway.storage.series.codec import decode_block
from kv import history
from kv.client.directory import Static
from tests.gateway.storage.retention.model import items_of, observed, size
from tests.gateway.storage.retention.store import LATE_S, Store, unpacked
from tests.gateway.storage.series.samples import random_entries

READINGS = [observed(t_s) for t_s in range(6)]
KEY = READINGS[2].key()
CHANGES = {
    "deletion": lambda store: store.do(b"DEL", KEY),
    "overwrite": lambda store: store.do(b"SET", KEY, b"mine", b"XX"),
    "late reading": lambda store: store.add(observed(2.5)),
    "packer": lambda store: (store.add(observed(0.5), observed(9)), store.pack()),
    "sweep": lambda store: store.sweep(Retention(keep_bytes=size(READINGS[1:]))),
}


def new_backlog():
    return Backlog(Static(["store1/g1"]))


def noisy(t_s):
    return replace(observed(t_s), payload=Random(t_s).randbytes(150))


def readings_in(store):
    return {key: value for key, value in unpacked(store.backup()).items() if key.startswith(b"obs:")}


def test_odd_entries_are_packed_exactly_and_everything_else_stays():
    store, entries = Store(), random_entries(Random(1), 700, first_s=1000)
    letter = observed(1, DEAD_LETTERS, "dead-letter")
    large = observed(3, size_bytes=5000), observed(4, size_bytes=100_000)
    stay = items_of(READINGS[2], letter, *large, observed(LATE_S - 3600))
    stay |= {observed(5).key(): b"mine", KEY + b" copy": stay[KEY], b"obs:{cam1}": b""}
    entries |= items_of(observed(1), observed(LATE_S - 3601))
    store.restore(entries | stay)
    store.do(b"EXPIRE", KEY, b"100")
    store.pack()
    assert unpacked(store.backup()) == entries | stay
    assert set(store.do(b"KEYS", b"[^p]*")) == set(stay)


@pytest.mark.parametrize("change", CHANGES)
@pytest.mark.parametrize("block", [(0, 1), (0, 5)], ids=["after a block", "within a block"])
def test_a_change_at_any_step_is_kept(change, block):
    for commands in count(1):
        store = Store()
        store.add(*map(observed, block))
        store.pack()
        store.add(*(one for one in READINGS if one.t_event not in block))
        packing = store.packing()
        if len(list(islice(packing, commands))) < commands:
            break
        assert readings_in(store) == items_of(*READINGS)
        CHANGES[change](store)
        expected = readings_in(store)
        list(packing)
        assert readings_in(store) == expected


def test_claims_move_into_the_block():
    store = Store()
    store.add(*READINGS[1:3])
    (claim,) = claims.new_claims("abc", {KEY: claims.mark_of(READINGS[2].encode())}, store.rng)
    store.restore(claim.values())
    store.pack()
    (block,) = store.backup().items()
    assert decode_block(*block).imports.cells() == [(), ("abc",)]


@pytest.mark.parametrize("obstacle", ["full disks", "restore"])
def test_nothing_changes_while_packing_must_wait(obstacle):
    store = Store()
    store.add(*READINGS)
    if obstacle == "restore":
        store.do(b"SET", history.IDENTITY, history.RESTORING)
    store.full, before = obstacle == "full disks", store.backup()
    list(islice(store.packing(), 50))
    assert store.backup() == before


def test_a_damaged_block_holds_up_no_later_reading():
    store, backlog = Store(), new_backlog()
    store.add(observed(1), observed(3))
    store.pack()
    store.do(b"SET", *store.backup(), b"mine")
    for t_s in (2, 4):
        store.add(observed(t_s))
        store.pack(backlog)
    assert store.do(b"KEYS", b"obs:*") == [KEY]


@pytest.mark.parametrize("step", [1, -1])
def test_single_readings_leave_few_blocks_and_cause_few_rewrites(step):
    store, written_bytes = Store(), 0
    readings = list(map(noisy, range(200)))
    for reading in readings[::step]:
        store.add(reading, recorded=False)
        written_bytes += sum(len(command[2]) for command in store.pack() if command[0] == b"BH.EXEC")
        assert store.do(b"DBSIZE") <= 6
    assert written_bytes < 4000 * len(readings)
    assert readings_in(store) == items_of(*readings)


def test_late_readings_within_a_large_block_soon_wait_for_the_next_scan():
    store, backlog = Store(), new_backlog()
    store.add(*map(noisy, range(180)))
    store.pack(backlog)
    for t_s in range(20):
        store.add(observed(t_s + 0.5))
        backlog.note(observed(t_s + 0.5).key(), LATE_S)
        backlog.queue_noted()
        while backlog:
            list(store.commands_of(backlog.step(Sweep(LATE_S, store.rng, ()))))
    assert len(store.do(b"KEYS", b"obs:*")) == 13
    store.pack(backlog)
    assert not store.do(b"KEYS", b"obs:*")


def test_photographs_are_read_once_but_hide_no_late_reading():
    store, backlog = Store(), new_backlog()
    store.add(observed(3, size_bytes=100_000), observed(4, size_bytes=5000))
    reads = [command[1:] for _ in range(2) for command in store.pack(backlog) if command[0] == b"MGET"]
    assert reads == [(observed(3).key(),)]
    store.add(READINGS[2])
    backlog.note(KEY, LATE_S)
    store.pack(backlog)
    assert not store.do(b"EXISTS", KEY)


def test_the_scan_of_an_idle_store_is_one_read():
    store, backlog = Store(), new_backlog()
    store.add(*READINGS)
    assert [store.pack(backlog) for _ in range(3)][-1] == [(b"BH.CHANGES",)]


def test_a_backlog_leaves_no_deleted_keys_in_the_history(monkeypatch):
    monkeypatch.setattr(backlog_module, "HISTORY_KEYS", 2 * moving.WINDOW_KEYS)
    store = Store()
    store.add(*map(observed, range(4 * moving.WINDOW_KEYS)))
    store.pack()
    assert len(list(store.machine.records.scan(b"", b"\xff"))) < 100
