"""Retention deletes exactly the observations stored first, and nothing when it is off."""

import json
from collections import deque
from random import Random

import pytest
from msgspec.structs import replace

import topologies
from gateway.node import GatewayConfig
from gateway.retention.ledger import CHUNK_ROWS, Ledger, Row
from gateway.retention.sweeper import Retention
from tests.gateway.scene import HOSTS, Scene, made, seen
from underlay.errors import InputError
from underlay.faults import Crash, Heal, LoseDisk, Partition, Restart
from underlay.store import OrderedMap


def size(observations):
    return sum(len(each.key()) + len(each.encode()) for each in observations)


def keys(observations):
    return sorted(each.key() for each in observations)


def held(scene, devices=("cam1",)):
    ranges = [(f"obs:{{{device}}}:".encode(), f"obs:{{{device}}};".encode()) for device in devices]
    return [key for start, end in ranges for key in scene.do(b"BH.RANGE", start, end, b"1000")[1]]


def scene_with(kind="paxos", **limits):
    return Scene(kind, GatewayConfig(retention=Retention(**limits)))


def restart(scene):
    scene.world.apply(Crash("sink"))
    scene.world.apply(Restart("sink"))
    scene.run(1.0)


@pytest.mark.parametrize("kind", ["primary-backup", "paxos", "sharded"])
def test_keep_bytes_leaves_the_newest_of_all_devices(kind):
    some = [made(f"cam{n % 3}", n, "temperature") for n in range(600)]
    scene = scene_with(kind, keep_bytes=size(some[-100:]))
    for start in range(0, 600, 100):
        scene.offer(*some[start : start + 100])
    scene.run(3.0)
    assert held(scene, ("cam0", "cam1", "cam2")) == keys(some[-100:])
    assert sum(each["size_bytes"] for each in scene.told("expired")) == size(some[:500])


def test_keep_days_counts_from_storing_and_across_a_restart():
    scene = scene_with(keep_days=30 / 86_400)
    early, late = [*seen(8), *seen(9, size_bytes=50_000)], seen(1, 2)
    scene.offer(*early, for_s=20.0)
    restart(scene)
    scene.offer(*late, for_s=7.0)
    assert held(scene) == keys(early + late)  # after 28 s
    assert held(scene) == keys(late)  # after 33 s
    scene.run(20.0)
    assert held(scene) == []


def test_deletion_waits_for_a_tier_that_is_away():
    scene = scene_with(keep_days=5 / 86_400)
    scene.offer(*seen(1, 2))
    scene.world.apply(Partition((HOSTS,)))
    scene.run(60.0)
    assert scene.told("expired") == []
    scene.world.apply(Heal())
    scene.run(15.0)
    assert held(scene) == []


def test_retries_after_a_restart_do_not_use_up_the_limit():
    some = seen(*range(10))
    scene = scene_with(keep_bytes=size(some))
    scene.offer(*some)
    restart(scene)
    scene.offer(*some, for_s=3.0)
    assert held(scene) == keys(some)


@pytest.mark.parametrize("kind", ["paxos", "sharded"])
def test_data_without_a_ledger_is_found_and_other_keys_stay(kind):
    some = seen(*range(1, 9), size_bytes=40_000)
    scene = scene_with(kind, keep_bytes=size(some[-5:]))
    scene.do(b"SET", b"obs:notes", b"mine")
    scene.offer(*some[:5])
    for fault in (Crash, LoseDisk, Restart):
        scene.world.apply(fault("sink"))
    scene.run(0.001)
    scene.offer(*some[5:], for_s=10.0)
    assert (scene.do(b"EXISTS", *keys(some[:3])), scene.do(b"EXISTS", *keys(some[3:]))) == (0, 5)
    assert scene.do(b"GET", b"obs:notes") == b"mine"


def test_expired_observations_are_not_reported_missing():
    (one,) = seen(1)
    some = [one, replace(one, payload=b"other"), *seen(2)]
    scene = Scene(config=GatewayConfig(read_back_at_s=10.0, retention=Retention(keep_bytes=size(some[2:]))))
    scene.offer(*some, for_s=10.0)
    (found,) = scene.told("read-back")
    assert (found["checked"], found["missing"]) == (1, [])
    assert held(scene) == keys(some[2:])


def test_the_ledger_is_a_durable_queue():
    rng, store, model = Random(1), OrderedMap(), deque()
    for step in range(200):
        ledger = Ledger()
        ledger.load(store)
        for n in range(rng.randrange(60) if step < 100 else 0):
            model.append(Row(step, b"key%d" % n, rng.randrange(100)))
            ledger.append(store, model[-1])
        if rows := ledger.oldest(store)[: rng.randrange(60)]:
            assert rows == [model.popleft() for _ in rows]
            ledger.remove(store, rows)
        assert (len(ledger), ledger.size_bytes) == (len(model), sum(row.size_bytes for row in model))
    assert not model
    assert len(store) <= CHUNK_ROWS
    assert not [key for key, _ in store.scan() if b"chunk" in key]


@pytest.mark.slow
def test_two_gateways_share_the_limit_of_a_spec(tmp_path):
    path = tmp_path / "spec.toml"
    sensors = 'duration_s = 30\ndeadline_s = 10\n[[sensor]]\nkind = "temperature"\nperiod_s = 1\n'
    path.write_text(f'{sensors}[storage]\nkind = "paxos"\nhosts = 3\ngateways = 2\nkeep_bytes = 2000')
    topologies.run(path, architecture="star", fabric="simulation", out=tmp_path / "run")
    (trace,) = tmp_path.rglob("trace.jsonl")
    records = [json.loads(line) for line in trace.read_text().splitlines()]
    expired = [each for each in records if each["event"] == "expired"]
    count = sum(each["count"] for each in expired)
    left = sum(each["event"] == "stored" for each in records) - count
    assert 1700 < left * sum(each["size_bytes"] for each in expired) / count <= 2000


def test_a_retention_without_a_storage_tier_is_an_error(tmp_path):
    (tmp_path / "spec.toml").write_text("[storage]\nkeep_days = 1")
    with pytest.raises(InputError, match=r"storage\.keep_days: retention requires a storage tier"):
        topologies.check(tmp_path / "spec.toml")
