"""Every run tries the same seeds and examples, unless `--seeds` asks it to explore."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.integration

ROOT = Path(__file__).parents[1]
TESTS = """
import json, os, subprocess, sys
from collections import defaultdict
from pathlib import Path

import pytest
from hypothesis import HealthCheck, given, settings, strategies

if os.environ.get("IMPORT_MORE"):
    import gateway.mapreduce

tried = defaultdict(list)

def teardown_module():
    Path(__file__).with_name("tried.json").write_text(json.dumps(tried))

@pytest.mark.sweep(3)
def test_sweep(seed):
    tried["seeds"].append(seed)

@given(strategies.integers(), strategies.text(), strategies.floats(allow_nan=False))
def test_property(number, text, double):
    tried["examples"].append([number, text, double])

@pytest.mark.parametrize("case", ["first", "second"])
@settings(max_examples=50, deadline=1, suppress_health_check=[HealthCheck.filter_too_much])
@given(strategies.integers())
def test_own_settings(case, number):
    tried[case].append(number)
    assert settings().deadline is None
    assert {HealthCheck.too_slow, HealthCheck.filter_too_much} <= set(settings().suppress_health_check)

def test_surroundings():
    tried["has database"] = settings().database is not None
    tried["hash"] = subprocess.check_output([sys.executable, "-c", "print(hash('a'))"], text=True)
    assert "GITHUB_ACTIONS" not in os.environ

pytestmark = pytest.mark.integration
"""


@pytest.fixture
def tried(tmp_path):
    """Runs `TESTS` with this project's settings, and returns what they were given."""
    (tmp_path / "test_a.py").write_text(TESTS)
    inherited = {name: value for name, value in os.environ.items() if name not in ("CI", "PYTHONHASHSEED")}
    inherited["HYPOTHESIS_STORAGE_DIRECTORY"] = str(tmp_path / "hypothesis")

    def run(*options, **variables):
        command = [sys.executable, "-m", "pytest", "-c", "pyproject.toml", "-p", "tests.conftest"]
        command += ["-p", "no:cacheprovider", f"--rootdir={tmp_path}", *options, tmp_path]
        subprocess.run(command, cwd=ROOT, env=inherited | variables, check=True)
        return json.loads((tmp_path / "tried.json").read_text())

    return run


def test_neither_ci_nor_imported_modules_change_what_is_tried(tried):
    plain = tried()
    assert plain["seeds"] == [0, 1, 2]
    assert [len(plain[name]) for name in ("examples", "first", "second")] == [100, 50, 50]
    assert not plain["has database"]
    assert tried(CI="true", GITHUB_ACTIONS="true", IMPORT_MORE="yes") == plain


def test_each_exploration_tries_something_new_even_in_ci(tried):
    one = tried("--seeds=20", CI="true")
    other = tried("--seeds=20", "-n1", CI="true")
    assert [len(one[name]) for name in ("seeds", "examples", "first", "second")] == [20, 20, 10, 10]
    assert set(one["seeds"]) & set(other["seeds"]) == {0}
    assert one["examples"] != other["examples"]
    assert one["hash"] != other["hash"]
    assert one["has database"]


def test_a_replay_tries_only_its_seed(tried):
    replay = tried("--first-seed=417", "--seeds=1")
    assert replay["seeds"] == [417]
    assert not replay["has database"]
