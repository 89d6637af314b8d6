"""The registry's memory is bounded."""

from gateway import registry


def test_a_full_registry_forgets_the_device_that_it_heard_least_recently(monkeypatch):
    monkeypatch.setattr(registry, "DEVICES_MAX", 2)
    devices = registry.Registry()
    for now, name in enumerate("abac"):
        devices.repeated(name, now)
    assert [each.name for each in devices.states(4.0)] == ["a", "c"]
