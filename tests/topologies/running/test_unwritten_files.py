"""The simulation says which destinations write no files."""

import subprocess

import pytest

from tests.topologies.running.live_system import COMMAND

pytestmark = pytest.mark.integration

SPEC = """
duration_s = 10
deadline_s = 2
warmup_s = 1
network = { shape = "grid", birdhouses = 1, relays = 1 }
storage = { kind = "paxos" }
sensor = [{ kind = "temperature", period_s = 1 }]
gateway.route = [{ to = "copy", continue = true }, { to = "store" }]
gateway.destination.copy = { type = "lines", file = "copy.jsonl" }
"""


def test_a_simulated_lines_destination_says_that_it_writes_no_file(tmp_path):
    (tmp_path / "lines.toml").write_text(SPEC)
    command = [*COMMAND, "run", "lines.toml", "-a", "star", "--fabric", "simulation"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=True)
    assert "[files-not-written]" in done.stderr
    assert not list(tmp_path.rglob("copy*.jsonl"))
