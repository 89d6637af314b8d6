"""The monthly data is that of the devices that have a SIM."""

import pytest

import birdhouse
from topologies import reporting

pytestmark = pytest.mark.experiment

# A packet has 24 bytes of payload, 28 of UDP and IP, and 36 that describe the observation.
CAMERA_MB = 30 * 144 * 88e-6
WIFI, LTE, LEO = ({"profile": name, "loss_ratio": 0} for name in ("wifi-good", "lte", "leo"))
CABLE = {"profile": "ethernet-100m"}
SITES = {
    "nobody": (WIFI, ("hub", WIFI), CABLE, (), 1),
    "the hub": (WIFI, ("hub", WIFI), LTE, ("hub",), 2),
    "the hub, by satellite": (WIFI, ("hub", WIFI), LEO, ("hub",), 2),
    "the cameras": (LTE, ("hub", LTE), CABLE, ("cam1", "cam2"), 1),
    "the cameras, with the hub as the operator": (LTE, ("hub", LTE), LEO, ("cam1", "cam2"), 1),
    "the hub and a remote camera": (WIFI, ("sink", LTE), LTE, ("cam2", "hub"), 1),
}


@pytest.mark.parametrize(("first", "second", "uplink", "sims", "cameras"), SITES.values(), ids=SITES)
def test_monthly_data_is_the_mean_of_the_sims(tmp_path, first, second, uplink, sims, cameras):
    peer, link = second
    spec = {
        "duration_s": "3h",
        "architectures": ["unconfirmed"],
        "network": {"shape": "custom", "hub": "hub"},
        "link": [
            {"between": ["cam1", "hub"], **first},
            {"between": ["cam2", peer], **link},
            {"between": ["hub", "sink"], **uplink},
        ],
        "sensor": [{"kind": "depth", "period_s": "10m", "payload_bytes": 24}],
    }
    run = birdhouse.run(spec, fabric="simulation", out=tmp_path / "run", report=False)
    summary = run.summary
    assert tuple(sorted(summary.energy.sims)) == sims
    assert summary.row["mb_per_month"] == pytest.approx(cameras * CAMERA_MB, rel=0.01)
    reporting.write([run.folder], tmp_path / "report.html")
    page = (tmp_path / "report.html").read_text(encoding="utf-8")
    assert bool(sims) == ("of all devices. Monthly data is what one device with a SIM sends" in page)
