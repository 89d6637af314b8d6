"""What the ledger knows about each architecture: where it keeps an observation, and why it waits."""

from __future__ import annotations

from topologies.metrics.ledger.architectures.caching import CachingJourneys
from topologies.metrics.ledger.architectures.gossip import GossipJourneys
from topologies.metrics.ledger.architectures.program import ProgramJourneys
from topologies.metrics.ledger.architectures.protocol import ProtocolJourneys
from topologies.metrics.ledger.architectures.star import StarJourneys
from topologies.metrics.ledger.architectures.unconfirmed import UnconfirmedJourneys
from topologies.metrics.ledger.journeys import Journeys
from topologies.metrics.ledger.ways import Ways
from topologies.metrics.trace_data import TraceData

_JOURNEYS: dict[str, type[Journeys]] = {
    "star": StarJourneys,
    "caching": CachingJourneys,
    "gossip": GossipJourneys,
    "program": ProgramJourneys,
    "unconfirmed": UnconfirmedJourneys,
    "protocol": ProtocolJourneys,
}


def journeys_of(trace: TraceData, ways: Ways) -> Journeys:
    return _JOURNEYS.get(trace.schedule.architecture, Journeys)(trace, ways)
