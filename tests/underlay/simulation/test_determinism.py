"""Same plan, same seed: the same trace, byte for byte, in any process and under any PYTHONHASHSEED."""

import os
import subprocess
import sys
import weakref
from pathlib import Path

import pytest

from tests.underlay.simulation.eventful import NAMES, RandomActor, eventful_plan
from underlay.errors import RunFailed
from underlay.node import Node
from underlay.simulation import Simulation, every_pair, plan_of
from underlay.tracing.trace import read_trace


def test_no_node_outlives_its_run(tmp_path: Path) -> None:
    references = []

    def make() -> Node:
        node = RandomActor()
        references.append(weakref.ref(node))
        return node

    Simulation().run(
        plan_of({name: {"x": make} for name in NAMES}, every_pair(NAMES), duration_s=1.0), tmp_path
    )
    assert [node() for node in references] == [None] * len(NAMES)


def test_the_same_seed_gives_the_same_trace_and_another_seed_another(tmp_path: Path) -> None:
    traces = []
    for run, seed in enumerate((7, 7, 8)):
        folder = tmp_path / str(run)
        folder.mkdir()
        Simulation().run(eventful_plan(seed), folder)
        traces.append((folder / "trace.jsonl").read_bytes())
    assert len(traces[0]) > 20_000
    assert traces[0] == traces[1] != traces[2]


def test_checking_the_codec_changes_nothing(tmp_path: Path) -> None:
    traces = []
    for check_codec in (False, True):
        Simulation(check_codec=check_codec).run(eventful_plan(7), tmp_path)
        traces.append((tmp_path / "trace.jsonl").read_bytes())
    assert traces[0] == traces[1]


@pytest.mark.integration
def test_the_hash_seed_changes_nothing() -> None:
    script = (
        "import sys, tempfile, pathlib, hashlib\n"
        "from tests.underlay.simulation.eventful import eventful_plan\n"
        "from underlay.simulation import Simulation\n"
        "with tempfile.TemporaryDirectory() as folder:\n"
        "    Simulation().run(eventful_plan(7), pathlib.Path(folder))\n"
        "    print(hashlib.sha256(pathlib.Path(folder, 'trace.jsonl').read_bytes()).hexdigest())\n"
    )
    digests = [
        subprocess.run(
            [sys.executable, "-c", script],
            env={**os.environ, "PYTHONHASHSEED": hash_seed},
            cwd=Path(__file__).parents[3],
            capture_output=True,
            text=True,
            check=True,
        ).stdout
        for hash_seed in ("0", "1", "4242")
    ]
    assert len(digests[0]) == 65
    assert digests[0] == digests[1] == digests[2]


def test_a_trace_begins_and_ends_and_its_times_ascend(tmp_path: Path) -> None:
    Simulation().run(eventful_plan(3), tmp_path)
    records = list(read_trace(tmp_path / "trace.jsonl"))
    assert (records[0]["event"], records[0]["fabric"], records[0]["seed"]) == ("run-started", "simulation", 3)
    assert (records[-1]["event"], records[-1]["t"]) == ("run-ended", 12.0)
    assert [record["t"] for record in records] == sorted(record["t"] for record in records)
    assert {record["event"] for record in records} >= {
        "link-usage", "messages-sent", "node-started", "fault-applied", "routes-changed"
    }  # fmt: skip


def test_a_trace_that_cannot_be_written_fails_the_run(tmp_path: Path) -> None:
    with pytest.raises(RunFailed, match="could not be written"):
        Simulation().run(plan_of({"a": {"x": Node}}), tmp_path / "missing")
