"""The spec and the plan of a plain network."""

from pathlib import Path

import pytest

import topologies
from topologies.planning.building import build_experiment
from topologies.planning.common_nodes import spec_programs
from topologies.planning.plain import plain_experiment, plain_plan
from topologies.spec_source import source_of
from underlay.errors import InputError
from underlay.paths.routes import path, shortest_paths


def hosts(*names):
    return {"network": {"shape": "plain", "hosts": names}}


def plan_of(spec):
    loaded = source_of(spec).read()
    assert source_of(loaded).read() == loaded
    return plain_plan(plain_experiment(loaded, Path()))


def test_links_are_lossless_unless_set_and_a_bad_one_is_not_avoided():
    plan = plan_of(hosts("a", "b", "c") | {"link": [{"between": ["b", "a"], "down": {"loss_ratio": 0.9}}]})
    losses = {
        end + link.other(end): link.spec_from(end).loss_ratio
        for link in plan.network.links
        for end in (link.a, link.b)
    }
    assert losses == {"ab": 0.9, "ba": 0, "ac": 0, "ca": 0, "bc": 0, "cb": 0}
    assert path(shortest_paths(plan.network), "a", "b") == ["a", "b"]


@pytest.mark.parametrize("shape", ["plain", "custom"])
def test_links_alone_define_a_network(shape):
    links = [{"between": ["shed", "house"]}, {"between": ["pond", "house"]}]
    spec = {"network": {"shape": shape}, "link": links}
    assert topologies.check(spec).hosts == ("shed", "house", "pond")
    assert path(shortest_paths(plan_of(spec).network), "shed", "pond") == ["shed", "house", "pond"]


def test_only_a_plain_network_expands_the_device():
    program = {
        "name": "app",
        "devices": "cam1",
        "argv": ["echo", "{device} ${device} {other}"],
        "environment": {"NAME": "{device}"},
        "ready": {"log": "{device} is up"},
    }
    [plain] = plan_of(hosts("cam1") | {"program": [program]}).devices["cam1"].programs
    assert plain.argv[1] == "cam1 ${device} {other}"
    assert (plain.environment, plain.ready.log) == ({"NAME": "cam1"}, "cam1 is up")
    [released] = spec_programs(build_experiment(source_of({"program": [program]}).read(), "star"))["cam1"]
    assert list(released.argv) == program["argv"]


@pytest.mark.parametrize(
    ("changes", "key"),
    [
        (hosts(), "network.hosts"),
        (hosts(*(f"n{n}" for n in range(65))), "network.hosts"),
        *((hosts("a", name), "network.hosts[1]") for name in ("a", "A", "7", "a/b", "", "localhost", "b\n")),
        (hosts("a", "a-b", "b-c", "c"), "network"),
        (hosts("a", "a-b") | {"program": [{"name": "b", "devices": "a", "argv": ["true"]}]}, "program"),
        ({"link": [{"between": ["a", "hub"]}]}, "link[0].between"),
        (
            {"network": {"shape": "custom", "birdhouses": 1}, "link": [{"between": ["cam1", "hbu"]}]},
            "link[0].between",
        ),
        ({"sensor": [{"kind": "motion", "period_s": 1}]}, "sensor"),
        ({"storage": {"kind": "paxos"}}, "storage"),
        ({"links": {"radio": {"loss_ratio": 0.1}}}, "links.radio"),
        ({"device": [{"devices": "a", "clock_offset_s": 5}]}, "device[0].clock_offset_s"),
        ({"fault": [{"kind": "crash", "device": "a", "when": {"event": "stored"}}]}, "fault[0].when"),
    ],
)
def test_refuses(changes, key):
    with pytest.raises(InputError) as caught:
        topologies.check(hosts("a", "b") | changes)
    assert caught.value.key == key


@pytest.mark.parametrize(
    ("command", "arguments"),
    [
        *((command, {"fabric": "simulation"}) for command in ("run", "compare", "campaign")),
        *((command, {"kill": 1}) for command in ("compare", "campaign")),
        *((command, {"architectures": ["star"]}) for command in ("compare", "campaign", "check")),
        ("compare", {"tune": True}),
        ("compare", {"robust": True}),
        ("lifetime", {}),
    ],
)
def test_what_needs_sensors_or_the_simulation_is_refused(command, arguments, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with pytest.raises(InputError, match="plain network"):
        getattr(topologies, command)(hosts("a", "b") | {"duration_s": 1}, **arguments)
    assert not list(tmp_path.iterdir())
