"""Warns where a default that the spec does not mention can decide the result."""

from __future__ import annotations

from collections.abc import Iterator

from topologies.planning.experiment import Experiment
from topologies.rules import capacity as rules
from topologies.rules.specs import UNUSED_KEY
from topologies.spec.model import StorageSettings
from underlay.diagnostics import Diagnostic


def unused_queues(experiment: Experiment) -> Iterator[Diagnostic]:
    """Warn of `queue_bytes` on devices without a sensor.

    A queue holds a device's own observations, so the size of a hub's or relay's changes nothing.
    """
    for n, settings in enumerate(experiment.spec.device):
        if settings.queue_bytes is None:
            continue
        devices = experiment.topology.devices(settings.devices, f"device[{n}].devices")
        if experiment.sources.keys().isdisjoint(devices):
            yield UNUSED_KEY("has no effect: these devices have no sensor", key=f"device[{n}].queue_bytes")


def unused_urgent(experiment: Experiment) -> Iterator[Diagnostic]:
    """Warn of `urgent` in an architecture that has no means to let a reading overtake."""
    if experiment.architecture in ("star", "caching", "gossip"):
        return
    for n, sensor in enumerate(experiment.spec.sensor):
        if sensor.urgent:
            message = (
                f"{sensor.kind} overtakes pictures in star, caching and gossip, but not in {experiment.name}"
            )
            yield UNUSED_KEY(message, key=f"sensor[{n}].urgent")


def idle_hosts(experiment: Experiment) -> Iterator[Diagnostic]:
    """Warn if added storage hosts hold no data, because the number of replicas is the default."""
    storage = experiment.spec.storage
    default = StorageSettings()
    one_group = storage.kind == "paxos" and not experiment.spec.change
    if one_group and storage.hosts > default.hosts and storage.replicas == default.replicas:
        message = f"only {storage.replicas} of the {storage.hosts} storage hosts hold data"
        yield rules.IDLE_HOSTS(message, 'Raise storage.replicas, or use storage.kind = "sharded".')
