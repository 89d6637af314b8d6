"""`why` says that a reading waited behind pictures, but only if they were in its way."""

import pytest

from tests.topologies.simulating import simulate
from topologies.explaining.why import reason_details

# A picture needs 6.4 s on LTE-M.
PICTURES = {"kind": "photograph", "payload_bytes": 300_000, "period_s": 20, "devices": "cam1"}
ALARMS = {"kind": "alarm", "payload_bytes": 50, "period_s": 1.1, "deadline_s": 2}
OWN_LINK = {
    "duration_s": 70,
    "deadline_s": 20,
    "architectures": ["star"],
    "network": {"shape": "star", "birdhouses": 2, "relays": 0},
    "links": {"radio": {"profile": "lte-m"}},
}
UPLINK = OWN_LINK | {"links": {"radio": {"profile": "wifi-good"}, "backhaul": {"profile": "lte-m"}}}


def reasons(site, folder, pictures=PICTURES, **alarm_keys):
    run = simulate(site | {"sensor": [pictures, ALARMS | alarm_keys]}, folder / "run")
    return [reason for reason in run.summary.ledger.reasons if "alarm" in reason.kinds]


@pytest.mark.parametrize(
    ("site", "device", "link"),
    [(OWN_LINK, "cam1", "cam1 → hub"), (UPLINK, "cam2", "hub → sink")],
    ids=["its own stream", "the broker's queue"],
)
def test_an_alarm_waits_behind_pictures(tmp_path, site, device, link):
    (reason,) = reasons(site, tmp_path, devices=device)
    assert reason.text == f"readings waited behind pictures on the link {link}"
    assert any("urgent = true" in line for line in reason_details(reason))
    assert reason.keys[0] == "sensor.urgent"


def test_an_urgent_alarm_waits_in_the_queue_of_the_link(tmp_path):
    (reason,) = reasons(OWN_LINK, tmp_path, devices="cam1", urgent=True, deadline_s=0.5)
    assert (reason.cause, reason.keys[0]) == ("behind-pictures", "tcp.window_segments")


@pytest.mark.parametrize(
    ("site", "alarm_keys"),
    [
        (
            OWN_LINK | {"links": {"radio": {"profile": "lte-m", "loss_ratio": 0.1}}},
            {"devices": "cam2", "deadline_s": 0.2},
        ),
        (OWN_LINK, {"devices": "cam1", "deadline_s": 0.01}),
        (OWN_LINK | {"fault": [{"kind": "crash", "device": "hub", "at_s": 10}]}, {"devices": "cam2"}),
    ],
    ids=["pictures on another link", "late on an idle link too", "an outage"],
)
def test_pictures_are_not_blamed_for_other_causes(tmp_path, site, alarm_keys):
    causes = {reason.cause for reason in reasons(site, tmp_path, **alarm_keys)}
    assert causes
    assert "behind-pictures" not in causes


def test_a_queue_that_overflows_during_a_cut_is_blamed_on_the_cut(tmp_path):
    """The pictures that survive saturate the link afterwards, and for longer than the cut lasts."""
    site = OWN_LINK | {
        "duration_s": 340,
        "deadline_s": 300,
        "sensor": [PICTURES | {"period_s": 7}],
        "device": [{"devices": "cam1", "queue_bytes": 700_000}],
        "fault": [{"kind": "link-down", "between": ["cam1", "hub"], "at_s": 10, "for_s": 30}],
    }
    (reason,) = simulate(site, tmp_path / "run").summary.ledger.reasons
    assert reason.text.startswith("the link cam1 – hub was cut")
