"""The time scale of a workload, from which the default idle timers follow.

See docs/reference/architecture-rules.md.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from edge.sensors.sensor import SensorConfig
from topologies.spec.model import Spec

BUSY_PERIOD_S = 10.0
"""The fixed timers of a few seconds suit periods up to this."""


class IdleScale(NamedTuple):
    period_s: float
    """The shortest period of a sensor. Traffic that only shows that a peer is alive can be this rare."""
    deadline_s: float
    """The shortest deadline. A failure that holds up data must be noticed and repaired well within this."""


def idle_scale_of(
    spec: Spec, own: Sequence[SensorConfig] = (), busy_period_s: float = BUSY_PERIOD_S
) -> IdleScale | None:
    """The scale of a device's `own` sensors, or else of the network. None where the fixed timers apply."""
    sensors = own or spec.sensor
    period_s = min((sensor.period_s for sensor in sensors), default=0.0)
    if spec.idle_timers == "fixed" or period_s <= busy_period_s:
        return None
    deadlines = spec.deadlines
    return IdleScale(
        period_s, min((deadlines.of(sensor.kind) for sensor in own), default=deadlines.shortest_s)
    )
