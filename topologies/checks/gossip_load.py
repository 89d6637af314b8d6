"""Estimates whether the links and channels can carry gossip.

A *turn* is the time that a sender needs per control message, given its share of the medium and its duty cycle
(`topologies.planning.architectures.gossip_media`).
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from edge.gossip.config import ANNOUNCE_TURNS
from edge.gossip.messages import IP_UDP_BYTES
from edge.gossip.relay import Relay, rank
from edge.sensors.sensor import SensorConfig
from topologies.planning.airtime import airtime_s, observation_bytes
from topologies.planning.architectures.gossip import on_demand_series, overlay_of, peers_of, reach_of
from topologies.planning.architectures.gossip_media import (
    batch_bytes_of,
    channel_turn_s,
    intervals,
    link_turns,
)
from topologies.planning.experiment import Experiment
from topologies.rules import capacity as rules
from topologies.spec.architectures.gossip import GossipOptions
from underlay.diagnostics import Diagnostic
from underlay.network import Channel

MESSAGES_PER_ANNOUNCEMENT = 2
"""The announcement itself, and the request or repair that it causes."""
CONTROL_WARNING_RATIO = 0.5
"""Warn if gossip's control messages take more than this share of a sender's capacity."""
FIRST_COPIES_RATIO = 2 / 3
"""The share of `load_ratio` that first transmissions may use. The rest is needed for repairs."""
COPY_BYTES = 18
"""What a batch adds to each reading: its stream, number and hops."""


def control_load(experiment: Experiment, options: GossipOptions) -> Iterator[Diagnostic]:
    network = overlay_of(experiment)
    turns = [(link.name, turn_s) for link, turn_s in link_turns(network)]
    turns += [(channel.name, channel_turn_s(channel)) for channel in network.channels]
    for name, turn_s in turns:
        load = MESSAGES_PER_ANNOUNCEMENT * turn_s / intervals(options, turn_s)["announce_interval_s"]
        if load > CONTROL_WARNING_RATIO:
            message = f"gossip's control messages need {load:.0%} of a sender's capacity"
            hint = f"Raise announce_interval_s. Its default here is {ANNOUNCE_TURNS * turn_s:.3g}."
            yield rules.GOSSIP_CONTROL(message, hint, subjects=[name], magnitude=load)


def data_load(experiment: Experiment, options: GossipOptions) -> Iterator[Diagnostic]:
    """Warn if a channel cannot carry each observation once from its source and once from each relay."""
    neighbours, heard = peers_of(experiment)
    reach = reach_of(neighbours, heard)
    relays = {device for device in reach if not options.suppress or _is_relay(device, reach, heard[device])}
    # An observation on demand is not broadcast. It follows its route, whose load another check covers.
    on_demand = set(on_demand_series(experiment, options))
    broadcast = {
        device: [sensor for sensor in sensors if (device, sensor.kind) not in on_demand]
        for device, sensors in experiment.sources.items()
    }
    for channel in overlay_of(experiment).channels:
        source_ratios = {
            device: _airtime_ratio(options, channel, sensors) for device, sensors in broadcast.items()
        }
        total = sum(source_ratios.values())
        # The share of the time in which each member sends. A relay sends the observations of all sources.
        sending_ratios: dict[str, float] = {}
        for name in channel.members:
            if heard[name]:
                sending_ratios[name] = total if name in relays else source_ratios.get(name, 0.0)
        # A relay repeats everything, which may exceed its duty cycle.
        if channel.duty_cycle_ratio < min(total, 1) and not relays.isdisjoint(sending_ratios):
            load = total
            limit = channel.duty_cycle_ratio
            limited_by = "a relay's duty cycle"
        else:
            load = _busiest_ratio(channel, sending_ratios, heard)
            limit = FIRST_COPIES_RATIO * min(1.0, options.load_ratio)
            limited_by = "gossip.load_ratio"
        if load > limit:
            message = f"gossip needs {load:.1%} of the channel's airtime, but {limited_by} leaves {limit:.1%}"
            hint = "Send less data: gossip copies it to every device."
            yield rules.GOSSIP_OVERLOAD(message, hint, subjects=[channel.name], magnitude=load / limit)


def _busiest_ratio(
    channel: Channel, sending_ratios: Mapping[str, float], heard: Mapping[str, frozenset[str]]
) -> float:
    """The share of the time in which the busiest device sends or hears a transmission."""
    on_air = {device: min(ratio, channel.duty_cycle_ratio) for device, ratio in sending_ratios.items()}
    if channel.access is None:  # Without collisions, the whole channel is one queue.
        return sum(on_air.values())
    busy_ratios: list[float] = []
    for listener in on_air:
        audible = [sender for sender in on_air if sender == listener or sender in heard[listener]]
        busy_ratios.append(sum(on_air[sender] for sender in audible))
    return max(busy_ratios, default=0.0)


def _airtime_ratio(options: GossipOptions, channel: Channel, sensors: Iterable[SensorConfig]) -> float:
    """The share of the channel's time that one broadcast of each of a source's observations takes."""
    ratio = 0.0
    for sensor in sensors:
        size = observation_bytes(sensor) + COPY_BYTES
        # Small observations share a packet, so each costs only its share of a full batch's airtime.
        batched = max(1, (batch_bytes_of(options, channel) - IP_UDP_BYTES) // size)
        ratio += airtime_s(channel.spec, batched * size) / batched / sensor.period_s
    return ratio


def _is_relay(device: str, reach: Mapping[str, frozenset[str]], on_channel: frozenset[str]) -> bool:
    """Whether the device repeats what its best-ranked neighbour broadcasts, while all are alive."""
    peers = sorted(reach[device])
    relay = Relay(device, {peer: reach[peer] for peer in peers}, on_channel)
    for peer in peers:
        relay.on_heard(peer, 0.0)
    best = max(peers, key=lambda peer: (peer in on_channel, rank(peer, reach[peer])))
    unreached_mask = relay.everybody & ~relay.left_to_others(best, 0.0)
    return unreached_mask != 0
