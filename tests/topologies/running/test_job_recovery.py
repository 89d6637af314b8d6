"""A spec's job is done only when its rows are saved, has time to recover, and warns like `job run`."""

import json

import pytest
import tomli_w

import topologies
from topologies.checks.diagnose import diagnose
from topologies.planning.building import build_experiment
from topologies.reporting.diagnostics import diagnostics_of
from topologies.reporting.shown_runs import shown_runs
from topologies.spec.reader import parse_spec, to_toml

pytestmark = pytest.mark.experiment

UNTIMED = {
    "deadline_s": 2,
    "architectures": ["star"],
    "network": {"shape": "star", "birdhouses": 3},
    "links": {"radio": {"profile": "wifi-good"}, "storage": {"delay_ms": 5}},
    "sensor": [{"kind": "temperature", "period_s": 1}],
    "job": [{"job": "hourly"}],
}
SHORT = UNTIMED | {"duration_s": 20}
SHARDED = SHORT | {"storage": {"kind": "sharded", "hosts": 3, "groups": 2}}
HUMIDITY = SHORT | {"sensor": [{"kind": "humidity", "period_s": 1}]}


def simulate(spec, folder):
    return topologies.run(spec, fabric="simulation", out=folder, report=False)


def crash(devices, event, **keys):
    return {"fault": [{"kind": "crash", "devices": devices, "when": {"event": event}, **keys}]}


def saved(run):
    return (run.folder / "job-hourly.csv").read_text()


def test_a_killed_worker_does_not_change_the_file(tmp_path):
    healthy = simulate(SHARDED, tmp_path / "healthy")
    run = simulate(SHARDED | crash("store2", "attempt-ended"), tmp_path / "crash")
    assert saved(run) == saved(healthy)
    assert healthy.jobs[0].outcome == "6 rows from 33 records."
    # The worker's map and reduce tasks, and a backup for the reducer that waited for its output.
    assert run.jobs[0].outcome == "6 rows from 33 records; 3 tasks ran again."


def test_a_fault_at_the_start_of_an_attempt_hits_its_worker_and_explains_all_stalls(tmp_path):
    spec = SHARDED | {
        "warmup_s": 3,
        "job": [{"job": "hourly", "at_s": 10}],
        "fault": [{"kind": "crash", "when": {"event": "attempt-began"}}],
    }
    run = simulate(spec, tmp_path)
    worker = next(record["worker"] for record in run.trace() if record["event"] == "attempt-began")
    assert [outage.subject for outage in run.summary.outages] == [worker]
    assert run.jobs[0].repeated_tasks
    # The gateway writes to the dead leader only after the election, and after a write to the other group.
    election, search = (event for event in run.why().events if "storage stalled" in event)
    assert f"{worker} was down, so the remaining replicas" in election
    assert f"{worker} was down, so clients had to find another replica" in search


@pytest.mark.parametrize(("keys", "advice"), [({}, "for_s"), ({"for_s": 60}, "duration_s")])
def test_more_time_is_advised_only_if_the_sink_returns(keys, advice, tmp_path):
    run = simulate(SHARDED | crash("sink", "attempt-began", **keys), tmp_path)
    (warning,) = (item for item in diagnostics_of(shown_runs([run.folder])) if item.code == "job-unfinished")
    assert [key for key in ("for_s", "duration_s") if key in warning.hint] == [advice]


def test_a_job_whose_rows_were_not_read_back_is_unfinished(tmp_path):
    run = simulate(SHARDED | crash("store*", "job-ended"), tmp_path)
    (stored,) = json.loads((tmp_path / "jobs.json").read_text())
    assert (stored["state"], stored["rows"]) == ("unfinished", 0)
    assert "job_incomplete" in run.verdict.causes
    assert not (tmp_path / "job-hourly.csv").exists()

    # Release 0.5.0 stored such a job as done.
    (tmp_path / "jobs.json").write_text(json.dumps([stored | {"state": "done", "rows": 6}]))
    (tmp_path / "summary.json").unlink()
    old = topologies.Run(tmp_path)
    assert old.jobs[0].state == "unfinished"
    assert "job_incomplete" in old.verdict.causes


