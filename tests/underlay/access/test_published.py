"""The channel against published results. `bench/published/` prints the whole tables."""

import pytest

from bench.published import lora, wifi, wpan


@pytest.mark.parametrize(("nodes", "packets"), [(100, 4000), (500, 2000)])
@pytest.mark.slow
def test_lora_delivers_as_bor_found(nodes, packets):
    assert lora.delivery(nodes, packets) == pytest.approx(lora.PUBLISHED[nodes], abs=0.025)


@pytest.mark.experiment
def test_lora_with_capture():
    assert lora.delivery_with_capture(200, lora.LORASIM_EXPONENT, 3000) == pytest.approx(0.64, abs=0.025)


@pytest.mark.parametrize(
    ("case", "share"), [((5, 32, 3), 0.810), ((50, 32, 3), 0.553), ((20, 128, 3), 0.798)]
)
def test_saturated_wifi_follows_bianchi(case, share):
    assert wifi.bianchi(*case) == pytest.approx(share, abs=0.001)
    assert wifi.throughput(*case, 2000) == pytest.approx(wifi.bianchi(*case), rel=0.03)


def test_one_wpan_sender_gets_latres_throughput():
    assert wpan.alone_kbps() == pytest.approx(wpan.LATRE_KBPS, rel=0.01)


@pytest.mark.experiment
@pytest.mark.parametrize(("per_s", "senders"), [(4, 12), (8, 32), (16, 24), (64, 12)])
def test_wpan_follows_the_testbed(per_s, senders):
    assert wpan.periodic(senders, per_s, seeds=3) == pytest.approx(wpan.TESTBED[per_s][senders], abs=0.1)


@pytest.mark.parametrize("retries", [0, 3])
@pytest.mark.parametrize("senders", [2, 10])
def test_wpan_senders_that_start_at_once(senders, retries):
    assert wpan.at_once(senders, retries, 2000) == pytest.approx(wpan.AT_ONCE[retries][senders], abs=0.03)


@pytest.mark.experiment
@pytest.mark.parametrize(("hidden", "share"), [(True, wpan.HIDDEN), (False, 0.99)])
def test_two_wpan_senders(hidden, share):
    assert wpan.two_senders(hidden=hidden) == pytest.approx(share, abs=0.015)
