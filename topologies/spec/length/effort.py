"""Estimates how long the simulation of a spec takes, from its workload alone.

The estimate never looks at the machine, so a spec has the same length everywhere. It counts transmissions,
each of one packet over one hop. The constants are assumptions on the safe side: most simulations are faster.
Changing one changes the length of some runs.
"""

from __future__ import annotations

from math import ceil, inf

from topologies.spec.length.outline import Outline
from topologies.spec.model import SensorSettings, Spec
from topologies.spec.options import VARIANTS
from topologies.spec.tables.viewers import USUAL_COUNT

_TRANSMISSION_S = 4e-4
"""The time to simulate one transmission, with its acknowledgement and its share of the metrics."""
_PACKET_BYTES = 1400
_PICTURE_BYTES = {"small": 30_000, "large": 160_000, "huge": 1_000_000}
_ROUTED = ("star", "caching", "unconfirmed", "offload")
"""Other architectures are assumed to copy each observation to every device."""
_TIMER_S = 2.0
"""The interval of a device's idle traffic where the timers do not follow the workload."""
_BUSY_PERIOD_S = 10.0
_CLOCK_PER_S = 0.05
"""What a simulated second costs even if nothing happens, in transmissions."""
_REPLICA_PER_S = 5.0
_BULK_PACKETS_PER_S = 1000.0
_CLOSED_LOOP_CALL_S = 0.005


def simulation_s(spec: Spec, outline: Outline, duration_s: float) -> float:
    """The estimated wait for the most expensive of the spec's architectures, if it runs this long."""
    stop_s = duration_s - spec.effective_cooldown_s
    transmissions = stop_s * _sensors_per_s(spec, outline) + duration_s * _idle_per_s(spec, outline)
    for flow in spec.traffic:
        per_s = flow.rate_kbps * 125 / flow.packet_bytes if flow.rate_kbps else _BULK_PACKETS_PER_S
        transmissions += per_s * outline.mean_hops * _active_s(flow.start_s, flow.stop_s, duration_s)
    for client in spec.client:
        per_s = client.rate_per_s or 1 / (_CLOSED_LOOP_CALL_S + (client.think_s or 0.0))
        per_s *= client.count * len(outline.devices(client.devices))
        transmissions += per_s * spec.storage.replicas * _active_s(client.start_s, client.stop_s, stop_s)
    for viewer in spec.viewer:
        per_s = USUAL_COUNT * viewer.rate_per_s * len(outline.devices(viewer.devices))
        packets = [_packets(sensor) for sensor in spec.sensor if viewer.kind in (None, sensor.kind)]
        transmissions += per_s * max(packets, default=1) * outline.mean_hops * stop_s
    return transmissions * _TRANSMISSION_S


def copies(spec: Spec, outline: Outline) -> float:
    """How often the most expensive architecture transmits an observation on its way to the subscribers."""
    return outline.size if _floods(spec) else outline.mean_hops


def payload_bytes(sensor: SensorSettings) -> int:
    usual_bytes = _PICTURE_BYTES[sensor.pictures] if sensor.kind == "photograph" else 1
    return sensor.payload_bytes or usual_bytes


def _active_s(start_s: float | None, stop_s: float | None, end_s: float) -> float:
    return max(0.0, min(stop_s or inf, end_s) - (start_s or 0.0))


def _sensors_per_s(spec: Spec, outline: Outline) -> float:
    count = copies(spec, outline)
    if spec.storage.kind != "sink":
        count += spec.storage.replicas
    return count * sum(
        len(outline.devices(sensor.devices)) * _packets(sensor) / sensor.period_s for sensor in spec.sensor
    )


def _floods(spec: Spec) -> bool:
    if any(name in spec.protocol for name in spec.architectures):
        return True
    variants = [spec.variant.get(name) or VARIANTS.get(name) for name in spec.architectures]
    return spec.subscribers == "all" or not all(variant and variant.of in _ROUTED for variant in variants)


def _packets(sensor: SensorSettings) -> int:
    return ceil(payload_bytes(sensor) / _PACKET_BYTES)


def _idle_per_s(spec: Spec, outline: Outline) -> float:
    """Keep-alives and heartbeats, which are rare if observations are rare."""
    interval_s = min((sensor.period_s for sensor in spec.sensor), default=0.0)
    if spec.idle_timers == "fixed" or interval_s <= _BUSY_PERIOD_S:
        interval_s = _TIMER_S
    per_s = _CLOCK_PER_S + outline.size * outline.mean_hops / interval_s
    if spec.storage.kind != "sink":
        groups = spec.storage.groups + 1 if spec.storage.kind == "sharded" else 1
        per_s += (
            groups
            * spec.storage.replicas
            * _REPLICA_PER_S
            * _TIMER_S
            / min(interval_s, spec.deadlines.shortest_s)
        )
    return per_s
