"""The top of a report counts links as `check` does, and charts the figure that its headline is about."""

import re

import pytest

import birdhouse
from tests.topologies.reporting.rows import repeated, run
from topologies.checks.checked import check_rows
from topologies.reporting.answer.decision import decide
from topologies.reporting.answer.result import main_criterion
from topologies.reporting.answer.sentences import answer

YARD = {
    "duration_s": 40,
    "warmup_s": 3,
    "deadline_s": 6,
    "architectures": ["star", "caching"],
    "network": {"shape": "grid", "birdhouses": 6, "relays": 1, "sink_at": ["hub", "relay1"]},
    "links": {"radio": {"profile": "wifi-good"}},
    "sensor": [{"kind": "temperature", "period_s": 1}],
}
CHEAP = {"bytes_per_delivered": 300.0}
DAY_S = 86_400


def sleeping(name, days):
    return run(name, 1, awake_ratio=0.01, lifetime_s=days * DAY_S)


@pytest.mark.parametrize("seeds", [list, lambda rows: repeated(*rows)], ids=["one seed", "three seeds"])
@pytest.mark.parametrize(
    ("rows", "noun", "words"),
    [
        ([run("a", 1), run("b", 1, **CHEAP)], "traffic", "less traffic"),
        ([sleeping("a", 100), sleeping("b", 900)], "shortest battery life", "a battery life of"),
        ([run("a", 1), run("b", 1, latency_p50_s=2.0)], "median latency", "median latency"),
        ([run("a", 1), run("b", 0.6, **CHEAP)], "delivery", "A wins: 100 % on time"),
        ([run("a", 0.7), run("b", 0.7, **CHEAP)], "delivery", "only 70 % on time"),
        ([run("a", 1), run("b", 1)], "delivery", "tie: 100 % on time"),
        ([run("a", 1)], "delivery", "100 % on time"),
    ],
    ids=["traffic", "battery life", "latency", "a win", "all did badly", "a plain tie", "alone"],
)
def test_the_main_criterion_is_the_one_that_the_headline_names(rows, noun, words, seeds):
    assert words in answer(seeds(rows))[0]
    assert main_criterion(decide(seeds(rows))).noun == noun


def header_of(spec, folder):
    birdhouse.compare(spec, fabric="simulation", out=folder, workers=1)
    return (folder / "report.html").read_text(encoding="utf-8").partition("</header>")[0]


def charts_in(header):
    """Those below the playback."""
    return re.findall(r'<svg[^>]*aria-label="([^"]*)"', header)


@pytest.fixture(scope="module")
def tie(tmp_path_factory):
    return header_of(YARD, tmp_path_factory.mktemp("tie") / "out")


@pytest.mark.slow
def test_check_and_the_report_count_links_alike(tie):
    (network,) = dict(check_rows(birdhouse.check(YARD)))["network"]
    count = network.split("; ")[1]
    assert count.endswith("of them on 1 channel")
    assert f", {count}</span>" in tie


@pytest.mark.slow
def test_a_headline_about_traffic_comes_with_a_chart_of_traffic(tie):
    assert "less traffic" in tie
    assert charts_in(tie) == ["The network", "Ranking by traffic"]
    assert re.findall(r">(\d+)\sB</text>", tie) == ["189", "422"]


@pytest.mark.slow
def test_a_headline_about_the_rate_comes_with_its_chart_even_without_a_fault(tmp_path):
    lossy = YARD | {"links": {"radio": {"profile": "wifi-good", "loss_ratio": 0.3}}}
    assert charts_in(header_of(lossy, tmp_path / "out"))[1] == "Delivery within the deadline over time"


@pytest.mark.integration
def test_folders_with_other_settings_get_a_bar_each(tmp_path):
    options = {"fabric": "simulation", "report": False}
    birdhouse.compare(YARD | {"duration_s": 20}, out=tmp_path / "short", **options)
    sweep = {"links.radio.loss_ratio": [0, 0.01]}
    birdhouse.compare(YARD | {"duration_s": 21}, settings=sweep, out=tmp_path / "long", **options)
    page = birdhouse.report([tmp_path / "short", tmp_path / "long"], tmp_path / "both.html")
    assert "Ranking by" in page.read_text(encoding="utf-8")
