"""The defaults that a LoRaWAN region gives a LoRa channel. Keys of the spec take precedence."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from topologies.spec.model import ChannelSettings
from topologies.spec.profiles import link_profile
from underlay.errors import InputError
from underlay.link import LinkSpec
from underlay.radio.access_rules import Region


class RegionRules(NamedTuple):
    frequencies: int
    duty_cycle_ratio: float
    signal: Mapping[str, float]
    """The band, and the transmit power where the profile's exceeds the limit."""
    payload_bytes: Mapping[int, int] | None = None
    """By spreading factor, where a dwell time limits frames. Other factors are not allowed there."""


REGIONS: dict[Region, RegionRules] = {
    "EU868": RegionRules(3, 0.01, {"frequency_mhz": 868}),
    "EU433": RegionRules(3, 0.01, {"frequency_mhz": 433, "tx_power_dbm": 12}),
    "IN865": RegionRules(3, 1.0, {"frequency_mhz": 865}),
    "AS923": RegionRules(2, 0.01, {"frequency_mhz": 923}),
    "US915": RegionRules(8, 1.0, {"frequency_mhz": 915}, {7: 242, 8: 125, 9: 53, 10: 11}),
    "AU915": RegionRules(8, 1.0, {"frequency_mhz": 915}),
}
"""From Semtech's LoRaMac. US915 and AU915 have 64 frequencies, of which a network is assumed to use one
sub-band. The rules of AS923 and AU915 depend on the country: their optional dwell time is assumed to be off,
and the duty cycle of AS923 to be on."""


def regional_signal(settings: ChannelSettings) -> Mapping[str, float]:
    """Defaults for the keys of `signal`."""
    region = _region(settings)
    return region.signal if region else {}


def regional_spec(spec: LinkSpec, settings: ChannelSettings, key: str, factor: int | None = None) -> LinkSpec:
    """Apply the region's limits at a spreading factor, by default the profile's. Raises InputError."""
    if (region := _region(settings)) is None:
        return spec
    limits = {"duty_cycle_ratio": region.duty_cycle_ratio}
    if sizes := region.payload_bytes:
        factor = factor or link_profile(settings.profile or "ideal").spreading_factor
        if factor is None or factor not in sizes:
            raise InputError(
                f"{settings.frequencies} does not allow SF{factor}, whose frames exceed its dwell time",
                key=f"{key}.profile",
                hint=f"use SF{min(sizes)} to SF{max(sizes)}",
            )
        limits["mtu_bytes"] = sizes[factor]
    return spec.changed({name: value for name, value in limits.items() if name not in settings.given()})


def _region(settings: ChannelSettings) -> RegionRules | None:
    if isinstance(settings.frequencies, str) and link_profile(settings.profile or "ideal").spreading_factor:
        return REGIONS[settings.frequencies]
    return None
