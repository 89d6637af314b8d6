"""What the views show of the figures of a user's programs."""

import re

import numpy as np
import pytest
from msgspec.structs import replace

import birdhouse
from birdhouse.cli.experiments.outcome import print_run
from tests.topologies.metrics.printed_runs import pings, printed_run
from topologies.manifest import EmulationValidity
from topologies.metrics.program_figures import Series
from topologies.ranking.contenders import Facts, RunRow
from topologies.reporting import write
from topologies.reporting.answer.sentences import answer
from topologies.reporting.charts.samples import chosen_samples, samples_figure, swept_samples, thinned
from topologies.reporting.charts.sweep_axes import Axis
from topologies.reporting.program_tables import fault_grid, figure_grid
from topologies.reporting.shown_runs import shown_runs
from topologies.reporting.sweep import Sweep
from underlay.errors import InputError

ALWAYS = np.arange(0, 20, 0.5)
CUT = {"kind": "link-down", "between": ["cam1", "hub"], "at_s": 5, "for_s": 4}
PAUSED = [t_s for t_s in ALWAYS if not 5 <= t_s < 9.5]


def printed(run, capsys, *, show_all=False):
    capsys.readouterr()
    print_run(run, show_all=show_all)
    return " ".join(capsys.readouterr().out.split())


def page(run):
    write([run.folder], run.folder / "report.html")
    return " ".join(
        re.sub(r"(?s)<style.*?</style>|<[^>]*>", " ", (run.folder / "report.html").read_text()).split()
    )


def swept(medians, **columns):
    """A row for each seed of each queue length."""
    rows = []
    for queue, values in medians.items():
        for seed, median in enumerate(values):
            row = {"rtt_ms_count": 9, "rtt_ms_median": median, "rtt_ms_p99": median, **columns}
            row |= {"rtt_ms_gap_max_s_of_h1": 1.0, "rtt_ms_median_of_h1": median + 1}
            rows.append(RunRow("plain", {"link.queue_ms": queue}, seed, 1.0, row, facts=Facts(plain=True)))
    return rows


@pytest.mark.slow
def test_a_plain_network_shows_only_what_was_measured(tmp_path, capsys):
    run = printed_run(tmp_path, {"cam1": pings(ALWAYS, 10), "cam2": pings(ALWAYS, 30)}, plain=True)
    for text in (printed(run, capsys), page(run), re.sub("<[^>]*>", " ", run._view().html())):
        text = " ".join(text.replace(str(tmp_path), "").split())
        assert "rtt_ms has a median of 20 and a p99 of 30." in text
        assert "rtt_ms 80 20 20 30 500 ms rtt_ms on cam1 40 10 10 10 500 ms" in text
        assert "dropped at queues" in text
        assert not re.findall("sensor|plain|architecture|deadline|energy|batter", text)


@pytest.mark.parametrize("plain", [True, False])
def test_silence_and_failure_come_first(tmp_path, capsys, plain):
    run = printed_run(tmp_path, {"cam1": pings([1]), "cam2": []}, exits=[(2, "cam1", 1)], plain=plain)
    opening, _, _ = printed(run, capsys).partition(" · ")
    assert "The program ping on cam1 FAILED. No line matched rtt_ms on cam2." in opening
    assert figure_grid(shown_runs([tmp_path])).rows[-1] == ["rtt_ms on cam2", "none", "–", "–", "–", "–"]


@pytest.mark.parametrize(
    ("times_s", "cells"),
    [
        (PAUSED, ["5 s", "after 4.5 s"]),
        (ALWAYS, ["500 ms", "no interruption"]),
        (ALWAYS[:10], ["≥ 16 s", "did not resume"]),
        (ALWAYS[30:], ["–", "no samples then"]),
    ],
)
def test_a_fault_has_its_gap_and_the_time_until_samples_resume(tmp_path, times_s, cells):
    printed_run(tmp_path, {"cam1": pings(times_s)}, fault=[CUT])
    _, (_, *found) = fault_grid(shown_runs([tmp_path])).rows
    assert found == cells


@pytest.mark.slow
def test_beside_sensors_every_view_names_the_device_whose_gap_the_others_hide(tmp_path, capsys):
    run = printed_run(tmp_path, {"cam1": pings(PAUSED), "cam2": pings(ALWAYS)}, fault=[CUT])
    short = printed(run, capsys)
    assert "rtt_ms, median 10" in short
    assert "The longest interruption of rtt_ms on cam1 was 5 s, after link-down" in run._view().answer[0]
    assert "longest gap 5 s on cam1, resumed after 4.5 s" in short
    for text in (printed(run, capsys, show_all=True), page(run)):
        assert "5 s on cam1 after 4.5 s" in text


