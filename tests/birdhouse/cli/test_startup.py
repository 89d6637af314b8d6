"""What makes the commands start quickly, told without a clock."""

import gc
import os
import subprocess
import sys
from pathlib import Path

import pytest
from typer.main import get_command

from birdhouse.cli.app import app
from birdhouse.cli.commands import build_app
from birdhouse.cli.startup import loading
from tests.topologies.running.small_spec import SPEC
from tools.make_reference import events
from topologies.faults.conditions import UNWATCHABLE

ROOT = Path(__file__).parents[3]
LIBRARIES = {"aiocoap", "asyncio", "distributed", "dns", "duckdb", "fastapi", "jinja2", "matplotlib"}
LIBRARIES |= {"mininet", "networkx", "paho", "pydantic", "rocksdict", "scapy"}
OPTIONAL_PARTS = {"gateway.mapreduce.compute.tasks", "gateway.node", "kv.machine", "topologies.studies"}
OPTIONAL_PARTS |= {"topologies.spec.files.formats", "gateway.tables.parsing.rows"}
NETWORKS = {"topologies.network", "topologies.planning.plan", "underlay.simulation"}
MESSAGE_READER = "gateway.observations.formats.source_reader"
COMMANDS = [
    # The command, and what else it does not need.
    ("check small.toml", {"numpy", "topologies.metrics", "underlay.simulation", MESSAGE_READER}),
    ("run small.toml --fabric simulation --no-report --out run", set()),
    ("why run", NETWORKS | {"topologies.spec.model"}),
]
OWN_PACKAGES = {"birdhouse", "edge", "gateway", "kv", "topologies", "underlay"}
OWN_MODULES_MAX = {"check": 516, "why": 410, "job": 343}
"""About 2 % above today's counts. A module costs about a millisecond."""


def assert_few_own_modules(name, loaded):
    count = sum(module.partition(".")[0] in OWN_PACKAGES for module in loaded)
    advice = "Find the new imports with PYTHONPROFILEIMPORTTIME=1. If it uses them, raise OWN_MODULES_MAX."
    assert 0 < count <= OWN_MODULES_MAX[name], f"`{name}` imports {count} own modules. {advice}"


def modules_loaded_by(command, folder):
    code = "import atexit, sys; atexit.register(lambda: print(*sys.modules)); import birdhouse.cli as cli"
    done = subprocess.run(
        [sys.executable, "-c", f"{code}; cli.main()", *command.split()],
        capture_output=True,
        text=True,
        check=True,
        cwd=folder,
        env=os.environ | {"PYTHONPATH": str(ROOT)},
    )
    return set(done.stdout.splitlines()[-1].split())


@pytest.mark.integration
def test_a_command_imports_only_what_it_needs(tmp_path):
    (tmp_path / "small.toml").write_text(SPEC, encoding="utf-8")
    for command, needless in COMMANDS:
        loaded = modules_loaded_by(command, tmp_path)
        advice = (
            f"Find the new import with `PYTHONPROFILEIMPORTTIME=1 birdhouse {command}`, and move it into the "
            "function that uses it. If the command always needs it, update COMMANDS."
        )
        assert "topologies.formats" in loaded
        assert loaded & (LIBRARIES | OPTIONAL_PARTS | needless) == set(), advice
        name = command.split()[0]
        if name in OWN_MODULES_MAX:
            assert_few_own_modules(name, loaded)


@pytest.mark.integration
def test_a_small_job_imports_neither_the_spec_model_nor_the_store(tmp_path):
    (tmp_path / "day.csv").write_text("time,temperature\n2025-05-01T00:00Z,4\n", encoding="utf-8")
    loaded = modules_loaded_by("job run hourly --input day.csv", tmp_path)
    assert "gateway.mapreduce.compute.tasks" in loaded
    assert loaded & (LIBRARIES - {"asyncio"} | {"topologies.spec.reader", "kv.machine"}) == set()
    assert loaded & {"chardet", "underlay.faults"} == set()
    assert_few_own_modules("job", loaded)


@pytest.mark.integration
def test_a_new_process_knows_every_event_that_can_trigger_a_fault():
    code = "from topologies.faults.conditions import watchable_events; print(*watchable_events())"
    known = subprocess.check_output([sys.executable, "-c", code], text=True, cwd=ROOT).split()
    documented = {event.__struct_config__.tag for event in events._events()}
    assert set(known) == documented - set(UNWATCHABLE), "Add the event's module to `_EVENT_MODULES`."


def test_only_the_named_command_is_built():
    names = list(get_command(app).commands)
    for name in names:
        assert list(get_command(build_app([name, "run"])).commands) == [name]
    for arguments in ([], ["--help"], ["chekc"], ["exec_"]):
        assert list(get_command(build_app(arguments)).commands) == names


@pytest.mark.parametrize("threads", [None, "4"])
def test_loading_leaves_the_collector_and_the_environment_as_they_were(threads, monkeypatch):
    monkeypatch.delenv("OPENBLAS_NUM_THREADS", raising=False)
    if threads:
        monkeypatch.setenv("OPENBLAS_NUM_THREADS", threads)
    with loading():
        assert (gc.isenabled(), os.environ["OPENBLAS_NUM_THREADS"]) == (False, threads or "1")
    assert (gc.isenabled(), os.environ.get("OPENBLAS_NUM_THREADS")) == (True, threads)
