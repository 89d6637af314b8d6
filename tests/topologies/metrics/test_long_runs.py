"""Long usage intervals give the results of a record every second."""

from collections import Counter

import pytest

import birdhouse
from edge import sink
from underlay.tracing.trace import read_written

pytestmark = pytest.mark.experiment

QUIET = {
    "duration_s": 200.5,
    "warmup_s": 7.5,
    "deadline_s": 3,
    "architectures": ["star"],
    "network": {"shape": "tree", "birdhouses": 3, "relays": 1},
    "sensor": [{"kind": "temperature", "period_s": 40}],
}
PICTURES = [*QUIET["sensor"], {"kind": "photograph", "period_s": 70, "payload_bytes": 30_000}]
SLOW = {"profile": "wifi-good", "rate_kbps": 40}
CRASH = {"kind": "crash", "device": "hub", "for_s": 25}
CASES = {
    "loss and a crash": {"links": {"radio": {"loss_ratio": 0.3}}, "fault": [{**CRASH, "at_s": 83.4}]},
    "a saturated link": {"links": {"radio": SLOW}, "sensor": PICTURES},
    "a saturated channel": {"links": {"radio": {**SLOW, "shared": True}}, "sensor": PICTURES},
    "a duty cycle": {"links": {"radio": {**SLOW, "duty_cycle_ratio": 0.002, "duty_cycle_period_s": 0}}},
    "a slow processor": {
        "deadline_s": 0.2,
        "device": [{"devices": "sink", "cpu_share": 0.01}],
        "sensor": PICTURES,
        "architectures": ["gossip"],
    },
    "a load cascade": {"sensor": PICTURES, "cascade": [{"devices": "relay*", "capacity_kbps": 20}]},
    "a queue condition": {
        "links": {"radio": SLOW},
        "sensor": PICTURES,
        "fault": [{**CRASH, "when": {"queue_bytes": 5000}}],
    },
}


def run(folder, **keys):
    return birdhouse.run({**QUIET, **keys}, out=folder, fabric="simulation", report=False)


def records(result, *events):
    return [record for record in read_written(result.folder / "trace.jsonl") if record["event"] in events]


@pytest.mark.parametrize("case", CASES)
def test_totals_reasons_and_faults_do_not_depend_on_the_interval(case, tmp_path):
    fine, coarse = (run(tmp_path / str(n), **CASES[case], usage_interval_s=n) for n in (1, 60))
    assert len(records(coarse, "link-usage")) < len(records(fine, "link-usage"))
    assert records(coarse, "fault-triggered") == records(fine, "fault-triggered")
    fine, coarse = fine.summary, coarse.summary
    assert fine.ledger.reasons
    assert coarse.ledger.reasons == fine.ledger.reasons
    for part in ("traffic", "links", "load", "delivery", "outages"):
        assert getattr(coarse, part) == getattr(fine, part)
    assert coarse.verdict.checks == fine.verdict.checks
    assert coarse.energy.all.total_j == pytest.approx(fine.energy.all.total_j)
    assert coarse.ledger.limits[0].resource == fine.ledger.limits[0].resource
    assert coarse.ledger.limits[0].utilisation == pytest.approx(fine.ledger.limits[0].utilisation, rel=0.05)


@pytest.mark.parametrize("medium", [{}, {"shared": True, "access": "queue"}])
def test_a_frame_that_waited_for_the_duty_cycle_counts_in_the_second_in_which_it_starts(medium, tmp_path):
    radio = {"rate_kbps": 0.3, "duty_cycle_ratio": 0.05, "duty_cycle_period_s": 0, **medium}
    keys = {"architectures": ["unconfirmed"], "links": {"radio": radio}}
    fine, coarse = (run(tmp_path / str(n), **keys, usage_interval_s=n) for n in (2, 60))
    assert records(coarse, "usage-peak") == records(fine, "usage-peak")


@pytest.mark.parametrize("timing", [{"at_s": 83.4}, {"when": {"event": "stored", "nth": 6}}])
def test_intervals_are_short_after_a_fault(timing, tmp_path):
    result = run(tmp_path / "run", fault=[CRASH | timing], usage_interval_s=60)
    second = int(result.summary.outages[0].start_s)
    assert {second + n for n in (1, 2, 4, 8)} <= {record["t"] for record in records(result, "usage-interval")}


def test_a_week_has_a_bounded_number_of_intervals(tmp_path):
    daily = [{"kind": "temperature", "period_s": 86_400}]
    result = run(tmp_path / "run", duration_s=604_800, sensor=daily, architectures=["unconfirmed"])
    events = Counter(record["event"] for record in read_written(result.folder / "trace.jsonl"))
    assert 500 < events["usage-interval"] < 600
    assert events.total() < 1000


def test_recovery_of_a_quiet_network_is_not_judged_by_untouched_sources(tmp_path):
    result = run(
        tmp_path / "run",
        duration_s=4000,
        links={"radio": {"loss_ratio": 0}},
        architectures=["unconfirmed"],
        network={"shape": "star", "birdhouses": 10},
        sensor=[{"kind": "temperature", "period_s": 300}],
        fault=[{"kind": "link-down", "between": ["cam1", "hub"], "at_s": 1000, "for_s": 1200}],
    )
    assert result.summary.effects[0].recovery.after_s == pytest.approx(1200, abs=300)


def test_a_sink_that_abridges_pictures_gives_the_same_trace(tmp_path, monkeypatch):
    keys = {"sensor": PICTURES, "fault": [{**CRASH, "device": "sink", "at_s": 100}]}
    whole = run(tmp_path / "whole", **keys)
    kept = []
    monkeypatch.setattr(sink, "WHOLE_BYTES_MAX", 0)
    monkeypatch.setattr(sink.Abridged, "__init__", lambda _, content, __: kept.append(len(content)))
    abridged = run(tmp_path / "abridged", **keys)
    assert kept
    assert max(kept) < 100
    assert (abridged.folder / "trace.jsonl").read_bytes() == (whole.folder / "trace.jsonl").read_bytes()
