"""A job's time line, its figures and `why` tell what the faults did to it."""

import json

import pytest

import topologies
from tests.topologies.job_lanes import assert_lanes_have_the_counts, charts_of, drawn
from topologies.reporting.charts import job_lanes
from topologies.reporting.shown_runs import shown_runs
from topologies.reporting.time_lines import printed_charts

pytestmark = pytest.mark.experiment

SPEC = {
    "duration_s": 22,
    "warmup_s": 3,
    "deadline_s": 3,
    "architectures": ["star"],
    "network": {"shape": "star", "birdhouses": 3, "relays": 0},
    "sensor": [{"kind": "temperature", "period_s": 1}],
    "storage": {"kind": "sharded", "hosts": 3, "groups": 2},
    "job": [{"job": "count", "at_s": 10}],
}
AT_FIRST_ATTEMPT = {"when": {"event": "attempt-began"}}
AFTER_FIRST_ATTEMPT = {"when": {"event": "attempt-ended"}}
STOP = {"kind": "stop-service", "service": "worker"}


@pytest.fixture
def simulate(tmp_path):
    def simulate(*faults, spec=SPEC, report=False):
        spec = spec | {"fault": list(faults)}
        return topologies.run(spec, fabric="simulation", out=tmp_path / "run", report=report)

    return simulate


def test_a_healthy_job_repeats_nothing_and_has_an_even_axis(simulate):
    run = simulate()
    assert_lanes_have_the_counts(run)
    (chart,) = charts_of(run)
    assert [lane.name for lane in chart.lanes] == ["job", "store1", "store2", "store3"]
    assert chart.share((chart.start_s + chart.end_s) / 2) == pytest.approx(0.5)
    assert run.summary.row["job_repeated_tasks"] == 0


def test_a_crash_shows_who_repeated_the_tasks_and_what_the_job_waited_for(simulate):
    run = simulate({"kind": "crash"} | AT_FIRST_ATTEMPT)
    assert_lanes_have_the_counts(run)
    (chart,) = charts_of(run)
    assert drawn(chart, "down") == [("store1", "crash store1")]
    wasted = drawn(chart, "no result: another attempt won")
    assert [(worker, task[0]) for worker, task in wasted] == [("store1", "m"), ("store1", "r")]
    assert "store1" not in dict(drawn(chart, "repeated task"))
    _, first, *_, last = chart.lanes[0].spans
    assert [wait.label.partition(" for ")[2] for wait in (first, last)] == [task for _, task in wasted]
    # The attempts of milliseconds stay visible beside the waits of seconds.
    maps = [span for lane in chart.lanes for span in lane.spans if span.style.name == "map (m)"]
    assert min(chart.share(span.end_s) - chart.share(span.start_s) for span in maps) > 0.01
    (cost,) = run.summary.fault_costs
    assert "2 repeated tasks; the job count took 3.8 s" in cost.outcome


def test_a_stopped_worker_loses_its_output_and_leaves_the_store_alone(simulate):
    run = simulate(STOP | AFTER_FIRST_ATTEMPT | {"device": "store2", "for_s": 6})
    assert_lanes_have_the_counts(run)
    (chart,) = charts_of(run)
    assert [lane.name for lane in chart.lanes if lane.marks] == ["store2"]
    assert run.summary.fault_costs[0].label == "stop-service worker store2 at 10.0 s"
    assert chart.notes[0].endswith("and repeated 2 of them.")
    assert run.summary.fault_costs[0].outcome == "blamed for 2 repeated tasks; the job count took 1.3 s"
    started = [(r["device"], r["node"]) for r in run.trace() if r["event"] == "node-started" and r["t"] > 0]
    assert started == [("store2", "work")]
    assert (run.verdict.state, run.summary.tier.unavailable_s) == ("safe", 0)