@pytest.mark.parametrize(("devices", "for_s"), [("sink", 2), ("store*", 35)])
def test_an_interrupted_read_back_is_repeated(devices, for_s, tmp_path):
    spec = SHARDED | {"duration_s": 22 + for_s, "cooldown_s": 12 + for_s, "route_convergence_s": 0}
    run = simulate(spec | crash(devices, "job-ended", for_s=for_s, delay_s=0.004), tmp_path)
    assert len(saved(run).splitlines()) == 1 + 6


def test_the_default_length_allows_for_a_fault_that_the_job_triggers():
    def parsed(keys):
        return parse_spec(tomli_w.dumps(UNTIMED | keys))

    fault = crash("sink", "attempt-ended", for_s=30, delay_s=1)
    healthy, spec = parsed({}), parsed(fault)
    assert spec.counted_s == healthy.counted_s
    usual_s = healthy.duration_s - healthy.submitted_s(healthy.job[0])
    assert spec.duration_s - spec.submitted_s(spec.job[0]) >= usual_s + 31
    assert parse_spec(to_toml(spec)) == spec


def test_a_job_recovers_after_the_stated_duration_and_leaves_a_late_fault_in_the_window(tmp_path):
    fault = {"kind": "crash", "device": "cam1", "at_s": 42, "for_s": 5}
    run = simulate(UNTIMED | {"duration_s": 60, "deadline_s": 5, "fault": [fault]}, tmp_path / "first")
    assert (run.manifest.warmup_s, run.manifest.stop_s, run.manifest.duration_s) == (5, 50, 70)
    assert run.summary.ledger.fates.never_made == 5
    stored = topologies.load_spec(run.folder / "spec.toml")
    assert (stored.duration_s, stored.cooldown_s) == (60, None)
    assert list(simulate(stored, tmp_path / "again").trace()) == list(run.trace())


@pytest.mark.parametrize("duration_s", [9, 20, 200])
@pytest.mark.parametrize("deadline_s", [1, 3.3])
def test_a_job_gets_overtime_and_leaves_the_window_as_it_is(duration_s, deadline_s):
    text = tomli_w.dumps(UNTIMED | {"duration_s": duration_s, "deadline_s": deadline_s})
    stated = parse_spec(text)
    extended = build_experiment(stated, "star").spec
    assert extended.counted_s == pytest.approx(stated.counted_s)
    assert extended.effective_cooldown_s == deadline_s + 15


def test_a_kind_that_no_sensor_has_is_reported_before_the_run():
    jobs = [{"job": "hourly", "parameters": {"kind": "humidity"}}, {"job": "hourly"}]
    spec = parse_spec(tomli_w.dumps(HUMIDITY | {"job": jobs}))
    diagnostics = diagnose(build_experiment(spec, "star"))
    (warning,) = [diagnostic for diagnostic in diagnostics if diagnostic.key.startswith("job")]
    assert (warning.code, warning.key) == ("no-matching-records", "job[1]")
    assert "--set job.1.parameters.kind=humidity" in warning.message


def test_each_job_has_the_warnings_of_its_own_result(tmp_path):
    (tmp_path / "picky.py").write_text(
        "from gateway.mapreduce import Job\n"
        "job = Job(lambda r: [(r.device, 1 / r.sequence)], lambda _, values: sum(values), bad_records_max=9)"
    )
    jobs = [
        {"job": str(tmp_path / "picky.py")},
        {"job": "hourly", "parameters": {"value": "wetness"}},
        {"job": "hourly", "parameters": {"kind": "humidity"}},
        {"job": "hourly", "parameters": {"kind": "humidity"}, "at_s": 1},
    ]
    run = simulate(HUMIDITY | {"job": jobs}, tmp_path / "run")
    codes = {diagnostic.key: diagnostic.code for job in run.jobs for diagnostic in job.diagnostics}
    assert codes == {"job[0]": "bad-records", "job[1]": "field-missing", "job[3]": "no-matching-records"}


@pytest.mark.integration
@pytest.mark.parametrize("report", [True, False])
def test_charts_are_drawn_with_the_report_and_for_the_first_seed(tmp_path, report):
    comparison = topologies.compare(SHORT, fabric="simulation", seeds=2, out=tmp_path, report=report)
    assert [(run.folder / "job-hourly.csv").exists() for run in comparison.runs] == [True, True]
    assert [(run.folder / "job-hourly.svg").exists() for run in comparison.runs] == [report, False]
