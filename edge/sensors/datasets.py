"""Replays the data sets in `edge/data/` as one track per sensor (docs/reference/experiment-rules.md).

Sample k of a track depends only on the kind, the device index, k and the given `Random`, so a restarted
device resumes at the same place. Times are data-set times: Unix seconds in 2013. Scheduling and sequence
numbers are in `edge.sensors.sensor`.

Units follow SenML (RFC 8428 §12.1). Bursts follow Kuczura, "The Interrupted Poisson Process as an Overflow
Process", Bell System Technical Journal 52(3), 1973.
"""

from __future__ import annotations

import csv
import hashlib
from array import array
from bisect import bisect_left
from collections.abc import Iterator
from functools import cache
from importlib.resources import files
from itertools import dropwhile
from typing import TYPE_CHECKING, Literal, NamedTuple, Protocol

import msgspec

from underlay.errors import InputError, unknown

if TYPE_CHECKING:
    from random import Random

KINDS = ("temperature", "humidity", "photograph", "motion", "motion-bursts")
MOTION_KINDS = ("motion", "motion-bursts")
SENSOR_UNITS = {"temperature": "°C", "humidity": "%"}
"""The units of the birdhouses' own readings, by kind or field."""
Pictures = Literal["small", "large", "huge"]
"""The sets of photographs: 5 to 60 kB, 80 to 250 kB, and one of 1 MB."""
STATIONS = ("ewr", "jfk", "lga")
YEAR_START_S = 1_356_998_400
"""2013-01-01T00:00Z, from which the weather tables count their hours."""
REPLAY_START_S = YEAR_START_S + 6 * 3600
"""Start of the replay: the first hour of the weather data (01:00 in New York)."""
YEAR_S = 365 * 24 * 3600
HOUR_S = 3600
CLIP_MS = 79_500
"""Length of the video clip from which the motion events were extracted."""

# -- data sets and payloads


class WeatherReading(msgspec.Struct, frozen=True):
    """One hourly row of a weather station. None marks a missing value."""

    t_s: int
    temperature_hundredths_c: int | None
    humidity_hundredths_percent: int | None


class Measurement(msgspec.Struct, frozen=True, rename={"value_hundredths": "h", "unit": "u"}):
    r"""Payload of `temperature` and `humidity`: hundredths of a SenML unit, `Cel` or `%RH`.

    Values are integers so that a sum does not depend on the order of addition.

    >>> Measurement(390, "Cel").encode()
    b'\x82\xa1h\xcd\x01\x86\xa1u\xa3Cel'
    """

    value_hundredths: int
    unit: str

    def encode(self) -> bytes:
        """A msgpack map of 10 to 12 bytes."""
        return _encoder.encode(self)

    @staticmethod
    def decode(payload: bytes) -> Measurement:
        """Parse a measurement. Raises msgspec.DecodeError for invalid data."""
        return _measurement_decoder.decode(payload)


class Photograph(msgspec.Struct, frozen=True):
    """A JPEG and its checksum in hex."""

    name: str
    data: bytes
    sha256: str


class Motion(msgspec.Struct, frozen=True, array_like=True):
    """Payload of `motion` and `motion-bursts`: the duration and bounding box of a movement."""

    duration_ms: int
    area_ppm: int
    """The largest share of the picture that changed from one frame to the next."""
    left_permille: int
    top_permille: int
    width_permille: int
    height_permille: int

    def encode(self) -> bytes:
        """A msgpack array of 10 to 24 bytes."""
        return _encoder.encode(self)

    @staticmethod
    def decode(payload: bytes) -> Motion:
        """Parse a motion event. Raises msgspec.DecodeError for invalid data."""
        return _motion_decoder.decode(payload)


class MotionEvent(msgspec.Struct, frozen=True):
    """A motion and its start time within the clip."""

    t_ms: int
    motion: Motion

    @property
    def end_ms(self) -> int:
        """The earliest time at which a camera can report the event, including its duration."""
        return self.t_ms + self.motion.duration_ms


@cache
def weather(station: str) -> tuple[WeatherReading, ...]:
    """Return a station's readings in time order, with gaps. Raises InputError for an unknown station."""
    return tuple(
        WeatherReading(YEAR_START_S + int(hour) * HOUR_S, _int_or_none(temperature), _int_or_none(humidity))
        for hour, temperature, humidity in csv.reader(_weather_lines(station))
    )


