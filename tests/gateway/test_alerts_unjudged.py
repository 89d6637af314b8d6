"""An alert that cannot judge a reading says so once, to its webhook and in the device's state."""

from __future__ import annotations

import msgspec
import pytest
from msgspec.structs import replace

from edge.observation import Observation, ObservationId
from gateway.delivery.destinations.webhook_messages import message_of, unjudged_notice
from gateway.delivery.routing.routes import Condition, Route
from gateway.messages import Devices, Offered
from gateway.observations.readings import JPEG_START
from gateway.peers import merge
from gateway.tables.parsing.cells import GAP_FIELDS
from tests.gateway.alert_site import Site
from tests.gateway.scene import ToGateway

ABOVE = Condition(above=30)
HOT = Route("phone", kind="temperature", where={"celsius": ABOVE}, on_change=True)
TWO_NUMBERS = {"interval": 60, "mm": 12, "value": None, "$candidates": ["interval", "mm"]}
WORD = {"value": "ERR"}
TOLD = "nest: temperature (cannot judge celsius above 30: its value, ERR, is not a number)"
ALERT = "nest: temperature 31 (alert: celsius above 30)"


def site_of(*gateways, routes=(HOT,)):
    return Site(*gateways, report_silence=False, routes=routes)


def send_all(site, kind, values):
    for value in values:
        site.offer("a", replace(site.reading(value), kind=kind))


@pytest.mark.parametrize("on_change", [True, False])
@pytest.mark.parametrize("route_kind", [True, False], ids=["kind", "any kind"])
@pytest.mark.parametrize(
    ("kind", "field", "values", "reason"),
    [
        (
            "rain",
            "value",
            [TWO_NUMBERS],
            "the reading has several numbers and no value; name one of interval, mm",
        ),
        ("rain", "value", [GAP_FIELDS], "the reading has failed"),
        ("rain", "value", [5, WORD], "its value, ERR, is not a number"),
        ("temperature", "celsius", [GAP_FIELDS], "the reading has failed"),
        ("temperature", "celsius", [5, None], "the reading has failed"),
        ("temperature", "celsius", [WORD], "its value, ERR, is not a number"),
        ("air", "co2", [{"value": 1, "co2": None}], "its co2 is null"),
        ("air", "co2", [{"value": 1, "co2": "low"}], "its co2, low, is not a number"),
        ("air", "co2", [{"value": 1, "co2": 5}, GAP_FIELDS], "the reading has failed"),
    ],
)
def test_the_webhook_is_told_once_and_the_device_shows_why(
    kind, field, values, reason, route_kind, on_change
):
    route = Route("phone", kind=kind if route_kind else (), where={field: ABOVE}, on_change=on_change)
    site = site_of("a", routes=(route,))
    send_all(site, kind, [*values, values[-1], values[-1]])
    why = f"cannot judge {field} above 30: {reason}"
    (device,) = site.ask(Devices())
    assert site.texts == [f"nest: {kind} ({why})"]
    assert (device.state, device.reason) == ("no-value", f"{kind}: an alert {why}")
    send_all(site, kind, [{field: 5}])
    assert (len(site.texts), site.states()) == (1, {"nest": "working"})


def test_a_route_with_a_kind_reports_a_missing_field():
    site = site_of("a", routes=(replace(HOT, where={"celcius": ABOVE}),))
    site.send()
    assert site.texts == [
        "nest: temperature (cannot judge celcius above 30: the reading has no field celcius)"
    ]


@pytest.mark.parametrize("route_kind", [(), "*"])
@pytest.mark.parametrize(
    ("where", "kind", "values"),
    [
        ({"celsius": ABOVE}, "door", [{"value": "open"}, GAP_FIELDS, 1]),
        ({"celsius": ABOVE}, "rain", [TWO_NUMBERS]),
        ({"value": ABOVE}, "door", [{"value": "open"}, GAP_FIELDS, True]),
        ({"value": ABOVE}, "photograph", [JPEG_START]),
        ({"percent": ABOVE}, "battery", [{"value": 3.1, "unit": "V"}]),
        ({"co2": ABOVE}, "air", [{"value": 1, "co2": 5}, {"value": 1}]),
        ({"value": ABOVE, "co2": ABOVE}, "air", [{"value": 40}]),
        ({"error": Condition(equals="hot")}, "air", [{"value": 1, "error": None}]),
    ],
)
def test_a_route_for_any_kind_passes_over_other_series(where, kind, values, route_kind):
    site = site_of("a", routes=(replace(HOT, kind=route_kind, where=where),))
    send_all(site, kind, values)
    assert (site.texts, site.states()) == ([], {"nest": "working"})


