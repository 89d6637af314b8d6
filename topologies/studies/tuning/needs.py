"""What an experiment must have for a configuration to matter. Without it, a trial could win only by luck."""

from __future__ import annotations

from msgspec.structs import replace

from topologies.faults.stated_batteries import stated_batteries
from topologies.planning.architectures.gossip import on_demand_series
from topologies.planning.experiment import Experiment
from topologies.planning.sleep_state import resumption_works, reuses_connection
from topologies.spec.architectures.gossip import GossipOptions

_RESTARTING_FAULTS = {"crash", "restart", "empty-battery", "stop-service", "fail-disk"}


def viewers(experiment: Experiment) -> bool:
    return bool(experiment.spec.viewer)


def sleepers(experiment: Experiment) -> bool:
    return bool(experiment.sleep)


def reused_connections(experiment: Experiment) -> bool:
    return any(reuses_connection(experiment, device) for device in experiment.sleep)


def full_handshakes(experiment: Experiment) -> bool:
    """Whether there are any that a ticket could replace."""
    return experiment.spec.tls is True and resumption_works(experiment)


def copied_pictures(experiment: Experiment) -> bool:
    """Whether gossip copies observations everywhere that it could send on demand."""
    assert isinstance(experiment.options, GossipOptions)
    on_demand = replace(experiment.options, pictures="on-demand")
    return on_demand_series(experiment, on_demand) != on_demand_series(experiment, experiment.options)


def memory_loss(experiment: Experiment) -> bool:
    """Whether a device may lose what it holds in memory, with any seed."""
    spec = experiment.spec
    kinds = {fault.kind for fault in (*spec.fault, *spec.random_fault, *spec.cascade)}
    return bool(kinds & _RESTARTING_FAULTS or stated_batteries(experiment) or experiment.sleep)
