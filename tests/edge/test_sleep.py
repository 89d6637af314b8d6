"""Every architecture keeps the duty cycle's promises."""

import re
from itertools import pairwise
from pathlib import Path

import pytest

import birdhouse
from tests.edge.sleepers import HOUR, RELIABLE, simulate
from underlay.errors import InputError

pytestmark = pytest.mark.experiment


def awake_s(records):
    return sum(end["t"] - start["t"] for start, end in zip(records("woke"), records("slept"), strict=True))


def latencies_s(records, kind="temperature"):
    arrived = {record["id"]: record["t"] for record in reversed(records("delivered"))}
    return [arrived[row["id"]] - row["t"] for row in records("generated") if row["kind"] == kind]


@pytest.mark.parametrize("architecture", [*RELIABLE, "unconfirmed"])
def test_a_batch_saves_connections_and_costs_latency(architecture, tmp_path):
    summary, records = simulate(tmp_path, architecture, {"batch": 5})
    assert len(records("woke")) == 8  # 36 readings; the last one waits as long as the first of any batch
    assert [round(delay_s, -2) for delay_s in latencies_s(records)] == ([400, 300, 200, 100, 0] * 8)[:36]
    assert not any(record.get("backoff_s") for record in records("slept"))
    assert summary.delivery.ratio == 1
    assert not summary.outages


@pytest.mark.parametrize("shared", [False, True])
@pytest.mark.parametrize("example", [0, 1])
def test_the_guides_protocols_work_unchanged(example, shared, tmp_path):
    guide = Path(__file__).parents[2].joinpath("docs/compare/own-protocol.md").read_text()
    (file := tmp_path / "mine.py").write_text(
        re.findall(r"```python.*?\n(.*?)```", guide, re.DOTALL)[example]
    )
    network = {"shape": "tree", "birdhouses": 2, "relays": 1}
    links = {"radio": HOUR["links"]["radio"] | {"shared": shared}, "backhaul": {"loss_ratio": 0}}
    summary, records = simulate(tmp_path, str(file), network=network, links=links)
    assert summary.delivery.ratio == 1
    assert not any(record.get("backoff_s") for record in records("slept"))


def test_a_schedule_holds_readings_but_not_the_urgent_kind(tmp_path):
    sensors = [*HOUR["sensor"], {"kind": "humidity", "period_s": 1700}]
    _, records = simulate(tmp_path, "star", {"interval_s": 600, "wake_on": ["humidity"]}, sensor=sensors)
    scheduled = [record["t"] for record in records("woke") if record["cause"] == "schedule"]
    assert {round(b - a, 3) % 600 for a, b in pairwise(scheduled)} == {0}
    assert 500 < max(latencies_s(records)) < 610
    assert max(latencies_s(records, "humidity")) < 10


@pytest.mark.parametrize("architecture", RELIABLE)
def test_a_long_outage_costs_little_energy_and_no_data(architecture, tmp_path):
    outage = {"kind": "crash", "devices": "hub", "at_s": 300, "for_s": 3000}
    summary, records = simulate(tmp_path, architecture, fault=[outage])
    backoffs_s = [record["backoff_s"] for record in records("slept") if "backoff_s" in record]
    assert backoffs_s[:4] == sorted(backoffs_s[:4])
    assert 300 <= max(backoffs_s) <= 400
    assert awake_s(records) < 0.1 * outage["for_s"]
    assert summary.delivery.ratio_ever == 1


@pytest.mark.parametrize(
    ("keys", "problem"),
    [
        (
            {"network": {"shape": "line", "birdhouses": 3, "relays": 0}},
            "sleeps and so forwards nothing: cam1",
        ),
        (
            {
                "network": {"shape": "line", "birdhouses": 3, "relays": 0},
                "device": [{"devices": "cam*", "listen_ratio": 0}],
            },
            "sleeps and so forwards nothing",
        ),
        ({"device": [{"devices": "hub", "sleep": True}]}, "hub cannot sleep"),
        ({"device": [{"devices": "cam1", "sleep": True, "forwards": True}]}, "cannot forward"),
        ({"device": [{"devices": "cam1", "sleep": {"wake_on": ["temprature"]}}]}, "temperature"),
        ({"subscribers": "all"}, "cam1 cannot sleep, because subscribers"),
        ({"program": [{"name": "a", "devices": "cam1", "argv": ["true"]}]}, "the program a needs"),
    ],
)
def test_a_sleeper_that_would_have_to_listen_is_refused(keys, problem):
    with pytest.raises(InputError, match=problem):
        birdhouse.check(HOUR | keys)
