"""The fit finds the settings that generated a log."""

import numpy as np
import pytest
from msgspec.structs import replace

from topologies.calibration.comparison import drifts, prediction, simulate
from topologies.calibration.fit import Fit, fit, spec_of
from topologies.calibration.likelihood import GapLikelihood
from topologies.calibration.log import Log

FADES = {"loss_ratio": 0.2, "fade_s": 8.0}
INDEPENDENT = {"loss_ratio": 0.5, "fade_s": 0.0}
OUTAGES = {"loss_ratio": 0.3, "fade_s": 0.0, "outage_ratio": 0.5, "outage_s": 40.0, "outage_shape": 3.0}


def generated(*links, common=None, frames=30_000, **fields):
    truth = Fit(dict(zip("abc", links, strict=False)), common or {})
    heard = np.ones((len(links), frames), dtype=bool)
    log = Log(tuple(truth.links), heard, 2.0 * np.arange(frames), np.zeros(frames, int), 2.0, **fields)
    return replace(log, heard=simulate(log, truth, seed=1))


@pytest.mark.parametrize("timeout_s", [None, 9.0])
def test_computed_gaps_match_the_loss_process(timeout_s):
    log = generated(OUTAGES | {"fade_s": 3.0}, timeout_s=timeout_s)
    (runs,) = log.runs(log.combined)
    computed = GapLikelihood(log, log.combined).distribution(spec_of(OUTAGES | {"fade_s": 3.0}))
    assert computed[:20] == pytest.approx(np.bincount(runs)[:20] / len(runs), abs=0.006)


@pytest.mark.parametrize("truth", [INDEPENDENT, FADES])
@pytest.mark.parametrize("timeout_s", [None, 9.0])
def test_round_trips_give_one_way_settings(truth, timeout_s):
    round_trips_ms = tuple(np.random.default_rng(1).uniform(15, 25, (5000, 2)).sum(axis=1))
    fitted = fit(generated(truth, round_trips_ms=round_trips_ms, timeout_s=timeout_s)).links["a"]
    assert fitted == pytest.approx(truth | {"delay_ms": 20, "jitter_ms": 5}, rel=0.1)


def test_finds_outages_in_an_interrupted_log():
    log = generated(OUTAGES, frames=100_000)
    fitted = fit(log.only(log.times_s // 2000 % 2 == 0)).links["a"]
    assert fitted | {"outage_shape": 3.0} == pytest.approx(OUTAGES, rel=0.25)


@pytest.mark.parametrize("common", [{}, FADES])
def test_separates_common_loss_from_that_of_each_gateway(common):
    links = INDEPENDENT, INDEPENDENT, {"loss_ratio": 0.4, "fade_s": 5.0}
    fitted = fit(generated(*links, common=common))
    assert fitted.common == pytest.approx(common, rel=0.1)
    assert list(fitted.links.values()) == [pytest.approx(link, rel=0.1) for link in links]


def test_intervals_cover_the_next_log_and_fades_are_not_drift():
    logs = generated(FADES, frames=200_000).combined.reshape(200, 2, -1)
    covered = [prediction(a).low <= b.mean() <= prediction(a).high for a, b in logs]
    assert 0.9 < np.mean(covered) < 0.99
    assert np.mean([drifts(a) for a, _ in logs]) < 0.08


def test_a_gateway_that_heard_nothing_is_dead():
    dead = {"loss_ratio": 1.0, "fade_s": 0.0}
    assert fit(generated(FADES, dead, frames=500)).links["b"] == dead


def test_the_longer_interruptions_are_the_outages():
    log = generated(FADES, frames=10_000)
    log.heard[0, 3000:3400] = False
    fitted = fit(log).links["a"]
    assert fitted["fade_s"] == pytest.approx(8, rel=0.2)
    assert fitted["outage_s"] > fitted["fade_s"]


def test_slow_changes_of_delay_are_not_jitter():
    noise_ms = np.random.default_rng(1).uniform(-2, 2, (3000, 2)).sum(axis=1)
    round_trips_ms = tuple(np.repeat([150, 250, 200], 1000) + noise_ms)
    fitted = fit(generated({}, frames=3000, round_trips_ms=round_trips_ms)).links["a"]
    assert (fitted["delay_ms"], fitted["jitter_ms"]) == pytest.approx((100, 2), rel=0.1)


def test_jitter_survives_rounding_and_ignores_a_spike():
    rounded_ms = np.random.default_rng(1).uniform(99.5, 100.5, (3000, 2)).sum(axis=1).round()
    fitted = fit(generated({}, frames=3001, round_trips_ms=(9000, *rounded_ms))).links["a"]
    assert fitted["jitter_ms"] == pytest.approx(0.5, abs=0.1)


def test_segments_are_simulated_independently():
    log = replace(generated({}, frames=2000), segments=np.arange(2000) // 10)
    heard = simulate(log, Fit({"a": {"loss_ratio": 0.5, "fade_s": 1e7}}, {}), seed=1)
    assert heard.mean() == pytest.approx(0.5, abs=0.1)
