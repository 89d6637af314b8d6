"""Checks whether the sensors generate the observations that the user expects."""

from __future__ import annotations

from collections.abc import Iterator
from math import inf

from msgspec.structs import replace

from edge.sensors.sensor import SensorConfig
from edge.sleeping.cycle import SleepConfig
from edge.uplinks.unconfirmed import OBSERVATION_BYTES_MAX
from gateway.rules import NO_MATCH
from topologies.formats import seconds
from topologies.planning.airtime import observation_bytes, peak_bytes
from topologies.planning.experiment import Experiment
from topologies.planning.sensing.sensors import switched_on_s
from topologies.planning.sensing.timers import batch_period_s, is_read_with
from topologies.planning.shared_frames import sensors_as_sent
from topologies.rules import capacity as rules
from topologies.spec.model import Spec
from underlay.diagnostics import Diagnostic
from underlay.power.energy import Power
from underlay.power.sun import DAY_S
from underlay.wording import size

_READING_COST_S = 0.0003
"""The CPU time for one reading in a small star. Other architectures and larger networks mostly cost more."""
_READING_TRACE_BYTES = 700
"""What one reading adds to the trace of a small star, on Wi-Fi or LoRaWAN."""
_LONG_RUN_S = 3600.0


def expected_observations(experiment: Experiment) -> dict[str, int]:
    """The approximate number of counted observations by kind, if no source fails."""
    first_s, last_s = experiment.spec.counted_s
    counts: dict[str, float] = {}
    on_s = switched_on_s(experiment.spec, experiment.topology)
    for device, sensors in experiment.sources.items():
        for sensor in sensors:
            counted_s = sensor.active_s(max(first_s, on_s.get(device, 0.0)), last_s)
            counts[sensor.kind] = counts.get(sensor.kind, 0.0) + counted_s / sensor.period_s
    return {kind: round(count) for kind, count in counts.items()}


def sent_rates(experiment: Experiment) -> dict[str, list[tuple[SensorConfig, float]]]:
    """For each source, the sensors that load the network, with the observations per second to carry."""
    rates: dict[str, list[tuple[SensorConfig, float]]] = {}
    for device, device_sensors in sensors_as_sent(experiment).items():
        rates[device] = []
        if device in experiment.work_routes and experiment.work_routes[device].worker == device:
            continue
        for sensor in filter(None, device_sensors):
            rate = _busy_ratio(sensor, experiment.spec) / sensor.period_s
            if rate and not _is_discarded(experiment, sensor):
                rates[device].append((sensor, rate))
    return rates


def _busy_ratio(sensor: SensorConfig, spec: Spec) -> float:
    """The share of a sensor's rate that the network must carry on average.

    The backlog of a day may drain after sunset, for as long as the deadline allows.
    """
    if sensor.daylight is None:
        return 1.0
    days = sensor.daylight.daylight(sensor.start_s, min(sensor.stop_s, sensor.start_s + spec.duration_s))
    day_s = max((down_s - up_s for up_s, down_s in days), default=0.0)
    return day_s / min(DAY_S, day_s + spec.deadlines.of(sensor.kind))


def _is_discarded(experiment: Experiment, sensor: SensorConfig) -> bool:
    return experiment.architecture == "unconfirmed" and observation_bytes(sensor) > OBSERVATION_BYTES_MAX


def sleep_delays(experiment: Experiment) -> Iterator[Diagnostic]:
    """Warn if observations wait longer for a connection than the deadline allows.

    The first observation of a batch waits longest. Random and daytime sensors may not shorten its wait.
    """
    deadlines = experiment.spec.deadlines
    for device, sleep in experiment.sleep.items():
        device_sensors = experiment.sources.get(device)
        # A burst fills a batch at once, so a log's mean period says nothing about the wait.
        if not device_sensors or any(sensor.log for sensor in device_sensors):
            continue
        steady = [sensor for sensor in device_sensors if not sensor.on_motion and not sensor.daylight]
        if not steady:
            steady = list(device_sensors)
        # The wait ends when the batch is full, the interval is over, or an observation wakes the device.
        filled_s = round(batch_period_s(steady, sleep.batch) - batch_period_s(steady, 1), 6)
        waking = [sensor for sensor in steady if sensor.kind in sleep.wake_on]
        queued = [sensor for sensor in device_sensors if sensor.kind not in sleep.wake_on]
        queued_s = min(filled_s, sleep.interval_s or inf, *(sensor.period_s for sensor in waking))
        waits = [(sleep.connect_s, deadlines.of(sensor.kind)) for sensor in device_sensors]
        held = [sensor for sensor in queued if not any(is_read_with(sensor, other) for other in waking)]
        waits += [(sleep.connect_s + queued_s, deadlines.of(sensor.kind)) for sensor in held]
        wait_s, deadline_s = max(waits, key=lambda wait: wait[0] - wait[1])
        if wait_s > deadline_s:
            message = f"observations wait up to {seconds(wait_s)} for a connection"
            power = experiment.topology.network.device(device).power
            if power and sleep.connect_s > deadline_s:
                hint = _slow_wakeup_hint(power, deadline_s)
            else:
                hint = _long_queue_hint(sleep)
            yield rules.SLEEP_DELAY(
                f"{message}, but deadline_s is {deadline_s:g}", hint, subjects=[device], magnitude=wait_s
            )


