"""Checks which rows of the sensors' logs a run leaves out, and whether the queues hold the bursts."""

from __future__ import annotations

from collections import Counter, defaultdict, deque
from collections.abc import Iterator

from msgspec.structs import replace

from gateway.tables.rules import DATA_SKIPPED
from topologies.formats import run_time
from topologies.planning.airtime import airtime_s
from topologies.planning.experiment import Experiment
from topologies.planning.sensing.logs import cameras_of
from topologies.planning.sensing.sensors import switched_on_s
from topologies.rules import capacity as rules
from topologies.spec.sensor_logs import span_s
from underlay.diagnostics import Diagnostic
from underlay.links.link import LinkSpec
from underlay.paths.hops import hops_of
from underlay.wording import size


def omitted_rows(experiment: Experiment) -> Iterator[Diagnostic]:
    """Report the rows that no device sends, and those that several do."""
    spec, logs = experiment.spec, experiment.logs
    cameras = {n: cameras_of(spec, experiment.topology, logs, n) for n in logs}
    on_s = switched_on_s(spec, experiment.topology)
    for n, log in logs.items():
        sensor, key = spec.sensor[n], f"sensor[{n}]"
        yield from (replace(found, file=sensor.file) for found in log.diagnostics)
        readers = [m for m in logs if spec.sensor[m].file == sensor.file]
        if kinds := sorted(log.kinds - {spec.sensor[m].kind for m in readers}):
            message = f"no sensor replays the rows of {', '.join(kinds)}"
            yield DATA_SKIPPED(message, "Give each kind a [[sensor]].", key=key)
        used = {camera for m in readers for camera in cameras[m].values()}
        if unused := [camera for camera in log.rows if camera not in used]:
            message = "too few birdhouses to replay every camera of the log"
            yield rules.SERIES_UNUSED(message, key=key, subjects=unused)
        copies = Counter(cameras[n].values())
        if twins := [device for device, camera in cameras[n].items() if copies[camera] > 1]:
            message = "several devices replay one camera of the log, so their bursts coincide"
            hint = 'If a column names the cameras, set columns = { device = "HEADING" }.'
            yield rules.LOG_REPEATED(message, hint if len(log.rows) == 1 else "", key=key, subjects=twins)
        start_s, stop_s = spec.counted_s
        origin_s = span_s(logs)[0] - start_s
        rows = [(device, t_s - origin_s) for device in cameras[n] for t_s, _ in log.rows[cameras[n][device]]]
        if early := sum(due_s < on_s.get(device, 0.0) for device, due_s in rows):
            message = f"{early:,} of {len(rows):,} rows are due before a [[change]] switches their device on"
            yield rules.LOG_TRUNCATED(message, key=key)
        if not experiment.unending and (late := sum(due_s >= stop_s for _, due_s in rows)):
            message = f"{late:,} of {len(rows):,} rows are due after {run_time(stop_s)}, and are not sent"
            yield rules.LOG_TRUNCATED(message, "Raise duration_s to send them.", key=key)


def full_queues(experiment: Experiment) -> Iterator[Diagnostic]:
    """Warn if a burst exceeds a queue, although the route's slowest medium carries only the logs' rows.

    Devices with the same slowest medium share it, and it serves their rows in the order of time.
    """
    rows_by_medium: dict[str, list[tuple[float, str, int, float]]] = defaultdict(list)
    for device, sensors in experiment.sources.items():
        rows = [row for sensor in sensors for row in sensor.log or ()]
        if rows and (route := _route(experiment, device)):
            medium = max(route, key=lambda name: _sending_s(route[name], rows[0][1]))
            rows_by_medium[medium] += [(t_s, device, n, _sending_s(route[medium], n)) for t_s, n in rows]
    peaks_bytes: Counter[str] = Counter()
    for medium_rows in rows_by_medium.values():
        waiting: deque[tuple[float, str, int]] = deque()
        held_bytes: Counter[str] = Counter()
        free_s = 0.0
        for t_s, device, size_bytes, sending_s in sorted(medium_rows):
            while waiting and waiting[0][0] <= t_s:
                _, sender, sent_bytes = waiting.popleft()
                held_bytes[sender] -= sent_bytes
            free_s = max(free_s, t_s) + sending_s
            waiting.append((free_s, device, size_bytes))
            held_bytes[device] += size_bytes
            peaks_bytes[device] = max(peaks_bytes[device], held_bytes[device])
    if full := [
        device for device, peak in peaks_bytes.most_common() if peak > experiment.queue_bytes(device)
    ]:
        peak_bytes, queue_bytes = peaks_bytes[full[0]], experiment.queue_bytes(full[0])
        yield rules.BURST_EXCEEDS_QUEUE(
            f"a burst leaves at least {size(peak_bytes)} waiting, but the queue holds {size(queue_bytes)}",
            f"The oldest are dropped. Raise device.queue_bytes above {peak_bytes}.",
            subjects=full,
        )


def _route(experiment: Experiment, device: str) -> dict[str, LinkSpec]:
    """The media by name that an observation crosses before it leaves its source's queue."""
    hops = hops_of(experiment.topology.network)
    route = {}
    while device in experiment.next_hops and device not in experiment.brokers[:1]:
        medium, spec = hops[device, experiment.next_hops[device]]
        route[medium.name] = spec
        device = experiment.next_hops[device]
    return route


def _sending_s(spec: LinkSpec, size_bytes: int) -> float:
    return airtime_s(spec, size_bytes) / spec.duty_cycle_ratio
