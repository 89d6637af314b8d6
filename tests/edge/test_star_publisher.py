"""The star's publisher, against a scripted MQTT client: windows, refusals and failover."""

from __future__ import annotations

from functools import partial
from typing import Any

import msgspec
import pytest

from edge.events import Discarded
from edge.mqtt.messages import (
    NO_MATCHING_SUBSCRIBERS,
    QUOTA_EXCEEDED,
    Connected,
    Disconnect,
    Disconnected,
    Flush,
    Forget,
    Ping,
    Publish,
    Published,
    Release,
    Released,
)
from edge.mqtt.session import SessionConfig
from edge.observation import Observation, ObservationId, Observed
from edge.star.config import PublishConfig, StarConfig
from edge.star.node import Star
from tests.edge.mqtt.wire import Wire
from tests.edge.star_network import SESSION
from underlay.messages import Message
from underlay.node import Node


class Client(Node):
    """Replaces the MQTT client. It does nothing, so that the test can send the client's messages."""


class Scripted:
    """A publishing star node. The test plays its MQTT client."""

    def __init__(self, publish: PublishConfig, *brokers: str, session: SessionConfig = SESSION) -> None:
        self.wire = Wire()
        self._config = StarConfig(brokers or ("hub",), publish=publish, session=session)
        self.wire.add("cam/@mqtt", Client)
        self.wire.add("cam/star", partial(Star, self._config))

    def hear(self, *messages: Message) -> None:
        for message in messages:
            self.wire.tell("cam/star", "@mqtt", message)
            self.wire.run(0.0)

    def observe(self, *sequences: int) -> None:
        for n in sequences:
            observation = Observation(ObservationId("cam", n), "motion", 0.0, 0.0, b"")
            self.wire.tell("cam/star", "cam/sensors", Observed(observation))
            self.wire.run(0.0)

    def said(self, kind: type[Message]) -> list[Any]:
        return [message for message in self.wire.local["cam"] if isinstance(message, kind)]

    def published(self) -> list[tuple[str, int]]:
        """Broker and token of each publish."""
        return [(message.broker, message.token) for message in self.said(Publish)]


CONNECTED = Connected("hub", session_present=False, receive_maximum=20)


LOST = Disconnected("hub", "closed")


def test_a_refused_message_is_discarded() -> None:
    star = Scripted(PublishConfig())
    star.hear(CONNECTED)
    star.observe(0)
    star.hear(Published("hub", 1, 0x95))
    assert star.wire.events_of(Discarded) == [Discarded("cam:0", "refused")]


@pytest.mark.parametrize("qos", [1, 2])
def test_a_message_over_the_brokers_quota_is_published_again(qos: Any) -> None:
    star = Scripted(PublishConfig(qos))
    star.hear(CONNECTED)
    star.observe(0, 1)
    star.hear(Published("hub", 2, QUOTA_EXCEEDED))
    star.wire.run(2.0)
    if qos == 2:
        assert star.said(Release) == [], "it would release the exchange that is still in flight"
        star.hear(Published("hub", 1, 0))
        assert star.said(Release) == [Release("hub", 16)]
        star.hear(Released("hub"))
    assert star.published() == [("hub", 1), ("hub", 2), ("hub", 2)]
    assert star.wire.events_of(Discarded) == []


def test_exchanges_abandoned_in_a_failover_are_released_on_return() -> None:
    """A release that is interrupted starts again on the next connection."""
    star = Scripted(PublishConfig(qos=2), "hub", "standby")
    resumed = Connected("hub", session_present=True, receive_maximum=20)
    star.hear(CONNECTED)
    star.observe(0)
    star.hear(LOST, LOST, resumed, LOST, resumed)
    assert (star.said(Release), star.published()) == ([Release("hub", 16)] * 2, [("hub", 1)])
    star.hear(Released("hub"))
    assert star.published() == [("hub", 1)] * 2


