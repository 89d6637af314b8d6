"""Imported readings are stored once, and never displace or hide another."""

from itertools import permutations

import msgspec
import pytest

from edge.observation import Observation, ObservationId
from gateway.messages import Fetch, TimeRange
from gateway.node import GatewayConfig
from gateway.storage.import_records.readings import Import, ImportCounts, Imported
from gateway.storage.retention.limits import Retention
from tests.gateway.interleaving import PHOTOGRAPH, overtakings
from tests.gateway.scene import Scene, ToGateway


def reading(value, t_event=60.0, device="box"):
    return Observation(ObservationId(device, 1), "temperature", t_event, 0.5, msgspec.msgpack.encode(value))


def store(scene, *requests):
    """Send the requests at once, and return the sum of their counts."""
    for token, readings in enumerate(requests):
        scene.world.inject("sink/endpoint", ToGateway(Import(token, tuple(readings))))
    scene.run(1.0)
    answers = [scene.world.node("sink/endpoint").answers.pop() for _ in requests]
    assert not any(answer.problem for answer in answers)
    return ImportCounts(sum(ack.body.new for ack in answers), sum(ack.body.known for ack in answers))


def stored(scene, device="box"):
    return sorted(map(Observation.encode, scene.ask(TimeRange(device, "temperature"), 0.5).observations))


def test_concurrent_imports_in_any_order_store_each_reading_of_one_key_once():
    scene = Scene()
    rows = (20, 60.0, 0), (20, 60.0, 1), (21, 60.0, 0), (20, 60.0001, 0)
    for n, order in enumerate(permutations(rows)):
        readings = [Imported(reading(value, at, f"box{n}"), copy) for value, at, copy in order]
        assert store(scene, readings[:1] * 2, readings[::-1], readings[1:3]) == ImportCounts(4, 4)
        assert stored(scene, f"box{n}") == sorted(imported.observation.encode() for imported in readings)


def test_live_readings_are_recognised_and_kept():
    scene = Scene()
    scene.offer(reading(20), reading(21))
    assert store(scene, [Imported(reading(raw)) for raw in (22, 21, {"value": 20.0})]) == ImportCounts(1, 2)
    store(scene, [Imported(reading(23, 120.0))])
    scene.offer(reading(23, 120.0), reading(24, 120.0))
    expected = reading(20), reading(21), reading(22), reading(23, 120.0), reading(24, 120.0)
    assert stored(scene) == sorted(map(Observation.encode, expected))


@pytest.mark.parametrize("size_bytes", [40_000, 200_000])
def test_large_payloads_are_stored_once(size_bytes):
    scene = Scene()
    large = reading(b"x" * size_bytes)
    readings = list(map(Imported, (reading(1, 0.0), large, reading(2, 120.0))))
    assert store(scene, readings) == ImportCounts(3, 0)
    assert store(scene, readings) == ImportCounts(0, 3)
    assert scene.ask(Fetch(large.key()), 1.0) == large


def test_retention_covers_imported_readings():
    scene = Scene(config=GatewayConfig(retention=Retention(keep_days=10 / 86_400)))
    scene.run(5.0)
    store(scene, [Imported(reading(20))])
    assert stored(scene)
    scene.run(15.0)
    assert not stored(scene)


def test_a_chunk_is_uploaded_again_if_a_clock_step_expires_it():
    def start_import(gateways):
        return gateways.import_("", [Imported(PHOTOGRAPH)])

    def expire_uploads(gateways):
        for key in gateways.tier.items(b"upload:*"):
            gateways.tier.do(b"DEL", key)
        return gateways

    for gateways in overtakings(lambda gateways: gateways, start_import, expire_uploads):
        gateways.assert_holds(PHOTOGRAPH)
