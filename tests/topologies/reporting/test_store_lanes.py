"""The store's time line says who led, who was down, when nothing was served, and where the keys were."""

import html
import re

import pytest

import birdhouse
from tests.topologies.reporting.pages import page
from tests.topologies.reporting.time_lines import drawn_s, labels, spans
from topologies.reporting.charts.lanes import Chart, Lane, Span
from topologies.reporting.charts.store_lanes import (
    DOWN,
    FOLLOWS,
    IDLE,
    LEADS,
    NO_LEADER,
    PRIMARY,
    UNAVAILABLE,
)
from topologies.reporting.playback.section import playback_section
from topologies.reporting.shown_runs import shown_runs
from topologies.reporting.time_lines import store_charts
from underlay.errors import InputError

pytestmark = pytest.mark.experiment

SPEC = {
    "duration_s": 30,
    "deadline_s": 3,
    "architectures": ["star"],
    "network": {"shape": "star", "birdhouses": 2, "relays": 0},
    "links": {"radio": {"profile": "wifi-good"}},
    "sensor": [{"kind": "temperature", "period_s": 1}],
    "storage": {"kind": "paxos", "hosts": 3},
}
TITLE = "store over time"


def crash(device, at_s=15, for_s=5):
    return {"kind": "crash", "device": device, "at_s": at_s, "for_s": for_s}


def simulate(folder, **keys):
    return birdhouse.run(SPEC | keys, fabric="simulation", out=folder, report=False)


def chart_of(run):
    (chart,) = store_charts(shown_runs([run.folder]))
    return chart


@pytest.fixture(scope="module")
def grown(tmp_path_factory):
    return simulate(
        tmp_path_factory.mktemp("grown") / "run",
        storage={"kind": "sharded", "hosts": 3, "groups": 1},
        change=[{"at_s": 8, "kind": "join"}, {"at_s": 23, "kind": "leave", "group": "g1"}],
        fault=[crash("store1")],
    )


@pytest.fixture(scope="module")
def troubled(tmp_path_factory):
    pause = {"kind": "pause", "device": "store2", "at_s": 27.5, "for_s": 2}
    return simulate(
        tmp_path_factory.mktemp("troubled") / "run",
        storage={"kind": "primary-backup", "hosts": 3},
        fault=[crash("store1", 7, 3), crash("sink", 15, 4), pause],
    )


def test_a_new_role_is_visible_even_without_room_for_its_label(troubled):
    chart = chart_of(troubled)
    (spare,), backup = spans(chart, "store1", IDLE), spans(chart, "store1", FOLLOWS)[-1]
    assert (spare.label, spare.end_s) == ("spare", backup.start_s)
    for drawing in chart.svgs("test").values():
        assert f">backup of g1 from {backup.start_s:.1f} s<" in drawing


def test_the_caption_has_the_cause_of_each_outage(troubled):
    chart = chart_of(troubled)
    assert [chart.notes[1], chart.notes[-1]] == [
        "From 7.0 s: store1 was down, and the backup had to wait for a timeout to take over.",
        "From 15.0 s: the sink was down, so no gateway could write to the store.",
    ]
    assert labels(chart, "sink") == ["gateway", "sink crashed: down from 15.0 s to 19.0 s", "gateway"]


def test_it_comes_first_under_a_headline_on_storage_although_the_network_was_hit(troubled, tmp_path):
    text = page([troubled.folder], tmp_path / "report.html")
    assert text.index("Storage was available only") < text.rindex(TITLE) < text.index('id="playback"')


def test_the_playback_gives_a_fault_the_same_times(troubled):
    assert "store2 was paused from 27.5 s to 29.5 s" in labels(chart_of(troubled), "store2")
    assert "store2 pause from 27.5 s to 29.5 s" in playback_section(shown_runs([troubled.folder])).notes[0]


def test_the_legend_has_the_changes(grown):
    assert ">join, leave or replacement<" in chart_of(grown).svgs("test")["narrow"]


def test_the_keys_follow_a_join_and_a_leave(grown):
    chart = chart_of(grown)
    assert labels(chart, "group g2") == [
        "no keys",
        "g2 gets 50 % of the keys from g1 (slots 8192–16383)",
        "50 % of the keys",
        "g2 gets 50 % of the keys from g1 (slots 0–8191)",
        "100 % of the keys",
    ]
    first, *_, last = labels(chart, "group g1")
    assert (first, last) == ("100 % of the keys", "no keys")
    assert [label.partition(":")[0] for label in labels(chart, "changes")] == [
        "g2 joins at 8 s",
        "g1 leaves at 23 s",
    ]


