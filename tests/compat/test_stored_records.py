"""The records and small files of release 0.5.0 keep their meaning."""

import json

import pytest

from gateway.cluster.stamp import STAMP, read_levels
from gateway.observations.readings import GAP_PAYLOAD
from gateway.storage.retention import limit_record
from kv.features import Level
from kv.integrity import dispute, provenance, quarantine, start_report
from kv.integrity.tenure import Tenure
from tests.compat.interface import RELEASED
from tests.compat.small_records import BASELINE, FILE, GENERATION, LIMITS, MARK, UNIX_S, VIEW, context_of
from topologies.running.stored_observations import stored_observations


def test_gap_limit_and_integrity_records_are_read():
    recorded = json.loads((RELEASED / "655defdc" / FILE).read_text())
    values = {key.encode(): bytes.fromhex(value) for key, value in recorded.items()}
    assert values[b"gap"] == GAP_PAYLOAD
    assert limit_record.decode(values[limit_record.KEY]) == LIMITS
    ctx = context_of(values)
    assert quarantine.read_mark(ctx) == MARK
    assert not provenance.is_copy(ctx, GENERATION)
    assert dispute.disputed_unix_s(ctx) == UNIX_S
    assert start_report.read_baseline(ctx) == BASELINE
    assert Tenure(ctx, replica=None).last_view == VIEW


@pytest.mark.integration
def test_a_stamp_of_version_3_gives_its_feature_level(stored):
    stamps = stored("655defdc/packed").rglob(STAMP)
    (stamp,) = (file for file in stamps if json.loads(file.read_text())["version"] == 3)
    assert read_levels(stamp.parent).in_use == Level.ANNOUNCED


@pytest.mark.integration
def test_a_runs_observations_are_generated_again_from_its_sensors(stored):
    assert len(list(stored_observations(stored("655defdc/walk")))) == 24
