"""An MQTT message with several readings is acknowledged only when all of them are durable."""

import json
from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from edge.mqtt.messages import (
    CLIENT,
    Acknowledge,
    Connect,
    Connected,
    Publish,
    Received,
    Subscribe,
    topic_matches,
)
from edge.observation import Arrived, Observation
from edge.sink import Busy, Kept, Unreadable
from edge.star.config import SubscribeConfig
from edge.star.node import Star
from edge.star.subscriber import Subscriber
from gateway.ingest.shards import Shard
from gateway.node import Gateway
from gateway.observations.formats.decoder import Decoder
from gateway.observations.formats.source import READY_MADE
from gateway.observations.readings import decode_reading
from topologies.planning.building import build_experiment
from topologies.planning.deployment import unending
from topologies.planning.plan import build_plan
from topologies.spec.reader import parse_spec
from underlay.messages import Protocol
from underlay.node import Node
from underlay.plan import NodePlan
from underlay.simulation import World

SPEC = """
duration_s = 90
links.radio.profile = "wifi-good"
network = {{ shape = "grid", birdhouses = 2, relays = 1 }}
storage = {{ kind = "paxos", gateways = {gateways} }}
gateway.source = [{{ format = "zigbee2mqtt" }}]
fault = [
    {{ kind = "slow-disk", device = "sink", commit_ms = 300, at_s = 1 }},
    {{ kind = "crash", device = "sink", at_s = 12, for_s = 8 }},
]
"""
MESSAGES = 100


def received(token, topic, body):
    return Received("hub", token, topic, body, int(token is not None), False, False)


def sent(ctx, type_):
    return [call.args[1] for call in ctx.send.call_args_list if isinstance(call.args[1], type_)]


@pytest.fixture
def ctx():
    return Mock(now=1.0, unix_now=1.7e9, device="sink")


@pytest.fixture
def subscriber():
    return Subscriber(SubscribeConfig(deliver_to="gateway"), decode=Decoder(READY_MADE).by_topic)


def test_the_acknowledgement_waits_for_the_last_reading(subscriber, ctx):
    subscriber.on_message(ctx, received(7, "zigbee2mqtt/a", b'{"x": 1, "y": 2}'))
    first, second = (arrival.receipt for arrival in sent(ctx, Arrived))
    for reply in (Kept(first), Kept(first), Busy(second, 1.0)):
        subscriber.on_message(ctx, reply)
    assert not sent(ctx, Acknowledge)
    subscriber.on_message(ctx, Kept(second))
    assert sent(ctx, Acknowledge) == [Acknowledge("hub", 7)]


def test_a_message_without_readings_is_acknowledged(subscriber, ctx):
    subscriber.on_message(ctx, received(7, "zigbee2mqtt/bridge/state", b"online"))
    assert sent(ctx, Acknowledge) == [Acknowledge("hub", 7)]


def test_pending_qos_0_photographs_are_limited_by_size(subscriber, ctx):
    photograph = received(None, "birdhouse/a/photograph", b"\xff\xd8" * 500_000)
    for _ in range(40):
        subscriber.on_message(ctx, photograph)
    assert len(sent(ctx, Arrived)) == 32
    subscriber.on_message(ctx, Kept(sent(ctx, Arrived)[0].receipt))
    subscriber.on_message(ctx, photograph)
    assert len(sent(ctx, Arrived)) == 33


class LiveSink:
    """The subscribed MQTT node of a live network's gateway."""

    def __init__(self, gateways, source, output="garden/{device}"):
        text = f"""
            storage = {{ kind = "paxos", gateways = {gateways} }}
            gateway.source = [{{ topic = "{source}" }}]
            gateway.destination.out = {{ type = "mqtt", topic = "{output}" }}
        """
        plan = build_plan(unending(build_experiment(parse_spec(text, unending=True), "star")))
        nodes = (node.make() for node in plan.devices["sink"].nodes)
        self._node = next(node for node in nodes if isinstance(node, Star if gateways == 1 else Shard))
        self._subscriptions = sent(self._deliver(Connected("hub", True, 20)), Subscribe)

    def queued(self, topic):
        (identifier,) = (sub.identifier for sub in self._subscriptions if topic_matches(sub.filter, topic))
        return replace(received(7, topic, b"21.5"), subscriptions=(identifier,))

    def dead_letters(self, message):
        return [letter.sample for letter in sent(self._deliver(message), Unreadable)]

    def _deliver(self, message):
        ctx = Mock(now=1.0, unix_now=1.7e9, device="sink", address="sink/star")
        self._node.on_message(ctx, CLIENT, message)
        return ctx


@pytest.mark.parametrize("gateways", [1, 2])
def test_a_message_that_was_queued_for_a_removed_source_is_a_dead_letter(gateways):
    """The new source widens the sink's filter to `+/#`, so the topic alone does not tell."""
    before, after = LiveSink(gateways, "shed/+"), LiveSink(gateways, "+/+/air")
    assert after.dead_letters(before.queued("shed/level")) == [b"21.5"]
    assert after.dead_letters(after.queued("shed/level")) == []


@pytest.mark.parametrize("gateways", [1, 2])
def test_malformed_topics_are_dead_letters_but_a_gateways_own_output_is_not(gateways):
    for output in ("{device}/{kind}/a/b", "birdhouse/out/{device}/{kind}"):
        sink = LiveSink(gateways, "shed/+", output)
        assert sink.dead_letters(sink.queued("birdhouse/cam1/a/b")) == [b"21.5"]
    assert sink.dead_letters(sink.queued("birdhouse/out/cam1/level")) == []


class Bridge(Node):
    protocol = Protocol("bridge")

    def on_start(self, ctx):
        ctx.send(CLIENT, Connect("hub", "bridge", True, 60, 0, 10.0))

    def on_message(self, ctx, sender, message):
        if isinstance(message, Connected):
            for n in range(MESSAGES):
                ctx.set_timer(n, 5 + n / 5)

    def on_timer(self, ctx, timer):
        body = json.dumps(dict.fromkeys("xyz", timer)).encode()
        ctx.send(CLIENT, Publish("hub", timer, "zigbee2mqtt/shed", body, 1, False))


@pytest.mark.parametrize("gateways", [1, 2])
def test_no_reading_is_lost_when_a_gateway_crashes_with_unsynced_writes(gateways, monkeypatch):
    stored = Mock()
    monkeypatch.setattr(Gateway, "_on_stored", stored)
    plan = build_plan(build_experiment(parse_spec(SPEC.format(gateways=gateways), file="s.toml"), "star"))
    bridge = replace(plan.devices["cam1"], nodes=(NodePlan("bridge", Bridge, 7999),))
    World(replace(plan, devices={**plan.devices, "cam1": bridge})).run_until(60)
    stored_rows = [Observation.decode(call.args[2]) for call in stored.call_args_list]
    assert {
        (row.kind, decode_reading("", row.payload)) for row in stored_rows if row.id.device == "shed"
    } == {(kind, n) for kind in "xyz" for n in range(MESSAGES)}
