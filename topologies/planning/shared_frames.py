"""What the frames of `unconfirmed` hold: each source's payload limit, and its load for estimates."""

from __future__ import annotations

from collections.abc import Mapping
from math import ceil, inf

import msgspec
from msgspec.structs import replace

from edge.sensors.sensor import SensorConfig
from edge.uplinks.codec import FIXED_HEADER_BYTES
from edge.uplinks.frames import DATAGRAM_VALUE_BYTES_MAX, Framing, ids_in, shares_frames
from edge.uplinks.unconfirmed import Uplink
from topologies.encoded_observations import observations_in
from topologies.network.topology import Topology
from topologies.network.uplink_headers import with_specs_changed
from topologies.planning.airtime import HEADER_BYTES
from topologies.planning.experiment import Experiment
from topologies.planning.sensing.timers import is_read_with
from underlay.links.link import LinkSpec
from underlay.power.sleep import Sleep

_VALUE_BYTES = 9
"""The longer form of a number."""
_FRAME_BYTES_MAX = 242
"""The largest payload of LoRaWAN. The queue does not grow for pictures."""
_UPLINK_START = b"\x92\x01\x95"
"""How msgpack begins an `Uplink`: two elements, its tag, and an observation's five elements."""


def framings_of(experiment: Experiment) -> dict[str, Framing]:
    """The framing of each source. Empty if each observation is sent as it is."""
    if not experiment.shares_frames:
        return {}
    room_bytes = _room_bytes(experiment)
    return {name: Framing(name, sensors, room_bytes[name]) for name, sensors in experiment.sources.items()}


def observations_in_frames(framings: Mapping[str, Framing], data: bytes) -> tuple[str, ...]:
    """Like `observations_in`, but with all observations of a shared frame."""
    start = data.find(_UPLINK_START)
    if start < 0:
        return observations_in(data)
    try:
        uplink = msgspec.msgpack.decode(data[start:], type=Uplink)
    except (msgspec.DecodeError, UnicodeDecodeError):  # such as the first fragment of a large one
        return observations_in(data)
    return tuple(map(str, ids_in(uplink.observation, framings)))


def sensors_as_sent(experiment: Experiment) -> dict[str, list[SensorConfig | None]]:
    """Each source's sensors with the sizes that they send, for estimates of the load.

    The first sensor of a frame has the size of all its values, and the others are None. A sensor that joins
    only some frames of a faster one is counted with a frame of its own.
    """
    if not experiment.shares_frames:
        return {name: list(sensors) for name, sensors in experiment.sources.items()}
    room_bytes = _room_bytes(experiment)
    return {
        name: _as_sent(sensors, experiment.value_bytes[name], room_bytes[name])
        for name, sensors in experiment.sources.items()
    }


def with_room_for_wakeups(experiment: Experiment, topology: Topology) -> Topology:
    """Enlarge the default send queues of LoRaWAN, so that they hold all frames of one wake-up.

    Real firmware hands its radio one frame at a time. `unconfirmed` hands over all at once, and the queue
    counts each with the headers that the link elides.
    """
    network, spec = topology.network, experiment.spec
    sources = experiment.fixed_header_sources
    if not sources:
        return topology
    needed_bytes = max(
        _wakeup_bytes(experiment.sources[name], network.device(name).sleep) for name in sources
    )
    stated = {
        table.given().get("queue_bytes")
        for table in (spec.links.radio, spec.links.backhaul, *spec.link, *spec.channel)
    }

    def enlarge(link: LinkSpec) -> LinkSpec:
        if link.elided_bytes != HEADER_BYTES + FIXED_HEADER_BYTES or link.queue_bytes in stated:
            return link
        return replace(link, queue_bytes=max(link.queue_bytes, needed_bytes))

    enlarged = with_specs_changed(network, enlarge)
    return topology if enlarged == network else replace(topology, network=enlarged)


def _wakeup_bytes(sensors: tuple[SensorConfig, ...], sleep: Sleep | None) -> int:
    """At least the IP bytes of a batch and of the values that complete it, if each has its own frame."""
    count = float(len(sensors))
    if sleep:
        interval_s = sleep.interval_s or inf
        count += min(sleep.batch_size - 1, sum(interval_s / sensor.period_s for sensor in sensors))
    payload_bytes = max(sensor.payload_bytes or _VALUE_BYTES for sensor in sensors)
    return ceil(count) * (HEADER_BYTES + FIXED_HEADER_BYTES + min(payload_bytes, _FRAME_BYTES_MAX))


def _as_sent(
    sensors: tuple[SensorConfig, ...], value_bytes: list[int | None], room_bytes: int
) -> list[SensorConfig | None]:
    sent: list[SensorConfig | None] = []
    for sensor, size_bytes in zip(sensors, value_bytes, strict=True):
        if size_bytes is None:
            sent.append(sensor)
            continue
        for place, first in enumerate(sent):
            if not first or not first.payload_bytes or first.payload_bytes + size_bytes > room_bytes:
                continue
            if _may_join(sensor, first, room_bytes):
                sent[place] = replace(first, payload_bytes=first.payload_bytes + size_bytes)
                sent.append(None)
                break
        else:
            sent.append(replace(sensor, payload_bytes=size_bytes, invented=None, series=None))
    return sent


def _may_join(sensor: SensorConfig, first: SensorConfig, room_bytes: int) -> bool:
    has_same_times = sensor.period_s == first.period_s and sensor.daylight == first.daylight
    return has_same_times and is_read_with(sensor, first) and shares_frames(sensor, room_bytes)


def _room_bytes(experiment: Experiment) -> dict[str, int]:
    """Each source's payload limit: that of a LoRaWAN frame, which has no fragments, or else a datagram's."""
    room_bytes = dict.fromkeys(experiment.sources, DATAGRAM_VALUE_BYTES_MAX)
    fixed_sources = set(experiment.fixed_header_sources)

    def limit(device: str, spec: LinkSpec) -> None:
        if device in fixed_sources and spec.elided_bytes == HEADER_BYTES + FIXED_HEADER_BYTES:
            room_bytes[device] = min(room_bytes[device], spec.mtu_bytes)

    network = experiment.topology.planned
    for channel in network.channels:
        spreading = dict(channel.access.spreading) if channel.access else {}
        for member in channel.members:
            limit(member, spreading[member].spec if member in spreading else channel.spec)
    for link in network.links:
        limit(link.a, link.forward)
        limit(link.b, link.backward)
    return room_bytes
