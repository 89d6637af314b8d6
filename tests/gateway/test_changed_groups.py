"""A gateway finds a group that has joined, although none of its own commands is redirected there."""

from gateway.devices.recovery import Recovery
from gateway.messages import Devices, StorageState
from gateway.node import GatewayConfig
from gateway.storage.retention.limits import Retention
from kv.operations import Outcome
from kv.sharding.config import Configuration, join
from kv.slots import SLOTS, slot_of
from tests.gateway.scene import HOSTS, Scene, make_observation

READING = make_observation("door", 7, "motion")


def scene_with_unknown_group(config=None):
    """g3 has the reading's slot and no other. The gateway knows only g1."""
    scene = Scene("sharded", config)
    slot = slot_of(READING.key())
    scene.do(b"BH.MOVE", b"0-%d,%d-%d" % (slot - 1, slot + 1, SLOTS - 1), b"g1", group="ctl")
    scene.do(b"BH.MOVE", b"%d" % slot, b"g3", group="ctl")
    directory = scene.world.node("sink/gateway")._client.directory
    directory.configuration = Configuration()
    directory.learn(Outcome(join(Configuration(), "g1", [f"{host}/g1" for host in HOSTS]).encode()))
    scene.do(b"SET", READING.key(), READING.encode())
    return scene


def test_the_state_of_the_store_lists_it():
    groups = scene_with_unknown_group().ask(StorageState(), 1.0)
    assert {group.name: group.slots for group in groups} == {"g1": SLOTS - 1, "g2": 0, "g3": 1}


def test_the_latest_values_include_it():
    scene = scene_with_unknown_group(GatewayConfig(follow_store=True))
    assert [state.name for state in scene.ask(Devices(), 1.0)] == ["door"]


def test_retention_deletes_there(monkeypatch):
    monkeypatch.setattr(Recovery, "run", lambda *_: None)  # it would find the group too
    scene = scene_with_unknown_group(GatewayConfig(retention=Retention(keep_bytes=1)))
    scene.run(8.0)
    assert not scene.has(READING)
