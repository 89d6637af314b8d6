"""Sensors that replay the data sets on a schedule that is the same for every architecture.

The due time of a sample depends only on its track and the device's clock. The spec and the seed therefore
determine all observations. A restarted device resumes with the right number and skips the samples that it
missed. Each observation goes to the local dissemination node as `Observed`.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from hashlib import shake_128
from heapq import merge
from itertools import count

import msgspec

from edge.events import Generated, Misread
from edge.observation import NO_MSGPACK, Observation, ObservationId, Observed
from edge.sensors.context import sensor_faults
from edge.sensors.datasets import (
    KINDS,
    MOTION_KINDS,
    SENSOR_UNITS,
    Pictures,
    RegularTrack,
    Sample,
    Track,
    track,
)
from edge.sensors.invented import CounterTrack, Curve, InventedTrack, OnOffTrack, Quantity
from edge.sensors.misreading import distorted
from edge.sensors.recordings import RecordedSeries, RecordedTrack
from edge.sensors.triggers import DatedTrack, DaylightTrack, DriftingTrack, LoggedTrack, LogRows, PoissonTrack
from edge.sensors.values import number_in, with_number
from underlay.faults.kinds import SensorFault
from underlay.messages import Protocol
from underlay.network import seeded
from underlay.node import Context, Node, Timer
from underlay.power.sun import Sun
from underlay.radio.draws import draw

_BEFORE_ALL_SENSORS = -1
"""A sensor index that wins every tie, so that no sample at the same time counts as earlier."""


class SharedTimer(msgspec.Struct, frozen=True):
    """A sensor's place on a timer that several sensors of a sleeper use.

    `kind` and `period_s` are those of the timer's first sensor, which is due at every tick.
    """

    kind: str
    period_s: float
    first_tick: int = 0
    """The tick at which this sensor is first due."""

    def ticks(self, period_s: float) -> int:
        """The number of ticks in a sensor's period."""
        return round(period_s / self.period_s)


