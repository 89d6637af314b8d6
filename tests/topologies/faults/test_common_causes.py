"""`beta` changes which parts fail together, and not how often or how long each part fails."""

import re
from collections import Counter
from functools import partial
from itertools import pairwise
from math import exp, sqrt
from statistics import fmean, stdev

import pytest

from tests.topologies.faults.schedules import faults_of, lives, spec_of
from tests.underlay.faults.support import follows, tub_survival
from topologies.faults.timeline import schedule
from topologies.faults.timeline.laws import draw
from topologies.faults.timeline.targets import Targets
from topologies.network.topology import build_topology
from underlay.errors import InputError
from underlay.network import seeded

LAWS = {
    "exponential": "mtbf_s=100, for_s=1",
    "falling rate": "mtbf_s=100, shape=0.5, for_s=1",
    "rising rate": "mtbf_s=100, shape=3, for_s=1",
    "nearly fixed life": "mtbf_s=100, shape=10, mttr_s=5",
    "infant mortality": "mtbf_s=300, infant_ratio=0.4, infancy_s=10, mttr_s=5",
    "wear-out of old parts": "wear_out_s=100, age_s=500, mttr_s=5",
    "long repairs": "mtbf_s=50, mttr_s=50",
    "long fixed repairs": "mtbf_s=20, shape=2, for_s=80",
    "device": 'law="device", speedup=1e7, mttr_s=20',
    "disk": 'law="disk", speedup=3e6, mttr_s=20',
    "no duration": 'kind="rot-disk", mtbf_s=100, shape=3',
    "sites": 'mtbf_s=60, shape=3, mttr_s=40, beta_group="site"',
}
HISTORIES = 32
LONG_S = 20_000
"""Some hundred lives, so that the first one hardly counts."""


@pytest.mark.sweep(1)
@pytest.mark.parametrize("law", LAWS)
def test_beta_keeps_the_rate_and_the_time_down_and_is_the_common_share(law, seed):
    beta = 0.5 if seed == 0 else seeded(seed, law).choice((0.1, 0.3, 0.7, 0.9, 1))
    keys = f"{LAWS[law]}, beta={beta}"
    alone, grouped = histories("cam1", f"{LAWS[law]}, beta=0", seed), histories("cam1", keys, seed)
    assert have_same_mean(map(len, grouped), map(len, alone))
    assert have_same_mean(map(down_s, grouped), map(down_s, alone))
    # A part under repair misses a common failure. This one is repaired at once, so it has them all.
    witnessed = histories("cam3", re.sub(r"(for_s|mttr_s)=\d+", r"\1=0.001", keys), seed)
    common = [len(starts(one) & starts(other)) for one, other in zip(grouped, witnessed, strict=True)]
    assert have_same_mean(common, (beta * len(history) for history in grouped))


@pytest.mark.parametrize("age_s", [0, 60])
def test_parts_that_are_never_repaired_keep_their_whole_law(age_s):
    keys = f"wear_out_s=100, age_s={age_s}, beta=0.6"
    one, other = (histories(device, keys, seed=1, count=2000) for device in ("cam1", "cam3"))
    assert {len(history) for history in one} == {1}
    lives_s = [failure.start_s for (failure,) in one]
    assert follows(lives_s, lambda t: exp((age_s / 100) ** 3 - ((age_s + t) / 100) ** 3))
    # The common cause is the first of the pair's three causes with probability 0.6 / (0.6 + 2 * 0.4).
    together = fmean(starts(a) == starts(b) for a, b in zip(one, other, strict=True))
    assert together == pytest.approx(0.6 / 1.4, abs=0.04)


def test_a_law_whose_rate_stays_above_that_of_the_shocks_is_kept_whole():
    law = "mtbf_s=500, infant_ratio=0.2, infancy_s=10, wear_out_s=200, beta=0.3, for_s=1"
    assert follows(lives(faults_of(random_fault=f'device="hub", {law}', duration_s=400_000)), tub_survival)


def test_a_shock_hits_all_that_work_and_none_under_repair():
    faults = faults_of(random_fault='devices="cam*", mtbf_s=50, shape=3, for_s=40, beta=1', duration_s=5000)
    assert set(Counter(fault.at_s for fault in faults).values()) == {4}
    own = faults_of(random_fault='devices="cam*", mtbf_s=50, for_s=40, beta=0.5', duration_s=5000)
    assert min(b - a for a, b in pairwise(f.at_s for f in own if f.device == "cam1")) > 39.99


def test_removing_a_member_changes_no_other():
    def of_cam1(devices):
        law = f'name="a", devices="{devices}", mtbf_s=5, shape=2, mttr_s=5, beta=0.5'
        faults = faults_of(random_fault=law, duration_s=300)
        return [(fault.at_s, fault.for_s) for fault in faults if fault.device == "cam1"]

    assert of_cam1("cam*") == of_cam1("cam1") != []


@pytest.mark.parametrize("mtbf_s", [1e-9, 1e-300])
def test_very_short_lives_take_no_longer_to_draw_than_their_faults(mtbf_s, monkeypatch):
    law = f'devices="cam[13]", mtbf_s={mtbf_s}, beta=0.5, from_s=1'
    assert len(faults_of(random_fault=f"{law}, for_s=10")) == 6
    monkeypatch.setattr(schedule, "FAULTS_MAX", 1000)
    with pytest.raises(InputError, match="more than 1,000 faults"):
        faults_of(random_fault=f'{law}, kind="rot-disk"')


def histories(device, keys, seed, count=HISTORIES):
    """The failures of one device, in independent histories."""
    spec = spec_of(random_fault=f'devices="{device}", {keys}')
    (table,), known = spec.random_fault, Targets(spec, build_topology(spec))
    return [list(draw(table, known.of(table), known, partial(seeded, seed, n), LONG_S)) for n in range(count)]


def down_s(failures):
    return sum(min(failure.end_s, LONG_S) - failure.start_s for failure in failures)


def starts(failures):
    return {failure.start_s for failure in failures}


def have_same_mean(found, expected):
    """Whether paired samples have the same mean, within six standard errors and 0.5 % for the first life."""
    found, expected = list(found), list(expected)
    differences = [one - other for one, other in zip(found, expected, strict=True)]
    return abs(fmean(differences)) <= 6 * stdev(differences) / sqrt(len(found)) + 0.005 * fmean(expected)
