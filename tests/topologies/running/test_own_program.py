"""A user's programs as an architecture: what is refused, and that figures say what the programs did."""

import json
import re
import socket
from collections import Counter

import pytest

import topologies
from topologies.metrics.ledger.analysis import DeliveryAnalysis
from topologies.metrics.records.trace_data import TraceData
from topologies.planning.building import build_experiment
from topologies.planning.commands import with_spec_dir
from topologies.planning.experiment import PORTS
from topologies.planning.plan import build_plan
from topologies.running import fabrics
from topologies.spec.reader import load_spec
from underlay.errors import InputError, Unavailable
from underlay.plan import providers
from underlay.simulation import Simulation

SOURCE = """
import json, os, socket, sys, time
me, udp = socket.gethostname(), socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
print(me, "beside", os.environ["BIRDHOUSE_NEIGHBOURS"], flush=True)
if me == "cam3":
    time.sleep(1000)
for line in sys.stdin:
    seen = json.loads(line)
    if me == "cam2" and seen["sequence"] == 8:
        sys.exit("enough")
    if me == "cam4" and seen["sequence"] % 2:
        continue
    if me == "cam6":
        seen["payload"] = "other"
    if len(line) > 60_000:
        del seen["payload"]
    udp.sendto(json.dumps(seen).encode(), ("sink", 9000))
"""
SINK = """
import json, socket, sys
udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
udp.bind(("", 9000))
print("listening <b>", "cam3:9", "nobody:1", sep="\\n")
while True:
    line = udp.recv(65535).decode()
    seen = json.loads(line)
    print("got", seen["id"], file=sys.stderr)
    print(seen["id"] if seen["sequence"] % 3 and seen["device"] != "cam6" else line)
    print(line)
"""
MISBEHAVING = """
duration_s = 10
warmup_s = 1
deadline_s = 3
architectures = ["mine"]
route_convergence_s = 0
network = { shape = "tree", birdhouses = 7, relays = 1 }
links.radio = { profile = "ethernet-100m" }
link = [{ between = ["cam1", "relay1"], profile = "ethernet-100m", loss_ratio = 0.3 }]
sensor = [{ kind = "temperature", period_s = 0.25 }, { kind = "photograph", period_s = 1, devices = "cam7" }]
fault = [{ at_s = 2, kind = "crash", device = "cam5", for_s = 1 }]
[variant.mine]
of = "program"
options.source = ["python3", "{spec_dir}/source.py"]
options.sink = ["python3", "{spec_dir}/sink.py"]
options.environment = { PYTHONUNBUFFERED = "" }
"""


def spec_with(folder, source='["cat"]', more=""):
    (folder / "tx.py").touch()
    path = folder / "s.toml"
    options = f'{{ source = {source}, sink = ["cat"] }}'
    path.write_text(
        f'architectures = ["mine", "star"]\nvariant.mine = {{ of = "program", options = {options} }}\n{more}'
    )
    return path


@pytest.mark.emulation
@pytest.mark.slow
def test_figures_and_reasons_are_those_of_the_programs(tmp_path):
    for name, text in {"source.py": SOURCE, "sink.py": SINK, "s.toml": MISBEHAVING}.items():
        (tmp_path / name).write_text(text)
    machine = socket.gethostname()
    run = topologies.run(tmp_path / "s.toml", fabric="mininet", out=tmp_path / "out", report=False)
    assert socket.gethostname() == machine
    assert run.manifest.is_own_program
    assert "cam1 beside relay1" in (run.folder / "logs/cam1-source.log").read_text()

    trace = TraceData.of(run.folder)
    logged = set(re.findall(r"got (cam[^6]:\d+)\n", (run.folder / "logs/sink-sink.log").read_text()))
    assert {id_ for id_, at in trace.arrived.items() if at} == logged == set(trace.stored)
    assert run.summary.delivery.expected - run.summary.delivery.undelivered == len(
        logged & {*trace.counted.made}
    )
    assert any(trace.made[id_].kind == "photograph" for id_ in logged)
    assert max(trace.made[id_].t_s for id_ in logged if id_.startswith("cam5")) > 3
    records = map(json.loads, (run.folder / "trace.jsonl").read_text().splitlines())
    assert Counter(record["id"] for record in records if record["event"] == "delivered") == Counter(logged)

    misses = {}
    for miss in DeliveryAnalysis(trace).accounts.misses:
        misses.setdefault(miss.source, set()).add((miss.fate, miss.finding.cause))
    # Inside a program, an observation counts as lost only once a later one has overtaken it.
    assert misses["cam1"] - {("under_way", "air")} == {("lost", "air")}
    assert ("lost", "fault") in misses["cam2"]
    assert misses["cam3"] == {("under_way", "not-read")}
    assert misses["cam4"] - {("under_way", "not-printed")} == {("lost", "not-printed")}
    assert ("never_made", "fault") in misses["cam5"]
    assert misses["cam6"] == {("lost", "altered")}

    checks = run.summary.verdict.checks
    assert (checks["lost"].result, checks["stored_twice"].result) == ("passed", "passed")
    assert checks["died"].sentence == "A process died: source on cam2."
    (ignored,) = (diagnostic for diagnostic in run.diagnostics if diagnostic.code == "output-ignored")
    unreadable, unknown, changed = ignored.message.split("; ")
    assert ("1 line " in unreadable, "2 lines" in unknown, "changed payload" in changed) == (True,) * 3
    traffic = run.summary.traffic
    assert traffic.bytes_per_delivered > 0
    assert (traffic.control_bytes_per_delivered, traffic.transmissions_per_delivered) == (None, None)


