"""Packing in gateways, in virtual time."""

from functools import partial
from random import Random

import msgspec
import pytest

from gateway.messages import Offered
from gateway.node import Gateway, GatewayConfig
from gateway.storage.packing import backlog, moving, packer
from gateway.storage.retention.limits import Retention
from gateway.storage.series.codec import decode_block
from kv.slots import slot_of
from kv.tiers import tier
from tests.gateway.scene import HOSTS, Endpoint, Execute, Scene, ToGateway, client_of
from tests.gateway.scripted_tier import ScriptedTier
from tests.gateway.storage.retention.model import DAY_S, items_of, observed, size, swept
from tests.gateway.storage.retention.store import unpacked
from tests.scripted import ScriptedContext
from underlay.faults import Crash, Restart
from underlay.plan import DevicePlan, NodePlan
from underlay.store import OrderedMap


def start(store, disk=None, **settings):
    gateway = ScriptedContext(address="sink/gateway", store=OrderedMap(disk or {}))
    gateway.now = DAY_S
    config = GatewayConfig(takes_imports=True, pack=True, keep_dead_letters=True, **settings)
    gateway.node = Gateway(store.connect, config)
    gateway.node.on_start(gateway)
    return gateway


def settle(gateway, store):
    for _ in range(20):
        store.run()
        gateway.wait(0.5)


def test_old_readings_are_packed_at_once_and_others_by_a_later_scan(capsys):
    store, current = ScriptedTier(), observed(DAY_S - 10)
    store.do(b"SET", observed(1).key(), observed(1).encode())
    gateway = start(store)
    settle(gateway, store)
    gateway.tell(Offered(1, "http", (observed(2), current)))
    settle(gateway, store)
    assert store.items(b"obs:*") == items_of(current)
    gateway.wait(packer.SCAN_S - 25)
    assert not store.calls
    settle(gateway, store)
    assert unpacked(store.items(b"packed:*")) == items_of(observed(1), observed(2), current)
    assert capsys.readouterr().err == "packing: caught up after 1 reading\n"


def test_the_log_tells_why_packing_waits(capsys):
    store = ScriptedTier()
    store.do(b"SET", observed(1).key(), observed(1).encode())
    gateway = start(store)
    store.run()
    gateway.wait(0)
    store.run(until=b"BH.EXEC")
    store.fail("NOSPACE")
    settle(gateway, store)
    assert capsys.readouterr().err.splitlines() == [
        "packing: some readings must wait: the disks are full",
        "packing: caught up after 1 reading",
    ]


def test_packing_waits_for_the_ages_in_a_released_ledger():
    store, reading = ScriptedTier(), observed(1)
    store.do(b"SET", reading.key(), reading.encode())
    ledger = {b"r:row" + bytes(8): msgspec.msgpack.encode([5, reading.key(), size([reading])])}
    gateway = start(store, ledger, retention=Retention(keep_days=9))
    store.fail()
    for _ in range(2):
        settle(gateway, store)
    (block,) = store.items().items()
    assert decode_block(*block).stored_s.tolist() == [5]


@pytest.mark.sweep(2, cost=5)
def test_two_gateways_follow_the_model_through_crashes_and_shard_moves(monkeypatch, seed):
    monkeypatch.setattr(backlog, "AGE_S", -1000)
    monkeypatch.setattr(backlog, "HISTORY_KEYS", 10)
    monkeypatch.setattr(moving, "WINDOW_KEYS", 4)
    retention = Retention(keep_bytes=(None, 9000)[seed % 2])
    config = GatewayConfig(retention=retention, takes_imports=True, pack=True)
    make = partial(Gateway, partial(client_of, tier("sharded", HOSTS)), config)
    plan = DevicePlan((NodePlan("gateway", make, 7000), NodePlan("endpoint", Endpoint, 7003)))
    rng, scene = Random(seed), Scene("sharded", config, more={"other": plan})
    gateways, devices, sent = ("sink", "other"), ("cam1", "cam2"), {}
    for step in range(6):
        device = rng.choice(devices)
        for gateway in gateways:  # some are retries, and all have one size
            batch = tuple(observed(t_s, device) for t_s in rng.sample(range(120), 15))
            scene.world.inject(f"{gateway}/endpoint", ToGateway(Offered(step, "http", batch)))
            sent |= dict.fromkeys(batch, 0)
        scene.run(packer.DELAY_S)
        move = b"BH.MOVE", b"%d" % slot_of(device.encode()), b"g%d" % rng.randint(1, 3)
        scene.world.inject("client/client", Execute(move, "ctl"))
        scene.run(rng.uniform(0, 0.3))
        failing = rng.choice(gateways + HOSTS)
        scene.world.apply(Crash(failing))
        scene.world.apply(Restart(failing))
        scene.run(3.0)
    scene.run(25.0)
    stored = {}
    for device in devices:
        _, keys, values, _ = scene.do(b"BH.RANGE", b"obs:{%b}" % device.encode(), b"q", b"1000")
        assert [key[:7] for key in keys] in ([], [b"packed:"])
        stored.update(zip(keys, values, strict=True))
    assert unpacked(stored) == items_of(*swept(sent, retention, 0))
