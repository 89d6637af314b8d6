"""Each test runs in exactly one stage, and does no more than its marks say."""

import json
import os
import re
import subprocess
import sys
from collections import Counter
from pathlib import Path

import pytest

from tests.stages import LONG, SAMPLED, STAGES, beyond_sample
from tools import run_tests

pytestmark = pytest.mark.integration

ROOT = Path(__file__).parents[1]
EXPECTED = {
    "": "short",
    "smoke": "short",
    "linux": "short",
    "integration": "user",
    "slow": "compute",
    "experiment": "compute",
    "experiment integration": "user",
    "integration slow": "user",
    "needs": "user",
    "smoke needs": "user",
    "smoke slow": "user",
    "root": "root",
    "root slow": "root",
    "emulation patient": "root",
    "emulation smoke patient": "root",
    "emulation": "alone",
    "emulation integration slow": "alone",
    "netem": "netem",
}
UNIT_TESTS = """
import os, subprocess
import pytest
import birdhouse
from tests import missing_marks

@pytest.fixture(scope="module")
def program():
    subprocess.run(["true"])

def test_program(program): ...

def test_fork():
    if os.fork() == 0:
        os._exit(0)
    os.wait()

def test_small_experiment(tmp_path):
    spec = {"network": {"shape": "star", "birdhouses": 1}, "sensor": [{"kind": "temperature", "period_s": 5}]}
    birdhouse.run(spec, "star", fabric="simulation", report=False, out=tmp_path / "run")

def test_large_experiment(tmp_path, monkeypatch):
    monkeypatch.setattr(missing_marks, "EVENTS_MAX", 10)
    test_small_experiment(tmp_path)

def test_plain(): ...

@pytest.mark.experiment
def test_marked_experiment(tmp_path, monkeypatch):
    test_large_experiment(tmp_path, monkeypatch)

@pytest.mark.slow
def test_slow():
    subprocess.run(["false"])

@pytest.mark.smoke
def test_smoke():
    subprocess.run(["true"])
"""
CASES = """
import pytest
from hypothesis import given, strategies

@pytest.mark.parametrize("case", [pytest.param("long", marks=pytest.mark.slow), "first", "second"])
def test_table(case): ...

@pytest.mark.sweep(2)
def test_sweep(seed): ...

@given(strategies.none())
def test_property(value): ...

def test_plain(): ...
"""


def run_pytest(folder, *options):
    """The output of pytest with this project's settings, for the tests in another folder."""
    command = [sys.executable, "-m", "pytest", "-c", "pyproject.toml", "-p", "tests.conftest"]
    command += ["-p", "no:cacheprovider", "--quiet", f"--rootdir={folder}", *options, folder]
    environment = os.environ | {"CI": "true"}
    return subprocess.run(
        command, cwd=ROOT, env=environment, capture_output=True, text=True, check=False
    ).stdout


def test_the_marks_decide_the_stage(tmp_path):
    stage_of_file = {}
    for number, (marks, stage) in enumerate(EXPECTED.items()):
        decorators = "".join(f"@pytest.mark.{mark}\n" for mark in marks.split())
        file = tmp_path / f"test_{number}.py"
        file.write_text(f"import pytest\n{decorators}def test(): ...\n")
        stage_of_file[str(file)] = stage
    index = tmp_path / "index.json"
    output = run_pytest(tmp_path, "--collect-only", "--stage=alone", f"--stage-index={index}")
    listed = [(file, stage) for stage, files in json.loads(index.read_text()).items() for file in files]
    assert sorted(listed) == sorted(stage_of_file.items())
    assert f"2/{len(EXPECTED)} tests collected" in output


