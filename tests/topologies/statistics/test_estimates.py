"""The estimator against known answers, and the coverage of its intervals on known distributions."""

from math import exp
from statistics import fmean

import numpy as np
import pytest

from topologies.faults.victims import failure_sets
from topologies.network.topology import build_topology
from topologies.spec.reader import parse_spec
from topologies.statistics.differences import difference, difference_of_sums, in_words
from topologies.statistics.estimates import mean_of, share_of_runs, unseen_share
from topologies.statistics.spread import student_quantile

SAMPLES = 1000
GARDEN = build_topology(parse_spec('[network]\nshape = "grid"\nbirdhouses = 10\nrelays = 2'))
"""13 devices can fail, so there are 78 pairs of victims."""


def outages(rng, runs, chance):
    """Each costs 0.4 on average."""
    return (rng.random(runs) < chance) * rng.uniform(0.1, 0.7, runs)


LAWS = {  # a draw, its mean, whether it is a share, and the least coverage
    "normal": (lambda rng, n: rng.normal(0.8, 0.03, n), 0.8, True, 0.93),
    "uniform": (lambda rng, n: rng.random(n), 0.5, True, 0.93),
    "skewed share": (lambda rng, n: rng.beta(9, 1, n), 0.9, True, 0.93),
    "all or nothing": (lambda rng, n: 1.0 * (rng.random(n) < 0.8), 0.8, True, 0.93),
    "rare outages": (lambda rng, n: 1 - outages(rng, n, 0.1), 0.96, True, 0.93),
    "skewed outages": (lambda rng, n: 1 - (rng.random(n) < 0.3) * rng.beta(1, 5, n), 0.95, True, 0.91),
    "exponential": (lambda rng, n: rng.exponential(1, n), 1, False, 0.91),
    "log-normal": (lambda rng, n: rng.lognormal(0, 1, n), exp(0.5), False, 0.88),
}


def coverage(found, truth):
    """Among the samples that state an interval."""
    return fmean(estimate.low <= truth <= estimate.high for estimate in found if estimate.basis == "sample")


@pytest.mark.parametrize("runs", [5, 12, 60])
@pytest.mark.parametrize("law", LAWS)
def test_an_interval_covers_the_true_mean(law, runs):
    draw, truth, share, least = LAWS[law]
    rng = np.random.default_rng(runs)
    covered = coverage([mean_of(draw(rng, runs).tolist(), share=share) for _ in range(SAMPLES)], truth)
    assert covered >= least
    assert runs < 60 or covered < 0.995  # and is not needlessly wide


@pytest.mark.parametrize("runs", [5, 12, 60])
@pytest.mark.parametrize(
    ("draw", "truth"),
    [
        (lambda rng, n: rng.normal(0, 0.01, n), 0),
        (lambda rng, n: outages(rng, n, 0.2) - outages(rng, n, 0.05), 0.06),
    ],
    ids=["noise", "outages"],
)
def test_an_interval_covers_the_true_difference(draw, truth, runs):
    rng = np.random.default_rng(runs)
    estimates = [difference(draw(rng, runs).tolist(), [0] * runs, negligible=0) for _ in range(SAMPLES)]
    assert coverage(estimates, truth) >= 0.93


@pytest.mark.parametrize("runs", [5, 12, 60])
def test_an_interval_covers_the_mean_over_all_victims_from_a_stratified_sample(runs):
    rng = np.random.default_rng(runs)

    def delivered(victims):
        return 0.1 if "hub" in victims else 0.95 - 0.3 * ("cam3" in victims) - 0.05 * ("cam7" in victims)

    truth = fmean(delivered(victims) for victims, _ in failure_sets(GARDEN, 2, 78, 0))
    estimates = []
    for seed in range(200):
        sets, weights = zip(*failure_sets(GARDEN, 2, runs, seed), strict=True)
        estimates.append(
            mean_of([delivered(killed) + rng.normal(0, 0.01) for killed in sets], weights, share=True)
        )
    assert fmean(estimate.mean for estimate in estimates) == pytest.approx(truth, abs=0.01)
    assert coverage(estimates, truth) >= 0.93


