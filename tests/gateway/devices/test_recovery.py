"""A restarted gateway knows its devices and their latest values."""

from msgspec.structs import replace

from gateway.devices import registry
from gateway.messages import Devices
from gateway.node import GatewayConfig
from kv.client import Client
from tests.gateway.scene import HOSTS, Execute, Scene, make_observation, make_observations
from underlay.faults import Crash, LoseDisk, Restart
from underlay.store import OrderedMap

DURABLE = GatewayConfig(durable_registry=True)


def latest(scene):
    return {(state.name, last.kind): last.id for state in scene.ask(Devices(), 1.0) for last in state.latest}


def test_latest_values_survive_a_crash_without_the_help_of_the_tier():
    scene = Scene(config=DURABLE)
    for host in HOSTS:
        scene.world.apply(Crash(host))
    scene.offer(
        *make_observations(1, 3, 2),
        make_observation("cam1", 4, "motion"),
        make_observation("door", 7, "motion"),
    )
    before = scene.ask(Devices(), 1.0)
    scene.world.apply(Crash("sink"))
    scene.world.apply(Restart("sink"))
    scene.run(1.0)
    after = scene.ask(Devices(), 1.0)
    assert [(s.name, s.last_heard, s.latest) for s in after] == [
        (s.name, s.last_heard, s.latest) for s in before
    ]
    assert [(state.kept, round(state.age_s - before[0].age_s)) for state in after] == [(0, 2), (0, 2)]
    scene.offer(*make_observations(0))
    assert latest(scene)["cam1", "temperature"] == "cam1:3"


def test_a_gateway_without_a_saved_registry_finds_the_series_in_the_tier():
    """As with a folder that an earlier release kept."""
    scene = Scene(config=DURABLE)
    scene.world.apply(Crash("sink"))
    scene.world.apply(LoseDisk("sink"))
    for observation in (*make_observations(1, 10, 2), make_observation("door", 7, "motion")):
        scene.do(b"SET", observation.key(), observation.encode())
    scene.world.apply(Restart("sink"))
    scene.run(15.0)
    assert latest(scene) == {("cam1", "temperature"): "cam1:10", ("door", "motion"): "door:7"}


def test_a_following_gateway_finds_what_others_store_without_reading_all_of_it(monkeypatch):
    scene = Scene("sharded", GatewayConfig(durable_registry=True, follow_store=True))
    commands, call = [], Client.call
    monkeypatch.setattr(
        Client, "call", lambda *args, **options: (commands.append(args[2][0]), call(*args, **options))
    )
    scene.world.apply(Crash("sink"))
    for first in range(0, 4000, 100):
        some = make_observations(*range(first, first + 100), size_bytes=1)
        scene.world.inject(
            "client/client",
            Execute((b"MSET", *(part for reading in some for part in (reading.key(), reading.encode())))),
        )
    scene.do(b"SET", b"obs:{cam1}:temperature:note", b"not an observation")
    scene.world.apply(Restart("sink"))
    scene.run(10.0)
    assert latest(scene) == {("cam1", "temperature"): "cam1:3999"}
    assert commands.count(b"BH.KEYS") < 60
    for observation in (
        *make_observations(4000),
        make_observation("cam1", 1, "wind"),
        make_observation("north/AA:BB", 2, "m/s"),
    ):
        scene.do(b"SET", observation.key(), observation.encode())
    scene.world.apply(Crash("sink"))
    scene.world.apply(Restart("sink"))
    assert list(latest(scene).values()) == ["cam1:4000", "cam1:1", "north/AA:BB:2"]


def test_a_large_observation_is_found_with_its_size():
    scene = Scene(config=DURABLE)
    scene.offer(*make_observations(1, size_bytes=70_000))
    ((before,),) = (state.latest for state in scene.ask(Devices(), 1.0))
    for verb in (Crash, LoseDisk, Restart):
        scene.world.apply(verb("sink"))
    scene.run(3.0)
    assert scene.ask(Devices(), 1.0)[0].latest == (replace(before, t_kept=before.t_gen),)


def test_a_forgotten_device_leaves_the_disk_too(monkeypatch):
    monkeypatch.setattr(registry, "DEVICES_MAX", 2)
    devices, store = registry.Registry(), OrderedMap()
    devices.load(store, 0.0)
    for now, name in enumerate("abac"):
        devices.kept(make_observation(name, now, "motion"), 40, now, now)
    assert [key for key, _ in store.scan(b"l:", b"l;")] == [b"l:a/motion", b"l:c/motion"]
