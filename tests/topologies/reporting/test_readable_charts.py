"""Charts show an effect after its cause, and hide no line or bar."""

from itertools import pairwise
from math import inf, nan

import pytest
from matplotlib.figure import Figure

import birdhouse
from topologies.reporting.charts.bars import Bar, draw_bars
from topologies.reporting.charts.canvas import Canvas
from topologies.reporting.charts.palette import Palette
from topologies.reporting.charts.time_charts import on_time_series


@pytest.mark.parametrize(("at_s", "delay_ms"), [(10, 0), (10.6, 0), (11, 400)])
def test_the_curve_drops_exactly_at_the_crash(at_s, delay_ms, tmp_path):
    spec = {
        "duration_s": 30,
        "warmup_s": 3,
        "deadline_s": 2,
        "network": {"shape": "star", "birdhouses": 6},
        "links": {"radio": {"profile": "ideal", "delay_ms": delay_ms}},
        "sensor": [{"kind": "temperature", "period_s": 1}],
        "fault": [{"kind": "crash", "device": "hub", "at_s": at_s}],
    }
    run = birdhouse.run(spec, "star", fabric="simulation", report=False, out=tmp_path / "run")
    times_s, ratios = on_time_series(run.summary)
    assert at_s in times_s
    assert list(ratios) == [float(t_s < at_s) for t_s in times_s]


def drawn(*series):
    """Each line's distance from its true height, and its width."""
    canvas = Canvas(400, 300, left=40, right=40, top=10, bottom=30)
    for ys in series:
        canvas.line(range(len(ys)), ys, linewidth=2.2)
    canvas.svg("test", "", Palette([]))
    true = canvas.axes.transData.transform((0, 1))[1]
    return [(each.get_transform().transform((0, 1))[1] - true, each.get_lw()) for each in canvas.axes.lines]


@pytest.mark.parametrize("count", [2, 3, 8])
def test_identical_lines_lie_side_by_side(count):
    lines = sorted(drawn(*[[1, 1, nan, 0.5, 0]] * count))
    assert all(round(above - below, 6) >= width for (below, width), (above, _) in pairwise(lines))
    assert max(abs(shift) for shift, _ in lines) < 6


def test_lines_that_only_cross_are_not_moved():
    assert drawn([0, 1], [1, 0]) == [(0, 2.2), (0, 2.2)]


def bars(*values, share=False):
    axes = Figure().subplots()
    draw_bars(axes, [Bar(n, value, "", "red") for n, value in enumerate(values)], 0.9, share=share)
    return axes, [each.get_window_extent().width / axes.bbox.width for each in axes.patches]


def test_one_huge_value_makes_no_slivers():
    axes, lengths = bars(0, 240, 700, 90_000)
    assert 0 == lengths[0] < 0.05 < lengths[1] < lengths[2] < lengths[3]
    assert "logarithmic" in axes.get_xlabel()


@pytest.mark.parametrize(("low", "share"), [(0.25, False), (0.01, True)])
def test_shares_and_similar_values_stay_proportional(low, share):
    axes, (short, long) = bars(low, 1, share=share)
    assert short / long == pytest.approx(low)
    assert not axes.get_xlabel()


def test_infinity_is_the_longest_bar_and_is_hatched():
    axes, (finite, infinite) = bars(5, inf)
    assert finite < infinite < 1
    assert [bool(each.get_hatch()) for each in axes.patches] == [False, True]
