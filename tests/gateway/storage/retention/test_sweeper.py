"""Retention in simulated gateways."""

import json
import re
import zlib
from functools import partial
from random import Random

import msgspec
import pytest

import topologies
from gateway.cluster.config import from_tables
from gateway.messages import Offered
from gateway.node import Gateway, GatewayConfig
from gateway.storage.retention import sweeper
from gateway.storage.retention.limits import KindLimits, Retention
from kv.tiers import tier
from tests.gateway.scene import (
    HOSTS,
    Endpoint,
    Execute,
    Scene,
    ToGateway,
    client_of,
    make_observation,
    make_observations,
)
from tests.gateway.storage.retention.model import DAY_S, items_of, observed, size, swept
from underlay.errors import InputError
from underlay.faults import Crash, LoseDisk, Restart
from underlay.plan import DevicePlan, NodePlan


def all_keys(scene):
    return {key for key in scene.do(b"KEYS", b"*") if not key.startswith(b"retention:")}


def gateway_plan(retention, node=Gateway):
    make = partial(node, partial(client_of, tier("paxos", HOSTS)), GatewayConfig(retention=retention))
    return DevicePlan((NodePlan("gateway", make, 7000), NodePlan("endpoint", Endpoint, 7003)))


def keys(observations):
    return sorted(observation.key() for observation in observations)


def stored_keys(scene, devices=("cam1",)):
    ranges = [(f"obs:{{{device}}}:".encode(), f"obs:{{{device}}};".encode()) for device in devices]
    return [key for start, end in ranges for key in scene.do(b"BH.RANGE", start, end, b"1000")[1]]


def scene_with(kind="paxos", **limits):
    return Scene(kind, GatewayConfig(retention=Retention(**limits)))


def restart(scene):
    scene.world.apply(Crash("sink"))
    scene.world.apply(Restart("sink"))
    scene.run(1.0)


@pytest.mark.parametrize("kind", ["primary-backup", "sharded"])
def test_keep_bytes_leaves_the_newest_of_all_devices(kind):
    some = [make_observation(f"cam{n % 3}", n, "temperature") for n in range(600)]
    scene = scene_with(kind, keep_bytes=size(some[-100:]))
    for start in range(0, 600, 100):
        scene.offer(*some[start : start + 100])
    scene.run(3.0)
    assert stored_keys(scene, ("cam0", "cam1", "cam2")) == keys(some[-100:])
    assert sum(record["size_bytes"] for record in scene.traced("expired")) == size(some[:500])


def test_keep_days_counts_from_storing_and_across_a_restart():
    scene = scene_with(keep_days=30 / 86_400)
    early, late = [*make_observations(8), *make_observations(9, size_bytes=50_000)], make_observations(1, 2)
    scene.offer(*early, for_s=20.0)
    restart(scene)
    scene.offer(*late, for_s=7.0)
    assert all_keys(scene) == set(keys(early + late))  # after 28 s
    assert stored_keys(scene) == keys(late)  # after 33 s
    scene.run(20.0)
    assert stored_keys(scene) == []


def test_retries_after_a_restart_do_not_use_up_the_limit():
    some = make_observations(*range(10))
    scene = scene_with(keep_bytes=size(some))
    scene.offer(*some)
    restart(scene)
    scene.offer(*some, for_s=3.0)
    assert stored_keys(scene) == keys(some)


@pytest.mark.parametrize("kind", ["paxos", "sharded"])
def test_a_gateway_that_lost_its_disk_counts_all_and_other_keys_stay(kind):
    some = make_observations(*range(1, 9), size_bytes=40_000)
    scene = scene_with(kind, keep_bytes=size(some[-5:]))
    scene.do(b"SET", b"obs:notes", b"mine")
    scene.offer(*some[:5])
    for fault in (Crash, LoseDisk, Restart):
        scene.world.apply(fault("sink"))
    scene.run(0.001)
    scene.offer(*some[5:], for_s=10.0)
    assert (scene.do(b"EXISTS", *keys(some[:3])), scene.do(b"EXISTS", *keys(some[3:]))) == (0, 5)
    assert scene.do(b"GET", b"obs:notes") == b"mine"


def test_three_gateways_with_faults_follow_the_model(monkeypatch):
    """A step takes 20 s: one write, a fault near the sweep, expiry after 10 s, and the check after 15 s."""
    monkeypatch.setattr(sweeper, "IDLE_S", 3.0)
    retention = Retention(70 / DAY_S, 140_000, {"temperature": KindLimits(keep_bytes=4000)})
    gateways = ("a", "b", "c")
    rng, scene = Random(0), Scene(more={name: gateway_plan(retention) for name in gateways})
    model, times = {}, rng.sample(range(1000), 1000)
    for step in range(10):
        device, began_s = rng.choice(("cam1", "cam2")), scene.world.now
        if model and rng.random() < 0.4:
            deleted = rng.choice(list(model))
            scene.world.inject("client/client", Execute((b"DEL", deleted.key())))
            del model[deleted]
        scene.run(0.1)
        new = [observed(times.pop(), device) for _ in range(16)]
        if rng.random() < 0.5:
            new = [observed(times.pop(), device, "photograph", 69_000)]
        for gateway in rng.sample(gateways, 2):  # the second is a retry
            scene.world.inject(f"{gateway}/endpoint", ToGateway(Offered(step, "http", tuple(new))))
        scene.run(rng.uniform(1.0, 1.1))
        failing = rng.choice(gateways), rng.choice(HOSTS)
        for fault in (*map(Crash, failing), LoseDisk(failing[0])):
            scene.world.apply(fault)
        scene.world.run_until(began_s + 15)
        for name in failing:
            scene.world.apply(Restart(name))
        model = swept(model | dict.fromkeys(new, began_s), retention, began_s)
        model = swept(model, retention, began_s + 15)
        assert all_keys(scene) == set(items_of(*model)), step


