"""Converts replayed files to one unit for each kind of observation, as a job does with its input files."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping

from msgspec.structs import replace

from gateway.meaning import base_unit, common_unit
from topologies.planning.sensing.replays import Replay
from topologies.spec.model import Spec


def with_common_units(spec: Spec, replays: Mapping[int, Replay]) -> dict[int, Replay]:
    """Return the replays, converted to a common unit wherever sensors differ in the unit of a kind.

    A series is sent with its unit. With older defaults, only a converted one is.
    """
    units_by_kind = defaultdict[str, set[str]](set)
    for number, sensor in enumerate(spec.sensor):
        if number in replays:
            for kind, unit in replays[number].units.items():
                units_by_kind[kind].add(unit)
        elif not sensor.payload_bytes:
            units_by_kind[sensor.kind].add(sensor.value_unit)
    return {number: _converted(replay, units_by_kind) for number, replay in replays.items()}


def _converted(replay: Replay, units_by_kind: Mapping[str, set[str]]) -> Replay:
    series = dict(replay.series)
    units = dict(replay.units)
    for kind, unit in replay.units.items():
        has_other_units = units_by_kind[kind] - {unit, ""}
        if unit and has_other_units:
            convertible = [
                other for other in sorted(units_by_kind[kind]) if base_unit(other) == base_unit(unit)
            ]
            units[kind] = common_unit(convertible)
        if unit:
            series[kind] = [replace(recorded, unit=unit, sent_unit=units[kind]) for recorded in series[kind]]
    return replace(replay, series=series, units=units)
