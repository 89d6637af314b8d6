"""The star's delivery guarantees under broker failures."""

from __future__ import annotations

from itertools import pairwise
from typing import Any

import pytest

from edge.events import Delivered, SessionChanged
from edge.mqtt.messages import (
    Publish,
    Received,
    Subscribed,
)
from edge.mqtt.packets import MQTT_3_1_1, MQTT_5, PublishPacket
from edge.observation import ObservationId
from edge.star.config import PublishConfig
from tests.edge.star_network import SESSION, Network, ids


@pytest.mark.parametrize("qos", [0, 1, 2])
def test_observations_are_stored_once_and_in_order(qos: Any) -> None:
    network = Network(publish=PublishConfig(qos=qos))
    network.observe(5)
    assert network.stored == ids(0, 1, 2, 3, 4)
    assert [event.hops for event in network.wire.events_of(Delivered)] == [2] * 5


@pytest.mark.parametrize("qos", [1, 2])
def test_during_the_hubs_crash_nothing_arrives_and_afterwards_everything_does(qos: Any) -> None:
    """That includes the messages that were in flight at the crash."""
    network = Network(publish=PublishConfig(qos=qos))
    network.observe(3)
    network.power_cut("hub")
    network.observe(10, every_s=1.0)
    assert network.stored == ids(0, 1, 2)
    network.power_on("hub")
    network.wire.run(20.0)
    assert network.stored == ids(*range(13))
    states = [
        event.state
        for device, event in network.wire.events
        if isinstance(event, SessionChanged) and device == "cam"
    ]
    assert states == ["connected", "disconnected", "connected"]


def test_messages_are_republished_if_the_broker_lost_its_subscribers() -> None:
    """An MQTT 5 broker reports that nobody is subscribed, so the device publishes until somebody is."""
    network = Network()
    network.power_cut("sink")
    network.power_cut("hub")
    network.power_on("hub")
    network.wire.run(20.0)
    network.observe(3)
    network.wire.run(5.0)
    assert network.stored == []
    network.power_on("sink")
    network.wire.run(20.0)
    assert sorted(network.stored) == ids(0, 1, 2)


def test_without_the_no_subscribers_code_acknowledged_messages_are_lost() -> None:
    """The broker acknowledges them without a subscriber. Only the retained value of each kind survives."""
    network = Network(publish=PublishConfig(require_subscriber=False))
    network.power_cut("sink")
    network.power_cut("hub")
    network.power_on("hub")
    network.wire.run(20.0)
    network.observe(3)
    network.power_on("sink")
    network.wire.run(20.0)
    assert network.stored == ids(2)


def test_a_sink_that_was_away_gets_what_its_persistent_session_kept() -> None:
    network = Network()
    network.power_cut("sink")
    network.observe(5)
    network.wire.run(10.0)
    network.power_on("sink")
    network.wire.run(10.0)
    assert sorted(network.stored) == ids(0, 1, 2, 3, 4)


def test_the_queue_is_bounded_in_entries() -> None:
    lost = [0, 1, 2]
    network = Network(publish=PublishConfig(queue_max=4))
    network.power_cut("hub")
    network.wire.run(10.0)
    network.observe(7)
    assert network.discarded == [(f"cam:{n}", "queue-full") for n in lost]
    network.power_on("hub")
    network.wire.run(20.0)
    assert network.stored == ids(*(n for n in range(7) if n not in lost))


def test_the_queue_is_bounded_in_bytes() -> None:
    network = Network(publish=PublishConfig(queue_bytes=5000))
    network.power_cut("hub")
    network.wire.run(10.0)
    network.observe(1, size_bytes=6000)
    network.observe(4, size_bytes=2000)
    assert network.discarded == [("cam:0", "too-large"), ("cam:1", "queue-full"), ("cam:2", "queue-full")]


def test_a_session_that_is_present_but_empty_is_subscribed_again() -> None:
    """The restarted hub creates a session, but its CONNACK is lost. The next attempt finds it empty."""
    network = Network()
    network.power_cut("hub")
    network.wire.run(10.0)
    network.power_on("hub")
    network.wire.deaf["sink"] = True
    network.wire.run(15.0)
    network.wire.deaf["sink"] = False
    network.wire.run(15.0)
    network.observe(2)
    resumed = [event.resumed for device, event in network.wire.events if isinstance(event, SessionChanged)]
    assert resumed[-1]
    assert network.stored == ids(0, 1)


