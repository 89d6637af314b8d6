"""Delivery guarantees and broker limits, each on the models and on paho with mosquitto."""

from functools import partial

import pytest

from edge.events import Stored
from edge.mqtt.messages import (
    QUOTA_EXCEEDED,
    Acknowledge,
    Connect,
    Connected,
    Publish,
    Published,
    Received,
    Subscribe,
    Subscribed,
)
from edge.mqtt.model_broker import BrokerConfig
from edge.observation import Observation, ObservationId, Observed
from edge.sink import Sink
from edge.star.config import PublishConfig, StarConfig, SubscribeConfig
from edge.star.node import Star
from tests.edge.mqtt.loopback import PATIENT, needs_mosquitto
from tests.edge.mqtt.testbeds import Modelled, Real
from underlay.node import Node

CAM = {"star": partial(Star, StarConfig(("hub",), PublishConfig(qos=2, retain=False), session=PATIENT))}


@pytest.fixture(params=["model", pytest.param("mosquitto", marks=needs_mosquitto)])
def testbed(request, monkeypatch, tmp_path):
    return Modelled(monkeypatch) if request.param == "model" else Real(monkeypatch, tmp_path)


def sink(qos=2, keeper=Sink):
    config = StarConfig(("hub",), subscribe=SubscribeConfig(qos, "sink"), session=PATIENT)
    return {"sink": keeper, "star": partial(Star, config)}


def observe(testbed, sequences, t_event=0.0, payload=b"seen"):
    for sequence in sequences:
        observation = Observation(ObservationId("cam", sequence), "motion", t_event, 0.0, payload)
        testbed.world.tell("cam/star", "cam/sensors", Observed(observation))


def stored(testbed):
    return sorted(ObservationId.parse(event.id).sequence for event in testbed.world.events_of(Stored))


class Remote(Node):
    """Passes the test's requests to the client."""

    def on_message(self, ctx, sender, message):
        if sender == "test":
            ctx.send("@mqtt", message)


async def remote(testbed, device, receive_maximum=0):
    """Connect a bare client, and return the function that gives it a request."""
    await testbed.boot(device, {"star": Remote})
    ask = partial(testbed.world.tell, f"{device}/star", "test")
    ask(Connect("hub", device, False, 600, 600, 60.0, receive_maximum))
    await testbed.until_heard(device, Connected)
    return ask


def test_a_publisher_that_crashes_amid_qos_2_exchanges_loses_nothing(testbed):
    """Three crashes leave 48 unreleased messages, against a quota of 20."""

    async def scenario():
        await testbed.boot("sink", sink())
        await testbed.until_heard("sink", Subscribed)
        for life in range(3):
            await testbed.boot("cam", CAM)
            testbed.lose_pubrel, testbed.lost_pubrels = False, 0
            observe(testbed, range(50 * life, 50 * life + 34))
            await testbed.until_heard("cam", Published, 34 * (life + 1))
            testbed.lose_pubrel = True
            observe(testbed, range(50 * life + 34, 50 * life + 50))
            await testbed.until(lambda: testbed.lost_pubrels == 16)
        await testbed.boot("cam", CAM)
        testbed.lose_pubrel = False
        await testbed.until(lambda: stored(testbed) == list(range(150)))
        assert len(testbed.heard("sink", Received)) == 150
        assert {message.reason_code for message in testbed.heard("cam", Published)} == {0}

    testbed.run(scenario, BrokerConfig())


def test_a_pubrec_that_refuses_ends_the_exchange(testbed):
    async def scenario():
        ask = await remote(testbed, "cam")
        testbed.lose_pubrel = True
        for token in range(3):
            ask(Publish("hub", token, "a", b"x", 2, False))
        await testbed.until_heard("cam", Published)
        assert testbed.heard("cam", Published) == [Published("hub", 2, QUOTA_EXCEEDED)]
        assert testbed.lost_pubrels == 2

    testbed.run(scenario, BrokerConfig(max_in_flight=2))


def test_a_broker_that_crashes_before_pubrel_gets_the_message_again(testbed):
    async def scenario():
        ask = await remote(testbed, "cam")
        testbed.lose_pubrel = True
        ask(Publish("hub", 1, "a", b"x", 2, False))
        await testbed.until(lambda: testbed.lost_pubrels)
        testbed.lose_pubrel = False
        await testbed.restart_broker()
        (await remote(testbed, "sink"))(Subscribe("hub", "a", 1))
        await testbed.until_heard("sink", Subscribed)
        ask(Connect("hub", "cam", False, 600, 600, 60.0))
        await testbed.until_heard("sink", Received)
        assert testbed.heard("sink", Received)[0].payload == b"x"

    testbed.run(scenario, BrokerConfig())


