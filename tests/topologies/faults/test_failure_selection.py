"""The sets of devices that `--kill` crashes."""

from collections import Counter

import pytest

from topologies.faults.victims import failure_sets
from topologies.network.topology import build_topology
from topologies.spec.reader import parse_spec

GARDEN = build_topology(
    parse_spec('network = { shape = "grid", birdhouses = 10, relays = 2, sink_at = ["hub", "relay2"] }')
)


@pytest.mark.parametrize("runs", [2, 3, 10, 77, 78, 100, 200])
@pytest.mark.parametrize("seed", range(3))
def test_the_hub_has_exactly_its_share_of_the_weight(runs, seed):
    sets = failure_sets(GARDEN, 2, runs, seed)
    assert len(sets) == runs == pytest.approx(sum(weight for _, weight in sets))
    assert sum(weight for victims, weight in sets if "hub" in victims) == pytest.approx(runs * 2 / 13)
    assert len({frozenset(victims) for victims, _ in sets}) == min(runs, 78)
    assert all(len(set(victims) - {"sink"}) == 2 for victims, _ in sets)


def test_ten_runs_include_the_one_pair_that_cuts_off_the_sink():
    sets = [set(victims) for victims, _ in failure_sets(GARDEN, 2, 10, seed=1)]
    assert set(GARDEN.network.neighbours()["sink"]) in sets


def test_every_set_has_the_same_expected_weight():
    weights = Counter()
    for seed in range(2000):
        for victims, weight in failure_sets(GARDEN, 2, 10, seed):
            weights[frozenset(victims)] += weight / 20_000
    assert list(weights.values()) == pytest.approx([1 / 78] * 78, rel=0.3)