class SensorConfig(msgspec.Struct, frozen=True):
    """One sensor of a device."""

    kind: str
    period_s: float
    """Mean time between observations on the device's clock. Motion events are irregular."""
    start_s: float
    """Start of the schedule."""
    stop_s: float
    """End of the schedule and start of the run's cool-down."""
    index: int
    """Selects the track (station and offset) that this device replays."""
    seed: int
    """The run's seed. It gives the same motion bursts after every restart."""
    replay_speed: float = 1.0
    """Data-set seconds that pass per second of the run."""
    sequence_offset: int = 0
    """Added to sequence numbers to continue after stored data. Equal for all sensors of a device."""
    pictures: Pictures = "small"
    """The set that a `photograph` sensor cycles through."""
    series: RecordedSeries | None = None
    """A user's own readings, in place of the data sets."""
    jitter_s: float = 0.0
    """Each observation is due up to this much later, at random. At most `period_s`, and not for motion."""
    payload_bytes: int | None = None
    """Replaces each payload by this many random bytes."""
    on_motion: bool = False
    """Whether observations come at random times."""
    daylight: Sun | None = None
    """Observations are skipped while this sun is down. Its times are on the device's clock."""
    drift_ppm: float = 0.0
    """How much faster than the device's clock the sensor's timer runs."""
    timer: SharedTimer | None = None
    """None if the sensor has a timer of its own."""
    invented: Quantity | None = None
    """Invented values, in place of the data sets."""
    data_start_s: float | None = None
    """The data time of `start_s`, in Unix seconds. Without it, samples keep the times of their data set."""
    clock_rate: float = 1.0
    """Seconds on the device's clock in a true second. Counts and data times follow true time."""
    log: LogRows | None = None
    """All observations, timed from `start_s`. `period_s` is their mean, and `payload_bytes` the largest."""

    def track(self, device: str) -> Track:
        """The samples that this sensor replays."""
        samples: Track
        if self.log is not None:
            samples = LoggedTrack(self.log, self.clock_rate)
        elif self.series:
            samples = RecordedTrack(self.series)
        elif self.curve == "on-off":
            samples = OnOffTrack(self.unit, self.seed, self.kind, device)
        elif self.curve == "counter":
            samples = _StepsTrack()  # It gets its values below, when its times are known.
        elif self.invented:
            samples = InventedTrack(self.invented, self.seed, self.kind, device)
        elif self.kind not in KINDS and self.payload_bytes:  # Only its times are used.
            samples = InventedTrack(Quantity(0.0, 1.0, ""), self.seed, self.kind, device)
        else:
            rng = seeded(self.seed, "sensor", device, self.kind)
            samples = track(self.kind, self.index, rng, self.pictures)
        if self.on_motion:
            samples = PoissonTrack(samples, f"{self.seed}/motion/{device}/{self.kind}/{self.period_s}")
        elif self.jitter_s:
            timer = self.timer or SharedTimer(self.kind, self.period_s)
            key = f"{self.seed}/jitter/{device}/{timer.kind}/{timer.period_s}"
            ratio = self.jitter_s / self.period_s
            samples = JitteredTrack(samples, ratio, key, timer.first_tick, timer.ticks(self.period_s))
        if self.drift_ppm:
            samples = DriftingTrack(samples, self.drift_ppm)
        if self.invented and self.curve == "counter":
            samples = CounterTrack(samples, self.invented, self.seed, self.kind, device, self.clock_rate)
        if self.data_start_s is not None:
            samples = DatedTrack(samples, self.data_start_s, self.clock_rate)
        if self.daylight:
            return DaylightTrack(samples, self.daylight, self.start_s, self.stop_s, self.replay_speed)
        return samples

    def active_s(self, start_s: float, stop_s: float) -> float:
        """The seconds of an interval in which the sensor is active: all, or only those in daylight."""
        if self.daylight:
            return self.daylight.daylight_s(start_s, stop_s)
        return max(0.0, stop_s - start_s)

    @property
    def is_regular(self) -> bool:
        """Whether it has equal gaps between its observations."""
        return not (self.jitter_s or self.is_random)

    @property
    def is_random(self) -> bool:
        """Whether events decide its times, and not a timer."""
        is_generated_motion = self.kind in MOTION_KINDS and self.series is None
        return self.on_motion or is_generated_motion or self.log is not None

    @property
    def sends_numbers(self) -> bool:
        """Whether a payload is one number, and not a picture, a motion event or random bytes."""
        return self.payload_bytes is None and bool(self.series or self.invented or self.kind in SENSOR_UNITS)

    @property
    def curve(self) -> Curve:
        """Whether its numbers are states or counts. All others count as smooth."""
        if self.series and self.series.is_state:
            return "on-off"
        return self.invented.curve if self.invented else "smooth"

    @property
    def unit(self) -> str:
        """The unit that its payloads state. Empty if they state none."""
        if self.series:
            return self.series.sent_unit
        if self.invented:
            return self.invented.unit
        return SENSOR_UNITS.get(self.kind, "") if self.sends_numbers else ""

    def payload(self, sample: Sample, id_: ObservationId) -> bytes:
        if self.payload_bytes is None:
            return sample.payload
        size_bytes = len(sample.payload) if self.log else self.payload_bytes
        random_bytes = shake_128(f"{self.seed}/{id_}".encode()).digest(size_bytes - 1)
        return NO_MSGPACK + random_bytes

    @property
    def step_s(self) -> float:
        """Data-set seconds between samples."""
        return self.period_s * self.replay_speed


def curves_of(sensors: Sequence[SensorConfig]) -> dict[str, str]:
    """The curve of each state and counter among a device's sensors, by kind.

    A counter that rises in fractions is a `meter`.
    """
    curves: dict[str, str] = {}
    for sensor in sensors:
        if sensor.invented and sensor.invented.decimals:
            curves[sensor.kind] = "meter"
        elif sensor.curve != "smooth":
            curves[sensor.kind] = sensor.curve
    return curves


class _StepsTrack(RegularTrack):
    """Regular times without values."""

    def sample(self, k: int, step_s: float) -> Sample:
        return Sample(k * step_s, b"", is_large=False)


class JitteredTrack(RegularTrack):
    """Delays each sample of a regular track by a random share of a step, up to `ratio`.

    Without it, two sensors of equal period whose frames collide once do so for ever. The delay depends only
    on `key` and the sample's number, so the schedule knows it and a restart keeps it. It stays within the
    sample's own step, so delays do not add up and samples keep their order.

    Sample k has the delay of the tick `first_tick + k * ticks`, so sensors on one timer stay together.
    """

    def __init__(self, regular: Track, ratio: float, key: str, first_tick: int = 0, ticks: int = 1) -> None:
        self._regular = regular
        self._ratio = ratio
        self._key = key
        self._first_tick = first_tick
        self._ticks = ticks

    def sample(self, k: int, step_s: float) -> Sample:
        return self._regular.sample(k, step_s)

    def elapsed_s(self, k: int, step_s: float) -> float:
        tick = self._first_tick + k * self._ticks
        return (k + self._ratio * draw(self._key, tick)) * step_s

    def first_due(self, elapsed_s: float, step_s: float) -> int:
        k = super().first_due(elapsed_s, step_s)
        # The previous sample may have been delayed until `elapsed_s` or later.
        if k and self.elapsed_s(k - 1, step_s) >= elapsed_s:
            return k - 1
        return k


