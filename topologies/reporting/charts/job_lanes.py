"""The time line of a job: a lane for each worker, with its map attempts above its reduce attempts.

A job may work for milliseconds and then wait seconds for a dead worker. To show both, the axis shortens the
longest intervals in which nothing began or ended. The notes say in words what went wrong.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import accumulate, groupby, pairwise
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
from underlay.support.intervals import Period, gaps, union, within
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
_STALLED = Style("assigned, but the worker is down", MUTED, 0.0, "dashed")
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
_DECLARED_DEAD = Style("worker declared dead", RED, marker="v")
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
            down = union((one.start_s, one.until(inf)) for one in _of(worker, outages) if _is_down(one))
            spans = [span for attempt in own for span in _spans(attempt, mapped_s, end_s, down)]
            marks = _lost_outputs(job, own)
            lanes.append(_lane(worker, spans, marks, _of(worker, outages), job, rows=2 if own else 1))

    edges_s = {t_s for one in job.attempts for t_s in (one.start_s, min(one.end_s, end_s))}
    edges_s |= {outage.until(end_s) for outage in outages}
    times_s = sorted({job.start_s, end_s, *edges_s, *_awaited_deaths(job)})
    share, shortened = _axis(times_s, _longest_drawn_s(job))
    spans = [_wait(job, *gap) for gap in shortened]
    at_coordinator = [outage for outage in _of(job.coordinator, outages) if not is_stopped_worker(outage)]
    marks = [Mark(t_s, _DECLARED_DEAD, worker) for t_s, worker in job.declared_dead]
    lanes.insert(0, _lane("job", spans, marks, at_coordinator, job, rows=1))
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


def _lost_outputs(job: JobHistory, attempts: Sequence[Attempt]) -> list[Mark]:
    """One mark for the outputs that were lost in the same millisecond."""
    lost = sorted((t_s, one.task) for one in attempts for t_s in one.given_up_s if t_s > one.end_s)
    groups = [list(group) for _, group in groupby(lost, lambda loss: _since(job, loss[0]))]
    return [Mark(group[0][0], _OUTPUT_LOST, f"{_names(task for _, task in group)} lost") for group in groups]


def _awaited_deaths(job: JobHistory) -> dict[float, str]:
    """When those workers were declared dead whose attempts or outputs the coordinator then gave up."""
    given_up = [(t_s, attempt.worker) for attempt in job.attempts for t_s in attempt.given_up_s]
    return {
        dead_s: dead
        for dead_s, dead in job.declared_dead
        if any(worker == dead and t_s >= dead_s for t_s, worker in given_up)
    }


def _wait(job: JobHistory, start_s: float, end_s: float) -> Span:
    """Names the death that ended it, or else the tasks that ran throughout: the maps, if there are any."""
    tasks = sorted({one.task for one in job.attempts if one.start_s <= start_s and end_s <= one.end_s})
    awaited = [task for task in tasks if task[0] == "map"] or tasks
    label = f"waits {seconds(end_s - start_s)}"
    if dead := _awaited_deaths(job).get(end_s):
        label += f" until {dead} is declared dead"
    elif awaited:
        label += f" for {_names(awaited)}"
    return Span(start_s, end_s, _WAIT, label, callout=True)


def _of(device: str, outages: Sequence[Outage]) -> list[Outage]:
    return [outage for outage in outages if device in outage.devices]


def _is_down(outage: Outage) -> bool:
    return stops(outage, NODES) or stops(outage, WORKER)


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
        style = _DOWN if _is_down(outage) else _HINDERED
        start_s, end_s = max(outage.start_s, job.start_s), outage.until(job.end_s)
        label = outage.name + (f" until {_since(job, end_s)}" if end_s < job.end_s else "")
        spans.append(Span(start_s, end_s, style, label, callout=True, low=scale))
    return Lane(name, [band, *spans], marks, _ROW_PX * (rows + 1))


def _spans(attempt: Attempt, mapped_s: float, end_s: float, down: Sequence[Period]) -> Iterator[Span]:
    """An attempt that finished is drawn as work only while its worker was up."""
    kind, _ = attempt.task
    low, high = (0.52, 1.0) if kind == "map" else (0.0, 0.48)
    start_s, end_s = attempt.start_s, min(attempt.end_s, end_s)
    label = _name(attempt.task) + (" again" if attempt.is_repeat else "")
    style = _DONE[kind] if attempt.outcome == "done" else _WASTED[attempt.outcome]
    is_unusual = attempt.is_repeat or attempt.outcome != "done"
    whole = Span(start_s, end_s, style, label, is_unusual, low, high)
    if attempt.outcome == "done":
        work_s = min(max(start_s, mapped_s), end_s) if kind == "reduce" else start_s
        parts = [(*period, _WAITING) for period in gaps(down, start_s, work_s)]
        parts += [(*period, _STALLED) for period in within(down, start_s, end_s)]
        parts += [(*period, style) for period in gaps(down, work_s, end_s) or [(end_s, end_s)]]
        for from_s, to_s, part in parts:
            yield Span(from_s, to_s, part, label, is_unusual and from_s == start_s, low, high)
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
    steps = list(pairwise(times_s))
    shortened = [(a, b) for a, b in steps if b - a > long_s]
    waits_s = sum(b - a for a, b in shortened)
    room_s = (times_s[-1] - times_s[0] - waits_s) * _WAITS_SHARE / (1 - _WAITS_SHARE)
    if not 0 < room_s < waits_s:
        shortened = []
    scale = room_s / waits_s if shortened else 1.0
    places = [0.0, *accumulate((b - a) * (scale if (a, b) in shortened else 1.0) for a, b in steps)]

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
    repeated = f"{len(job.repeated):,} of them" if job.repeated else "none"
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


def _names(tasks: Iterable[Task]) -> str:
    return abridged_list([_name(task) for task in tasks], 3)


def _name(task: Task) -> str:
    kind, number = task
    return f"{kind[0]}{number}"
