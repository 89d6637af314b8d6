"""Compares the time lines of a run's jobs with what the coordinator counted by itself."""

from topologies.metrics.records.job_attempts import read_histories
from topologies.reporting.shown_runs import shown_runs
from topologies.reporting.time_lines import printed_charts


def charts_of(run):
    return printed_charts(shown_runs([run.folder]), "job")


def drawn(chart, *styles):
    """The worker and the task of each span in one of these styles, in order of time."""
    spans = [(span, lane.name) for lane in chart.lanes for span in lane.spans if span.style.name in styles]
    # An outage that interrupts an attempt splits its bar. The part before the outage stands for it.
    spans = [(span, worker) for span, worker in spans if not _continues(chart, worker, span)]
    spans.sort(key=lambda found: found[0].start_s)
    return [(worker, span.label.removesuffix(" again")) for span, worker in spans]


def _continues(chart, worker, span):
    own = [one for lane in chart.lanes if lane.name == worker for one in lane.spans]
    own = [one for one in own if one.label == span.label and one is not span]
    return any(
        earlier.style == span.style and (stall.start_s, stall.end_s) == (earlier.end_s, span.start_s)
        for stall in own
        if stall.style.name == "assigned, but the worker is down"
        for earlier in own
    )


def assert_lanes_have_the_counts(run):
    """For a run with one job."""
    (job,) = run.jobs
    records = list(run.trace())
    begun = [record for record in records if record["event"] == "attempt-began"]
    if not begun:
        assert not any(drawn(chart, "map (m)", "unfinished") for chart in charts_of(run))
        return
    (chart,) = charts_of(run)
    done = drawn(chart, "map (m)", "reduce (r)")
    lost = drawn(chart, "failed", "no result: worker declared dead")
    others = drawn(chart, "no result: another attempt won", "cancelled", "unfinished")
    assigned = [(record["worker"], f"{record['kind'][0]}{record['task']}") for record in begun]
    assert sorted(done + lost + others) == sorted(assigned)
    tasks = [task for _, task in assigned]
    assert len(drawn(chart, "repeated task")) == len(tasks) - len(set(tasks))
    repeated = {task for task in tasks if tasks.count(task) > 1}
    assert len(repeated) == job.repeated_tasks == run.summary.job_repeated_tasks
    assert run.summary.job_duration_s == (job.seconds if job.state == "done" else None)

    # A coordinator that restarts counts from 0 again.
    starts_s = [r["t"] for r in records if (r["event"], r.get("node")) == ("node-started", "jobs")]
    if job.state == "done" and max(starts_s) < begun[0]["t"]:
        (history,) = read_histories(run.folder)
        assert len({task for _, task in done if task[0] == "m"}) == job.maps
        assert sum(attempt.is_backup for attempt in history.attempts) == job.backups
        failed = len(drawn(chart, "failed"))
        assert failed + sum(len(attempt.given_up_s) for attempt in history.attempts) == job.lost_attempts
