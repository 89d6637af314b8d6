"""A long run that reads its meters only at the ends of intervals gives the results of reading each second."""

import json
from dataclasses import replace

import pytest

from tests.topologies.laws.features import FAULTS
from tests.topologies.laws.generator import Case, random_case
from tests.topologies.laws.runs import Runs
from tests.topologies.laws.sample import SAMPLE
from underlay.simulation import peaks, usage
from underlay.tracing.usage_grid import BUSY_S

pytestmark = pytest.mark.experiment

LOSSES = ("lost", "collisions", "queue_dropped", "dropped")
WORK = ("sent_s", "received_s", "sending_s", "processor_s", "disk_s")
SLOW_RADIO = {"rate_kbps": 20, "loss_ratio": 0.1, "queue_bytes": 3000}
PICTURES = {"kind": "photograph", "period_s": 170, "payload_bytes": 20_000}
STRAINED = {
    "a link": {"links": {"radio": SLOW_RADIO}},
    "an ideal channel": {"links": {"radio": SLOW_RADIO | {"shared": True, "access": "queue"}}},
    "a channel with collisions": {"links": {"radio": SLOW_RADIO | {"shared": True}}},
    "a duty cycle": {"links": {"radio": SLOW_RADIO | {"duty_cycle_ratio": 0.1, "duty_cycle_period_s": 0}}},
    "a processor and a disk": {
        "device": [{"devices": "sink", "cpu_share": 0.0002}],
        "fault": [{"kind": "slow-disk", "device": "sink", "at_s": 200, "commit_ms": 400}],
    },
}


def with_long_intervals(case):
    return case.spec() | {"usage_interval_s": 3 * case.period_s}


def with_a_fault(case):
    if FAULTS.keys() & case.names:
        return case
    crash = {"kind": "crash", "device": "hub", "at_s": 5.3 * case.period_s, "for_s": 2 * case.period_s}
    return replace(case, keys={"fault": [crash]})


def strained(name):
    return Case(("minutes", "unconfirmed", "spokes", "wifi"), keys=STRAINED[name] | {"sensor": [PICTURES]})


def leaves(value, path=""):
    """The leaves of a summary, by their paths."""
    if isinstance(value, dict | list):
        items = value.items() if isinstance(value, dict) else enumerate(value)
        return {key: leaf for name, item in items for key, leaf in leaves(item, f"{path}/{name}").items()}
    return {path: value}


def assert_no_peak_is_lost(case, runs):
    """Compares the peaks with the meters' own records in a run that has one for each second."""
    spec = with_long_intervals(case)
    long_run, fine_run = runs.of(spec), runs.of(spec | {"usage_interval_s": 1})
    found, recorded = long_run.data.series.by_second, fine_run.data.series
    channels = {link.name for link in fine_run.data.manifest.links if link.channel}
    for counter in (*LOSSES, *WORK):
        least = 1 if counter in LOSSES else BUSY_S + 1e-5
        for key, amounts in getattr(recorded, counter).items():
            if counter == "received_s" and key[0] not in channels:  # On a link it repeats `sent_s`.
                continue
            peaks_found = getattr(found, counter)[key]
            for second, amount in amounts.items():
                if amount >= least:
                    assert peaks_found.get(second) == pytest.approx(amount, abs=1e-5), (counter, key, second)
            for second, amount in peaks_found.items():
                assert amount <= amounts.get(second, 0.0) + 1e-5, (counter, key, second)


@pytest.mark.sweep(len(SAMPLE))
def test_reading_the_meters_each_second_changes_no_result(seed, runs, tmp_path, monkeypatch):
    case = with_a_fault(random_case(seed))
    print(case)
    spec = with_long_intervals(case)
    short = runs.of(spec)
    monkeypatch.setattr(usage, "is_watched", lambda _: True)
    plain = Runs(tmp_path).of(spec)
    assert short.events <= plain.events
    assert short.misses == plain.misses
    assert short.summary.ledger.reasons == plain.summary.ledger.reasons
    assert short.summary.delivery == plain.summary.delivery
    figures = leaves(json.loads((short.folder / "summary.json").read_text()))
    expected = leaves(json.loads((plain.folder / "summary.json").read_text()))
    assert figures.keys() == expected.keys()
    for path, value in expected.items():
        assert figures[path] == (pytest.approx(value, rel=1e-3) if isinstance(value, float) else value), path


@pytest.mark.sweep(len(SAMPLE))
def test_the_peaks_are_the_heavy_seconds_of_a_run_with_all_records(seed, runs):
    case = with_a_fault(random_case(seed))
    print(case)
    assert_no_peak_is_lost(case, runs)


@pytest.mark.parametrize("name", STRAINED)
def test_the_peaks_of_a_strained_resource_are_complete(name, runs):
    assert_no_peak_is_lost(strained(name), runs)


def test_a_lost_peak_is_noticed(tmp_path, monkeypatch):
    monkeypatch.setattr(peaks, "BUSY_S", 2.0)
    with pytest.raises(AssertionError):
        assert_no_peak_is_lost(strained("a link"), Runs(tmp_path))


def test_a_quiet_second_costs_no_event(runs, tmp_path, monkeypatch):
    case = Case(("quarter-hours", "unconfirmed", "spokes", "wifi"))
    short = runs.of(with_long_intervals(case))
    monkeypatch.setattr(usage, "is_watched", lambda _: True)
    plain = Runs(tmp_path).of(with_long_intervals(case))
    assert plain.events - short.events > len(short.data.counted.made) / 2
