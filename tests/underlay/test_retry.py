"""The retry policy, against values computed from RFC 6298."""

from random import Random

import pytest

from underlay.retry import RetryPolicy, RetryTimer

POLICY = RetryPolicy(floor_s=0.5, first_s=1.0, ceiling_s=10.0)


@pytest.mark.parametrize(
    ("round_trips_s", "timeout_s"),
    [([], 1.0), ([1.0], 3.0), ([1.0, 2.0], 1.125 + 4 * 0.625), ([0.01], 0.5), ([9.0], 10.0)],
)
def test_the_timeout_follows_round_trips_within_its_bounds(round_trips_s, timeout_s):
    timer = RetryTimer(POLICY)
    for after_s in round_trips_s:
        timer.on_answer(after_s)
    assert timer.timeout_s == timeout_s


def test_an_answer_ends_the_backoff():
    timer = RetryTimer(POLICY)
    timer.on_timeout()
    assert timer.timeout_s == 2.0
    timer.on_answer(0.25)
    assert timer.timeout_s == 0.75


@pytest.mark.parametrize(("failures", "least_s"), [(0, 1), (1, 2), (3, 8), (4, 10), (10**6, 10)])
def test_pauses_double_up_to_the_ceiling_and_are_spread(failures, least_s):
    rng = Random(0)
    factors = [POLICY.pause_s(failures, rng) / least_s for _ in range(100)]
    assert 1.0 <= min(factors) < 1.1
    assert 1.4 < max(factors) <= 1.5


def test_a_slow_link_raises_the_ceiling():
    policy = RetryPolicy(floor_s=60.0, ceiling_s=10.0)
    assert [policy.backed_off_s(1.0, failures) for failures in range(4)] == [60, 120, 240, 240]
