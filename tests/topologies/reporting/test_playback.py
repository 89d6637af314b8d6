"""The playback shows what the trace has, at the time at which it happened."""

import re
import shutil
from contextlib import closing, contextmanager
from math import inf

import pytest

import birdhouse
from tests.gateway.dashboard.devtools import CHROMIUM, Browser
from topologies import reporting
from topologies.reporting.playback import section as playback
from topologies.reporting.playback.axis import STEPS
from topologies.reporting.shown_runs import shown_runs

pytestmark = pytest.mark.experiment

HOSTILE = "</script><b>herbs"
START_S, END_S, DEADLINE_S = 1200, 2400, 60
BEDS = ["tomatoes", "peppers", HOSTILE]
GREENHOUSE = {
    "duration_s": 3600,
    "deadline_s": DEADLINE_S,
    "network": {"shape": "custom", "hub": "shed", "relays": ["porch"], "sink_at": ["shed", "porch"]},
    "channel": [{"name": "wifi", "profile": "wifi-good", "members": ["shed", "porch", *BEDS]}],
    "sensor": [{"kind": "co2", "period_s": 60}],
    "fault": [{"kind": "crash", "device": "shed", "at_s": START_S, "for_s": END_S - START_S}],
}
LINE = {
    "duration_s": 120,
    "deadline_s": 5,
    "network": {"shape": "line", "birdhouses": 3, "relays": 0},
    "links": {"radio": {"profile": "wifi-good"}},
    "sensor": [{"kind": "depth", "period_s": 2}],
}


DEPOT = LINE | {
    "architectures": ["star"],
    "storage": {"kind": "paxos", "hosts": 3},
    "fault": [{"kind": "crash", "devices": ["store1", "store2"], "at_s": 40, "for_s": 40}],
}


TRACTOR = {
    "duration_s": "2h",
    "network": {"shape": "custom", "hub": "yard"},
    "channel": [{"name": "wifi", "profile": "wifi-good", "members": ["yard", "gate", "trough", "tractor"]}],
    "sensor": [{"kind": "temperature", "period_s": 60}],
    "device": [
        {"devices": "yard", "position_m": [0, 0]},
        {"devices": "gate", "position_m": [90, 0]},
        {"devices": "trough", "position_m": [40, 60]},
        {
            "devices": "tractor",
            "track": [[0, 10, -10], [1200, 10, -10], [1800, 600, 100], [4200, 700, -200], [4800, 10, -10]],
        },
    ],
}
VINEYARD = {
    "duration_s": "2h",
    "architectures": ["unconfirmed"],
    "network": {"shape": "custom", "hub": "winery"},
    "channel": [{"name": "air", "profile": "lorawan-sf12", "members": ["winery", "row1", "row2"]}],
    "sensor": [{"kind": "moisture", "period_s": "15m"}],
    "device": [
        {"devices": "winery", "position_m": [0, 0], "height_m": 15},
        {"devices": "row1", "position_m": [-1500, 200]},
        {"devices": "row2", "position_m": [1500, -200]},
    ],
}


def compare(spec, folder, **arguments):
    return birdhouse.compare(spec, fabric="simulation", out=folder, report=False, workers=1, **arguments)


def section_of(comparison):
    return playback.playback_section(shown_runs([run.folder for run in comparison.runs]))


def frame_at(data, t_s):
    return next(n for n, frame_s in enumerate(data.times_s) if frame_s >= t_s)


def hops(data, pane, t_s):
    window = data.windows[frame_at(data, t_s)]
    return {(sender, addressee) for sender, addressee, levels in pane.flows if levels[window]}


@pytest.fixture(scope="module")
def greenhouse(tmp_path_factory):
    return compare(GREENHOUSE, tmp_path_factory.mktemp("playback") / "runs")


