"""A station between two cells of 63 m, whose access points are 80 m apart."""

import sys
from collections import Counter
from math import inf
from pathlib import Path

import msgspec
import pytest

import topologies
from tests.topologies.running.live_system import await_
from tests.underlay.emulation.run.live import kept_up
from topologies.planning.building import build_experiment
from topologies.planning.plan import build_plan
from underlay.emulation.run import control
from underlay.errors import InputError
from underlay.faults import Crash, Restart
from underlay.simulation import World

pytestmark = pytest.mark.experiment

MESH = """
duration_s = 30
warmup_s = 2
deadline_s = 12
network = { shape = "tree", birdhouses = 2, relays = 2, ring = true }
sensor = [{ kind = "temperature", period_s = 0.25, devices = "cam1" }]
device = [
    { devices = "cam1", track = [[0, 0, 0], [20, 100, 0]] },
    { devices = "relay1", position_m = [0, 0] },
    { devices = "relay2", position_m = [80, 0] },
]
[[channel]]
name = "west"
profile = "wifi-good"
members = ["relay1", "cam1"]
loss_ratio = 0
signal = { exponent = 3.5 }
[[channel]]
name = "east"
profile = "wifi-good"
members = ["relay2", "cam1"]
loss_ratio = 0
signal = { exponent = 3.5 }
"""
SPEC = MESH + '[roaming]\ndevices = "cam1"\ncontroller = "cam2"\n[links.radio]\nprofile = "ethernet-100m"\n'
MARGIN_AT_S = 8.79
"""At 5 m/s, relay2 is 3 dB stronger from x / (80 - x) = 10 ** (3 / 35) on."""
EDGE_AT_S = 12.62
TRACK = "device.0.track"
STEERED, LOST = ("steered", "relay2"), ("lost", "relay2")


@pytest.fixture
def run(tmp_path_factory):
    def simulate(settings, architecture="star", seed=1):
        folder = tmp_path_factory.mktemp("roaming")
        (folder / "spec.toml").write_text(SPEC)
        options = {"fabric": "simulation", "seed": seed, "report": False, "out": folder / "run"}
        return topologies.run(folder / "spec.toml", architecture, settings=settings, **options).summary

    return simulate


def plan_of(folder, settings, text=SPEC):
    (folder / "spec.toml").write_text(text)
    return build_plan(
        build_experiment(topologies.load_spec(folder / "spec.toml", [*settings.items()]), "star")
    )


def handovers(summary):
    return summary.roaming.stations["cam1"].handovers


def moves(summary):
    """The cause and target of each handover, in a run that delivered everything once."""
    row = summary.row
    assert (row["delivery_ratio_ever"], row["lost"], row["stored_twice"]) == (1, 0, 0)
    return [(handover.cause, handover.target) for handover in handovers(summary)]


def crash(device, at_s, **more):
    return {"fault": [{"kind": "crash", "device": device, "at_s": at_s, **more}]}


@pytest.mark.parametrize("architecture", ["star", "caching", "gossip"])
def test_the_controller_hands_over_before_the_link_breaks(run, architecture):
    steered, alone = run({}, architecture), run({"roaming.controller": False}, architecture)
    assert (moves(steered), moves(alone)) == ([STEERED], [LOST])
    (early,), (late,) = handovers(steered), handovers(alone)
    assert MARGIN_AT_S + 0.5 < early.start_s < MARGIN_AT_S + 1.5
    assert (early.silence_s, early.pause_s) == (0, pytest.approx(0, abs=0.02))
    assert EDGE_AT_S - 1 < late.start_s < EDGE_AT_S + 3
    assert late.silence_s == pytest.approx(7.5 * 0.2 + 0.3, abs=0.2)
    assert steered.disconnects == alone.disconnects == 0


@pytest.mark.parametrize(("from_m", "delivered"), [(0, 1), (-500, 0)])
def test_a_station_need_not_visit_every_cell(run, from_m, delivered):
    row = run({TRACK: [[0, from_m, 0], [20, from_m - 10, 0]]}).row
    assert (row["handovers"], row["delivery_ratio_ever"]) == (0, delivered)


def test_a_switching_radio_passes_nothing(run):
    summary = run({"roaming.switch_ms": 1000})
    assert moves(summary) == [STEERED]
    assert summary.roaming.silence_max_s == pytest.approx(1)
    assert summary.roaming.pause_max_s > 0.75


@pytest.mark.parametrize("seed", [1, 2])
@pytest.mark.parametrize("architecture", ["star", "caching", "gossip"])
def test_one_handover_under_loss(run, architecture, seed):
    lossy = {"duration_s": 80, "deadline_s": 62}
    for medium in ("channel.0", "channel.1", "links.radio"):
        lossy |= {f"{medium}.loss_ratio": 0.15, f"{medium}.burst_frames": 1}
    assert moves(run(lossy, architecture, seed)) == [STEERED]


