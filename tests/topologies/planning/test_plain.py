"""The spec and the plan of a plain network."""

from math import inf
from pathlib import Path

import pytest

import birdhouse
import topologies
from topologies.planning.building import build_experiment
from topologies.planning.common_nodes import spec_programs
from topologies.planning.plain import plain_experiment, plain_plan
from topologies.planning.plan import build_plan
from topologies.running import fabrics
from topologies.running.comparison import plan_comparison
from topologies.spec.reader import parse_spec, to_toml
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
        ({"network": {"shape": "plain", "file": "net.graphml"}}, "network.file"),
        ({"network": {"shape": "plain", "file": "topo.py", "hosts": ["a"]}}, "network.hosts"),
        ({"storage": {"kind": "paxos"}}, "storage"),
        ({"links": {"radio": {"loss_ratio": 0.1}}}, "links.radio"),
        ({"device": [{"devices": "a", "clock_offset_s": 5}]}, "device[0].clock_offset_s"),
        ({"fault": [{"kind": "crash", "device": "a", "when": {"backlog": 1}}]}, "fault[0].when.backlog"),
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
        ("compare", {"robust": True, "fabric": "mininet"}),
        ("lifetime", {}),
    ],
)
def test_what_needs_sensors_or_the_simulation_is_refused(command, arguments, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with pytest.raises(InputError, match="plain network"):
        getattr(birdhouse, command)(hosts("a", "b") | {"duration_s": 1}, **arguments)
    assert not list(tmp_path.iterdir())


PING = {
    "name": "ping",
    "devices": "a",
    "argv": ["ping", "-i", "1", "b"],
    "figures": {"rtt_ms": "time=(.*) ms"},
}
CHAIN = {"network": {"shape": "plain"}, "link": [{"between": ["a", "s"]}, {"between": ["s", "b"]}]}


def test_a_sweep_names_a_link_by_its_ends_and_a_program_by_its_name():
    settings = {"link.b-s.queue_bytes": [3000, 6000], "program.ping.argv.2": [0.1, 2]}
    cases = plan_comparison(CHAIN | {"program": [PING]}, settings=settings, fabric="mininet")
    planned = [
        (
            case.label(many_seeds=False),
            [link.forward.queue_bytes for link in case.experiment.topology.network.links],
            case.spec.program[0].argv[2],
        )
        for case in cases
    ]
    assert planned[0] == ("plain,queue_bytes=3000,argv.2=0.1", [75_000, 3000], "0.1")
    assert planned[3] == ("plain,queue_bytes=6000,argv.2=2", [75_000, 6000], "2")


@pytest.mark.parametrize(
    ("spec", "name", "ends"),
    [
        (hosts("a", "b", "c"), "c-a", {"a", "c"}),
        (hosts("a", "b", "c") | {"link": [{"between": ["a", "b"]}]}, "b-c", {"b", "c"}),
        (hosts("db-1", "db-2", "c"), "db-1-db-2", {"db-1", "db-2"}),
    ],
)
def test_a_setting_changes_a_link_that_has_no_table(spec, name, ends):
    spec = source_of(spec).read([(f"link.{name}.delay_ms", 77), (f"link.{name}.queue_bytes", 3000)])
    links = build_experiment(spec, "plain").topology.network.links
    changed = [link for link in links if (link.forward.delay_ms, link.forward.queue_bytes) == (77, 3000)]
    assert [{link.a, link.b} for link in changed] == [ends]
    assert len(links) == 3
    assert parse_spec(to_toml(spec)) == spec


@pytest.mark.parametrize(
    ("spec", "name", "problem"),
    [
        (CHAIN, "a-b", "there is no link between a and b"),
        (CHAIN, "a-x", "there is no link between a and x"),
        (CHAIN, "ab", "or a name: a-s"),
        (hosts("a", "b"), "a-x", "'x'"),
        (hosts("a", "b"), "ab", "there is no element 'ab'"),
        (hosts("db-1", "db-2"), "db-1-db-3", "cannot tell which two devices"),
        ({"network": {"shape": "line"}}, "cam1-cam3", "there is no link between cam1 and cam3"),
    ],
)
def test_a_setting_never_adds_a_link(spec, name, problem):
    with pytest.raises(InputError, match=problem) as raised:
        topologies.check(spec, settings={f"link.{name}.delay_ms": 1})
    assert len(raised.value.errors) == 1


@pytest.mark.parametrize(
    ("changes", "duration_s"),
    [
        ({}, 120),
        ({"duration_s": 0.5}, 0.5),
        ({"duration_s": 7200}, 7200),
        ({"fault": [{"kind": "crash", "device": "a", "at_s": 200, "for_s": 10}]}, 240),
        ({"program": [PING | {"start_s": 100}]}, 130),
    ],
)
def test_the_length_of_a_run_survives_storing(changes, duration_s):
    spec = source_of(CHAIN | changes).read()
    assert parse_spec(to_toml(spec)) == spec
    assert build_plan(build_experiment(spec, "plain")).duration_s == duration_s
    assert topologies.check(CHAIN | changes).duration_s == duration_s


def test_a_fault_after_the_end_is_refused_unless_the_network_stays_up():
    spec = CHAIN | {"duration_s": 5, "fault": [{"kind": "crash", "device": "a", "at_s": 5}]}
    assert source_of(spec).read(unending=True)
    with pytest.raises(InputError, match="after the end of the run"):
        topologies.check(spec)


@pytest.mark.parametrize(
    ("spec", "fabric"),
    [
        (CHAIN, "mininet"),
        ({"program": [PING | {"devices": "cam1"}]}, "mininet"),
        ({"program": [PING | {"devices": "cam1", "figures": {}}]}, "simulation"),
    ],
)
def test_auto_chooses_mininet_for_measured_programs_even_without_root(spec, fabric, monkeypatch):
    monkeypatch.setattr(fabrics, "is_root", lambda: False)
    monkeypatch.setattr(fabrics, "_probe_mininet", lambda _: ("ether", ""))
    assert fabrics.choose_fabric(source_of(spec).read()).fabric == fabric


DUMBBELL = """
from mininet.topo import Topo

class Dumbbell(Topo):
    def build(self, maxq=100):
        left, right = self.addSwitch("s1"), self.addSwitch("s2")
        self.addLink(left, right, bw=1.5, delay="10ms", loss=2, max_queue_size=maxq)
        self.addLink(self.addHost("Sender"), left, bw=1000)
        self.addLink(self.addHost("hub"), right)
"""


@pytest.mark.integration
@pytest.mark.linux
def test_a_mininet_script_keeps_its_names_and_values(tmp_path):
    (tmp_path / "topo.py").write_text(DUMBBELL)
    spec = {"network": {"shape": "plain", "file": f"{tmp_path}/topo.py:Dumbbell,maxq=20"}}

    def bottleneck(network):
        (link,) = (link for link in network.links if {link.a, link.b} == {"s1", "s2"})
        assert link.forward == link.backward
        return (
            link.forward.rate_kbps,
            link.forward.delay_ms,
            link.forward.loss_ratio,
            link.forward.queue_bytes,
        )

    network = plan_of(spec).network
    forwards = {device.name: device.forwards for device in network.devices}
    assert forwards == {"s1": True, "s2": True, "Sender": False, "hub": False}
    assert path(shortest_paths(network), "Sender", "hub") == ["Sender", "s1", "s2", "hub"]
    assert bottleneck(network) == (1500, 10, 0.02, 30_000)
    (tmp_path / "usual.py").write_text(DUMBBELL.replace(", max_queue_size=maxq", ""))
    usual = {"network": {"shape": "plain", "file": f"{tmp_path}/usual.py:Dumbbell"}}
    assert bottleneck(plan_of(usual).network) == (1500, 10, 0.02, 1_500_000)
    changed = plan_of(spec | {"link": [{"between": ["s2", "s1"], "queue_bytes": 3000}]})
    assert bottleneck(changed.network) == (1500, 10, 0.02, 3000)


def test_a_script_is_not_executed_against_the_users_will(tmp_path):
    (tmp_path / "topo.py").write_text("raise SystemExit(1)")
    checked = topologies.check({"network": {"shape": "plain", "file": f"{tmp_path}/topo.py"}}, execute=False)
    assert [code.kind for code in checked.code] == ["mininet-script"]
    assert not checked.network_known


WITH_OPTIONS = """
from argparse import ArgumentParser
from mininet.topo import Topo

parser = ArgumentParser()
parser.add_argument("--bw-net", "-b", type=float, required=True)
parser.add_argument("--dir", required=True)
args = parser.parse_args()

class Pair(Topo):
    def build(self, loss=0):
        self.addLink(self.addHost("h1"), self.addSwitch("s0"), bw=args.bw_net, delay="3ms", loss=loss)
        self.addLink("s0", self.addHost("h2"))
"""


def script_with_options(folder, call):
    (folder / "topo.py").write_text(WITH_OPTIONS)
    return {"network": {"shape": "plain", "file": f"{folder}/topo.py:{call}"}}


@pytest.mark.integration
@pytest.mark.linux
def test_a_topo_gets_its_arguments_and_its_script_a_command_line(tmp_path):
    source = source_of(script_with_options(tmp_path, "Pair,loss=5,-b,2,--dir,x"))
    topology = build_experiment(source.read([("link.h2-s0.queue_bytes", 3000)]), "plain").topology
    shaped, bare = (link.forward for link in topology.network.links)
    assert (shaped.rate_kbps, shaped.delay_ms, shaped.loss_ratio) == (2000, 3, 0.05)
    # A link without values is ideal, as in Mininet, which needs no note.
    assert (bare.rate_kbps, bare.delay_ms, bare.loss_ratio, bare.queue_bytes) == (inf, 0, 0, 3000)
    assert not topology.diagnostics
    with pytest.raises(InputError, match="there is no link between h1 and h2"):
        build_experiment(source.read([("link.h1-h2.queue_bytes", 3000)]), "plain")


@pytest.mark.integration
@pytest.mark.linux
@pytest.mark.parametrize(
    ("call", "advice"),
    [
        ("Pair", "Pair,--bw-net,VALUE,--dir,VALUE"),
        ("Pair,loss=1,--dir,x", "Pair,loss=1,--dir,x,--bw-net,VALUE"),
    ],
)
def test_the_error_lists_the_options_that_a_script_requires(tmp_path, call, advice):
    with pytest.raises(InputError, match=f'"topo.py:{advice}"'):
        topologies.check(script_with_options(tmp_path, call))
