"""The virtual machine gets the whole source, and none of what the host has built.

Vagrant passes each pattern unchanged to `rsync --exclude`, with the checkout as the root of the transfer. Git
reads `name/` and `/name/` as rsync does: the first is a folder at any depth, the second only at the root.
"""

import json
import re
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]

pytestmark = pytest.mark.needs("git")


def test_every_tracked_file_arrives():
    assert excluded(ROOT, "--cached") == []


def test_what_the_host_built_stays_behind(tmp_path):
    built = [".venv/bin/python", "build/lock/pyvenv.cfg", "runs/garden-1/trace.jsonl"]
    subprocess.run(["git", "init", "--quiet", tmp_path], check=True)
    for name in (*built, "topologies/planning/experiment.py"):
        (tmp_path / name).parent.mkdir(parents=True)
        (tmp_path / name).touch()
    assert excluded(tmp_path, "--others") == built


def excluded(checkout, which):
    (listed,) = re.findall(r"rsync__exclude: (\[.*?\])", (ROOT / "Vagrantfile").read_text(), re.DOTALL)
    patterns = [".vagrant/", *json.loads(listed)]  # Vagrant adds the first
    assert all(re.fullmatch(r"/?[\w.]+/", pattern) for pattern in patterns), (
        "git and rsync may differ on this"
    )
    command = ["git", "ls-files", which, "--ignored", *(f"--exclude={pattern}" for pattern in patterns)]
    return subprocess.check_output(command, cwd=checkout, text=True).splitlines()
