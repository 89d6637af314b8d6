"""Positions, signal and range against arithmetic, and frames that follow them on both fabrics."""

from itertools import islice, pairwise
from math import dist, inf, log
from statistics import fmean, stdev

import pytest

from tests.underlay.emulation.lab import EVERYBODY, Caller, plan
from tests.underlay.emulation.run.live import both_fabrics
from underlay.links.link import LinkSpec
from underlay.network import Channel, Device, Network, seeded
from underlay.radio.coverage import Coverage
from underlay.radio.motion import Track, random_waypoints
from underlay.radio.path_loss import SignalModel
from underlay.simulation import World

FIGURES = {"tx_power_dbm": 0, "reference_loss_db": 40, "exponent": 2, "sensitivity_dbm": -80}
MODEL = SignalModel(**FIGURES, rates=((0, 0.25), (20, 1)))
"""The full rate up to 10 m, and a range of 100 m."""
ORIGIN = Track.fixed(0, 0)


def around_a(spec, **tracks):
    devices = tuple(Device(name, track=track) for name, track in ({"a": ORIGIN} | tracks).items())
    return Network(devices, channels=(Channel("air", spec, tuple(("a", b) for b in tracks), signal=MODEL),))


@pytest.mark.parametrize(
    ("time_s", "once", "repeated"),
    [(0, (0, 0), (0, 0)), (15, (15, 20), (15, 20)), (35, (7.5, 10), (7.5, 10)), (350, (0, 0), (30, 40))],
)
def test_a_position_is_a_function_of_time(time_s, once, repeated):
    way = [(10, 0, 0), (20, 30, 40), (40, 0, 0)]
    assert Track.through(way).position_m(time_s) == once
    assert Track.through(way, repeat=True).position_m(time_s) == repeated


def test_a_pass_at_60_m_is_in_range_for_160_m_on_every_lap():
    track = Track.through([(0, -200, 60), (20, 0, 60), (40, 200, 60), (80, -200, 60)], repeat=True)
    contacts = Coverage(MODEL, {"a": ORIGIN, "b": track}, 1).contacts("a", "b", 100)
    assert list(contacts) == [pytest.approx(span) for span in ((12, 20), (20, 28), (52, 68), (92, 100))]


@pytest.mark.parametrize("seed", range(5))
def test_contacts_are_the_times_at_which_the_signal_is_audible(seed):
    ways = {name: random_waypoints((300, 300), (1, 9), 2, seeded(seed, name)) for name in "ab"}
    tracks = {name: Track.through(islice(way, 60)) for name, way in ways.items()}
    coverage = Coverage(SignalModel(**FIGURES, shadowing_db=2), tracks, seed)
    contacts = list(coverage.contacts("a", "b", 900))
    assert len(contacts) > 1
    for time_s in range(900):
        heard = MODEL.audible(coverage.signal_dbm("b", "a", time_s))
        assert heard == any(from_s <= time_s <= to_s for from_s, to_s in contacts)


def test_shadowing_has_the_stated_deviation():
    model, tracks = SignalModel(**FIGURES, shadowing_db=4), {"a": ORIGIN, "b": Track.fixed(6, 8)}
    signals = [Coverage(model, tracks, seed).signal_dbm("a", "b", 0) for seed in range(1000)]
    assert (fmean(signals), stdev(signals)) == pytest.approx((-60, 4), abs=0.4)


def test_random_waypoints_keep_their_mean_speed_from_the_start():
    ways = [list(islice(random_waypoints((90, 50), (0.5, 10), 0, seeded(n)), 20)) for n in range(1000)]
    first = fmean(dist(way[0][1:], way[1][1:]) / way[1][0] for way in ways)
    length_m = sum(dist(a[1:], b[1:]) for way in ways for a, b in pairwise(way[1:]))
    later = length_m / sum(way[-1][0] - way[1][0] for way in ways)
    assert (first, later) == pytest.approx([9.5 / log(20)] * 2, rel=0.06)


def test_each_frame_has_the_rate_and_loss_of_its_distance():
    """b rests for 100 s each at 5, 50, 100 and 200 m."""
    stops = [(100 * n + t, x, 0) for n, x in enumerate((5, 50, 100, 200)) for t in (0, 99.9)]
    network = around_a(LinkSpec(rate_kbps=100), b=Track.through(stops))
    world = World(plan(network, {"a": lambda: Caller("b/echo")}, 400, route_convergence_s=None))
    world.run_until(400)
    sent, heard = (
        {r["n"]: r["t"] for r in world.records() if r.get("what") == what} for what in ("sent", "Datagram")
    )
    near, middle, edge, far = (
        [heard[n] - sent[n] for n in range(first, first + 600) if n in heard]
        for first in range(300, 4000, 1000)
    )
    assert (len(near), len(middle), len(edge), len(far)) == (600, 600, pytest.approx(540, abs=25), 0)
    assert fmean(middle) == pytest.approx(4 * fmean(near), rel=0.01)


@both_fabrics
def test_a_broadcast_reaches_those_who_are_in_range_at_its_time(fabric, tmp_path):
    """b comes and c goes every two seconds, and they are never in range together."""
    visit = [(0, 5, 0), (0.8, 5, 0), (0.9, 900, 0), (1.9, 900, 0), (2, 5, 0)]
    b, c = (Track.through([(t - shift_s, x, y) for t, x, y in visit], repeat=True) for shift_s in (1, 0))
    run_plan = plan(around_a(LinkSpec(), b=b, c=c), {"a": lambda: Caller(EVERYBODY, period_s=0.05)}, inf)
    with fabric(run_plan, tmp_path) as live:
        at_b, at_c = (live.wait(20, what="Datagram", device=name) for name in "bc")
    assert at_b[0]["t"] > 0.9
    assert not {record["n"] for record in at_b} & {record["n"] for record in at_c}
