"""The estimator that joins predictions and short runs."""

import numpy as np
import pytest

from topologies.statistics.differences import difference
from topologies.studies.lifetime.estimate import corrected, corrections, draw_states


def test_a_wrong_rule_gives_the_right_mean_and_an_interval_that_holds():
    rng = np.random.default_rng(1)
    shares = 1 / np.arange(1, 501)
    shares /= shares.sum()
    truth = np.linspace(0.9, 0.2, 500) * rng.uniform(0.5, 1, 500)
    errors, covered = [], []
    for _ in range(400):
        drawn = draw_states(shares, 30, rng)
        runs = np.ones(500), shares, drawn, truth[drawn] + rng.normal(0, 0.05, 30)
        errors.append(shares @ (corrected(*runs) - truth))
        added = difference(corrections(*runs), [0] * 30, negligible=0)
        covered.append(added.low <= shares @ truth - 1 <= added.high)
    assert np.mean(errors) == pytest.approx(0, abs=0.004)
    assert np.mean(covered) == pytest.approx(0.95, abs=0.03)
