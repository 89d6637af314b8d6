"""The gateway node acknowledges, refuses, recovers and audits."""

from __future__ import annotations

from collections import Counter

import pytest

from edge.observation import Arrived, Observation, ObservationId
from gateway.delivery.spool import Bounds
from gateway.messages import (
    DeadLetters,
    Devices,
)
from gateway.node import GatewayConfig
from kv.tiers import Kind
from tests.gateway.scene import HOSTS, LONG_S, Scene, ids, make_observation, make_observations
from underlay.faults import Crash, Heal, Partition, Restart


@pytest.mark.parametrize("kind", ["primary-backup", "paxos", "sharded"])
def test_accepted_observations_reach_every_kind_of_tier(kind: Kind) -> None:
    scene = Scene(kind)
    some = make_observations(1, 2, 3)
    scene.feed(*some)
    scene.run(2.0)
    assert scene.stored == ids(some)
    assert all(scene.has(observation) for observation in some)


def test_what_was_acknowledged_outlives_a_crash_of_the_sink() -> None:
    """It is kept before the tier has it, and is written when the sink is back."""
    scene = Scene()
    scene.world.apply(Partition((HOSTS,)))
    some = make_observations(1, 2, 3)
    scene.feed(*some)
    scene.run(1.0)
    assert scene.kept == Counter(ids(some))
    scene.world.apply(Crash("sink"))
    scene.run(1.0)
    scene.world.apply(Heal())
    scene.run(1.0)
    assert scene.stored == []
    scene.world.apply(Restart("sink"))
    scene.run(10.0)
    assert scene.stored == ids(some)
    assert all(scene.has(observation) for observation in some)


@pytest.mark.parametrize("kind", ["primary-backup", "paxos", "sharded"])
def test_nothing_is_lost_however_long_the_tier_is_away(kind: Kind) -> None:
    """Every call's deadline passes again and again meanwhile."""
    scene = Scene(kind)
    for host in HOSTS:
        scene.world.apply(Crash(host))
    some = make_observations(*range(100))  # more than there are lanes
    scene.feed(*some)
    scene.run(LONG_S)
    assert scene.kept == Counter(ids(some))
    assert scene.stored == []
    for host in HOSTS:
        scene.world.apply(Restart(host))
    scene.run(LONG_S)
    assert scene.stored == ids(some)
    assert scene.has(some[0])
    assert scene.has(some[-1])


def test_a_full_spool_acknowledges_nothing_more_until_there_is_room() -> None:
    """The sender is told that the gateway is busy, and retries."""
    small, large = *make_observations(1), *make_observations(2, size_bytes=1000)
    scene = Scene(config=GatewayConfig(bounds=Bounds(bytes_max=len(large.encode()))))
    scene.world.apply(Partition((HOSTS,)))
    scene.feed(small, large)
    scene.run(1.0)
    assert scene.kept == {"cam1:1": 1}
    (full,) = scene.traced("spool-full")
    assert (full["id"], full["spooled_bytes"]) == ("cam1:2", len(small.encode()))
    scene.world.apply(Heal())
    scene.run(10.0)
    assert scene.kept == {"cam1:1": 1, "cam1:2": 1}
    assert scene.stored == ["cam1:1", "cam1:2"]


@pytest.mark.slow
def test_observations_refused_during_a_long_outage_are_stored_after_it() -> None:
    """Each is stored once and in its device's order, although the spool holds only a few."""
    some = [make_observation(f"cam{n % 3}", n, "temperature") for n in range(1500)]
    bounds = Bounds(bytes_max=20 * len(some[0].encode()))
    scene = Scene(config=GatewayConfig(bounds=bounds))
    for host in HOSTS:
        scene.world.apply(Crash(host))
    for start in range(0, len(some), 100):
        scene.feed(*some[start : start + 100])
        scene.run(20.0)
    assert scene.stored == []
    assert len(scene.kept) < 20
    for host in HOSTS:
        scene.world.apply(Restart(host))
    scene.run(600.0)
    assert scene.kept == Counter(ids(some))
    assert len(scene.stored) == len(some)
    for device in ("cam0", "cam1", "cam2"):
        assert [id_ for id_ in scene.stored if id_.startswith(device)] == [
            id_ for id_ in ids(some) if id_.startswith(device)
        ]


def test_the_audit_finds_missing_and_altered_observations() -> None:
    scene = Scene(config=GatewayConfig(read_back_at_s=20.0))
    gone, changed, well = make_observations(1, 2, 3)
    scene.feed(gone, changed, well)
    scene.run(2.0)
    assert scene.do(b"DEL", gone.key()) == 1
    scene.do(b"SET", changed.key(), b"something else")
    scene.world.run_until(25.0)
    (record,) = scene.traced("read-back")
    assert record["checked"] == 3
    assert sorted(record["missing"]) == ids([gone, changed])