@cache
def photographs(pictures: Pictures = "small") -> tuple[Photograph, ...]:
    """Return a set of pictures, smallest first. Raises InputError on a checksum mismatch."""
    folder = "" if pictures == "small" else f"{pictures}/"
    rows = _rows(f"photographs/{folder}photographs.csv")
    return tuple(_photograph(folder + row["name"], row["sha256"]) for row in rows)


@cache
def motion_events() -> tuple[MotionEvent, ...]:
    """Return the clip's events sorted by end time, which is the order in which a camera reports them."""
    events = [_motion_event(row) for row in _rows("motion-events.csv")]
    return tuple(sorted(events, key=lambda event: (event.end_ms, event.t_ms)))


# -- replay


class Sample(NamedTuple):
    """A payload and its data-set time in Unix seconds."""

    t_event: float
    payload: bytes
    is_large: bool


class Track(Protocol):
    """An endless sequence of samples for one sensor. `t_event` never decreases.

    `step_s` is the mean data-set time between samples (period times replay speed). It must be positive and
    constant for a track.
    """

    def sample(self, k: int, step_s: float) -> Sample:
        """Sample k, counted from 0."""

    def elapsed_s(self, k: int, step_s: float) -> float:
        """Data-set seconds from the start of the track until sample k is due."""

    def first_due(self, elapsed_s: float, step_s: float) -> int:
        """The first k due at or after `elapsed_s`. A restarted device resumes there."""


def track(kind: str, device_index: int, rng: Random, pictures: Pictures = "small") -> Track:
    """Create a device's track for one of `KINDS`. Raises InputError for an unknown kind.

    Devices take the stations in turn, and each full round starts one hour later. Neighbours therefore report
    different values that still fall into common time windows. Only `motion-bursts` uses `rng`, and only
    during this call. The same seed gives the same bursts after a restart.
    """
    match kind:
        case "temperature" | "humidity":
            return WeatherTrack(kind, device_index)
        case "photograph":
            return PhotographTrack(device_index, pictures)
        case "motion":
            return EventTrack(device_index, _clip_pattern(device_index))
        case "motion-bursts":
            # The pattern draws its numbers lazily, so it gets a generator of its own.
            generator_type = type(rng)
            burst_rng = generator_type(rng.getrandbits(64))
            return EventTrack(device_index, _burst_pattern(burst_rng))
    raise unknown("kind of observation", kind, KINDS)


class RegularTrack:
    """Samples are due every step."""

    def elapsed_s(self, k: int, step_s: float) -> float:
        return k * step_s

    def first_due(self, elapsed_s: float, step_s: float) -> int:
        k = max(0, int(elapsed_s / step_s))
        return k if k * step_s >= elapsed_s else k + 1


class WeatherTrack(RegularTrack):
    """Temperature or humidity of one station. Each reading is valid for its hour.

    Hours without a value are skipped. After the last reading, the replay restarts with times one year later.
    """

    def __init__(self, kind: str, device_index: int) -> None:
        self._unit = "Cel" if kind == "temperature" else "%RH"
        first_hour, station_index = divmod(device_index, len(STATIONS))
        self._column = 1 if kind == "temperature" else 2
        self._lines = _lines_with_value(STATIONS[station_index], self._column)
        self._first = first_hour

    def sample(self, k: int, step_s: float) -> Sample:
        hours, into_hour_s = divmod(k * step_s, HOUR_S)
        year, row = divmod(self._first + int(hours), len(self._lines))
        cells = self._lines[row].split(",")
        t_s = YEAR_START_S + int(cells[0]) * HOUR_S
        payload = Measurement(int(cells[self._column]), self._unit).encode()
        return Sample(t_s + year * YEAR_S + into_hour_s, payload, is_large=False)


class PhotographTrack(RegularTrack):
    """Cycles through the pictures, one per step. The device index selects the first picture."""

    def __init__(self, device_index: int, pictures: Pictures) -> None:
        self._pictures = pictures
        self._first = device_index
        self._start_s = _start_s(device_index)

    def sample(self, k: int, step_s: float) -> Sample:
        pictures = photographs(self._pictures)
        picture = pictures[(self._first + k) % len(pictures)]
        return Sample(self._start_s + k * step_s, picture.data, is_large=True)


