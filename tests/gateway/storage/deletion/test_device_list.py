"""A gateway follows the deletion of a device through another gateway."""

import pytest

from gateway.devices.recovery import tombstone_key
from gateway.messages import Devices
from gateway.node import GatewayConfig
from tests.gateway.scene import Scene, make_observation
from underlay.faults import Crash, Restart

CONFIG = GatewayConfig(durable_registry=True, follow_store=True, takes_imports=True)


def listed(scene):
    scene.run(15.0)
    return [device.name for device in scene.ask(Devices(), for_s=0.1)]


@pytest.mark.parametrize("is_down", [False, True])
def test_a_deleted_device_is_not_listed_until_it_sends_again(is_down):
    scene = Scene(config=CONFIG)
    deleted, expired, later = (
        make_observation("a", 1, "level"),
        make_observation("b", 1, "level"),
        make_observation("a", 2, "level"),
    )
    scene.offer(deleted, expired)
    if is_down:
        scene.world.apply(Crash("sink"))
    scene.do(b"DEL", deleted.key())
    scene.do(b"DEL", expired.key())
    scene.do(b"SET", tombstone_key("a", scene.world.now), b"")
    if is_down:
        scene.world.apply(Restart("sink"))
    assert listed(scene) == ["b"]
    scene.offer(later)
    scene.do(b"DEL", later.key())
    assert listed(scene) == ["a", "b"]
