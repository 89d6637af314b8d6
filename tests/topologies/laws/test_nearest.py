"""A role in `offload` means the nearest device of that role, and equal ones share the sensors evenly."""

from collections import Counter
from itertools import product
from random import Random

import networkx as nx
import pytest
from msgspec import toml

from tests.topologies.laws.generator import Case
from topologies.planning.building import build_experiment
from topologies.planning.workers import share_evenly
from topologies.spec.reader import parse_spec

RELAYS = ("r0", "r1", "r2")
SENSORS = tuple(f"s{n}" for n in range(7))


def loads(workers):
    return sorted(Counter(workers).values(), reverse=True)


def most_even(candidates):
    """By trying every choice."""
    return min(map(loads, product(*candidates)))


def random_site(rng):
    """Only two delays occur, so many routes cost the same."""
    graph = nx.Graph()
    for n, sensor in enumerate(SENSORS):
        for peer in rng.sample([*RELAYS, *SENSORS[:n]], 2):
            graph.add_edge(sensor, peer, delay_ms=rng.choice((10, 10, 50)))
    graph.add_edges_from(((relay, "hub") for relay in RELAYS), delay_ms=10)
    return graph


def routes_in(graph, names, rng):
    """The routes of the site with other names, and with its lines shuffled."""
    links = [
        {"between": [names.get(a, a), names.get(b, b)], "profile": "ethernet-100m", "delay_ms": delay_ms}
        for a, b, delay_ms in graph.edges(data="delay_ms")
    ]
    rng.shuffle(links)
    spec = {
        "architectures": ["offload"],
        "offload": {"at": "relay", "result_to": "relay"},
        "network": {"shape": "custom", "hub": "hub", "relays": [names[name] for name in RELAYS]},
        "link": links,
        "sensor": [{"kind": "temperature", "period_s": 10}],
    }
    return routes_of(spec)


def routes_of(spec):
    return build_experiment(parse_spec(toml.encode(spec).decode()), "offload").work_routes


@pytest.mark.sweep(20)
def test_workers_are_nearest_by_networkx_and_share_evenly_under_any_names(seed):
    rng = Random(seed)
    graph = random_site(rng)
    nearest = {}
    for sensor in SENSORS:
        # Each hop also costs a little airtime.
        costs = nx.shortest_path_length(graph, sensor, weight=lambda _a, _b, link: 100 * link["delay_ms"] + 1)
        nearest[sensor] = [relay for relay in RELAYS if costs[relay] == min(map(costs.get, RELAYS))]
    for _ in range(3):
        devices = (*RELAYS, *SENSORS)
        names = dict(zip(devices, (f"box{n}" for n in rng.sample(range(99), len(devices))), strict=True))
        routes = routes_in(graph, names, rng)
        assert routes == routes_in(graph, names, rng)
        for sensor in SENSORS:
            assert set(routes[names[sensor]]) <= {names[relay] for relay in nearest[sensor]}
        assert loads(route.worker for route in routes.values()) == most_even(nearest.values())


@pytest.mark.sweep(20)
def test_no_choice_is_more_even(seed):
    rng = Random(seed)
    for _ in range(10):
        candidates_of = {sensor: frozenset(rng.sample("abcde", rng.randint(1, 3))) for sensor in SENSORS}
        chosen = share_evenly(candidates_of)
        assert all(chosen[sensor] in candidates for sensor, candidates in candidates_of.items())
        assert loads(chosen.values()) == most_even(candidates_of.values())


@pytest.mark.parametrize("radio", ["wifi", "halow", "802.15.4", "ble", "cellular"])
def test_a_spare_uplink_changes_no_worker(radio):
    spec = Case(("minutes", "offload", "tree", radio), keys={"offload": {"at": "relay"}}).spec()
    routes = routes_of(spec)
    assert loads(route.worker for route in routes.values()) == [2, 2]
    assert routes == routes_of(spec | {"network": spec["network"] | {"uplinks": 1}})
