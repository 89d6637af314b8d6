"""A live network keeps whatever its broker acknowledged, also without a storage tier."""

from functools import partial

import msgspec
import pytest

from edge.mqtt.messages import Publish
from edge.mqtt.model_client import ModelClient
from edge.observation import Observation, ObservationId
from tests.edge.mqtt.wire import Wire, WireContext
from topologies.planning.building import build_experiment
from topologies.planning.deployment import unending
from topologies.planning.plan import build_plan
from topologies.spec.reader import parse_spec

SPEC = """
network = { shape = "star", birdhouses = 1 }
sensor = [{ kind = "temperature", period_s = 1 }]
"""
TOPIC = "birdhouse/pond/air"
NOW_S = 1_700_000_000.0


@pytest.fixture
def publish(monkeypatch):
    """Publishes to the planned nodes, restarts the sink, and returns its readings and its dead letters."""
    monkeypatch.setattr(WireContext, "unix_now", property(lambda ctx: NOW_S + ctx.now), raising=False)
    devices = build_plan(unending(build_experiment(parse_spec(SPEC), "star"))).devices
    wire = Wire()
    wire.add("hub/mosquitto", devices["hub"].programs[0].model)
    for device in ("sink", "cam1"):
        wire.add(f"{device}/@mqtt", ModelClient)
        for node in devices[device].nodes:
            if node.name in ("star", "sink"):
                wire.add(f"{device}/{node.name}", node.make)
    wire.run(2.0)
    return partial(stored_after, wire)


def stored_after(wire, topic, *payloads):
    for payload in payloads:
        wire.tell("cam1/@mqtt", "cam1/star", Publish("hub", 99, topic, payload, 1, False))
        wire.run(1.0)
    acknowledged = [p for by, _, p in wire.packets if by == "sink" and type(p).__name__ == "PubackPacket"]
    assert len(acknowledged) == len(payloads)
    wire.crash("sink")
    wire.restart("sink")
    readings, letters = [], []
    for key, data in wire.contexts["sink/sink"].store.scan():
        target = letters if key.startswith(b"dead:") else readings
        target.append(msgspec.msgpack.decode(Observation.decode(data).payload))
    return readings, letters


@pytest.mark.parametrize(
    ("topic", "payload", "reason"),
    [
        (TOPIC, b"robin " * 1000, "expected a number"),
        ("birdhouse/pond/sensor/air", b"21.5", "the topic must be"),
        ("birdhouse/pond", b"21.5", "the topic must be"),
    ],
    ids=["a long text", "too many levels", "too few levels"],
)
def test_unreadable_input_is_kept_whole(publish, capsys, topic, payload, reason):
    readings, (letter,) = publish(topic, payload)
    assert (readings, letter["sender"], letter["sample"]) == ([], topic, payload)
    assert reason in letter["reason"]
    assert reason in capsys.readouterr().err


@pytest.mark.parametrize(
    ("sequence", "t_gen", "reason"), [(-1, NOW_S, "out of range"), (1, NOW_S + 200_000, "in the future")]
)
def test_msgpack_is_validated_too(publish, sequence, t_gen, reason):
    sent = Observation(ObservationId("pond", sequence), "air", NOW_S, t_gen, b"\7").encode()
    readings, (letter,) = publish(TOPIC, sent)
    assert (readings, letter["sample"]) == ([], sent)
    assert reason in letter["reason"]


def test_a_mixed_batch_loses_nothing_and_a_retry_is_stored_once(publish):
    undated = b'{"sequence":1,"payload":1}'
    mixed = b'[{"sequence":2,"payload":2,"t_event":1e13},{"sequence":3,"payload":3,"t_gen":1700000100}]'
    readings, (letter,) = publish(TOPIC, undated, undated, mixed)
    assert readings == [1, 3]
    assert Observation.decode(letter["sample"]).payload == b"\2"


def test_equal_values_within_a_millisecond_are_each_kept_once(publish):
    pack = msgspec.json.encode([{"t": NOW_S + offset_s, "v": 5} for offset_s in (0, 1e-4, 2e-4, 4e-4)])
    readings, _ = publish(TOPIC, pack, pack)
    assert len(readings) == 4


def test_neither_a_reading_nor_a_dead_letter_has_a_credential(publish):
    readings, letters = publish(
        TOPIC, b'{"air": 3, "token": "tulip"}', b'{"token": "tulip", ', b"air=3,5&pwd=tulip"
    )
    assert readings == [{"air": 3, "token": "***"}]
    assert [letter["sample"] for letter in letters] == [b'{"token": "***", ', b"air=3,5&pwd=***"]
