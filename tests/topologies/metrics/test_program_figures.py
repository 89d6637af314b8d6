"""The figures of a user's programs, against arithmetic."""

import csv
import random
import statistics
from itertools import pairwise

import pytest

import birdhouse
from tests.topologies.metrics.printed_runs import pings, printed_run
from topologies.metrics import summarize
from topologies.spec.reader import parse_spec
from underlay.errors import InputError


def ticks(start_s, end_s):
    return [n / 10 for n in range(round(10 * start_s), round(10 * end_s) + 1)]


def cut(at_s, for_s=None):
    fault = {"kind": "link-down", "between": ["cam1", "hub"], "at_s": at_s}
    return fault | ({"for_s": for_s} if for_s else {})


def codes(run):
    return {diagnostic.code for diagnostic in run.diagnostics}


def test_the_columns_agree_with_the_standard_library(tmp_path):
    rng = random.Random(1)
    samples = {
        device: sorted((round(rng.uniform(0, 20), 3), 1e-7 * rng.random()) for _ in range(300))
        for device in ("cam1", "cam2")
    }
    lines = {
        device: [line for t_s, value in own for line in ((t_s, "noise"), (t_s, f"time={value} ms"))]
        for device, own in samples.items()
    }
    run = printed_run(tmp_path / "run", lines)
    with (run.folder / "summary.csv").open() as file:
        (row,) = csv.DictReader(file)
    groups = {f"_of_{device}": own for device, own in samples.items()}
    groups[""] = sorted(samples["cam1"] + samples["cam2"])
    gaps_s = {
        f"_of_{device}": max(b - a for a, b in pairwise([*(t_s for t_s, _ in own), 20]))
        for device, own in samples.items()
    }
    gaps_s[""] = max(gaps_s.values())
    for suffix, own in groups.items():
        values = sorted(value for _, value in own)
        expected = {
            "count": len(own),
            "mean": statistics.fmean(values),
            "median": statistics.median(values),
            "p99": values[len(values) * 99 // 100 - 1],
            "gap_max_s": gaps_s[suffix],
        }
        assert {name: float(row[f"rtt_ms_{name}{suffix}"]) for name in expected} == pytest.approx(expected)
    saved = [(row["time_s"], row["value"]) for row in run.samples() if row["device"] == "cam2"]
    assert saved == samples["cam2"]


def test_each_fault_gets_its_own_gap(tmp_path):
    times_s = [*ticks(0, 5), *ticks(7.1, 10), *ticks(10.7, 17)]
    faults = [cut(5.05, 2), cut(10.05, 3), cut(14.05, 1), cut(17.05)]
    run = printed_run(tmp_path / "run", {"cam1": pings(times_s)}, fault=faults)
    gaps = run.summary.own_figures["rtt_ms"].faults
    assert [(gap.gap_max_s, gap.interrupted, gap.resumed_after_s) for gap in gaps] == [
        (2.1, True, 2.05),
        (0.7, True, 0.65),
        (0.1, False, None),
        (3.0, True, None),
    ]


@pytest.mark.parametrize(("other", "name"), [("cam2", "cam1"), (("cam1", "client"), "cam1 (ping)")])
def test_another_series_does_not_hide_a_gap(tmp_path, other, name):
    lines = {other: pings(ticks(0, 20)), "cam1": pings([*ticks(0, 5), *ticks(8, 20)])}
    run = printed_run(tmp_path / "run", lines, fault=[cut(5.05, 2)], expect={"rtt_ms_gap_max_s": "< 1"})
    (gap,) = run.summary.own_figures["rtt_ms"].faults
    assert (gap.gap_max_s, gap.interrupted, gap.series) == (3.0, True, name)
    assert [unmet.actual for unmet in run.summary.unmet] == [3.0]
    assert run.summary.row["rtt_ms_gap_max_s_of_cam1"] == 3.0


def test_a_series_that_did_not_resume_is_worse_than_a_longer_gap(tmp_path):
    lines = {"cam1": pings([*ticks(0, 5), *ticks(19, 20)]), "cam2": pings(ticks(0, 15))}
    run = printed_run(tmp_path / "run", lines, fault=[cut(5.05)])
    (gap,) = run.summary.own_figures["rtt_ms"].faults
    assert (gap.gap_max_s, gap.resumed_after_s, gap.series) == (5.0, None, "cam2")


@pytest.mark.parametrize(("status", "gap_s", "is_reported"), [(0, 0.5, False), (1, 15.0, True)])
def test_only_a_good_exit_ends_the_last_gap(tmp_path, status, gap_s, is_reported):
    run = printed_run(tmp_path / "run", {"cam1": pings(ticks(0, 5))}, exits=[(5.5, "cam1", status)])
    assert run.summary.row["rtt_ms_gap_max_s"] == gap_s
    assert ("program-failed" in codes(run)) == is_reported


def test_a_pattern_that_matched_nothing_meets_no_limit(tmp_path):
    expect = {"rtt_ms_mean": "< 5", "rtt_ms_gap_max_s_of_cam1": "< 5"}
    run = printed_run(tmp_path / "run", {"cam1": [(1, "unreachable")]}, expect=expect, fault=[cut(5, 1)])
    assert [(each.figure, each.actual) for each in run.summary.unmet] == [(name, None) for name in expect]
    assert "no-samples" in codes(run)


def test_text_counts_as_a_sample_without_a_value(tmp_path):
    run = printed_run(tmp_path / "run", {"cam1": [*pings([1, 2], 4), *pings([3], "1,5"), *pings([21])]})
    assert (run.summary.row["rtt_ms_count"], run.summary.row["rtt_ms_mean"]) == (3, 4)
    assert "not-a-number" in codes(run)


@pytest.mark.parametrize("row", ["1,2", "1.0,cam9,ping,rtt_ms,1", "soon,cam1,ping,rtt_ms,1"])
def test_a_damaged_table_is_named(tmp_path, row):
    run = printed_run(tmp_path / "run", {"cam1": pings([1])})
    with (run.folder / "samples.csv").open("a") as file:
        file.write(row + "\n")
    with pytest.raises(InputError, match=r"samples\.csv"):
        summarize(run.folder)


@pytest.mark.parametrize(
    ("figures", "problem"),
    [
        ({"rtt": "time=.* ms"}, "has 0 groups"),
        ({"rtt": "(time)=(.*) ms"}, "has 2 groups"),
        ({"rtt": "time=(.* ms"}, "not a valid regular expression"),
        ({"time of day": "(.*)"}, "not a valid name"),
        ({"time_of_day": "(.*)"}, "not a valid name"),
        ({"load_max_over": "(.*)"}, "already a built-in figure"),
    ],
)
def test_check_refuses_a_bad_figure(figures, problem):
    program = {"name": "ping", "devices": "cam1", "argv": ["ping", "hub"], "figures": figures}
    with pytest.raises(InputError, match=problem):
        birdhouse.check({"program": [program]})


def test_expect_knows_only_the_figures_of_its_spec():
    text = "program = [{ name = 'p', devices = 'cam1', argv = ['true'], figures.rtt = '(.*)' }]\n"
    assert parse_spec(text + "expect.rtt_p99_of_cam1 = '< 5'").expect
    with pytest.raises(InputError, match="rtt_p99"):
        parse_spec(text + "expect.rtts_p99 = '< 5'")


@pytest.mark.parametrize(
    ("lines", "exits", "result"),
    [
        (pings([1, 2]), [(3, "cam1", 0)], "passed"),
        (pings([1, 2]), [(3, "cam1", 2)], "degraded"),
        ([(1, "no answer")], [], "degraded"),
    ],
)
def test_a_run_without_its_figures_is_not_safe(tmp_path, lines, exits, result):
    verdict = printed_run(tmp_path / "run", {"cam1": lines}, exits=exits).summary.verdict
    assert verdict.checks["figures_missing"].result == result
    assert ("figures_missing" in verdict.causes) == (result == "degraded")


def test_the_simulation_misses_an_expectation_on_a_programs_figure(tmp_path):
    program = {"name": "ping", "devices": "cam1", "argv": ["true"], "figures": {"rtt_ms": "(.*)"}}
    spec = {"duration_s": 5, "program": [program], "expect": {"rtt_ms_gap_max_s_of_cam1": "< 1"}}
    run = birdhouse.run(spec, "unconfirmed", fabric="simulation", out=tmp_path / "run", report=False)
    assert [(unmet.figure, unmet.actual) for unmet in run.summary.unmet] == [
        ("rtt_ms_gap_max_s_of_cam1", None)
    ]
