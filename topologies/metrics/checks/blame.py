"""Finds the faults that can explain a finding, and those that go beyond what a design tolerates."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence

from kv.paxos import Settings
from topologies.metrics.checks.redundancy import excess_losses
from topologies.metrics.losses import DiskLoss, disk_losses
from topologies.metrics.outages import Outage
from topologies.metrics.trace_data import TraceData

BLAMED_MAX = 3
BYSTANDER_WEIGHT = 0.25
"""Another birdhouse is less likely to be on a source's path than a relay, the hub or the sink."""
OWN_WEIGHT = 2.0
KIND_WEIGHTS = {
    **dict.fromkeys(("degrade", "corrupt-frames", "slow-device", "slow-disk"), 0.4),
    **dict.fromkeys(("skew-clock", "duplicate-frames", "reorder-frames"), 0.02),
}
"""How likely a fault is to stop data, relative to a crash or a cut. All weights are assumptions."""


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
        """The outages of `devices` that best overlap an interval. `own` is the source that suffered."""

        def overlap(from_s: float, until_s: float) -> float:
            spanned_s = max(end_s, until_s) - min(start_s, from_s)
            return (min(end_s, until_s) - max(start_s, from_s)) / (spanned_s or 1)

        return self._ranked(start_s, end_s, devices, own, overlap)

    def on_the_way(self, made_s: float, due_s: float, source: str) -> tuple[str, ...]:
        """The outages that an observation met first. It was probably gone before the later ones began."""
        return self._ranked(
            made_s, due_s, self.edge, source, lambda from_s, _: 1 / (1 + max(0, from_s - made_s))
        )

    def wrong_clocks(self, t_s: float, source: str) -> tuple[str, ...]:
        """The clock faults of a source and the gateways. No other fault makes an observation invalid."""
        manifest = self._trace.manifest
        return tuple(
            _outage_text(outage)
            for outage in self._outages
            if outage.kind == "skew-clock"
            and (outage.subject == source or outage.subject in manifest.sinks)
            and outage.start_s <= t_s <= outage.until(manifest.duration_s)
        )[:BLAMED_MAX]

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
        """The disk faults that left a replica group with too few disks at once; empty if none did."""
        return tuple(map(_loss_text, excess_losses(self._trace)))

    def too_much_drift(self) -> tuple[str, ...]:
        """The faults that let a storage host's clock drift more than read leases allow for."""
        limit_ppm = Settings().drift_ratio * 1e6
        return tuple(
            f"skew-clock {getattr(fault, 'device', '')} at {t_s:.1f} s"
            for t_s, fault, *_ in self._trace.faults
            if getattr(fault, "device", "") in self._hosts and abs(getattr(fault, "drift_ppm", 0)) > limit_ppm
        )[:BLAMED_MAX]

    def _ranked(
        self,
        start_s: float,
        end_s: float,
        devices: Collection[str],
        own: str,
        match: Callable[[float, float], float],
    ) -> tuple[str, ...]:
        ranked = []
        for outage in self._outages:
            until_s = outage.until(self._trace.manifest.duration_s)
            if max(start_s, outage.start_s) <= min(end_s, until_s) and any(
                d in devices for d in outage.devices
            ):
                weight = KIND_WEIGHTS.get(outage.kind, 1.0)
                if own in outage.devices:
                    weight *= OWN_WEIGHT
                elif not self._birdhouses.isdisjoint(outage.devices):
                    weight *= BYSTANDER_WEIGHT
                ranked.append((-weight * match(outage.start_s, until_s), -weight, _outage_text(outage)))
        return tuple(text for *_, text in sorted(ranked)[:BLAMED_MAX])


def _outage_text(outage: Outage) -> str:
    what = (outage.detail or "crash") if outage.kind == "crash" else f"{outage.kind} {outage.detail}".rstrip()
    return f"{what} {outage.subject} at {outage.start_s:.1f} s"


def _loss_text(loss: DiskLoss) -> str:
    return f"{loss.kind} {loss.device} at {loss.at_s:.1f} s"
