"""Gateways, audits and jobs follow the changes of the store."""

import pytest

from tests.topologies.simulating import simulate

pytestmark = pytest.mark.experiment

SHARDED = {"kind": "sharded", "hosts": 3, "groups": 2}
JOIN = {"kind": "join", "at_s": 8}
REPLACE_FIRST = {"kind": "replace", "host": "store1", "at_s": 8}


def spec_of(storage, changes, **keys):
    return {
        "duration_s": 30,
        "warmup_s": 2,
        "deadline_s": 10,
        "architectures": ["unconfirmed"],
        "network": {"shape": "star", "birdhouses": 3},
        "links": {"radio": {"profile": "ethernet-100m"}},
        "sensor": [{"kind": "temperature", "period_s": 5}],
        "storage": storage,
        "change": changes,
        **keys,
    }


@pytest.mark.parametrize(
    ("storage", "change"),
    [
        pytest.param(SHARDED | {"replicas": 1}, JOIN, id="a group joins that gets no reading"),
        pytest.param(
            {"kind": "paxos", "hosts": 2, "replicas": 1}, REPLACE_FIRST, id="no old replica is left"
        ),
    ],
)
def test_the_audit_and_jobs_read_everything_before_and_after_a_change(storage, change, tmp_path):
    jobs = [{"job": "devices", "at_s": 7}, {"job": "hourly", "at_s": 25}]
    result = simulate(spec_of(storage, [change], job=jobs), tmp_path / "run")
    stored_s = [record["t"] for record in result.trace() if record["event"] == "stored"]
    assert result.summary.verdict.state == "safe"
    assert [job.records for job in result.jobs] == [sum(t_s < 7 for t_s in stored_s), len(stored_s)]
    assert all(job.seconds < 1 for job in result.jobs)


def quiet_run(folder, **keys):
    sensor = [{"kind": "temperature", "period_s": 300}]
    spec = spec_of(SHARDED, [], duration_s=1800, deadline_s=300, sensor=sensor)
    return simulate(spec | keys, folder / "run")


def message_count(result):
    return sum(record["count"] for record in result.trace() if record["event"] == "messages-sent")


def test_changes_and_jobs_are_quick_in_a_quiet_store_and_leave_it_quiet(tmp_path):
    """store1 leads one group and follows in the others. An election would take at least 75 s."""
    changes = [
        {"kind": "replace", "host": "store1", "at_s": 200},
        {"kind": "leave", "group": "g1", "at_s": 310},
        {"kind": "join", "at_s": 420},
        {"kind": "join", "group": "g1", "at_s": 1000},
    ]
    jobs = [{"job": "devices", "at_s": 205}, {"job": "hourly"}]
    result = quiet_run(tmp_path / "changed", change=changes, job=jobs)
    assert result.summary.verdict.state == "safe"
    assert all(change.balance_s < 3 for change in result.summary.changes.each)
    assert all(job.seconds < 1 for job in result.jobs)
    unchanged = quiet_run(tmp_path / "unchanged", storage=SHARDED | {"groups": 3})
    assert message_count(result) < 1.8 * message_count(unchanged)


def test_a_job_calls_resting_workers_again_if_they_were_down(tmp_path):
    crash = {"kind": "crash", "devices": "store*", "at_s": 598, "for_s": 5}
    jobs = [{"job": "devices", "at_s": 400}, {"job": "hourly", "at_s": 600}]
    result = quiet_run(tmp_path, storage={"kind": "paxos", "hosts": 3}, job=jobs, fault=[crash])
    assert [job.state for job in result.jobs] == ["done", "done"]


def test_retention_leaves_a_quiet_store_quiet(tmp_path):
    storage = {"kind": "paxos", "hosts": 3}
    plain = quiet_run(tmp_path / "plain", storage=storage)
    limited = quiet_run(tmp_path / "limited", storage=storage | {"keep_days": 30})
    assert message_count(limited) < 1.4 * message_count(plain)
