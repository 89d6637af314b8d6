"""Estimates the size and the airtime of observations before a run."""

from __future__ import annotations

from collections.abc import Callable
from functools import cache
from statistics import fmean

import msgspec
from msgspec.structs import replace

from edge.observation import Observation, ObservationId
from edge.sensors.datasets import KINDS, Pictures, track
from edge.sensors.sensor import SensorConfig
from edge.sensors.values import number_payload
from underlay.links.link import LinkSpec
from underlay.network import seeded

PACKET_BYTES = 1052
"""A packet of a large observation: a part of 1 KiB with its headers."""
TYPICAL_DEVICE = "cam10"
HEADER_BYTES = 28
"""IPv4 and UDP."""
_SAMPLED_DEVICES = 18
_TYPICAL_SEQUENCE = 100


@cache
def typical_bytes(kind: str, pictures: Pictures = "small", payload_bytes: int | None = None) -> int:
    """Mean size of an encoded observation of that kind, over the first devices' data."""

    def size(t_event: float, payload: bytes) -> int:
        observation_id = ObservationId(TYPICAL_DEVICE, _TYPICAL_SEQUENCE)
        observation = Observation(observation_id, kind, t_event, t_gen=1.0, payload=payload)
        return len(observation.encode())

    if payload_bytes is not None:
        return size(t_event=1.0, payload=bytes(payload_bytes))
    return round(fmean(size(t_event, payload) for t_event, payload in _samples(kind, pictures)))


@cache
def typical_payload_bytes(kind: str) -> int:
    return round(fmean(len(payload) for _, payload in _samples(kind, "small")))


def observation_bytes(sensor: SensorConfig) -> int:
    return typical_bytes(sensor.kind, sensor.pictures, fixed_payload_bytes(sensor))


def peak_bytes(sensor: SensorConfig) -> int:
    """Like `observation_bytes`, but for the largest row of a log. Parts and timeouts must allow for it."""
    return observation_bytes(replace(sensor, log=None))


def fixed_payload_bytes(sensor: SensorConfig) -> int | None:
    """The size of a sensor's payloads, or their mean in a log. None if `typical_bytes` estimates it."""
    if sensor.log:
        return round(fmean(size_bytes for _, size_bytes in sensor.log))
    if sensor.invented or (sensor.series and sensor.unit):
        return len(number_payload(1.0, sensor.unit))
    return sensor.payload_bytes


def airtime_s(spec: LinkSpec, size_bytes: int) -> float:
    """Time on air of an observation of that size, without retransmissions."""
    return in_packets_s(spec.airtime_s, size_bytes)


def in_packets_s(packet_s: Callable[[int], float], size_bytes: int) -> float:
    """The time for an observation in packets of about a kilobyte. `packet_s` gives that of one packet."""
    full_packets, rest_bytes = divmod(size_bytes, PACKET_BYTES - HEADER_BYTES)
    total_s = full_packets * packet_s(PACKET_BYTES)
    if rest_bytes:
        total_s += packet_s(rest_bytes + HEADER_BYTES)
    return total_s


def _samples(kind: str, pictures: Pictures) -> list[tuple[float, bytes]]:
    """Event times and payloads."""
    if kind not in KINDS:  # a number from a user's file
        return [(1.0, msgspec.msgpack.encode(1.0))]
    samples: list[tuple[float, bytes]] = []
    for index in range(_SAMPLED_DEVICES):
        device_data = track(kind, index, seeded(1, "size", kind), pictures)
        sample = device_data.sample(index, 600.0)
        samples.append((sample.t_event, sample.payload))
    return samples
