"""`birdhouse up --fabric simulation --compare`."""

import pickle
import tomllib
from contextlib import closing
from math import inf

import pytest

import birdhouse
from tests.gateway.dashboard.devtools import CHROMIUM, Browser
from tests.gateway.ingest.http.contract import Contract
from tests.launcher import invoke
from tests.topologies.running.live_simulation import BEDS, up
from tests.waiting import until
from topologies.planning.deployment import plan_without_names, unending
from topologies.running.live_networks import live_backlog
from topologies.running.live_networks.comparison import LivePane, site_of
from topologies.running.live_networks.scoreboard import Scoreboard
from topologies.running.single_experiment import single_experiment
from topologies.spec_source import source_of
from underlay.simulation.live_world import LiveWorld

ARCHITECTURES = ["star", "caching", "gossip"]
FAULTS = [
    {"kind": "crash", "device": "hut", "at_s": 600, "for_s": 600},
    {"kind": "crash", "device": "kale", "at_s": 1800, "for_s": 500},
    {"kind": "pause", "device": "beans", "at_s": 2500, "for_s": 300},
]
CROSSED = """[...document.querySelectorAll(".pane [data-device] .cross")]
    .filter((cross) => cross.checkVisibility() && getComputedStyle(cross).stroke !== "none")
    .map((cross) => cross.parentNode.dataset.device)"""
SLEEPING_WALKER = """
network = { shape = "star", birdhouses = 2 }
sensor = [{ kind = "temperature", period_s = 60 }]
device = [{ devices = "cam1", sleep = {} }, { devices = "cam2", track = [[0, 0, 0], [100, 20, 10]] }]
"""


def live_experiment(spec, architecture):
    return unending(single_experiment(source_of(spec, architecture), None, None, unending=True))


def pane_of(experiment):
    return LivePane(experiment, LiveWorld(plan_without_names(experiment)), window_s=120)


def frame_at(pane, t_s):
    while pane.world.now < t_s:
        pane.world.run_until(min(t_s, pane.world.now + 7))
        pane.read_trace()
        pane.world.trace.usage.clear()
    return pane.frame()


def frames(network):
    return {frame["name"]: frame for frame in network.state()["comparison"]["frames"]}


@pytest.mark.experiment
@pytest.mark.parametrize("subscribers", ["storage", "all"])
@pytest.mark.parametrize("architecture", [*ARCHITECTURES, "offload"])
def test_the_rate_so_far_agrees_with_the_ledger_of_a_run(tmp_path, architecture, subscribers):
    spec = tomllib.loads(BEDS) | {"duration_s": 3660, "fault": FAULTS, "subscribers": subscribers}
    run = birdhouse.run(spec, architecture, fabric="simulation", report=False, out=tmp_path / "run")
    frame = frame_at(pane_of(live_experiment(spec, architecture)), run.manifest.stop_s)
    fates = run.summary.ledger.fates
    assert fates.on_time < fates.scheduled
    assert (frame.on_time, frame.decided) == (fates.on_time, fates.scheduled)


@pytest.mark.experiment
def test_the_rate_so_far_judges_each_kind_by_its_own_deadline(tmp_path):
    spec = tomllib.loads(BEDS) | {"duration_s": 4500, "fault": FAULTS}
    spec["sensor"] = [*spec["sensor"], {"kind": "co2", "period_s": 97, "deadline_s": 400}]
    run = birdhouse.run(spec, "star", fabric="simulation", report=False, out=tmp_path / "run")
    frame = frame_at(pane_of(live_experiment(spec, "star")), run.manifest.stop_s)
    fates = run.summary.ledger.fates
    assert (frame.on_time, frame.decided) == (fates.on_time, fates.scheduled)


def test_a_worker_is_marked():
    variant = {"lodge": {"of": "offload", "options": {"at": "hub", "work_s": 1}}}
    pane = pane_of(live_experiment(tomllib.loads(BEDS) | {"variant": variant}, "lodge"))
    assert pane.frame().marks == {"hut": "worker"}


