"""Warns where a default that the spec does not mention can decide the result."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import pairwise

from topologies.planning.experiment import Experiment
from topologies.planning.timing.pace import PACKET_BYTES
from topologies.rules import capacity as rules
from topologies.rules.specs import UNUSED_KEY
from topologies.spec.model import StorageSettings
from underlay.diagnostics import Diagnostic
from underlay.links.link import LinkSpec
from underlay.paths.hops import hops_of
from underlay.paths.routes import Router

DETOUR_RATIO, DETOUR_S_MIN = 4, 1.0
"""A backup link is too slow if an exchange exceeds both this multiple of the usual time and this minimum."""
_TIMER_KEYS = {"star": ("connect_timeout_s", "keepalive_s"), "caching": ("ack_timeout_s",)}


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


def slow_backup_link(experiment: Experiment) -> Iterator[Diagnostic]:
    """Warn of a backup link that is too slow for the default timers.

    The timers of star and caching follow the healthy routes, but a fault can move traffic elsewhere.
    """
    topology = experiment.topology
    unset_keys = [
        f"{experiment.architecture}.{key}"
        for key in _TIMER_KEYS.get(experiment.architecture, ())
        if getattr(experiment.options, key) is None
    ]
    if not (unset_keys and experiment.faults):
        return
    network = topology.planned
    exchanges_s = {link.name: _exchange_s(link.forward) for link in network.links}
    exchanges_s |= {channel.name: _exchange_s(channel.spec) for channel in network.channels}
    if max(exchanges_s.values(), default=0.0) <= DETOUR_S_MIN:
        return
    router = Router(network)
    hops = hops_of(network)
    routes = (router.path(source, topology.sink) or () for source in experiment.sources)
    used_media = {hops[hop].medium.name for route in routes for hop in pairwise(route)}
    usual_s = max((exchanges_s[name] for name in used_media), default=0.0)
    slowest = max(exchanges_s, key=exchanges_s.__getitem__)
    if exchanges_s[slowest] > DETOUR_RATIO * usual_s:
        message = f"{experiment.architecture} may time out if a fault moves traffic to a slow backup link"
        yield rules.SLOW_BACKUP_LINK(message, f"Set {' and '.join(unset_keys)}.", subjects=[slowest])


def idle_hosts(experiment: Experiment) -> Iterator[Diagnostic]:
    """Warn if added storage hosts hold no data, because the number of replicas is the default."""
    storage = experiment.spec.storage
    default = StorageSettings()
    one_group = storage.kind == "paxos" and not experiment.spec.change
    if one_group and storage.hosts > default.hosts and storage.replicas == default.replicas:
        message = f"only {storage.replicas} of the {storage.hosts} storage hosts hold data"
        yield rules.IDLE_HOSTS(message, 'Raise storage.replicas, or use storage.kind = "sharded".')


def _exchange_s(spec: LinkSpec) -> float:
    # The delay in both directions, plus the time to send one full packet at the allowed pace.
    return 2e-3 * spec.delay_ms + spec.airtime_s(PACKET_BYTES) / spec.pacing_ratio