FAULTS = {
    "the controller dies during the hold time": (crash("cam2", MARGIN_AT_S + 0.4), [LOST]),
    "it restarts in time": (crash("cam2", MARGIN_AT_S + 0.4, for_s=1), [STEERED]),
    "it dies during the switch": (crash("cam2", 10.5) | {"roaming.switch_ms": 2000}, [STEERED]),
    "it is cut off": ({"fault": [{"kind": "link-down", "between": ["cam2", "relay2"], "at_s": 5}]}, [LOST]),
    "the access point dies": (crash("relay1", 5), [LOST]),
    "the station restarts in the other cell": (crash("cam1", 5, for_s=7), [("restart", "relay2")]),
    "it dies while silent": (
        crash("cam1", 10.5, for_s=3) | {"roaming.switch_ms": 2000, "sensor.0.devices": "cam2"},
        [STEERED, ("restart", "relay2")],
    ),
    "a storage tier": ({"storage.kind": "paxos", "storage.hosts": 3, "roaming.controller": False}, [LOST]),
}


@pytest.mark.parametrize(("settings", "expected"), FAULTS.values(), ids=FAULTS)
def test_the_station_goes_on_after_faults(run, settings, expected):
    assert moves(run(settings | {"duration_s": 50, "deadline_s": 25})) == expected


@pytest.mark.parametrize(
    ("swing_m", "period_s", "guard"),
    [(3, 6, {"roaming.margin_db": 3}), (12, 2, {"roaming.hold_s": 1.5})],
)
def test_margin_and_hold_time_each_prevent_flapping(run, swing_m, period_s, guard):
    track = {"points": [[0, 40 - swing_m, 0], [period_s / 2, 40 + swing_m, 0]], "repeat": True}
    eager = {TRACK: track, "roaming.margin_db": 0, "roaming.hold_s": 0}
    assert len(moves(run(eager))) >= 9
    assert moves(run(eager | guard)) == []


def test_a_known_track_saves_a_fast_station_from_the_gap(run):
    fast = {TRACK: [[5, 0, 0], [9, 100, 0]], "roaming.hold_s": 1.2}
    assert run(fast).roaming.pause_max_s > 0.2
    assert run(fast | {"roaming.lookahead_s": 2}).roaming.pause_max_s < 0.05


@pytest.mark.parametrize(("load_db", "moved"), [(0, 0), (4, 3)])
def test_a_crowd_is_split_without_anyone_moving_twice(run, load_db, moved):
    crowd = {"network.birdhouses": 6, "device.0.devices": "cam*", TRACK: [[0, 39.5, 0]]}
    crowd |= {f"channel.{n}.members": [f"relay{n + 1}", "cam*"] for n in (0, 1)}
    crowd |= {f"channel.{n}.signal.exponent": 3 for n in (0, 1)}
    stations = run(crowd | {"roaming": {"devices": "cam*", "load_db": load_db}}).roaming.stations
    assert Counter(len(station.handovers) for station in stations.values()) == Counter(
        {0: 6 - moved, 1: moved}
    )


def next_hops(world, t_s, *pairs):
    world.run_until(t_s)
    return [step and step[1].name for step in (world.carrier.find_step(*pair) for pair in pairs)]


def test_handovers_and_convergence_do_not_affect_each_other(tmp_path):
    cut = {"fault": [{"kind": "link-down", "between": ["hub", "relay1"], "at_s": 6}]}
    world = World(plan_of(tmp_path, cut), check_codec=True)
    pairs = ("cam1", "relay1"), ("relay1", "cam1"), ("hub", "relay1")
    assert next_hops(world, 8, *pairs) == ["relay1", "cam1", "relay1"]
    assert next_hops(world, 10.9, *pairs) == ["relay2", "relay2", "relay1"]
    assert next_hops(world, 11.1, *pairs) == ["relay2", "relay2", "relay2"]


def test_without_roaming_routes_follow_the_range_after_the_convergence_time(tmp_path):
    """relay2 comes into range at 3.4 s, and relay1 leaves it at 12.6 s."""
    plan = plan_of(tmp_path, {}, MESH)
    by_range_alone = msgspec.structs.replace(plan.network, transmissions=None)
    world = World(msgspec.structs.replace(plan, network=by_range_alone))
    pairs = ("cam1", "relay1"), ("cam1", "relay2")
    assert next_hops(world, 8.9, *pairs) == ["relay1", "relay1"]
    assert next_hops(world, 9.1, *pairs) == next_hops(world, 17.9, *pairs) == ["relay1", "relay2"]
    assert next_hops(world, 18.1, *pairs) == ["relay2", "relay2"]


