"""The registry's memory is bounded."""

import msgspec
import pytest

from edge.observation import Observation, ObservationId
from gateway.devices import registry
from gateway.messages import Latest
from underlay.store import OrderedMap


def test_a_full_registry_forgets_the_device_that_it_heard_least_recently(monkeypatch):
    monkeypatch.setattr(registry, "DEVICES_MAX", 2)
    devices = registry.Registry()
    for now, name in enumerate("abac"):
        devices.repeated(Observation(ObservationId(name, 1), "level", now, now, b"\1"), now)
    assert [state.name for state in devices.states(4.0)] == ["a", "c"]


@pytest.mark.parametrize("all_for_tier", [True, False])
def test_a_released_latest_value_is_checked_against_the_store_if_it_went_there(all_for_tier):
    disk, devices = OrderedMap(), registry.Registry()
    latest = Latest("cam1:1", "wind", t_event=1.0, t_gen=1.0, t_kept=1.0, size_bytes=30, key=b"key")
    disk.put(b"l:cam1/wind", msgspec.msgpack.encode((latest, 1.0)))
    devices.load(disk, 5.0, all_for_tier=all_for_tier)
    assert devices.entry("cam1", "wind").for_tier is all_for_tier


def test_the_senders_of_a_released_registry_exclude_imported_loggers():
    disk, devices, sent_s = OrderedMap(), registry.Registry(), 1.8e9
    for name, delay_s in (("camera", 0.001), ("logger", 2e-6)):
        latest = Latest(f"{name}:1", "wind", sent_s, sent_s, t_kept=sent_s + delay_s, size_bytes=30, key=b"k")
        disk.put(f"l:{name}/wind".encode(), msgspec.msgpack.encode((latest, sent_s)))
    devices.update_clock(sent_s + 60, sent_s + 60)
    devices.load(disk, sent_s + 60)
    assert devices.senders() == ["camera"]


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("imported_kind", ["wind", "rain"])
def test_a_silent_device_gets_its_age_back_when_a_later_import_is_undone(imported_kind, restarts):
    sent_s, now = 1.8e9, 1.8e9 + 9000
    disk = OrderedMap()

    def started(at_s):
        devices = registry.Registry()
        devices.update_clock(at_s, at_s)
        devices.load(disk, at_s)
        return devices

    live = Observation(ObservationId("mast", 1), "wind", sent_s, sent_s, b"1")
    imported = Observation(ObservationId("mast", 2), imported_kind, now - 600, now - 600, b"2")
    devices = started(sent_s)
    devices.kept(live, 30, sent_s, sent_s, for_tier=True)
    devices.found(imported, imported.key(), now, now, 30)
    if restarts:
        devices = started(now)
    assert devices.states(now)[0].age_s == 600
    devices.deleted(devices.entry("mast", imported_kind))
    devices.found(live, live.key(), now, now, 30)
    for (state,) in (devices.states(now), started(now).states(now)):
        assert (state.age_s, state.last_heard) == (9000, sent_s)
