"""Radio energy per node in the measurement window, its fairness, and the projected battery lifetime.

A crashed device draws no power. On a shared channel, a radio that is always on also pays for overhearing.
The lifetime is that of a device that keeps running, so neither its crashes nor an idle cool-down lengthen it.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable

import msgspec

from topologies.metrics.balance import jain
from topologies.metrics.outages import Outage
from topologies.metrics.trace_data import TraceData
from underlay.energy import RadioTime, energy


class NodeEnergy(msgspec.Struct, frozen=True):
    """Joules of one device's radio, by state."""

    total_j: float
    transmit_j: float
    receive_j: float
    listen_j: float
    sleep_j: float
    battery: bool
    lifetime_s: float | None
    """Lifetime of a full battery at the mean power while the device ran. None on mains power."""


class EnergyShare(msgspec.Struct, frozen=True):
    """Energy of a group of nodes."""

    nodes: int
    total_j: float
    mean_j: float | None
    max_j: float | None
    jain: float | None


class EnergyUse(msgspec.Struct, frozen=True):
    """Energy of the run."""

    all: EnergyShare
    battery: EnergyShare
    lifetime_s: float | None
    """Time until the first battery is empty. None without batteries."""
    by_device: dict[str, NodeEnergy]


def energy_use(trace: TraceData, outages: Iterable[Outage]) -> EnergyUse:
    """Joules of every device that has a radio."""
    start_s, stop_s = trace.manifest.warmup_s, trace.manifest.stop_s
    transmit_s, receive_s = trace.series.radio_times(start_s, stop_s)
    down_s: defaultdict[str, float] = defaultdict(float)
    for outage in outages:
        if outage.kind == "crash":
            down_s[outage.subject] += max(0.0, outage.until(stop_s) - max(start_s, outage.start_s))
    by_device = {}
    for device in trace.manifest.devices:
        if device.radio is None:
            continue
        on_s = round(stop_s - start_s - down_s[device.name], 9)
        active_s = (transmit_s[device.name], receive_s[device.name]) if on_s else (0.0, 0.0)
        spent = energy(device.radio, RadioTime(on_s, *active_s))
        lifetime_s = None
        if device.battery_j is not None and spent.total_j > 0:
            lifetime_s = round(device.battery_j / spent.total_j * on_s, 3)
        by_device[device.name] = NodeEnergy(
            total_j=round(spent.total_j, 6),
            transmit_j=round(spent.transmit_j, 6),
            receive_j=round(spent.receive_j, 6),
            listen_j=round(spent.listen_j, 6),
            sleep_j=round(spent.sleep_j, 6),
            battery=device.battery_j is not None,
            lifetime_s=lifetime_s,
        )
    lifetimes = [node.lifetime_s for node in by_device.values() if node.lifetime_s is not None]
    return EnergyUse(
        all=_share([node.total_j for node in by_device.values()]),
        battery=_share([node.total_j for node in by_device.values() if node.battery]),
        lifetime_s=min(lifetimes, default=None),
        by_device=by_device,
    )


def _share(joules: list[float]) -> EnergyShare:
    total_j = sum(joules)
    fairness = jain(joules) if joules else None
    return EnergyShare(
        nodes=len(joules),
        total_j=round(total_j, 6),
        mean_j=round(total_j / len(joules), 6) if joules else None,
        max_j=max(joules, default=None),
        jain=None if fairness is None else round(fairness, 6),
    )
