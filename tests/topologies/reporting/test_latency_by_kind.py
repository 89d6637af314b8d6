"""The latency of each kind of data, in the table, the report and the chart for print."""

from math import inf

import numpy as np
import pytest
from msgspec.structs import replace

import topologies
from tests.topologies.reporting.rows import run
from topologies.formats import seconds
from topologies.ranking.contenders import contenders_of
from topologies.reporting.charts.distributions import charted_kinds
from topologies.reporting.key_figures import entries
from topologies.reporting.rows import estimate_range
from topologies.reporting.sweep import chosen_figure
from topologies.statistics.estimates import mean_of
from underlay.errors import InputError

SITE = {
    "duration_s": 50,
    "deadline_s": 5,
    "network": {"shape": "star", "birdhouses": 2, "relays": 0},
    "links": {"radio": {"profile": "wifi-good", "rate_kbps": 400}},
    "sensor": [
        {"kind": "photograph", "payload_bytes": 30_000, "period_s": 4},
        {"kind": "temperature", "period_s": 1, "deadline_s": 0.3},
    ],
    "fault": [{"kind": "crash", "device": "cam1", "at_s": 25}],
}


def table(slow_s, chosen=None):
    rows = [
        run("star", 1.0, seed=n, latency_p50_s_of_motion=0.05, latency_p50_s_of_photograph=value_s)
        for n, value_s in enumerate(slow_s)
    ]
    return [(entry.label, *entry.cells) for entry in entries(contenders_of(rows), [], chosen)]


@pytest.mark.parametrize(
    ("slow_s", "latencies"),
    [
        (0.15, [("latency p50", "50 ms")]),
        (4.5, [("latency p50, photograph", "4.5 s"), ("latency p50, motion", "50 ms")]),
        (None, [("latency p50, photograph", "∞"), ("latency p50, motion", "50 ms")]),
    ],
)
def test_the_short_table_shows_kinds_apart_if_they_differ_much(slow_s, latencies):
    assert [row for row in table([slow_s]) if "latency" in row[0]] == latencies


def test_a_chosen_figure_has_its_interval():
    rows = table([4, 5, 6], chosen_figure("latency_p50_s_of_photograph"))
    after = rows[rows.index(("latency p50, photograph", "5 s")) + 1]
    assert after == ("  95 % CI", estimate_range(mean_of([4, 5, 6]), seconds))


@pytest.fixture(scope="module")
def comparison(tmp_path_factory):
    folder = tmp_path_factory.mktemp("kinds")
    return topologies.compare(
        SITE,
        architectures=["star", "caching"],
        fabric="simulation",
        out=folder / "out",
        plot=folder / "a.pdf",
    )


@pytest.mark.integration
def test_a_curve_meets_the_deadline_at_the_on_time_rate_of_its_kind(comparison):
    panels = comparison.plot().axes
    assert [axes.get_title() for axes in panels] == ["photograph", "temperature"]
    for axes, deadline_s in zip(panels, (5, 0.3), strict=True):
        assert [text.get_text() for text in axes.texts] == [f"deadline {deadline_s} s"]
        assert axes.get_xlabel() == "Latency (s)"
        lines = {line.get_label(): line for line in axes.lines}
        for name, result in zip(comparison.names(), comparison.runs, strict=True):
            fates = result.summary.ledger.by_kind[axes.get_title()]
            latencies_s, percent = lines[name].get_data()
            assert 0.2 < fates.ratio < 0.9
            assert np.interp(deadline_s, latencies_s, percent) == pytest.approx(100 * fates.ratio, abs=0.5)
            arrived = (fates.on_time + fates.late) / fates.scheduled
            assert np.interp(inf, latencies_s, percent) == pytest.approx(100 * arrived)


@pytest.mark.integration
def test_a_latency_column_selects_its_kind(comparison):
    for result in (comparison, comparison.runs[0]):
        (axes,) = result.plot(figure="latency_p99_s_of_photograph").axes
        assert axes.get_title() == "photograph"
    with pytest.raises(InputError, match="there is no kind of data 'foto'"):
        comparison.plot(figure="latency_p50_s_of_foto")


@pytest.mark.integration
def test_the_report_and_the_plot_have_each_kind(comparison):
    page = (comparison.folder / "report.html").read_text()
    assert "Latency of photograph data" in page
    assert "Latency of temperature data" in page
    assert (comparison.folder.parent / "a.pdf").read_bytes().startswith(b"%PDF")


@pytest.mark.integration
def test_a_summary_without_the_quantiles_of_kinds_gets_no_false_curve(comparison):
    summary = comparison.runs[0].summary
    assert charted_kinds([replace(summary, kind_quantiles_s={})]) == []
