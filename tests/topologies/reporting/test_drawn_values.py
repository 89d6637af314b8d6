"""What a reader measures in a drawing, by its own grid and ticks, is what the summary says."""

import re
from itertools import pairwise

import numpy as np
import pytest

import birdhouse
from gateway.mapreduce.output.results import Table
from tests.topologies.made_up_runs import manifest
from tests.topologies.reporting.pages import headline_row
from topologies.formats import percent
from topologies.manifest import DeviceInfo, LinkInfo
from topologies.metrics import summarize
from topologies.reporting.charts.job_chart import job_figure
from topologies.reporting.charts.network_traffic import network

pytestmark = pytest.mark.integration

SPEC = {
    "duration_s": 20,
    "warmup_s": 3,
    "deadline_s": 2,
    "network": {"shape": "grid", "birdhouses": 12},
    "sensor": [{"kind": "temperature", "period_s": 2}],
    "fault": [{"kind": "crash", "device": "hub", "at_s": 7, "for_s": 6}],
}
UNITS = {"": 1, "%": 0.01, "s": 1, "ms": 1e-3, "B": 1, "kB": 1e3, "MB": 1e6}
ROUNDING_PX = 0.2
"""The coordinates of a value and of the grid are each rounded to a tenth of a pixel."""


@pytest.fixture(scope="module")
def comparison(tmp_path_factory):
    return birdhouse.compare(SPEC, fabric="simulation", out=tmp_path_factory.mktemp("drawn") / "runs")


@pytest.fixture(scope="module")
def report(comparison):
    return (comparison.folder / "report.html").read_text(encoding="utf-8")


def drawings(report, label):
    matches = re.findall(rf'aria-label="{label}.*?</svg>', report, flags=re.DOTALL)
    assert matches
    return matches


def corners(path):
    return np.array(re.findall(r"-?[\d.]+", path), dtype=float).reshape(-1, 2)


def scale(ticks):
    """A function from values to pixels. `ticks` are (pixel, number, unit)."""
    values = [float(number) * UNITS[unit] for _, number, unit in ticks]
    return np.poly1d(np.polyfit(values, [float(pixel) for pixel, _, _ in ticks], 1))


def x_scale(drawing):
    return scale(re.findall(r'text-anchor: middle[^>]* x="([\d.]+)"[^>]*>([\d.]+) ?(\w*)<', drawing))


def y_scale(drawing):
    grid_line_and_label = r'<path d="M \S+ (\S+)[^>]*--rule.*?>([\d.]+) ?(\S*)</text>'
    return scale(re.findall(grid_line_and_label, drawing, flags=re.DOTALL))


def curves(drawing, series):
    """The corners of a series' line, and of the copy that shows where lines coincide."""
    paths = re.findall(rf'<path d="([^"]+)"[^>]*--series-{series}\); stroke-width: 2.2', drawing)
    assert paths
    return [corners(path) for path in paths]


def distance(point, line):
    """From a point to the nearest segment of a line."""
    starts = line[:-1]
    spans = np.diff(line, axis=0)
    shares = ((point - starts) * spans).sum(axis=1) / np.maximum((spans**2).sum(axis=1), 1e-12)
    return np.linalg.norm(starts + shares.clip(0, 1)[:, None] * spans - point, axis=1).min()


def assert_passes_through(drawing, series, points):
    assert len(points) > 3
    x_px, y_px = x_scale(drawing), y_scale(drawing)
    for curve in curves(drawing, series):
        for x, y in points:
            assert distance((x_px(x), y_px(y)), curve) < ROUNDING_PX, (series, x, y)


def test_the_delivery_curves_show_the_rate_of_every_window(comparison, report):
    for series, run in enumerate(comparison.runs, 1):
        points = []
        for window, following in pairwise(run.summary.scheduled_series.at_faults):
            if window.expected:
                rate = window.on_time / window.expected
                points += [(window.start_s, rate), (following.start_s, rate)]
        for drawing in drawings(report, "Delivery within"):
            assert_passes_through(drawing, series, points)


