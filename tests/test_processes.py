"""A second pytest, started as a script's background job would be, runs tests that use child processes."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.processes import is_alive

pytestmark = pytest.mark.integration

TESTS = """
import signal, subprocess, pathlib, pytest

@pytest.fixture(scope="module")
def server():
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as process:
        yield process

@pytest.mark.parametrize("name", ["INT", "QUIT", "HUP", "TERM"])
def test_signal(name):
    child = subprocess.run(["sh", "-c", f"ulimit -c 0; kill -{name} $$"])
    assert child.returncode == -signal.Signals["SIG" + name]

def test_input():
    assert subprocess.check_output(["cat"]) == b""

def test_that_fails(server):
    child = subprocess.Popen(["sleep", "170"], stdout=subprocess.PIPE)
    orphan = subprocess.check_output("sleep 170 >/dev/null 2>&1 & echo $!", shell=True, text=True)
    pathlib.Path("pids").write_text(f"{child.pid} {orphan}")
    assert False

def test_the_next(server):
    server.stdin.write(b"x")
    assert server.stdout.read(1) == b"x"
"""


def test_children_get_default_signals_and_end_with_a_failed_test(tmp_path):
    (tmp_path / "test_it.py").write_text(TESTS)
    pytest = [sys.executable, "-m", "pytest", "-p", "tests.conftest", "-W", "error", "-q", "test_it.py"]
    process = subprocess.run(
        ["sh", "-c", 'trap "" INT QUIT HUP TERM; exec "$@"', "sh", *pytest],
        cwd=tmp_path,
        env={**os.environ, "PYTHONPATH": str(Path(__file__).parents[1]), "CI": ""},  # needs no marks
        input="typed at the terminal",
        capture_output=True,
        text=True,
        check=False,
    )
    assert "1 failed, 6 passed" in process.stdout, process.stdout + process.stderr
    assert "ResourceWarning" not in process.stdout + process.stderr
    assert [pid for pid in map(int, (tmp_path / "pids").read_text().split()) if is_alive(pid)] == []


def test_a_second_pytest_keeps_its_temporary_files_inside_those_of_the_first(tmp_path, tmp_path_factory):
    (tmp_path / "test_it.py").write_text("def test(tmp_path): print(tmp_path)")
    command = [sys.executable, "-m", "pytest", "--quiet", "--capture=no"]
    folder = subprocess.check_output(command, cwd=tmp_path, text=True).splitlines()[0]
    assert Path(folder).is_relative_to(tmp_path_factory.getbasetemp())
