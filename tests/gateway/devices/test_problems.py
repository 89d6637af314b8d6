"""Each device has one state, whichever gateway it talks to and whenever that restarts."""

from __future__ import annotations

import msgspec
import pytest
from msgspec.structs import replace

from edge.observation import DEAD_LETTERS, Observation, ObservationId
from gateway.devices.recovery import tombstone_key
from gateway.devices.registry import KINDS_MAX
from gateway.devices.values import has_value
from gateway.ingest.http.views.state import device_document
from gateway.ingest.subjects import refusal_report, subject_of
from gateway.messages import DeadLetters, Devices, Offered, Subject, TimeRange
from gateway.observations.formats.malformed import Malformed
from gateway.observations.formats.source import ESPHOME, READY_MADE, Source
from gateway.observations.formats.source_reader import SourceReader
from gateway.observations.readings import JPEG_START
from gateway.tables.parsing.cells import GAP_FIELDS
from tests.gateway.alert_site import AFTER_S, LONG_S, Site
from tests.gateway.scene import ToGateway

TOPIC = "birdhouse/nest/temperature"


def refuse(site, gateway="a", topic=TOPIC):
    report = refusal_report(
        "http", "10.0.0.1", subject_of((), topic), "cut off", b'{"token":"tulip","value":2'
    )
    site.world.inject(f"{gateway}/endpoint", ToGateway(report))
    site.run(0.5)


def document(site):
    (device,) = site.ask(Devices())
    return device_document(device)


def test_a_device_is_refused_from_its_first_message_until_a_valid_one():
    site = Site("a")
    refuse(site)
    site.restart("a")
    device = document(site)
    assert (device["state"], device["reason"], device["last_reading"]) == (
        "refused",
        "temperature: cut off",
        None,
    )
    assert [problem.message for problem in device["problems"]] == ['{"token":"***","value":2']
    site.run(5)
    site.send()
    site.restart("a")
    assert (site.states(), document(site)["problems"]) == ({"nest": "working"}, ())


def test_a_message_with_other_fields_counts_only_while_no_readings_come():
    site = Site("a")
    source = Source("+/events/rpc", fields={"temperature": "params.tC"})

    def send_status():
        with pytest.raises(Malformed) as refusal:
            SourceReader(source).read("nest/events/rpc", b'{"params": {"connected": true}}', 0.0)
        subject = subject_of([source], "nest/events/rpc")
        site.world.inject("a/endpoint", ToGateway(refusal_report("mqtt", "", subject, refusal.value, b"")))
        site.run(0.5)
        return site.states()["nest"]

    assert send_status() == "refused"
    site.send()
    assert send_status() == "working"
    site.run(2 * LONG_S)
    assert "before that: the message has no field params.tC" in document(site)["reason"]
    assert send_status() == "refused"


def test_a_working_kind_does_not_hide_a_refused_one():
    site = Site("a")
    for _ in range(2):
        refuse(site, topic="birdhouse/nest/humidity")
        site.send()
    site.restart("a")
    assert document(site)["reason"] == "humidity: cut off"


def test_a_working_kind_does_not_hide_one_refusal_of_a_kind_with_readings():
    site = Site("a")
    site.send()
    refuse(site)
    site.offer("a", replace(site.reading(), kind="battery"))
    assert site.states() == {"nest": "refused"}


@pytest.mark.parametrize("gateway", "ab")
def test_the_next_reading_ends_the_refusal_of_a_mistyped_kind(gateway):
    site = Site("a", "b")
    site.send()
    for _ in range(2):
        refuse(site, topic="birdhouse/nest/temprature")
    assert site.states() == {"nest": "refused"}
    site.send(gateway)
    assert (site.states(), document(site)["problems"]) == ({"nest": "working"}, ())


def test_the_dashboard_lists_no_dead_letters_of_a_device_that_is_gone():
    site = Site("a")

    def senders():
        return sorted(letter.source for letter in site.ask(DeadLetters(one_per_sender=True)))

    site.send(device="pond")
    for topic in ("birdhouse/pond/level", "birdhouse/pnod/level", "birdhouse/old/level", "garden"):
        refuse(site, topic=topic)
    site.do(b"SET", tombstone_key("old", site.world.now), b"")
    site.run(AFTER_S / 4)
    assert senders() == ["garden", "pnod", "pond"]
    site.restart("a")
    site.run(AFTER_S / 4)
    assert senders() == ["garden", "pnod", "pond"]
    site.run(AFTER_S)
    assert (senders(), len(site.ask(DeadLetters()))) == (["garden", "pond"], 4)
    refuse(site, topic="birdhouse/old/level")
    assert senders() == ["garden", "old", "pond"]


def test_a_readable_message_ends_the_problem_of_its_topic_whatever_its_kinds():
    site = Site("a")
    refuse(site, topic="birdhouse/nest/senml")
    site.world.inject(
        "a/endpoint", ToGateway(Offered(0, "http", (site.reading(),), Subject("nest", "senml")))
    )
    site.run(0.5)
    assert site.states() == {"nest": "working"}


