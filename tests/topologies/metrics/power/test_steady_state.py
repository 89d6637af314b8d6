"""Known answers for the parts of a run from which battery life is projected."""

from types import SimpleNamespace

import numpy as np
import pytest

from topologies.metrics.power.projection.daylight import days_and_nights, seen_by_s
from topologies.metrics.power.projection.steady_state import SteadyState, steady_state
from underlay.power.sun import Sun
from underlay.support.accumulators import Stopwatch

HOUR_S = 3600
EQUATOR = Sun(latitude=0)
"""It shines from 6:00 to 18:00."""


def stopwatch(spans):
    watch = Stopwatch()
    for start_s, stop_s in spans:
        watch.start(start_s)
        watch.stop(stop_s)
    return watch


def steady(window, periods_s, on=((0, 1000),), awake=(), without=()):
    meter = SimpleNamespace(on=stopwatch(on), awake=stopwatch(awake))
    return steady_state(meter, window, periods_s, without)


@pytest.mark.parametrize(
    ("window", "periods_s", "spans", "cycle_s"),
    [
        pytest.param((0, 25), [10], [(15, 25)], 10, id="the first period is left out"),
        pytest.param((0, 15), [10], [(5, 15)], 10, id="the first period counts if no other fits"),
        pytest.param((0, 10), [10], [(0, 10)], 10, id="exactly one period fits"),
        pytest.param((0, 8), [10], [(0, 8)], 0, id="no period fits"),
        pytest.param((0, 8), [], [(0, 8)], 0, id="nothing is periodic"),
        pytest.param((20, 45), [10], [(25, 45)], 10, id="the warm-up covers the first period"),
        pytest.param((0, 29), [4, 6], [(5, 29)], 12, id="the common multiple fits more than twice"),
        pytest.param((10, 34), [4, 6], [(10, 34)], 6, id="the common multiple fits only twice"),
        pytest.param((0, 30), [4, 50], [(6, 30)], 4, id="the longest period does not fit"),
        pytest.param((0.4, 0.7), [0.1], [(0.4, 0.7)], 0.1, id="rounding loses no period"),
    ],
)
def test_the_steady_state_is_the_last_whole_cycles(window, periods_s, spans, cycle_s):
    state = steady(window, periods_s)
    assert state.spans == [pytest.approx(span) for span in spans]
    assert state.cycle_s == cycle_s


def test_each_power_on_has_its_own_start_up():
    assert steady((0, 95), [10], on=[(0, 35), (50, 200)]).spans == [(15, 35), (65, 95)]


def test_a_sleeper_has_settled_after_its_first_connection_since_power_on():
    state = steady((0, 95), [10], on=[(0, 35), (50, 200)], awake=[(0, 3), (10, 11), (50, 67), (70, 71)])
    assert state.usable == [(3, 35), (67, 95)]
    assert state.spans == [(5, 35), (75, 95)]


@pytest.mark.parametrize("late", range(1, 8))
@pytest.mark.parametrize("window", [(2, 30), (10, 30)], ids=["time to spare", "whole periods"])
@pytest.mark.parametrize(("first_s", "error_s"), [(1.97, 0.06), (2.03, -0.06), (3.5, 0.06)])
def test_a_wake_up_that_is_off_schedule_does_not_change_the_rate(late, window, first_s, error_s):
    woke_s = [first_s + 4 * n + error_s * (n == late) for n in range(9)]
    ((start_s, stop_s),) = steady(window, [4], awake=[(at_s, at_s + 1.3) for at_s in woke_s]).spans
    assert 4 * sum(start_s < at_s <= stop_s for at_s in woke_s) == pytest.approx(stop_s - start_s)
    assert stop_s - start_s >= 16 - 1e-9


def test_a_sleeper_that_stays_awake_keeps_the_end_of_its_window():
    awake = [(1, 2), (11, 12), (21, 22), (31, 200)]
    assert steady((0, 95), [10], awake=awake).spans == [(5, 95)]


def test_an_excluded_span_splits_the_steady_state():
    state = steady((0, 70), [10], without=[(32, 48)])
    assert state.spans == [(12, 32), (50, 70)]
    assert state.length_s == 40


@pytest.mark.parametrize(("length_s", "cycle_s", "expected"), [(25, 5, True), (20, 5, False), (50, 1, False)])
def test_a_quarter_with_the_same_cycle_stands_for_the_whole(length_s, cycle_s, expected):
    whole = SteadyState(spans=[(0, 100)], cycle_s=5, usable=[])
    part = SteadyState(spans=[(0, length_s)], cycle_s=cycle_s, usable=[])
    assert part.stands_for(whole) is expected


def test_spans_are_cut_at_sunrise_and_sunset():
    days, nights = days_and_nights(EQUATOR, [(4 * HOUR_S, 8 * HOUR_S), (17 * HOUR_S, 31 * HOUR_S)])
    assert np.round(np.array(days) / HOUR_S, 2).tolist() == [[6, 8], [17, 18], [30, 31]]
    assert np.round(np.array(nights) / HOUR_S, 2).tolist() == [[4, 6], [18, 30]]


@pytest.mark.parametrize(
    ("start_h", "day_h", "night_h", "end_h"), [(0, 0, 0, 0), (0, 0.9, 0.9, 7), (12, 0.9, 1.9, 20)]
)
def test_a_run_must_last_until_it_has_seen_enough_of_day_and_night(start_h, day_h, night_h, end_h):
    """The answer is rounded up to ten minutes."""
    assert seen_by_s(EQUATOR, start_h * HOUR_S, day_h * HOUR_S, night_h * HOUR_S) == end_h * HOUR_S
