"""Silence and webhooks, with simulated gateways and a recording webhook."""

from __future__ import annotations

import pytest

from gateway.delivery.destinations.webhook import ATTEMPTS_MAX
from gateway.delivery.routing.config import Routing
from gateway.delivery.routing.rate import TokenBucket
from gateway.delivery.routing.routes import Condition, Route
from gateway.devices.recovery import tombstone_key
from gateway.devices.tokens import TokenRequest
from gateway.messages import DeadLetters, DestinationStates, Devices, Fetch, RouteStates
from gateway.storage.import_records.readings import Import, Imported
from tests.gateway.alert_site import AFTER_S, LONG_S, Site
from tests.gateway.scene import ToGateway
from underlay.faults import Crash, Restart

SILENT, BACK = "nest has gone silent", "nest is back"
FIRST, SECOND = "nest: temperature 41", "nest: temperature 42"


def test_three_gateways_report_each_change_once_across_restarts():
    site = Site("a", "b", "c")
    site.send("a")
    site.restart("a")
    site.run(LONG_S)
    site.restart("a", "b", "c")
    assert site.silence() == {"nest": True}
    site.run(LONG_S)
    assert site.texts == [SILENT]

    site.send("b")
    assert site.silence() == {"nest": False}
    site.send("c")
    site.restart("b", "c")
    site.run(LONG_S)
    assert site.texts == [SILENT, BACK, SILENT]


def test_the_sensors_of_a_device_with_a_token_are_watched_as_that_device():
    site = Site("a")
    site.world.inject("a/endpoint", ToGateway(TokenRequest(0, "add", "nest", "hash")))
    site.run(1)
    site.send()
    for _ in range(6):
        site.send(device="nest.AM2301")
        site.run(AFTER_S / 2)
    assert site.texts == []
    site.run(LONG_S)
    assert (site.texts, site.silence()) == ([SILENT], {"nest": True, "nest.AM2301": True})


def test_a_crash_between_the_mark_and_the_report_loses_nothing():
    site = Site("a")
    site.send()
    site.run(10)
    site.world.apply(Crash("a"))
    assert site.do(b"SET", b"{silence}:nest", b"silent a", b"IFEQ", b"heard a")
    site.world.apply(Restart("a"))
    site.run(LONG_S)
    assert site.texts == [SILENT]


@pytest.mark.parametrize("are_peers", [True, False], ids=["connected", "sharing only the store"])
def test_a_device_that_moves_is_not_silent_until_it_stops(are_peers):
    site = Site("a", "b", are_peers=are_peers)
    site.send("a")
    for _ in range(4):
        site.run(AFTER_S - 5)
        site.send("b")
    assert site.texts == []
    site.world.apply(Crash("b"))
    site.run(LONG_S)
    assert site.texts == [SILENT]


@pytest.mark.parametrize("device", ["a", "store"])
def test_our_own_downtime_is_no_silence(device):
    site = Site("a")
    site.send()
    site.run(10)
    site.restart(device, down_s=LONG_S)
    site.run(AFTER_S - 2)
    assert (site.texts, site.silence()) == ([], {"nest": False})
    site.run(LONG_S)
    assert site.texts == [SILENT]


def test_an_imported_logger_raises_no_alert():
    site = Site("a")
    site.world.inject("a/endpoint", ToGateway(Import(0, (Imported(site.reading(45)),))))
    site.run(LONG_S)
    assert (site.texts, site.silence()) == ([], {"nest": False})


def test_a_device_is_imported_until_a_live_reading_reaches_any_gateway():
    site = Site("a", "b")
    site.world.inject("a/endpoint", ToGateway(Import(0, (Imported(site.reading()),))))
    site.run(LONG_S)
    assert site.states() == {"nest": "imported"}
    site.send("b")
    assert site.states() == {"nest": "working"}
    site.run(AFTER_S / 2)
    site.restart("a", "b")
    assert site.states() == {"nest": "working"}


@pytest.mark.parametrize(("after_s", "texts"), [(6, []), (LONG_S, [SILENT])])
def test_a_deleted_device_is_forgotten(after_s, texts):
    site = Site("a", "b")
    reading = site.send()
    site.run(after_s)
    site.do(b"DEL", reading.key())
    site.do(b"SET", tombstone_key("nest", site.world.now), b"")
    site.run(LONG_S)
    assert (site.texts, site.do(b"GET", b"{silence}:nest")) == (texts, None)


def test_a_dead_webhook_neither_stalls_ingest_nor_keeps_readings_from_the_store():
    site = Site("a")
    site.outcome = "again"
    for value in (20, 41, 42, 43, 44, 45):
        reading = site.send(value=value)
        assert site.ask(Fetch(reading.key())) == reading
    assert site.ask(RouteStates())[0].dropped == 2
    site.run(LONG_S)
    site.restart("a")
    site.outcome = "written"
    site.run(5)
    assert site.texts == [SILENT, "nest: temperature 41", "nest: temperature 42", "nest: temperature 43"]


