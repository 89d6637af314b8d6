"""Both fabrics agree on sleeping devices, with the real MQTT and CoAP libraries on Mininet."""

import pytest

import birdhouse

SPEC = {
    # All devices sleep at both ends of the measurement, so a late wake-up does not change their count.
    "duration_s": 16.5,
    "warmup_s": 1.5,
    "deadline_s": 3,
    "network": {"shape": "tree", "birdhouses": 3, "relays": 1},
    "links": {
        "radio": {"profile": "wifi-good", "loss_ratio": 0, "delay_ms": 50},
        "backhaul": {"loss_ratio": 0},
    },
    "sensor": [{"kind": "temperature", "period_s": 4}],
    "device": [{"devices": "cam*", "sleep": True, "power": {"boot_s": 0.2}, "radio": {"connect_s": 1}}],
    "fabric": {"dilation": 1},
}


@pytest.mark.emulation
@pytest.mark.patient
@pytest.mark.slow
@pytest.mark.parametrize("architecture", ["star", "caching", "gossip"])
def test_both_fabrics_give_the_same_deliveries_and_energy(architecture, tmp_path):
    spec = SPEC | {"architectures": [architecture]}
    simulated, emulated = (
        birdhouse.run(spec, fabric=fabric, out=tmp_path / fabric, report=False).summary
        for fabric in ("simulation", "mininet")
    )
    assert emulated.delivery.ratio == simulated.delivery.ratio == 1
    for name in ("cam1", "cam2", "cam3"):
        expected, actual = simulated.energy.by_device[name], emulated.energy.by_device[name]
        print(name, expected.mean_w, actual.mean_w, expected.awake_ratio, actual.awake_ratio)
        assert actual.wakeups == expected.wakeups == 3
        assert actual.mean_w == pytest.approx(expected.mean_w, rel=0.1)
