"""Converts replayed files to one unit for each kind of observation, as a job does with its input files."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from edge.sensors.datasets import SENSOR_UNITS
from topologies.planning.sensing.replays import Replay
from topologies.spec.model import SensorSettings
from underlay.data.meaning import base_unit, common_unit


def with_common_units(sensors: Sequence[SensorSettings], replays: Mapping[int, Replay]) -> dict[int, Replay]:
    """Return the replays, converted to a common unit wherever sensors differ in the unit of a kind.

    Sensors normally send bare numbers. A converted series is sent with its unit.
    """
    units_by_kind = defaultdict[str, set[str]](set)
    for number, sensor in enumerate(sensors):
        if number in replays:
            for kind, unit in replays[number].units.items():
                units_by_kind[kind].add(unit)
        elif not sensor.payload_bytes:
            units_by_kind[sensor.kind].add(SENSOR_UNITS.get(sensor.kind, ""))
    return {number: _converted(replay, units_by_kind) for number, replay in replays.items()}


def _converted(replay: Replay, units_by_kind: Mapping[str, set[str]]) -> Replay:
    series = dict(replay.series)
    units = dict(replay.units)
    for kind, unit in replay.units.items():
        # Convert only if another sensor states a different unit for this kind.
        if unit and units_by_kind[kind] - {unit, ""}:
            convertible = [
                other for other in sorted(units_by_kind[kind]) if base_unit(other) == base_unit(unit)
            ]
            units[kind] = common_unit(convertible)
            series[kind] = [replace(recorded, unit=unit, sent_unit=units[kind]) for recorded in series[kind]]
    return replace(replay, series=series, units=units)
