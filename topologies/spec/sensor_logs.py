"""Reads the logs of the sensors with `trigger = "file"`, and derives their periods and the run's length.

All logs of a spec share one origin: their earliest row is due at the end of the warm-up.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping
from functools import lru_cache
from math import floor
from pathlib import Path

import msgspec
from msgspec.structs import replace

from edge.observation import PAYLOAD_BYTES_MAX
from edge.sensors.triggers import LogRows
from gateway.observations.validation import EVENT_S_MAX
from gateway.tables.options import TableOptions, as_spec_keys
from topologies.spec.inputs import located
from topologies.spec.model import SensorSettings, Spec
from topologies.spec.validation.sensor_rules import plain_name
from underlay.diagnostics import Diagnostic
from underlay.errors import InputError, unknown


class Log(msgspec.Struct, frozen=True):
    """The rows that one `[[sensor]]` replays."""

    rows: dict[str, LogRows]
    """By the camera's name in the file."""
    kinds: set[str]
    """All kinds that a column of the file names."""
    diagnostics: tuple[Diagnostic, ...]


def load_logs(spec: Spec, folder: Path) -> dict[int, Log]:
    """The logs by their sensor's position. File names are relative to `folder`. Raises InputError."""
    return {
        n: _load(sensor, f"sensor[{n}].file", folder) for n, sensor in enumerate(spec.sensor) if sensor.is_log
    }


def span_s(logs: Mapping[int, Log]) -> tuple[float, float]:
    """The times of the first and the last row of all logs, in Unix seconds."""
    cameras = [rows for log in logs.values() for rows in log.rows.values()]
    return min(rows[0][0] for rows in cameras), max(rows[-1][0] for rows in cameras)


def window_end_s(spec: Spec, logs: dict[int, Log]) -> float:
    """The first whole second of the run at which all rows have been due."""
    first_s, last_s = span_s(logs)
    return floor(spec.warmup_s + last_s - first_s) + 1.0


def with_log_periods(spec: Spec, logs: dict[int, Log]) -> Spec:
    """Give each log the mean period of its cameras, from which the idle timers follow."""
    start_s, stop_s = spec.counted_s
    length_s = max(window_end_s(spec, logs), stop_s) - start_s
    sensors = list(spec.sensor)
    for n, log in logs.items():
        period_s = length_s * len(log.rows) / sum(map(len, log.rows.values()))
        sensors[n] = replace(sensors[n], period_s=min(max(round(period_s, 3), 1e-3), 1e8))
    return replace(spec, sensor=tuple(sensors))


def with_log_sizes(spec: Spec, logs: Mapping[int, Log]) -> Spec:
    """A copy for choosing boards, buffers and timeouts, in which each log states its largest size."""
    sensors = list(spec.sensor)
    for n, log in logs.items():
        sensors[n] = replace(
            sensors[n], payload_bytes=max(size for rows in log.rows.values() for _, size in rows)
        )
    return replace(spec, sensor=tuple(sensors))


def _load(sensor: SensorSettings, key: str, folder: Path) -> Log:
    from gateway.tables.replaying import file_version  # imports numpy
    from gateway.tables.schema import embedded

    path = located(sensor.file or "", folder).absolute()
    try:
        options = (sensor.table or TableOptions()).updated(TableOptions(columns=sensor.columns or ""))
        packed = msgspec.msgpack.encode(embedded(options, folder))
        return _read(path, file_version(path), packed, sensor.kind, sensor.payload_bytes)
    except InputError as error:
        where = ": ".join(filter(None, (sensor.file, as_spec_keys(error.key or ""))))
        raise InputError(
            f"{where}: {as_spec_keys(error.problem)}", key=key, hint=as_spec_keys(error.hint or "")
        ) from error


@lru_cache(maxsize=32)
def _read(path: Path, version: object, packed: bytes, kind: str, payload_bytes: int | None) -> Log:
    """Read a file once for all architectures and seeds. A changed file has a new `version`."""
    from gateway.tables.event_rows import event_rows

    options = msgspec.msgpack.decode(packed, type=TableOptions)
    rows, layout = event_rows(path, options, with_sizes=not payload_bytes)
    if not rows:
        raise InputError("has no rows")
    by_camera = defaultdict(list)
    for row in rows:
        if row.kind and plain_name(row.kind) != kind:
            continue
        size_bytes = payload_bytes or row.size_bytes
        if not 1 <= size_bytes <= PAYLOAD_BYTES_MAX:
            problem = f"line {row.line}: {size_bytes:,} bytes is out of range (1 to {PAYLOAD_BYTES_MAX:,})"
            raise InputError(problem, hint="correct the row, or set one size in payload_bytes")
        if not 0 <= row.t_event <= EVENT_S_MAX:
            raise InputError(f"line {row.line}: a gateway rejects times outside the years 1970 to 2286")
        by_camera[row.device].append((row.t_event, size_bytes))
    kinds = set(map(plain_name, dict.fromkeys(row.kind for row in rows if row.kind)))
    if not by_camera:
        raise unknown("kind", kind, sorted(kinds), None)
    diagnostics = tuple(
        replace(found, message=as_spec_keys(found.message), hint=as_spec_keys(found.hint))
        for found in layout.diagnostics
    )
    return Log({name: tuple(by_camera[name]) for name in sorted(by_camera)}, kinds, diagnostics)