def test_a_single_message_under_a_mistyped_topic_is_forgotten():
    site = Site("a")
    for topic in ("birdhouse/nest/temprature", "birdhouse/nets/temperature"):
        refuse(site, topic=topic)
    for _ in range(3):
        site.run(AFTER_S / 2)
        site.send()
    assert site.states() == {"nest": "working"}


def test_the_state_follows_a_device_between_gateways():
    site = Site("a", "b")
    site.send("a")
    refuse(site, "b")
    assert site.states() == {"nest": "refused"}
    site.send("a")
    assert site.states() == {"nest": "working"}


@pytest.mark.parametrize("failed", [GAP_FIELDS, None, {"value": None, "battery": 90}], ids=str)
def test_only_a_valid_reading_ends_silence(failed):
    site = Site("a", "b", routes=())
    site.send()
    last_reading = document(site)["last_reading"]
    for _ in range(15):
        reading = site.reading(failed)
        site.offer("b", reading)
        site.offer("a", reading, for_s=2.5)
    device = document(site)
    assert (device["state"], device["silent"]) == ("no-value", True)
    assert device["last_reading"] == pytest.approx(last_reading)
    assert site.texts == ["nest has gone silent"]
    site.run(LONG_S)
    assert site.states() == {"nest": "silent"}
    site.send("b")
    site.run(AFTER_S / 2)
    assert (site.states(), site.texts[1:]) == ({"nest": "working"}, ["nest is back"])


def test_an_old_failure_in_a_backlog_is_no_problem():
    site = Site("a")
    old = site.reading(GAP_FIELDS)
    site.run(1)
    site.send()
    site.offer("a", old)
    assert site.states() == {"nest": "working"}


def test_each_kind_has_its_own_age():
    site = Site("a")
    site.offer("a", replace(site.reading(), kind="battery"), for_s=10)
    site.send()
    battery, temperature = document(site)["latest"]
    assert battery["age_s"] - temperature["age_s"] == pytest.approx(10)


def test_kinds_that_are_not_listed_are_counted_also_after_a_restart():
    site = Site("a", "b")
    site.offer("a", *(replace(site.reading(), kind=f"k{n:02}") for n in range(KINDS_MAX + 6)))
    assert document(site)["kinds_omitted"] == 6
    site.restart("a", "b")
    site.run(LONG_S)
    device = document(site)
    assert len(device["latest"]) + device["kinds_omitted"] == KINDS_MAX + 6


def test_a_long_object_shows_its_value_and_is_no_picture():
    site = Site("a")
    picture = replace(site.reading(), kind="photograph", payload=JPEG_START + bytes(2000))
    site.offer("a", picture, site.reading({"value": 5, "log": "x" * 1500}))
    site.restart("a")
    shown = [(latest["is_picture"], latest["main_value"]) for latest in document(site)["latest"]]
    assert shown == [(True, None), (False, 5)]


def test_a_sender_has_a_daily_share_of_the_store(monkeypatch):
    monkeypatch.setattr("gateway.delivery.dead_letters.SHARE_BYTES", 2000)
    site = Site("a", keep_dead_letters=True)
    for number, device in enumerate(["attic"] * 5 + ["shed"]):
        report = refusal_report("mqtt", "", Subject(device), "cut off", bytes(1000))
        site.world.inject("a/gateway", replace(report, id=f"#{number}"), sender="a/endpoint")
        site.run(0.5)
    stored = site.ask(TimeRange(DEAD_LETTERS, "dead-letter")).observations
    assert [msgspec.msgpack.decode(letter.payload)["device"] for letter in stored] == [
        "attic",
        "attic",
        "shed",
    ]
    assert [letter.count for letter in site.ask(DeadLetters(one_per_sender=True))] == [1, 5]


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        (0, True),
        (False, True),
        (-2.0, True),  # Its bytes include msgpack's nil.
        ({"value": 5, "error": None}, True),
        ({"celsius": 5, "error": None}, True),
        ({"temperature": None, "battery": 90}, False),
        ({"celsius": None}, False),
    ],
)
def test_which_payloads_have_a_value(value, expected):
    payload = msgspec.msgpack.encode(value)
    assert has_value(Observation(ObservationId("nest", 1), "temperature", 0, 0, payload)) is expected


@pytest.mark.parametrize(
    ("topic", "device", "kind"),
    [
        ("esp/sensor/temperature/state", "esp", "temperature"),
        ("tele/plug/SENSOR", "plug", ""),
        ("zigbee2mqtt/living room/leak", "living_room.leak", ""),
        ("zigbee2mqtt/bridge/state", "", ""),
        ("birdhouse/attic/sensor/level", "attic", ""),
        ("by-field/air", "", ""),
        ("garden/temperature", "", ""),
    ],
)
def test_a_topic_names_its_device_and_kind(topic, device, kind):
    sources = (*READY_MADE, *ESPHOME, Source("by-field/+", device="{id}"))
    subject = subject_of(sources, topic)
    assert (subject.device, subject.kind, subject.topic) == (device, kind, topic)