def test_an_enumeration_with_repeats_has_only_the_error_of_the_seeds():
    rng, victims = np.random.default_rng(1), [0, 1, 2] * 4
    draws = (np.array(victims) * 0.4 + 0.1 + rng.normal(0, 0.01, 12) for _ in range(SAMPLES))
    estimates = [mean_of(sample.tolist(), share=True, exact=True, victims=victims) for sample in draws]
    assert coverage(estimates, 0.5) == pytest.approx(0.95, abs=0.025)
    assert max(estimate.high - estimate.low for estimate in estimates) < 0.03


@pytest.mark.parametrize(
    ("found", "text"),
    [
        (mean_of([1.0] * 8, share=True), "100 % (all 8 runs)"),
        (mean_of([0.1 + 0.2, 0.3], share=True), "30.0 % (all 2 runs)"),
        (mean_of([0.75], share=True), "75.0 % (one run)"),
        (mean_of([0.0, 1.0], [0.5, 1.5], share=True, exact=True), "75.0 % (all sets)"),
        (mean_of([0.99999] * 2, share=True), "99.999 % (all 2 runs)"),
        (share_of_runs([True] * 81 + [False] * 182), "30.8 % (25.5–36.6)"),  # Newcombe 1998, table II
    ],
)
def test_known_answers(found, text):
    assert str(found) == text


@pytest.mark.parametrize(
    ("degrees", "tabled"), [(1, 12.706), (2, 4.303), (9, 2.262), (120, 1.98), (500, 1.965)]
)
def test_students_quantile_is_the_tabled_one(degrees, tabled):
    assert student_quantile(degrees) == pytest.approx(tabled, abs=5e-4)


def test_an_event_with_the_unseen_share_is_missed_by_one_sample_in_twenty():
    missed = (np.random.default_rng(1).random((20_000, 12)) > unseen_share(12)).all(axis=1)
    assert missed.mean() == pytest.approx(0.05, abs=0.005)


SLEEP = (
    [0.7, -1.6, -0.2, -1.2, -0.1, 3.4, 3.7, 0.8, 0.0, 2.0],
    [1.9, 0.8, 1.1, 0.1, -0.1, 4.4, 5.5, 1.6, 4.6, 3.4],
)


def test_the_short_side_is_that_of_the_paired_t_test_and_swapping_mirrors_the_result():
    """Student's data of 1908 give -2.46 to -0.70."""
    estimate, swapped = difference(*SLEEP, negligible=0.1), difference(*SLEEP[::-1], negligible=0.1)
    assert (estimate.mean, estimate.high) == pytest.approx((-1.58, -0.70), abs=0.005)
    assert estimate.low < -2.46
    assert (swapped.low, swapped.high) == pytest.approx((-estimate.high, -estimate.low))
    assert (estimate.conclusion, swapped.conclusion) == ("worse", "better")
    assert in_words(estimate, "a", "b") == in_words(swapped, "b", "a")
    assert difference(*SLEEP, negligible=0.1, lower_is_better=True).conclusion == "better"


@pytest.mark.parametrize(
    ("gaps", "text"),
    [
        ([0.0] * 4, "a and b are equal in each of 4 seeds"),
        ([0.2] * 4, "a is better than b by 20.0 points in each of 4 seeds"),
        ([0.2], "a and b differ by 20.0 points in a single run"),
        ([0.002, -0.002] * 5, "a and b show no difference above 0.2 points"),
        ([0.12, -0.08] * 5, "a minus b is 2.0 points (-5.5 to 9.5); about 100 more seeds would be needed"),
    ],
)
def test_conclusions_in_words(gaps, text):
    assert in_words(difference(gaps, [0] * len(gaps), negligible=0.01), "a", "b").startswith(text)


def test_the_suggested_number_of_seeds_decides_and_half_as_many_do_not():
    def found(pairs):
        return difference([0.12, -0.08] * (pairs // 2), [0] * (pairs // 2 * 2), negligible=0.01)

    total = 10 + found(10).more_seeds
    assert (found(total).conclusion, found(total // 2).conclusion) == ("better", "undecided")


def test_a_sum_of_independent_means_is_covered():
    rng = np.random.default_rng(1)
    parts = [[(rng.normal(1, 1, n).tolist(), [0] * n) for n in (10, 20)] for _ in range(SAMPLES)]
    estimates = [difference_of_sums(*terms, negligible=0) for terms in parts]
    assert coverage(estimates, 2) == pytest.approx(0.96, abs=0.02)