def test_a_first_limit_frees_full_disks_while_writes_wait():
    some = [observed(t_s, size_bytes=500_000) for t_s in range(14)]
    waiting = [observed(100, f"cam{number}") for number in range(40)]
    scene = Scene(more={"limited": gateway_plan(Retention(keep_bytes=600_000))})
    scene.world.apply(Crash("limited"))
    scene.offer(
        *(msgspec.structs.replace(one, payload=Random(one.t_event).randbytes(500_000)) for one in some[:-1])
    )
    scene.offer(some[-1], for_s=5.0)
    for host in HOSTS:
        disk = scene.world.hosts[host].disk
        disk.size_bytes = 1 << 30
        disk.size_bytes -= disk.room_bytes - 900_000
    scene.run(4.0)
    scene.world.apply(Restart("limited"))
    scene.run(0.001)
    scene.world.inject("limited/endpoint", ToGateway(Offered(1, "http", tuple(waiting))))
    scene.run(5.0)
    assert len(scene.stored) == len(some)
    scene.run(100.0)
    assert all_keys(scene) == set(items_of(some[-1], *waiting))


def test_an_upgrade_keeps_the_data_and_the_ages_of_a_released_ledger():
    """The ledger has 300 rows, of which the first two were removed. Their keys were stored again since."""
    some = [*map(observed, range(299)), observed(299, size_bytes=100_000)]
    rows = [[0 if one.t_event < 280 else 20, one.key(), size([one])] for one in some]
    rows[-1].append(list(items_of(some[-1]))[1:])
    encode = msgspec.msgpack.encode

    class Upgraded(Gateway):
        def on_start(self, ctx):
            if ctx.now > 1:
                ctx.store.put(b"r:complete", b"1")
                ctx.store.put(b"r:state", encode((2, 300, size(some[2:]))))
                ctx.store.put(b"r:chunk" + bytes(8), zlib.compress(encode(rows[:256])))
                for number in range(256, 300):
                    ctx.store.put(b"r:row" + number.to_bytes(8), encode(rows[number]))
                super().on_start(ctx)

    scene = Scene(more={"upgraded": gateway_plan(Retention(40 / DAY_S, size(some)), Upgraded)})
    scene.world.apply(Crash("upgraded"))
    scene.offer(*some, for_s=27.0)
    scene.world.apply(Restart("upgraded"))
    for at_s, left in ((36, some), (42, some[:2] + some[280:]), (62, some[:2]), (80, [])):
        scene.world.run_until(at_s)
        assert all_keys(scene) == set(items_of(*left))
    assert not [key for key in scene.world.durable("upgraded/gateway") if key.startswith(b"r:")]


@pytest.mark.parametrize(
    ("kinds", "error"),
    [
        ({"Photograph": {}}, "'Photograph' is not a valid kind"),
        ({"photograph": {"keep_byte": 1}}, r"storage\.kinds\.photograph.*keep_bytes"),
        ({"photograph": {"keep_days": 0}}, r"storage\.kinds\.photograph\.keep_days"),
        ({"photograph": 5}, "expected a table"),
    ],
)
def test_bad_limits_of_a_kind_are_refused(kinds, error):
    with pytest.raises(InputError, match=error):
        from_tables({"id": "x", "hosts": {"a": {"address": "127.0.0.1"}}, "storage": {"kinds": kinds}})


@pytest.mark.slow
def test_two_gateways_share_the_limit_of_a_spec(tmp_path):
    path = tmp_path / "spec.toml"
    sensors = 'duration_s = 30\ndeadline_s = 10\n[[sensor]]\nkind = "temperature"\nperiod_s = 1\n'
    path.write_text(f'{sensors}[storage]\nkind = "paxos"\nhosts = 3\ngateways = 2\nkeep_bytes = 2000')
    run = topologies.run(path, architecture="star", fabric="simulation", out=tmp_path / "run")
    assert run.verdict.state == "safe"
    assert run.summary.tier.lost == 0
    (trace,) = tmp_path.rglob("trace.jsonl")
    records = [json.loads(line) for line in trace.read_text().splitlines()]
    expired = [record for record in records if record["event"] == "expired"]
    count = sum(record["count"] for record in expired)
    left = sum(record["event"] == "stored" for record in records) - count
    assert 1700 < left * sum(record["size_bytes"] for record in expired) / count <= 2000


def test_a_retention_without_a_storage_tier_is_an_error(tmp_path):
    (tmp_path / "spec.toml").write_text("[storage]\nkeep_days = 1")
    with pytest.raises(InputError, match=r"storage\.keep_days: retention requires a storage tier"):
        topologies.check(tmp_path / "spec.toml")


@pytest.mark.parametrize("sweep_ends", [True, False])
def test_logged_deletions_add_up_across_restarts(capsys, monkeypatch, sweep_ends):
    some = make_observations(*range(1, 31))
    retention = Retention(keep_bytes=size(some[-2:]))
    scene = Scene(config=GatewayConfig(retention=retention, keep_dead_letters=True))
    scene.offer(*some[:10], for_s=5.0)
    with monkeypatch.context() as patch:
        if not sweep_ends:
            patch.setattr(sweeper.Sweeper, "_on_swept", lambda *arguments: None)
        scene.offer(*some[10:], for_s=5.0)
    restart(scene)
    restart(scene)
    assert stored_keys(scene) == keys(some[-2:])
    assert re.findall(r"retention: deleted (\d+)", capsys.readouterr().err) == ["8", "20"]
