"""The parts of a run: warm-up, measurement window and cool-down. Fits their defaults, and checks them."""

from __future__ import annotations

from collections.abc import Collection

from msgspec.structs import replace

from topologies.spec.model import Spec
from underlay.errors import InputError

TIMING_KEYS = ("duration_s", "warmup_s", "deadline_s", "cooldown_s")
_FLOW_DRAIN_RATIO = 0.1
"""Flows have no deadline. Alone, they need only this share of the run for their last packets to arrive."""
_JOB_RECOVERY_S = 15.0
"""The least time for a job after the last deadline. A dead worker alone costs a job 4 s."""


def with_deadline_of_sensors(spec: Spec) -> Spec:
    """If nothing is judged by the run's default deadline, replace it by the longest of the sensors'."""
    if _needs_run_deadline(spec):
        return spec
    return replace(spec, deadline_s=max(sensor.deadline_s or 0.0 for sensor in spec.sensor))


def with_fitted_defaults(spec: Spec, written_keys: Collection[str]) -> Spec:
    """Shorten the default deadline and warm-up of a short run. Written values never change.

    The cool-down lasts as long as the deadline. So the deadline is at most half of the run, and the warm-up
    at most half of the rest. The window then grows steadily with the run.

    >>> with_fitted_defaults(Spec(duration_s=60.0), ["duration_s"]).counted_s
    (5.0, 30.0)
    """
    shortens = "duration_s" in written_keys or _measures_nothing(spec)
    fitted = spec
    if "deadline_s" not in written_keys and _needs_run_deadline(spec):
        if spec.cooldown_s:
            fitted = replace(spec, deadline_s=min(spec.deadline_s, spec.cooldown_s))
        elif shortens:
            available_s = spec.duration_s
            if "warmup_s" in written_keys:
                available_s -= spec.warmup_s
            if available_s > 0:
                fitted = replace(spec, deadline_s=min(spec.deadline_s, available_s / 2))
        if spec.traffic and not (spec.sensor or spec.client or spec.cooldown_s):
            fitted = replace(fitted, deadline_s=min(fitted.deadline_s, _FLOW_DRAIN_RATIO * spec.duration_s))
    _, end_s = fitted.counted_s
    if "warmup_s" not in written_keys and (shortens or spec.tls) and end_s > 0:
        fitted = replace(fitted, warmup_s=min(spec.warmup_s, end_s / 2))
    has_only_programs = spec.program and not (spec.sensor or spec.traffic or spec.client)
    if "warmup_s" not in written_keys and has_only_programs:
        fitted = replace(fitted, warmup_s=0.0)  # A program may send everything in its first second.
    return fitted


def with_job_overtime(spec: Spec) -> Spec:
    """Extend the default cool-down beyond `duration_s`, so that a final job can recover from a fault.

    The measurement window stays the same. The result states its cool-down, so a second call changes nothing.
    """
    has_final_job = any(job.at_s is None for job in spec.job)
    if not has_final_job or spec.cooldown_s is not None:
        return spec
    cooldown_s = spec.deadlines.longest_s + _JOB_RECOVERY_S
    if cooldown_s <= spec.effective_cooldown_s:
        return spec
    _, stop_s = spec.counted_s
    return replace(spec, duration_s=stop_s + cooldown_s, cooldown_s=cooldown_s)


def check_window(spec: Spec) -> None:
    """Raise InputError unless some observations count, and each has its whole deadline to arrive."""
    cooldown_s = spec.effective_cooldown_s
    deadline_s = spec.deadlines.longest_s
    own = (
        f"sensor[{n}].deadline_s" for n, sensor in enumerate(spec.sensor) if sensor.deadline_s == deadline_s
    )
    deadline_key = next(own, "deadline_s")
    if cooldown_s < deadline_s:
        raise InputError(
            f"{cooldown_s:g} s is below {deadline_key} = {deadline_s:g}: "
            "observations in transit would count as lost",
            key="cooldown_s",
            hint=f"use at least {deadline_s:g}, or leave it out",
        )
    if _measures_nothing(spec):
        raise InputError(
            f"{spec.duration_s:g} s leaves nothing to measure: the first {spec.warmup_s:g} s are warm-up, "
            f"the last {cooldown_s:g} s cool-down",
            key="duration_s",
            hint=f"use more than {spec.warmup_s + cooldown_s:g}, or a shorter {deadline_key}",
        )


def check_start(at_s: float | None, spec: Spec, key: str) -> None:
    """Raise InputError if a job, fault, change or program would begin after the run."""
    if at_s is not None and at_s >= with_job_overtime(spec).duration_s:
        hint = f"use less than {spec.duration_s:g}, or a longer duration_s"
        raise InputError(f"{at_s:g} s is after the end of the run", key=key, hint=hint)


def _needs_run_deadline(spec: Spec) -> bool:
    has_own_deadlines = spec.sensor and all(sensor.deadline_s for sensor in spec.sensor)
    return bool(spec.client or spec.viewer or not has_own_deadlines)


def _measures_nothing(spec: Spec) -> bool:
    start_s, end_s = spec.counted_s
    return end_s <= start_s