def test_each_frame_is_a_plain_count_of_the_trace(greenhouse):
    data = section_of(greenhouse).data
    for run, pane in zip(greenhouse.runs, data.panes, strict=True):
        start_s, stop_s = run.manifest.warmup_s, run.manifest.stop_s
        made_s, arrived_s = {}, {}
        for event in run.trace():
            if event["event"] == "generated" and start_s <= event["t"] < stop_s:
                made_s[event["id"]] = event["t"]
            elif event["event"] == "delivered":
                arrived_s.setdefault(event["id"], event["t"])
        times_s = [(t_s, t_s + DEADLINE_S, arrived_s.get(id_, inf)) for id_, t_s in made_s.items()]
        for frame, now_s in enumerate(data.times_s):
            counted = (
                sum(made <= now_s < min(due, arrived) for made, due, arrived in times_s),
                sum(due <= now_s < arrived for _, due, arrived in times_s),
                sum(arrived <= min(now_s, due) for _, due, arrived in times_s),
                sum(min(arrived, due) <= now_s for _, due, arrived in times_s),
            )
            waiting, late, _ = (sum(pile[kind][frame] for pile in pane.piles.values()) for kind in range(3))
            assert (waiting, late, pane.on_time[frame], pane.decided[frame]) == counted


def test_it_opens_late_in_the_outage_and_says_why_only_once_that_has_begun(greenhouse):
    data = section_of(greenhouse).data
    star, caching, _ = data.panes
    assert END_S - 60 < data.times_s[data.opening] < END_S
    assert star.notes[data.opening] == "Now: shed outage"
    assert star.why[data.opening] == "Readings miss the deadline: shed was down."
    assert star.why[frame_at(data, START_S) - 1] == caching.why[-1] == "All were on time so far."
    assert (star.notes[-1], star.why[-1]) == ("", "Readings missed the deadline: shed was down.")


@pytest.fixture(scope="module")
def depot(tmp_path_factory):
    return compare(DEPOT, tmp_path_factory.mktemp("depot") / "runs")


def test_what_waits_for_the_store_piles_up_at_the_sink(depot):
    data = section_of(depot).data
    (run,), (pane,) = depot.runs, data.panes
    first_s = {"generated": {}, "delivered": {}, "stored": {}}
    for event in run.trace():
        first_s.get(event["event"], {}).setdefault(event.get("id"), event["t"])
    waits_s = [
        (first_s["delivered"][id_], first_s["stored"][id_])
        for id_, t_s in first_s["generated"].items()
        if run.manifest.warmup_s <= t_s < run.manifest.stop_s
    ]
    waiting, late, lost = pane.unstored["sink"]
    assert waiting == [sum(a <= t_s < min(a + 5, b) for a, b in waits_s) for t_s in data.times_s]
    assert late == [sum(a + 5 <= t_s < b for a, b in waits_s) for t_s in data.times_s]
    assert (max(late) > 45, any(lost)) == (True, False)
    assert pane.why[frame_at(data, 39)] == "All were on time so far."
    assert pane.why[frame_at(data, 70)].startswith("Readings are not stored in time: ")
    assert pane.why[-1].startswith("Readings were not stored in time: ")


def test_what_storage_loses_is_a_cross_at_the_sink_from_then_on(tmp_path):
    faults = [
        {"kind": "crash", "device": "sink", "at_s": 60, "for_s": 1},
        {"kind": "lose-disk", "device": "sink", "at_s": 60.5},
    ]
    comparison = compare(LINE | {"architectures": ["unconfirmed"], "fault": faults}, tmp_path / "runs")
    data = section_of(comparison).data
    (pane,) = data.panes
    waiting, late, lost = pane.unstored["sink"]
    assert (lost[frame_at(data, 59)], waiting[-1], late[-1]) == (0, 0, 0)
    assert lost[-1] == sum(reason.count for reason in comparison.runs[0].summary.ledger.storage_reasons) > 70
    assert pane.why[-1].startswith("Readings were lost in storage: ")


