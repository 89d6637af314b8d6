"""The default length of a run: it covers all that it can without a long wait."""

from __future__ import annotations

from bisect import bisect_right
from math import ceil
from pathlib import Path

from msgspec.structs import replace

from topologies.formats import seconds
from topologies.spec.length.effort import simulation_s
from topologies.spec.length.load import busy_window_ends_s
from topologies.spec.length.needs import triggered_outages_s, window_ends_s
from topologies.spec.length.outline import Outline
from topologies.spec.model import JOB_TIME_RATIO, Spec
from topologies.spec.sensor_logs import Log, window_end_s
from topologies.spec.validation.timing import with_job_overtime
from underlay.errors import InputError

WAIT_S_MAX = 300.0
"""The longest default run on Mininet."""
SIMULATION_S_MAX = 180.0
"""The limit for a simulation is lower, because its wait is only an estimate."""
_DURATION_S_MAX = 1e8
_SHORTEST = Spec()


def default_duration_s(spec: Spec, folder: Path, logs: dict[int, Log], *, real_time: bool) -> float:
    """The length of a valid spec's run. `real_time` is for Mininet. File names are relative to `folder`."""
    # A short run would cut the time for its jobs.
    cooldown_s = replace(spec, duration_s=_DURATION_S_MAX).effective_cooldown_s
    # A log has an end, and no cycles to cover.
    timed = tuple(sensor for sensor in spec.sensor if not sensor.is_log)
    spec = replace(spec, sensor=timed, cooldown_s=cooldown_s if logs else spec.cooldown_s)
    outline = Outline(spec, folder)
    start_s, stop_s = _SHORTEST.counted_s
    # A long warm-up or deadline must not use up the usual window.
    ends_s = [spec.warmup_s + stop_s - start_s, *window_ends_s(spec, outline)]
    ends_s += busy_window_ends_s(spec, outline)
    lengths_s = [end_s + cooldown_s for end_s in ends_s if end_s > spec.warmup_s]
    longer_s = sorted(
        {ceil(length_s) for length_s in lengths_s if _SHORTEST.duration_s < length_s <= _DURATION_S_MAX}
    )
    if real_time:
        fitting = bisect_right(longer_s, WAIT_S_MAX)
    else:
        fitting = bisect_right(
            longer_s, SIMULATION_S_MAX, key=lambda length_s: simulation_s(spec, outline, length_s)
        )
    length_s = float(max(longer_s[:fitting], default=_SHORTEST.duration_s))
    if not logs:
        return length_s
    # A log is replayed whole, whatever the wait.
    end_s = window_end_s(spec, logs)
    limit_s = WAIT_S_MAX if real_time else _DURATION_S_MAX
    if end_s + cooldown_s > limit_s:
        run = "a default run on Mininet" if real_time else "a run"
        raise InputError(
            f"the log needs {seconds(end_s + cooldown_s)}, but {run} lasts at most {seconds(limit_s)}",
            key="duration_s",
            hint="set it to replay only the beginning, or keep fewer rows in the file",
        )
    return max(length_s, float(ceil(end_s + cooldown_s)))


def with_time_for_jobs(spec: Spec, *, real_time: bool) -> Spec:
    """Add the longest fault that a job may trigger to the default length, if that at most doubles it.

    The default length covers the faults with a known time. One with `when` may begin only during a job.
    The time goes to the cool-down, so the measurement window stays the same.
    """
    if not spec.job or spec.cooldown_s is not None:
        return spec
    run = with_job_overtime(spec)
    room_s = run.duration_s
    if real_time:
        room_s = min(room_s, WAIT_S_MAX - run.duration_s)
    needs_s = [ceil(outage_s / JOB_TIME_RATIO) for outage_s in triggered_outages_s(spec)]
    extra_s = max((need_s for need_s in needs_s if need_s <= room_s), default=0)
    if not extra_s:
        return spec
    return replace(run, duration_s=run.duration_s + extra_s, cooldown_s=run.effective_cooldown_s + extra_s)
