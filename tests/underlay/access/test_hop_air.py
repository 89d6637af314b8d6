"""Carrier sense by hops, against answers that follow from who can send at the same time."""

from itertools import pairwise, product

import pytest
from msgspec.structs import replace

from bench.published.cell import Cell
from topologies.network.topology import build_topology
from topologies.spec.reader import parse_spec
from underlay.access.contention import ContendedChannel
from underlay.event_queue import EventQueue
from underlay.links.link import COLLIDED, LinkSpec
from underlay.network import Channel, hearer_rng
from underlay.radio.access_rules import STANDARDS, Access
from underlay.radio.sensing import span_hops, within_hops

SPEC = LinkSpec(rate_kbps=120)
"""A packet of 1,500 bytes takes 0.1 s."""
LINE = "abcdef"


def fates(hops, first, second, cut=()):
    """Send on two hops of the line, the second in the middle of the first. Returns the arrivals in frames."""
    access = Access(csma=replace(STANDARDS["802.11a"], retries=0), capture_db=5, sensing_hops=hops)
    channel = Channel("air", SPEC, tuple(pairwise(LINE)), access=access)
    events = EventQueue()
    model = ContendedChannel(channel, events)
    for a, b in (*pairwise(LINE), *pairwise(reversed(LINE))):
        model.add_hearer(a, b, hearer_rng(1, channel, a, b))
    model.cut(cut, True)
    results = [{}, {}]
    model.send(*first, 1500, True, results[0].update)
    events.run_until(0.05)
    model.send(*second, 1500, True, results[1].update)
    events.run_until(1)
    return [fate if fate < 0 else round(10 * fate, 1) for result in results for fate in result.values()]


@pytest.mark.parametrize(
    ("hops", "first", "second", "expected"),
    [
        pytest.param(1, "ab", "cb", [COLLIDED, COLLIDED], id="hidden senders collide"),
        pytest.param(2, "ab", "cb", [1, 2], id="senders two hops apart take turns"),
        pytest.param(2, "ab", "de", [1, 1.5], id="a frame survives a weaker one that begins later"),
        pytest.param(2, "de", "ab", [1, COLLIDED], id="a receiver stays with the weaker frame"),
        pytest.param(2, "ef", "ab", [1, 1.5], id="senders four hops apart are independent"),
        pytest.param(3, "de", "ab", [1, 2], id="a longer range avoids the collision"),
    ],
)
def test_two_frames_on_a_line(hops, first, second, expected):
    assert fates(hops, first, second) == expected


def test_the_steps_of_senders_stay_out_of_the_heap_of_timers():
    cell = Cell(3, SPEC, Access(csma=STANDARDS["802.11a"], sensing_hops=2))
    for sender in cell.senders:
        cell.send(sender, 100)
    assert (len(cell.events.imminent), len(cell.events.heap)) == (3, 0)


def test_nothing_is_sensed_across_a_partition():
    assert fates(2, "ab", "cd", cut=[("b", "c"), ("c", "b")]) == [1, 1.5]


@pytest.mark.parametrize("standard", STANDARDS)
def test_a_star_behaves_like_one_room(standard):
    access = Access(csma=STANDARDS[standard], capture_db=5)
    star = Cell(8, SPEC, replace(access, sensing_hops=2), hidden=True)
    assert star.saturate(300, 80) == pytest.approx(Cell(8, SPEC, access).saturate(300, 80), rel=0.05)


@pytest.mark.parametrize("senders", [1, 5])
def test_collisions_that_retries_repair_add_nothing_to_the_profiles_loss(senders):
    spec = parse_spec('links.radio = { profile = "wifi-edge", loss_ratio = 0.1, fade_s = 0 }')
    channel = build_topology(spec).network.channels[0]
    cell = Cell(senders, channel.spec, channel.access, hidden=True)
    cell.saturate(3000, 100)
    assert cell.delivered / len(cell.fates) == pytest.approx(0.9, abs=0.017)  # three standard errors


def test_hops_in_a_grid_are_the_manhattan_distance():
    cells = list(product(range(4), range(3)))
    distances = {(a, b): abs(a[0] - b[0]) + abs(a[1] - b[1]) for a in cells for b in cells}
    neighbours = {a: {b for b in cells if distances[a, b] == 1} for a in cells}
    for ((a, b), distance), hops in product(distances.items(), (1, 2, 3)):
        assert within_hops(a, b, hops, neighbours.get) == (distance <= hops)
    assert span_hops(pair for pair, distance in distances.items() if distance == 1) == 5