def test_nan_is_not_a_value_that_differs():
    site = site_of("a", routes=(replace(HOT, where={"leak": Condition(equals=1)}),))
    send_all(site, "temperature", [{"value": 5, "leak": leak} for leak in (1, float("nan"))])
    assert [text.partition("(")[2].split()[0] for text in site.texts] == ["alert:", "cannot"]


def test_one_condition_that_fails_is_enough_to_judge():
    site = site_of("a", routes=(replace(HOT, where={"co2": ABOVE, "celsius": ABOVE}),))
    site.send(value=20)
    assert (site.texts, site.states()) == ([], {"nest": "working"})


def test_once_holds_across_gateways_restarts_retries_and_late_readings():
    site = site_of("a", "b")
    late = site.reading(21)
    site.run(1)
    good = site.send("a", 20)
    site.send("a", WORD)
    site.send("b", WORD)
    site.restart("a", "b")
    unjudged = site.send("a", WORD)
    for gateway in "ab":
        site.offer(gateway, unjudged, good, late)
    assert (site.texts, site.states()) == ([TOLD], {"nest": "no-value"})
    site.send("b", 20)
    assert site.states() == {"nest": "working"}


def test_a_gateway_that_finds_the_reading_in_the_store_does_not_end_the_problem():
    site = site_of("a")
    site.send(value=WORD)
    (device,) = site.ask(Devices())
    found = replace(device.latest[0], t_kept=device.latest[0].t_kept + 2)
    (merged,) = merge(Devices(), [[device], [replace(device, latest=(found,), problems=())]])
    assert [problem.message for problem in merged.problems] == ['{"value":"ERR"}']


def test_a_sensor_that_fails_now_and_then_is_reported_again_only_after_a_recovery(monkeypatch):
    monkeypatch.setattr("gateway.delivery.condition_changes.RECOVERY_S", 10.0)
    site = site_of("a")
    send_all(site, "temperature", [WORD, 20] * 15)
    assert site.texts == [TOLD]
    site.run(10)
    send_all(site, "temperature", [20, WORD, 31, WORD, 32])
    assert site.texts == [TOLD, TOLD, ALERT, TOLD]


def test_a_late_reading_that_cannot_be_judged_is_no_news():
    site = site_of("a")
    late = site.reading(WORD)
    site.run(1)
    site.send()
    site.offer("a", late)
    assert (site.texts, site.states()) == ([], {"nest": "working"})


def test_the_notice_does_not_use_up_the_rate_of_its_route():
    site = site_of("a", routes=(replace(HOT, rate_limit_per_s=0.001, overflow="block"),))
    send_all(site, "temperature", [WORD, 31])
    assert site.texts == [TOLD, ALERT]


def test_alerts_that_differ_only_in_on_change_have_their_own_state():
    site = site_of("a", routes=(replace(HOT, on_change=False), HOT))
    send_all(site, "temperature", [31, 32])
    assert site.texts == ["nest: temperature 31", ALERT, "nest: temperature 32"]


def test_a_mark_is_shared_with_gateways_of_the_last_release():
    class OldMark(msgspec.Struct, array_like=True):
        holds: bool
        rank: tuple[float, float]
        ties: list[bytes]
        receipts: dict[str, tuple[int, list[int]]]

    site = site_of("a")
    send_all(site, "temperature", [31, WORD])
    (key,) = site.do(b"BH.RANGE", b"alert:{nest}:", b"alert:{nest};", b"9")[1]
    old_mark = msgspec.msgpack.decode(site.do(b"GET", key), type=OldMark)
    site.do(b"SET", key, msgspec.msgpack.encode(old_mark))
    site.send(value=32)
    assert (old_mark.holds, site.texts) == (True, [ALERT, TOLD])


def test_a_receiver_cannot_take_the_notice_for_a_reading_or_a_change():
    reading = Observation(ObservationId("nest", 1), "rain", 60.0, 60.0, b"\xc0")
    message = message_of(unjudged_notice(reading, "value above 10", "why"))
    assert (message["event"], message["device"], message["t_event"]) == ("unjudged", "nest", 60.0)
    assert message["alert"] == {"kind": "rain", "condition": "value above 10", "reason": "why"}
    assert message.keys().isdisjoint({"kind", "value", "condition"})


def test_a_null_that_is_not_stored_is_reported_too():
    site = site_of("a")
    site.send()
    battery, null = replace(site.reading(), kind="battery"), site.reading(GAP_FIELDS)
    site.world.inject("a/endpoint", ToGateway(Offered(0, "http", (battery,), nulls=(null,))))
    site.run(1)
    assert site.texts == ["nest: temperature (cannot judge celsius above 30: the reading has failed)"]
