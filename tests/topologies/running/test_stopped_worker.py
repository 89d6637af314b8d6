"""On Mininet, a worker stops and starts while the other nodes of its device go on."""

import pytest

import topologies
from tests.topologies.job_lanes import assert_lanes_have_the_counts
from topologies.metrics.records.job_attempts import read_histories

pytestmark = [pytest.mark.emulation, pytest.mark.patient]

SPEC = {
    "duration_s": 24,
    "warmup_s": 2,
    "deadline_s": 3,
    "architectures": ["star"],
    "network": {"shape": "star", "birdhouses": 2, "relays": 0},
    "sensor": [{"kind": "temperature", "period_s": 1}],
    "storage": {"kind": "paxos", "hosts": 3},
    "job": [{"job": "count", "at_s": 6}],
    "fault": [
        {"kind": "stop-service", "service": "worker", "devices": "store*", "for_s": 3}
        | {"when": {"event": "attempt-began"}}
    ],
}


def test_the_job_waits_for_its_stopped_workers(tmp_path):
    run = topologies.run(SPEC, fabric="mininet", out=tmp_path, report=False)
    assert run.jobs[0].state == "done"
    assert_lanes_have_the_counts(run)
    (job,) = read_histories(tmp_path)
    assert job.end_s > min(outage.end_s for outage in run.summary.outages)
    assert sum(cost.repeated_tasks for cost in run.summary.fault_costs) > 0
    started = [r for r in run.trace() if r["event"] == "node-started" and r["t"] > job.start_s]
    assert sorted((r["device"], r["node"]) for r in started) == [(f"store{n}", "work") for n in (1, 2, 3)]
    assert run.summary.health.ended_processes == ()
