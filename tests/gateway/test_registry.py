"""The registry's memory is bounded."""

import msgspec
import pytest

from gateway import registry
from gateway.messages import Latest
from underlay.store import OrderedMap


def test_a_full_registry_forgets_the_device_that_it_heard_least_recently(monkeypatch):
    monkeypatch.setattr(registry, "DEVICES_MAX", 2)
    devices = registry.Registry()
    for now, name in enumerate("abac"):
        devices.repeated(name, now)
    assert [each.name for each in devices.states(4.0)] == ["a", "c"]


@pytest.mark.parametrize("all_for_tier", [True, False])
def test_a_released_latest_value_is_checked_against_the_store_if_it_went_there(all_for_tier):
    disk, devices = OrderedMap(), registry.Registry()
    latest = Latest("cam1:1", "wind", t_event=1.0, t_gen=1.0, t_kept=1.0, size_bytes=30, key=b"key")
    disk.put(b"l:cam1/wind", msgspec.msgpack.encode((latest, 1.0)))
    devices.load(disk, 5.0, all_for_tier=all_for_tier)
    assert devices.entry("cam1", "wind").for_tier is all_for_tier
