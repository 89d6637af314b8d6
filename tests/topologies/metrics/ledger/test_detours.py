"""A cut that has a detour is explained by what the architecture does about it."""

import pytest

from tests.topologies.simulating import simulate
from topologies.metrics.ledger.flows import Flow

TRIANGLE = {
    "duration_s": 30,
    "warmup_s": 2,
    "deadline_s": 3,
    "architectures": ["gossip"],
    "network": {"shape": "custom", "birdhouses": 2, "relays": 0, "sink_at": ["hub"]},
    "link": [
        {"between": ends, "profile": "wifi-good"}
        for ends in (["cam1", "cam2"], ["cam1", "hub"], ["cam2", "hub"])
    ],
    "sensor": [{"kind": "temperature", "devices": "cam1", "period_s": 2}],
    "fault": [{"kind": "link-down", "between": ["cam1", "hub"], "at_s": 10}],
}
FIXED = {"route_convergence_s": "never"}
HALOW = {"link": [link | {"profile": "802.11ah"} for link in TRIANGLE["link"]]}
CUT = "the link cam1 – hub was cut"


def reasons(spec, folder):
    return [reason.text for reason in simulate(spec, folder).summary.ledger.reasons]


@pytest.mark.parametrize(
    "keys",
    [
        {"deadline_s": 1},
        HALOW | {"deadline_s": 1},
        FIXED | {"gossip": {"announce_interval_s": 5}, "deadline_s": 2},
    ],
)
def test_gossip_is_late_because_of_the_cut(tmp_path, keys):
    assert reasons(TRIANGLE | keys, tmp_path / "run") == [CUT]


@pytest.mark.parametrize("at_s", [0, 1])
def test_a_cut_in_the_warm_up_is_blamed_too(tmp_path, at_s):
    slow_repair = FIXED | {"gossip": {"announce_interval_s": 5}, "deadline_s": 2}
    spec = TRIANGLE | slow_repair | {"fault": [TRIANGLE["fault"][0] | {"at_s": at_s}]}
    assert reasons(spec, tmp_path / "run") == [CUT]
    assert reasons(spec | {"fault": []}, tmp_path / "whole") == []


@pytest.mark.parametrize("keys", [{}, HALOW], ids=["Wi-Fi", "HaLow"])
def test_long_after_a_cut_only_lost_frames_delay_gossip(tmp_path, keys):
    """Each of the detour's two broadcasts is lost with a chance of 5 %."""
    spec = TRIANGLE | keys | {"deadline_s": 1, "warmup_s": 40, "duration_s": 300}
    summary = simulate(spec, tmp_path / "run").summary
    assert summary.row["scheduled_ratio"] > 0.85
    assert summary.ledger.reasons[0].cause == "air"


@pytest.mark.parametrize(("listener", "cause"), [("cam2", "fault"), ("hub", "listen-window")])
def test_a_listen_window_is_blamed_only_if_the_healthy_route_has_it(tmp_path, listener, cause):
    device = {"devices": listener, "profile": "sensor-node", "listen_ratio": 0.001}
    spec = TRIANGLE | HALOW | {"deadline_s": 1, "warmup_s": 40, "duration_s": 100, "device": [device]}
    assert simulate(spec, tmp_path / "run").summary.ledger.reasons[0].cause == cause


def test_gossip_is_on_time_without_the_cut(tmp_path):
    assert reasons(TRIANGLE | {"fault": []}, tmp_path / "run") == []


@pytest.mark.parametrize(
    ("keys", "words"),
    [({}, "routes had not yet converged on a detour"), (FIXED, "route repair was turned off")],
)
def test_a_star_waits_only_for_routes_that_can_change(tmp_path, keys, words):
    assert reasons(TRIANGLE | keys | {"architectures": ["star"]}, tmp_path / "run") == [f"{CUT}, and {words}"]


@pytest.mark.parametrize(
    ("latencies_s", "expected_s"),
    [
        pytest.param([0, 0, 2, 2, 4], 2, id="slow since the cut"),
        pytest.param([2, 2, 2, 2, 4], 0, id="always slow"),
        pytest.param([0, 0, 2, 2, 2, 2, 0, 0, 0, 4], 0, id="one loss after the tree was repaired"),
    ],
)
def test_only_a_lasting_change_of_latency_is_a_slowdown(latencies_s, expected_s):
    made_s = list(range(len(latencies_s)))
    flow = Flow(made_s, [t_s + latencies_s[t_s] for t_s in made_s], [3.0] * len(made_s))
    assert flow.slowdown_s(1.5, made_s[-1]) == expected_s
