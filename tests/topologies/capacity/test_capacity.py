"""Each reliable architecture does about as well as the radio allows (docs/design/validation.md)."""

from dataclasses import replace
from itertools import product
from random import Random

import pytest

from tests.topologies.capacity.cases import Case, covering_cases
from tests.topologies.capacity.exceptions import exception
from tests.topologies.capacity.laws import ARCHITECTURES, LAWS, run

pytestmark = pytest.mark.smoke


@pytest.mark.sweep(12, cost=8)
def test_an_architecture_keeps_up_with_the_physical_limit(seed):
    """Consecutive seeds go through all cases, and then again with other random numbers."""
    everything = list(product(covering_cases(), ARCHITECTURES))
    assert len(everything) <= 1000 // 8, "make soak no longer runs them all"
    Random(0).shuffle(everything)
    repetition, index = divmod(seed, len(everything))
    case, architecture = everything[index]
    case = replace(case, seed=1 + repetition)
    if reason := exception(case, architecture):
        outcome = run(case, architecture)
        assert outcome.missing == outcome.held, case
        assert not outcome.missing or reason in outcome.headline, case
    else:
        for law in LAWS:
            assert law(case, architecture) is None, f"{architecture} on {case}"


def test_the_limit_agrees_with_a_calculation_by_hand():
    """100,068 bytes are 1,043 frames with 36 more bytes each. At 161 kbit/s, three hops take 20.5 s."""
    case = Case("802.15.4", "default", shape="line", payload_bytes=100_000, loss_ratio=0, sleep=False)
    assert round(case.busy_s("star"), 1) == 20.5
