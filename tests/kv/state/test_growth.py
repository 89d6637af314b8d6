"""No handler's work grows with the keys, and every transfer ends. `make soak` has a million keys."""

from random import Random

import pytest

from kv.machine import KeyValueMachine
from kv.operations import Operation
from kv.primary_backup.journal import Journal, State
from kv.state import transfer
from tests.kv.state.group import PROTOCOLS, Group
from tests.kv.stored import records_of
from underlay.faults import Crash, LoseDisk, Restart
from underlay.store import OrderedMap


def mset(number):
    return b"MSET", *(part for at in range(500) for part in (b"{%d}%d" % (number, at), b"v" * 16))


@pytest.mark.sweep(1)
@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_many_keys_need_no_long_handler(protocol, seed, accesses, request):
    soaking = (request.config.getoption("--seeds") or 0) >= 1000
    batches = 2000 if soaking and seed == 0 else 24
    group = Group(protocol, seed)
    for number in range(0, batches, 4):
        group.do(*map(mset, range(number, number + 4)))
    lost = next(name for name in group.names if name != group.leader())
    for fault in (Crash(lost), LoseDisk(lost), Restart(lost)):
        group.world.apply(fault)
    for number in range(1000 + 10 * batches):
        group.do(mset(number % batches)[:41])
        if group.server(lost).machine.revision:
            break
    assert group.server(lost).machine.query((b"DBSIZE",)).value == 500 * batches
    group.settle()
    leader = group.leader()
    for fault in (Crash(leader), Restart(leader)):
        group.world.apply(fault)
    cursor, scanned = b"", 0
    while cursor != b"0":
        ((cursor, keys),) = group.do((b"SCAN", cursor or b"0", b"COUNT", b"1000000"))
        scanned += len(keys)
    assert scanned == 500 * batches
    assert group.do((b"FLUSHALL",), (b"DBSIZE",), (b"GET", b"{1}1")) == ["OK", 0, None]
    group.settle()
    assert 1000 < accesses["most"] < 4000


@pytest.mark.sweep(20)
def test_a_transfer_under_the_heaviest_load_ends_with_an_exact_state(seed, monkeypatch):
    monkeypatch.setattr(transfer, "DEBT_BYTES_MAX", 5000)
    rng = Random(seed)
    source, target = Journal(KeyValueMachine(5), 1000), Journal(KeyValueMachine(5), 1000)
    source.load(OrderedMap())
    target.load(OrderedMap())

    def write(flushes):
        key = b"{%d}%d" % (rng.randrange(3), rng.randrange(200))
        commands = [(b"SET", key, rng.randbytes(30), b"EX", b"9"), (b"DEL", key), (b"FLUSHDB",)]
        source.machine.execute(Operation(rng.choices(commands, [60, 20, flushes])[0]), 1.0)
        if rng.random() < 0.1:
            source.checkpoint()

    for _ in range(300):
        write(flushes=0)
    sending, expected = transfer.Transfer(source, 300), None
    while not sending.done:
        while expected is None and not sending.outpaced:
            write(flushes=seed % 2)
        part = sending.in_flight[0]
        assert part.number < 1000
        target.stage(part.records)
        sending.acknowledge(part.number + 1)
        if expected is None and sending.position is not None:
            expected = records_of(source.machine)
    target.install(State())
    assert records_of(target.machine) == expected
    assert not source.observers