def test_a_pane_s_sentence_speaks_of_late_readings_only_while_its_piles_have_some(greenhouse, depot):
    star, stored = (section_of(comparison).data.panes[0] for comparison in (greenhouse, depot))
    for pane, piles, now, soon in (
        (star, star.piles, "Readings miss ", "Readings will miss"),
        (stored, stored.unstored, "Readings are not", "Readings will not be"),
    ):
        has_late = [any(pile[1][frame] for pile in piles.values()) for frame in range(STEPS + 1)]
        assert [sentence.startswith(now) for sentence in pane.why] == has_late
        assert pane.why[has_late.index(True) - 1].startswith(soon)


def test_play_starts_shortly_before_the_fault(greenhouse, depot):
    for comparison, start_s, end_s in ((greenhouse, START_S, END_S), (depot, 40, 80)):
        data = section_of(comparison).data
        assert 0.85 * start_s < data.times_s[data.lead_in] < start_s
        assert 0.95 * end_s < data.times_s[data.opening] < end_s


@pytest.mark.slow
@pytest.mark.parametrize("seed", [1, 2, 3, 4, 5])
def test_a_tie_opens_with_equal_piles(seed, tmp_path):
    data = section_of(compare(TRACTOR | {"seed": seed}, tmp_path / "runs")).data
    late = [pane.piles["tractor"][1][data.opening] for pane in data.panes]
    assert min(late) >= max(late) - 1 > 50
    assert [pane.piles["tractor"][1][data.lead_in] for pane in data.panes] == [0, 0, 0]


def test_brokers_and_caches_are_marked(greenhouse):
    marks = [pane.marks for pane in section_of(greenhouse).data.panes]
    assert marks == [{"shed": "broker"}, {"shed": "cache", "porch": "cache"}, {}]


def test_workers_are_marked_and_one_that_sends_nothing_needs_no_note(tmp_path):
    variants = {at: {"of": "offload", "options": {"at": at, "work_s": 0.1}} for at in ("sensor", "hub")}
    spec = LINE | {"duration_s": 30, "architectures": list(variants), "variant": variants}
    section = section_of(compare(spec, tmp_path / "runs"))
    onboard, hub = section.data.panes
    assert (onboard.marks, hub.marks) == (
        dict.fromkeys(["cam1", "cam2", "cam3"], "worker"),
        {"hub": "worker"},
    )
    assert onboard.flows == []
    assert not any("Traffic is not drawn" in note for note in section.notes)


def test_a_run_that_cannot_tell_readings_from_other_packets_says_so(greenhouse, tmp_path):
    folder = shutil.copytree(greenhouse.runs[0].folder, tmp_path / "run")
    trace = folder / "trace.jsonl"
    trace.write_text(re.sub(r'"data_bytes":\d+', '"data_bytes":0', trace.read_text()))
    assert playback.playback_section(shown_runs([folder])).notes[-1].startswith("Traffic is not drawn")


def test_a_frame_that_spans_two_records_keeps_its_addressee(tmp_path):
    (pane,) = section_of(compare(VINEYARD, tmp_path / "runs")).data.panes
    assert {(a, b) for a, b, _ in pane.flows} == {("row1", "winery"), ("row2", "winery"), ("winery", "sink")}


@pytest.mark.parametrize("spec", [TRACTOR, VINEYARD], ids=["moving", "flat"])
def test_a_sink_without_a_position_leaves_most_of_the_map_to_the_site(spec, tmp_path):
    data = section_of(compare(spec | {"architectures": ["unconfirmed"]}, tmp_path / "runs")).data
    site = [y for device in data.devices if device.role != "sink" for _, _, y in device.way]
    whole = [y for device in data.devices for _, _, y in device.way]
    assert 0.6 < (max(site) - min(site)) / (max(whole) - min(whole)) < 1


def test_only_the_hops_that_carry_readings_have_traffic(greenhouse):
    data = section_of(greenhouse).data
    star, caching, _ = data.panes
    beds = [device.name for device in data.devices if device.role == "birdhouse"]
    assert hops(data, star, 600) == {*((bed, "shed") for bed in beds), ("shed", "sink")}
    assert hops(data, star, 2000) == set()
    assert hops(data, caching, 2000) == {*((bed, "porch") for bed in beds), ("porch", "sink")}


