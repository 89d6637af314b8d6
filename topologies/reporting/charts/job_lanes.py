"""The time line of a job: a lane for each worker, with its map attempts above its reduce attempts.

A job may work for milliseconds and then wait seconds for a dead worker. To show both, the axis shortens the
longest intervals in which nothing began or ended. The notes say in words what went wrong.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from itertools import accumulate, pairwise
from math import inf
from statistics import median_low

from topologies.formats import run_time, seconds
from topologies.manifest import Manifest
from topologies.metrics.failures.outages import Outage
from topologies.metrics.impact.jobs_and_leaders import outages_during
from topologies.metrics.ledger.outage_index import is_stopped_worker, stops
from topologies.metrics.records.job_attempts import Attempt, JobHistory, Task, workers_of
from topologies.reporting.charts.lanes import Chart, Lane, Mark, Span, Style
from topologies.reporting.charts.palette import INK, MUTED, RED, SERIES_COLOURS
from underlay.faults.services import WORKER
from underlay.tracing.trace import NODES
from underlay.wording import abridged_list, counted

WORKERS_MAX = 20
"""Further workers get no lane. Those with faults or repeated tasks come first."""
ATTEMPTS_MAX = 200
"""Beyond this, only the attempts of repeated or unfinished tasks are drawn."""
_NOTES_MAX = 6
_ROW_PX = 16
_WAITS_SHARE = 0.4
_LONG_FACTOR = 20
"""An interval is shortened if it is this many times longer than the median map attempt."""

_BAND = Style("", MUTED, 0.08)
_WAIT = Style("", MUTED, 0.25, "dotted")
_DONE = {
    "map": Style("map (m)", SERIES_COLOURS[0], 0.35, "solid"),
    "reduce": Style("reduce (r)", SERIES_COLOURS[4], 0.35, "solid"),
}
_REPEAT = Style("repeated task", INK, 0.0, "solid")
_WAITING = Style("reducer waits for the maps", SERIES_COLOURS[4], 0.08, "dotted")
_WASTED = {
    "failed": Style("failed", RED, 0.5, "solid"),
    "overtaken": Style("no result: another attempt won", SERIES_COLOURS[6], 0.15, "dashed"),
    "lost": Style("no result: worker declared dead", RED, 0.3, "dashed"),
    "cancelled": Style("cancelled", MUTED, 0.3, "dashed"),
    "running": Style("unfinished", MUTED, 0.1, "dotted"),
}
_DOWN = Style("down", RED, 0.5)
_HINDERED = Style("other fault", RED, 0.1, "dotted")
_OUTPUT_LOST = Style("map output lost", RED, marker="x")
_FATES = {
    "done": "finished",
    "failed": "failed",
    "overtaken": "gave no result",
    "lost": "was given up",
    "cancelled": "was cancelled",
    "running": "did not finish",
}


def job_chart(title: str, job: JobHistory, manifest: Manifest, outages: Sequence[Outage]) -> Chart:
    """`outages` are those of the whole run."""
    workers = workers_of(manifest)
    end_s = min(job.end_s, manifest.duration_s)
    outages = outages_during(job, outages, workers)
    troubled = [task for task, tries in job.tasks.items() if len(tries) > 1 or tries[0].outcome != "done"]
    unusual = [attempt for task in troubled for attempt in job.tasks[task]]
    attempts = job.attempts
    notes = [_result(job), *_stories(job, troubled)]
    if len(attempts) > ATTEMPTS_MAX:
        shown = unusual[:ATTEMPTS_MAX]
        notes.append(
            f"Of {len(attempts):,} attempts, only {len(shown)} of repeated or unfinished tasks are drawn."
        )
        attempts = shown
    notable = {attempt.worker for attempt in unusual}.union(*(outage.devices for outage in outages))
    busy = {attempt.worker for attempt in job.attempts}
    chosen = sorted(workers, key=lambda worker: (worker not in notable, worker not in busy))[:WORKERS_MAX]
    if len(workers) > WORKERS_MAX:
        notes.append(f"Only {WORKERS_MAX} of {len(workers):,} workers are drawn.")

    mapped_s = _mapped_s(job)
    lanes = []
    for worker in workers:
        if worker in chosen:
            own = [attempt for attempt in attempts if attempt.worker == worker]
            spans = [span for attempt in own for span in _spans(attempt, mapped_s, end_s)]
            lost_s = [t_s for attempt in own for t_s in attempt.given_up_s if t_s > attempt.end_s]
            marks = [Mark(t_s, _OUTPUT_LOST) for t_s in lost_s]
            lanes.append(_lane(worker, spans, marks, _of(worker, outages), job, rows=2 if own else 1))

    edges_s = {t_s for one in job.attempts for t_s in (one.start_s, min(one.end_s, end_s))}
    times_s = sorted({job.start_s, end_s, *edges_s})
    share, shortened = _axis(times_s, _longest_drawn_s(job))
    spans = [_wait(job, *gap) for gap in shortened]
    at_coordinator = [outage for outage in _of(job.coordinator, outages) if not is_stopped_worker(outage)]
    lanes.insert(0, _lane("job", spans, [], at_coordinator, job, rows=1))
    ticks_s = (end_s, job.start_s, *(t_s for gap in shortened for t_s in reversed(gap)), *times_s)
    notes.append(f"Times count from the submission, at {run_time(job.start_s, 1)} of the run.")
    if shortened:
        notes.append("The axis is not to scale: the job's waits are shortened.")
    ticks = {t_s: _since(job, t_s) for t_s in ticks_s}
    return Chart(title, lanes, job.start_s, end_s, share, notes, ticks)


def _since(job: JobHistory, t_s: float) -> str:
    """The time since the submission, with enough digits to tell the short attempts apart."""
    elapsed_s = t_s - job.start_s
    return f"{1000 * elapsed_s:,.0f} ms" if elapsed_s < 10 else f"{elapsed_s:,.2f} s"


def _wait(job: JobHistory, start_s: float, end_s: float) -> Span:
    """Names the tasks that ran throughout. While a map runs, the reducers are left out."""
    tasks = sorted({one.task for one in job.attempts if one.start_s <= start_s and end_s <= one.end_s})
    awaited = [task for task in tasks if task[0] == "map"] or tasks
    label = f"waits {seconds(end_s - start_s)}"
    if awaited:
        label += f" for {abridged_list([_name(task) for task in awaited], 3)}"
    return Span(start_s, end_s, _WAIT, label, callout=True)


def _of(device: str, outages: Sequence[Outage]) -> list[Outage]:
    return [outage for outage in outages if device in outage.devices]


def _lane(
    name: str, spans: list[Span], marks: list[Mark], outages: Sequence[Outage], job: JobHistory, rows: int
) -> Lane:
    """A lane of that many rows. Outages get a further row on top."""
    band = Span(job.start_s, job.end_s, _BAND)
    if not outages:
        return Lane(name, [band, *spans], marks, _ROW_PX * rows)
    scale = rows / (rows + 1)
    spans = [span._replace(low=span.low * scale, high=span.high * scale) for span in spans]
    for outage in outages:
        style = _DOWN if stops(outage, NODES) or stops(outage, WORKER) else _HINDERED
        start_s = max(outage.start_s, job.start_s)
        spans.append(Span(start_s, outage.until(job.end_s), style, outage.name, callout=True, low=scale))
    return Lane(name, [band, *spans], marks, _ROW_PX * (rows + 1))


def _spans(attempt: Attempt, mapped_s: float, end_s: float) -> Iterator[Span]:
    kind, _ = attempt.task
    low, high = (0.52, 1.0) if kind == "map" else (0.0, 0.48)
    start_s, end_s = attempt.start_s, min(attempt.end_s, end_s)
    label = _name(attempt.task) + (" again" if attempt.is_repeat else "")
    style = _DONE[kind] if attempt.outcome == "done" else _WASTED[attempt.outcome]
    is_unusual = attempt.is_repeat or attempt.outcome != "done"
    whole = Span(start_s, end_s, style, label, is_unusual, low, high)
    if kind == "reduce" and attempt.outcome == "done" and start_s < mapped_s:
        yield whole._replace(end_s=min(mapped_s, end_s), style=_WAITING)
        yield whole._replace(start_s=min(mapped_s, end_s), label=_name(attempt.task), callout=False)
    else:
        yield whole
    if attempt.is_repeat:
        yield whole._replace(style=_REPEAT, label="", callout=False)


def _mapped_s(job: JobHistory) -> float:
    """When every map task had finished once. No reducer can reduce before."""
    firsts_s = (
        min((attempt.end_s for attempt in attempts if attempt.outcome == "done"), default=inf)
        for (kind, _), attempts in job.tasks.items()
        if kind == "map"
    )
    return max(firsts_s, default=0.0)


def _longest_drawn_s(job: JobHistory) -> float:
    maps = [attempt for attempt in job.attempts if attempt.task[0] == "map"]
    durations_s = [one.end_s - one.start_s for one in maps if one.outcome == "done"]
    return _LONG_FACTOR * median_low(durations_s) if durations_s else inf


def _axis(
    times_s: Sequence[float], long_s: float
) -> tuple[Callable[[float], float], list[tuple[float, float]]]:
    """Return where a time lies from 0 to 1, and the intervals between `times_s` that are shortened.

    Those that are longer than `long_s` take `_WAITS_SHARE` of the axis, unless they would take less anyway.
    """
    gaps = list(pairwise(times_s))
    shortened = [(a, b) for a, b in gaps if b - a > long_s]
    waits_s = sum(b - a for a, b in shortened)
    room_s = (times_s[-1] - times_s[0] - waits_s) * _WAITS_SHARE / (1 - _WAITS_SHARE)
    if not 0 < room_s < waits_s:
        shortened = []
    scale = room_s / waits_s if shortened else 1.0
    places = [0.0, *accumulate((b - a) * (scale if (a, b) in shortened else 1.0) for a, b in gaps)]

    def share(t_s: float) -> float:
        n = bisect_right(times_s, t_s)
        if not 0 < n < len(times_s):
            return float(n > 0)
        part = (t_s - times_s[n - 1]) / (times_s[n] - times_s[n - 1])
        return (places[n - 1] + part * (places[n] - places[n - 1])) / places[-1]

    return share, shortened


def _result(job: JobHistory) -> str:
    kinds = Counter(kind for kind, _ in job.tasks)
    state = f"is {job.state}" if job.state in ("unfinished", "cancelled") else job.state
    if job.duration_s is not None:
        state = f"took {seconds(job.duration_s)}"
    tasks = f"{kinds['map']:,} map and {counted(kinds['reduce'], 'reduce task')}"
    repeated = len(job.repeated) or "none"
    return f"The job {state}. Its coordinator on {job.coordinator} began {tasks}, and repeated {repeated}."


def _stories(job: JobHistory, tasks: Sequence[Task]) -> Iterator[str]:
    """A sentence for each task, with what became of its attempts."""
    for task in tasks[:_NOTES_MAX]:
        steps = []
        for attempt in job.tasks[task]:
            fate = _FATES[attempt.outcome]
            if attempt.outcome == "done" and any(t_s > attempt.end_s for t_s in attempt.given_up_s):
                fate = "lost its output"
            step = f"{fate} on {attempt.worker}"
            if attempt.is_repeat:
                again = "a backup began" if attempt.is_backup else "it began again"
                step = f"{again} on {attempt.worker} at {_since(job, attempt.start_s)} and {fate}"
            steps.append(step)
        yield f"{_name(task)} {'; '.join(steps)}."
    if len(tasks) > _NOTES_MAX:
        yield f"The fates of {counted(len(tasks) - _NOTES_MAX, 'further task')} are only drawn."


def _name(task: Task) -> str:
    kind, number = task
    return f"{kind[0]}{number}"
