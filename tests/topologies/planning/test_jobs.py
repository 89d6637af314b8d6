"""Jobs in experiments, on the storage hosts and aggregated in the network."""

from __future__ import annotations

from pathlib import Path

import pytest

import topologies
from tests.topologies.simulating import simulate
from topologies.job_results import JobResult, read_jobs
from topologies.planning.building import build_experiment
from topologies.running.fabrics import choose_fabric
from topologies.running.runner import draw_jobs, run_experiment, write_page
from topologies.spec.reader import parse_spec
from underlay.errors import InputError

pytestmark = pytest.mark.smoke

SPEC = """
name = "jobs"
duration_s = 40
warmup_s = 2
deadline_s = 8
replay_speed = 3600
route_convergence_s = 2

[network]
shape = "grid"
birdhouses = 6
relays = 2

[storage]
kind = "sharded"
hosts = 3

[[sensor]]
kind = "temperature"
period_s = 0.5

[[sensor]]
kind = "motion"
period_s = 1.0

[[job]]
job = "hourly"
on_the_way = true
epoch_s = 4
parameters = { window = "6h" }
"""
FAULTS = """
[[fault]]
at_s = 10
kind = "crash"
device = "relay1"
for_s = 6

[[fault]]
at_s = 14
kind = "crash"
device = "cam3"
for_s = 4

[[fault]]
at_s = 20
kind = "crash"
device = "hub"
for_s = 3

[[fault]]
at_s = 26
kind = "crash"
device = "store1"
for_s = 4
"""


TWICE = """
[[job]]
job = "hourly"
parameters = { kind = "motion" }
"""


def test_which_of_two_jobs_of_one_name_was_combined_is_told_by_its_parameters(tmp_path: Path) -> None:
    temperatures, motions = sorted(
        run_all(tmp_path, SPEC.replace('"sharded"', '"none"').replace("hosts = 3", "") + TWICE, "star"),
        key=lambda job: job.table.rows[0][1] == "motion",
    )
    assert temperatures.name == motions.name
    assert temperatures.on_the_way is not None
    assert temperatures.on_the_way.digest == temperatures.rows_digest
    assert motions.records > 0
    assert motions.on_the_way is None


def run(tmp_path: Path, text: str, architecture: str = "gossip") -> JobResult:
    (job,) = run_all(tmp_path, text, architecture)
    draw_jobs([tmp_path / architecture])
    write_page([tmp_path / architecture], tmp_path / architecture / "report.html")
    return job


def run_all(tmp_path: Path, text: str, architecture: str = "gossip") -> tuple[JobResult, ...]:
    experiment = build_experiment(parse_spec(text), architecture)
    folder = tmp_path / architecture
    folder.mkdir()
    run_experiment(experiment, choose_fabric(experiment.spec, "simulation"), folder)
    return read_jobs(folder)


@pytest.mark.timeout(120)
@pytest.mark.parametrize("faults", ["", FAULTS], ids=["all is well", "devices crash"])
@pytest.mark.slow
def test_in_network_aggregation_agrees_with_the_storage_hosts(tmp_path: Path, faults: str) -> None:
    """The job waits for the repair of the last lost broadcasts."""
    job = run(tmp_path, SPEC + "at_s = 39\n" + faults)
    assert job.state == "done"
    assert job.local_maps == job.maps
    way = job.on_the_way
    assert way is not None
    assert way.records == job.records > 200
    assert way.digest == job.rows_digest
    assert way.hop_bytes < way.raw_hop_bytes / 2
    assert way.predicted_ratio < way.ratio
    folder = tmp_path / "gossip"
    assert (folder / "job-hourly.csv").read_text().startswith("device,kind,window,n,mean,min,max")
    assert (folder / "job-hourly.svg").stat().st_size > 5000
    page = (folder / "report.html").read_text()
    assert "<h2>Job: hourly" in page


def run_on_a_channel(tmp_path, profile, **keys):
    spec = {
        "duration_s": 9900,
        "deadline_s": 1800,
        "network": {"shape": "star", "birdhouses": 3},
        "links": {"radio": {"profile": profile, "shared": True, "loss_ratio": 0}},
        "sensor": [{"kind": "temperature", "period_s": 600, "jitter_s": 300}],
        "storage": {"kind": "primary-backup", "hosts": 3},
        "job": [{"job": "hourly", "on_the_way": True, "epoch_s": 1200}],
    }
    out = tmp_path / "out"
    return topologies.run(spec | keys, "unconfirmed", fabric="simulation", out=out, report=False).summary


def test_in_network_aggregation_does_not_flood_a_slow_channel(tmp_path):
    summary = run_on_a_channel(tmp_path, "lora-sf7")
    assert summary.row["queue_dropped"] == 0
    assert {"Partial", "PartialKept"} <= set(summary.traffic.messages)
    assert summary.row["combined_covered_ratio"] == 1
    assert summary.verdict.state == "safe"


def test_an_incomplete_result_in_the_network_degrades_the_run(tmp_path):
    """The camera's last readings reach the store, but it fails before it sends their batch."""
    crash = {"kind": "crash", "device": "cam1", "at_s": 7201}
    summary = run_on_a_channel(tmp_path, "wifi-good", fault=[crash])
    assert summary.row["delivery_ratio"] == 1
    assert "job_incomplete" in summary.verdict.named("degraded")


