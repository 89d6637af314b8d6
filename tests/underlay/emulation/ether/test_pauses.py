"""The lag that pauses of the machine cause, against a count of single moments."""

import random

import pytest

from underlay.emulation.ether.pauses import Pauses


def pauses_of(lengths_ms):
    pauses = Pauses()
    for length_ms in lengths_ms:
        pauses.add(length_ms / 1e3)
    return pauses


@pytest.mark.sweep(10)
def test_the_lag_is_the_99th_percentile_over_all_milliseconds(seed):
    rng = random.Random(seed)
    lengths_ms = [rng.choice([2, 30, 100, rng.randint(2, 300)]) for _ in range(rng.randint(1, 30))]
    lags_ms = [lag_ms for length_ms in lengths_ms for lag_ms in range(1, length_ms + 1)]
    lags_ms += [0] * (20_000 - len(lags_ms))
    assert pauses_of(lengths_ms).lag_p99_ms(20.0) == pytest.approx(sorted(lags_ms)[19_800], abs=1)


@pytest.mark.parametrize(("lengths_ms", "lag_ms"), [([900, 100, 100], 50), ([900], 0), ([], 0)])
def test_a_single_stall_does_not_recur(lengths_ms, lag_ms):
    assert pauses_of(lengths_ms).recurring().lag_p99_ms(10.0) == lag_ms
