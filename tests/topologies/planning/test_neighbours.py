"""Gossip and users' protocols reach a neighbour without a route. Other traffic waits for route repair."""

import pytest

import birdhouse

SPEC = {
    "duration_s": 12,
    "warmup_s": 0,
    "deadline_s": 2,
    "route_convergence_s": 5,
    "network": {"shape": "line", "birdhouses": 1, "relays": 0},
    "links": {"radio": {"profile": "wifi-good", "loss_ratio": 0}},
    "sensor": [{"kind": "temperature", "period_s": 1}],
    "fault": [{"kind": "crash", "device": "hub", "at_s": 0.001, "for_s": 7}],
}
"""The line is cam1, hub, sink. The hub returns at 7 s, and its routes only after the run."""

FORWARD = """
from birdhouse import Dissemination, Message, Observation

class Data(Message):
    transport = "{transport}"
    observation: Observation

class Forward(Dissemination):
    def on_observation(self, ctx, observation):
        if ctx.now > 6:
            ctx.send("{first}", Data(observation))

    def on_message(self, ctx, sender, message):
        ctx.deliver(message.observation)
        if ctx.device == "hub":
            ctx.send("sink", message)
"""

FABRICS = [
    pytest.param("simulation", marks=pytest.mark.experiment),
    pytest.param("mininet", marks=[pytest.mark.emulation, pytest.mark.patient]),
]


@pytest.fixture(autouse=True)
def _protocols(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "datagrams.py").write_text(FORWARD.format(transport="datagram", first="hub"))
    (tmp_path / "streams.py").write_text(FORWARD.format(transport="stream", first="hub"))
    (tmp_path / "distant.py").write_text(FORWARD.format(transport="datagram", first="sink"))


def run(architecture, fabric="simulation", **keys):
    spec = SPEC | {"fabric": {"default": fabric, "dilation": 1}} | keys
    return birdhouse.run(spec, architecture, report=False).summary


@pytest.mark.parametrize("fabric", FABRICS)
@pytest.mark.parametrize("architecture", ["gossip", "streams.py"])
def test_a_neighbour_is_reached_before_routes_return(architecture, fabric):
    assert run(architecture, fabric).delivery.on_time > 0


@pytest.mark.experiment
@pytest.mark.parametrize("architecture", ["gossip", "datagrams.py", "streams.py"])
def test_withdrawn_routes_cost_no_deliveries(architecture):
    fixed_routes = run(architecture, route_convergence_s="never")
    assert run(architecture).delivery.on_time == fixed_routes.delivery.on_time >= 3


@pytest.mark.experiment
@pytest.mark.parametrize("architecture", ["star", "caching", "unconfirmed", "distant.py"])
def test_other_traffic_waits_for_routes(architecture):
    assert run(architecture).delivery.on_time == 0


@pytest.mark.experiment
@pytest.mark.parametrize(
    ("architecture", "blamed"),
    [("gossip", False), ("datagrams.py", False), ("distant.py", True), ("star", True)],
)
def test_route_repair_is_blamed_only_where_routes_are_needed(architecture, blamed):
    crash = {"kind": "crash", "device": "hub", "at_s": 10, "for_s": 10}
    reasons = run(architecture, duration_s=40, warmup_s=7, fault=[crash]).ledger.reasons
    assert reasons
    assert any("route_convergence_s" in reason.keys for reason in reasons) == blamed
