"""Resolves the sleep settings of each device from its sensors and its route."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from math import inf

from msgspec.structs import replace

from edge.sensors.sensor import SensorConfig
from edge.sleeping.cycle import SleepConfig
from topologies.network.topology import Topology
from topologies.planning.airtime import HEADER_BYTES, peak_bytes
from topologies.planning.sensing.timers import batch_period_s
from topologies.planning.timing.pace import PACKET_BYTES, Pace, paces
from underlay.errors import unknown
from underlay.faults.verb import Pair
from underlay.links.link import LinkSpec
from underlay.network import Detour, Device
from underlay.paths.hops import hops_of
from underlay.paths.routes import routers_of
from underlay.paths.tcp import SEGMENT_BYTES_MAX

TIMEOUT_S = 10.0
"""The shortest default timeout (an assumption). It allows three retries of TCP's SYN, or two of CoAP."""
_TIMEOUT_ROUND_TRIPS = 8
_TIMEOUT_PACKETS = 3
_PACKET_BYTES_MAX = 1100
_BACKOFF_INTERVALS = 4
_BACKOFF_TIMEOUTS = 10
_TRANSFER_SLOWDOWN = 3
"""Allows for TCP's headers and retransmissions."""


def sleep_configs(
    topology: Topology,
    sources: Mapping[str, Sequence[SensorConfig]],
    servers: Sequence[str] = (),
    detours: Sequence[Detour] = (),
    slowed: Mapping[Pair, LinkSpec] = {},
) -> dict[str, SleepConfig]:
    """The settings of each sleeping device, with a `linger_s` of one round trip. Raises InputError.

    They allow for the routes to the sinks and to any further `servers`, also on `detours` and `slowed` hops.
    """
    sleepers = {device.name: device for device in topology.network.devices if device.sleep}
    if not sleepers:
        return {}
    kinds = sorted({sensor.kind for sensors in sources.values() for sensor in sensors})
    pace = paces(topology.network, sleepers, (*topology.sinks, *servers), detours=detours, slowed=slowed)
    usual = paces(topology.network, sleepers, (*topology.sinks, *servers)) if detours or slowed else pace
    media = defaultdict[str, list[LinkSpec]](list)
    specs = {pair: slowed.get(pair, hop.spec) for pair, hop in hops_of(topology.network).items()}
    routers = routers_of(topology.network, detours)
    for (sender, _), spec in specs.items():
        media[sender].append(spec)
    configs: dict[str, SleepConfig] = {}
    for name, device in sleepers.items():
        routes = (router.pairs(name, topology.sink) for router in routers)
        after_first_hop = [specs[pair] for route in routes for pair in route[1:]]
        config = _config(device, sources.get(name, ()), pace[name], media[name], after_first_hop)
        # Every wake-up pays for lingering, so a backup link must not lengthen it.
        configs[name] = replace(config, linger_s=usual[name].round_trip_s)
    for config in configs.values():
        for kind in config.wake_on:
            if kind not in kinds:
                raise unknown("sensor kind", kind, kinds, "device.sleep.wake_on")
    return configs


def stream_byte_s(byte_s: float, round_trip_s: float) -> float:
    """The time that a sleeper allows for a byte over TCP, which may send one segment per round trip."""
    return _TRANSFER_SLOWDOWN * byte_s + round_trip_s / SEGMENT_BYTES_MAX


def _config(
    device: Device,
    sensors: Sequence[SensorConfig],
    pace: Pace,
    media: Sequence[LinkSpec],
    onward: Sequence[LinkSpec],
) -> SleepConfig:
    sleep = device.sleep
    assert sleep is not None
    batch = sleep.batch_size
    counted = 1 if batch == inf else batch
    period_s = batch_period_s(sensors, counted) / counted
    usual_s = min(batch * period_s, sleep.interval_s or inf)
    timeout_s = sleep.timeout_s or _default_timeout_s(sensors, pace, media, onward)
    return SleepConfig(
        batch=batch,
        interval_s=sleep.interval_s,
        wake_on=sleep.wake_on,
        timeout_s=timeout_s,
        backoff_max_s=sleep.backoff_max_s or max(_BACKOFF_INTERVALS * usual_s, _BACKOFF_TIMEOUTS * timeout_s),
        byte_s=pace.turn_s / PACKET_BYTES,
        connect_s=device.connect_s,
        off_above_s=device.power.off_above_s if device.power else None,
        attach_s=device.power.attach_s if device.power else 0.0,
        period_s=period_s,
        stop_s=max((sensor.stop_s for sensor in sensors), default=inf),
    )


def _default_timeout_s(
    sensors: Sequence[SensorConfig], pace: Pace, media: Sequence[LinkSpec], onward: Sequence[LinkSpec]
) -> float:
    """A timeout that is long enough for a few attempts at the first packet.

    No peer can answer before it has a whole packet. A duty cycle puts minutes of silence between the
    frames of a large one, so a device that only allowed for round trips would give up in every wake-up.
    The same silence follows a packet that a peer forwards over the `onward` hops, and delays its answer.
    """
    largest_bytes = max(map(peak_bytes, sensors), default=0)
    size_bytes = min(HEADER_BYTES + largest_bytes, _PACKET_BYTES_MAX)
    pausing = [spec for spec in media if spec.fragments(size_bytes) > 1]
    pausing += [spec for spec in onward if spec.pacing_ratio < 1]
    packet_s = max((spec.airtime_s(size_bytes) / spec.pacing_ratio for spec in pausing), default=0.0)
    return max(TIMEOUT_S, _TIMEOUT_ROUND_TRIPS * pace.round_trip_s, _TIMEOUT_PACKETS * packet_s)
