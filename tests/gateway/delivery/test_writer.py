"""A destination is failing while any reading is stuck before it."""

from gateway.delivery.destinations.dispatch import Destinations
from gateway.delivery.routing.targets import Columnar
from gateway.messages import DestinationStates
from tests.gateway.scene import HOSTS, LONG_S, Scene, make_observation, make_observations
from underlay.faults import Crash, Restart


def states(scene):
    return scene.ask(DestinationStates(), for_s=0.1)


def test_a_store_that_has_lost_one_group_is_failing_until_the_group_is_back():
    scene = Scene("sharded", hosts=("store1", "store2", "store3", "store4"), replicas=1)
    devices = [f"cam{n}" for n in range(8)]
    scene.offer(*(make_observation(device, 0, "level") for device in devices), for_s=5.0)
    scene.world.apply(Crash("store3"))
    scene.offer(*(make_observation(device, 1, "level") for device in devices), for_s=11.0)
    for sequence in range(2, 16):
        (before,) = states(scene)
        scene.offer(*(make_observation(device, sequence, "level") for device in devices), for_s=5.0)
        (store,) = states(scene)
        assert store.delivered > before.delivered
        assert store.waiting > before.waiting
        assert store.failing
    scene.world.apply(Restart("store3"))
    scene.run(LONG_S)
    (store,) = states(scene)
    assert (store.waiting, store.failing) == (0, False)


def test_a_write_is_stuck_before_its_first_error():
    scene = Scene()
    for host in HOSTS:
        scene.world.apply(Crash(host))
    scene.offer(*make_observations(1), for_s=9.0)
    assert [store.trouble for store in states(scene)] == [""]
    scene.run(2.0)
    assert [store.trouble for store in states(scene)] == ["a write has taken more than 10 s"]


def test_gathering_rows_for_parquet_is_no_failure():
    destination = Columnar("rows", gather_s=60.0)
    assert Destinations().stuck_s(destination) == 70.0
