"""Estimates before a run whether the media can carry gossip."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from edge.gossip.config import ANNOUNCE_TURNS, CONTROL_BYTES
from edge.gossip.messages import IP_UDP_BYTES
from edge.gossip.relay import Relay, rank
from topologies.planning.airtime import airtime_s, shown_s, typical_bytes
from topologies.planning.architectures.gossip import (
    PART_SIZES,
    batch_bytes_of,
    channel_turn_s,
    intervals,
    link_turns,
    part_sizes,
    peers_of,
    reach_of,
)
from topologies.planning.experiment import Experiment
from topologies.spec.architectures.gossip import GossipOptions
from underlay.network import Channel

MESSAGES_PER_ANNOUNCEMENT = 2
"""The announcement itself, and the request or repair that it causes."""
CONTROL_WARNING_RATIO = 0.5
"""Warn if gossip's control messages take more than this share of a sender's capacity."""
FIRST_COPIES_RATIO = 2 / 3
"""The rest of `load_ratio` is needed for repairs."""
COPY_BYTES = 18
"""What a batch adds to each reading: its stream, number and hops."""


def gossip_warnings(experiment: Experiment, options: GossipOptions) -> Iterator[str]:
    """Warn of media that observations or control messages crowd, and of readings that are split."""
    network = experiment.topology.network
    media = [(link.name, link.profile, turn_s, "link") for link, turn_s in link_turns(network)]
    media += [(each.name, each.profile, channel_turn_s(each), "channel") for each in network.channels]
    for name, profile, turn_s, what in media:
        announce_s = intervals(options, turn_s)["announce_interval_s"]
        taken = MESSAGES_PER_ANNOUNCEMENT * turn_s / announce_s
        if taken > CONTROL_WARNING_RATIO:
            yield (
                f"gossip's control traffic takes {taken:.0%} of the {what} {name} ({profile}): a message of "
                f"{CONTROL_BYTES} bytes keeps a sender busy for {shown_s(turn_s)}, duty cycle included, and "
                f"about {MESSAGES_PER_ANNOUNCEMENT} are due every announce_interval_s = {announce_s:g}; "
                f"by default it would be {ANNOUNCE_TURNS * turn_s:.3g}"
            )
    neighbours, heard = peers_of(experiment)
    reach = reach_of(neighbours, heard)
    relays = [device for device in reach if not options.suppress or _is_relay(device, reach, heard[device])]
    for channel in network.channels:
        yield from _channel_warnings(experiment, options, channel, heard, relays)
    sizes = part_sizes(options, experiment)
    sensors = ((sizes[source], sensor) for source, own in experiment.sources.items() for sensor in own)
    for part_bytes, kind, payload_bytes in dict.fromkeys(
        (n, each.kind, each.payload_bytes) for n, each in sensors
    ):
        size = typical_bytes(kind, payload_bytes=payload_bytes)
        if part_bytes < size <= PART_SIZES[-1]:
            yield (
                f"a {kind} of {size} bytes is more than part_bytes = {part_bytes}: gossip offers it and "
                f"sends it on request in {-(-size // part_bytes)} parts, instead of at once"
            )


def _channel_warnings(
    experiment: Experiment,
    options: GossipOptions,
    channel: Channel,
    heard: Mapping[str, frozenset[str]],
    all_relays: list[str],
) -> Iterator[str]:
    """Warn if the channel cannot carry each observation once from its source and once from each relay."""
    members = [device for device in channel.members if heard[device]]
    own = {device: _airtime_ratio(experiment, options, channel, device) for device in experiment.sources}
    total = sum(own.values())
    relays = [device for device in all_relays if device in members]
    sent = {device: own.get(device, 0.0) for device in members} | dict.fromkeys(relays, total)
    advice = "gossip takes every observation to every device, so some will be late or missing"
    if relays and total > channel.duty_cycle_ratio and channel.duty_cycle_ratio < 1:
        yield (
            f"{relays[0]} would relay on the channel {channel.name} ({channel.profile}) for {total:.1%} of "
            f"the time, but its duty cycle is {channel.duty_cycle_ratio:.1%}: {advice}"
        )
        return
    sent = {device: min(ratio, channel.duty_cycle_ratio) for device, ratio in sent.items()}
    busy = {  # without collisions, the whole channel is one queue
        device: sum(sent[n] for n in members if channel.access is None or n == device or n in heard[device])
        for device in members
    }
    limit = FIRST_COPIES_RATIO * min(1.0, options.load_ratio)
    busiest = max(busy, key=busy.__getitem__, default=None)
    if busiest is not None and busy[busiest] > limit:
        yield (
            f"observations would fill {busy[busiest]:.0%} of the channel {channel.name} ({channel.profile}) "
            f"at {busiest}, but gossip.load_ratio = {options.load_ratio:g} leaves them {limit:.0%} beside "
            f"repairs: {advice}"
        )


def _airtime_ratio(experiment: Experiment, options: GossipOptions, channel: Channel, source: str) -> float:
    """The share of the channel's time that one broadcast of each of a source's observations takes."""
    ratio = 0.0
    for sensor in experiment.sources[source]:
        size = typical_bytes(sensor.kind, sensor.pictures, sensor.payload_bytes) + COPY_BYTES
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
    return bool(relay.everybody & ~relay.left_to_others(best, 0.0))
