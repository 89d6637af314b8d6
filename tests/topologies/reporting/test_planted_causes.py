"""The headline names the cause that each spec in `planted/` describes in its first line."""

from pathlib import Path

import pytest

import birdhouse
from topologies.reporting.shown_runs import shown_runs
from topologies.reporting.without_sensors import answer_to

pytestmark = pytest.mark.experiment

CAUSES = {
    "broker-stopped": ["broker", "hub"],
    "degraded-uplink": ["hub → sink", "saturated"],
    "empty-battery": ["battery of relay1"],
    "large-batch": ["until a batch was full"],
    "lossy-backhaul": ["lost on the link hub → sink"],
    "one-way-cut": ["cam2 → cam1"],
    "slow-election": ["store1 was down", "elect a leader"],
    "slow-polling": ["Max-Age"],
    "slow-store-disks": ["disks", "slow"],
    "small-outbox": ["hub was down", "overflowed"],
    "small-window": ["window of unacknowledged messages"],
    "split-replicas": ["no majority", "split"],
}
SPECS = sorted(Path(__file__).with_name("planted").glob("*.toml"))


@pytest.mark.parametrize("spec", SPECS, ids=lambda path: path.stem)
def test_the_headline_names_the_planted_cause(spec, tmp_path):
    architecture = birdhouse.load_spec(spec).architectures[0]
    run = birdhouse.run(
        spec, architecture=architecture, fabric="simulation", report=False, out=tmp_path / "run"
    )
    headline = answer_to(shown_runs([run.folder]))[0]
    assert [words for words in CAUSES[spec.stem] if words not in headline] == [], headline