@pytest.mark.parametrize("nth", [1, 3])
def test_a_paused_worker_works_only_before_and_after_its_pause(nth, simulate):
    run = simulate({"kind": "pause", "for_s": 0.8, "when": {"event": "attempt-began", "nth": nth}})
    assert_lanes_have_the_counts(run)
    (chart,) = charts_of(run)
    ((worker, label),) = drawn(chart, "down")
    (pause,) = [span for lane in chart.lanes for span in lane.spans if span.style.name == "down"]
    assert label == f"pause {worker} until {1000 * (pause.end_s - chart.start_s):.0f} ms"
    assert drawn(chart, "assigned, but the worker is down")
    (lane,) = [lane for lane in chart.lanes if lane.name == worker]
    work = [span for span in lane.spans if span.style.name in ("map (m)", "reduce (r)")]
    assert all(span.end_s <= pause.start_s or span.start_s >= pause.end_s for span in work)
    resumed = next(span for span in work if span.start_s == pause.end_s)
    assert chart.share(resumed.end_s) - chart.share(resumed.start_s) > 0.01


def test_a_wait_for_lost_output_names_the_dead_worker_and_the_task(simulate):
    spec = SPEC | {"storage": {"kind": "paxos", "hosts": 5}}
    spec["sensor"] = [{"kind": "temperature", "period_s": 0.05}]
    spec["network"] = SPEC["network"] | {"birdhouses": 6}  # enough for several maps on a worker
    run = simulate({"kind": "crash", "when": {"event": "attempt-began", "nth": 4}}, spec=spec)
    (chart,) = charts_of(run)
    (lost,) = [record for record in run.trace() if record["event"] == "attempt-discarded"]
    marks = [(lane.name, mark.at_s, mark.label) for lane in chart.lanes for mark in lane.marks]
    assert marks == [("job", lost["t"], lost["worker"]), (lost["worker"], lost["t"], f"m{lost['task']} lost")]
    (wait,) = [span for span in chart.lanes[0].spans if span.end_s == lost["t"]]
    assert wait.label.endswith(f" until {lost['worker']} is declared dead")


def test_the_time_lines_of_a_sweep_name_their_setting(tmp_path):
    settings = {"fault": [[], [STOP | AT_FIRST_ATTEMPT]]}
    topologies.compare(SPEC, settings=settings, fabric="simulation", out=tmp_path, workers=1, report=False)
    runs = shown_runs(sorted(trace.parent for trace in tmp_path.glob("*/trace.jsonl")))
    store, job = (chart.title for chart in printed_charts(runs, None))
    assert "(fault none, seed 1; one of 2 runs)" in store
    assert "stop-service" in job


def test_the_only_worker_can_stop_beside_the_gateway_and_the_coordinator(simulate):
    spec = {key: value for key, value in SPEC.items() if key != "storage"}
    run = simulate(STOP | AT_FIRST_ATTEMPT | {"for_s": 2}, spec=spec)
    assert_lanes_have_the_counts(run)
    (chart,) = charts_of(run)
    ((lane, label),) = drawn(chart, "down")
    assert (lane, label.partition(" until 2,0")[0]) == ("sink", "stop-service worker sink")
    assert drawn(chart, "no result: worker declared dead")
    assert (run.jobs[0].state, run.summary.row["scheduled_ratio"]) == ("done", 1)


def test_a_restarted_coordinator_cancels_the_running_attempts(simulate):
    run = simulate({"kind": "crash", "device": "sink", "for_s": 1} | AT_FIRST_ATTEMPT)
    assert_lanes_have_the_counts(run)
    (chart,) = charts_of(run)
    ((lane, label),) = drawn(chart, "down")
    assert (lane, label.partition(" until 1,0")[0]) == ("job", "crash sink")
    assert drawn(chart, "cancelled")
    assert run.summary.fault_costs[0].repeated_tasks == run.jobs[0].repeated_tasks > 0


def test_an_unfinished_job_has_no_duration(simulate):
    run = simulate(STOP | AT_FIRST_ATTEMPT | {"devices": "store*"})
    assert_lanes_have_the_counts(run)
    assert run.summary.row["job_duration_s"] is None
    assert "the job count ran meanwhile and has no result" in run.summary.fault_costs[0].outcome


