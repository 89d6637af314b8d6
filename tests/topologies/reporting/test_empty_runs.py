"""A run in which nothing was due, or whose job never ended, does not pass unnoticed or change the others."""

import pytest

import birdhouse
from birdhouse.cli.experiments.outcome import answer_of
from topologies.reporting.rows import lines

pytestmark = pytest.mark.experiment

SPEC = {
    "duration_s": 14,
    "warmup_s": 2,
    "deadline_s": 2,
    "architectures": ["star"],
    "network": {"shape": "star", "birdhouses": 4},
    "links": {"radio": {"profile": "ideal"}},
    "sensor": [{"kind": "temperature", "period_s": 1}],
}


@pytest.mark.integration
def test_a_setting_in_which_nothing_is_due_leaves_the_answer_of_the_others(tmp_path):
    spec = SPEC | {"fault": [{"at_s": 1, "kind": "crash", "devices": ["cam1", "cam2", "cam3"]}]}
    settings = {"sensor.0.period_s": [1, 10_000]}
    comparison = birdhouse.compare(spec, fabric="simulation", settings=settings, out=tmp_path, report=False)
    assert [run.summary.row["scheduled"] for run in comparison.runs] == [40, 0]
    assert "delivered only 25 % on time" in " ".join(answer_of(comparison))
    shown = [
        line.text("star") for line in lines([run.summary for run in comparison.runs]) if "p50" in line.label
    ]
    assert shown
    assert "∞" not in "".join(shown)


@pytest.mark.parametrize(
    ("devices", "state"), [(["store1", "store2"], "unfinished"), (["sink"], "not submitted")]
)
def test_a_job_that_never_ended_has_a_result_that_says_so(devices, state, tmp_path):
    fault = {"at_s": 5, "kind": "crash", "devices": devices}
    spec = SPEC | {"storage": {"kind": "paxos", "hosts": 3}, "job": [{"job": "hourly"}], "fault": [fault]}
    run = birdhouse.run(spec, fabric="simulation", out=tmp_path)
    assert [(job.name, job.state) for job in run.jobs] == [("hourly", state)]
    assert state in (tmp_path / "report.html").read_text(encoding="utf-8")


@pytest.mark.parametrize(
    ("job", "deadline_s", "misses", "warns"),
    [({}, 60, False, False), ({"at_s": 35}, 60, True, True), ({"at_s": 35}, 2, True, False)],
)
def test_a_job_says_how_much_was_stored_too_late_for_it(job, deadline_s, misses, warns, tmp_path):
    spec = SPEC | {"duration_s": 90, "deadline_s": deadline_s, "storage": {"kind": "paxos", "hosts": 3}}
    spec |= {
        "job": [{"job": "hourly"} | job],
        "fault": [{"at_s": 10, "kind": "crash", "device": "hub", "for_s": 30}],
    }
    run = birdhouse.run(spec, fabric="simulation", out=tmp_path)
    (result,) = run.jobs
    if deadline_s == 60:  # the sensors stop before the job
        assert result.records + result.missed == run.summary.tier.kept
    assert bool(result.missed) == misses
    assert warns == ("ran before" in (tmp_path / "report.html").read_text("utf-8"))


def test_a_swept_key_that_no_run_uses_is_named(tmp_path):
    settings = {"gossip.eager_max": [1, 4], "sensor.0.period_s": [1, 2]}
    comparison = birdhouse.compare(
        SPEC, fabric="simulation", settings=settings, out=tmp_path, report=False, workers=1
    )
    idle = [line for line in answer_of(comparison) if "changed no figure" in line]
    assert idle == ["gossip.eager_max changed no figure; these runs may not use it."]
