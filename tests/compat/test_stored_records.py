"""The records and small files of the releases since 0.5.0 keep their meaning."""

import json
from functools import partial

import pytest

from gateway.cluster.stamp import STAMP, read_levels
from gateway.observations.readings import GAP_PAYLOAD
from gateway.storage.retention import limit_record
from kv.integrity import dispute, provenance, quarantine, start_report
from kv.integrity.tenure import Tenure
from kv.machine import KeyValueMachine
from kv.state.records import Records
from tests.compat import paused_store
from tests.compat.interface import RELEASED
from tests.compat.small_records import BASELINE, FILE, GENERATION, LIMITS, MARK, UNIX_S, VIEW, context_of
from tests.compat.wrong_dates import digest_of_replays
from topologies.explaining.stored_observations import stored_observations


@pytest.mark.parametrize(
    "release", ["655defdc", "bbeac72e", "dbc936d1", "3a1bec65", "31dee8a8", "e00c6254", "2460824e"]
)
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


def test_logs_with_wrong_dates_replay_as_in_0_6_0():
    assert digest_of_replays() == "0f91f827dc66d475"  # computed by that release


@pytest.mark.parametrize(("first", "lives_s"), [("@FINAL", [-2, 10_000]), ("@tick", [100, 20_000])])
def test_a_slot_from_0_6_0_gets_its_pause_back_only_before_the_upgrade(first, lives_s):
    """That release sent these records for keys of 100 s and 20,000 s, after a pause of 10,000 s."""
    sent = {
        "733c8764": "9402ce00989680ce05265c0000",
        "733c876b61": "01940300c001",
        "733c876b7b617d62": "019402ce013130e8c4013100",
        "733c876f610000000000000001": "019401ce00018a88c4013100",
        "733c877a61": "019401ce00018a88c4013100",
    }
    machine = KeyValueMachine()
    execute = partial(paused_store.execute, machine, time_s=10_001)
    execute(first)
    machine.install([(bytes.fromhex(key), bytes.fromhex(value)) for key, value in sent.items()], revision=3)
    for command in ["@LEAD 10000000"] + ["@tick"] * 5:
        execute(command)
    assert [execute("TTL a"), execute("TTL {a}b")] == lives_s


@pytest.mark.parametrize("is_upgraded", [True, False])
@pytest.mark.parametrize("release", ["bbeac72e", "dbc936d1", "3a1bec65", "31dee8a8", "e00c6254", "2460824e"])
def test_a_key_that_was_set_aside_returns_only_before_the_upgrade(release, is_upgraded):
    records = Records()
    for key, value in json.loads((RELEASED / release / paused_store.FILE).read_text()).items():
        records.put(bytes.fromhex(key), bytes.fromhex(value))
    machine = KeyValueMachine()
    machine.open(records)
    execute = partial(paused_store.execute, machine, time_s=paused_store.START_S + paused_store.PAUSE_S)
    assert (execute("GET lease"), execute("GET later")) == (None, b"1")
    if is_upgraded:
        execute("@FINAL")
    execute(f"@LEAD {paused_store.PAUSE_S * 1000}")
    for _ in range(5):
        execute("@tick")
    assert execute("TTL lease") == (-2 if is_upgraded else paused_store.LIFE_S)
    for hour in range(26):
        execute("@tick", time_s=paused_store.START_S + paused_store.PAUSE_S + hour * 3600)
    assert not list(records.scan(b"z"))


@pytest.mark.integration
@pytest.mark.parametrize(
    ("release", "version"),
    [
        ("655defdc", 3),
        ("bbeac72e", 4),
        ("dbc936d1", 5),
        ("3a1bec65", 5),
        ("31dee8a8", 5),
        ("e00c6254", 5),
        ("2460824e", 5),
    ],
)
def test_a_stamp_gives_the_feature_levels_of_its_hosts(stored, release, version):
    stamps = stored(f"{release}/packed").rglob(STAMP)
    (stamp,) = (file for file in stamps if json.loads(file.read_text())["version"] == version)
    assert set(read_levels(stamp.parent).hosts.values()) == {version}


@pytest.mark.integration
def test_a_runs_observations_are_generated_again_from_its_sensors(stored):
    assert len(list(stored_observations(stored("655defdc/walk")))) == 24