@pytest.mark.parametrize(
    ("stage", "tests"),
    [
        ("short", ["table[first]", "table[second]", "sweep[seed 0]", "property", "plain"]),
        ("compute", ["table[long]", "sweep[seed 1]"]),
    ],
)
def test_make_test_has_every_case_that_is_not_slow_and_one_seed(tmp_path, stage, tests):
    (tmp_path / "test_a.py").write_text(CASES)
    output = run_pytest(tmp_path, "--collect-only", f"--stage={stage}")
    assert re.findall(r"::test_(.*)", output) == tests


def test_each_prefix_of_the_long_tests_names_a_test():
    for prefix in (*LONG, *SAMPLED):
        file, _, test = prefix.partition("::")
        assert f"def {test.partition('[')[0]}" in (ROOT / file).read_text(encoding="utf-8"), prefix


def test_a_sample_has_a_third_of_each_test_whatever_the_order_of_its_cases():
    table = [f"a.py::test_table[{row}-{column}]" for row in range(10) for column in "xyz"]
    cases = ["a.py::test_plain", "a.py::test_pair[0]", "a.py::test_pair[1]", *table]
    sample = set(cases) - beyond_sample(cases)
    tests = Counter(case.partition("[")[0] for case in sample)
    assert tests == {"a.py::test_plain": 1, "a.py::test_pair": 1, "a.py::test_table": 10}
    assert {case[-2] for case in sample.intersection(table)} == set("xyz")
    assert beyond_sample(cases[::-1]) == beyond_sample(cases)


def test_the_cases_beyond_a_sample_go_to_the_long_stage_with_the_same_privileges(tmp_path):
    file = tmp_path / "tests/parity/test_parity.py"
    file.parent.mkdir(parents=True)
    table = "@pytest.mark.{0}\n@pytest.mark.parametrize('case', range(3))\ndef test_{0}(case): ...\n"
    file.write_text("import pytest\n" + "".join(map(table.format, ("smoke", "slow", "emulation"))))
    expected = {
        "short": ["smoke"] * 3,
        "compute": ["slow"],
        "long": ["slow"] * 2,
        "alone": ["emulation"],
        "long-alone": ["emulation"] * 2,
    }
    for stage, tests in expected.items():
        output = run_pytest(tmp_path, "--collect-only", f"--stage={stage}")
        assert re.findall(r"::test_(\w+)", output) == tests


def test_the_short_stage_imports_no_file_of_integration_tests(tmp_path):
    (tmp_path / "test_a.py").write_text("import pytest, absent\npytestmark = pytest.mark.integration\n")
    (tmp_path / "test_b.py").write_text("def test(): ...\n")
    assert re.search(r"^1 passed in", run_pytest(tmp_path, "--stage=short"), re.MULTILINE)


def test_a_test_fails_if_it_lacks_a_mark(tmp_path):
    (tmp_path / "test_a.py").write_text(UNIT_TESTS)
    output = run_pytest(tmp_path)
    assert re.findall(r"^This test (.*), so it needs the mark `(.*)`", output, re.MULTILINE) == [
        ("runs ['true']", "integration"),
        ("starts a process", "integration"),
        ("simulates more than 10 events", "experiment"),
        ("runs ['false']", "integration"),
    ]
    assert "4 failed, 4 passed" in output


@pytest.mark.needs("make")
def test_ci_runs_every_stage_once_except_long_and_netem():
    (rest,) = re.findall(r"^make test-full STAGES=\"(.*?)\"", (ROOT / ".ci/run").read_text(), re.MULTILINE)
    stages = [*stages_of("test"), *rest.split(), "long", "long-alone"]
    assert stages == stages_of("test-full") == list(run_tests.STAGES)
    assert [*run_tests.STAGES, "netem"] == list(STAGES)


def stages_of(target):
    # In CI, MAKEFLAGS holds the stages of the `make` that started this test.
    environment = os.environ | {"MAKEFLAGS": ""}
    commands = subprocess.check_output(["make", "--dry-run", target], cwd=ROOT, env=environment, text=True)
    return re.search(r"tools\.run_tests (.*)", commands)[1].split()
