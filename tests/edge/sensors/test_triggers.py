"""Sensors that observe on motion, or only in daylight."""

from itertools import pairwise
from statistics import fmean, stdev

import pytest
from msgspec.structs import replace

from edge.sensors.sensor import SensorConfig, Sensors
from underlay.power.sun import DAY_S, Sun

TIMER = SensorConfig("temperature", 100, 7, 3 * DAY_S, index=0, seed=1, replay_speed=60)
MOTION = replace(TIMER, kind="photograph", on_motion=True)


def times_s(sensor, device="cam1"):
    return [due_s for due_s, _ in Sensors((sensor,)).schedule(device)]


def test_motion_has_exponential_gaps_that_differ_between_devices():
    gaps_s = [b - a for a, b in pairwise(times_s(MOTION))]
    assert (fmean(gaps_s), stdev(gaps_s)) == pytest.approx((100, 100), rel=0.08)
    assert set(times_s(MOTION)).isdisjoint(times_s(MOTION, "cam2"))


def test_a_photograph_carries_the_time_of_its_event():
    track = MOTION.track("cam1")
    starts_s = [track.sample(k, 60).t_event - track.elapsed_s(k, 60) for k in range(20)]
    assert max(starts_s) - min(starts_s) < 1e-3


@pytest.mark.parametrize(
    "sensor", [TIMER, MOTION, replace(TIMER, jitter_s=50), replace(TIMER, kind="motion")]
)
def test_daylight_on_the_equator_keeps_exactly_what_is_due_from_6_to_18(sensor):
    expected = [time_s for time_s in times_s(sensor) if 6 <= time_s / 3600 % 24 < 18]
    assert times_s(replace(sensor, daylight=Sun(0))) == expected


@pytest.mark.parametrize("hour", [0, 9, 20, 40, 71])
def test_a_restart_resumes_with_the_scheduled_number(hour):
    both = (TIMER, replace(MOTION, daylight=Sun(0)))
    earlier = sum(due_s < 3600 * hour for due_s, _ in Sensors(both).schedule("cam1"))
    assert Sensors(both).count_before("cam1", 3600 * hour) == earlier


def test_a_sensor_that_never_sees_the_sun_has_an_empty_schedule():
    assert times_s(replace(MOTION, daylight=Sun(85))) == []
    assert times_s(replace(TIMER, period_s=DAY_S, stop_s=float("inf"), daylight=Sun(0))) == []
