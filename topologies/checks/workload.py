"""Checks whether the sensors generate the observations that the user expects."""

from __future__ import annotations

from collections.abc import Iterator

from edge.unconfirmed import OBSERVATION_BYTES_MAX
from topologies.planning.airtime import observation_bytes
from topologies.planning.experiment import Experiment
from topologies.planning.sensors import switched_on_s
from topologies.rules import capacity as rules
from underlay.diagnostics import Diagnostic


def expected_observations(experiment: Experiment) -> dict[str, int]:
    """The approximate number of counted observations by kind, if no source fails."""
    first_s, last_s = experiment.spec.counted_s
    found: dict[str, float] = {}
    on_s = switched_on_s(experiment.spec, experiment.topology)
    for device, sensors in experiment.sources.items():
        counted_s = max(0.0, last_s - max(first_s, on_s.get(device, 0.0)))
        for sensor in sensors:
            found[sensor.kind] = found.get(sensor.kind, 0.0) + counted_s / sensor.period_s
    return {kind: round(count) for kind, count in found.items()}


def sensors(experiment: Experiment) -> Iterator[Diagnostic]:
    spec = experiment.spec
    if experiment.sources and not any(expected_observations(experiment).values()):
        message = "the measurement window may contain no observations"
        yield rules.FEW_OBSERVATIONS(message, "Raise duration_s or lower period_s.")
    silent = [name for name in experiment.topology.birdhouses if name not in experiment.sources]
    if silent and spec.sensor and all(each.devices == "cam*" for each in spec.sensor):
        message = 'some birdhouses have no sensor, because sensor.devices is "cam*"'
        yield rules.NO_SENSOR(message, 'Use "*" for all birdhouses.', subjects=silent)


def replays(experiment: Experiment) -> Iterator[Diagnostic]:
    spec = experiment.spec
    replayed = (each.series for own in experiment.sources.values() for each in own)
    used = {(each.recording.path, each.device) for each in replayed if each}
    for n, replay in experiment.replays.items():
        yield from replay.diagnostics
        key = f"sensor[{n}]"
        recorded = (each for series in replay.series.values() for each in series)
        if unused := [each.device for each in recorded if (each.recording.path, each.device) not in used]:
            yield rules.SERIES_UNUSED("too few birdhouses to replay every series", key=key, subjects=unused)
        needed = (spec.counted_s[1] - spec.warmup_s / 2) / spec.sensor[n].period_s
        fewest, most = replay.readings
        if not experiment.unending and needed < most - 1:
            yield rules.SERIES_TRUNCATED(f"the run replays about {needed:,.0f} of {most:,} readings", key=key)
        if not experiment.unending and needed > fewest:
            yield rules.SERIES_REPEATED(f"{fewest:,} readings repeat to give about {needed:,.0f}", key=key)


def oversized_datagrams(experiment: Experiment) -> Iterator[Diagnostic]:
    for device, own in experiment.sources.items():
        for sensor in own:
            if (size := observation_bytes(sensor)) > OBSERVATION_BYTES_MAX:
                message = f"a {size:,}-byte {sensor.kind} observation exceeds one datagram and is discarded"
                yield rules.DATAGRAM_TOO_LARGE(message, subjects=[device])
