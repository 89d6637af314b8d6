"""A LoRaWAN sleeper whose frames wait in its radio."""

import pytest

import birdhouse

pytestmark = pytest.mark.experiment


def site(radio, sensors, sleep=True):
    return {
        "duration_s": "12h",
        "deadline_s": "1h",
        "architectures": ["unconfirmed"],
        "network": {"shape": "star", "birdhouses": 1, "relays": 0},
        "links": {"radio": {"profile": "lorawan-sf10", "frequencies": "US915", "loss_ratio": 0} | radio},
        "device": [{"devices": "cam1", "profile": "sensor-node", "sleep": sleep}],
        "sensor": sensors,
    }


def on_time_ratio(spec, out):
    return birdhouse.run(spec, fabric="simulation", out=out, report=False).summary.row["scheduled_ratio"]


def hourly(count):
    """Each value fills a frame."""
    return [{"kind": f"value{n}", "period_s": "1h", "payload_bytes": 8} for n in range(count)]


@pytest.mark.parametrize(
    ("sensors", "sleep"),
    [
        (hourly(14), True),
        (hourly(40), False),
        ([{"kind": "level", "period_s": 60, "payload_bytes": 8}], {"batch": 30}),
        ([{"kind": "level", "period_s": 60, "payload_bytes": 8}], {"interval_s": "30m"}),
    ],
)
def test_the_default_queue_holds_all_frames_of_a_wakeup(sensors, sleep, tmp_path):
    assert on_time_ratio(site({}, sensors, sleep), tmp_path / "run") == 1


def test_a_stated_queue_keeps_its_size(tmp_path):
    """One frame is on the air, and twelve of 79 bytes wait."""
    spec = site({"queue_bytes": 1000}, hourly(14))
    assert on_time_ratio(spec, tmp_path / "run") == pytest.approx(13 / 14, abs=1e-4)
