"""The summary repeats no work, told without a clock."""

from collections import Counter

import pytest

import topologies
from tests.steps import steps
from topologies.metrics.power.projection.causes import Causes
from topologies.metrics.records.trace_data import TraceData
from topologies.metrics.summary import summary_of
from topologies.reporting.html.tables import failures

SPEC = {
    "duration_s": 20,
    "warmup_s": 3,
    "deadline_s": 5,
    "network": {"shape": "grid", "birdhouses": 25},
    "sensor": [{"kind": "temperature", "period_s": 30}],
}


def test_equal_series_and_shared_hops_are_computed_once(tmp_path, monkeypatch):
    run = topologies.run(SPEC, "star", fabric="simulation", report=False, out=tmp_path / "run")
    calls = Counter()
    one_transfer = Causes._one_transfer

    def counting(causes, device, transfer):
        calls[device, transfer] += 1
        return one_transfer(causes, device, transfer)

    monkeypatch.setattr(Causes, "_one_transfer", counting)
    summary = summary_of(TraceData.of(run.folder))
    assert summary.scheduled_series is summary.series, "Reuse the series if every observation was made."
    assert max(calls.values()) == 2, "Cost a hop once for a device's own readings, and once for all others."


def steps_with_outages(folder, count, device):
    cut = {"kind": "link-down", "between": ["hub", "sink"], "for_s": 130}
    spec = {
        "duration_s": 300 * count,
        "network": {"shape": "star", "birdhouses": 2, "relays": 0},
        "sensor": [{"kind": "temperature", "period_s": 120}],
        "device": [{"devices": "cam*", "battery_mah": 3000, **device}],
        "fault": [cut | {"at_s": 330 + 300 * n} for n in range(count - 1)],
    }
    run = topologies.run(spec, "unconfirmed", fabric="simulation", report=False, out=folder)
    trace = TraceData.of(run.folder)
    in_summary = steps(lambda: summary_of(trace), "one_offs.py", "effects.py")
    summaries = [run.summary]
    return in_summary, steps(lambda: failures(summaries), "grouping.py", "outages.py")


@pytest.mark.slow
@pytest.mark.parametrize("device", [{}, {"sleep": True}], ids=["awake", "asleep"])
def test_the_work_for_outages_grows_in_proportion_to_their_number(tmp_path, device):
    few = steps_with_outages(tmp_path / "few", 20, device)
    many = steps_with_outages(tmp_path / "many", 100, device)
    for before, after in zip(few, many, strict=True):
        assert 0 < after < 7 * before
