"""Rising medians show a backlog only if the last waits exceed all the first ones."""

import pytest

from topologies.metrics.ledger.backlog import Wait, latency_rise_s


@pytest.mark.parametrize(("first_s", "rise_s"), [(12, 6), (30, 0)])
def test_a_rise_within_the_early_noise_is_no_backlog(first_s, rise_s):
    latencies_s = [first_s, 11, 13, 14, 15, 16, 17, 18]
    waits = [Wait(start_s, start_s + latency_s) for start_s, latency_s in enumerate(latencies_s)]
    assert latency_rise_s(waits, 100) == rise_s