@pytest.mark.parametrize(
    ("change", "problem"),
    [
        pytest.param(
            ('"hourly"', '"hourli"'), "job[0].job: there is no ready-made job 'hourli'", id="no such job"
        ),
        pytest.param(('"hourly"', '"nosuch.py"'), "job[0].job: cannot read nosuch.py", id="no such file"),
        pytest.param(('window = "6h"', 'windw = "6h"'), "did you mean 'window'?", id="no such parameter"),
        pytest.param(('"hourly"', '"age"'), "it takes no parameters", id="no parameters"),
        pytest.param(
            ('job = "hourly"', 'job = "hourly"\nat_s = 99'), "is after the end of the run", id="too late"
        ),
        pytest.param(
            (
                'shape = "grid"\nbirdhouses = 6\nrelays = 2',
                'shape = "star"\n[[device]]\ndevices = "cam1"\nsleep = true',
            ),
            "cam1 cannot sleep, because job[0].on_the_way needs",
            id="a sleeper",
        ),
        pytest.param(('{ window = "6h" }', '{ window = "6x" }'), "invalid duration '6x'", id="no duration"),
        pytest.param(('"hourly"', '"join"'), "there is no parameter 'window'", id="another's parameter"),
        pytest.param(
            (
                "on_the_way = true",
                'on_the_way = true\n\n[[job]]\njob = "gaps"\n\n[[job]]\njob = "hourly"\non_the_way = true',
            ),
            "job[2].on_the_way: job[0] already sets on_the_way",
            id="two on the way",
        ),
    ],
)
def test_an_invalid_job_is_rejected_before_anything_runs(change: tuple[str, str], problem: str) -> None:
    with pytest.raises(InputError) as raised:
        build_experiment(parse_spec(SPEC.replace(*change)), "star")
    assert problem in str(raised.value)


def test_only_plain_aggregates_are_combined_on_the_way() -> None:
    text = SPEC.replace('job = "hourly"', 'job = "join"').replace('parameters = { window = "6h" }', "")
    with pytest.raises(InputError, match="in-network aggregation needs aggregate"):
        build_experiment(parse_spec(text), "star")


BOTH_FABRICS = """
name = "both"
duration_s = 21
deadline_s = 4
cooldown_s = 9
replay_speed = 3600
architectures = ["star"]

[network]
shape = "grid"
birdhouses = 4
relays = 1

[links.radio]
loss_ratio = 0.0  # a burst of losses, elsewhere on each fabric, keeps a batch for longer than the run

[storage]
kind = "sharded"
hosts = 3
groups = 2

[[sensor]]
kind = "temperature"
period_s = 0.5

[[job]]
job = "percentiles"
on_the_way = true
epoch_s = 2
"""


@pytest.mark.emulation
@pytest.mark.patient
@pytest.mark.timeout(120)
@pytest.mark.slow
def test_a_job_says_the_same_of_a_run_on_mininet_and_of_its_simulation(tmp_path: Path) -> None:
    spec = tmp_path / "both.toml"
    spec.write_text(BOTH_FABRICS)
    jobs: list[JobResult] = []
    for fabric in ("simulation", "mininet"):
        result = topologies.run(spec, fabric=fabric, settings={"fabric.dilation": 1}, out=tmp_path / fabric)
        jobs += read_jobs(result.folder)
        assert result.verdict.named("broken") == ()
        assert result.verdict.checks["out_of_order"].result == "passed"
    simulated, emulated = jobs
    assert emulated.state == simulated.state == "done"
    assert emulated.records == simulated.records > 70
    assert emulated.table == simulated.table
    assert emulated.digest == simulated.digest != ""
    assert emulated.on_the_way is not None
    assert simulated.on_the_way is not None
    assert emulated.on_the_way.digest == simulated.on_the_way.digest == simulated.rows_digest


def test_without_a_storage_tier_jobs_read_the_disk_of_the_sink(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The sink restarts between two jobs. The pictures fill several pages."""
    monkeypatch.setattr("edge.sink.WHOLE_BYTES_MAX", 0)
    spec = {
        "duration_s": 20,
        "warmup_s": 1,
        "deadline_s": 8,
        "cooldown_s": 13,
        "architectures": ["star"],
        "network": {"shape": "star", "birdhouses": 2},
        "links": {"radio": {"profile": "ethernet-100m"}},
        "sensor": [
            {"kind": "temperature", "period_s": 1},
            {"kind": "photograph", "period_s": 6, "payload_bytes": 200_000},
        ],
        "job": [{"job": "age", "at_s": 3}, {"job": "devices"}, {"job": "hourly", "on_the_way": True}],
        "fault": [{"kind": "crash", "device": "sink", "at_s": 5, "for_s": 1}],
    }
    result = simulate(spec, tmp_path / "run")
    jobs = {job.name: job for job in result.jobs}
    sizes = [record["size_bytes"] for record in result.trace() if record["event"] == "generated"]
    assert result.summary.verdict.state == "safe", result.verdict.sentence
    assert (jobs["devices"].records, jobs["devices"].read_far_bytes) == (len(sizes), 0)
    assert jobs["devices"].read_bytes >= sum(sizes)
    assert jobs["hourly"].on_the_way.digest == jobs["hourly"].rows_digest
