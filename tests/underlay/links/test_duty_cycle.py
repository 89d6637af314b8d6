"""A budget of airtime, against sums over every frame that was sent."""

import pickle
from itertools import pairwise
from random import Random

import pytest
from msgspec.structs import replace

from bench.published.cell import HUB, Cell
from topologies.network.topology import build_topology
from topologies.spec.reader import parse_spec
from underlay.access.air import Air
from underlay.access.channel import ChannelModel
from underlay.links.duty_cycle import SLOTS, DutyCycle
from underlay.links.link import QUEUE_FULL, LinkModel, LinkSpec
from underlay.radio.access_rules import Access

SPEC = LinkSpec(rate_kbps=8, mtu_bytes=100, duty_cycle_ratio=0.1, duty_cycle_period_s=10)
"""A full frame takes 0.1 s, and the budget is 1 s."""


def busiest_s(frames, period_s):
    """The most airtime in any window. One of its ends is the start or the end of a frame."""
    starts_s = [edge_s - shift_s for frame in frames for edge_s in frame for shift_s in (0, period_s)]
    return max(
        sum(max(0, min(end_s, from_s + period_s) - max(start_s, from_s)) for start_s, end_s in frames)
        for from_s in starts_s
    )


def on_a_link(spec, sizes):
    model = LinkModel(spec, Random(0))
    return [model.arrival_of(0.0, size) for size in sizes]


def with_turns(spec, sizes):
    model = ChannelModel(spec)
    return [model.transmit("a", 0.0, size) for size in sizes]


def with_collisions(spec, sizes):
    cell = Cell(1, spec, Access())
    for size in sizes:
        cell.send("0", size)
    cell.events.run_until(1e6)
    return [fate for _, fate in cell.fates]


every_medium = pytest.mark.parametrize("ends_s", [on_a_link, with_turns, with_collisions])


@pytest.mark.parametrize("seed", range(4))
def test_a_frame_waits_as_long_as_a_list_of_all_frames_says(seed):
    rng, duty, frames, now_s = Random(seed), DutyCycle(), [], 0.0

    def spent_s(time_s):
        return sum(end_s - start_s for start_s, end_s in frames if end_s + 10 > time_s)

    for _ in range(80):
        now_s += rng.choice([0, 0, 0, rng.expovariate(0.3)])
        airtime_s = rng.choice([0.002, rng.uniform(0, 0.6)])
        times_s = [now_s, *(end_s + 10 for _, end_s in frames if end_s + 10 > now_s)]
        expected_s = next(time_s for time_s in times_s if spent_s(time_s) + airtime_s <= 1)
        start_s = duty.earliest_s(now_s, airtime_s, 0.1, 10)
        assert expected_s <= start_s <= expected_s + 10 / SLOTS
        duty.charge(start_s, airtime_s, 0.1, 10)
        now_s = start_s + airtime_s
        frames.append((start_s, now_s))
    assert 0.9 < busiest_s(frames, 10) <= 1


@pytest.mark.parametrize("seed", range(4))
def test_the_links_of_a_device_share_its_budget(seed):
    rng, duty, frames, now_s = Random(seed), DutyCycle(), [], 0.0
    links = [LinkModel(replace(SPEC, rate_kbps=rate), rng, duty) for rate in (2, 8, 30)]
    for link in links:
        link.on_busy = lambda *frame: frames.append(frame)
    for _ in range(70):
        now_s += rng.choice([0, 0, rng.expovariate(0.1)])
        rng.choice(links).arrival_of(now_s, rng.randint(1, 400))
    assert 0.9 < busiest_s(frames, 10) <= 1 + 1e-6


def test_retries_and_acknowledgements_count(monkeypatch, tmp_path):
    text = 'links.radio = { profile = "802.15.4", shared = true }'
    (channel,) = build_topology(parse_spec(text), tmp_path).network.channels
    frames, begin = [], Air.begin
    monkeypatch.setattr(Air, "begin", lambda air, frame: (frames.append(frame), begin(air, frame)))
    spec = replace(channel.spec, duty_cycle_ratio=0.001, duty_cycle_period_s=10)
    cell = Cell(12, spec, channel.access, hidden=True)
    cell.poisson(period_s=0.5, packets=100, size_bytes=10)
    for sender in (HUB, "0"):
        own = [(frame.start_s, frame.end_s) for frame in frames if frame.sender == sender]
        assert 0.007 < busiest_s(own, 10) <= 0.01 + 1e-9


@every_medium
def test_a_load_within_the_budget_is_not_delayed(ends_s):
    sizes = [250, 30, 700]
    assert ends_s(SPEC, sizes) == ends_s(replace(SPEC, duty_cycle_ratio=1), sizes)


@every_medium
def test_a_backlog_leaves_in_one_burst_a_period(ends_s):
    arrivals_s = ends_s(SPEC, [100] * 35)
    assert [int(time_s // 10) for time_s in arrivals_s] == [0] * 10 + [1] * 10 + [2] * 10 + [3] * 5
    assert all(earlier < later for earlier, later in pairwise(arrivals_s))


@every_medium
def test_a_packet_above_the_budget_waits_between_its_frames(ends_s):
    assert 20.5 <= ends_s(SPEC, [2500])[0] < 21


@every_medium
def test_a_frame_above_the_budget_is_dropped_and_blocks_nothing(ends_s):
    assert ends_s(replace(SPEC, mtu_bytes=1500), [1001, 1000]) == [QUEUE_FULL, 1.0]


def test_memory_does_not_grow_with_the_number_of_frames():
    duty = DutyCycle()
    for second in range(30_000):
        duty.charge(second, 1e-4, 0.01, 3600)
    assert len(pickle.dumps(duty)) < 50 * SLOTS


def test_a_full_queue_is_blamed_on_the_budget_only_if_that_is_used_up():
    model = LinkModel(replace(SPEC, queue_bytes=400), Random(0))
    for now_s, is_used_up in ((0.0, False), (1.0, True)):
        assert QUEUE_FULL in [model.arrival_of(now_s, 400) for _ in range(3)]
        assert model.waits_for_duty_cycle(now_s) == is_used_up


def test_frames_of_one_slot_are_refunded_a_period_after_the_later_one():
    for starts_s in ((0.001, 0.005), (0.005, 0.001)):
        duty = DutyCycle()
        for start_s in starts_s:
            duty.charge(start_s, 0.002, 0.1, 10)
        assert duty.earliest_s(1.0, airtime_s=1.0, ratio=0.1, period_s=10) == pytest.approx(10.007)


def test_without_a_period_a_pause_follows_each_fragment():
    model, edges_s = LinkModel(replace(SPEC, duty_cycle_period_s=0), Random(0)), []
    model.on_busy = lambda *frame: edges_s.extend(frame)
    model.arrival_of(5.0, 250)
    model.arrival_of(5.0, 100)
    assert edges_s == pytest.approx([5, 5.1, 6, 6.1, 7, 7.05, 7.5, 7.6])
