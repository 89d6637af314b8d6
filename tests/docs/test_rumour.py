"""The guide's rumour example reproduces the published table."""

from statistics import fmean

import pytest

from bench.published.rumours import PUBLISHED
from examples.rumour import spread

pytestmark = pytest.mark.experiment


@pytest.mark.parametrize("k", [1, 2])
def test_residue_and_traffic_are_those_of_demers_et_al(k):
    residues, traffics = zip(*(spread(250, k, seed) for seed in range(6)), strict=True)
    assert fmean(residues) == pytest.approx(PUBLISHED[k][0], abs=0.02)
    assert fmean(traffics) == pytest.approx(PUBLISHED[k][1], abs=0.1)