@pytest.mark.experiment
def test_a_pile_grows_in_an_outage_and_leaves_when_the_readings_arrive():
    pane = pane_of(live_experiment(tomllib.loads(BEDS) | {"fault": FAULTS}, "star"))
    healthy = frame_at(pane, 599)
    assert {flow[:2] for flow in healthy.flows} == {
        ("beans", "hut"), ("leeks", "hut"), ("kale", "hut"), ("hut", "sink")
    }  # fmt: skip
    assert (healthy.marks, healthy.why) == ({"hut": "broker"}, "No fault is in force.")
    assert frame_at(pane, 601).flows == []
    outage = frame_at(pane, 1199)
    assert {source: sum(pile) for source, pile in outage.piles.items()} == {"beans": 5, "leeks": 5, "kale": 5}
    assert outage.decided - outage.on_time == sum(late for _, late, _ in outage.piles.values())
    assert (outage.faulty, outage.why) == ({"hut": "down"}, "In force: crash hut.")
    recovered = frame_at(pane, 1799)
    assert set(recovered.piles.values()) == {(0, 0, 0)}
    dead_sensor = frame_at(pane, 2290)
    never_taken = dead_sensor.decided - dead_sensor.on_time - (recovered.decided - recovered.on_time)
    assert never_taken >= 3
    assert dead_sensor.piles["kale"] == (0, 0, never_taken)
    # A paused device takes its readings when it resumes.
    assert frame_at(pane, 2799).piles["beans"][1:] > (0, 0)
    assert frame_at(pane, 3600).piles["beans"] == (0, 0, 0)


@pytest.mark.experiment
@pytest.mark.parametrize("sleeps", [False, True], ids=["awake", "sleeping"])
@pytest.mark.parametrize("architecture", [*ARCHITECTURES, "unconfirmed", "offload"])
def test_the_crosses_are_the_readings_that_never_arrive_in_a_run(tmp_path, architecture, sleeps):
    """The faults lose readings in queues, on links and in a dead sensor."""
    faults = [
        *FAULTS,
        {"kind": "crash", "device": "gate", "at_s": 650, "for_s": 500},
        {"kind": "crash", "device": "leeks", "at_s": 1000, "for_s": 3},
        {"kind": "pause", "device": "sink", "at_s": 3000, "for_s": 400},
    ]
    spec = tomllib.loads(BEDS) | {"duration_s": 7200, "deadline_s": 30, "fault": faults}
    if sleeps:
        spec["device"] = [{"devices": ["beans", "kale"], "sleep": {}}]
    run = birdhouse.run(spec, architecture, fabric="simulation", report=False, out=tmp_path / "run")
    frame = frame_at(pane_of(live_experiment(spec, architecture)), run.manifest.stop_s)
    fates = run.summary.ledger.fates
    assert fates.never_made > 0
    assert fates.lost > 0
    _, late, lost = map(sum, zip(*frame.piles.values(), strict=True))
    assert (late, lost) == (0, fates.lost + fates.never_made)


@pytest.mark.slow
@pytest.mark.parametrize("architecture", [*ARCHITECTURES, "offload"])
def test_no_cross_is_taken_back(monkeypatch, architecture):
    """Small queues evict photographs while their parts are under way."""
    monkeypatch.setattr(live_backlog, "_SEARCHED_PER_S", inf)
    spec = {
        "duration_s": 100,
        "deadline_s": 0.2,
        "warmup_s": 1,
        "network": {"shape": "grid", "birdhouses": 3, "relays": 1},
        "links": {"radio": {"profile": "wifi-edge", "loss_ratio": 0.15}},
        "sensor": [{"kind": "temperature", "period_s": 1}, {"kind": "photograph", "period_s": 7}],
        "device": [{"devices": "cam*", "queue_bytes": 70_000}, {"devices": "cam3", "sleep": {}}],
        "fault": [
            {"kind": kind, "device": device, "at_s": at_s, "for_s": for_s}
            for kind, device, at_s, for_s in [
                ("crash", "hub", 10, 12), ("crash", "cam1", 18, 1), ("pause", "relay1", 25, 8),
                ("crash", "sink", 40, 6), ("pause", "hub", 50, 6), ("crash", "cam2", 54, 2),
            ]
        ],
    }  # fmt: skip
    pane = pane_of(live_experiment(spec, architecture))
    crosses = [[lost for _, _, lost in frame_at(pane, step / 20).piles.values()] for step in range(2000)]
    assert sum(crosses[-1]) > 0
    for of_one_source in zip(*crosses, strict=True):
        assert list(of_one_source) == sorted(of_one_source)