@pytest.mark.parametrize(
    ("source", "message"),
    [
        ("[]", "options.source: is missing"),
        ('["python3", "-u", "tx.py"]', "{spec_dir}/tx.py"),
        ('["./tx.py"]', "{spec_dir}/tx.py"),
        ('["python3", "{spec_dir}/other.py"]', "there is no file .*other.py"),
        ('["{spec_dir}/tx.py"]', "not executable"),
        ('["no-such-command"]', "there is no command"),
        ('["python3 tx.py"]', "each word of the command separately"),
    ],
)
def test_check_refuses_a_program_that_cannot_start(source, message, tmp_path):
    with pytest.raises(InputError, match=message):
        topologies.check(spec_with(tmp_path, source))


@pytest.mark.parametrize(
    ("argv", "warned"),
    [
        ('["python3", "tx.py"]', True),
        ('["sh", "-c", "python3 {spec_dir}/other.py | cat"]', True),
        ('["cat", "{spec_dir}/settings.ini"]', True),
        ('["sh", "-c", "python3 \'{spec_dir}/tx.py\' | cat"]', False),
        ('["python3", "{spec_dir}/tx.py", "{dir}/out.py"]', False),
    ],
)
def test_check_warns_of_a_missing_file_of_any_program(argv, warned, tmp_path):
    path = spec_with(tmp_path, more=f'program = [{{ name = "p", devices = "hub", argv = {argv} }}]')
    assert any(note.key == "program[0].argv" for note in topologies.check(path).diagnostics) == warned


def test_programs_are_placed_by_role_and_find_the_specs_folder(tmp_path):
    more = 'program = [{ name = "p", devices = "hub", argv = ["ls", "{spec_dir}"] }]'
    path = spec_with(tmp_path, '["python3", "{spec_dir}/tx.py"]', more)
    spec = load_spec(path, [("variant.mine.options.relay", ["cat"]), ("subscribers", "all")])
    for experiment in (
        build_experiment(spec, "mine", tmp_path),
        build_experiment(with_spec_dir(spec, tmp_path), "mine"),  # as a campaign does
    ):
        devices = build_plan(experiment).devices
        placed = {
            name: {program.name: program.argv for program in plan.programs} for name, plan in devices.items()
        }
        assert placed["cam1"] == {"source": ("python3", f"{tmp_path}/tx.py"), "sink": ("cat",)}
        assert placed["hub"] == {"relay": ("cat",), "p": ("ls", str(tmp_path))}
        assert placed["sink"] == {"sink": ("cat",)}


def test_stopping_the_gateway_leaves_the_sink_program_running(tmp_path):
    spec = load_spec(spec_with(tmp_path), [("storage.kind", "paxos")])
    sink = build_plan(build_experiment(spec, "mine")).devices["sink"]
    assert (providers(["gateway"], sink), providers(["sink"], sink)) == (("nodes",), ("sink",))


def test_the_gateway_keeps_the_port_of_stored_runs():
    assert PORTS["gateway"] == 7007


def test_the_simulation_refuses_programs_but_runs_the_others(tmp_path):
    path = spec_with(tmp_path, more="duration_s = 4\nwarmup_s = 1\ndeadline_s = 1")
    with pytest.raises(InputError, match="cannot run in the simulation"):
        topologies.compare(path, fabric="simulation", out=tmp_path / "both")
    assert not (tmp_path / "both").exists()
    with pytest.raises(InputError, match="cannot run in the simulation"):
        Simulation().run(build_plan(build_experiment(load_spec(path), "mine")), tmp_path)
    star = topologies.run(path, "star", fabric="simulation", out=tmp_path / "star", report=False)
    assert star.summary
    assert not star.manifest.is_own_program


def test_auto_does_not_fall_back_to_the_simulation(tmp_path, monkeypatch):
    def no_mininet(_):
        raise Unavailable("not root")

    monkeypatch.setattr(fabrics, "_probe_mininet", no_mininet)
    spec = load_spec(spec_with(tmp_path))
    with pytest.raises(Unavailable, match="mine runs real programs, which need Mininet: not root"):
        fabrics.choose_fabric(spec, "auto")
    assert fabrics.choose_fabric(spec, "auto", architectures=["star"]).fell_back


def test_a_dilation_that_the_programs_may_ignore_is_warned_of(tmp_path):
    path = spec_with(tmp_path)
    for factor, warned in (("auto", False), (4, True)):
        warnings = topologies.check(path, settings={"fabric.dilation": factor}).diagnostics
        assert any(warning.code == "program-clock" for warning in warnings) == warned
