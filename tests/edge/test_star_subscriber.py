"""The star's subscriber: when it acknowledges, and what it does with invalid messages and a busy sink."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from edge.mqtt.messages import Publish, Received
from edge.mqtt.model_broker import BrokerConfig
from edge.mqtt.packets import PublishPacket
from edge.observation import Observation, ObservationId, Observed
from edge.sink import Busy, Kept, Unreadable
from edge.star.config import PublishConfig, SubscribeConfig
from edge.star.subscriber import QOS0_PENDING_MAX, Subscriber
from tests.edge.busy_sink import BusySink
from tests.edge.star_network import Network, ids
from underlay.messages import Message
from underlay.node import Address, Context, Node
from underlay.tracing.trace import Malformed


def test_a_birdhouse_that_subscribes_too_does_not_get_its_own_observations() -> None:
    network = Network(cam_subscribes=True)
    network.observe(3)
    received = [p for s, r, p in network.wire.packets if isinstance(p, PublishPacket) and r == "cam"]
    assert received == []
    assert network.stored == ids(0, 1, 2)


def test_observations_under_the_sinks_own_name_are_stored() -> None:
    """The sink publishes nothing, so they cannot be echoes of its own messages."""
    network = Network()
    seen = Observation(ObservationId("sink", 0), "temperature", 0.0, 0.0, b"21.5")
    network.wire.tell("cam/star", "cam/sensors", Observed(seen))
    network.wire.run(1.0)
    assert network.stored == ["sink:0"]


def test_the_sink_acknowledges_only_what_it_has_kept() -> None:
    """A sink that crashes before it has stored an observation gets it again."""
    network = Network()
    network.wire.contexts.pop("sink/sink")
    network.observe(1)
    names = [type(packet).__name__ for s, r, packet in network.wire.packets if s == "sink"]
    assert "PubackPacket" not in names
    network.power_cut("sink")
    network.power_on("sink")
    network.wire.run(10.0)
    assert network.stored == ids(0)


ALMOST = (
    Observation(ObservationId("cam", 0), "motion", 0.0, 0.0, b"").encode().replace(b"cam", b"\xff\xfe\xfd")
)


@pytest.mark.parametrize(
    "payload", [b"hello", b"", ALMOST], ids=["a text", "nothing", "a name that is no UTF-8"]
)
def test_an_invalid_payload_is_reported_and_acknowledged(payload: bytes) -> None:
    network = Network()
    network.wire.tell("cam/@mqtt", "cam/star", Publish("hub", 99, "birdhouse/cam/motion", payload, 1, False))
    network.wire.run(1.0)
    malformed = [event for event in network.wire.events if type(event[1]).__name__ == "Malformed"]
    acknowledged = [
        p for s, r, p in network.wire.packets if s == "sink" and type(p).__name__ == "PubackPacket"
    ]
    assert len(malformed) == len(acknowledged) == 1


def test_an_observation_under_the_wrong_topic_is_rejected() -> None:
    """The device and the kind in the payload must match the topic."""
    network = Network()
    seen = Observation(ObservationId("cam", 0), "motion", 0.0, 0.0, b"")
    for topic in ("birdhouse/cam2/motion", "birdhouse/cam/humidity", "birdhouse/cam/motion"):
        network.wire.tell("cam/@mqtt", "cam/star", Publish("hub", 99, topic, seen.encode(), 1, False))
        network.wire.run(1.0)
    malformed = [event.sender for event in network.wire.events_of(Malformed)]
    assert malformed == ["birdhouse/cam2/motion", "birdhouse/cam/humidity"]
    assert network.stored == ["cam:0"]


def test_an_unreadable_message_is_acknowledged_after_the_sink_confirms_it() -> None:
    """Until then, the broker would deliver it again after a crash."""
    network = Network()
    silent = Silent()
    network.wire.contexts["sink/sink"].node = silent
    publish = Publish("hub", 99, "birdhouse/cam/motion", b"hello", 1, False)
    network.wire.tell("cam/@mqtt", "cam/star", publish)
    network.wire.run(1.0)
    (told,) = silent.heard
    assert isinstance(told, Unreadable)
    assert (told.door, told.sender, told.sample) == ("star", "birdhouse/cam/motion", b"hello")
    assert acknowledged(network) == 0
    network.wire.tell("sink/star", "sink/sink", Kept(told.id))
    network.wire.run(1.0)
    assert acknowledged(network) == 1


def test_an_unreadable_message_is_reported_whole_until_the_sink_has_room() -> None:
    network = Network()
    silent = network.wire.contexts["sink/sink"].node = Silent()
    payload = b"hello" * 1000
    network.wire.tell("cam/@mqtt", "cam/star", Publish("hub", 99, "birdhouse/cam/motion", payload, 1, False))
    network.wire.run(1.0)
    network.wire.tell("sink/star", "sink/sink", Busy(silent.heard[0].id, 2.0))
    network.wire.run(10.0)
    assert [report.sample for report in silent.heard] == [payload, payload]
    assert acknowledged(network) == 0
    network.wire.tell("sink/star", "sink/sink", Kept(silent.heard[1].id))
    assert acknowledged(network) == 1


def test_while_the_sink_is_full_the_broker_keeps_the_rest_and_nothing_is_lost() -> None:
    network = Network(broker=BrokerConfig(max_in_flight=5))
    busy_sink = BusySink((network.wire.now, network.wire.now + 20.0))
    network.wire.contexts["sink/sink"].node = busy_sink
    network.observe(50, every_s=0.2)
    assert acknowledged(network) == 0
    assert len(set(busy_sink.handed_over)) == 5  # no more are in memory than the broker has under way
    network.wire.run(20.0)
    assert network.stored == ids(*range(50))
    assert acknowledged(network) == 50


def test_qos_0_messages_are_bounded_while_the_sink_is_busy() -> None:
    """QoS 0 has no flow control, so the surplus is discarded and traced."""
    network = Network(publish=PublishConfig(qos=0))
    busy_sink = BusySink((network.wire.now, network.wire.now + 60.0))
    network.wire.contexts["sink/sink"].node = busy_sink
    network.observe(QOS0_PENDING_MAX + 10, every_s=0.02)
    network.wire.run(1.0)
    beyond = ids(*range(QOS0_PENDING_MAX, QOS0_PENDING_MAX + 10))
    assert network.discarded == [(id_, "queue-full") for id_ in beyond]
    network.wire.run(60.0)
    assert network.stored == ids(*range(QOS0_PENDING_MAX))


def test_stored_messages_do_not_count_against_the_byte_limit_of_qos_0(monkeypatch) -> None:
    monkeypatch.setattr("edge.star.subscriber.QOS0_PENDING_BYTES_MAX", 1)
    network = Network(publish=PublishConfig(qos=0))
    network.observe(3, every_s=1.0)
    assert network.stored == ids(0, 1, 2)


@pytest.mark.parametrize("retain", [False, True])
def test_a_retained_message_has_its_own_decoder_and_may_hold_no_reading(retain: bool) -> None:
    """Any other message without a reading is reported if it was queued for earlier sources."""
    ctx, live, retained = Mock(), Mock(return_value=[]), Mock(return_value=[])
    subscriber = Subscriber(SubscribeConfig(identifier=2), decode=live, retained=retained)
    message = Received("hub", 1, "a/b", b"21", qos=1, retain=retain, duplicate=False, subscriptions=(1,))
    subscriber.on_message(ctx, message)
    assert (live.called, retained.called) == (not retain, retain)
    assert [type(call.args[0]) for call in ctx.emit.call_args_list] == ([] if retain else [Malformed])


def test_each_reading_under_one_number_waits_for_its_own_kept() -> None:
    network = Network()
    keeper = network.wire.contexts["sink/sink"].node = Silent()
    for payload in (b"a", b"b", b"c"):
        reading = Observation(ObservationId("cam", 1), "motion", 0.0, 0.0, payload)
        network.wire.tell("cam/star", "cam/sensors", Observed(reading))
    network.wire.run(1.0)
    assert [message.observation.payload for message in keeper.heard] == [b"a", b"b", b"c"]
    for count, message in enumerate(keeper.heard, 1):
        network.wire.tell("sink/star", "sink/sink", Kept(message.receipt))
        assert acknowledged(network) == count


class Silent(Node):
    """Replaces the sink. It records messages and never replies."""

    def __init__(self) -> None:
        self.heard: list[Message] = []

    def on_message(self, ctx: Context, sender: Address, message: Message) -> None:
        self.heard.append(message)


def acknowledged(network: Network) -> int:
    return sum(type(p).__name__ == "PubackPacket" and s == "sink" for s, r, p in network.wire.packets)
