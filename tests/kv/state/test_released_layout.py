"""The bytes that releases stored. They are spelled out, because a round trip would pass with any layout."""

import pytest

from kv.machine import KeyValueMachine
from kv.operations import Operation, Outcome
from kv.paxos import classic
from kv.paxos import messages as m
from kv.primary_backup.journal import Journal
from kv.records import ChecksummedStore
from kv.sharding.config import Configuration
from kv.sharding.controller import ControllerMachine
from tests.kv.paxos.rules.replica import EXECUTE, LOW, A, B, Driver, Replica, X, follower
from tests.kv.primary_backup.scripted import entry
from tests.kv.state.layout_1 import IN_SESSION, LAYOUT_1, ONE, SLOT
from underlay.store import OrderedMap

GENERATION = b"m\0\0\0\0"


def keys(store, *bounds):
    return [key for key, _ in store.scan(*bounds)]


def test_keys_of_the_paxos_log_and_checkpoint():
    replica = follower(checkpoint_entries=1)
    replica.receive(A, m.Accept(LOW, 1, (X,), 1))
    replica.fire(EXECUTE)
    assert keys(replica.store, b"l", b"n") == [b"l" + ONE, GENERATION + b"kk", GENERATION + b"r"]


def test_disk_ids():
    replica = Replica()
    replica.store = OrderedMap()
    replica.restart()
    replica.receive(A, m.Greet(1, "", empty=True))
    store = ChecksummedStore(replica.store)
    assert (len(store.get(b"pd")), store.get(b"pf")) == (8, ONE)


def test_key_of_a_classic_instance():
    peer = Driver(B.address, lambda: classic.Classic([A.address, B.address]), OrderedMap())
    peer.receive(A, classic.Decided(1, b"x", -1))
    assert keys(peer.store) == [b"i" + ONE]


def test_key_of_a_session():
    machine = KeyValueMachine()
    machine.execute(IN_SESSION, 1.0)
    assert keys(machine.records, b"S", b"T") == [b"S" + SLOT + ONE]


def test_keys_of_the_controller():
    machine = ControllerMachine()
    machine.execute(Operation((b"BH.JOIN", b"g1", b"a/g1"), session=1, sequence=1), 1.0)
    assert keys(machine.records) == [b"c" + ONE, b"r", b"s" + ONE]
    machine.replace_history([Configuration(1)])
    assert keys(machine.records) == [b"c" + ONE, b"r"]


@pytest.mark.parametrize(("records_max", "step_work", "steps"), [(1, 1, 5), (2, 1, 3), (1, 1000, 1)])
def test_layout_1_is_upgraded_in_steps_before_any_entry_executes(records_max, step_work, steps, monkeypatch):
    monkeypatch.setattr("kv.machine.moving.UPGRADE_RECORDS", records_max)
    monkeypatch.setattr("kv.state.stored.STEP_WORK", step_work)
    store = OrderedMap({GENERATION + key: value for key, value in LAYOUT_1.items()})
    machine = KeyValueMachine()
    journal = Journal(machine, checkpoint_operations=1000)
    journal.load(store)
    for _ in range(steps):
        assert journal.behind(0)
        journal.add([entry(b"later")])
        assert list(journal.execute(last=1)) == []
        journal.load(store)  # a restart
    assert machine.query((b"DBSIZE",)) == machine.execute(IN_SESSION, 1.0) == Outcome(2)
    assert machine.query((b"MGET", b"k", b"{k}2")) == Outcome([b"vw", b"x"])
    assert machine.query((b"BH.GETAT", b"k", b"1")) == Outcome(b"v")
    assert len(keys(machine.records, b"s", b"t")) == 2
