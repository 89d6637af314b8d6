"""A slow link to one birdhouse leaves the observations of the others on time."""

import pytest

from tests.topologies.laws.random_specs import simulate


@pytest.mark.parametrize("architecture", ["star", "caching", "gossip"])
@pytest.mark.parametrize(
    "slow", [{"profile": "lora-sf7"}, {"profile": "802.15.4"}, {"delay_ms": 2000}], ids=str
)
def test_photographs_on_wifi_are_on_time_beside_a_slow_link(tmp_path, architecture, slow):
    spec = {
        "architectures": [architecture],
        "duration_s": 40,
        "deadline_s": 5,
        "network": {"shape": "star", "birdhouses": 3, "relays": 0},
        "links": {"radio": {"profile": "wifi-good", "delay_ms": 30}},
        "link": [{"between": ["hub", "cam3"]} | slow],
        "sensor": [{"kind": "photograph", "period_s": 10, "pictures": "large", "devices": ["cam1", "cam2"]}],
    }
    fates = simulate(spec, tmp_path / "run").summary.ledger.fates
    assert fates.on_time == fates.scheduled == 6
