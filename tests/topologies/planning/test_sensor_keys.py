"""A sensor's `jitter_s` and `payload_bytes`, from the spec to the summary."""

import pytest

import birdhouse
from tests.topologies.network.radio_runs import room, summary_of
from underlay.errors import InputError
from underlay.tracing.trace import read_trace

pytestmark = pytest.mark.experiment

CROWD = {"network.birdhouses": 20, "sensor.0.period_s": 25}


def silent_sources(folder):
    heard = {
        e["id"].partition(":")[0] for e in read_trace(folder / "run/trace.jsonl") if e["event"] == "delivered"
    }
    return 20 - len(heard)


def test_jitter_locks_nobody_out_and_adds_no_latency(tmp_path):
    exact = summary_of(tmp_path / "exact", CROWD)
    jittered = summary_of(tmp_path / "jittered", CROWD | {"sensor.0.jitter_s": 5})
    assert silent_sources(tmp_path / "exact") > silent_sources(tmp_path / "jittered") == 0
    assert jittered.row["latency_p99_s"] == pytest.approx(exact.row["latency_p99_s"], abs=0.01)
    assert jittered.row["scheduled_ratio"] == jittered.row["delivery_ratio"]


@pytest.mark.parametrize("architecture", ["star", "caching", "gossip", "unconfirmed"])
@pytest.mark.parametrize("size", [1, 5000])
def test_every_architecture_carries_a_payload_of_the_given_size(architecture, size, tmp_path):
    short = {"duration_s": 20, "warmup_s": 5, "deadline_s": 5, "sensor.0.period_s": 5}
    settings = short | {"channel.0.profile": "ideal", "sensor.0.payload_bytes": size}
    assert summary_of(tmp_path, settings, architecture).delivery.ratio == 1
    generated = [row for row in read_trace(tmp_path / "run/trace.jsonl") if row["event"] == "generated"]
    assert {record["size_bytes"] - size for record in generated} <= {40, 41}


@pytest.mark.parametrize(
    ("sensor", "message"),
    [
        ({"jitter_s": 51}, "jitter_s: 51 s is longer than the period"),
        ({"kind": "motion", "jitter_s": 1}, "jitter_s: motion has irregular times"),
        ({"kind": "photograph", "pictures": "huge", "payload_bytes": 9}, "payload_bytes: would replace"),
        ({"payload_bytes": 0}, "payload_bytes: expected a whole number >= 1"),
    ],
)
def test_keys_that_contradict_each_other_are_refused(sensor, message, tmp_path):
    with pytest.raises(InputError, match=message):
        birdhouse.check(room(tmp_path), settings={f"sensor.0.{key}": value for key, value in sensor.items()})


@pytest.mark.parametrize(
    ("settings", "code", "reported"),
    [
        ({}, "sensor-lockstep", True),
        ({"sensor.0.jitter_s": 1}, "sensor-lockstep", False),
        ({"sensor.0.payload_bytes": 9000}, "link-overloaded", True),
        ({"sensor.0.payload_bytes": 9}, "link-overloaded", False),
    ],
)
def test_check_reports(settings, code, reported, tmp_path):
    diagnostics = birdhouse.check(room(tmp_path), settings=settings).diagnostics
    assert (code in [diagnostic.code for diagnostic in diagnostics]) == reported
