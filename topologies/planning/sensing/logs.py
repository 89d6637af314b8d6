"""Decides which device replays which camera of a log, and which of its rows fall into the run."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Mapping
from itertools import accumulate

from msgspec.structs import replace

from edge.sensors.sensor import SensorConfig
from edge.sensors.triggers import LogRows
from topologies.network.roles import Roles
from topologies.planning.sensing.replays import recorded_names
from topologies.spec.model import Spec
from topologies.spec.sensor_logs import Log

BURST_S = 3600.0
"""Assumed: the default queue holds what a log has in any period of this length, even if nothing is sent."""


def cameras_of(spec: Spec, names: Roles, logs: Mapping[int, Log], n: int) -> dict[str, str]:
    """The camera that each device of sensor `n` replays. A device is left out if the log lacks its camera.

    Logs that have a camera in common are assigned together. So a device gets the alarms that belong to its
    pictures, even if another camera raised none.
    """
    related = [m for m, log in logs.items() if log.rows.keys() & logs[n].rows.keys()]
    observers = {m: names.observers(spec.sensor[m].devices, f"sensor[{m}].devices") for m in related}
    devices = set().union(*observers.values())
    cameras = sorted({camera for m in related for camera in logs[m].rows})
    camera_of = recorded_names([device for device in names.roles if device in devices], cameras)
    return {device: camera_of[device] for device in observers[n] if camera_of[device] in logs[n].rows}


def with_rows(
    sensor: SensorConfig, rows: LogRows, origin_s: float, on_s: float, length_s: float
) -> SensorConfig:
    """Give a sensor the rows from `on_s` to `length_s` after the origin, and what planning needs of them."""
    timed = ((round(t_s - origin_s, 6), size) for t_s, size in rows)
    due = tuple((elapsed_s, size) for elapsed_s, size in timed if on_s <= elapsed_s < length_s)
    return replace(
        sensor,
        log=due,
        data_start_s=origin_s,
        period_s=length_s / max(1, len(due)),
        payload_bytes=max(size for _, size in due or rows),
    )


def burst_bytes(sensors: Iterable[SensorConfig]) -> int:
    """The most bytes that the logs of a device have within `BURST_S`."""
    rows = sorted(row for sensor in sensors for row in sensor.log or ())
    totals = list(accumulate((size for _, size in rows), initial=0))
    return max(
        (totals[bisect_left(rows, (t_s + BURST_S, 0))] - totals[n] for n, (t_s, _) in enumerate(rows)),
        default=0,
    )
