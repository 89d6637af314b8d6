"""A benchmark that lacks a program names it and its package before it measures anything."""

import subprocess
import sys
from pathlib import Path

import pytest

from bench.programs import NEEDS, PACKAGES

pytestmark = pytest.mark.integration

RUN_MODULE = """
import runpy, shutil, sys
shutil.which = lambda *args, **kwargs: None
runpy.run_module(sys.argv.pop(1), run_name="__main__")
"""


def without_programs(*arguments):
    command, root = [sys.executable, "-c", RUN_MODULE, *arguments], Path(__file__).parents[2]
    return subprocess.run(command, cwd=root, env={"PATH": ""}, capture_output=True, text=True, check=False)


@pytest.mark.parametrize("name", NEEDS)
def test_a_benchmark_names_what_it_lacks(name):
    result = without_programs(f"bench.{name}")
    (line,) = result.stderr.splitlines()
    assert result.returncode == 1
    assert all(program in line and PACKAGES[program] in line for program in NEEDS[name])


def test_the_runner_gives_one_install_command_for_all():
    result = without_programs("bench", "ether", "kv_faults")
    assert result.returncode == 1
    assert result.stderr == (
        "skipping ether, kv_faults; not installed: iperf3, redis-benchmark"
        " (sudo apt-get install iperf3 redis-tools)\n"
    )
