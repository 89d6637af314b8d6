"""Planned sleep is a reason for lateness, but no failure. A backoff belongs to the outage that caused it."""

import json

import pytest

import birdhouse

pytestmark = pytest.mark.experiment

ARCHITECTURES = ("star", "caching", "gossip")
SEND_ONCE = """
from birdhouse import Dissemination, Message, Observation

class Data(Message):
    observation: Observation

class Once(Dissemination):
    def on_observation(self, ctx, observation):
        for subscriber in ctx.subscribers:
            ctx.send(subscriber, Data(observation))

    def on_message(self, ctx, sender, message):
        ctx.deliver(message.observation)
"""


def run(folder, architecture, sleep, **keys):
    spec = {
        "duration_s": 1500,
        "deadline_s": 20,
        "architectures": [architecture],
        "network": {"shape": "star", "birdhouses": 2},
        "links": {"radio": {"profile": "wifi-good", "loss_ratio": 0}},
        "sensor": [{"kind": "temperature", "period_s": 60}],
        "device": [{"devices": "cam*", "sleep": sleep}],
    }
    return birdhouse.run(spec | keys, out=folder / "run", fabric="simulation", report=False)


@pytest.mark.parametrize(
    ("architecture", "sleep", "cause"),
    [
        ("star", {"interval_s": 400}, "sleep-schedule"),
        ("caching", {"batch": 7}, "sleep-batch"),
        ("gossip", {"interval_s": 400}, "sleep-schedule"),
        ("unconfirmed", {"batch": 7}, "sleep-batch"),
    ],
)
def test_planned_sleep_is_late_but_available(architecture, sleep, cause, tmp_path):
    summary = run(tmp_path, architecture, sleep).summary
    assert [reason.cause for reason in summary.ledger.reasons] == [cause]
    assert (summary.ledger.availability, summary.ledger.fates.lost, summary.outages) == (1, 0, ())
    assert summary.verdict.checks["unavailable"].sentence == "Nothing was unavailable."


@pytest.mark.parametrize(
    ("device", "afterwards"), [("hub", "the hub was down"), ("cam1", "the memory of cam1 was lost")]
)
def test_a_crash_in_the_last_moment_changes_neither_reason_nor_availability(device, afterwards, tmp_path):
    crash = {"kind": "crash", "device": device, "at_s": 1499.999}
    ledger = run(tmp_path, "star", {"batch": 15}, fault=[crash]).summary.ledger
    (reason,) = ledger.reasons
    assert (ledger.availability, reason.cause, reason.faults) == (1, "sleep-batch", ())
    assert reason.afterwards == afterwards


def test_a_deadline_below_the_time_to_connect_is_blamed_on_waking(tmp_path):
    summary = run(tmp_path, "star", True, deadline_s=0.2).summary
    assert [reason.cause for reason in summary.ledger.reasons] == ["waking"]


@pytest.mark.parametrize("architecture", ARCHITECTURES)
def test_backoff_is_blamed_on_the_outage(architecture, tmp_path):
    crash = {"kind": "crash", "device": "hub", "at_s": 200, "for_s": 700}
    result = run(tmp_path, architecture, {"backoff_max_s": 900}, fault=[crash], duration_s=2200)
    (reason,) = result.summary.ledger.reasons
    assert reason.text == "the hub was down"
    assert reason.after_repair
    assert "device.sleep.backoff_max_s" in reason.keys
    assert result.summary.ledger.availability < 0.7
    assert "gave up, and slept for" in str(result.why(reason.example))


def test_a_run_that_ends_during_a_backoff_is_not_broken(tmp_path):
    crash = {"kind": "crash", "device": "hub", "at_s": 200, "for_s": 1450}
    summary = run(tmp_path, "star", {"backoff_max_s": 9000}, fault=[crash], duration_s=2000).summary
    assert "woke to retry" in summary.verdict.checks["not_recovered"].sentence


@pytest.mark.parametrize("architecture", ["unconfirmed", "once.py"])
@pytest.mark.parametrize("sleep", [{"batch": 6}, {"interval_s": 1800}])
def test_frames_lost_long_after_the_reading_are_found(architecture, sleep, tmp_path, monkeypatch):
    """A reading waits for the connection, and then for the duty cycle."""
    monkeypatch.chdir(tmp_path)
    (tmp_path / "once.py").write_text(SEND_ONCE)
    keys = {
        "links": {},
        "channel": [
            {"name": "air", "profile": "lorawan-sf12", "members": ["hub", "cam*"], "loss_ratio": 0.2}
            | {"elided_bytes": 71}  # One frame for each reading, also under once.py.
        ],
        "sensor": [{"kind": "temperature", "period_s": 300}],
    }
    ledger = run(tmp_path, architecture, sleep, duration_s=14400, deadline_s=3600, **keys).summary.ledger
    assert ledger.fates.lost > 5
    assert {reason.cause for reason in ledger.reasons} <= {"air", "collisions"}


@pytest.mark.parametrize(
    ("architecture", "keys"),
    [
        ("star", {"star": {"queue_bytes": 10_000}}),
        ("caching", {"caching": {"log_bytes": 10_000}}),
        ("gossip", {"gossip": {"memory_bytes": 10_000}}),
    ],
)
def test_a_full_queue_discards_photographs_before_readings(architecture, keys, tmp_path):
    sensors = [
        {"kind": "temperature", "period_s": 60},
        {"kind": "photograph", "period_s": 60, "payload_bytes": 4000},
    ]
    run(tmp_path, architecture, {"interval_s": 600}, sensor=sensors, **keys)
    records = map(json.loads, (tmp_path / "run/trace.jsonl").read_text().splitlines())
    own = [record for record in records if record.get("device") == "cam1"]
    kinds = {record["id"]: record["kind"] for record in own if record["event"] == "generated"}
    assert {kinds[record["id"]] for record in own if record["event"] in ("discarded", "evicted")} == {
        "photograph"
    }
