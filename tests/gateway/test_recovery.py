"""A restarted gateway knows its devices and their latest values."""

from gateway import registry
from gateway.messages import Devices
from gateway.node import GatewayConfig
from tests.gateway.scene import HOSTS, Scene, made, seen
from underlay.faults import Crash, LoseDisk, Restart
from underlay.store import OrderedMap

DURABLE = GatewayConfig(durable_registry=True)


def latest(scene):
    return {(state.name, each.kind): each.id for state in scene.ask(Devices(), 1.0) for each in state.latest}


def test_latest_values_survive_a_crash_without_the_help_of_the_tier():
    scene = Scene(config=DURABLE)
    for host in HOSTS:
        scene.world.apply(Crash(host))
    scene.offer(*seen(1, 3, 2), made("cam1", 4, "motion"), made("door", 7, "motion"))
    before = scene.ask(Devices(), 1.0)
    scene.world.apply(Crash("sink"))
    scene.world.apply(Restart("sink"))
    scene.run(1.0)
    after = scene.ask(Devices(), 1.0)
    assert [(s.name, s.last_heard, s.latest) for s in after] == [
        (s.name, s.last_heard, s.latest) for s in before
    ]
    assert [(state.kept, round(state.age_s - before[0].age_s)) for state in after] == [(0, 2), (0, 2)]
    scene.offer(*seen(0))
    assert latest(scene)["cam1", "temperature"] == "cam1:3"


def test_a_gateway_without_a_saved_registry_finds_the_series_in_the_tier():
    """As with a folder that an earlier release kept."""
    scene = Scene(config=DURABLE)
    scene.world.apply(Crash("sink"))
    scene.world.apply(LoseDisk("sink"))
    for observation in (*seen(1, 10, 2), made("door", 7, "motion")):
        scene.do(b"SET", observation.key(), observation.encode())
    scene.world.apply(Restart("sink"))
    scene.run(15.0)
    assert latest(scene) == {("cam1", "temperature"): "cam1:10", ("door", "motion"): "door:7"}


def test_a_forgotten_device_leaves_the_disk_too(monkeypatch):
    monkeypatch.setattr(registry, "DEVICES_MAX", 2)
    devices, store = registry.Registry(), OrderedMap()
    devices.load(store)
    for now, name in enumerate("abac"):
        devices.kept(made(name, now, "motion"), 40, now, now)
    assert [key for key, _ in store.scan(b"l:", b"l;")] == [b"l:a/motion", b"l:c/motion"]