def test_the_age_curves_show_every_sample(comparison, report):
    for series, run in enumerate(comparison.runs, 1):
        ages = run.summary.age.series
        points = [(ages.start_s + n * ages.step_s, age_s) for n, age_s in enumerate(ages.mean_s)]
        for drawing in drawings(report, "Age of information"):
            assert_passes_through(drawing, series, points)


def test_the_latency_curves_end_at_the_delivered_share(comparison, report):
    (drawing,) = drawings(report, "Cumulative distribution")
    for series, run in enumerate(comparison.runs, 1):
        expected_px = y_scale(drawing)(run.summary.delivery.ratio_ever)
        for curve in curves(drawing, series):
            assert curve[-1, 1] == pytest.approx(expected_px, abs=ROUNDING_PX)


def test_the_dots_show_the_load_of_every_device(comparison, report):
    (drawing,) = drawings(report, "Bytes transmitted")
    devices = re.findall(r"text-anchor: end[^>]*>([^<]+)<", drawing)
    for series, run in enumerate(comparison.runs, 1):
        dots_px = [float(x) for x in re.findall(rf'<use [^>]* x="([\d.]+)"[^>]*--series-{series}', drawing)]
        loads = [run.summary.load.by_device[device] for device in devices]
        assert len(loads) > 12
        assert dots_px == pytest.approx(x_scale(drawing)(loads), abs=ROUNDING_PX)


def test_the_table_leads_with_the_on_time_rate_and_the_main_reason_follows(comparison, report):
    _, cells = headline_row(report)
    assert cells == [percent(run.summary.ledger.fates.ratio) for run in comparison.runs]
    why = report.partition('id="why"')[2].partition("</section>")[0]
    assert "the hub was down" in why


def assert_links_touch_only_their_ends(drawing):
    squares = np.array(re.findall(r'<rect[^>]* x="(\S+)" y="(\S+)" width="(\S+)"', drawing), dtype=float)
    links = "".join(re.findall(r'<path d="([^"]+)"', drawing)).split("M")[1:]
    assert links
    for link in map(corners, dict.fromkeys(links)):
        touched = [distance((x + side / 2, y + side / 2), link) < side / 2 + 1.5 for x, y, side in squares]
        assert sum(touched) == 2, link


def test_no_link_passes_through_another_device(report):
    for drawing in drawings(report, "The network") + drawings(report, "Bytes on each link"):
        assert_links_touch_only_their_ends(drawing)


@pytest.mark.parametrize(("columns", "rows"), [(3, 1), (20, 1), (4, 4), (10, 10)])
def test_links_from_a_corner_find_a_way_through_a_grid(columns, rows):
    devices = [DeviceInfo(f"d{x}-{y}", "birdhouse", "", x, y) for x in range(columns) for y in range(rows)]
    links = [LinkInfo(device.name, "d0-0", device.name, "", None, 0, 0, 0) for device in devices[1:]]
    assert_links_touch_only_their_ends(network(manifest(devices=tuple(devices), links=tuple(links)), []))


def test_the_panels_of_a_job_share_the_scale_of_their_unit():
    table = Table(("device", "min", "max"), [("cam1", 1.0, 4.0), ("cam2", 2.0, 9.0)], 1)
    lows, highs = job_figure("range", table, 0, columns=("min", "max"), unit="°C").axes
    assert lows.get_xlim() == highs.get_xlim()


def test_the_charts_count_what_a_crashed_sensor_did_not_generate(tmp_path):
    crash = {"kind": "crash", "device": "cam1", "at_s": 1}
    spec = SPEC | {"network": {"shape": "star", "birdhouses": 4, "relays": 0}, "fault": [crash]}
    birdhouse.run(spec, "star", fabric="simulation", out=tmp_path / "run")
    report = (tmp_path / "run" / "report.html").read_text(encoding="utf-8")
    summary = summarize(tmp_path / "run")
    ratio = summary.ledger.fates.ratio
    assert sum(summary.scheduled_series.on_time) / sum(summary.scheduled_series.expected) == ratio
    assert ratio < 0.8
    assert f"star {percent(ratio)}" in drawings(report, "Cumulative distribution of latency")[0]
