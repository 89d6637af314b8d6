"""The defaults that differ between releases, in one table. The spec's key `defaults` selects a row.

Code that applies such a default reads its field from `Spec.release_defaults`, and never compares versions.
A stored run or campaign names its row, so it keeps its defaults in every later release.

A bug fix gets no field here, unless a stored campaign could not otherwise be resumed. It applies to all rows,
and the changelog lists the results that it changes.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Final, Literal

from topologies.spec.profiles import link_profile

Release = Literal["0.4", "0.5", "0.6", "0.7", "0.8", "0.9", "0.10"]
CURRENT: Final = "0.10"
BEFORE_THE_KEY: Final = "0.4"
"""The row of the runs and campaigns that were stored without one. `legacy` adds what changed before 0.4."""


@dataclass(frozen=True, kw_only=True)
class Defaults:
    """What a release assumes where a spec is silent."""

    radios_share_the_air: bool
    """Whether the links of `[links.radio]` form a channel if `shared` is not set."""
    timing_follows_workload: bool
    """Whether a run's length, its jobs' start, timeouts and the store's audit allow for the sensors."""
    stated_batteries_run_out: bool
    """Whether a device stops when a battery whose capacity the spec states is empty."""
    gps_altitudes_are_noisy: bool
    """Whether the altitudes in a file of positions have a GPS receiver's error, rather than being exact."""
    sources_have_timing_noise: bool
    """Whether flows, closed-loop clients and the timers of devices on ALOHA have timing noise."""
    tcp_ignores_old_timestamps: bool
    """Whether a simulated receiver ignores the timestamp of an old duplicate, as Linux does."""
    gossip_grafts_on_channels: bool
    """Whether a device that keeps missing broadcasts asks a neighbour to relay them."""
    compares_plain_lorawan: bool
    """Whether the default `architectures` of a spec with LoRaWAN include `star-lorawan`."""
    positions_decide_range: bool
    """Whether a channel whose members all have positions gets a signal model, and radios with such a model
    sense beyond their links."""
    hop_processing_ms: float
    """The least that a channel with CSMA keeps of its profile's delay.

    Fitted: see docs/design/validation.md.
    """
    profile_loss: dict[str, float]
    """The `loss_ratio` of the link profiles in which it differs from `profile_data/links.toml`."""
    standby_is_near_the_sink: bool
    """Whether the star's standby broker is on the relay nearest the sink, rather than on the first."""
    brokers_start_with_sessions: bool
    """Whether the star's brokers have saved their subscribers' sessions before a run begins."""
    mqtt_timers_follow_readings: bool
    """Whether readings replace pings at any period, and the deadline limits the wait for a failover."""
    mqtt_pings_are_punctual: bool
    """Whether a simulated publisher pings in time even if its keep-alive is below its reply timeout."""
    jobs_outlast_faults: bool
    """Whether a run goes on so that its job can recover from faults, and a failed read-back is retried."""
    data_time_is_run_time: bool = False
    """Whether `replay_speed` defaults to 1, at which all devices date their readings by the run's clock."""
    replays_state_units: bool = False
    """Whether the payloads of a replayed file have its units, even if none is converted."""
    wifi_scripts_set_radios: bool = False
    """Whether a Mininet-WiFi script's channels and propagation model apply beyond deciding the links."""
    relays_share_the_air: bool = False
    """Whether radio links among a custom network's relays and hub join the default channel of their profile,
    and a `[[link]]` without values stays on the channel of a `shared` class."""
    modems_are_single_devices: bool = False
    """Whether LTE-M and NB-IoT use the profiles of one real module, rather than a mix of several."""
    values_share_frames: bool = False
    """Whether under `unconfirmed` a device reads its sensors together, and their values share a frame."""
    explains_gateway_cuts: bool = False
    """See `Plan.explains_gateway_cuts`. A stored run needs its old trace, or `replay` could not repeat it."""

    def loss_ratio(self, profile: str) -> float:
        """The loss that a link profile assumes."""
        return self.profile_loss.get(profile, link_profile(profile).loss_ratio)


DEFAULTS: Final[dict[Release, Defaults]] = {
    "0.4": Defaults(
        radios_share_the_air=False,
        timing_follows_workload=False,
        stated_batteries_run_out=False,
        gps_altitudes_are_noisy=False,
        sources_have_timing_noise=False,
        tcp_ignores_old_timestamps=False,
        gossip_grafts_on_channels=False,
        compares_plain_lorawan=False,
        positions_decide_range=False,
        hop_processing_ms=0.0,
        profile_loss={"wifi-edge": 0.1},
        standby_is_near_the_sink=False,
        brokers_start_with_sessions=False,
        mqtt_timers_follow_readings=False,
        mqtt_pings_are_punctual=False,
        jobs_outlast_faults=False,
    ),
    "0.5": Defaults(
        radios_share_the_air=True,
        timing_follows_workload=True,
        stated_batteries_run_out=True,
        gps_altitudes_are_noisy=True,
        sources_have_timing_noise=True,
        tcp_ignores_old_timestamps=True,
        gossip_grafts_on_channels=False,
        compares_plain_lorawan=False,
        positions_decide_range=False,
        hop_processing_ms=0.0,
        profile_loss={"wifi-edge": 0.1},
        standby_is_near_the_sink=False,
        brokers_start_with_sessions=False,
        mqtt_timers_follow_readings=False,
        mqtt_pings_are_punctual=False,
        jobs_outlast_faults=False,
    ),
    "0.6": Defaults(
        radios_share_the_air=True,
        timing_follows_workload=True,
        stated_batteries_run_out=True,
        gps_altitudes_are_noisy=True,
        sources_have_timing_noise=True,
        tcp_ignores_old_timestamps=True,
        gossip_grafts_on_channels=True,
        compares_plain_lorawan=True,
        positions_decide_range=True,
        hop_processing_ms=2.0,
        profile_loss={},
        standby_is_near_the_sink=True,
        brokers_start_with_sessions=True,
        mqtt_timers_follow_readings=True,
        mqtt_pings_are_punctual=True,
        jobs_outlast_faults=True,
    ),
}
DEFAULTS["0.7"] = DEFAULTS["0.8"] = DEFAULTS["0.6"]  # These releases stored their runs with "0.6".
DEFAULTS["0.9"] = replace(
    DEFAULTS["0.6"],
    data_time_is_run_time=True,
    replays_state_units=True,
    wifi_scripts_set_radios=True,
    relays_share_the_air=True,
    modems_are_single_devices=True,
)
DEFAULTS["0.10"] = replace(DEFAULTS["0.9"], values_share_frames=True, explains_gateway_cuts=True)
