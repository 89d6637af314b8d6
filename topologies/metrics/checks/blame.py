"""Finds the faults that can explain a finding, and those that go beyond what a design tolerates."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from kv.paxos import Settings
from topologies.metrics.losses import DiskLoss, disk_losses
from topologies.metrics.outages import Outage
from topologies.metrics.trace_data import TraceData

BLAMED_MAX = 3
BYSTANDER_WEIGHT = 0.25
"""Another birdhouse is less likely to be on a source's path than a relay, the hub or the sink."""


class Blame:
    """The faults of one run. `storage` names gateways and storage hosts; `edge` omits those hosts."""

    def __init__(self, trace: TraceData, outages: Sequence[Outage]) -> None:
        self._trace = trace
        self._outages = outages
        self._losses = disk_losses(trace)
        self._hosts = {each.name for each in trace.manifest.devices if each.role == "storage"}
        self._birdhouses = set(trace.manifest.birdhouses)
        self.storage = self._hosts | trace.manifest.sinks
        self.edge = {each.name for each in trace.manifest.devices} - self._hosts

    def during(
        self, start_s: float, end_s: float, devices: Collection[str], own: str = ""
    ) -> tuple[str, ...]:
        """The outages of `devices` in an interval: those of the device `own` first, then by best overlap."""
        ranked = []
        for outage in self._outages:
            until_s = outage.until(self._trace.manifest.duration_s)
            shared_s = min(end_s, until_s) - max(start_s, outage.start_s)
            if shared_s >= 0 and any(device in devices for device in outage.devices):
                spanned_s = max(end_s, until_s) - min(start_s, outage.start_s)
                weight = 1 if self._birdhouses.isdisjoint(outage.devices) else BYSTANDER_WEIGHT
                match = weight * shared_s / (spanned_s or 1)
                ranked.append((own not in outage.devices, -match, _outage_text(outage)))
        return tuple(text for *_, text in sorted(ranked)[:BLAMED_MAX])

    def in_storage(self, start_s: float, end_s: float) -> tuple[str, ...]:
        """Lost disks and outages of gateways and storage hosts in an interval."""
        disks = (
            _loss_text(e) for e in self._losses if e.device in self.storage and start_s <= e.at_s <= end_s
        )
        return (*disks, *self.during(start_s, end_s, self.storage))[:BLAMED_MAX]

    def disk_of(self, device: str, until_s: float) -> tuple[str, ...]:
        """The last fault that destroyed data on a device's disk by that time."""
        return tuple(_loss_text(e) for e in self._losses if e.device == device and e.at_s <= until_s)[-1:]

    def too_many_disks(self) -> tuple[str, ...]:
        """The disk faults of a replica group that lost more disks than it can spare; empty if none did."""
        for hosts in self._trace.groups.values():
            spare = 1 if self._trace.manifest.storage == "primary-backup" else (len(hosts) - 1) // 2
            losses = {each.device: each for each in self._losses if each.device in hosts}
            if len(losses) > spare:
                return tuple(map(_loss_text, losses.values()))
        return ()

    def too_much_drift(self) -> tuple[str, ...]:
        """The faults that let a storage host's clock drift more than read leases allow for."""
        limit_ppm = Settings().drift_ratio * 1e6
        return tuple(
            f"skew-clock {getattr(fault, 'device', '')} at {t_s:.1f} s"
            for t_s, fault, *_ in self._trace.faults
            if getattr(fault, "device", "") in self._hosts and abs(getattr(fault, "drift_ppm", 0)) > limit_ppm
        )[:BLAMED_MAX]


def _outage_text(outage: Outage) -> str:
    what = (outage.detail or "crash") if outage.kind == "crash" else f"{outage.kind} {outage.detail}".rstrip()
    return f"{what} {outage.subject} at {outage.start_s:.1f} s"


def _loss_text(loss: DiskLoss) -> str:
    return f"{loss.kind} {loss.device} at {loss.at_s:.1f} s"
