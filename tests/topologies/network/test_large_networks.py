"""Large networks take linear work, counted in search steps, or are refused."""

from random import Random

import networkx
import pytest

import topologies
from tests.steps import steps
from tests.topologies.spec.paths import two_disjoint_paths
from topologies.planning.architectures import caching
from topologies.planning.building import build_experiment
from topologies.planning.plan import build_plan
from topologies.running.fabrics import choose_fabric
from topologies.spec.reader import parse_spec
from underlay.errors import InputError
from underlay.paths import routes
from underlay.simulation import Simulation

pytestmark = pytest.mark.experiment


@pytest.mark.parametrize("architecture", ["star", "caching", "gossip"])
@pytest.mark.parametrize("shape", ["star", "tree", "grid"])
def test_a_start_does_not_search_the_network_for_each_device(monkeypatch, shape, architecture):
    pushes, push = [], routes.heappush
    monkeypatch.setattr(routes, "heappush", lambda heap, item: pushes.append(1) or push(heap, item))
    spec = parse_spec(f'network = {{shape = "{shape}", birdhouses = 600, relays = 6}}')
    Simulation.from_plan(build_plan(build_experiment(spec, architecture))).run_until(1.0)
    assert len(pushes) < 60 * 600


def caching_steps(network, until_s, *folders, more=""):
    plan = build_plan(build_experiment(parse_spec(f"network = {{{network}}}\n{more}"), "caching"))
    return steps(lambda: Simulation.from_plan(plan).run_until(until_s), *folders)


def test_caching_without_its_hub_takes_steps_in_proportion_to_the_birdhouses():
    more = 'sensor = [{kind = "temperature", period_s = 20}]\n'
    more += 'fault = [{at_s = 0, kind = "crash", device = "hub"}]'
    few, many = (
        caching_steps(f'shape = "star", birdhouses = {n}', 15.0, "edge/caching", "edge/coap", more=more)
        for n in (30, 120)
    )
    assert many < 5 * few


def test_the_caches_on_a_route_do_not_each_walk_it():
    few, many = (caching_steps(f'shape = "line", birdhouses = {n}', 3.0, "caching_legs") for n in (12, 48))
    assert many < 10 * few  # 14 times as many if they do


def test_caching_without_side_routes_survives_the_hub(tmp_path, monkeypatch):
    monkeypatch.setattr(caching, "SIDE_ROUTES_DEVICES_MAX", 0)
    (tmp_path / "s.toml").write_text(
        'duration_s = 50\ndeadline_s = 30\nnetwork = {shape = "tree", uplinks = 2, relays = 3}\n'
        'fault = [{at_s = 8, kind = "crash", device = "hub"}]'
    )
    run = topologies.run(
        tmp_path / "s.toml", "caching", fabric="simulation", out=tmp_path / "r", report=False
    )
    assert run.table()[0]["delivery_ratio"] == 1


def test_what_must_be_quadratic_is_refused():
    text = 'subscribers = "all"\nnetwork = {shape = "star", birdhouses = 2500}'
    with pytest.raises(InputError, match="more than 4,000,000 subscriptions"):
        build_plan(build_experiment(parse_spec(text), "caching"))
    with pytest.raises(InputError, match="2,502 devices are too many for Mininet"):
        choose_fabric(parse_spec(text), "mininet", 2502)
    assert choose_fabric(parse_spec(text), "auto", 2502).fell_back


def test_two_disjoint_paths_agrees_with_maximum_flow():
    for seed in range(400):
        rng = Random(seed)
        graph = networkx.relabel_nodes(networkx.gnm_random_graph(9, rng.randint(6, 14), seed), str)
        edges, birdhouses = list(graph.edges), rng.sample("12345678", rng.randint(1, 3))
        end = birdhouses[0] if len(birdhouses) == 1 else "all"
        graph.add_edges_from((name, end) for name in birdhouses if name != end)
        assert two_disjoint_paths(edges, birdhouses, "0") == (networkx.node_connectivity(graph, "0", end) > 1)