@pytest.mark.experiment
def test_what_the_store_cannot_take_piles_up_at_the_sink():
    spec = {
        "deadline_s": 10,
        "network": {"shape": "star", "birdhouses": 2},
        "sensor": [{"kind": "temperature", "period_s": 2}],
        "storage": {"kind": "paxos", "hosts": 3},
        "fault": [
            {"kind": "crash", "devices": ["store1", "store2"], "at_s": 10, "for_s": 40},
            {"kind": "crash", "device": "sink", "at_s": 41, "for_s": 2},
        ],
    }
    pane = pane_of(live_experiment(spec, "star"))
    assert frame_at(pane, 10).unstored == {"sink": (0, 0)}
    assert frame_at(pane, 40).unstored == {"sink": (10, 20)}
    for t_s in (42, 44):  # while the sink is down, and after its restart
        assert frame_at(pane, t_s).unstored["sink"][1] == t_s - 20
    assert frame_at(pane, 80).unstored == {"sink": (0, 0)}


@pytest.mark.parametrize(
    ("architecture", "marks"),
    [("caching", {"hut": "cache", "gate": "cache"}), ("offload", {"sink": "worker"})],
)
def test_caches_and_workers_are_marked(architecture, marks):
    assert pane_of(live_experiment(tomllib.loads(BEDS), architecture)).frame().marks == marks


@pytest.mark.experiment
def test_a_pane_forgets_the_paths_from_before_a_crash():
    spec = {
        "network": {"shape": "line", "birdhouses": 3, "relays": 0},
        "sensor": [{"kind": "temperature", "period_s": 120}],
        "fault": [{"kind": "crash", "device": "cam1", "at_s": 600}],
    }
    pane = pane_of(live_experiment(spec, "star"))
    assert ("hub", "sink") in [flow[:2] for flow in frame_at(pane, 599).flows]
    assert frame_at(pane, 605).flows == []


@pytest.mark.experiment
def test_a_pane_shows_sleep_and_motion():
    experiment = live_experiment(tomllib.loads(SLEEPING_WALKER), "star")
    frame = frame_at(pane_of(experiment), 1)
    assert (frame.asleep, frame.positions) == (["cam1"], {"cam2": (0.2, -0.1)})
    site = site_of(experiment.topology)
    assert [(device.x, device.y) for device in site.devices if device.name == "cam2"] == [(0, 0)]
    (left, top), (right, bottom) = site.extent
    assert left <= 0 < 20 <= right
    assert top <= -10 < 0 <= bottom


def test_the_map_of_a_crowded_channel_has_only_the_cables():
    spec = {
        "network": {"shape": "custom"},
        "channel": [
            {"name": "air", "members": [*(f"cam{n}" for n in range(30)), "hub"], "profile": "802.15.4"}
        ],
        "link": [{"between": ["hub", "sink"], "profile": "ethernet-100m"}],
    }
    assert site_of(live_experiment(spec, "star").topology).links == [("hub", "sink")]


@pytest.mark.parametrize(
    ("subscribers", "arrivals_s", "on_time", "pairs"),
    [
        ("storage", {}, 0, 1),
        ("storage", {"sink": 1, "beans": 1}, 1, 1),
        ("all", {}, 0, 3),
        ("all", {"sink": 1}, 1, 3),
        ("all", {"sink": 1, "beans": 11}, 1, 3),
        ("all", {"sink": 1, "beans": 2, "leeks": 10}, 3, 3),
    ],
)
def test_a_reading_is_decided_once_for_each_subscriber(subscribers, arrivals_s, on_time, pairs):
    """With `all`, the sink and the two other beds await each reading. Only kale's is ever made."""
    spec = tomllib.loads(BEDS) | {"warmup_s": 0, "deadline_s": 10, "subscribers": subscribers}
    experiment = live_experiment(spec, "star")
    made_s = experiment.sources["kale"][0].start_s
    scoreboard = Scoreboard(experiment)
    scoreboard.on_record({"event": "generated", "t": made_s, "id": "kale:0", "device": "kale"})
    for device, after_s in arrivals_s.items():
        scoreboard.on_record({"event": "delivered", "t": made_s + after_s, "id": "kale:0", "device": device})
    scoreboard.advance(made_s + 20)
    expired = sum(sensor.start_s + 10 < made_s + 20 for (sensor,) in experiment.sources.values())
    assert (scoreboard.on_time, scoreboard.decided) == (on_time, expired * pairs)


