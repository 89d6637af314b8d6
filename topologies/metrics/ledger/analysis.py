"""Builds all parts of a run's ledger, and sums them up for `summary.json`."""

from __future__ import annotations

from functools import cached_property
from math import inf
from statistics import fmean

from topologies.metrics.failures.outages import outages
from topologies.metrics.ledger.accounts import Accounts, Miss
from topologies.metrics.ledger.backlog import Backlog, Backlogs
from topologies.metrics.ledger.blame import Blame, BlamedMiss
from topologies.metrics.ledger.reachability import network_of
from topologies.metrics.ledger.reasons import main_clause, reasons
from topologies.metrics.ledger.stalls import Stalls
from topologies.metrics.ledger.storage import StorageCauses
from topologies.metrics.ledger.totals import Ledger
from topologies.metrics.network.roaming import roaming
from topologies.metrics.records.trace_data import TraceData
from topologies.metrics.timeliness.delivery import Pairs
from underlay.faults import LinkUp
from underlay.support.intervals import length


class DeliveryAnalysis:
    """The one source for delivery, availability, the effects of outages, the verdict and `why`.

    Attributes:
        pairs, to_sink: the arrivals at all subscribers, and at the sink alone.
        accounts: the fate of every scheduled pair.
        stalls, storage: when storage was unavailable, and why.
    """

    def __init__(self, trace: TraceData) -> None:
        self.trace = trace
        manifest = trace.manifest
        self.pairs = self.to_sink = Pairs.of(trace, (manifest.sink,))
        if manifest.subscribers == "all":
            self.pairs = Pairs.of(trace, tuple(dict.fromkeys((*manifest.birdhouses, manifest.sink))))
        # The network is needed only if an explicit `link-up` may have ended a part of a larger cut.
        needs_network = any(
            isinstance(applied.fault, LinkUp) and applied.ends is None for applied in trace.faults
        )
        network = network_of(manifest) if needs_network else None
        self.outages = outages(trace.timeline, network)
        self.roaming = roaming(trace)
        self.accounts = Accounts(trace, self.pairs, self.outages, self.roaming)
        self.stalls = Stalls(trace, self.accounts.outage_index)
        self.storage = StorageCauses(self.accounts, self.stalls)

    @cached_property
    def storage_misses(self) -> list[Miss]:
        return list(self.storage.misses())

    @cached_property
    def blamed_misses(self) -> list[BlamedMiss]:
        return list(Blame(self.accounts, self.pairs).misses())

    @cached_property
    def growing_backlog(self) -> Backlog | None:
        return self._backlogs.growing()

    @cached_property
    def is_recovering(self) -> bool:
        """Whether the window ends too soon after a fault to rule out an overload."""
        return not self.growing_backlog and self._backlogs.is_recovering()

    @cached_property
    def _backlogs(self) -> Backlogs:
        return Backlogs(self.accounts, self.pairs, self.stalls, self.storage)

    @cached_property
    def ledger(self) -> Ledger:
        accounts, manifest = self.accounts, self.trace.manifest
        ranked_reasons = reasons(accounts.misses)
        unavailable_ratios = [
            length(periods) / (manifest.stop_s - manifest.warmup_s)
            for periods in accounts.unavailable.values()
        ]
        arrived = sum(id_ in self.stalls.given_s for id_ in self.trace.counted.made)
        stalled_s = self.storage.stalled_s()
        mechanisms = [finding.mechanism for finding in stalled_s if finding.mechanism]
        return Ledger(
            fates=accounts.between(-inf, inf),
            by_kind=accounts.by("kind"),
            by_source=accounts.by("source"),
            reasons=ranked_reasons,
            storage_reasons=reasons(self.storage_misses),
            unknown=sum(reason.count for reason in ranked_reasons if reason.cause == "unknown"),
            availability=round(1 - fmean(unavailable_ratios), 6) if unavailable_ratios else None,
            limits=accounts.resources.limits(),
            schedule_known=self.trace.counted.schedule_known,
            stored_in_time_ratio=1 - len(self.storage_misses) / arrived if arrived else None,
            stall_reason=main_clause(stalled_s),
            stalls_awaited_routes=any(mechanism.awaited_routes for mechanism in mechanisms),
            stalls_were_partial={mechanism.others_served for mechanism in mechanisms} == {True},
        )