@pytest.mark.parametrize(
    ("times_s", "ending"),
    [
        (PAUSED, "The longest interruption of rtt_ms was 5 s, after link-down cam1 – hub at 5.0 s."),
        (ALWAYS[:10], "did not resume after link-down cam1 – hub at 5.0 s: a gap of at least 16 s."),
        (ALWAYS, "and a p99 of 10."),
    ],
)
def test_an_interruption_and_an_unmet_expectation_precede_the_tables(tmp_path, capsys, times_s, ending):
    run = printed_run(
        tmp_path, {"cam1": pings(times_s)}, fault=[CUT], plain=True, expect={"rtt_ms_p99": "< 1"}
    )
    assert run._view().answer[0].endswith(ending)
    assert "NOT MET" in printed(run, capsys).partition("samples mean")[0]


@pytest.mark.parametrize("cause", ["error", "finished"])
@pytest.mark.parametrize("at_s", [0.1, 3])
def test_a_failed_program_gets_one_message(tmp_path, capsys, cause, at_s):
    ended = {"program": "client", "cause": cause, "last_lines": ["Connection refused"]}
    run = printed_run(tmp_path, {"cam1": []}, exits=[(at_s, "cam2", 7, ended)], plain=True)
    assert printed(run, capsys).startswith("The program client on cam2 FAILED.")
    assert "· degraded" in printed(run, capsys)
    (failure,) = [each for each in run.diagnostics if "client" in each.message]
    assert failure.message.endswith("status 7: Connection refused")
    assert ("needs ping, give that program `ready`" in failure.hint) == (at_s < 1)
    assert not any("pattern" in each.hint for each in run.diagnostics)


def test_a_program_that_ended_well_has_not_failed(tmp_path, capsys):
    run = printed_run(
        tmp_path, {"cam1": pings([1])}, exits=[(2.3, "cam1", 0, {"cause": "error"})], plain=True
    )
    assert "FAILED" not in printed(run, capsys)
    (ended,) = [each for each in run.diagnostics if each.code == "process-died"]
    assert "ping ended at 2.3 s, status 0" in ended.message
    assert "expected_to_end = true" in ended.hint


def test_the_headline_describes_the_chosen_column():
    rows = swept({10: [20], 100: [90]})
    start = "As link queue goes from 10 ms to 100 ms,"
    assert answer(rows, "rtt_ms_median_of_h1") == [
        f"{start} rtt_ms_median_of_h1 goes from 21 to 91.",
        f"{start} the median of rtt_ms goes from 20 to 90.",
    ]
    assert answer(rows, "rtt_ms") == answer(rows)


def test_a_plain_network_is_offered_only_its_own_columns():
    with pytest.raises(InputError, match="rtt_ms") as refusal:
        Sweep(swept({10: [20], 100: [90]}), "zzz").main_panels()
    assert not re.findall("latency|energy|storage", str(refusal.value))


def test_each_program_and_each_swept_value_has_its_own_line(tmp_path):
    printed_run(tmp_path / "a", {"cam1": pings(ALWAYS, 1), ("cam1", "client"): pings(ALWAYS, 2)}, fault=[CUT])
    printed_run(tmp_path / "b", {"cam1": pings(ALWAYS, 3)})
    a, b = shown_runs([tmp_path / "a", tmp_path / "b"])
    assert list(chosen_samples(a, "rtt_ms_p99_of_cam1")["rtt_ms"]) == ["cam1 (ping)", "cam1 (client)"]
    (axes,) = samples_figure([a, b], swept_samples({"a": a, "b": b}, "rtt_ms")).axes
    lines = {line.get_label(): set(line.get_ydata()) for line in axes.get_legend_handles_labels()[0]}
    assert lines == {"a, cam1 (ping)": {1}, "a, cam1 (client)": {2}, "b": {3}}
    assert not axes.patches  # Only one of the runs had the fault.


def test_seeds_give_a_mean_and_its_interval(tmp_path):
    for seed, value in enumerate([10, 11, 12]):
        printed_run(tmp_path / str(seed), {"cam1": pings(ALWAYS, value)}, seed=seed, plain=True)
    means, intervals = figure_grid(shown_runs(sorted(tmp_path.iterdir()))).rows
    assert means == ["rtt_ms", "40", "11", "11", "11", "500 ms"]
    low, high = map(float, intervals[3].split("–"))
    assert low < 10
    assert high > 12


@pytest.mark.parametrize(
    ("medians", "change"),
    [
        ({100: [90, 110], 10: [20, 20]}, "20 to 100"),
        ({10: [20], 50: [70], 100: [21]}, "20 to 21 (but 70 with link queue 50 ms)"),
    ],
)
def test_a_sweep_gives_the_change_and_no_winner(medians, change):
    start = "As link queue goes from 10 ms to 100 ms, the median of rtt_ms goes from"
    assert answer(swept(medians)) == [f"{start} {change}."]