@pytest.mark.parametrize("qos", [1, 2])
def test_a_sink_that_crashes_before_it_has_stored_gets_the_messages_again(testbed, qos):
    async def scenario():
        await testbed.boot("sink", sink(qos, keeper=Node))
        await testbed.until_heard("sink", Subscribed)
        await testbed.boot("cam", CAM)
        observe(testbed, range(60))
        await testbed.until_heard("sink", Received, 20)
        await testbed.boot("sink", sink(qos))
        await testbed.until(lambda: stored(testbed) == list(range(60)))

    testbed.run(scenario, BrokerConfig())


def test_a_queue_without_a_limit_on_messages_keeps_more_than_a_thousand(testbed):
    async def scenario():
        subscriber = await remote(testbed, "sink")
        subscriber(Subscribe("hub", "a", 1))
        await testbed.until_heard("sink", Subscribed)
        publisher = await remote(testbed, "cam")
        for token in range(1100):
            publisher(Publish("hub", token, "a", b"x", 1, False))
        await testbed.until_heard("cam", Published, 1100)
        subscriber = await remote(testbed, "sink", 2000)  # resumes the session with room for all
        await testbed.until(
            lambda: sum(not received.duplicate for received in testbed.heard("sink", Received)) == 1100
        )

    testbed.run(scenario, BrokerConfig(max_queued=0))


@pytest.mark.parametrize(("receive_maximum", "window"), [(0, 20), (5, 5), (30, 30)])
def test_the_receive_maximum_of_a_client_replaces_the_window_of_the_broker(testbed, receive_maximum, window):
    async def scenario():
        subscriber = await remote(testbed, "sink", receive_maximum)
        subscriber(Subscribe("hub", "a", 1))
        await testbed.until_heard("sink", Subscribed)
        publisher = await remote(testbed, "cam")
        for token in range(40):
            publisher(Publish("hub", token, "a", b"x", 1, False))
        await testbed.until_heard("cam", Published, 40)
        subscriber(Subscribe("hub", "b", 1))  # its SUBACK follows everything sent so far
        await testbed.until_heard("sink", Subscribed, 2)
        assert len(testbed.heard("sink", Received)) == window

    testbed.run(scenario, BrokerConfig())


def test_a_repeated_subscription_gets_no_retained_message(testbed):
    async def scenario():
        (await remote(testbed, "cam"))(Publish("hub", 1, "a", b"x", 1, True))
        await testbed.until_heard("cam", Published)
        subscriber = await remote(testbed, "sink")
        for count, topic in enumerate(("a", "a", "b"), 1):  # the last SUBACK follows any replay
            subscriber(Subscribe("hub", topic, 1))
            await testbed.until_heard("sink", Subscribed, count)
        assert [message.retain for message in testbed.heard("sink", Received)] == [True]

    testbed.run(scenario, BrokerConfig())


def test_overlapping_subscriptions_deliver_one_copy_each(testbed):
    async def scenario():
        subscriber = await remote(testbed, "sink")
        subscriber(Subscribe("hub", "a/+", 0))
        subscriber(Subscribe("hub", "a/#", 1))
        await testbed.until_heard("sink", Subscribed, 2)
        (await remote(testbed, "cam"))(Publish("hub", 1, "a/b", b"x", 1, False))
        await testbed.until_heard("sink", Received, 2)
        assert sorted(message.qos for message in testbed.heard("sink", Received)) == [0, 1]

    testbed.run(scenario, BrokerConfig())


def test_a_message_above_the_default_packet_limit_of_mosquitto_2_1_is_delivered(testbed):
    async def scenario():
        await testbed.boot("sink", sink())
        await testbed.until_heard("sink", Subscribed)
        await testbed.boot("cam", CAM)
        observe(testbed, [0], payload=bytes(2_100_000))
        await testbed.until(lambda: stored(testbed) == [0])

    testbed.run(scenario, BrokerConfig())


def test_a_reused_sequence_number_is_stored_and_a_repetition_is_not(testbed):
    async def scenario():
        await testbed.boot("sink", sink())
        await testbed.until_heard("sink", Subscribed)
        await testbed.boot("cam", CAM)
        for t_event in (1.0, 2.0, 2.0, 1.0):
            observe(testbed, range(3), t_event)
        await testbed.until_heard("sink", Acknowledge, 12)
        assert stored(testbed) == [0, 0, 1, 1, 2, 2]

    testbed.run(scenario, BrokerConfig())
