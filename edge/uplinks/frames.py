"""Packs the values that a device takes at one moment into one frame, and unpacks them.

A real node sends its values one after the other, and the server's payload decoder knows what each one is.
Here the sensors' schedule takes that decoder's place. A frame looks like its first observation, with all
values as its payload. A number takes 4 or 9 bytes (`numbers`), without its unit. The receiver looks up which
readings were due together, and so restores each one's id, kind, data time and unit.

For example, a hive reads its weight (`hive:10`) and its temperature (`hive:11`). The frame is `hive:10` with
8 bytes. If the frame could hold only one number, `hive:11` would be a frame of its own.
"""

from __future__ import annotations

import sys
from bisect import bisect_left
from collections.abc import Mapping, Sequence
from functools import cached_property, partial
from itertools import pairwise
from math import inf
from statistics import median_high

from msgspec.structs import replace

from edge.observation import Observation, ObservationId
from edge.sensors.sensor import SensorConfig, Sensors
from edge.sensors.values import number_in, with_number
from edge.uplinks import numbers

DATAGRAM_VALUE_BYTES_MAX = 1350
"""The values in one datagram where IP may fragment. With all headers, they still fit an Ethernet frame."""
_SAME_MOMENT_S = 1e-5
"""Sensors on one timer compute their times separately, so these may differ by rounding."""
_TIME_S_MAX = 1e9
"""Bounds the search for a sequence number that a faulty link has altered."""
_SAMPLES = 5
"""How many of a sensor's values show their typical size."""


def value_bytes(sensor: SensorConfig) -> int | None:
    """The least size of a sensor's values in a frame. None if it is unknown, as for pictures."""
    return numbers.NUMBER_BYTES if sensor.sends_numbers else sensor.payload_bytes


def typical_value_bytes(sensor: SensorConfig, device: str) -> int | None:
    """Like `value_bytes`, but the median size of a few numbers from all over the run. For estimates."""
    if not sensor.sends_numbers or not (sensor.series or sensor.invented):  # Bundled data has few digits.
        return value_bytes(sensor)
    track = replace(sensor, daylight=None, on_motion=False).track(device)
    count = max(0.0, min(sensor.stop_s, _TIME_S_MAX) - sensor.start_s) / sensor.period_s
    samples = [track.sample(int(count * (n + 0.5) / _SAMPLES), sensor.step_s) for n in range(_SAMPLES)]
    return median_high(len(_encoded(sample.payload)) for sample in samples)


def shares_frames(sensor: SensorConfig, room_bytes: int) -> bool:
    """Whether other sensors may be due with this one, and its values fit into a frame."""
    size_bytes = value_bytes(sensor)
    return sensor.timer is not None and size_bytes is not None and size_bytes <= room_bytes