class Sensors(Node):
    """All sensors of one device.

    They share one sequence, ordered by due time and then by sensor. A gap means that the device was down.
    In the methods, `k` is the number of a sample within its own sensor's track.
    """

    protocol = Protocol("sensors")

    def __init__(self, sensors: tuple[SensorConfig, ...], *deliver_to: str) -> None:
        self._sensors = sensors
        self._deliver_to = deliver_to
        self._tracks: list[Track] = []

    def on_start(self, ctx: Context) -> None:
        self._load_tracks(ctx.device)
        for sensor_index, sensor in enumerate(self._sensors):
            elapsed_s = max(0.0, ctx.now - sensor.start_s) * sensor.replay_speed
            self._schedule(ctx, sensor_index, self._tracks[sensor_index].first_due(elapsed_s, sensor.step_s))

    def on_timer(self, ctx: Context, timer: Timer) -> None:
        assert isinstance(timer, tuple)
        sensor_index, k = timer
        sensor = self._sensors[sensor_index]
        observation = self._observation(ctx.device, sensor_index, k, ctx.now + ctx.clock_step_s)
        if sensor_faults(ctx) and sensor.sends_numbers:
            observation = self._misread(ctx, observation, sensor_index, k)
        size_bytes = len(observation.encode())
        digest = observation.fingerprint().hex()
        ctx.emit(Generated(str(observation.id), sensor.kind, size_bytes, observation.t_event, digest))
        for node in self._deliver_to:
            ctx.send(f"{ctx.device}/{node}", Observed(observation))
        self._schedule(ctx, sensor_index, k + 1)

    def count_before(self, device: str, now_s: float) -> int:
        """How many observations are due before the device's clock reads `now_s`, if no sensor stops."""
        self._load_tracks(device)
        return sum(self._earlier(index, now_s, _BEFORE_ALL_SENSORS) for index in range(len(self._sensors)))

    def next_due_s(self, device: str, now_s: float) -> float:
        """When the first observation from `now_s` on is due on the device's clock, if no sensor stops."""
        self._load_tracks(device)
        times_s = []
        for sensor_index in range(len(self._sensors)):
            k = self._earlier(sensor_index, now_s, _BEFORE_ALL_SENSORS)
            times_s.append(self._due_s(sensor_index, k))
        return min(times_s)

    def schedule(self, device: str) -> list[tuple[float, str]]:
        """The due time on the device's clock and the kind of every observation, in order of sequence."""
        self._load_tracks(device)
        due = []
        for sensor_index, sensor in enumerate(self._sensors):
            for k in count():
                due_s = self._due_s(sensor_index, k)
                if due_s >= sensor.stop_s:
                    break
                due.append((due_s, sensor_index))
        return [(due_s, self._sensors[sensor_index].kind) for due_s, sensor_index in sorted(due)]

    def endless_schedule(self, device: str) -> Iterator[tuple[float, str]]:
        """Like `schedule`, but one by one and without an end."""
        self._load_tracks(device)

        def of_sensor(index: int) -> Iterator[tuple[float, str]]:
            return ((self._due_s(index, k), self._sensors[index].kind) for k in count())

        return merge(*map(of_sensor, range(len(self._sensors))), key=lambda due: due[0])

    def observations(self, device: str) -> Iterator[Observation]:
        """Every scheduled observation, sensor by sensor, with its due time as `t_gen`."""
        return (observation for _, observation in self.observations_by_sensor(device))

    def observations_by_sensor(self, device: str) -> Iterator[tuple[SensorConfig, Observation]]:
        self._load_tracks(device)
        for sensor_index, sensor in enumerate(self._sensors):
            for k in count():
                due_s = self._due_s(sensor_index, k)
                if due_s >= sensor.stop_s:
                    break
                yield sensor, self._observation(device, sensor_index, k, due_s)

    def _observation(self, device: str, sensor_index: int, k: int, t_gen: float) -> Observation:
        sensor = self._sensors[sensor_index]
        sample = self._tracks[sensor_index].sample(k, sensor.step_s)
        observation_id = ObservationId(device, sensor.sequence_offset + self._sequence(sensor_index, k))
        return Observation(
            id=observation_id,
            kind=sensor.kind,
            t_event=sample.t_event,
            t_gen=t_gen,
            payload=sensor.payload(sample, observation_id),
        )

    def _misread(self, ctx: Context, true: Observation, sensor_index: int, k: int) -> Observation:
        """The observation under the device's sensor faults. A wrong value is recorded in the trace."""
        faults = [active for active in sensor_faults(ctx) if active.fault.hits(true.kind)]
        # A fabric may pass on a fault that it has reported to have no effect.
        curves = curves_of(self._sensors)
        faults = [active for active in faults if not active.fault.mismatch(curves)]
        value, modes = self._reported(ctx.device, sensor_index, k, faults)
        payload = with_number(true.payload, value)
        if not modes or payload == true.payload:
            return true
        ctx.emit(Misread(str(true.id), value, "+".join(dict.fromkeys(modes))))
        return msgspec.structs.replace(true, payload=payload)

    def _reported(
        self, device: str, sensor_index: int, k: int, faults: Sequence[SensorFault]
    ) -> tuple[float, list[str]]:
        """The value of sample k, and the modes that changed it. Each fault acts on the older ones' result.

        Nothing is kept from one reading to the next, so a restart does not free a stuck sensor.
        """
        sensor = self._sensors[sensor_index]
        # Going back from the newest fault, find the sample that each one acts on.
        steps: list[tuple[SensorFault, int]] = []
        for active in reversed(faults):
            steps.append((active, k))
            if active.fault.amount is msgspec.UNSET:  # It repeats the last sample before it.
                k = min(k, max(0, self._earlier(sensor_index, active.since_s, _BEFORE_ALL_SENSORS) - 1))
        value = number_in(self._tracks[sensor_index].sample(k, sensor.step_s).payload)
        assert value is not None
        modes: list[str] = []
        for position, ((fault, since_s), k) in enumerate(reversed(steps)):
            before = value
            if fault.amount is not msgspec.UNSET:
                age_s = max(0.0, self._due_s(sensor_index, k) - since_s)
                chance = draw(sensor.seed, fault.mode, position, device, sensor.kind, k)
                value = distorted(value, fault, age_s, chance)
                if sensor.invented and sensor.curve == "counter":  # A drift adds or misses whole steps.
                    value = sensor.invented.rounded(value)
            if fault.mode == "stuck":
                modes = [fault.mode]
            elif value != before:
                modes.append(fault.mode)
        return value, modes

    def _load_tracks(self, device: str) -> None:
        self._tracks = [sensor.track(device) for sensor in self._sensors]

    def _schedule(self, ctx: Context, sensor_index: int, k: int) -> None:
        due_s = self._due_s(sensor_index, k)
        if due_s < self._sensors[sensor_index].stop_s:
            ctx.set_timer((sensor_index, k), due_s - ctx.now)

    def _due_s(self, sensor_index: int, k: int) -> float:
        sensor = self._sensors[sensor_index]
        return sensor.start_s + self._tracks[sensor_index].elapsed_s(k, sensor.step_s) / sensor.replay_speed

    def _sequence(self, sensor_index: int, k: int) -> int:
        """How many observations of the device are due before this sensor's sample k."""
        if len(self._sensors) == 1:
            return k
        due_s = self._due_s(sensor_index, k)
        sequence = k
        for other_index in range(len(self._sensors)):
            if other_index != sensor_index:
                sequence += self._earlier(other_index, due_s, sensor_index)
        return sequence

    def _earlier(self, sensor_index: int, due_s: float, tie_index: int) -> int:
        """Count a sensor's samples before `due_s`. One exactly then counts if `sensor_index < tie_index`."""
        sensor = self._sensors[sensor_index]
        elapsed_s = (due_s - sensor.start_s) * sensor.replay_speed
        k = self._tracks[sensor_index].first_due(max(0.0, elapsed_s), sensor.step_s)
        # Rounding can make this estimate wrong. Correct it using the exact timer times.
        while k > 0 and (self._due_s(sensor_index, k - 1), sensor_index) > (due_s, tie_index):
            k -= 1
        while (self._due_s(sensor_index, k), sensor_index) < (due_s, tie_index):
            k += 1
        return k