def test_the_counts_need_no_more_memory_as_time_passes():
    """Every second reading is lost, which is the worst case for ranges of sequence numbers."""
    experiment = live_experiment(tomllib.loads(BEDS) | {"warmup_s": 0}, "star")
    (sensor,) = experiment.sources["kale"]
    scoreboard = Scoreboard(experiment)
    sizes = []
    for sequence in range(9000):
        t_s = sensor.start_s + 120 * sequence
        record = {"t": t_s, "id": f"kale:{sequence}", "device": "sink"}
        scoreboard.on_record({**record, "event": "generated"})
        if sequence % 2:
            scoreboard.on_record({**record, "event": "delivered"})
        scoreboard.advance(t_s + 100)
        for device in experiment.sources:
            scoreboard.lose_skipped(device, is_running=device == "kale")
        if sequence % 3000 == 2999:
            state = [vars(source) | {"schedule": None} for source in scoreboard._sources.values()]
            sizes.append(len(pickle.dumps(state)))
    assert scoreboard.piles()["kale"] == (0, 4500, 0)
    assert sizes[2] <= sizes[0] + 20


@pytest.mark.integration
@pytest.mark.needs(*CHROMIUM)
def test_a_click_crashes_the_hub_in_every_pane_and_only_the_star_piles_up(tmp_path):
    def counts(name):
        return f"document.querySelector('.pane[data-name={name}]').dataset"

    def number(name, key):
        return int(browser.value(f"{counts(name)}.{key}"))

    hub = ".pane[data-name=gossip] [data-device=hut]"
    with up(tmp_path, BEDS, "--compare", "--speed", "300") as network, closing(Browser(tmp_path)) as browser:
        browser.open(network.url)
        browser.wait(" && ".join(f"{counts(name)}.onTime > 0" for name in ARCHITECTURES))
        browser.click(hub)
        browser.wait("document.querySelectorAll('.pane [data-device=hut].faulty').length === 3")
        assert browser.value(CROSSED) == ["hut"] * 3
        before = {name: number(name, "onTime") for name in ARCHITECTURES}
        browser.wait(f"{counts('star')}.late >= 24")
        assert number("star", "onTime") == before["star"]
        for name in ("caching", "gossip"):
            assert number(name, "late") == 0
            assert number(name, "onTime") >= before[name] + 6
        browser.click(hub)
        browser.wait(f"!document.querySelector('.pane .faulty') && {counts('star')}.late == 0")
        assert browser.complaints == []
        saved = tomllib.loads(network.http.get("/api/v1/faults/spec").text)
    assert {fault["device"] for fault in saved["fault"]} == {"hut"}


@pytest.mark.integration
@pytest.mark.needs(*CHROMIUM)
def test_a_click_cuts_a_link_in_every_pane_and_a_second_restores_it(tmp_path):
    def click_link():
        point = browser.value("""(() => {
            const link = document.querySelector('.pane[data-name=gossip] [data-link="hut sink"]');
            link.scrollIntoView({ block: "center" });
            const middle = link.getPointAtLength(link.getTotalLength() / 2);
            const { x, y } = middle.matrixTransform(link.getScreenCTM());
            return { x, y };
        })()""")
        for kind in ("mousePressed", "mouseReleased"):
            browser.call("Input.dispatchMouseEvent", type=kind, button="left", clickCount=1, **point)

    with up(tmp_path, BEDS, "--compare") as network, closing(Browser(tmp_path)) as browser:
        browser.open(network.url)
        browser.wait("document.querySelector('.pane [data-link]')")
        click_link()
        browser.wait("document.querySelectorAll('.pane-cuts .gap').length === 3")
        assert [frame["cut"] for frame in frames(network).values()] == [[["hut", "sink"]]] * 3
        click_link()
        browser.wait("!document.querySelector('.pane-cuts .gap')")
        assert browser.complaints == []


