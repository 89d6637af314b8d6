"""What makes the commands start quickly, told without a clock."""

import gc
import os
import subprocess
import sys
from pathlib import Path

import pytest
from typer.main import get_command

from birdhouse.cli.app import app
from birdhouse.cli.startup import loading, narrowed
from tests.topologies.running.small_spec import SPEC

ROOT = Path(__file__).parents[3]
LIBRARIES = {"aiocoap", "asyncio", "distributed", "dns", "duckdb", "fastapi", "jinja2", "matplotlib"}
LIBRARIES |= {"mininet", "networkx", "paho", "rocksdict", "scapy"}
JOB_ENGINE = "gateway.mapreduce.compute.tasks"


@pytest.mark.integration
@pytest.mark.parametrize(
    ("command", "needless"),
    [
        ("check small.toml", {*LIBRARIES, JOB_ENGINE, "numpy", "topologies.metrics"}),
        ("run small.toml --fabric simulation --no-report", {*LIBRARIES, JOB_ENGINE}),
    ],
    ids=["check", "run"],
)
@pytest.mark.slow
def test_a_command_imports_nothing_heavy_that_it_does_not_need(command, needless, tmp_path):
    (tmp_path / "small.toml").write_text(SPEC, encoding="utf-8")
    code = "import atexit, sys; atexit.register(lambda: print(*sys.modules)); import birdhouse.cli as cli"
    done = subprocess.run(
        [sys.executable, "-c", f"{code}; cli.main()", *command.split()],
        capture_output=True,
        text=True,
        check=True,
        cwd=tmp_path,
        env=os.environ | {"PYTHONPATH": str(ROOT)},
    )
    loaded = set(done.stdout.splitlines()[-1].split())
    assert "topologies.planning.plan" in loaded
    assert loaded & needless == set()


def test_only_the_named_command_is_built():
    names = list(get_command(app).commands)
    for name in names:
        assert list(get_command(narrowed(app, [name, "run"])).commands) == [name]
    for arguments in ([], ["--help"], ["chekc"], ["exec_"]):
        assert narrowed(app, arguments) is app


@pytest.mark.parametrize("threads", [None, "4"])
def test_loading_leaves_the_collector_and_the_environment_as_they_were(threads, monkeypatch):
    monkeypatch.delenv("OPENBLAS_NUM_THREADS", raising=False)
    if threads:
        monkeypatch.setenv("OPENBLAS_NUM_THREADS", threads)
    with loading():
        assert (gc.isenabled(), os.environ["OPENBLAS_NUM_THREADS"]) == (False, threads or "1")
    assert (gc.isenabled(), os.environ.get("OPENBLAS_NUM_THREADS")) == (True, threads)
