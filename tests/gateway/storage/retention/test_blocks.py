"""Retention of packed readings."""

from itertools import count, islice

import pytest

from gateway.storage.retention import census
from gateway.storage.retention.limits import KindLimits, Retention
from gateway.storage.series.keys import BlockKey
from tests.gateway.storage.retention.model import DAY_S, items_of, observed, size
from tests.gateway.storage.retention.store import Store

READINGS = [observed(t_s) for t_s in range(20)]
ONE_DAY = Retention(keep_days=1)


def packed(*observations, recorded=True):
    store = Store()
    store.add(*observations, recorded=recorded)
    store.pack()
    assert store.do(b"KEYS", b"*") == store.do(b"KEYS", b"packed:*")
    return store


@pytest.mark.parametrize("first_limit", [ONE_DAY, Retention(keep_bytes=10**9)])
def test_without_limits_an_age_counts_from_the_first_sweep(first_limit):
    store = packed(*READINGS, recorded=False)
    store.unix_now = 9 * DAY_S
    store.sweep(first_limit)
    for store.unix_now, left in ((10 * DAY_S - 1, READINGS), (10 * DAY_S, [])):
        store.censuses = Store().censuses
        store.sweep(ONE_DAY)
        assert store.held() == set(items_of(*left))


def test_counting_reads_no_block():
    store = packed(*READINGS)
    commands = store.interrupted(Retention(keep_days=1, keep_bytes=size(READINGS)))
    assert {command[0] for command in commands} == {b"EXISTS", b"BH.CHANGES", b"BH.SIZES"}


@pytest.mark.parametrize("recorded", [True, False])
def test_full_disks_lose_whole_blocks_at_once_and_parts_later(small_pages, recorded):
    store = packed(*READINGS, recorded=recorded)
    rows = BlockKey.parse(min(store.backup())).rows
    for store.full, first in ((True, rows), (True, rows), (False, 9)):
        store.sweep(Retention(keep_bytes=size(READINGS[9:])))
        assert store.held() == set(items_of(*READINGS[first:]))


@pytest.mark.parametrize("has_general_limit", [False, True])
def test_what_must_stay_on_full_disks_never_takes_the_place_of_a_picture(has_general_limit):
    store, picture = packed(observed(2), observed(4)), observed(3, "cam2", size_bytes=100_000)
    kept = [observed(1, "cam2", "wind"), observed(4)]
    store.add(picture, kept[0])
    kinds = {"temperature": KindLimits(keep_bytes=1000)}
    for store.full in (True, True, False):
        store.sweep(Retention(keep_bytes=size(kept) if has_general_limit else None, kinds=kinds))
    assert store.held() == set(items_of(*kept))


def test_what_has_expired_on_full_disks_displaces_nothing():
    store, kept = packed(observed(5)), [observed(1, "cam2"), observed(6)]
    store.unix_now = DAY_S
    for observation in kept:
        store.add(observation)
    store.pack()
    for store.full, left in ((True, [observed(5), *kept]), (False, kept)):
        store.sweep(Retention(keep_days=1, keep_bytes=size(kept)))
        assert store.held() == set(items_of(*left))


@pytest.mark.parametrize("recorded", [True, False])
def test_a_reading_that_is_both_loose_and_packed_counts_once(recorded):
    store = packed(*READINGS)
    store.add(READINGS[9], recorded=recorded)
    store.sweep(Retention(keep_bytes=size(READINGS)))
    assert store.held() == set(items_of(*READINGS))


@pytest.mark.parametrize("keep_days", [None, 1])
def test_a_damaged_block_stays_and_stops_no_sweep(keep_days):
    store, others = packed(*READINGS), [observed(t_s, "cam2") for t_s in (30, 31)]
    (key,) = store.backup()
    store.do(b"SET", key, b"mine")
    store.unix_now = DAY_S
    store.add(*others)
    store.sweep(Retention(keep_days, keep_bytes=size(others[1:])))
    assert set(store.do(b"KEYS", b"[op]*")) == {key, others[1].key()}


@pytest.mark.parametrize("recorded", [True, False])
@pytest.mark.parametrize(("passes", "listed_keys"), [(10, 1000), (1, 1000), (1, 1)])
def test_packing_at_any_step_of_a_sweep_changes_no_survivor(monkeypatch, recorded, passes, listed_keys):
    """A busy packer uses up the passes of a census, so even one pass must count nothing twice."""
    monkeypatch.setattr(census, "_PASSES_MAX", passes)
    monkeypatch.setattr(census, "_LISTED_KEYS_MAX", listed_keys)
    retention = Retention(keep_bytes=size(READINGS[3:6]))
    for commands in count(1):
        store = packed(*READINGS[:6:2], recorded=recorded)
        store.add(*READINGS[1:6:2], recorded=recorded)
        sweep = store.interrupted(retention)
        if len(list(islice(sweep, commands))) < commands:
            break
        store.pack()
        list(sweep)
        store.sweep(retention)
        assert store.held() == set(items_of(*READINGS[3:6]))
