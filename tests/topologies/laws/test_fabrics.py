"""Generated specs give the same result in the simulation and on Mininet."""

from itertools import count, islice

import pytest

import birdhouse
from tests.topologies.laws.features import HARDSHIPS, STOP_PERIODS, WARMUP_PERIODS
from tests.topologies.laws.generator import random_case

SAFETY_CHECKS = ("lost", "stored_twice", "out_of_order", "not_linearizable", "died")
"""A run gives these results even if the machine was too busy for valid latencies."""


def short_case(number):
    """Mininet runs in real time, so the period is seconds. In an overload, chance would decide the result."""
    cases = (random_case(seed).without(*HARDSHIPS) for seed in count())
    usable = (
        case for case in cases if "seconds" in case.names and {"lora", "lorawan"}.isdisjoint(case.names)
    )
    return next(islice(usable, number, None))


@pytest.mark.emulation
@pytest.mark.patient
@pytest.mark.slow
@pytest.mark.sweep(3)
def test_both_fabrics_deliver_alike(seed, tmp_path):
    case = short_case(seed)
    spec = case.spec() | {"fabric": {"dilation": 1}}
    simulated, emulated = (
        birdhouse.run(spec, fabric=fabric, out=tmp_path / fabric, report=False)
        for fabric in ("simulation", "mininet")
    )
    expected, actual = simulated.summary.ledger.fates, emulated.summary.ledger.fates
    print(case, expected, simulated.verdict.sentence, actual, emulated.verdict.sentence, sep="\n")
    assert actual.scheduled == expected.scheduled
    for name in SAFETY_CHECKS:
        assert emulated.verdict.checks[name].result == simulated.verdict.checks[name].result, name
    # A real process takes time to start, so a recovery may come one period later.
    per_period = expected.scheduled / (STOP_PERIODS - WARMUP_PERIODS)
    assert actual.on_time == pytest.approx(expected.on_time, abs=per_period)
