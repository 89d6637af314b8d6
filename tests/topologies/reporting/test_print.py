"""Saved charts fit a page, embed TrueType fonts, and do not rely on colour."""

import re
from html import unescape
from itertools import combinations, product
from math import inf, nan
from pathlib import Path

import pytest
from matplotlib.text import Text
from typer.testing import CliRunner

import birdhouse
from birdhouse.cli.app import app
from gateway.mapreduce.output.results import Table
from tests.topologies.reporting.rows import run
from topologies.reporting.charts.images import PAGE_INCHES, drawable_title, image_bytes
from topologies.reporting.charts.job_chart import job_figure
from topologies.reporting.charts.sweep_figure import sweep_figure
from topologies.reporting.sweep import Sweep

LONG = "a-protocol-of-our-own-with-a-name-that-is-far-too-long"


def figure_of(names, figure=None, **swept):
    rows = []
    for number, (name, *values) in enumerate(product(names, *swept.values())):
        figures = {"latency_p50_s": 0.1 + number, "bytes_per_delivered": 100.0 * (1 + number)}
        rows.append(run(name, 1, settings=dict(zip(swept, values, strict=True)), **figures))
    sweep = Sweep(rows, figure)
    return sweep_figure(sweep.main_panels(), sweep.series)


def visible_texts(figure):
    """Matplotlib keeps further tick labels, which it does not draw."""
    figure.draw_without_rendering()
    return [text for text in figure.findobj(Text) if text.get_visible() and text.get_text()]


@pytest.mark.parametrize(
    ("names", "options"),
    [
        ("abc", {"x": [4, 8]}),
        ("abc", {"x": range(1000, 1040), "figure": "latency_p50_s"}),
        ("abcdefghijk", {"x": ["geometric", "line", "grid"], "figure": "latency_p50_s"}),
        (["a", LONG], {"x": [1, 2], "y": [LONG, "b"], "figure": "latency_p50_s"}),
        (["star", "caching", "gossip"], {"x": range(9), "y": [0.1, 0.25]}),
    ],
)
def test_a_sweep_fits_a_page_with_readable_text_that_does_not_overlap(names, options):
    figure = figure_of(names, **options)
    texts = visible_texts(figure)
    assert figure.get_figwidth() <= PAGE_INCHES
    assert min(text.get_fontsize() for text in texts) >= 8
    boxes = {text: text.get_window_extent() for text in texts}
    page = figure.bbox.padded(1)
    assert [text for text, box in boxes.items() if page.count_contains(box.corners()) < 4] == []
    assert [(a, b) for a, b in combinations(boxes, 2) if boxes[a].padded(-1).overlaps(boxes[b])] == []


def test_each_series_is_one_line_with_its_own_marker_and_dashes():
    names = [f"p{number}" for number in range(12)]
    figure = figure_of(names, "latency_p50_s", x=[1, 2])
    lines, labels = figure.axes[0].get_legend_handles_labels()
    assert labels == [text.get_text() for text in figure.legends[0].get_texts()] == names
    assert len({(line.get_marker(), line.get_linestyle()) for line in lines}) == len(names)
    assert len({line.get_marker() for line in lines[:8]}) == 8
    assert [list(line.get_ydata()) for line in lines[:2]] == [[0.1, 1.1], [2.1, 3.1]]


def test_an_infinite_value_has_a_marker_at_its_own_tick_and_no_line():
    sweep = Sweep(
        [run("a", 1, settings={"x": x}, latency_p99_s=y) for x, y in ((1, 2.0), (2, inf))], "latency_p99_s"
    )
    (axes,) = sweep_figure(sweep.main_panels(), sweep.series).axes
    marker, line = axes.lines
    assert list(line.get_ydata()) == pytest.approx([2, nan], nan_ok=True)
    top = axes.get_yticklabels()[-1]
    assert (top.get_text(), top.get_position()[1]) == ("∞", marker.get_ydata()[0])


def test_the_long_lines_of_a_job_have_markers_that_their_labels_repeat():
    rows = [[name, 3600.0 * hour, 1.0] for name in ("pond", "shed") for hour in range(200)]
    (axes,) = job_figure("hourly", Table(["device", "window", "mean"], rows, 2), 3600).axes
    assert [line.get_marker() for line in axes.lines] == ["o", "s"]
    assert [text.get_text() for text in axes.texts] == ["● pond", "■ shed"]
    pond, shed = ({n for n, marked in enumerate(line.get_markevery()) if marked} for line in axes.lines)
    assert len(pond) == len(shed) == 10
    assert pond.isdisjoint(shed)


def assert_printable(pdf):
    assert b"/FontFile2" in pdf
    assert b"/Type3" not in pdf
    assert float(re.search(rb"/MediaBox \[ 0 0 ([\d.]+)", pdf)[1]) <= 72 * PAGE_INCHES


def test_a_sweep_is_saved_with_truetype_fonts_and_the_same_bytes_each_time():
    first, second = (image_bytes(figure_of("ab", x=[1, 2]), Path("a.pdf"), salt="") for _ in range(2))
    assert_printable(first)
    assert first == second


@pytest.mark.integration
@pytest.mark.parametrize(
    "command", ["check yard.toml", "job run hourly --input pond.csv", "calibrate ping.log"]
)
def test_every_other_plot_is_written_in_each_format(command, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("yard.toml").write_text("network = { shape = 'grid', birdhouses = 12 }")
    Path("pond.csv").write_text("time,temperature\n2025-05-14T00:00Z,8\n2025-05-14T01:00Z,9\n")
    replies = [
        f"64 bytes from 10.0.0.2: icmp_seq={n} ttl=64 time=3.{n % 9} ms\n" for n in range(1, 400) if n % 17
    ]
    Path("ping.log").write_text("".join(replies))
    for suffix, start in ((".svg", b"<?xml"), (".png", b"\x89PNG"), (".pdf", b"%PDF")):
        result = CliRunner().invoke(app, [*command.split(), "--plot", f"chart{suffix}"])
        assert result.exit_code == 0, result.output
        assert Path(f"chart{suffix}").read_bytes().startswith(start)
    assert_printable(Path("chart.pdf").read_bytes())


@pytest.mark.experiment
@pytest.mark.parametrize(
    ("name", "title", "folder"), [("", "Ana's <yard>", "experiment"), ('name = "spring"', "spring", "spring")]
)
def test_a_report_is_titled_by_the_spec_or_else_its_file(name, title, folder, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    spec = Path("Ana's <yard>.toml")
    spec.write_text(
        f"{name}\nduration_s = 14\ndeadline_s = 2\nnetwork = {{ shape = 'line', birdhouses = 2 }}"
    )
    result = birdhouse.run(spec, "star", fabric="simulation")
    page = (result.folder / "report.html").read_text(encoding="utf-8")
    assert title in unescape(re.search(r"<title>([^<]*)</title>", page)[1])
    assert result.folder.name == f"{folder}-1"
    checked = birdhouse.check(spec)
    assert (checked.name, checked.title) == (folder, title)
    short = {"lifetime.years": 0.1, "lifetime.histories": 5, "lifetime.states": 10}
    study = birdhouse.lifetime(spec, architectures="star", settings=short, workers=1)
    assert (study.name, study.title) == (folder, title)
    assert title in unescape((study.folder / "report.html").read_text(encoding="utf-8"))


def test_a_title_that_the_font_lacks_is_transliterated_unless_the_viewer_draws_it():
    assert [drawable_title("温室", Path(name)) for name in ("a.svg", "a.pdf")] == ["温室", "WenShi"]