@pytest.mark.parametrize("architecture", ["star", "caching"])
def test_acknowledgements_on_a_channel_are_not_drawn_as_readings(architecture, tmp_path):
    data = section_of(compare(LINE | {"architectures": [architecture]}, tmp_path / "runs")).data
    forward = {("cam3", "cam2"), ("cam2", "cam1"), ("cam1", "hub"), ("hub", "sink")}
    assert hops(data, data.panes[0], 60) == forward


def test_a_short_fault_is_stretched_and_its_cut_link_is_drawn(tmp_path):
    cut = {"kind": "link-down", "between": ["cam2", "cam3"], "at_s": 60, "for_s": 6}
    section = section_of(
        compare(LINE | {"architectures": ["unconfirmed"], "fault": [cut]}, tmp_path / "runs")
    )
    (pane,) = section.data.panes
    assert sum(60 <= t_s < 66 for t_s in section.data.times_s) > STEPS / 4
    assert section.strip().stretched
    assert section.notes[0] == "Faults: outage of link cam2 – cam3 from 60 s to 66 s."
    assert [set(pair) for pair in pane.faults[0].cut] == [{"cam2", "cam3"}]
    assert pane.piles["cam3"][2][-1] >= 3


def test_a_sleeper_is_asleep_except_while_it_connects(tmp_path):
    spec = LINE | {"architectures": ["star"], "sensor": [{"kind": "depth", "period_s": 30}]}
    comparison = compare(spec | {"device": [{"devices": "cam3", "sleep": True}]}, tmp_path / "runs")
    data = section_of(comparison).data
    woke_s = [event["t"] for event in comparison.runs[0].trace() if event["event"] == "woke"]
    (asleep,) = data.panes[0].asleep.values()
    assert [asleep[frame_at(data, t_s)] for t_s in woke_s] == [0] * len(woke_s)
    assert [asleep[frame_at(data, t_s + 10)] for t_s in woke_s] == [1] * len(woke_s)


def test_it_says_which_of_many_runs_it_shows(tmp_path):
    spec = LINE | {"architectures": ["star", "unconfirmed"], "duration_s": 40}
    comparison = compare(spec, tmp_path / "runs", seeds=2, settings={"links.radio.loss_ratio": [0, 0.05]})
    section = section_of(comparison)
    assert section.notes[0] == "It shows 2 of the 8 runs: seed 1, links.radio.loss_ratio = 0.05."
    assert [pane.name for pane in section.data.panes] == ["star", "unconfirmed"]
    reporting.write([run.folder for run in comparison.runs], tmp_path / "report.html")
    assert 'id="playback"' in (tmp_path / "report.html").read_text()


def test_beyond_its_limits_it_shows_less_and_says_so(greenhouse, monkeypatch):
    monkeypatch.setattr(playback, "MAPPED_DEVICES_MAX", 5)
    monkeypatch.setattr("topologies.reporting.playback.frames.MAPPED_DEVICES_MAX", 5)
    section = section_of(greenhouse)
    assert (section.data.devices, section.notes[-1]) == ([], "Maps are drawn for up to 5 devices.")
    assert section.data.panes[0].piles[""][1][section.data.opening] > 50
    monkeypatch.setattr(playback, "TRACE_BYTES_MAX", 1000)
    assert section_of(greenhouse).data is None