def test_the_audit_waits_for_an_unreachable_tier() -> None:
    """No answer is no proof that anything is missing."""
    scene = Scene(config=GatewayConfig(read_back_at_s=10.0))
    scene.feed(*make_observations(1, 2))
    scene.run(2.0)
    scene.world.apply(Partition((HOSTS,)))
    scene.run(LONG_S)
    assert scene.traced("read-back") == []
    scene.world.apply(Heal())
    scene.run(10.0)
    (record,) = scene.traced("read-back")
    assert (record["checked"], record["missing"]) == (2, [])


def test_an_endpoint_gets_one_decision_per_observation() -> None:
    scene = Scene()
    first, second = make_observations(1, 2)
    bad = Observation(ObservationId("cam{1}", 3), "temperature", 0.0, 0.5, b"")
    assert scene.offer(first, second, bad, first) == ["kept", "kept", "dead-letter", "duplicate"]
    assert scene.offer(first) == ["duplicate"]
    scene.run(2.0)
    assert scene.stored == ids([first, second])


def test_a_flood_from_one_device_leaves_room_for_the_others() -> None:
    size_bytes = len(make_observations(1)[0].encode())
    scene = Scene(config=GatewayConfig(bounds=Bounds(bytes_max=100 * size_bytes)))
    scene.world.apply(Partition((HOSTS,)))
    assert Counter(scene.offer(*make_observations(*range(200)))) == {"kept": 51, "busy": 149}
    other = Observation(ObservationId("cam2", 1), "temperature", 0.0, 0.5, b"x" * 40)
    assert scene.offer(other) == ["kept"]
    scene.world.apply(Heal())
    scene.run(10.0)
    assert scene.offer(*make_observations(60)) == ["kept"]


def test_the_retries_of_a_flood_delay_no_other_device() -> None:
    """A dissemination keeps retrying, unlike an HTTP client."""
    flood = [make_observation("cam1", n, "temperature") for n in range(500)]
    size_bytes = len(flood[0].encode())
    scene = Scene(config=GatewayConfig(bounds=Bounds(bytes_max=100 * size_bytes)))
    scene.world.apply(Partition((HOSTS,)))
    scene.feed(*flood)
    scene.run(5.0)
    before = len(scene.kept)
    assert before < 60
    scene.feed(*(make_observation(f"cam{n}", 1, "temperature") for n in range(2, 12)))
    scene.run(0.5)
    assert len(scene.kept) == before + 10
    scene.world.apply(Heal())
    scene.run(60.0)
    assert len(scene.kept) == 510
    assert [id_ for id_ in scene.stored if id_.startswith("cam1:")] == ids(flood)


def test_a_blocking_floods_surplus_is_dead_lettered() -> None:
    """The surplus is acknowledged, so that other devices' observations behind it get through."""
    flood = [make_observation("cam1", n, "temperature") for n in range(200)]
    scene = Scene(config=GatewayConfig(bounds=Bounds(entries_max=100)))
    scene.world.apply(Partition((HOSTS,)))
    scene.offer(make_observation("cam2", 0, "temperature"))
    for surplus in flood:
        scene.world.inject("sink/gateway", Arrived(surplus, may_drop_surplus=True), sender="sink/feeder")
    scene.run(1.0)
    assert scene.kept == Counter(ids(flood))
    (cam1, cam2) = scene.ask(Devices())
    assert (cam1.kept, cam1.dead_letters, cam2.dead_letters) == (50, 150, 0)
    assert scene.ask(DeadLetters(1))[0].reason == "cam1 has more waiting than its share"
    scene.world.apply(Heal())
    scene.run(10.0)
    assert [id_ for id_ in scene.stored if id_.startswith("cam1:")] == ids(flood[:50])


@pytest.mark.parametrize("is_service", [False, True], ids=["experiment", "service"])
def test_equal_samples_within_a_millisecond_are_all_stored_and_their_retries_are_not(is_service) -> None:
    scene = Scene(config=GatewayConfig(acknowledge_stored=is_service, takes_imports=is_service))
    samples = [
        Observation(ObservationId("perch", 1), "load", 60.0 + n / 5000, 0.5, bytes([5 + n % 2]))
        for n in range(40)
    ]
    assert scene.offer(*samples, for_s=3.0) == ["kept"] * 40
    assert scene.offer(*samples, for_s=3.0) == ["duplicate"] * 40
    scene.world.apply(Crash("sink"))
    scene.world.apply(Restart("sink"))
    scene.run(3.0)
    scene.offer(*reversed(samples), for_s=3.0)
    _, _, values, _ = scene.do(b"BH.RANGE", b"obs:{perch}:", b"obs:{perch};", b"100")
    assert Counter(map(Observation.decode, values)) == Counter(samples)
