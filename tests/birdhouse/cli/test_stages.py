"""Commands that can take long tell the display how far they are, and print nothing more if they are quick."""

import pytest

from tests.kv.service.running import write_backup
from tests.launcher import invoke
from tests.topologies.running.small_spec import SPEC
from topologies.running.stage_display import StageDisplay
from underlay.support.stages import Stage


@pytest.fixture
def stages(monkeypatch):
    stages = []
    monkeypatch.setattr(StageDisplay, "update", lambda _, stage: stages.append(stage))
    return stages


def test_a_look_counts_the_lines(stages, tmp_path):
    table = tmp_path / "shed.csv"
    table.write_text("time,temperature\n" + "".join(f"{1_700_000_000 + n},{n % 7}\n" for n in range(30_000)))
    result = invoke(["data", "look", table, "--json"])
    assert (result.exit_code, result.stderr) == (0, "")
    first, second = (stage for stage in stages if stage and stage.name == "reading the rows")
    assert first.done == 0 < second.done < second.total == 30_001
    assert stages[-1] is None  # The line is erased before the output.


@pytest.mark.integration
def test_a_restore_counts_the_bytes_of_the_backup(stages, tmp_path):
    backup = write_backup(tmp_path / "backup", [(b"key", b"value", 0)], "paxos")
    assert invoke(["kv", "restore", backup, "--dir", tmp_path / "store"]).exit_code == 0
    size_bytes = backup.stat().st_size
    assert Stage("restoring the keys", size_bytes, size_bytes) in stages


@pytest.mark.experiment
@pytest.mark.parametrize("command", ["why", "report"])
def test_a_summary_counts_the_bytes_of_the_trace(stages, tmp_path, command):
    spec, run = tmp_path / "small.toml", tmp_path / "run"
    spec.write_text(SPEC)
    invoke(["run", spec, "--fabric", "simulation", "--no-report", "--out", run])
    size_bytes = (run / "trace.jsonl").stat().st_size
    (run / "summary.json").unlink()
    stages.clear()
    assert invoke([command, run]).exit_code == 0
    assert Stage("reading the trace", size_bytes, size_bytes) in stages
