"""Warns where a default that the spec did not ask for can decide which architecture wins."""

from __future__ import annotations

from collections.abc import Iterator

from edge.gossip.config import GossipConfig
from topologies.planning.airtime import shown_s, typical_bytes
from topologies.planning.experiment import Experiment
from topologies.planning.pace import paces
from topologies.spec.architectures.star import QUEUE_BYTES

NOTICEABLE_S = 1.0
"""A shorter set-up is not worth a warning."""
_BUFFER_KEYS = {"star": "queue_bytes", "caching": "log_bytes", "gossip": "memory_bytes"}


def default_warnings(experiment: Experiment) -> Iterator[str]:
    if experiment.architecture == "star":
        yield from _set_up_warnings(experiment)
    yield from _buffer_warnings(experiment)


def _set_up_warnings(experiment: Experiment) -> Iterator[str]:
    """TCP's handshake and MQTT's take a round trip each. The other architectures push or ask at once."""
    topology, warmup_s = experiment.topology, experiment.spec.warmup_s
    found = paces(topology.network, list(experiment.sources), [topology.hub])
    set_up_s = 2 * max(pace.round_trip_s for pace in found.values())
    if set_up_s > max(warmup_s, NOTICEABLE_S):
        yield (
            f"connecting to the broker takes at least {shown_s(set_up_s)}, longer than "
            f"warmup_s = {warmup_s:g}, so the latency of the first observations includes it"
        )


def _buffer_warnings(experiment: Experiment) -> Iterator[str]:
    """Warn if a fault lasts long enough to fill a buffer whose size the spec leaves to the architecture."""
    key = _BUFFER_KEYS.get(experiment.architecture)
    if key is None or getattr(experiment.options, key) is not None or not experiment.faults:
        return
    rates = [
        sum(typical_bytes(each.kind, each.pictures, each.payload_bytes) / each.period_s for each in sensors)
        for sensors in experiment.sources.values()
    ]
    own_bytes, gossip_bytes = (
        experiment.default_capacity(n) for n in (QUEUE_BYTES, GossipConfig(()).memory_bytes)
    )
    full_s = gossip_bytes / sum(rates) if key == "memory_bytes" else own_bytes / max(rates)
    begun_s = {timed.number: timed.at_s for timed in experiment.faults if timed.ends is None}
    lasting_s = (
        timed.at_s - begun_s[timed.ends]
        for timed in experiment.faults
        if timed.ends and timed.ends in begun_s
    )
    if max(lasting_s, default=0.0) > full_s:
        yield (
            f"the sensors fill {experiment.architecture}.{key} in {shown_s(full_s)}, sooner than a fault "
            f"ends; its default differs: star and caching keep {own_bytes / 1e6:g} MB of a birdhouse's own "
            f"observations, and gossip {gossip_bytes / 1e6:g} MB of everybody's"
        )
