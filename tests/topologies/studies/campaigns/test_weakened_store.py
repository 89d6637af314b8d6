"""A campaign finds the bug in a store whose leader acknowledges writes without a majority."""

import pytest

import topologies
from kv.paxos import leader

pytestmark = pytest.mark.experiment

SPEC = """
duration_s = 10
warmup_s = 1
deadline_s = 5
route_convergence_s = 0.1
architectures = ["star"]
network = { shape = "star", birdhouses = 1 }
links.radio.profile = "ethernet-100m"
storage = { kind = "paxos", hosts = 3 }
sensor = [{ kind = "temperature", period_s = 0.2 }]
random_fault = [{ kind = "pause", devices = ["cam1", "hub"], mtbf_s = 1, mttr_s = 0.02, to_s = 5 }]
fault = [
    { at_s = 1.5, kind = "slow-disk", device = "store2", factor = 5, for_s = 1 },
    { at_s = 3, kind = "crash", device = "store2", for_s = 1 },
    { at_s = 3, kind = "crash", device = "store3", for_s = 1 },
    { at_s = 3.9, kind = "crash", device = "store1" },
    { at_s = 4, kind = "link-down", between = ["cam1", "hub"], for_s = 0.5 },
]
"""


def test_the_schedule_is_shrunk_to_the_crashes_that_lose_a_write(tmp_path, monkeypatch):
    spec = tmp_path / "store.toml"
    spec.write_text(SPEC)
    options = {"seeds": 6, "workers": 1, "report": False, "shrink": 1}
    assert topologies.campaign(spec, out=tmp_path / "sound", **options).counts["promises_kept"] == 6

    monkeypatch.setattr(leader, "reached_by_majority", max)
    result = topologies.campaign(spec, out=tmp_path / "weak", **options)
    (shrunk,) = result.shrunk
    assert "lost" in result.worst[0].failures
    assert shrunk.faults_before > 8
    # The followers must miss the write. The leader's crash is needed only if they do not depose it anyway.
    left = sorted(f"{fault['kind']} {fault['device']}" for fault in shrunk.faults)
    assert left in (["crash store2", "crash store3"], ["crash store1", "crash store2", "crash store3"])
    replayed = topologies.run(result.folder / shrunk.file, out=tmp_path / "again", report=False)
    assert replayed.summary.verdict.state == "broken"
