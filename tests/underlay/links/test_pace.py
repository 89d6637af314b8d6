"""A queued packet is sent at the rate and duty cycle that it meets, on links and on ideal channels."""

from random import Random

import pytest

from underlay.access.channel import ChannelModel
from underlay.links.link import QUEUE_FULL, LinkModel, LinkSpec

FAST = LinkSpec(rate_kbps=80.0)
"""1,000 bytes take 0.1 s."""
SLOW = FAST.changed({"rate_kbps": 8.0})
"""1,000 bytes take 1 s."""
HALF = FAST.changed({"rate_kbps": 16.0})
UNLIMITED = LinkSpec()

RATES = [
    pytest.param([(2.0, FAST)], [1, 2, 2.1, 2.2], id="the backlog drains at the restored rate"),
    pytest.param([(1.5, FAST)], [1, 1.55, 1.65, 1.75], id="the rest of a packet has the restored rate"),
    pytest.param([(1.0, HALF), (2.0, FAST)], [1, 1.5, 2, 2.1], id="each step has its own rate"),
    pytest.param([(0.2, HALF), (0.4, FAST)], [0.44, 0.54, 0.64, 0.74], id="one packet meets three rates"),
    pytest.param([(9.0, FAST)], [1, 2, 3, 4], id="a later end changes nothing"),
]


def link_ends_s(spec, upcoming, packets=4):
    model = LinkModel(spec, Random(0), upcoming=upcoming)
    return [model.arrival_of(0.0, 1000) for _ in range(packets)]


def channel(spec=FAST, **upcoming):
    """The pairs from `a` to the named hearers are slow."""
    model = ChannelModel(spec)
    for hearer, changes in upcoming.items():
        model.add_hearer("a", hearer, Random(0), spec.changed({"rate_kbps": 8.0}), changes)
    return model


@pytest.mark.parametrize(("upcoming", "ends_s"), RATES)
def test_a_link_follows_the_rate(upcoming, ends_s):
    assert link_ends_s(SLOW, upcoming) == pytest.approx(ends_s)


@pytest.mark.parametrize("target", ["b", None])
@pytest.mark.parametrize(("upcoming", "ends_s"), RATES)
def test_a_channel_follows_the_rate(upcoming, ends_s, target):
    model = channel(b=upcoming)
    assert [model.transmit("a", 0.0, 1000, target=target) for _ in range(4)] == pytest.approx(ends_s)
    assert model.airtime_s["a"] == pytest.approx(ends_s[-1])


def test_an_unlimited_rate_empties_the_queue_at_once():
    assert link_ends_s(SLOW, [(1.5, UNLIMITED)]) == pytest.approx([1, 1.5, 1.5, 1.5])


def test_a_backlog_slows_down_when_a_fault_that_raised_the_rate_ends():
    assert link_ends_s(FAST, [(0.15, SLOW)]) == pytest.approx([0.1, 0.65, 1.65, 2.65])


@pytest.mark.parametrize(
    ("period_s", "ends_s"),
    [
        pytest.param(0, [0.1, 10.1, 15.1, 15.2], id="a pause of 9.9 s after each frame"),
        pytest.param(20, [0.1, 0.2, 15.1, 15.2], id="a budget of two frames in 20 s"),
    ],
)
def test_a_duty_cycle_holds_nothing_back_after_its_fault(period_s, ends_s):
    limited = FAST.changed({"duty_cycle_ratio": 0.01, "duty_cycle_period_s": period_s})
    model = LinkModel(limited, Random(0), upcoming=[(15.0, FAST)])
    assert [model.arrival_of(0.0, 1000) for _ in range(4)] == pytest.approx(ends_s)
    model.settle(14.0)
    assert model.frames == 2
    model.settle(16.0)
    assert model.frames == 4


def test_a_frame_that_exceeds_the_faults_whole_budget_is_dropped():
    limited = FAST.changed({"duty_cycle_ratio": 0.01, "duty_cycle_period_s": 1})
    assert link_ends_s(limited, [(15.0, FAST)], packets=1) == [QUEUE_FULL]


def test_a_packet_that_waits_for_another_sender_gets_the_rate_of_its_turn():
    model = channel(b=[(0.5, FAST)])
    assert model.transmit("c", 0.0, 10_000, target="b") == pytest.approx(1.0)
    assert model.transmit("a", 0.0, 1000, target="b") == pytest.approx(1.1)


def test_a_broadcast_is_slow_until_its_last_hearer_is_restored():
    model = channel(b=[(1.0, FAST)], c=[(2.0, FAST)])
    assert [model.transmit("a", 0.0, 1000) for _ in range(3)] == pytest.approx([1, 2, 2.1])


def test_a_channels_budget_does_not_let_a_packet_use_the_restored_rate_early():
    """The budget is 1.5 s. It has room for a second packet only at the restored rate, which comes at 5 s."""
    spec = FAST.changed({"duty_cycle_ratio": 0.015, "duty_cycle_period_s": 100})
    model = channel(spec, b=[(5.0, spec)])
    assert [model.transmit("a", 0.0, 1000, target="b") for _ in range(2)] == pytest.approx([1, 5.1])
