"""Says where the sensors' times come from."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import UTC, datetime

from edge.sensors.datasets import YEAR_START_S
from edge.sensors.recordings import RecordedTrack
from topologies.formats import seconds, time_lapse
from topologies.planning.experiment import Experiment
from topologies.rules.capacity import SERIES_DRIFT
from topologies.spec.model import Spec
from underlay.diagnostics import Diagnostic

DRIFT_RATIO = 0.1
"""Data times are reported if they differ by more than this share of the time that is replayed."""


def data_lines(spec: Spec) -> tuple[str, ...]:
    lines = []
    if any(sensor.file for sensor in spec.sensor):
        lines.append("a file's rows keep their own times, if they have any")
    if spec.time_lapse:
        lines.append(f"{time_lapse(spec.time_lapse)}; replay_speed = 1 gives run time")
    elif not all(sensor.file for sensor in spec.sensor):
        start = datetime.fromtimestamp(YEAR_START_S, UTC)
        lines.append(f"data time is run time, and starts at {start:%Y-%m-%d %H:%M} UTC")
    return tuple(lines)


def drifting_replays(experiment: Experiment) -> Iterator[Diagnostic]:
    """Report a file whose times do not keep step with the run, because it has gaps or another period."""
    if experiment.unending:
        return
    spec = experiment.spec
    _, stop_s = spec.counted_s
    reported = set()
    for n, replay in experiment.replays.items():
        key, period_s = f"sensor[{n}]", spec.sensor[n].period_s
        steps = int((stop_s - spec.warmup_s / 2) / period_s) - 1
        if steps < 1:
            continue
        recordings = [series.recording for group in replay.series.values() for series in group]
        ends_s: dict[str, float] = {}
        longest_s = 0.0
        for device, sensors in experiment.sources.items():
            for sensor in sensors:
                if sensor.series and sensor.series.recording in recordings and sensor.period_s == period_s:
                    track = RecordedTrack(sensor.series)
                    first_s, last_s = (track.sample(k, sensor.step_s).t_event for k in (0, steps))
                    label = experiment.topology.labels.get(device, device)
                    name = f"{sensor.kind} of {label}" if len(replay.series) > 1 else label
                    ends_s[name] = last_s
                    longest_s = max(longest_s, last_s - first_s)
        if not ends_s:
            continue
        behind, ahead = min(ends_s, key=ends_s.__getitem__), max(ends_s, key=ends_s.__getitem__)
        lead_s, run_s = ends_s[ahead] - ends_s[behind], steps * period_s
        # Devices that merely measure at different moments are less than one row apart.
        if lead_s > longest_s * max(DRIFT_RATIO, 1 / steps):
            effect = f"the data of {ahead} ends {seconds(lead_s)} after that of {behind}"
        elif abs(longest_s - run_s) > DRIFT_RATIO * run_s:
            effect = f"{seconds(longest_s)} of data pass in {seconds(run_s)} of the run"
        else:
            continue
        # Sensors that replay columns of the same rows drift alike.
        if (spec.sensor[n].file, effect) not in reported:
            reported.add((spec.sensor[n].file, effect))
            yield SERIES_DRIFT(f"each device replays one row per period, so {effect}", key=key)
