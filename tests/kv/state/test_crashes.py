"""Compaction, checkpoints within an entry, the layout upgrade and healing survive crashes at any moment."""

from random import Random

import msgspec
import pytest

from kv.machine import KeyValueMachine, moving
from kv.operations import Operation
from kv.paxos.execution import Execution
from kv.primary_backup.journal import Journal
from kv.records import ChecksummedStore
from kv.server import Server
from kv.slots import slot_of
from kv.state import stored
from kv.state.records import apply
from tests.kv.state.group import PROTOCOLS, Group
from tests.kv.stored import records_of
from underlay.faults import Crash, Restart

both_protocols = pytest.mark.parametrize("protocol", PROTOCOLS)
KEYS = [b"{%d}%d" % (number % 3, number) for number in range(20)]
PHOTOGRAPH = bytes(range(256)) * 200


@pytest.fixture(autouse=True)
def tiny_steps(monkeypatch):
    monkeypatch.setattr(stored, "STEP_WORK", 20)
    monkeypatch.setattr(stored, "CHECKPOINT_RECORDS", 15)
    monkeypatch.setattr(moving, "UPGRADE_RECORDS", 5)


def writes(rng, count):
    forms = [(b"APPEND", b"x"), (b"DEL",), (b"SET", b"v"), (b"SET", b"w", b"EXAT", b"500")]
    return [(name, rng.choice(KEYS), *rest) for name, *rest in rng.choices(forms, k=count)]


def power_cycle(group, names, down_s=0.0):
    for name in names:
        group.world.apply(Crash(name))
    group.run(down_s)
    for name in names:
        group.world.apply(Restart(name))


@pytest.mark.sweep(3)
@both_protocols
def test_replicas_that_crash_while_compacting_end_with_the_same_records(protocol, seed):
    history = 60 if seed % 2 else 7  # with and without packed versions
    rng, group = Random(seed), Group(protocol, seed, history)
    for number in range(1, 9):
        assert group.do((b"INCR", b"count"), session=number) == [number]
        for _ in range(8):
            group.send(*writes(rng, 12), *[(b"INCR", b"fives")] * 5)
            group.run(rng.uniform(0.0, 0.003))
        power_cycle(group, rng.sample(group.names, rng.randint(1, 2)), rng.choice([0.0, 0.8]))
    group.do(*[(b"SET", b"new%d" % number, b"") for number in range(10)])
    assert int(group.do((b"GET", b"fives"))[0]) % 5 == 0, "an entry executes once and completely"
    group.settle()
    first, *others = [records_of(group.server(name).machine) for name in group.names]
    assert all(records == first for records in others)
    assert sum(key.startswith(b"t") for key, _ in first) <= history


def to_layout_1(store, protocol):
    """Rewrite the last checkpoint without indexes and without links between versions."""
    machine = KeyValueMachine()
    state = Execution(machine) if protocol == "paxos" else Journal(machine, 1000)
    state.load(store)
    old = {b"m": b"\x01" + msgspec.msgpack.encode((machine.revision, machine._space.now_ms))}
    for slot in sorted({slot_of(key) for key in KEYS}):
        for key, value in machine.slot_records(slot):
            fields = msgspec.msgpack.decode(value[1:])
            old[key] = b"\x01" + msgspec.msgpack.encode(fields if key[3:4] == b"s" else fields[:3])
    store.delete_range(b"m", b"o")
    store.delete(b"pn")
    apply(store, state.prefix, old.items())


@pytest.mark.sweep(3)
@both_protocols
def test_an_interrupted_upgrade_goes_on(protocol, seed):
    """Each step waits for the disk here, so that crashes fall between the steps."""
    downgrade, progress = [], set()

    class Upgraded(Server):
        def on_start(self, ctx):
            if downgrade and not ctx.store.get(b"~"):
                ctx.store.put(b"~", b"downgraded")
                to_layout_1(ChecksummedStore(ctx.store), protocol)
            super().on_start(ctx)
            progress.add(self.machine._space.upgrade_from)

        def on_timer(self, ctx, timer):
            if timer[0] == "later":
                super().on_timer(ctx, timer[1])
            elif self.machine.loading:
                ctx.set_timer(("later", timer), 0.05)
            else:
                super().on_timer(ctx, timer)

    rng, group = Random(seed), Group(protocol, seed, server=Upgraded)
    group.do((b"SET", b"{0}photo", PHOTOGRAPH))
    assert group.do((b"INCR", b"{0}n"), session=7) == [1]
    group.do(*writes(rng, 200))
    revision = group.server(group.leader()).machine.revision
    reads = [(b"BH.GETAT", rng.choice(KEYS), b"%d" % rng.randint(0, revision)) for _ in range(100)]
    reads += [(b"DBSIZE",), (b"KEYS", b"*"), (b"GET", b"{0}photo")]
    expected = group.do(*reads)
    lasting = 2 + group.do(*[(b"TTL", key) for key in KEYS]).count(-1)
    group.settle()
    downgrade.append(True)
    for _ in range(5):
        power_cycle(group, group.names)
        group.run(rng.uniform(0.7, 0.9))
    assert len(progress - {b"", b"s"}) >= 2, "starts found an unfinished upgrade"
    assert group.do(*reads) == expected
    assert group.do((b"INCR", b"{0}n"), session=7) == [1]
    group.run(3.0)
    group.settle()
    for name in group.names:
        machine = group.server(name).machine
        assert len(list(machine.references.after())) == 1
        assert machine.execute(Operation((b"DBSIZE",)), 501.0).value == lasting


@pytest.mark.parametrize("command", [(b"GET", b"k"), (b"SETNX", b"k", b""), (b"KEYS", b"k"), (b"GET", b"p")])
@both_protocols
def test_damage_that_a_command_finds_is_healed_from_the_group(protocol, command):
    group = Group(protocol)
    group.do((b"SET", b"k", b"precious"), (b"SET", b"p", b"precious" + PHOTOGRAPH))
    expected = group.do(command)
    group.do(*[(b"SET", b"%d" % number, b"") for number in range(50)])
    server = group.server(group.leader())
    disk = server.machine.records.store._store
    for key, value in list(disk.scan()):
        disk.put(key, value.replace(b"precious", b"previous"))
    assert group.do(command) == expected
    group.settle()
    assert len(server.damages) == 1
    assert server.machine.query((b"GET", b"k")).value == b"precious"
    group.run(1.0)
    assert server.complete


def test_a_running_view_service_rewrites_its_damaged_record():
    group = Group("primary-backup")
    group.world.endpoints["v/views"].live.store.put(b"pv", b"rotten")
    group.run(0.5)
    power_cycle(group, ["v"])
    group.world.apply(Crash(group.leader()))
    assert group.do((b"SET", b"k", b"v")) == ["OK"]
