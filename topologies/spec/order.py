"""Sorts a spec's tables by their content, so that moving a table in the file changes no random numbers."""

from __future__ import annotations

from pathlib import PurePath
from typing import get_args

import msgspec

from topologies.spec.model import ObservationKind, SensorSettings, Spec
from topologies.spec.values import Table

_KIND_RANKS = {kind: n for n, kind in enumerate(get_args(ObservationKind))}


def content(table: Table) -> bytes:
    """A sort key that ties only for equal tables."""
    return msgspec.json.encode(table, order="deterministic")


def sensor_order(spec: Spec) -> list[int]:
    """The indices of the sensors, by period and then by kind."""
    return sorted(range(len(spec.sensor)), key=lambda n: _sensor_key(spec.sensor[n]))


def _sensor_key(sensor: SensorSettings) -> tuple[float, int, bytes, str]:
    """The sort key of a sensor. It omits the file's folder, because storing a spec can rewrite its paths."""
    rank = _KIND_RANKS.get(sensor.kind, len(_KIND_RANKS))
    rest = content(msgspec.structs.replace(sensor, deadline_s=None, file=None))
    return sensor.period_s, rank, rest, PurePath(sensor.file or "").name