@pytest.mark.parametrize(("version", "replays"), [(MQTT_5, 0), (MQTT_3_1_1, 1)], ids=["5", "3.1.1"])
def test_subscribing_again_delivers_no_retained_message_as_new(version: int, replays: int) -> None:
    network = Network(version=version)
    network.observe(2)
    network.wire.cut["sink"] = True
    network.wire.run(10.0)
    network.wire.cut["sink"] = False
    network.wire.run(15.0)
    heard = network.wire.local["sink"]
    assert sum(isinstance(message, Subscribed) for message in heard) == 2
    assert sum(isinstance(message, Received) and message.retain for message in heard) == replays
    assert [event.id for event in network.wire.events_of(Delivered)] == network.stored == ids(0, 1)


def test_messages_in_flight_are_never_discarded() -> None:
    network = Network(publish=PublishConfig(queue_max=2, in_flight_max=2))
    network.wire.cut["hub"] = True
    network.observe(3)
    assert network.discarded == [("cam:2", "queue-full")]
    network.wire.run(10.0)
    network.wire.cut["hub"] = False
    network.wire.run(20.0)
    assert network.stored == ids(0, 1)


@pytest.mark.parametrize(("durable", "kept"), [(True, [0, 1, 2]), (False, [])])
def test_a_durable_queue_survives_the_devices_own_crash(durable: bool, kept: list[int]) -> None:
    network = Network(publish=PublishConfig(durable_queue=durable))
    network.power_cut("hub")
    network.wire.run(10.0)
    network.observe(3)
    network.power_cut("cam")
    network.power_on("cam")
    network.power_on("hub")
    network.wire.run(20.0)
    assert sorted(network.stored) == ids(*kept)


def test_the_window_of_unacknowledged_publishes_is_kept() -> None:
    network = Network(publish=PublishConfig(in_flight_max=3))
    network.wire.cut["hub"] = True
    network.observe(10, every_s=0.0)
    assert len([m for m in network.wire.local["cam"] if isinstance(m, Publish)]) == 3


@pytest.mark.sweep(5)
def test_with_a_standby_delivery_goes_on_during_the_hubs_crash_and_returns_to_the_hub(seed: int) -> None:
    network = Network(brokers=("hub", "standby"), publish=PublishConfig(failover_after=2), seed=seed)
    network.observe(2)
    network.power_cut("hub")
    network.observe(20, every_s=1.0)
    network.wire.run(5.0)
    assert sorted(network.stored, key=number) == ids(*range(22))
    assert network.broker_used() == "standby"
    network.power_on("hub")
    network.wire.run(20.0)
    network.observe(2)
    assert network.broker_used() == "hub"
    assert sorted(network.stored, key=number) == ids(*range(24))


def test_without_returning_the_standby_stays_in_use() -> None:
    network = Network(brokers=("hub", "standby"), publish=PublishConfig(return_to_preferred=False))
    network.power_cut("hub")
    network.wire.run(20.0)
    network.power_on("hub")
    network.wire.run(20.0)
    network.observe(2)
    assert network.broker_used() == "standby"
    assert network.stored == ids(0, 1)


def test_duplicates_from_two_brokers_are_recognised() -> None:
    """The hub forwards the observation, but its acknowledgement never reaches the camera."""
    network = Network(brokers=("hub", "standby"))
    network.observe(1, every_s=0.0)
    network.wire.run(0.005)  # it is on its way to the hub, and nothing will come back
    network.wire.cut["cam"] = True
    network.wire.run(1.0)
    network.power_cut("hub")
    network.wire.cut["cam"] = False
    network.wire.run(30.0)
    forwarded = [p for s, r, p in network.wire.packets if isinstance(p, PublishPacket) and r == "sink"]
    assert len(forwarded) == 2
    assert network.stored == ids(0)


def test_reconnecting_backs_off_with_jitter() -> None:
    attempts = {seed: _attempts(seed) for seed in range(3)}
    for times in attempts.values():
        waits = [b - a for a, b in pairwise(times)]
        assert waits[0] < waits[3]
        assert max(waits) <= SESSION.connect_timeout_s + SESSION.backoff_max_s
    assert len({tuple(times) for times in attempts.values()}) == 3


def _attempts(seed: int) -> list[float]:
    network = Network(seed=seed)
    network.wire.log.clear()
    network.wire.crash("hub")
    network.wire.reset("hub")
    network.wire.run(60.0)
    lines = [line.split() for line in network.wire.log]
    return [float(line[0]) for line in lines if line[1] == "cam" and line[4] == "CONNECT"]


def number(id_text: str) -> int:
    return ObservationId.parse(id_text).sequence