class EventTrack:
    """Motion events. The pattern has a mean gap of 1 and is scaled by the step, which preserves clusters."""

    def __init__(self, device_index: int, pattern: Iterator[tuple[float, MotionEvent]]) -> None:
        self._start_s = _start_s(device_index)
        self._pattern = pattern
        # These grow for as long as the network is up, so they take only 16 bytes for each sample.
        self._at = array("d")
        self._motions: list[Motion] = []

    def sample(self, k: int, step_s: float) -> Sample:
        t_event = self._start_s + self.elapsed_s(k, step_s)
        return Sample(t_event, self._motions[k].encode(), is_large=False)

    def elapsed_s(self, k: int, step_s: float) -> float:
        while len(self._at) <= k:
            self._extend()
        return self._at[k] * step_s

    def first_due(self, elapsed_s: float, step_s: float) -> int:
        while not self._at or self._at[-1] * step_s < elapsed_s:
            self._extend()
        return bisect_left(self._at, elapsed_s, key=lambda at: at * step_s)

    def _extend(self) -> None:
        at, event = next(self._pattern)
        self._at.append(at)
        self._motions.append(event.motion)


# Interrupted Poisson process in units of the mean gap: bursts of ten events on average within one unit,
# then nine units of silence on average, so that the long-run rate is 1.
BURST_RATE = 10.0
BURST_LENGTH_MEAN = 1.0
SILENCE_LENGTH_MEAN = 9.0


def _burst_pattern(rng: Random) -> Iterator[tuple[float, MotionEvent]]:
    """Yield bursts of events drawn at random from the clip."""
    events = motion_events()
    at = 0.0
    while True:
        at += rng.expovariate(1 / SILENCE_LENGTH_MEAN)
        end = at + rng.expovariate(1 / BURST_LENGTH_MEAN)
        at += rng.expovariate(BURST_RATE)
        while at < end:
            yield at, rng.choice(events)
            at += rng.expovariate(BURST_RATE)
        at = end


def _clip_pattern(device_index: int) -> Iterator[tuple[float, MotionEvent]]:
    """Loop over the clip. Consecutive devices start 13 events apart."""
    events = motion_events()
    gap_mean_ms = CLIP_MS / len(events)
    first = device_index * 13 % len(events)
    n = first
    while True:
        lap, i = divmod(n, len(events))
        # Times count from the end of this device's first event.
        at_ms = lap * CLIP_MS + events[i].end_ms - events[first].end_ms
        yield at_ms / gap_mean_ms, events[i]
        n += 1


@cache
def _lines_with_value(station: str, column: int) -> tuple[str, ...]:
    """The lines stay text, because `check` and a short run need only a few of the 8,700."""
    return tuple(line for line in _weather_lines(station) if line.split(",")[column])


def _weather_lines(station: str) -> list[str]:
    """Lines of hour, temperature and humidity."""
    if station not in STATIONS:
        raise unknown("weather station", station, STATIONS)
    return _lines(f"weather-{station}.csv")[1:]


def _start_s(device_index: int) -> float:
    """Start time for data without timestamps, with the same per-device offset as the weather."""
    hours = device_index // len(STATIONS)
    return float(REPLAY_START_S + hours * HOUR_S)


def _motion_event(row: dict[str, str]) -> MotionEvent:
    t_ms, *motion = map(int, row.values())
    return MotionEvent(t_ms, Motion(*motion))


def _photograph(name: str, sha256: str) -> Photograph:
    data = _DATA.joinpath(f"photographs/{name}.jpg").read_bytes()
    if hashlib.sha256(data).hexdigest() != sha256:
        raise InputError(
            "checksum mismatch", file=f"{name}.jpg", hint="reinstall Birdhouse from its clone or wheel"
        )
    return Photograph(name, data, sha256)


def _rows(path: str) -> Iterator[dict[str, str]]:
    return csv.DictReader(_lines(path))


def _lines(path: str) -> list[str]:
    lines = _DATA.joinpath(path).read_text(encoding="ascii").splitlines()
    return list(dropwhile(lambda line: line.startswith("#"), lines))


def _int_or_none(text: str) -> int | None:
    return int(text) if text else None


_DATA = files("edge") / "data"
_encoder = msgspec.msgpack.Encoder()
_measurement_decoder = msgspec.msgpack.Decoder(Measurement)
_motion_decoder = msgspec.msgpack.Decoder(Motion)
