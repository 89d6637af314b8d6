"""Gives the timers of sensors and sleepers the error of a real crystal, where that decides results.

On an ALOHA channel, two devices with exactly equal periods that collide once would collide for ever. Real
ones drift apart. Elsewhere a queue or a random backoff separates their frames, so periods stay exact.
"""

from __future__ import annotations

from collections.abc import Collection

from msgspec.structs import replace

from edge.sensors.sensor import SensorConfig
from edge.sleeping.cycle import SleepConfig
from topologies.spec.model import Spec
from underlay.network import Network, seeded

TOLERANCE_PPM = 20.0
"""An assumption: the usual tolerance of a 32,768 Hz watch crystal."""


class Crystals:
    """The timer error of each source that shares an ALOHA channel with another, and has no stated drift."""

    def __init__(self, spec: Spec, network: Network, sources: Collection[str]) -> None:
        self._drifts_ppm: dict[str, float] = {}
        stated = {device.name for device in network.devices if device.clock.drift_ppm}
        for channel in network.channels:
            senders = [member for member in channel.members if member in sources]
            if not channel.access or channel.access.csma or len(senders) < 2:
                continue
            for device in senders:
                if device not in stated:
                    rng = seeded(spec.seed, "crystal", device)
                    self._drifts_ppm[device] = rng.uniform(-TOLERANCE_PPM, TOLERANCE_PPM)

    def sensors(self, device: str, sensors: tuple[SensorConfig, ...]) -> tuple[SensorConfig, ...]:
        """A device's sensors with its error. Those with random times need none."""
        drift_ppm = self._drifts_ppm.get(device, 0.0)
        return tuple(
            replace(sensor, drift_ppm=drift_ppm) if _has_phase(sensor) else sensor for sensor in sensors
        )

    def sleep(self, device: str, config: SleepConfig) -> SleepConfig:
        """A device's duty cycle with its error."""
        return replace(config, drift_ppm=self._drifts_ppm.get(device, 0.0))


def in_step_with_timer(sensor: SensorConfig) -> SensorConfig:
    """Apply the drift also to the ticks before a sensor's first reading, so that it meets the others."""
    if not sensor.timer or not sensor.drift_ppm:
        return sensor
    lead_s = sensor.timer.first_tick * sensor.timer.period_s
    return replace(sensor, start_s=sensor.start_s - lead_s + lead_s / (1 + sensor.drift_ppm * 1e-6))


def _has_phase(sensor: SensorConfig) -> bool:
    timer = sensor.timer or sensor  # Sensors on one timer drift together.
    return not sensor.on_motion and sensor.log is None and sensor.jitter_s < timer.period_s
