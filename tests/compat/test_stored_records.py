"""The records and small files of releases 0.5.0 and 0.6.0 keep their meaning."""

import json
from functools import partial

import pytest

from gateway.cluster.stamp import STAMP, read_levels
from gateway.observations.readings import GAP_PAYLOAD
from gateway.storage.retention import limit_record
from kv.features import Level
from kv.integrity import dispute, provenance, quarantine, start_report
from kv.integrity.tenure import Tenure
from kv.machine import KeyValueMachine
from kv.state.records import Records
from tests.compat import paused_store
from tests.compat.interface import RELEASED
from tests.compat.small_records import BASELINE, FILE, GENERATION, LIMITS, MARK, UNIX_S, VIEW, context_of
from topologies.running.stored_observations import stored_observations


@pytest.mark.parametrize("release", ["655defdc", "bbeac72e"])
def test_gap_limit_and_integrity_records_are_read(release):
    recorded = json.loads((RELEASED / release / FILE).read_text())
    values = {key.encode(): bytes.fromhex(value) for key, value in recorded.items()}
    assert values[b"gap"] == GAP_PAYLOAD
    assert limit_record.decode(values[limit_record.KEY]) == LIMITS
    ctx = context_of(values)
    assert quarantine.read_mark(ctx) == MARK
    assert not provenance.is_copy(ctx, GENERATION)
    assert dispute.disputed_unix_s(ctx) == UNIX_S
    assert start_report.read_baseline(ctx) == BASELINE
    assert Tenure(ctx, replica=None).last_view == VIEW


def test_a_key_that_was_set_aside_returns_when_the_date_is_corrected():
    records = Records()
    for key, value in json.loads((RELEASED / "bbeac72e" / paused_store.FILE).read_text()).items():
        records.put(bytes.fromhex(key), bytes.fromhex(value))
    machine = KeyValueMachine()
    machine.open(records)
    execute = partial(paused_store.execute, machine, time_s=paused_store.START_S + paused_store.PAUSE_S)
    assert (execute("GET lease"), execute("GET later")) == (None, b"1")
    execute(f"@LEAD {paused_store.PAUSE_S * 1000}")
    while machine.is_refunding:
        execute("@tick")
    assert (execute("GET lease"), execute("TTL lease")) == (b"held", paused_store.LIFE_S)


@pytest.mark.integration
@pytest.mark.parametrize(
    ("release", "version", "level"), [("655defdc", 3, Level.ANNOUNCED), ("bbeac72e", 4, Level.STEADY_TIME)]
)
def test_a_stamp_gives_its_feature_level(stored, release, version, level):
    stamps = stored(f"{release}/packed").rglob(STAMP)
    (stamp,) = (file for file in stamps if json.loads(file.read_text())["version"] == version)
    assert read_levels(stamp.parent).in_use == level


@pytest.mark.integration
def test_a_runs_observations_are_generated_again_from_its_sensors(stored):
    assert len(list(stored_observations(stored("655defdc/walk")))) == 24
