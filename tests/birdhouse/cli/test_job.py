"""`birdhouse job` without a network, including argument errors."""

from __future__ import annotations

import sys
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from threading import Thread

import pytest
from typer.testing import Result

from tests.launcher import invoke

pytestmark = pytest.mark.smoke

JOB = """
from pathlib import Path
from gateway.mapreduce import Job

Path("loaded").touch()
job = Job(lambda record: [(record.device, record.value)], lambda device, values: max(values))
"""
READINGS = "device,kind,t_event,value\ncam1,temperature,1,3.5\ncam1,temperature,2,4.5\n"


@pytest.fixture(autouse=True)
def somewhere_else(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("mine.py").write_text(JOB)
    Path("readings.csv").write_text(READINGS)


def run(*options: str) -> Result:
    return invoke(["job", "run", "mine.py", "--input", "readings.csv", *options])


@pytest.mark.parametrize(
    ("options", "problem"),
    [
        pytest.param(("--format", "parquet"), "--out FILE", id="Parquet on a terminal"),
        pytest.param(
            ("--out", "rows.txt"), "cannot infer the format from .txt", id="a suffix that says nothing"
        ),
        pytest.param(
            ("--out", "rows"), "cannot infer the format from a name without a suffix", id="no suffix"
        ),
        pytest.param(("--out", "nowhere/rows.csv"), "no such folder", id="no folder"),
    ],
)
def test_what_a_result_cannot_become_is_said_first(options: tuple[str, ...], problem: str) -> None:
    """Before the job runs, and before anybody is asked for it."""
    result = run(*options)
    assert (result.exit_code, problem in result.output) == (2, True), result.output
    assert not Path("loaded").exists()
    result = invoke(["job", "result", "j1", "--at", "http://127.0.0.1:9", *options])
    assert (result.exit_code, problem in result.output) == (2, True), result.output


def test_a_scheduler_selects_dask(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "distributed", None)
    assert "Dask is not installed" in run("--scheduler", "unused").output


def test_a_plot_that_cannot_be_drawn_is_refused_before_the_job_runs() -> None:
    result = run("--plot", "rows.gif")
    assert (result.exit_code, "end the name in .svg, .png or .pdf" in result.output) == (2, True), (
        result.output
    )
    assert not Path("loaded").exists()


@pytest.mark.parametrize(
    ("options", "name"),
    [
        pytest.param(("--out", "rows.csv"), "rows.csv", id="CSV by its name"),
        pytest.param(("--out", "rows", "--format", "jsonl"), "rows", id="lines whatever the name"),
        pytest.param(("--out", "rows.parquet"), "rows.parquet", id="Parquet by its name"),
    ],
)
def test_a_result_is_written_into_a_file(options: tuple[str, ...], name: str) -> None:
    result = run(*options)
    assert (result.exit_code, "2 records, 1 row; sha256" in result.stderr) == (0, True)
    assert Path(name).stat().st_size > 0


def test_a_result_is_printed() -> None:
    result = run("--format", "csv")
    assert result.exit_code == 0, result.output
    assert result.stdout == "key,value\ncam1,4.5\n"


@pytest.mark.parametrize(
    ("query", "exit_code", "hint"),
    [
        ('Observations().key("devise")', 2, "no record has the field 'devise' (did you mean 'device'?)"),
        ('Observations().key("device").value("valeu")', 2, "(did you mean 'value'?)"),
        ('Observations("temperatur").key("device")', 0, "kinds such as 'temperature'"),
    ],
)
def test_a_misspelled_name_is_pointed_out(query: str, exit_code: int, hint: str) -> None:
    Path("mine.py").write_text(f"from gateway.mapreduce import *\njob = {query}.aggregate(mean=Mean())")
    result = run("--out", "rows.csv")
    assert (result.exit_code, hint in result.stderr) == (exit_code, True), result.output
    assert Path("rows.csv").exists() == (exit_code == 0)


@pytest.mark.parametrize("side", ["left", "right"])
def test_a_join_names_the_side_that_found_nothing(side: str) -> None:
    result = invoke(["job", "run", "nearest", "--input", "readings.csv", "--set", f"{side}=wind"])
    assert "no record matches kind 'wind'" in result.stderr


def test_a_gateway_on_this_machine_is_not_asked_through_a_proxy(monkeypatch: pytest.MonkeyPatch) -> None:
    """One server plays both: a proxy is asked for a whole URL, a gateway for a path."""
    asked = []

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            asked.append(self.path)
            self.send_error(404)

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        url = f"http://127.0.0.1:{server.server_port}"
        monkeypatch.setenv("http_proxy", url)
        monkeypatch.setenv("no_proxy", "")
        thread = Thread(target=server.handle_request, daemon=True)
        thread.start()
        invoke(["job", "list", "--at", url])
        thread.join()
    assert asked == ["/api/v1/jobs"]