@pytest.mark.integration
@pytest.mark.needs(*CHROMIUM)
def test_the_whole_page_has_the_names_that_the_user_wrote(tmp_path):
    spec = """
    network = { shape = "custom", hub = "Büro" }
    channel = [{ name = "wifi", profile = "wifi-good", members = ["Büro", "Küche", '<b>"&Süd'] }]
    sensor = [{ kind = "temperature", period_s = 5 }]
    """
    with up(tmp_path, spec, "--compare") as network, closing(Browser(tmp_path)) as browser:
        labels = network.state()["run"]["labels"]
        assert sorted(labels.values()) == ['<b>"&Süd', "Büro", "Küche"]
        browser.open(network.url)
        browser.wait("document.querySelector('.pane [data-device]')")
        for fault in (
            {"kind": "crash", "device": "Büro"},
            {"kind": "link-down", "between": ["Büro", '<b>"&Süd']},
            {"kind": "slow-disk", "device": "Küche", "commit_ms": 200},
        ):
            network.fault(**fault).raise_for_status()
        for selector, text in [
            ("#events", "Büro is down, injected"),
            ("#events", '<b>"&Süd is cut, injected'),
            ("#events", "slow-disk Küche commit_ms=200"),
            (".pane-why", "In force: crash Büro"),
            ("#map", "Büro"),
            ("#tiles", '<b>"&Süd'),
        ]:
            browser.wait(f"document.querySelector({selector!r}).textContent.includes({text!r})")
        browser.click("#map .device[aria-label^=Küche] .target")
        browser.wait("document.querySelector('#panel').textContent.includes('Crash Küche')")
        shown = browser.value("document.body.textContent")
        assert [name for name in labels if name in shown] == []
        assert browser.complaints == []


@pytest.mark.integration
def test_a_fault_that_one_architecture_cannot_have_is_applied_in_none(tmp_path):
    with up(tmp_path, BEDS, "--compare", "--speed", "0") as network:
        Contract(network.http)
        refused = network.fault(kind="stop-service", device="hut", service="broker")
        assert refused.status_code == 409
        assert refused.json()["problem"].startswith("in caching, stop-service hut")
        assert "in star" not in network.fault(kind="crash", device="shed").json()["problem"]
        assert network.fault(kind="link-down", between=["hut", "kale"]).is_success
        until(lambda: frames(network)["star"]["cut"])
        for frame in frames(network).values():
            assert (frame["faulty"], frame["cut"]) == ({}, [["hut", "kale"]])
        assert network.state()["now"] == 0


@pytest.mark.integration
def test_the_ports_lead_to_the_chosen_architecture(tmp_path):
    spec = BEDS + 'storage = { kind = "paxos", hosts = 3 }\n'
    with up(tmp_path, spec, "--compare", "-a", "gossip", "--speed", "100") as network:
        network.fault(kind="crash", device="hut")
        assert network.state()["run"]["architecture"] == "gossip"
        assert list(frames(network)) == ARCHITECTURES
        assert "store1" not in [device["name"] for device in network.state()["comparison"]["site"]["devices"]]
        # Without its broker, the star would store nothing.
        until(
            lambda: network.http.get("/api/v1/devices/kale/moisture/observations").json().get("observations")
        )
        assert frames(network)["star"]["on_time"] == 0


@pytest.mark.integration
def test_without_the_flag_there_are_no_panes(tmp_path):
    with up(tmp_path, BEDS) as network:
        assert network.state()["comparison"] is None


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("", "--compare: only a simulation can run architectures in step (add --fabric simulation)"),
        ("--fabric mininet --speed 2", "--compare: only a simulation"),
        ("--fabric simulation --dir data", "--dir: this option needs Mininet, and --compare a simulation"),
        ("--fabric simulation --cli", "--cli: this option needs Mininet"),
        ("--fabric simulation --dilation 2", "--dilation: this option needs Mininet"),
    ],
)
def test_what_cannot_be_compared_is_one_error(options, message):
    result = invoke(f"up --compare {options}")
    assert result.exit_code == 2
    assert message in " ".join(result.output.split())
