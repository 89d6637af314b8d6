"""Where readings have the same time, the latest value and the alerts follow their order of arrival."""

import msgspec
import pytest

from edge.observation import Observation, ObservationId
from gateway.delivery.routing.routes import Condition, Route
from gateway.messages import Devices
from gateway.observations.returns import Returns
from gateway.observations.validation import UNNUMBERED
from tests.gateway.alert_site import Site

HOT = Route("phone", where={"celsius": Condition(above=30)}, on_change=True)


def send_with_one_time(site, gateway, values, pause_s):
    returns, time_s = Returns(), site.world.now
    for value in values:
        payload = msgspec.msgpack.encode(value)
        reading = Observation(ObservationId("nest", UNNUMBERED), "temperature", time_s, time_s, payload)
        site.offer(gateway, *returns.in_order([reading], site.world.now), for_s=pause_s)


def latest(site):
    (device,) = site.ask(Devices())
    return msgspec.msgpack.decode(device.latest[0].payload)


@pytest.mark.parametrize("gateway", ["a", "b"], ids=["asked", "other"])
@pytest.mark.parametrize("pause_s", [0.1, 8], ids=["at once", "found in between"])
@pytest.mark.parametrize(
    ("values", "messages"),
    [((35, 20), 2), ((35, 20, 35), 3), ((35, 20, 35, 35, 21), 4), ((35, 20, 36), 3), ((35, 20, 21), 2)],
)
def test_the_last_arrival_decides(values, messages, pause_s, gateway):
    site = Site("a", "b", report_silence=False, routes=(HOT,))
    send_with_one_time(site, gateway, values, pause_s)
    site.run(8)
    assert latest(site) == values[-1]
    assert len(site.texts) == messages
    assert ("(alert" in site.texts[-1]) == (values[-1] > 30)
    site.restart("a", "b")
    site.run(8)
    assert latest(site) == values[-1]


@pytest.mark.parametrize("values", [(35, 20), (35, 20, 35), (35, 20, 35, 20)])
def test_a_gateway_that_knows_only_the_store_has_the_last_value(values):
    site = Site("a", "b", report_silence=False, are_peers=False)
    send_with_one_time(site, "b", values, pause_s=8)
    assert latest(site) == values[-1]