def test_silence_is_posted_only_on_request():
    site = Site("a", report_silence=False)
    site.send()
    site.run(LONG_S)
    assert (site.texts, site.silence()) == ([], {"nest": True})


def test_a_rejected_notice_is_a_dead_letter_and_no_sign_of_life():
    site = Site("a")
    site.outcome = "refused"
    site.send()
    (before,) = site.ask(Devices())
    site.run(LONG_S)
    assert [letter.door for letter in site.ask(DeadLetters())] == ["phone"]
    assert site.ask(Devices())[0].last_heard == before.last_heard


def test_the_messages_of_a_removed_webhook_are_discarded():
    site = Site("a")
    site.outcome = "again"
    site.send()
    site.run(LONG_S)
    site.routing = Routing()
    site.restart("a")
    site.run(5)
    assert [record["id"] for record in site.world.records() if record["event"] == "stored"] == ["nest:1"]
    assert not any(key.startswith(b"s:") for key in site.world.durable("a/gateway"))


@pytest.mark.parametrize("devices", [1, 6])
@pytest.mark.parametrize("states_retry_after", [False, True], ids=["ntfy", "Discord and Slack"])
def test_a_hot_spell_does_not_hold_up_a_notice_of_silence(devices, states_retry_after):
    site = Site("a", routes=(Route("phone", where={"celsius": Condition(above=30)}),))
    site.limit, site.states_retry_after = TokenBucket(0.2, 5), states_retry_after
    names = ["nest", *(f"nest{n}" for n in range(1, devices))]
    site.offer("a", *(site.reading(31 + n, names[n % devices]) for n in range(30)))
    site.run(LONG_S + 5 * devices)
    assert sum(text.endswith("has gone silent") for text in site.texts) == devices

    site.run(160)
    values = [int(text.split()[-1]) for text in site.texts if text.startswith("nest:")]
    assert (values, len(site.texts)) == (list(range(31, 61, devices)), 30 + devices)


def test_no_message_is_posted_before_the_time_that_a_webhook_has_stated():
    site = Site("a", report_silence=False)
    site.limit, site.states_retry_after = TokenBucket(1 / 100, 1), True
    for device in ("one", "two", "three"):
        site.send(value=45, device=device)
    site.run(90)
    assert (len(site.texts), len(site.refused_s)) == (1, 1)
    site.run(120)
    assert site.texts == [f"{device}: temperature 45" for device in ("one", "two", "three")]


def test_a_silence_is_not_reported_again_when_another_device_arrives():
    site = Site("a")
    site.send()
    site.run(LONG_S)
    site.send(device="pond")
    site.run(AFTER_S / 2)
    assert site.texts == [SILENT]


@pytest.mark.parametrize(("failure", "attempts"), [("redirect", 3), ("error", 5)])
def test_an_alert_that_keeps_failing_becomes_a_dead_letter_and_the_next_is_sent(
    failure, attempts, monkeypatch
):
    monkeypatch.setitem(ATTEMPTS_MAX, "error", 5)
    site = Site("a", report_silence=False)
    site.failures[FIRST] = failure
    site.send(value=41)
    site.send(value=42)
    site.run(LONG_S)
    assert site.attempts == {FIRST: attempts, SECOND: 1}
    (letter,) = site.ask(DeadLetters())
    assert (letter.door, letter.reason) == ("phone", f"{failure}; gave up after {attempts} attempts")


def test_attempts_while_a_webhook_is_unreachable_do_not_count(monkeypatch):
    monkeypatch.setitem(ATTEMPTS_MAX, "error", 5)
    site = Site("a", report_silence=False)
    site.failures[FIRST] = "unreachable"
    site.send(value=41)
    site.run(200)
    site.failures[FIRST] = "redirect"
    site.run(60)
    site.failures.clear()
    site.run(60)
    assert site.attempts[FIRST] > 5
    assert (site.texts, site.ask(DeadLetters())) == ([FIRST], ())


def test_a_webhook_is_failing_while_one_device_is_stuck_and_another_gets_through():
    site = Site("a", report_silence=False)
    site.failures[FIRST] = "error"
    site.send(value=41)
    site.send(value=45, device="pond")
    assert site.texts == ["pond: temperature 45"]
    assert [state.trouble for state in site.ask(DestinationStates())] == ["", "error"]
    site.failures.clear()
    site.run(5)
    assert [state.trouble for state in site.ask(DestinationStates())] == ["", ""]


def test_a_webhook_that_has_rejected_an_alert_is_failing_until_it_accepts_one():
    site = Site("a", report_silence=False)
    site.failures[FIRST] = "redirect"
    site.send(value=41)
    site.run(LONG_S)
    _, phone = site.ask(DestinationStates())
    assert (phone.waiting, phone.failing) == (0, True)
    site.send(value=42)
    _, phone = site.ask(DestinationStates())
    assert not phone.failing
