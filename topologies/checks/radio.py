"""Warns of settings of radios and sensors that decide a result and are easy to overlook."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from topologies.planning.airtime import HEADER_BYTES
from topologies.planning.experiment import Experiment
from topologies.spec.options import UnconfirmedOptions
from topologies.spec.profiles import link_profiles, radio_of
from underlay.wording import abridged_list


def radio_warnings(experiment: Experiment) -> Iterator[str]:
    """Each names the key that ends it."""
    yield from _always_listening(experiment)
    yield from _downlinks(experiment)
    yield from _lockstep(experiment)
    yield from _compression(experiment)


def _always_listening(experiment: Experiment) -> Iterator[str]:
    """Whoever chooses LoRa expects years from a battery, and listening empties it in days."""
    topology = experiment.topology
    lora = {radio_of(profile) for profile in link_profiles().values() if profile.spreading_factor}
    chosen = {
        device
        for settings in experiment.spec.device
        if settings.listen_ratio is not None
        for device in topology.devices(settings.devices, "device")
    }
    devices = topology.network.devices
    if names := [
        each.name for each in devices if each.battery_j and each.radio in lora and each.name not in chosen
    ]:
        yield (
            "LoRa radios listen all the time, as in class C, and their batteries pay for it; class_a on a "
            "shared channel lets them sleep, and device.listen_ratio = 1 ends this warning "
            f"({abridged_list(names, 1)})"
        )


def _downlinks(experiment: Experiment) -> Iterator[str]:
    for channel in experiment.topology.network.channels:
        class_a = set(channel.access.class_a if channel.access else ())
        if class_a and (experiment.architecture != "unconfirmed" or class_a & set(experiment.subscribers)):
            needs = "may need" if experiment.architecture in ("program", "protocol") else "needs"
            yield (
                f"this run {needs} downlinks, but on the channel {channel.name} a device in class_a receives "
                "at most one frame after each that it sends, and no broadcast"
            )


def _lockstep(experiment: Experiment) -> Iterator[str]:
    """The other architectures repeat what collides, after waits of their own."""
    if not isinstance(experiment.options, UnconfirmedOptions) or experiment.options.spread_s:
        return
    for channel in experiment.topology.network.channels:
        periods = Counter(
            sensor.period_s
            for member in channel.members
            for sensor in experiment.sources.get(member, ())
            if not sensor.jitter_s and not sensor.kind.startswith("motion")
        )
        if channel.access and not channel.access.csma and max(periods.values(), default=0) > 1:
            yield (
                f"sensors on the channel {channel.name} keep exactly the same period, so two that collide "
                "once do so every time; sensor.jitter_s varies their times"
            )


def _compression(experiment: Experiment) -> Iterator[str]:
    network = experiment.topology.network
    specs = [*(link.forward for link in network.links), *(channel.spec for channel in network.channels)]
    elided_bytes = max((spec.elided_bytes for spec in specs), default=0)
    if elided_bytes > HEADER_BYTES and experiment.architecture != "unconfirmed":
        yield (
            f"{elided_bytes} bytes of each packet are not sent, which is more than its IP and UDP headers "
            f"and suits only the architecture unconfirmed; elided_bytes = {HEADER_BYTES} sends the rest"
        )
