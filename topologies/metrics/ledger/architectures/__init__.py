"""What `journeys` needs to know about each architecture to explain a late observation.

An `Architecture` answers two questions. Between which processes does an observation travel? These are its
*legs*, such as source to broker and broker to sink. And which delays does the protocol itself add, such as a
full MQTT window? These are its *claims*.

A *pair* is one observation and one subscriber. A `Case` is a pair that was generated and is not on time
(`flows`). A `DelayClaim` is the seconds of a wait that one cause accounts for, and its `Finding` names that
cause (`causes`).

Start at `base`, which has the questions. Each other module has the answers of one architecture.
"""

from __future__ import annotations

from topologies.metrics.ledger.architectures.base import Architecture, Wait
from topologies.metrics.ledger.architectures.caching import Caching
from topologies.metrics.ledger.architectures.gossip import Gossip
from topologies.metrics.ledger.architectures.offload import Offload
from topologies.metrics.ledger.architectures.program import Program
from topologies.metrics.ledger.architectures.protocol import Protocol
from topologies.metrics.ledger.architectures.star import Star
from topologies.metrics.ledger.architectures.unconfirmed import Unconfirmed
from topologies.metrics.ledger.routes import Routes
from topologies.metrics.records.trace_data import TraceData

__all__ = ["Architecture", "Wait", "architecture_of"]


def architecture_of(trace: TraceData, routes: Routes) -> Architecture:
    """Choose the class by the name of the run's architecture. An unknown name gets the base class."""
    known = {
        architecture.__name__.lower(): architecture
        for architecture in (Unconfirmed, Star, Caching, Gossip, Offload, Protocol, Program)
    }
    return known.get(trace.schedule.architecture, Architecture)(trace, routes)
