"""Cuts a sensor's link and checks that every reading is stored. It fails for sensor_buggy.py."""

from pathlib import Path

import pytest


@pytest.mark.parametrize("client", ["sensor_buggy.py", "sensor_fixed.py"])
def test_outage_loses_no_readings(birdhouse_live, client: str) -> None:
    argv = ["micropython", str(Path(__file__).with_name(client))]
    spec = {
        "network": {"shape": "star", "birdhouses": 1},
        "program": [{"name": "pond", "devices": "cam1", "argv": argv}],
    }
    net = birdhouse_live(spec, "star")

    def taken() -> int:
        return net.logs("cam1").count("took reading")

    def stored() -> set[int]:
        return {reading.sequence for reading in net.observations("pond")}

    net.wait_for(stored, what="the first stored reading")

    net.fault("link-down", between=["cam1", "hub"])
    last = taken() + 4
    net.wait_for(lambda: taken() >= last, what="four readings during the outage")
    net.fault("link-up", between=["cam1", "hub"])

    # The client sends in order, so once a newer reading is stored, no older one is still queued.
    net.wait_for(lambda: max(stored()) > last, what="a stored reading after the outage")
    lost = sorted(set(range(1, last + 1)) - stored())
    assert not lost, f"readings {lost} were taken but never stored"