def test_only_faults_of_its_devices_while_it_runs_mention_a_job(simulate):
    run = simulate(
        {"kind": "crash", "device": "cam1", "at_s": 9},
        {"kind": "link-down", "between": ["hub", "sink"], "at_s": 9, "for_s": 2},
        STOP | {"device": "store1", "at_s": 4, "for_s": 1},
        STOP | {"device": "store3", "at_s": 5},
    )
    assert ["job" in cost.outcome for cost in run.summary.fault_costs] == [False, False, False, True]
    assert not any(cost.repeated_tasks for cost in run.summary.fault_costs)


@pytest.mark.parametrize("storage", [{"kind": "paxos", "hosts": 3}, {"kind": "primary-backup"}])
def test_why_names_the_new_leader_even_outside_the_measurement_window(storage, simulate):
    spec = SPEC | {"storage": storage, "deadline_s": 8, "job": []}
    run = simulate({"kind": "crash", "at_s": 17, "when": {"leader": "*"}}, spec=spec)
    *_, successor = (record["device"] for record in run.trace() if record["event"] == "took-office")
    assert f"outside the measurement window; {successor} became " in run.summary.fault_costs[0].outcome


def test_a_large_job_shows_less_and_says_so(simulate, monkeypatch):
    monkeypatch.setattr(job_lanes, "WORKERS_MAX", 1)
    monkeypatch.setattr(job_lanes, "ATTEMPTS_MAX", 5)
    (chart,) = charts_of(simulate({"kind": "crash", "device": "store1"} | AT_FIRST_ATTEMPT))
    assert [lane.name for lane in chart.lanes] == ["job", "store1"]
    assert "Only 1 of 3 workers are drawn." in chart.notes
    assert "Of 8 attempts, only 4 of repeated or unfinished tasks are drawn." in chart.notes


def test_a_trace_without_the_starts_of_attempts_has_only_the_duration(simulate):
    folder = simulate().folder
    trace = folder / "trace.jsonl"
    lines = trace.read_text().splitlines(keepends=True)
    trace.write_text("".join(line for line in lines if json.loads(line)["event"] != "attempt-began"))
    (folder / "summary.json").unlink()
    run = topologies.Run(folder)
    assert charts_of(run) == []
    assert (run.summary.job_duration_s, run.summary.job_repeated_tasks) == (run.jobs[0].seconds, None)


@pytest.mark.slow
def test_the_report_has_failed_attempts_and_the_name_as_text(simulate, tmp_path):
    file = tmp_path / '<b>"&$x$.py'
    file.write_text(
        "from birdhouse import Job\n"
        "def reducer(key, values):\n    yield 1 / 0\n"
        "job = Job(lambda record: [(record.device, 1)], reducer)\n"
    )
    run = simulate(spec=SPEC | {"job": [{"job": str(file), "at_s": 10}]}, report=True)
    assert_lanes_have_the_counts(run)
    assert drawn(charts_of(run)[0], "failed")
    page = (run.folder / "report.html").read_text()
    assert "The job “&lt;b&gt;&#34;&amp;$x$” over time" in page
    assert page.count(">job</text>") == 2  # in the wide and the narrow drawing
    assert '<b>"&' not in page


@pytest.mark.slow
def test_the_time_line_follows_that_of_a_store_that_was_unavailable(simulate):
    crash = {"kind": "crash", "device": "store1", "at_s": 6, "for_s": 1}
    run = simulate(crash, STOP | AT_FIRST_ATTEMPT, report=True)
    assert run.summary.tier.unavailable_s
    page = (run.folder / "report.html").read_text()
    assert (
        page.index("store over time") < page.index("The job “count” over time") < page.index('id="playback"')
    )


def test_the_time_line_comes_first_if_a_fault_hit_only_the_job(simulate):
    page = (simulate(STOP | AT_FIRST_ATTEMPT, report=True).folder / "report.html").read_text()
    assert page.index("The job “count” over time") < page.index('<div class="opening">')
    assert page.count("<b>The job “count” over time") == 1
