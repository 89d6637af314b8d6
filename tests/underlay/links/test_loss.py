"""Fades and outages: their statistics, and that only the key and the time decide them."""

from itertools import groupby
from random import Random
from statistics import fmean
from types import SimpleNamespace

import pytest

from underlay.links.link import LinkSpec
from underlay.links.loss import LossProcess, MeasuredLoss, loss_process

MIXED = LinkSpec(loss_ratio=0.3, fade_s=0.1, outage_ratio=0.4, outage_s=5)


def fates(spec, times_s, key="a", fragments=1):
    loss = loss_process(spec, Random(1), key)
    return [loss.lost(fragments, time_s) for time_s in times_s]


def every(period_s, count):
    return [n * period_s for n in range(count)]


def gaps(lost):
    return sorted(len(list(run)) for is_lost, run in groupby(lost) if is_lost)


@pytest.mark.parametrize("loss_ratio", [0.01, 0.3, 0.95, 1.0])
@pytest.mark.parametrize(
    "keys",
    [{"fade_s": 0.1}, {"outage_ratio": 0.5}, {"outage_ratio": 1}, {"fade_s": 1, "outage_ratio": 0.5}],
    ids=str,
)
def test_the_mean_loss_is_loss_ratio(loss_ratio, keys):
    """The frames are days apart, so this would not finish if idle time cost anything."""
    lost = fates(LinkSpec(loss_ratio=loss_ratio, **keys), every(1e6, 5000))
    assert abs(fmean(lost) - loss_ratio) <= 4 * (loss_ratio * (1 - loss_ratio) / len(lost)) ** 0.5


def test_a_run_can_start_in_a_fade():
    assert fmean(fates(MIXED, [0.0], str(key))[0] for key in range(2000)) == pytest.approx(0.3, abs=0.04)


@pytest.mark.parametrize(
    "keys", [{"fade_s": 2}, {"outage_ratio": 1, "outage_s": 2, "outage_shape": 3}], ids=str
)
def test_the_mean_duration_is_as_specified(keys):
    lost = fates(LinkSpec(loss_ratio=0.4, **keys), every(0.04, 500_000))
    assert fmean(gaps(lost)) * 0.04 == pytest.approx(2, rel=0.08)


def test_a_fade_ends_on_an_idle_link():
    lost = fates(LinkSpec(loss_ratio=0.1, fade_s=0.05), every(300, 10_000))
    assert fmean(gaps(lost)) == pytest.approx(1 / 0.9, abs=0.04)


def test_outages_have_a_heavy_tail():
    spec = LinkSpec(loss_ratio=0.1, outage_ratio=1, outage_s=5)
    heavy, light = (
        gaps(fates(spec.changed({"outage_shape": shape}), every(1, 200_000))) for shape in (2, 100)
    )
    assert light[-1] < 15 * 5 < 40 * 5 < heavy[-1]


@pytest.mark.parametrize("spec", [MIXED, LinkSpec(loss_ratio=0.02, fade_s=0.1)])
def test_the_state_does_not_depend_on_earlier_frames(spec):
    times_s = every(0.01, 30_000)
    busy = dict(zip(times_s, fates(spec, times_s), strict=True))
    few_s = Random(2).sample(times_s, 3000)
    assert fates(spec, few_s) == [busy[time_s] for time_s in few_s] != fates(spec, few_s, key="b")


@pytest.mark.parametrize(
    "keys", [{}, {"fade_s": 0}, {"duty_cycle_ratio": 0.1, "duty_cycle_period_s": 0}], ids=str
)
def test_arrival_ratio_predicts_fragmented_packets(keys):
    spec = MIXED.changed({"rate_kbps": 40, "mtu_bytes": 100} | keys)
    lost = fates(spec, every(1e5, 5000), fragments=5)
    assert 1 - fmean(lost) == pytest.approx(spec.arrival_ratio(500), abs=0.025)


def test_burst_frames_take_precedence_and_keep_their_draws():
    chain = LossProcess(0.2, 4, Random(1))
    spec = LinkSpec(loss_ratio=0.2, burst_frames=4, fade_s=1)
    assert fates(spec, every(1, 500)) == [chain.lost(1) for _ in range(500)]


@pytest.mark.parametrize("keys", [{}, {"fade_s": 1}, {"outage_ratio": 1}], ids=str)
def test_no_fragmented_packet_arrives_over_a_dead_link(keys):
    assert LinkSpec(loss_ratio=1.0, mtu_bytes=100, **keys).arrival_ratio(500) == 0


def test_a_packet_must_survive_both_the_measured_loss_and_the_other():
    dead_from_5_s = SimpleNamespace(loss_ratio=lambda time_s, fragments: float(time_s >= 5))
    at_2_s = SimpleNamespace(lost=lambda fragments, time_s: time_s == 2)
    for other, expected in ((None, [5, 6]), (at_2_s, [2, 5, 6])):
        loss = MeasuredLoss(dead_from_5_s, Random(0), other)
        assert [time_s for time_s in range(7) if loss.lost(1, time_s)] == expected
