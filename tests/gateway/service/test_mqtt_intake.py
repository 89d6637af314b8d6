"""What the intake offers to the gateway, and when it lets a message be acknowledged."""

from unittest.mock import Mock

import pytest

from edge.mqtt.client_packets import Publication
from edge.sink import Busy, Kept
from gateway.ingest.mqtt.intake import Intake, Origin
from gateway.ingest.mqtt.local import LocalIngest, Submitted
from gateway.messages import Decision, Ignored, Judged, Offered
from gateway.observations.formats.source import ESPHOME, READY_MADE, Source
from gateway.observations.readings import GAP_PAYLOAD
from gateway.observations.validation import Limits
from tests.scripted import ScriptedContext
from underlay.security.credentials import Principal, Role

TOPIC = "birdhouse/shed/level"


class Store(dict):
    def call(self, ctx, command, answered):
        name, key, *value = command
        if name == b"SET":
            (self[key],) = value
        answered(ctx, Mock(outcome=Mock(failure=None, value=self.get(key))))


def submit(intake, topic, payload, origin=Origin.LIVE):
    ctx, done = Mock(now=1.0, unix_now=1.8e9, device="host"), Mock()
    intake.submit(ctx, intake.read(ctx, topic, payload, origin), done)
    return ctx, done


@pytest.mark.parametrize(
    ("repeats", "expected"), [(None, [0, 1, 3, 4]), ("keep", [0, 1, 2, 3, 4]), ("drop", [0, 3])]
)
def test_repeats_are_recognised_although_the_gateway_restarts_after_each_message(repeats, expected):
    messages = [
        (b"7", Origin.BRIDGE_RETAINED),
        (b"7", Origin.BRIDGE_RETAINED),
        (b"7", Origin.BRIDGE_REPLAY),
        (b"8", Origin.BRIDGE_REPLAY),
        (b"8", Origin.LIVE),
    ]
    store, offered = Store(), []
    for number, (payload, origin) in enumerate(messages):
        intake = Intake([Source(TOPIC, repeats=repeats)], store)
        ctx, done = submit(intake, TOPIC, payload, origin)
        if ctx.send.called:
            offered.append(number)
            intake.on_message(ctx, Judged(0, (Decision("", "kept"),)))
        done.assert_called_once()
    assert offered == expected


def test_the_replay_of_a_message_that_was_never_stored_is_offered():
    store = Store()
    for origin in (Origin.BRIDGE_RETAINED, Origin.BRIDGE_REPLAY):
        ctx, done = submit(Intake([], store), TOPIC, b"7", origin)
        assert (ctx.send.called, done.called) == (True, False)


def test_a_dead_letter_is_offered_whole_until_it_is_kept():
    intake, payload = Intake([], Store()), b"warm" * 1000
    ctx, done = submit(intake, TOPIC, payload)
    id_ = ctx.send.call_args.args[1].id
    intake.on_message(ctx, Busy(id_, 1.0))
    intake.on_timer(ctx, ctx.set_timer.call_args.args[0])
    assert [call.args[1].sample for call in ctx.send.call_args_list] == [payload] * 2
    done.assert_not_called()
    intake.on_message(ctx, Kept(id_))
    assert (done.call_count, intake.waiting_bytes) == (1, 0)


@pytest.mark.parametrize("topic", ["porch/state", "zigbee2mqtt/bridge/state"])
def test_a_foreign_topic_is_counted(topic):
    ctx, done = submit(Intake(READY_MADE, Store()), topic, b"1")
    assert (ctx.send.call_args.args[1], done.called) == (Ignored(topic), True)


@pytest.mark.parametrize("payload", [b"nan", b"None", b""])
def test_a_failed_reading_of_esphome_is_a_marker(payload):
    ctx, _ = submit(Intake(ESPHOME, Store()), "porch/sensor/temperature/state", payload)
    assert [reading.payload for reading in ctx.send.call_args.args[1].observations] == [GAP_PAYLOAD]


def test_an_empty_message_counts_against_a_device_that_sends_objects():
    ctx, _ = submit(Intake(READY_MADE, Store()), "zigbee2mqtt/shed", b"")
    report = ctx.send.call_args.args[1]
    assert (report.device, report.state, report.is_routine) == ("shed", "no-value", False)


@pytest.mark.parametrize("topic", ["zigbee2mqtt/shed/set", "homeassistant/sensor/shed/config"])
def test_an_empty_message_under_a_topic_without_readings_is_ignored(topic):
    ctx, done = submit(Intake(READY_MADE, Store()), topic, b"")
    assert (ctx.send.call_args.args[1], done.called) == (Ignored(topic), True)


def test_none_is_text_under_other_topics():
    ctx, _ = submit(Intake([Source("+/effect")], Store()), "lamp/effect", b"None")
    assert len(ctx.send.call_args.args[1].observations) == 1


@pytest.mark.parametrize(("start", "item"), [(b"[", b"[],"), (b"\x91\xdd\0\x20\0\0", b"\0")])
def test_a_message_with_millions_of_values_is_not_parsed(start, item):
    ctx, _ = submit(Intake([], Store()), TOPIC, start + item * 2**21)
    assert str(2**21) in ctx.send.call_args.args[1].reason


def test_the_replay_of_a_dead_letter_is_stored_if_a_new_source_can_read_it():
    store, topic = Store(), "birdhouse/shed/tank/level"
    intake = Intake([], store)
    ctx, _ = submit(intake, topic, b"7", Origin.BRIDGE_RETAINED)
    intake.on_message(ctx, Kept(ctx.send.call_args.args[1].id))
    intake = Intake([Source("birdhouse/+/tank/+")], store)
    ctx, _ = submit(intake, topic, b"7", Origin.BRIDGE_REPLAY)
    assert ctx.send.call_args.args[1].observations


def test_a_redelivery_gets_the_key_of_the_latest_message_with_its_packet_identifier():
    ctx = ScriptedContext(LocalIngest(lambda lanes: Store(), (), Limits()))
    for first_byte in (0x32, 0x32, 0x3A):  # QoS 1, and the last with DUP
        publication = Publication.parse(first_byte, len(TOPIC).to_bytes(2) + TOPIC.encode() + b"\0\x017", 4)
        ctx.now += 5
        ctx.tell(Submitted(1, b"client", publication, Principal(Role.INGEST)))
    first, second, repeated = (offer.observations[0].key() for offer in ctx.take(Offered))
    assert first != second == repeated
