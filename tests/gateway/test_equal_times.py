"""Where readings have the same time, the latest value and the alerts follow their order of arrival."""

from itertools import cycle, permutations

import msgspec
import pytest

from edge.observation import Observation, ObservationId
from gateway.delivery.routing.routes import Condition, Route
from gateway.messages import Devices
from gateway.observations.validation import UNNUMBERED
from tests.gateway.alert_site import Site

HOT = Route("phone", where={"value": Condition(one_of=(35, 36, "hot"))}, on_change=True)


def reading(value, time_s):
    payload = msgspec.msgpack.encode({"value": value})
    return Observation(ObservationId("nest", UNNUMBERED), "temperature", time_s, time_s, payload)


def send_with_one_time(site, gateways, values, pause_s):
    time_s = site.world.now
    for gateway, value in zip(cycle(gateways), values):
        site.offer(gateway, reading(value, time_s), for_s=pause_s)


def stored(site):
    _, _, values, _ = site.do(b"BH.RANGE", b"obs:{nest}:", b"obs:{nest};", b"100")
    return [msgspec.msgpack.decode(Observation.decode(value).payload)["value"] for value in values]


def latest(site):
    (device,) = site.ask(Devices())
    return msgspec.msgpack.decode(device.latest[0].payload)["value"]


@pytest.mark.parametrize("gateway", ["a", "b", "ab"], ids=["asked", "other", "in turn"])
@pytest.mark.parametrize("pause_s", [0.1, 8], ids=["at once", "found in between"])
@pytest.mark.parametrize(
    ("values", "messages"),
    [
        ((35, 20), 2),
        ((35, 20, 36), 3),
        ((35, 20, 21), 2),
        (("hot", "cold", "hot"), 3),
        (("hot", "cold", "hot", "hot", 21), 4),
    ],
)
def test_the_last_arrival_decides(values, messages, pause_s, gateway):
    site = Site("a", "b", report_silence=False, routes=(HOT,))
    send_with_one_time(site, gateway, values, pause_s)
    site.run(8)
    assert latest(site) == values[-1]
    assert len(site.texts) == messages
    assert ("(alert" in site.texts[-1]) == (values[-1] in (35, 36, "hot"))
    site.restart("a", "b")
    site.run(8)
    assert latest(site) == values[-1]


@pytest.mark.parametrize("pause_s", [0.1, 8], ids=["at once", "found in between"])
@pytest.mark.parametrize("values", [(35, 20), (1, 0, 1), (1, 0, 1, 0), *permutations((35, 20, 21))])
def test_a_gateway_that_knows_only_the_store_has_the_last_value(values, pause_s):
    site = Site("a", "b", report_silence=False, are_peers=False)
    send_with_one_time(site, "b", values, pause_s)
    site.run(8)
    assert latest(site) == values[-1]


@pytest.mark.parametrize("values", list(permutations((35, 20, 21))))
def test_a_restart_between_values_with_one_time_leaves_the_last_one_latest(values):
    site = Site("a", report_silence=False)
    time_s = site.world.now
    site.offer("a", *(reading(value, time_s) for value in values))
    site.restart("a")
    site.offer("a", reading(values[1], time_s), reading(7, time_s))
    site.run(8)
    assert latest(site) == 7
    assert sorted(stored(site)) == sorted([*values, 7])


@pytest.mark.parametrize("gateways", ["a", "ab", "abc"])
@pytest.mark.parametrize(
    ("messages", "expected"),
    [
        ([[1], [0], [1], [0], [1]], [1, 0, 1, 0, 1]),
        ([[1], [1], [0], [0], [1], [1]], [1, 0, 1]),
        ([[1], [0, 1], [0, 1]], [1, 0, 1]),
        ([[1, 0], [1, 0], [1, 0]], [1, 0]),
        ([[35], [20], [35], [20], [35]], [35, 20]),
    ],
)
def test_each_change_is_stored_once_whichever_gateway_gets_it(gateways, messages, expected):
    site = Site(*gateways, report_silence=False)
    time_s = site.world.now
    for gateway, values in zip(cycle(gateways), messages):
        site.offer(gateway, *(reading(value, time_s) for value in values))
    assert stored(site) == expected


@pytest.mark.parametrize("values", [(35, 20), (1, 0)])
def test_messages_that_do_not_wait_for_their_replies_are_retries_and_keep_their_order(values):
    site = Site("a", "b", report_silence=False)
    send_with_one_time(site, "a", values * 2, pause_s=0)
    site.run(1)
    assert (stored(site), latest(site)) == (list(values), values[-1])
