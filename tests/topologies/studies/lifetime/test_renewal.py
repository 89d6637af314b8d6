"""Sunlight, batteries and renewal processes against formulas."""

from math import exp, inf

import numpy as np
import pytest

from topologies.metrics.power.projection.battery_life import Load
from topologies.spec.tables.lifetime import LifetimeSettings
from topologies.studies.lifetime.batteries import Supply, run_batteries
from topologies.studies.lifetime.renewal import Part, draw_breakdowns, most_broken
from topologies.studies.lifetime.weather import Weather, draw_weather
from underlay.faults.lifetimes import Lifetime, Weibull


@pytest.mark.parametrize(("latitude", "june", "december"), [(0, 3.5, 3.7), (30, 4.3, 2.1), (52, 4.3, 0.7)])
def test_a_panels_daily_yield_follows_the_closed_formula(latitude, june, december):
    weather = draw_weather(LifetimeSettings(), latitude, 365 * 50, np.random.default_rng(1))
    sun, celsius, daylight = (hourly.reshape(50, 365, 24).mean(axis=(0, 2)) for hourly in weather)
    assert daylight.mean() == pytest.approx(0.5, abs=0.001)
    assert (24 * sun[151:181].mean(), 24 * sun[334:].mean()) == pytest.approx((june, december), abs=0.15)
    assert (celsius[:31].mean(), celsius[181:212].mean()) == pytest.approx((1, 19), abs=1)


def batteries(days, *, celsius=20.0, sun=0.0, life_h=99.5, devices=1, panel_w=0, night_w=1, **settings):
    """Batteries that last `life_h` hours at their load of one watt."""
    weather = Weather(np.full((days, 24), sun), np.full((days, 24), celsius), np.full((days, 24), sun) > 0)
    chosen = LifetimeSettings(**{"repair_days": "never", "shade_ratio": 0, **settings})
    supplies = [Supply(life_h * 3600.0, Load(1, night_w, 0), panel_w)] * devices
    return run_batteries(chosen, supplies, [weather], range(24 * days), np.random.default_rng(1))


@pytest.mark.parametrize(("celsius", "hours"), [(20, 100), (0, 80), (-10, 50)])
def test_the_cold_shortens_a_batterys_life(celsius, hours):
    assert np.count_nonzero(~batteries(10, celsius=celsius).flat) == hours


def test_the_load_follows_the_daylight():
    history = batteries(10, sun=[1.0] * 6 + [0.0] * 18, life_h=32.5, night_w=0)
    assert np.count_nonzero(~history.flat) == 5 * 24 + 3


def test_a_solar_device_dies_in_frost_although_the_sun_shines():
    assert not batteries(10, celsius=1, sun=0.5, panel_w=10).flat.any()
    assert batteries(10, celsius=-1, sun=0.5, panel_w=10).frozen[0, -1, 0]
    assert not batteries(10, celsius=-1, sun=0.5, panel_w=0).frozen.any()


def test_a_flat_battery_is_noticed_after_a_day_and_replaced_after_the_repair_time():
    history = batteries(600, life_h=239.5, devices=100, repair_days=9)
    assert history.flat.mean() == pytest.approx(10 / 20, abs=0.02)
    assert history.replaced == pytest.approx(100 * 600 / 20, rel=0.05)


def test_a_battery_that_cycles_wears_until_it_no_longer_lasts_the_night():
    flat = batteries(700, sun=[1.0] * 12 + [0.0] * 12, life_h=13.75, panel_w=10).flat.ravel()
    # The 12th dark hour fails below 12 / 13.75 of the capacity: after 318 cycles, at 12 / 13.75 a day.
    assert flat.argmax() / 24 == pytest.approx(365, abs=5)


def disks(count, mtbf_h, mttr_h):
    return [Part(f"d{n}", "disk", "batch", mtbf_h, Lifetime(()), mttr_h) for n in range(count)]


@pytest.mark.parametrize("beta", [0, 0.3, 1])
def test_availability_is_mtbf_over_mtbf_plus_mttr_with_any_beta(beta):
    breakdowns = draw_breakdowns(disks(1, 90, 10), 1e6, beta, 1, 0)
    assert sum(breakdown.end_h - breakdown.start_h for breakdown in breakdowns) / 1e6 == pytest.approx(
        0.1, abs=0.005
    )


@pytest.mark.parametrize("shape", [0.5, 3])
@pytest.mark.parametrize("beta", [0.1, 0.5, 1])
def test_beta_keeps_the_failure_rate_of_a_part_that_ages_and_is_often_down(beta, shape):
    parts = [part._replace(ageing=Lifetime((Weibull(150, shape),))) for part in disks(2, 100, 100)]
    alone, shared = (sum(1 for _ in draw_breakdowns(parts, 2e6, ratio, 1, 0)) for ratio in (0, beta))
    assert shared == pytest.approx(alone, rel=0.03)


def test_two_of_three_disks_break_together_as_their_markov_chain_says():
    parts, until_loss_h = disks(3, 100, 2), (5 * 0.01 + 0.5) / (6 * 0.01**2)
    histories = (list(draw_breakdowns(parts, until_loss_h, 0, 1, n)) for n in range(1500))
    lost = [most_broken(breakdowns, ["d0", "d1", "d2"]) >= 2 for breakdowns in histories]
    assert np.mean(lost) == pytest.approx(1 - exp(-1), abs=0.04)


def test_a_part_without_repair_fails_once_and_for_good():
    assert [breakdown.end_h for breakdown in draw_breakdowns(disks(1, 10, inf), 1000, 0, 1, 0)] == [1000]


@pytest.mark.parametrize(
    ("copies", "mttr_h", "beta", "until_loss_h"),
    [(1, 5, 0, 100), (2, 5, 0, (3 * 0.01 + 0.2) / (2 * 0.01**2)), (3, 0.01, 0.1, 1000)],
    ids=["one disk", "a mirror, by its Markov chain", "common causes decide among three copies"],
)
def test_the_chance_of_data_loss_follows_the_mean_time_to_loss(copies, mttr_h, beta, until_loss_h):
    parts = disks(copies, 100, mttr_h)
    histories = (list(draw_breakdowns(parts, until_loss_h, beta, 1, n)) for n in range(1500))
    lost = [most_broken(breakdowns, [part.device for part in parts]) == copies for breakdowns in histories]
    assert np.mean(lost) == pytest.approx(1 - exp(-1), abs=0.04)
