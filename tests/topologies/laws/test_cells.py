"""Stations of a Wi-Fi cell share the air like a mesh, but depend on their access point."""

import pytest

import birdhouse
from tests.topologies.laws.generator import merged
from tests.topologies.running.live_links import check_multicast

pytestmark = pytest.mark.experiment

STATIONS = ["a", "b", "c", "d"]
CELL = {"name": "wifi", "profile": "wifi-good", "members": ["ap", *STATIONS]}
SITE = {
    "duration_s": 12,
    "deadline_s": 2,
    "architectures": ["unconfirmed"],
    "network": {"shape": "custom", "hub": "ap"},
    "channel": [CELL],
    "sensor": [{"kind": "temperature", "period_s": 1}],
}
BUSY = {"traffic": [{"source": name, "target": "ap", "rate_kbps": 500} for name in STATIONS]}
MESH = {"device": [{"devices": "birdhouses", "forwards": True}]}
PLACED = {
    "device": [{"devices": name, "position_m": [5 * n, 0]} for n, name in enumerate(CELL["members"])],
}
FIGURES = ("delivery_ratio_ever", "latency_p50_s", "latency_p99_s", "bytes_on_air")


def figures_of(run):
    summary = run.summary
    energy_j = {name: summary.energy.by_device[name].parts_j for name in STATIONS}
    return {name: summary.row[name] for name in FIGURES}, energy_j


@pytest.mark.parametrize("keys", [{}, PLACED], ids=["without positions", "with positions"])
def test_packets_to_the_access_point_fare_as_in_a_mesh(keys, runs):
    """Stations sense and overhear each other. As hidden terminals they would collide."""
    cell = SITE | BUSY | keys
    assert figures_of(runs.of(cell)) == figures_of(runs.of(merged(cell, MESH)))


@pytest.mark.parametrize("architecture", ["star", "caching", "gossip", "unconfirmed"])
def test_a_stations_modem_delivers_nothing_for_the_others(architecture, runs):
    spec = SITE | {
        "architectures": [architecture],
        "route_convergence_s": 0.1,
        "sensor": [{"kind": "temperature", "period_s": 1, "devices": "b"}],
        "link": [{"between": ["ap", "sink"]}, {"between": ["a", "sink"], "profile": "lte"}],
        "fault": [{"kind": "crash", "device": "ap", "at_s": 0}],
    }
    assert runs.of(spec).summary.row["delivery_ratio_ever"] == 0


@pytest.mark.parametrize(
    "fabric", ["simulation", pytest.param("mininet", marks=[pytest.mark.emulation, pytest.mark.patient])]
)
@pytest.mark.parametrize(
    ("nat", "is_down"), [(False, False), (False, True), (True, False)], ids=["up", "down", "with NAT"]
)
def test_stations_reach_each_other_only_through_the_access_point(fabric, nat, is_down, tmp_path):
    spec = SITE | {
        "channel": [CELL | {"loss_ratio": 0, "nat": nat}],
        "architectures": ["local"],
        "variant": {"local": {"of": "offload", "options": {"at": "sensor", "result_to": "b"}}},
        "sensor": [{"kind": "temperature", "period_s": 1, "devices": "a"}],
        "fault": [{"kind": "crash", "device": "ap", "at_s": 0}] if is_down else [],
    }
    summary = birdhouse.run(spec, fabric=fabric, out=tmp_path / "run", report=False).summary
    assert summary.row["delivery_ratio_ever"] == (0 if is_down else 1)
    if not is_down:
        assert summary.energy.by_device["c"].parts_j["receive"] > 0


WITH_PORCH = {"shape": "custom", "hub": "ap", "relays": ["porch"]}
TWO_ACCESS_POINTS = CELL | {"members": ["ap", "porch", *STATIONS]}
SHOUTING = """
from birdhouse import Dissemination, Message, Observation

class Shout(Message, frozen=True):
    observation: Observation

class Shouting(Dissemination):
    def on_observation(self, ctx, observation):
        ctx.broadcast(Shout(observation))

    def on_message(self, ctx, sender, message):
        if ctx.device == "b":
            ctx.finish(message.observation.id)
"""
"""An observation arrives only if its one broadcast reaches station b."""


@pytest.mark.parametrize(
    ("fabric", "keys", "down", "delivery_ratio"),
    [
        ("simulation", {}, [], 1),
        ("simulation", {}, ["ap"], 1),
        ("simulation", {}, ["ap", "porch"], 0),
        ("simulation", {"nat": True}, [], 1),
        pytest.param("mininet", {"nat": True}, [], 1, marks=[pytest.mark.emulation, pytest.mark.patient]),
    ],
)
def test_a_stations_broadcast_needs_an_access_point(fabric, keys, down, delivery_ratio, tmp_path):
    protocol = tmp_path / "shouting.py"
    protocol.write_text(SHOUTING)
    spec = SITE | {
        "architectures": [str(protocol)],
        "network": WITH_PORCH,
        "channel": [TWO_ACCESS_POINTS | {"loss_ratio": 0} | keys],
        "sensor": [{"kind": "temperature", "period_s": 1, "devices": "a"}],
        "fault": [{"kind": "crash", "device": name, "at_s": 0} for name in down],
    }
    summary = birdhouse.run(spec, fabric=fabric, out=tmp_path / "run", report=False).summary
    assert summary.row["delivery_ratio_ever"] == delivery_ratio


@pytest.mark.emulation
@pytest.mark.patient
def test_a_programs_multicast_reaches_the_other_stations_once():
    with birdhouse.live(
        {"network": WITH_PORCH, "channel": [TWO_ACCESS_POINTS], "sensor": SITE["sensor"]}
    ) as net:
        check_multicast(net, "a", ["b", "c", "ap", "porch"])
        net.fault("crash", device="ap")
        check_multicast(net, "a", ["b"])