def test_the_brokers_receive_maximum_bounds_the_window() -> None:
    star = Scripted(PublishConfig(in_flight_max=16))
    star.hear(msgspec.structs.replace(CONNECTED, receive_maximum=2))
    star.observe(0, 1, 2)
    assert star.published() == [("hub", 1), ("hub", 2)]
    star.hear(Published("hub", 1, 0))
    assert star.published()[2:] == [("hub", 3)]


def test_without_subscribers_one_message_is_published_at_a_time() -> None:
    star = Scripted(PublishConfig(unheard_retry_s=1.0))
    star.hear(CONNECTED)
    star.observe(0, 1, 2)
    star.hear(*(Published("hub", token, NO_MATCHING_SUBSCRIBERS) for token in (1, 2, 3)))
    assert star.published() == [("hub", 1), ("hub", 2), ("hub", 3)]
    star.wire.run(1.0)
    assert star.published()[3:] == [("hub", 1)]
    star.hear(Published("hub", 1, 0))
    assert star.published()[4:] == [("hub", 2), ("hub", 3)]


def test_unsent_qos_0_messages_are_republished() -> None:
    star = Scripted(PublishConfig(qos=0))
    star.hear(CONNECTED)
    star.observe(0, 1)
    star.hear(Published("hub", 1, 0), LOST, CONNECTED)
    assert star.published() == [("hub", 1), ("hub", 2), ("hub", 2)]


def test_the_client_retransmits_qos_1_messages_within_a_session() -> None:
    star = Scripted(PublishConfig(qos=1))
    star.hear(CONNECTED)
    star.observe(0)
    star.hear(LOST, CONNECTED)
    assert star.published() == [("hub", 1)]


def test_a_failover_republishes_unacknowledged_messages() -> None:
    star = Scripted(PublishConfig(failover_after=2), "hub", "standby")
    star.hear(CONNECTED)
    star.observe(0, 1)
    star.hear(Published("hub", 1, 0), LOST)
    star.wire.run(1.0)
    star.hear(LOST)
    assert star.said(Forget) == [Forget("hub")]
    star.hear(Connected("standby", session_present=False, receive_maximum=20))
    assert star.published()[2:] == [("standby", 2)]


def test_on_return_the_standby_is_left_when_it_has_acknowledged_everything() -> None:
    star = Scripted(PublishConfig(failover_after=1), "hub", "standby")
    star.hear(CONNECTED, LOST, Connected("standby", session_present=False, receive_maximum=20))
    star.observe(0)
    star.hear(CONNECTED)
    star.observe(1)
    assert star.published() == [("standby", 1), ("hub", 2)]
    assert star.said(Disconnect) == []
    star.hear(Published("standby", 1, 0))
    assert star.said(Disconnect) == [Disconnect("standby")]


def test_messages_in_flight_to_a_failed_standby_are_republished_at_the_hub() -> None:
    star = Scripted(PublishConfig(failover_after=1), "hub", "standby")
    star.hear(CONNECTED, LOST, Connected("standby", session_present=False, receive_maximum=20))
    star.observe(0)
    star.hear(CONNECTED, Disconnected("standby", "closed"))
    assert star.published() == [("standby", 1), ("hub", 1)]


def test_on_return_an_idle_standby_is_left_at_once() -> None:
    star = Scripted(PublishConfig(failover_after=1), "hub", "standby")
    star.hear(CONNECTED, LOST, Connected("standby", session_present=False, receive_maximum=20), CONNECTED)
    assert star.said(Disconnect) == [Disconnect("standby")]


def test_qos_0_publishes_at_once_and_lets_tcp_test_a_connection_that_was_silent() -> None:
    star = Scripted(PublishConfig(qos=0), session=SessionConfig(reply_timeout_s=2.0))
    star.hear(CONNECTED)
    star.wire.run(10.0)
    star.observe(0)
    assert star.published() == [("hub", 1)]
    star.hear(Published("hub", 1, 0))
    assert (star.said(Flush), star.said(Ping)) == ([Flush("hub")], [])
