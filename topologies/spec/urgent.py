"""Which kinds of observation overtake pictures."""

from __future__ import annotations

from topologies.spec.model import SensorSettings, Spec
from topologies.spec.validation.sensor_rules import plain_name


def urgent_kinds(spec: Spec) -> frozenset[str]:
    """The kinds of the sensors with `urgent`, as their observations spell them."""
    return frozenset(sent_kind(sensor) for sensor in spec.sensor if sensor.urgent)


def sent_kind(sensor: SensorSettings) -> str:
    return plain_name(sensor.kind) if sensor.file else sensor.kind
