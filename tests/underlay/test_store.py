"""OrderedMap against a plain dictionary, sorted."""

from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from underlay.store import OrderedMap, delete_range, prefix_end, snapshot

KEYS = st.binary(max_size=3)
WRITES = st.lists(st.tuples(KEYS, st.one_of(st.none(), st.binary(max_size=3))), max_size=40)


def written(writes: list[tuple[bytes, bytes | None]]) -> tuple[OrderedMap, dict[bytes, bytes]]:
    store, model = OrderedMap(), dict[bytes, bytes]()
    for key, value in writes:
        if value is None:
            store.delete(key)
            model.pop(key, None)
        else:
            store.put(key, value)
            model[key] = value
    return store, model


@given(WRITES, KEYS, st.one_of(st.none(), KEYS))
def test_it_reads_like_a_sorted_dictionary(
    writes: list[tuple[bytes, bytes | None]], start: bytes, end: bytes | None
) -> None:
    store, model = written(writes)
    inside = [(k, v) for k, v in sorted(model.items()) if k >= start and (end is None or k < end)]
    assert list(store.scan(start, end)) == inside
    assert len(store) == len(model)
    assert [store.get(key) for key, _ in writes] == [model.get(key) for key, _ in writes]


@given(WRITES, WRITES)
def test_its_batches_applied_in_order_make_the_same_map(
    first: list[tuple[bytes, bytes | None]], second: list[tuple[bytes, bytes | None]]
) -> None:
    store, _ = written(first)
    batches = [store.take_batch()]
    for key, value in second:
        if value is None:
            store.delete(key)
        else:
            store.put(key, value)
    batches.append(store.take_batch())
    durable: dict[bytes, bytes] = {}
    for batch in batches:
        for key, value in batch.items():
            if value is None:
                durable.pop(key, None)
            else:
                durable[key] = value
    assert sorted(durable.items()) == list(store.scan())
    assert not store.dirty


def test_a_scan_is_not_disturbed_by_writes_to_what_it_has_not_reached() -> None:
    store = OrderedMap({b"a": b"1", b"b": b"2", b"c": b"3"})
    seen = []
    for key, _ in store.scan():
        seen.append(key)
        store.put(b"z" + key, b"new")
    assert seen == [b"a", b"b", b"c"]


@pytest.mark.parametrize(
    ("prefix", "end"),
    [(b"obs:", b"obs;"), (b"a\xff", b"b"), (b"\xff\xff", None), (b"", None), (b"a\x00", b"a\x01")],
)
def test_the_end_of_a_prefix_is_the_first_key_behind_it(prefix: bytes, end: bytes | None) -> None:
    assert prefix_end(prefix) == end


def test_a_scan_goes_on_while_what_it_finds_is_deleted() -> None:
    store = OrderedMap({b"%04d" % n: b"" for n in range(1000)})
    seen = []
    for key, _ in store.scan():
        store.delete(key)
        store.delete(b"%04d" % (int(key) + 1))
        seen.append(int(key))
    assert seen == list(range(0, 1000, 2))
    assert list(store.scan()) == []


@given(WRITES, WRITES)
def test_after_a_wipe_there_is_what_was_written_since(
    before: list[tuple[bytes, bytes | None]], since: list[tuple[bytes, bytes | None]]
) -> None:
    store, _ = written(before)
    store.wipe()
    assert list(store.scan()) == []
    for key, value in since:
        if value is None:
            store.delete(key)
        else:
            store.put(key, value)
    assert list(store.scan()) == list(written(since)[0].scan())


@pytest.mark.parametrize("own_class", [False, True])
def test_a_snapshot_keeps_what_is_later_changed_or_deleted(own_class):
    items = {b"%03d" % n: b"old" for n in range(200)}
    store = OrderedMap(items)
    if own_class:
        store = SimpleNamespace(scan=store.scan, put=store.put, delete=store.delete)
    view = snapshot(store)
    delete_range(store, b"001", b"199")
    store.put(b"000", b"new")
    store.put(b"1", b"new")
    assert list(view.scan()) == list(items.items())
    assert (view.get(b"000"), view.get(b"1")) == (b"old", None)
    assert [key for key, _ in store.scan()] == [b"000", b"1", b"199"]


@given(WRITES, WRITES)
def test_writes_between_two_scans_take_their_place_in_the_order(
    first: list[tuple[bytes, bytes | None]], second: list[tuple[bytes, bytes | None]]
) -> None:
    store, before = written(first)
    view = store.snapshot()
    for key, value in second:
        if value is None:
            store.delete(key)
        else:
            store.put(key, value)
    _, after = written(first + second)
    assert list(view.scan()) == sorted(before.items())
    assert list(store.scan()) == sorted(after.items())
    assert list(view.scan()) == sorted(before.items())