def test_settings_without_an_order_get_their_extremes():
    rows = [
        run._replace(settings={"tcp": name})
        for name, run in zip(("reno", "cubic", "bbr"), swept({1: [5, 9, 7]}), strict=True)
    ]
    assert answer(rows) == ["Among 3 settings, the median of rtt_ms ranges from 5 (reno) to 9 (cubic)."]


def test_the_chart_of_an_invalid_run_says_so(tmp_path):
    run = printed_run(tmp_path, {"cam1": pings(ALWAYS)})
    assert not run.plot().texts
    replace(run.manifest, verdict=EmulationValidity("invalid", "the ether was late", late=True)).write(
        tmp_path
    )
    (title,) = birdhouse.load(tmp_path).plot().texts
    assert title.get_text().startswith("INVALID")


def test_invalid_runs_stay_out_of_the_means():
    rows = swept({10: [20]}) + swept({10: [900]}, validity="invalid")
    assert answer(rows) == ["The figures leave out 1 INVALID run. rtt_ms has a median of 20 and a p99 of 20."]


def test_a_sweep_charts_the_figures_with_intervals():
    rows = swept({10: [19, 21], 100: [90, 110]})
    assert [panel.title for panel in Sweep(rows).main_panels()] == ["rtt_ms, median", "rtt_ms, p99"]
    (panel,) = Sweep(rows, "rtt_ms_median_of_h1").main_panels()
    (line,) = panel.lines.values()
    assert [estimate.mean for estimate in line.values()] == [21, 101]
    assert line[1].low < 101 < line[1].high


@pytest.mark.parametrize(
    "study",
    [pytest.param(birdhouse.compare, marks=[pytest.mark.emulation, pytest.mark.patient]), birdhouse.campaign],
)
@pytest.mark.parametrize("figure", ["rtt_ms_media", "rtt_ms_median_of_h2", "rtt_ms_median_of_"])
def test_a_misspelt_figure_is_refused_before_the_runs(tmp_path, study, figure):
    ping = {"name": "ping", "devices": "h1", "argv": ["true"], "figures": {"rtt_ms": "(.)"}}
    spec = {"network": {"shape": "plain"}, "link": [{"between": ["h1", "h2"]}], "program": [ping]}
    with pytest.raises(InputError, match="did you mean 'rtt_ms_me"):
        study(spec, settings={"link.0.delay_ms": [1, 2]}, figure=figure, out=tmp_path / "out")
    assert not (tmp_path / "out").exists()


def test_diff_has_the_figures_of_either_run(tmp_path):
    printed_run(tmp_path / "a", {"cam1": pings(ALWAYS, 10)})
    printed_run(tmp_path / "b", {"cam2": pings(ALWAYS, 15)})
    changes = {each.name: (each.a, each.b) for each in birdhouse.diff(tmp_path / "a", tmp_path / "b").changes}
    assert changes["rtt_ms_median"] == (10, 15)
    assert changes["rtt_ms_median_of_cam2"] == (None, 15)


def test_thinning_keeps_extremes_and_gaps():
    times_s = np.linspace(0, 100, 1_000_000)
    values = np.ones(len(times_s))
    values[[123_456, 123_460]] = 99, -5
    outside = (times_s < 50) | (times_s > 50.2)
    xs, ys = thinned(Series(times_s[outside], values[outside], 100), 100)
    assert len(xs) < 4100
    assert (np.nanmin(ys), np.nanmax(ys)) == (-5, 99)
    (gap,) = np.flatnonzero(np.isnan(xs))
    assert (xs[gap - 1], xs[gap + 1]) == pytest.approx((50, 50.2), abs=1e-3)


@pytest.mark.slow
def test_a_single_run_is_plotted_with_its_faults(tmp_path):
    run = printed_run(tmp_path, {"cam1": pings(PAUSED), "cam2": pings(ALWAYS, "OK")}, fault=[CUT])
    run.plot(tmp_path / "all.svg")
    run.plot(tmp_path / "one.svg", "rtt_ms_median_of_cam2")
    assert {"cam1", "rtt_ms", "the link cam1 – hub was cut"} <= set(
        re.findall(">([^<]+)</text", (tmp_path / "all.svg").read_text())
    )
    assert ">cam1<" not in (tmp_path / "one.svg").read_text()
    with pytest.raises(InputError, match="did you mean 'rtt_ms'"):
        run.plot(tmp_path / "none.svg", "rtt_mss")


@pytest.mark.parametrize(
    ("files", "labels"),
    [
        (["t.py:T,bw=8,loss=1,n=2", "t.py:T,bw=8,loss=10,n=2"], ["loss=1", "loss=10"]),
        (["t.py:T", "t.py:T,loss=1"], ["t.py:T", "t.py:T,loss=1"]),
        (["a.gml", "b.gml"], ["a.gml", "b.gml"]),
    ],
)
def test_an_axis_shows_the_arguments_of_a_script_that_differ(files, labels):
    assert Axis("network.file", files).labels() == labels