def test_a_truncated_trace_is_not_played(greenhouse, tmp_path):
    folder = shutil.copytree(greenhouse.runs[0].folder, tmp_path / "run")
    lines = (folder / "trace.jsonl").read_text().splitlines(keepends=True)
    (folder / "trace.jsonl").write_text("".join(lines[: len(lines) // 2]))
    reporting.write([folder], tmp_path / "report.html")
    assert "There is no playback, because a trace is incomplete." in (tmp_path / "report.html").read_text()


@pytest.fixture(scope="module")
def page(greenhouse, tmp_path_factory):
    path = tmp_path_factory.mktemp("page") / "report.html"
    reporting.write([run.folder for run in greenhouse.runs], path)
    return path


def test_names_stay_text(page):
    assert "<b>herbs" not in page.read_text()


PANES = "[...document.querySelectorAll('.pane')].map((pane) => ({ ...pane.dataset, text: pane.innerText }))"
SLIDER = "document.querySelector('#playback input')"


@pytest.mark.needs(*CHROMIUM)
@pytest.mark.parametrize("width", [1280, 375], ids=["laptop", "phone"])
def test_it_plays_in_a_browser(page, greenhouse, width, tmp_path):
    browser = Browser(tmp_path)
    try:
        browser.look_like(width, 900)
        browser.open(page.as_uri())
        browser.wait("document.querySelector('.pane[data-name]')")
        star, caching, gossip = browser.value(PANES)
        assert (int(star["late"]) > 50, caching["late"], gossip["late"]) == (True, "0", "0")
        assert browser.value("document.documentElement.scrollWidth") <= width
        titles = browser.value(
            "[...document.querySelectorAll('.pane title')].map((each) => each.textContent)"
        )
        assert {HOSTILE, "shed (broker) down"} <= set(titles)

        opening = browser.value(f"{SLIDER}.valueAsNumber")
        # Play and Pause in one step, so that no time passes.
        browser.value("[1, 2].forEach(() => document.querySelector('#playback button').click())")
        lead_in = browser.value(f"{SLIDER}.valueAsNumber")
        assert lead_in < STEPS * START_S / 3600 < opening
        browser.click("#playback button")
        browser.wait(f"{SLIDER}.valueAsNumber > {lead_in + 10}")
        browser.click("#playback button")
        assert browser.value("document.querySelector('#playback button').textContent") == "Play"

        browser.value(f"{SLIDER}.focus()")
        browser.press("Home")
        browser.press("ArrowRight")
        assert browser.value("document.querySelector('#playback output').textContent") == "9 s"
        browser.press("End")
        for run, pane in zip(greenhouse.runs, browser.value(PANES), strict=True):
            fates = run.summary.ledger.fates
            assert (int(pane["onTime"]), int(pane["decided"])) == (fates.on_time, fates.scheduled)
        assert browser.complaints == []
    finally:
        browser.close()


@contextmanager
def opened(comparison, folder):
    """The report, in the window of a laptop with 1366 by 768 pixels."""
    reporting.write([run.folder for run in comparison.runs], folder / "report.html")
    with closing(Browser(folder)) as browser:
        browser.look_like(1366, 625)
        browser.open((folder / "report.html").as_uri())
        browser.wait("document.querySelector('.pane[data-name]')")
        yield browser
        assert browser.complaints == []


@pytest.mark.needs(*CHROMIUM)
def test_a_low_window_shows_play_and_a_printed_page_has_three_panes_in_a_row(greenhouse, tmp_path):
    with opened(greenhouse, tmp_path) as browser:
        assert (
            browser.value("document.querySelector('#playback button').getBoundingClientRect().bottom") < 625
        )
        browser.look_like(718, 1000)  # A4 without its margins
        browser.call("Emulation.setEmulatedMedia", media="print")
        tops = browser.value("[...document.querySelectorAll('.pane')].map((pane) => pane.offsetTop)")
        assert tops == [tops[0]] * 3


@pytest.mark.needs(*CHROMIUM)
def test_a_pane_counts_and_draws_what_waits_for_the_store(depot, tmp_path):
    with opened(depot, tmp_path) as browser:
        (pane,) = browser.value(PANES)
        assert re.search(r"\n\d\d not yet stored, \d\d of them late\nReadings are not stored", pane["text"])
        assert browser.value("document.querySelector('.pane-piles .late').getAttribute('d')")


@pytest.mark.needs(*CHROMIUM)
def test_a_broker_in_a_crowd_keeps_its_label(tmp_path):
    with opened(compare(TRACTOR, tmp_path / "runs"), tmp_path) as browser:
        for frame in range(0, STEPS, 20):
            browser.value(f"{SLIDER}.value = {frame}; {SLIDER}.dispatchEvent(new Event('input'))")
            assert browser.value("document.querySelector('.pane .marked')?.textContent") == "yard (broker)"
