"""Finds the faults to blame for a failed check, including faults that exceed what the design tolerates."""

from __future__ import annotations

from collections.abc import Iterable

from topologies.formats import run_time
from topologies.metrics.checks.redundancy import excess_losses
from topologies.metrics.failures.losses import DiskLoss, disk_losses
from topologies.metrics.failures.outages import Outage
from topologies.metrics.ledger.analysis import DeliveryAnalysis
from topologies.metrics.ledger.blockages import blocks
from topologies.metrics.ledger.outage_index import CUTS, Timeline, is_stopped_worker
from topologies.metrics.ledger.routes import Host, Leg
from topologies.spec.tables.clients import Change

BLAMED_MAX = 3
STOPPING = ("crash", "pause", "stop-service", "process-ended", "fail-disk", *CUTS)


class Blame:
    """The faults of one run."""

    def __init__(self, analysis: DeliveryAnalysis) -> None:
        self._trace = trace = analysis.trace
        self._routes = analysis.accounts.routes
        self._replication = analysis.storage.replication
        self._outages = Timeline(outage for outage in analysis.outages if not is_stopped_worker(outage))
        self._losses = disk_losses(trace)
        self._hosts = {device.name for device in trace.manifest.devices if device.role == "storage"}
        self._storage = self._hosts | trace.manifest.sinks

    def of_stale_answer(self, origin: str, cache: str, expired_s: float, served_s: float) -> tuple[str, ...]:
        """The outages that kept a cache from reaching the origin after its copy had expired."""
        if origin not in self._routes.reachability.neighbours:
            return ()
        route = self._routes.at((Leg(Host(origin), Host(cache), relayed=True),), expired_s, served_s)
        blocking = (outage for outage in route.outages(expired_s, served_s) if blocks(outage, route))
        return labels(_longest_first(blocking, expired_s, served_s))

    def of_unfinished(self, change: Change) -> tuple[str, ...]:
        """The faults that still blocked a change at the end."""
        return labels(self._replication.blocking_change(change, self._trace.manifest.duration_s))

    def of_read_back(self) -> tuple[str, ...]:
        """The faults that kept any gateway from reading the store at the end."""
        end_s = self._trace.manifest.duration_s
        faults: list[Outage] = []
        for gateway in sorted(self._trace.manifest.sinks):
            for claim in self._replication.claims(end_s, end_s, gateway):
                faults += claim.finding.faults
        return labels(faults)

    def of_stall(self, start_s: float, end_s: float) -> tuple[str, ...]:
        """The faults that kept the gateways from writing to the store in an interval."""
        claims = self._replication.claims(start_s, end_s)
        return labels(fault for claim in claims for fault in claim.finding.faults)

    def in_storage(self, start_s: float, end_s: float) -> tuple[str, ...]:
        """Lost disks and outages of gateways and storage hosts in an interval."""
        disks = (
            _loss_text(loss)
            for loss in self._losses
            if loss.device in self._storage and start_s <= loss.at_s <= end_s
        )
        stopping = (
            outage
            for outage in self._outages.during(start_s, end_s)
            if outage.kind in STOPPING and not self._storage.isdisjoint(outage.devices)
        )
        return (*disks, *labels(_longest_first(stopping, start_s, end_s)))[:BLAMED_MAX]

    def disk_of(self, device: str, until_s: float) -> tuple[str, ...]:
        """The last fault that destroyed data on a device's disk by that time."""
        losses = [loss for loss in self._losses if loss.device == device and loss.at_s <= until_s]
        if not losses:
            return ()
        return (_loss_text(losses[-1]),)

    def too_many_disks(self) -> tuple[str, ...]:
        """The disk faults that left a replica group with too few disks at once; empty if none did."""
        return tuple(map(_loss_text, excess_losses(self._trace)))

    def too_much_drift(self) -> tuple[str, ...]:
        """The faults that let a storage host's clock drift more than read leases allow for."""
        from kv.paxos import Settings

        limit_ppm = Settings().drift_ratio * 1e6
        texts: list[str] = []
        for t_s, fault, *_ in self._trace.faults:
            device = getattr(fault, "device", "")
            drift_ppm = getattr(fault, "drift_ppm", 0)
            if device in self._hosts and abs(drift_ppm) > limit_ppm:
                texts.append(f"skew-clock {device} at {run_time(t_s, 1)}")
        return tuple(texts[:BLAMED_MAX])


def labels(faults: Iterable[Outage]) -> tuple[str, ...]:
    return tuple(fault.label for fault in dict.fromkeys(faults))[:BLAMED_MAX]


def _longest_first(outages: Iterable[Outage], start_s: float, end_s: float) -> list[Outage]:
    def rank(outage: Outage) -> tuple[float, str]:
        covered_s = outage.until(end_s) - max(start_s, outage.start_s)
        return -covered_s, outage.subject

    return sorted(outages, key=rank)


def _loss_text(loss: DiskLoss) -> str:
    return f"{loss.kind} {loss.device} at {run_time(loss.at_s, 1)}"
