"""Neighbours talk over the medium that the simulation takes."""

import pytest

from tests.underlay.emulation.lab import WIRE, Caller, plan, run
from underlay.links.link import LinkSpec
from underlay.network import Channel, Device, Link, Network


@pytest.mark.emulation
@pytest.mark.patient
def test_two_devices_that_serve_one_channel_use_their_cable(tmp_path):
    air = Channel("air", LinkSpec(rate_kbps=250, delay_ms=10), (("a", "c"), ("b", "c")))
    network = Network(tuple(map(Device, "abc")), (Link("a", "b", WIRE, WIRE),), (air,))
    records = run(plan(network, {"a": lambda: Caller("b/echo")}, 1.5), tmp_path)
    assert records.numbers("Answer", "a")
    assert {record["link"] for record in records.of("link-usage") if record["frames"]} == {"a-b"}