class Framing(Sensors):
    """The frames of one device. `room_bytes` is their payload limit."""

    def __init__(self, device: str, sensors: tuple[SensorConfig, ...], room_bytes: int) -> None:
        super().__init__(sensors)
        self._device = device
        self._room_bytes = room_bytes
        self._sharing = [index for index, sensor in enumerate(sensors) if shares_frames(sensor, room_bytes)]

    def read_files(self) -> None:
        """Read the replayed files now, so that the first frame does not wait for that."""
        if any(sensor.series for sensor in self._sensors):
            _ = self._examples

    @cached_property
    def _examples(self) -> dict[str, bytes]:
        """A payload of each kind that is a number, which shows the form and the unit."""
        indexes = [index for index, sensor in enumerate(self._sensors) if sensor.sends_numbers]
        self._load()
        return {
            self._sensors[index].kind: self._tracks[index].sample(0, self._sensors[index].step_s).payload
            for index in indexes
        }

    def due_with(self, observation: Observation) -> list[int]:
        """The sequence numbers of the values that may share a frame with this one, including its own."""
        moment = self._moment(observation) if self._sharing else {}
        return list(moment) or [observation.id.sequence]

    def pack(self, observations: Sequence[Observation], due: Sequence[int]) -> list[list[Observation]]:
        """Divide observations of one moment among frames. `due` is their `due_with`.

        A frame holds consecutive values, because the receiver knows only where it begins.
        """
        ordered = sorted(observations, key=lambda observation: observation.id.sequence)
        frames = [ordered[:1]]
        size_bytes = len(_encoded(ordered[0].payload))
        for previous, observation in pairwise(ordered):
            size_bytes += len(_encoded(observation.payload))
            is_next = due.index(observation.id.sequence) == due.index(previous.id.sequence) + 1
            if not is_next or size_bytes > self._room_bytes:
                frames.append([])
                size_bytes = len(_encoded(observation.payload))
            frames[-1].append(observation)
        return frames

    def unpack(self, frame: Observation) -> list[Observation]:
        """The observations in the result of `joined`. What a faulty link has altered stays altered."""
        moment = self._moment(frame) if self._sharing else {}
        if not moment:
            example = self._examples.get(frame.kind)
            return [replace(frame, payload=_restored(frame.payload, example)) if example else frame]
        observations = []
        rest = frame.payload
        for sequence, (sensor_index, k) in moment.items():
            if sequence < frame.id.sequence or not rest:
                continue
            sensor = self._sensors[sensor_index]
            scheduled = self._observation(self._device, sensor_index, k, frame.t_gen)
            size_bytes = numbers.leading_bytes(rest) if sensor.sends_numbers else sensor.payload_bytes
            payload, rest = rest[:size_bytes], rest[size_bytes:]
            if sensor.sends_numbers:
                payload = _restored(payload, scheduled.payload)
            observations.append(replace(scheduled, payload=payload))
        return observations or [frame]

    def _moment(self, observation: Observation) -> dict[int, tuple[int, int]]:
        """The sensor and sample of each value that is due with this one, by rising sequence number.

        Empty if the observation shares no frame.
        """
        due_s = self._due_s_of(observation)
        if due_s is None:
            return {}
        samples = {}
        for sensor_index in self._sharing:
            k = self._earlier(sensor_index, due_s - _SAME_MOMENT_S, tie_index=0)
            if self._due_s(sensor_index, k) <= due_s + _SAME_MOMENT_S:
                samples[self._number(sensor_index, k)] = (sensor_index, k)
        return dict(sorted(samples.items()))

    def _due_s_of(self, observation: Observation) -> float | None:
        sequence = observation.id.sequence
        for sensor_index in self._sharing:
            sensor = self._sensors[sensor_index]
            if sensor.kind != observation.kind:
                continue
            self._load()
            # Double an upper bound of the sample's number, and then bisect.
            number_of = partial(self._number, sensor_index)
            bound = 1
            while number_of(bound) < sequence and self._due_s(sensor_index, bound) < min(
                sensor.stop_s, _TIME_S_MAX
            ):
                bound *= 2
            k = bisect_left(range(bound), sequence, key=number_of)
            if number_of(k) == sequence:
                return self._due_s(sensor_index, k)
        return None

    def _number(self, sensor_index: int, k: int) -> int:
        """A sample's sequence number. A daylight sensor may have samples that are never due."""
        if self._due_s(sensor_index, k) == inf:
            return sys.maxsize
        return self._sensors[sensor_index].sequence_offset + self._sequence(sensor_index, k)

    def _load(self) -> None:
        if not self._tracks:
            self._load_tracks(self._device)


def joined(observations: Sequence[Observation]) -> Observation:
    """What a frame carries: the first observation, with the values of all."""
    values = [_encoded(observation.payload) for observation in observations]
    return replace(observations[0], payload=b"".join(values))


def ids_in(frame: Observation, framings: Mapping[str, Framing]) -> list[ObservationId]:
    """The ids of the observations in a frame."""
    framing = framings.get(frame.id.device)
    return [observation.id for observation in framing.unpack(frame)] if framing else [frame.id]


def _encoded(payload: bytes) -> bytes:
    number = number_in(payload)
    return payload if number is None else numbers.encode(number)


def _restored(value: bytes, example: bytes) -> bytes:
    """A number in the form and with the unit of the payload `example`."""
    number = numbers.decode(value)
    if number is None:
        return value
    try:
        return with_number(example, number)
    except (ValueError, OverflowError):  # An altered number may be NaN or too large for the form.
        return value