@pytest.mark.parametrize(
    ("change", "group", "hosts", "has_keys"),
    [
        ({"kind": "join"}, "g2", "store[456]", True),
        ({"kind": "leave", "group": "g1"}, "g1", "store[123]", False),
    ],
)
def test_a_changed_group_without_a_leader_counts_while_it_has_keys(tmp_path, change, group, hosts, has_keys):
    joins = [] if has_keys else [{"at_s": 3, "kind": "join"}]
    run = simulate(
        tmp_path / "run",
        duration_s=300,
        sensor=[{"kind": "temperature", "period_s": 100}],
        storage={"kind": "sharded", "hosts": 3, "groups": 1},
        change=[*joins, {"at_s": 8, **change}],
        fault=[{"kind": "crash", "devices": hosts, "at_s": 150, "for_s": 2}],
    )
    (leaderless,) = spans(chart_of(run), f"group {group}", NO_LEADER)
    assert leaderless.start_s == 150
    expected_s = leaderless.end_s - 150 if has_keys else 0
    assert run.summary.tier.unavailable_s == pytest.approx(expected_s, abs=1e-5)


@pytest.mark.parametrize(("kind", "style"), [("paxos", LEADS), ("primary-backup", PRIMARY)])
def test_a_crash_ends_a_term_and_another_host_takes_over(tmp_path, kind, style):
    run = simulate(tmp_path / "run", storage={"kind": kind, "hosts": 3}, fault=[crash("store1")])
    chart = chart_of(run)
    (first,) = spans(chart, "store1", style)
    (second,) = spans(chart, "store2", style) + spans(chart, "store3", style)
    (gap,) = spans(chart, "group g1", NO_LEADER._replace(name=f"no {style.name}"))
    assert (first.end_s, gap.start_s, gap.end_s, second.end_s) == (15, 15, second.start_s, 30)
    assert second.label.endswith(f"from {second.start_s:.1f} s")
    assert "store1 crashed: down from 15.0 s to 20.0 s" in labels(chart, "store1")
    assert drawn_s(chart, "storage", UNAVAILABLE) == pytest.approx(run.summary.tier.unavailable_s, abs=1e-5)


def test_a_leader_without_a_majority_does_not_hide_its_groups_outage(tmp_path):
    chart = chart_of(simulate(tmp_path / "run", fault=[crash("store2", 10, 10), crash("store3", 10, 10)]))
    assert not spans(chart, "store1", DOWN)
    assert drawn_s(chart, "group g1", NO_LEADER) > 8


def test_without_sensors_the_clients_decide_when_the_store_served(tmp_path):
    run = simulate(tmp_path / "run", sensor=[], client=[{"rate_per_s": 5}], fault=[crash("store1")])
    assert run.summary.tier.unavailable_s > 0
    assert drawn_s(chart_of(run), "storage", UNAVAILABLE) == pytest.approx(
        run.summary.tier.unavailable_s, abs=1e-5
    )
    assert "From 15.0 s: store1 was down" in " ".join(chart_of(run).notes)
    assert TITLE in page([run.folder], tmp_path / "report.html").partition("</header>")[0]


def test_of_many_replicas_only_the_leaders_are_drawn(grown, monkeypatch):
    monkeypatch.setattr("topologies.reporting.charts.store_lanes.ROWS_MAX", 8)
    chart = chart_of(grown)
    styles = [span.style for lane in chart.lanes if lane.name != "sink" for span in lane.spans]
    assert (LEADS in styles, DOWN in styles, FOLLOWS in styles) == (True, True, False)
    assert "only leaders" in " ".join(chart.notes)


def test_it_comes_first_only_if_the_answer_is_about_the_store(grown, tmp_path):
    text = page([grown.folder], tmp_path / "store.html")
    assert text.rindex(TITLE) < text.index('id="playback"')
    text = page([simulate(tmp_path / "run", fault=[crash("hub")]).folder], tmp_path / "hub.html")
    assert text.index(TITLE) > text.index('id="store"')


def test_a_comparison_has_one_for_each_kind_of_store(tmp_path):
    spec = SPEC | {"duration_s": 12, "architectures": ["star", "gossip"]}
    settings = {"storage.kind": ["paxos", "primary-backup"]}
    result = birdhouse.compare(
        spec, settings=settings, seeds=2, fabric="simulation", out=tmp_path, workers=1, report=False
    )
    result.plot(tmp_path / "store.svg", "store")
    titles = re.findall(r"The (\S+) store over time", (tmp_path / "store.svg").read_text(encoding="utf-8"))
    assert titles == ["Paxos", "primary/backup"]


@pytest.mark.parametrize(("suffix", "start"), [("svg", b"<?xml"), ("pdf", b"%PDF"), ("png", b"\x89PNG")])
def test_a_run_plots_its_time_line(grown, tmp_path, suffix, start):
    grown.plot(tmp_path / f"store.{suffix}")
    assert (tmp_path / f"store.{suffix}").read_bytes().startswith(start)


def test_a_run_without_a_store_has_none_to_plot(tmp_path):
    with pytest.raises(InputError, match="no time line of a store"):
        simulate(tmp_path / "run", storage={"kind": "sink"}).plot(tmp_path / "store.svg", "store")


def test_names_stay_text():
    name = '<b>"&$x$'
    chart = Chart(name, [Lane(name, [Span(0, 0.1, DOWN, name, callout=True)])], 0, 10)
    for drawing in chart.svgs("test").values():
        assert "<b>" not in drawing
        assert [html.unescape(text) for text in re.findall(r">([^<]*)</text>", drawing)].count(name) == 2