def _slow_wakeup_hint(power: Power, deadline_s: float) -> str:
    """Name what makes a wake-up outlast the deadline, even if the device connects for every observation."""
    boot_s = power.board.boot_s
    if boot_s >= deadline_s:
        return f"The board boots for {seconds(boot_s)}. Raise deadline_s, or lower power.boot_s."
    if power.modem_off:
        return 'The modem is switched off in sleep. Raise deadline_s, or set radio.modem = "standby".'
    join_s = power.connect_s - boot_s
    return f"The radio needs {seconds(join_s)} to connect. Raise deadline_s, or lower radio.connect_s."


def _long_queue_hint(sleep: SleepConfig) -> str:
    """Name only the keys that hold observations back on this device."""
    keys = []
    if 1 < sleep.batch < inf:
        keys.append("sleep.batch")
    if sleep.interval_s:
        keys.append("sleep.interval_s")
    if not keys:
        return "Raise deadline_s, or add their kinds to sleep.wake_on."
    return f"Raise deadline_s, or lower {' or '.join(keys)}."


def sensors(experiment: Experiment) -> Iterator[Diagnostic]:
    """Warn of an empty measurement window, and of birdhouses without a sensor."""
    spec = experiment.spec
    if experiment.sources and not any(expected_observations(experiment).values()):
        message = "the measurement window may contain no observations"
        yield rules.FEW_OBSERVATIONS(message, "Raise duration_s or lower period_s.")
    needs_daylight = any(
        sensor.daylight for device_sensors in experiment.sources.values() for sensor in device_sensors
    )
    if needs_daylight and not experiment.sun.daylight_s(*spec.counted_s):
        message = "the sun is down during the whole measurement window, so daylight_only sensors are silent"
        yield rules.FEW_OBSERVATIONS(message, "Change sun.hour, or raise duration_s.")
    silent = [name for name in experiment.topology.birdhouses if name not in experiment.sources]
    if silent and spec.sensor and all(sensor.devices == "cam*" for sensor in spec.sensor):
        message = 'some birdhouses have no sensor, because sensor.devices is "cam*"'
        yield rules.NO_SENSOR(message, 'Use "*" for all birdhouses.', subjects=silent)


def long_run(experiment: Experiment) -> Iterator[Diagnostic]:
    """Warn if the readings alone would take over an hour to simulate."""
    if experiment.unending:
        return
    readings = sum(expected_observations(experiment).values())
    cost_s = readings * _READING_COST_S
    if cost_s > _LONG_RUN_S:
        yield rules.LONG_RUN(
            f"simulating {readings:,} readings takes about {seconds(cost_s)}, "
            f"at {_READING_COST_S * 1000:g} ms for each, "
            f"and writes a trace of about {size(readings * _READING_TRACE_BYTES)}, "
            f"at {size(_READING_TRACE_BYTES)} for each",
            "Lower duration_s, raise sensor.N.period_s, or use fewer devices.",
        )


def jobs(experiment: Experiment) -> Iterator[Diagnostic]:
    """Warn of a job that selects nothing of what the sensors generate."""
    has_other_data = experiment.unending or experiment.spec.program
    if not experiment.jobs or has_other_data:
        return
    from gateway.mapreduce.output.diagnosis import unmatched_series  # imports the job engine and numpy

    series = {(sensor.kind, device) for device, configs in experiment.sources.items() for sensor in configs}
    for n, (_, source) in enumerate(experiment.jobs):
        if experiment.work_routes:
            message = "the job has no input, because `offload` finishes observations and stores none"
            yield NO_MATCH(message, "Use an architecture that delivers them, such as star.", key=f"job[{n}]")
            continue
        for diagnostic in unmatched_series(source, sorted(series), f"job.{n}.parameters."):
            yield replace(diagnostic, key=f"job[{n}]")


def replays(experiment: Experiment) -> Iterator[Diagnostic]:
    """Report recorded series that are unused, cut short or repeated."""
    spec = experiment.spec
    replayed = (sensor.series for device_sensors in experiment.sources.values() for sensor in device_sensors)
    used = {(series.recording.path, series.device) for series in replayed if series}
    for n, replay in experiment.replays.items():
        yield from replay.diagnostics
        key = f"sensor[{n}]"
        recorded = (series for group in replay.series.values() for series in group)
        unused = [series.device for series in recorded if (series.recording.path, series.device) not in used]
        if unused:
            yield rules.SERIES_UNUSED("too few birdhouses to replay every series", key=key, subjects=unused)
        _, stop_s = spec.counted_s
        needed = (stop_s - spec.warmup_s / 2) / spec.sensor[n].period_s
        fewest, most = replay.readings
        if not experiment.unending and needed < most - 1:
            yield rules.SERIES_TRUNCATED(f"the run replays about {needed:,.0f} of {most:,} readings", key=key)
        if not experiment.unending and needed > fewest:
            yield rules.SERIES_REPEATED(f"{fewest:,} readings repeat to give about {needed:,.0f}", key=key)


def oversized_datagrams(experiment: Experiment) -> Iterator[Diagnostic]:
    for device, device_sensors in experiment.sources.items():
        for sensor in device_sensors:
            size = peak_bytes(sensor)
            if size > OBSERVATION_BYTES_MAX:
                message = f"a {size:,}-byte {sensor.kind} observation exceeds one datagram and is discarded"
                yield rules.DATAGRAM_TOO_LARGE(message, subjects=[device])