@pytest.mark.parametrize(
    ("settings", "words"),
    [
        ({"roaming.controller": "hbu"}, "roaming.controller: there is no device 'hbu'"),
        ({"roaming.controller": "cam1"}, "roaming.controller: cam1 roams itself"),
        ({"roaming.access_points": "hub"}, "cam1 is never in range of an access point"),
        ({"roaming": {"devices": "cam*"}}, "cannot have the fixed link cam2-relay2"),
        ({"channel.1.members": ["relay*", "cam1"]}, "cam1 and relay1 share two channels"),
    ],
)
def test_a_table_that_does_not_fit_the_network_is_refused(run, settings, words):
    with pytest.raises(InputError, match=words):
        run(settings)


@pytest.mark.slow
def test_the_campus_shows_the_gap_beside_the_run_without_a_controller(tmp_path):
    spec = Path(__file__).parents[3] / "examples" / "campus.toml"
    result = topologies.run(spec, fabric="simulation", out=tmp_path / "run")
    assert moves(result.summary) == [STEERED, ("steered", "relay1")]
    assert moves(result.baseline.summary) == [LOST, ("lost", "relay1")]
    assert result.summary.roaming.pause_max_s < 0.5 < 1.5 < result.baseline.summary.roaming.pause_max_s
    page = (result.folder / "report.html").read_text()
    assert "cam1: star-no-controller" in page
    assert "silence 50 ms" in page


ECHO = """
import socket
connection, _ = socket.create_server(("", 9000)).accept()
for line in connection.makefile("rb"):
    connection.sendall(line)
"""
CALLER = """
import itertools, socket, time
def interface():
    return "".join(line.split()[0] for line in open("/proc/net/route").readlines()[1:2])
while (connection := socket.socket()).connect_ex(("hub", 9000)):
    time.sleep(0.1)
answers, last = connection.makefile(), None
for number in itertools.count():
    used = interface()
    connection.sendall(b"%d\\n" % number)
    assert int(answers.readline()) == number
    if used and used != last:
        print("echo on", last := used)
    time.sleep(0.02)
"""


@pytest.mark.emulation
@pytest.mark.patient
@pytest.mark.timeout(300)
@pytest.mark.slow
def test_a_programs_tcp_connection_survives_handovers_and_the_controller(tmp_path):
    programs = [
        {"name": name, "devices": device, "argv": [sys.executable, "-uc", code]}
        for name, device, code in (("echo", "hub", ECHO), ("caller", "cam1", CALLER))
    ]
    # It stays in both cells, so only the controller, or a dead access point, makes it change.
    track = {"points": [[0, 33, 0], [1, 33, 0], [1.2, 47, 0], [2, 47, 0]], "repeat": True}
    settings = {TRACK: track, "program": programs, "roaming.switch_ms": 20, "route_convergence_s": 0.1}
    plan = msgspec.structs.replace(plan_of(tmp_path, settings), duration_s=inf)
    with kept_up(plan, tmp_path / "run") as name:
        (log,) = (path for path in control.logs("cam1", name) if path.name == "cam1-caller.log")
        shards = tmp_path / "run" / "shards"
        await_(lambda: sum(path.read_text().count('"steered"') for path in shards.glob("*cam1*")) >= 2)
        await_(lambda: log.read_text().count("echo on") >= 3)
        control.inject(Crash("cam2"), name)
        for dead, interface in (("relay1", "eth1"), ("relay2", "eth0")):
            control.inject(Crash(dead), name)
            await_(lambda interface=interface: log.read_text().endswith(f"{interface}\n"))
            control.inject(Restart(dead), name)


def test_the_default_access_points_are_the_relays_whatever_their_names(tmp_path):
    spec = {
        "duration_s": 30,
        "network": {"shape": "custom", "hub": "proxy", "relays": ["fog1", "fog2"]},
        "link": [{"between": [name, "proxy"], "profile": "ethernet-100m"} for name in ("fog1", "fog2")],
        "channel": [
            {
                "name": "air",
                "profile": "wifi-good",
                "members": ["phone", "fog1", "fog2"],
                "signal": {"exponent": 3.5},
            }
        ],
        "device": [
            {"devices": "phone", "track": [[0, 0, 0], [20, 100, 0]]},
            {"devices": "fog1", "position_m": [0, 0]},
            {"devices": "fog2", "position_m": [80, 0]},
        ],
        "roaming": {"devices": "phone"},
    }
    result = topologies.run(spec, "star", fabric="simulation", out=tmp_path / "run", report=False)
    assert [handover.target for handover in result.summary.roaming.stations["phone"].handovers] == ["fog2"]
