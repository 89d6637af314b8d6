"""The questions that every architecture answers, with the answers for an unknown protocol."""

from __future__ import annotations

from bisect import bisect
from collections.abc import Iterator, Sequence
from functools import cached_property
from math import inf
from typing import NamedTuple

from topologies.metrics.ledger.causes import UNKNOWN, DelayClaim, Finding, by_fault
from topologies.metrics.ledger.flows import Case
from topologies.metrics.ledger.gateway_outages import GatewayOutages
from topologies.metrics.ledger.resources import Resource
from topologies.metrics.ledger.routes import Host, Leg, Route, Routes
from topologies.metrics.records.trace_data import TraceData
from underlay.tracing.trace import NODES

FULL_RATIO = 0.8
"""A protocol's window counts as the limit from this utilisation on."""
NOT_HANDED_OVER = (inf, "")
"""The time and device of a handover that the trace does not show."""


class Wait(NamedTuple):
    """A pair on its route, from its generation to `until_s`."""

    case: Case
    route: Route
    until_s: float

    @property
    def seconds(self) -> float:
        return self.until_s - self.case.made_s

    def count(self, times_s: Sequence[float]) -> int:
        """How many of some sorted times lie in the wait."""
        return bisect(times_s, self.until_s) - bisect(times_s, self.case.made_s)


class Architecture:
    """The base class of the architectures. Its defaults suit a protocol that the ledger does not know."""

    patience_s = 90.0
    """The longest that the protocol's timers take to notice a repair and catch up."""
    relayed = True
    """Whether the devices on the route handle observations, and do not just forward packets."""
    answered = True
    """Whether the sender waits for answers, so that it needs the route back too."""
    retries = False
    """Whether the protocol is known to repair a lost frame."""
    repair_timer_s = 0.0
    """How long the protocol is known to wait before it repairs a lost frame, even on a fast route."""
    finds_detours = False
    """Whether the protocol gets around an outage by itself, without waiting for new routes."""
    subscriber = NODES
    """The process that receives observations."""
    brokers: Sequence[str] = ()
    """The broker devices, if any. Every observation must pass through one of them."""

    def __init__(self, trace: TraceData, routes: Routes) -> None:
        self.trace = trace
        self.routes = routes
        self.options = trace.schedule.options
        self.gateway_outages = GatewayOutages(trace, routes)
        self._sinks = tuple(sorted(trace.manifest.sinks))

    @cached_property
    def hop_by_hop(self) -> bool:
        """Whether the protocol sends only to neighbours, which it reaches without a route."""
        return False

    def targets(self, receiver: str) -> tuple[str, ...]:
        """The devices at which an arrival counts for this subscriber: all gateways for the sink."""
        if receiver == self.trace.manifest.sink:
            return self._sinks
        return (receiver,)

    def ends(self, case: Case) -> tuple[str, ...]:
        """The devices that the observation was bound for, of which it had to reach one."""
        return self.targets(case.receiver)

    def legs(self, case: Case) -> tuple[Leg, ...]:
        """The leg on which the pair spent most time, with one alternative for each possible end device."""
        if case.source in self.trace.schedule.sleepers:
            copied_s, holder = self._last_handover(case)
            # If a sleeper handed it over in the first half of the journey, most time was spent after that.
            if 2 * copied_s < case.made_s + case.arrived_s:
                return self._onward(Host(holder), case)
        return self._onward(Host(case.source), case)

    def ahead(self, case: Case, holder: str) -> tuple[Leg, ...]:
        """The possible next legs of an observation that is now at `holder`."""
        return self._onward(Host(holder), case)

    def all_legs(self, case: Case) -> tuple[Leg, ...]:
        """The possible legs of the whole journey."""
        return self.ahead(case, case.source)

    def claims(self, wait: Wait) -> Iterator[DelayClaim]:
        """Yield the delays that the protocol's own windows and timers account for."""
        yield from ()

    def round_trips(self, wait: Wait) -> int:
        """How often the sender has to wait for an answer before it can send the last byte."""
        return 0

    def hop_round_trips(self, wait: Wait) -> int:
        """Further round trips that all hops make at the same time, so that only the slowest counts."""
        return 0

    def clue(self, wait: Wait) -> Finding | None:
        """Weak evidence from the protocol's state, such as a lost connection.

        Such a state usually has a deeper cause in the network.
        """
        return None

    def root_cause(self, wait: Wait, finding: Finding) -> Finding:
        """Replace a finding if it has a deeper cause. Otherwise return it unchanged.

        With any protocol, frames that no gateway received are blamed on the outage of one of the gateways,
        unless the flow is never on time anyway.
        """
        case = wait.case
        if finding.cause == "no-gateway" and case.flow.ever_on_time:
            outages = self.gateway_outages.during(finding.place, case.made_s, wait.until_s)
            if outages:
                return by_fault(*outages, keys=finding.keys)
        return finding

    def unexplained(self, case: Case) -> Finding:
        """The finding for a miss that nothing else explains."""
        if self.trace.manifest.verdict.validity == "invalid":
            return Finding("machine")
        return UNKNOWN

    def waits_for(self, resource: Resource) -> bool:
        """Whether a saturated resource can delay an arrival.

        A disk delays an arrival only where the protocol waits for a commit.
        """
        return resource.kind != "disk"

    def must_listen(self, device: str) -> bool:
        """Whether the device has to receive more than one answer to each of its frames."""
        return True

    def _onward(self, start: Host, case: Case) -> tuple[Leg, ...]:
        """One leg from `start` to each device at which the pair can arrive."""
        targets = self.ends(case)
        ends = (Host(target, self.subscriber, replaceable=len(targets) > 1) for target in targets)
        return tuple(Leg(start, end, self.relayed, self.answered) for end in ends)

    def _last_handover(self, case: Case) -> tuple[float, str]:
        """When and to which device the source last handed the observation over."""
        return self.trace.sightings.copies.get(case.id, [NOT_HANDED_OVER])[-1]

    def _per_s(self, amount: float) -> float:
        return amount / (self.trace.manifest.stop_s - self.trace.manifest.warmup_s)
