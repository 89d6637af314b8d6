"""Checks whether each source's own link or channel can carry its observations."""

from __future__ import annotations

from collections.abc import Iterator

import msgspec
from msgspec.structs import replace

from edge.sensors.sensor import SensorConfig
from edge.uplinks.codec import FIXED_HEADER_BYTES
from topologies.checks.workload import sent_rates
from topologies.formats import seconds
from topologies.planning.airtime import (
    HEADER_BYTES,
    PACKET_BYTES,
    TYPICAL_DEVICE,
    airtime_s,
    observation_bytes,
    typical_bytes,
)
from topologies.planning.architectures.unconfirmed import fixed_header_sources
from topologies.planning.experiment import Experiment
from topologies.rules import capacity as rules
from topologies.spec.architectures.caching import CachingOptions
from topologies.spec.architectures.gossip import GossipOptions
from topologies.spec.profiles import is_lorawan
from underlay.diagnostics import Diagnostic
from underlay.links.duty_cycle import exceeds_budget
from underlay.links.link import LinkSpec
from underlay.network import Channel
from underlay.paths.hops import hops_of

MESSAGE_BYTES = 2
"""The smallest overhead that any architecture adds to an observation."""


class FirstHop(msgspec.Struct, frozen=True):
    """The link on which a source sends."""

    name: str
    profile: str
    spec: LinkSpec


def first_hops(experiment: Experiment) -> dict[str, FirstHop]:
    """The hop on which each source's route to the sink begins."""
    hops = hops_of(experiment.topology.network)
    first: dict[str, FirstHop] = {}
    for device in experiment.sources:
        next_hop = experiment.next_hops.get(device)
        if next_hop is None:
            continue
        medium, spec = hops[device, next_hop]
        if isinstance(medium, Channel):
            # A device with its own spreading factor uses that spec instead of the channel's.
            spreading = dict(medium.access.spreading).get(device) if medium.access else None
            spec = spreading.spec if spreading else medium.spec
        first[device] = FirstHop(medium.name, medium.profile, spec)
    return first


def airtime(experiment: Experiment) -> Iterator[Diagnostic]:
    """Report the most serious problem of each sensor: overload, a missed deadline, or extra frames."""
    rates = sent_rates(experiment)
    fixed = set(fixed_header_sources(experiment))
    for device, hop in first_hops(experiment).items():
        for sensor, rate in rates[device]:
            size = _packet_bytes(sensor, device, fixed_header=device in fixed)
            deadline_s = experiment.spec.deadlines.of(sensor.kind)
            diagnostic = _too_slow(hop, sensor, rate, deadline_s) or _extra_frames(hop, sensor, size)
            if diagnostic:
                yield replace(diagnostic, subjects=(hop.name,))


def fragment_loss(experiment: Experiment) -> Iterator[Diagnostic]:
    packet_bytes_max = PACKET_BYTES
    if isinstance(experiment.options, GossipOptions):
        from topologies.planning.architectures.gossip_media import PART_HEADER_BYTES, part_sizes

        packet_bytes_max = max(part_sizes(experiment.options, experiment).values()) + PART_HEADER_BYTES
    rates = sent_rates(experiment)
    for device, hop in first_hops(experiment).items():
        if isinstance(experiment.options, CachingOptions):
            from topologies.planning.architectures.caching_legs import hop_part_bytes

            packet_bytes_max = hop_part_bytes(experiment.options, hop.spec, hop.spec) + HEADER_BYTES
        for sensor, _ in rates[device]:
            size = min(observation_bytes(sensor) + HEADER_BYTES, packet_bytes_max)
            fragments = hop.spec.fragments(size)
            loss_ratio = 1 - hop.spec.arrival_ratio(size)
            if fragments > 1 and loss_ratio > 0.5:
                message = f"{loss_ratio:.0%} of {sensor.kind} packets lose one of their {fragments} fragments"
                yield rules.FRAGMENT_LOSS(
                    f"{message} on {hop.profile}", subjects=[device], magnitude=loss_ratio
                )


def _too_slow(hop: FirstHop, sensor: SensorConfig, rate_per_s: float, deadline_s: float) -> Diagnostic | None:
    size = observation_bytes(sensor)
    duty_cycle = hop.spec.duty_cycle_ratio
    on_air_s = airtime_s(hop.spec, size)
    message = f"a {size:,}-byte {sensor.kind} observation takes {seconds(on_air_s)} to send on {hop.profile}"
    period_s_min = on_air_s / duty_cycle
    if period_s_min * rate_per_s > 1:
        if duty_cycle < 1:
            message += f", so the {100 * duty_cycle:g}% duty cycle allows one every {seconds(period_s_min)}"
        if sensor.log:
            message += f", but its log has one every {seconds(sensor.period_s)} on average"
            hint = "Use a faster link."
        else:
            message += f", but period_s is {sensor.period_s:g}"
            hint = "Raise period_s or use a faster link."
        return rules.LINK_OVERLOADED(message, hint, magnitude=period_s_min * rate_per_s)
    period_s = hop.spec.duty_cycle_period_s
    budget_s = duty_cycle * period_s
    frame_s = hop.spec.airtime_s(min(size + HEADER_BYTES, PACKET_BYTES, hop.spec.mtu_bytes))
    if exceeds_budget(frame_s, duty_cycle, period_s):
        message += f", and one frame exceeds the duty cycle's whole budget of {seconds(budget_s)}"
        hint = "Raise duty_cycle_period_s, or set it to 0 for a pause after each frame."
        return rules.LINK_OVERLOADED(message, hint, magnitude=frame_s / budget_s)
    pauses_s = hop.spec.silence_s(size + HEADER_BYTES)
    if exceeds_budget(on_air_s, duty_cycle, period_s):
        # Each time the budget is used up, the sender is silent for the rest of the period.
        pauses_s = on_air_s // budget_s * (period_s - budget_s)
    if on_air_s + pauses_s <= deadline_s:
        return None
    if pauses_s:
        message += f" plus {seconds(pauses_s)} of duty-cycle pauses"
    return rules.SLOW_TRANSMISSION(
        f"{message}, but deadline_s is {deadline_s:g}", magnitude=on_air_s + pauses_s
    )


def _packet_bytes(sensor: SensorConfig, device: str, *, fixed_header: bool) -> int:
    size = observation_bytes(sensor) + HEADER_BYTES
    # That size assumes the usual encoding and a typical device name. Correct it for this source.
    if fixed_header:
        return size - typical_bytes(sensor.kind, payload_bytes=0) + FIXED_HEADER_BYTES
    return size + len(device) - len(TYPICAL_DEVICE) + MESSAGE_BYTES


def _extra_frames(hop: FirstHop, sensor: SensorConfig, size: int) -> Diagnostic | None:
    """Report an observation that needs several frames.

    Under a duty cycle, an extra frame can add minutes of delay. On LoRaWAN it is reported even without a
    delay, because LoRaWAN itself does not fragment.
    """
    pauses_s = hop.spec.silence_s(size)
    if size > PACKET_BYTES or hop.spec.fragments(size) == 1:
        return None
    if not pauses_s and not is_lorawan(hop.profile):
        return None
    message = f"each {sensor.kind} observation needs several frames"
    if pauses_s:
        message += f", with {seconds(pauses_s)} of duty-cycle pauses"
    else:
        message += f", because one holds {hop.spec.mtu_bytes} bytes"
    hint = "Shorten the payload, or use a profile with larger frames."
    return rules.FRAGMENT_DELAY(message, hint, magnitude=pauses_s)
