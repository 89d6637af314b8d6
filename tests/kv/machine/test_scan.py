"""SCAN returns every key that exists throughout the scan, despite writes between pages."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from kv.machine import KeyValueMachine
from kv.machine.reading import PAGE_WORK
from kv.operations import Operation
from kv.slots import slot_of
from tests.kv.stored import records_of, restore

names = st.sets(st.integers(0, 400), max_size=60).map(
    lambda numbers: [b"{%d}%d" % (n % 3, n) for n in sorted(numbers)]
)


def put(machine: KeyValueMachine, keys: list[bytes]) -> None:
    for key in keys:
        machine.execute(Operation((b"SET", key, b"")), 1.0)


def page(machine: KeyValueMachine, cursor: bytes, count: int) -> tuple[bytes, list[bytes]]:
    cursor, keys = machine.query((b"SCAN", cursor, b"COUNT", b"%d" % count)).value
    return cursor, keys


@given(names, names, names, st.integers(1, 9), st.data())
def test_a_scan_returns_every_key_that_stays_and_invents_none(
    staying: list[bytes], going: list[bytes], coming: list[bytes], count: int, data: st.DataObject
) -> None:
    machine = first = KeyValueMachine(history=10)
    put(machine, staying + going)
    departures = [key for key in going if key not in staying]
    arrivals = list(coming)
    cursor, scanned = page(machine, b"0", count)
    while cursor != b"0":
        for key in departures[-3:]:
            machine.execute(Operation((b"DEL", key)), 1.0)
        put(machine, arrivals[-3:])
        del departures[-3:], arrivals[-3:]
        if data.draw(st.booleans()):
            restored = KeyValueMachine(history=10)
            restore(restored, records_of(machine))
            machine = restored
        cursor, keys = page(machine, cursor, count)
        assert len(keys) <= count
        scanned += keys
    assert set(staying) <= set(scanned) <= {*staying, *going, *coming}
    if machine is first or not going:
        assert len([key for key in scanned if key in staying]) == len(set(staying)), "each once"


def test_a_large_slot_keeps_its_scan_order_through_writes() -> None:
    machine = KeyValueMachine(history=1)
    keys = [b"{a}%d" % number for number in range(2 * PAGE_WORK)]
    put(machine, keys)
    cursor, scanned = page(machine, b"0", 100)
    pages = 1
    while cursor != b"0":
        put(machine, [b"{a}new%d" % pages])
        machine.execute(Operation((b"DEL", b"{a}new%d" % (pages - 1))), 1.0)
        cursor, more = page(machine, cursor, 100)
        scanned += more
        pages += 1
    assert set(keys) <= set(scanned)
    assert pages >= 2 * PAGE_WORK / 100


def test_scans_and_counts_include_only_served_slots() -> None:
    machine = KeyValueMachine()
    put(machine, [b"{a}1", b"{b}1"])
    served = slot_of(b"{a}")
    machine.set_slot_filters(
        serves=lambda slot: slot == served, drops=lambda slot: False, served_ranges=lambda: [(served, served)]
    )
    assert page(machine, b"0", 10) == (b"0", [b"{a}1"])
    assert machine.query((b"DBSIZE",)).value == 1
    assert machine.query((b"KEYS", b"*")).value == [b"{a}1"]
