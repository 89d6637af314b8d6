"""Positions in a geometric network, and the range that connects them."""

import re

import pytest

from topologies.network.topology import build_topology
from topologies.running.comparison import plan_comparison
from topologies.spec.reader import parse_spec, to_toml
from topologies.spec.shapes import Geometric
from underlay.errors import InputError

SPEC = 'seed = 7\narchitectures = ["star"]\n[network]\nshape = "geometric"\n'


@pytest.fixture
def cases(tmp_path):
    def plan(keys, **options):
        (tmp_path / "s.toml").write_text(SPEC + keys)
        return plan_comparison(tmp_path / "s.toml", **options)

    return plan


@pytest.mark.parametrize("options", [{"seed": 20, "seeds": 3}, {"settings": {"seed": [1, 2, 3]}}])
@pytest.mark.parametrize(
    ("key", "networks"), [("", 1), ("placement_seed = 0", 1), ('placement_seed = "run"', 3)]
)
def test_positions_move_with_the_seed_only_on_request(cases, options, key, networks):
    planned = cases(f"range_m = 80\n{key}", **options)
    assert len({case.experiment.topology.network for case in planned}) == networks
    for case in planned:
        assert build_topology(parse_spec(to_toml(case.spec))) == case.experiment.topology


def test_a_spec_stored_by_the_first_release_gives_the_same_positions():
    device = build_topology(parse_spec(SPEC + "range_m = 80")).network.device("cam12")
    assert (device.x, device.y) == (0.42307423980904413, 0.9850712533612337)


@pytest.mark.parametrize("key", ["", 'placement_seed = "run"', "hub_at_m = [0, 0]\nside_m = 333"])
def test_the_suggested_range_is_the_least_that_suits_all_seeds(cases, key):
    with pytest.raises(InputError, match="with every seed") as caught:
        cases(f"range_m = 5\n{key}", seeds=10)
    ranges_m = [float(distance) for distance in re.findall(r"([\d.]+) m", caught.value.hint)]
    cases(f"range_m = {ranges_m[0]}\n{key}", seeds=10)
    cases(f"range_m = {ranges_m[-1]}\n{key}", seed=500, seeds=30)
    with pytest.raises(InputError, match="too short"):
        cases(f"range_m = {ranges_m[0] - 0.1}\n{key}", seeds=10)


def test_the_hub_moves_alone():
    hub, *others, _ = Geometric(side_m=200, range_m=150, hub_at_m=(0, 50)).layout(1).places
    assert (hub.x, hub.y) == (0, 0.25)
    assert tuple(others) == Geometric(side_m=200, range_m=150).layout(1).places[1:-1]


@pytest.mark.parametrize("at", ["[101, 0]", "[0, -1]", "[nan, 0]", "[5]"])
def test_a_hub_outside_the_square_is_refused(cases, at):
    with pytest.raises(InputError, match=r"network\.hub_at_m"):
        cases(f"hub_at_m = {at}")
